//! `runbook explain`.

use clap::Args;
use runbook_dsl::explain;
use runbook_dsl::explain::{did_you_mean, overview};

use super::CommandResult;
use crate::exit;
use crate::failure::Failure;
use crate::output::print;

#[derive(Args, Clone, Debug)]
pub struct ExplainArgs {
    /// Word of the language or of Ansible, or error code such as `unknown_verb`
    pub word: Option<String>,
}

pub fn run(args: &ExplainArgs) -> CommandResult {
    let text = match &args.word {
        None => overview(),
        Some(word) => explain(word).ok_or_else(|| {
            if word.starts_with("runbook::") {
                let help = "only the errors of `runbook check` have one; for the others, see their `help` line";
                return Failure::input(format!("there is no text for `{word}`"), help.to_owned());
            }
            let help = did_you_mean(word).map_or_else(
                || "`runbook explain` lists all words".to_owned(),
                |near| format!("did you mean `{near}`?"),
            );
            Failure::input(format!("nothing is named `{word}`"), help)
        })?,
    };
    print(&text)?;
    Ok(exit::OK)
}
