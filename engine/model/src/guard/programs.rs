//! `succeeds`.

use std::collections::BTreeMap;

use super::Verdict;
use super::check::{CheckResult, combine, why_unknown};
use crate::host::HostName;
use crate::program::{Program, ProgramEnd};
use crate::view::{Needs, View};

const NOT_RUN_HELP: &str = "a command in it is missing or isn't executable; if that should count as a failure, end the shell command with `|| exit 1`";

pub(super) fn needs(programs: &BTreeMap<HostName, Program>) -> Needs {
    let mut needs = Needs::default();
    for (host, program) in programs {
        let request = needs.hosts.entry(host.clone()).or_default();
        request.programs.push(program.clone());
    }
    needs
}

pub(super) fn succeed(programs: &BTreeMap<HostName, Program>, view: &View) -> Verdict {
    let results = programs.iter().map(|(host, program)| {
        let Some(end) = view.facts(host).and_then(|f| f.program_end(program)) else {
            return CheckResult::unknown(why_unknown(host, view));
        };
        let what = view.secrets.mask(format!("on `{host}` it {end}"));
        match end {
            ProgramEnd::Succeeded { .. } | ProgramEnd::PrintedPassword => CheckResult::Passed,
            // The shell couldn't run a command, so the question wasn't answered.
            ProgramEnd::Failed { status: 126 | 127, .. } => {
                CheckResult::Unknown { why: what, help: Some(NOT_RUN_HELP) }
            }
            ProgramEnd::Failed { .. } => CheckResult::Failed(what),
            ProgramEnd::TimedOut => CheckResult::unknown(what),
        }
    });
    combine(results.collect(), "succeeded")
}
