//! `runbook new`.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use runbook_operations::context::{Failure, exit};

use super::CommandResult;

#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:\n  runbook new my-own.etcdrb\n  runbook test my-own.etcdrb")]
pub struct NewArgs {
    /// File to create; the runbook is named after it
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
}

/// A valid runbook with passing tests.
const TEMPLATE: &str = include_str!("new.etcdrb");

/// The name to replace.
const NAME: &str = "new-runbook";

/// Never overwrites a file.
pub fn run(args: &NewArgs) -> CommandResult {
    let file = args.file.with_extension("etcdrb");
    let name = name_of(&file)?;
    let text = TEMPLATE.replacen(NAME, &name, 1);
    let opened = OpenOptions::new().write(true).create_new(true).open(&file);
    let written = opened.and_then(|mut made| made.write_all(text.as_bytes()));
    if let Err(error) = written {
        return Err(if error.kind() == ErrorKind::AlreadyExists {
            Failure::input(
                format!("`{}` already exists", file.display()),
                "choose another name; nothing was written".to_owned(),
            )
        } else {
            Failure::input(format!("cannot write `{}`: {error}", file.display()), None)
        });
    }
    eprintln!("{}: written; `runbook test {}` runs its tests", file.display(), file.display());
    Ok(exit::OK)
}

/// The runbook's name, from the file's.
fn name_of(file: &Path) -> Result<String, Failure> {
    let name = file.file_stem().and_then(|stem| stem.to_str());
    let name = name.unwrap_or_default();
    if runbook_dsl::parse(&TEMPLATE.replacen(NAME, name, 1)).is_err() {
        return Err(Failure::input(
            format!("`{name}` isn't a valid runbook name"),
            "use letters, digits, `_` and single `-`, starting with a letter".to_owned(),
        ));
    }
    Ok(name.to_owned())
}
