//! The lock of another run, and the summary of the last one.

use runbook_model::facts::{LockFacts, ProbeRequest};
use runbook_model::history::RunSummary;

use super::ProbeAnswers;
use crate::ProgramContext;
use crate::frame::Frame;
use crate::quote::NulByte;

pub(super) const SCRIPTS: &str = include_str!("held_lock.sh");

pub(super) fn calls(
    calls: &mut String,
    request: &ProbeRequest,
    context: &ProgramContext<'_>,
) -> Result<(), NulByte> {
    if request.cluster.is_some() {
        calls.push_str(&context.member_variables()?);
        calls.push_str("held_lock\n");
    }
    Ok(())
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "lock" => answers.facts.lock = parse_lock(&frame.text()),
        "last-run" => answers.read_last_run(frame),
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    /// A member has one of these for each name that inventories have given it.
    fn read_last_run(&mut self, frame: &Frame) {
        let read = serde_json::from_slice::<Box<RunSummary>>(&frame.payload).ok();
        let both = [self.facts.last_run.take(), read].into_iter().flatten();
        self.facts.last_run = both.max_by_key(|summary| summary.started_ms);
    }
}

/// Parses a lock file: the run on the first line, JSON after it. If the JSON is invalid, the run is
/// still known.
pub fn parse_lock(text: &str) -> Option<LockFacts> {
    let (run, json) = text.split_once('\n')?;
    let found = serde_json::from_str::<LockFacts>(json).ok();
    found.or_else(|| {
        (!run.is_empty()).then(|| LockFacts {
            run: run.to_owned(),
            holder: String::new(),
            since: String::new(),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::{LockFacts, parse_lock};

    #[test]
    fn reads_the_run_of_a_lock_with_invalid_json() {
        assert_eq!(
            parse_lock("r1\n{"),
            Some(LockFacts { run: "r1".into(), holder: String::new(), since: String::new() })
        );
        assert_eq!(parse_lock(""), None);
    }
}
