//! Plan files: saved by `runbook plan -o`, run by `runbook exec FILE`, compared by `runbook plan
//! diff`.
//!
//! The run ID is chosen when the plan is saved. It's part of paths on the hosts and of the token of
//! a new cluster, so with a later ID, the run would differ from what was reviewed. Receipts on the
//! hosts are stored under it too, which shows any machine that the plan was already used.

use std::io::Read as _;
use std::path::Path;

use jiff::Timestamp;
use runbook_fleet::{FleetFile, FleetFileError, is_fleet_plan};
use runbook_model::advice::command::{EXEC, PLAN, SHOW};
use runbook_model::format::Newer;
use runbook_plan::{PlanFile, PlanFileError, is_plan_file, read_plan_file};
use runbook_text::limited;

use crate::context::{Failure, exit};

const EDITED_HELP: &str = "saved plans can't be edited: make a new one and have it approved";

/// Reads a plan file; none if the file is something else, such as a runbook.
pub fn read_if_plan(name: &str) -> Result<Option<PlanFile>, Failure> {
    if looks_like_plan(Path::new(name)) { read(Path::new(name)).map(Some) } else { Ok(None) }
}

/// Looks at the content, not the extension.
pub fn looks_like_plan(path: &Path) -> bool {
    is_plan_file(&start_of(path))
}

/// The start of a file, as UTF-8. Empty if the file can't be read.
fn start_of(path: &Path) -> Vec<u8> {
    let mut start = Vec::new();
    let _ = std::fs::File::open(path).and_then(|file| file.take(256).read_to_end(&mut start));
    limited::decode_lossy(&start).into_owned().into_bytes()
}

fn read_text(path: &Path) -> Result<String, Failure> {
    limited::read_text(path, limited::PLAN)
        .map_err(|error| Failure::input(format!("cannot read `{}`: {error}", path.display()), None))
}

pub fn read(path: &Path) -> Result<PlanFile, Failure> {
    let shown = path.display();
    let text = read_text(path)?;
    if is_fleet_plan(text.as_bytes()) {
        return Err(Failure::input(
            format!("`{shown}` is the plan of a fleet, and this command needs that of one cluster"),
            format!("{show} prints its review", show = SHOW.with("FILE --format markdown")),
        ));
    }
    parse(&shown.to_string(), &text)
}

/// `name` is for errors.
pub fn parse(name: &str, text: &str) -> Result<PlanFile, Failure> {
    read_plan_file(text).map_err(|error| unreadable(name, &error))
}

/// None if the file is something else, or doesn't exist.
pub fn read_if_fleet_plan(name: &str) -> Result<Option<FleetFile>, Failure> {
    if !is_fleet_plan(&start_of(Path::new(name))) {
        return Ok(None);
    }
    FleetFile::read(&read_text(Path::new(name))?).map(Some).map_err(|error| {
        let (code, help) = match error {
            FleetFileError::Form(_) => {
                (exit::BAD_INPUT, format!("use the file as {PLAN} saved it"))
            }
            FleetFileError::Newer(_) => (exit::BAD_INPUT, Newer::HELP.to_owned()),
            FleetFileError::Edited(_) => (exit::STALE, EDITED_HELP.to_owned()),
        };
        Failure::with_message(code, format!("`{name}`: {error}"), help)
    })
}

/// `wanted` is the value of `--digest`.
pub fn check_digest(wanted: Option<&str>, digest: &str) -> Result<(), Failure> {
    match wanted.filter(|wanted| !wanted.eq_ignore_ascii_case(digest)) {
        Some(wanted) => Err(Failure::with_message(
            exit::STALE,
            format!("the plan's digest is {digest}, not {wanted}"),
            "run the file that was approved, or have this one approved".to_owned(),
        )),
        None => Ok(()),
    }
}

pub fn refuse_plan(runbook: &str) -> Result<(), Failure> {
    if !looks_like_plan(Path::new(runbook)) {
        return Ok(());
    }
    Err(Failure::with_message(
        exit::USAGE,
        format!("`{runbook}` is a saved plan, not a runbook"),
        format!(
            "check it with {exec}, run it with {exec2}",
            exec = EXEC.with("FILE -C"),
            exec2 = EXEC.with("FILE")
        ),
    ))
}

/// An unreadable plan file is bad input. An edited one isn't the plan that was approved.
fn unreadable(file: &str, error: &PlanFileError) -> Failure {
    let (code, help) = match error {
        PlanFileError::Form { .. } => (
            exit::BAD_INPUT,
            format!(
                "save a plan with {plan}; a runbook doesn't start with `{{`",
                plan = PLAN.with("... -o FILE")
            ),
        ),
        PlanFileError::Newer(_) => (exit::BAD_INPUT, Newer::HELP.to_owned()),
        PlanFileError::Edited { .. } => (exit::STALE, EDITED_HELP.to_owned()),
    };
    Failure::with_message(code, format!("`{file}`: {error}"), help)
}

pub fn timestamp(seconds: i64) -> String {
    Timestamp::from_second(seconds).map_or_else(|_| seconds.to_string(), |at| at.to_string())
}
