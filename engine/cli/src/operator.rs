//! Questions to the operator.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use runbook_model::plan::PlanStep;
use runbook_model::secret::SecretText;
use runbook_report::run::step_question;
use runbook_run::{AskStep, Confirm};
use secrecy::SecretString;

use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::progress::ProgressView;
use crate::terminal::{can_ask, read_hidden};

/// Asks for the cluster's name before irreversible steps; `--yes` confirms.
pub fn confirm_with(yes: bool, cluster: &str, progress: ProgressView) -> Confirm {
    let cluster = cluster.to_owned();
    Arc::new(move |prompt: &str| {
        yes || progress.confirm(prompt, || {
            eprint!(
                "\n{}\nType {cluster} to continue, anything else to stop: ",
                runbook_report::text::wrap(&runbook_report::text::escape(prompt), 80, "")
            );
            let _ = std::io::stderr().flush();
            let mut answer = String::new();
            std::io::stdin().read_line(&mut answer).is_ok() && answer.trim() == cluster
        })
    })
}

/// Asks before each step, if `--step` was passed.
pub fn ask_steps(step: bool, progress: ProgressView) -> Option<AskStep> {
    let yes_to_all = AtomicBool::new(false);
    let ask = move |step: &PlanStep| {
        if yes_to_all.load(Ordering::Relaxed) {
            return true;
        }
        let answer = progress.before_step(step.number, |tracker| {
            eprint!(
                "\n{}\n(N)o, stop here (`resume` continues); (y)es; (c)ontinue without asking: ",
                step_question(tracker, step.number)
            );
            let _ = std::io::stderr().flush();
            let mut answer = String::new();
            let read = std::io::stdin().read_line(&mut answer).is_ok();
            if read {
                answer.trim().to_lowercase()
            } else {
                String::new()
            }
        });
        match answer.as_str() {
            "y" | "yes" => true,
            "c" | "continue" => {
                yes_to_all.store(true, Ordering::Relaxed);
                true
            }
            _ => false,
        }
    };
    step.then(|| Arc::new(ask) as AskStep)
}

/// Reads the answer to a question that ends with `(y/N)`.
pub fn read_yes() -> bool {
    let _ = std::io::stderr().flush();
    let mut answer = String::new();
    let is_read = std::io::stdin().read_line(&mut answer).is_ok();
    is_read && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

/// Refuses `--step` without a terminal.
pub fn check_can_ask_steps(step: bool, environment: &Environment) -> Result<(), Failure> {
    if !step || environment.can_ask {
        return Ok(());
    }
    Err(Failure::with_message(
        exit::USAGE,
        "--step asks before each step, but there is no terminal to ask on",
        "run without --step; --dry-run shows every step in advance".to_owned(),
    ))
}

/// Asks for a password. `help` is for those who run without a terminal.
pub fn ask_secret(
    prompt: &str,
    help: &str,
    environment: &Environment,
) -> Result<SecretString, Failure> {
    if !environment.can_ask {
        return Err(Failure::with_message(
            exit::USAGE,
            "there is no terminal to ask for the password on",
            help.to_owned(),
        ));
    }
    let answer = try_ask_secret(prompt).ok_or_else(|| {
        Failure::with_message(
            exit::USAGE,
            "the password can't be read from the terminal",
            help.to_owned(),
        )
    })?;
    Ok(SecretString::from(answer.expose()))
}

/// Asks each question only once: `status` and `repair` connect again for each plan. None without a
/// terminal.
pub fn try_ask_secret(prompt: &str) -> Option<SecretText> {
    static ANSWERS: Mutex<BTreeMap<String, SecretText>> = Mutex::new(BTreeMap::new());
    let mut answers = ANSWERS.lock().unwrap_or_else(PoisonError::into_inner);
    if !answers.contains_key(prompt) && can_ask() {
        answers.insert(
            prompt.to_owned(),
            SecretText::new(read_hidden(prompt).ok()?),
        );
    }
    answers.get(prompt).cloned()
}

/// Asks for the passphrase of a private key; none without a terminal.
pub fn ask_passphrase(key: &Path) -> Option<SecretString> {
    let key = runbook_report::text::escape(&key.display().to_string());
    let answer = can_ask().then(|| read_hidden(&format!("Passphrase for {key}: ")))?;
    answer.ok().map(SecretString::from)
}
