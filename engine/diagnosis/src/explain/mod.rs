//! Explains findings and etcd's error messages, for `runbook explain` and the manual.

mod catalog;
mod causes;
mod errors;
mod log;

use self::catalog::{Catalog, Message};
pub use self::causes::{FINDINGS, WARNINGS};
pub use self::errors::{ERRORS, KnownError, VAGUE_ERRORS};
pub use self::log::{LogError, LogReader, LogSummary, Severity};
use crate::Cause;

/// A heading, and its text.
pub type Explanation = (String, String);

/// What the finding or warning of this name means. Empty if there is none.
pub fn finding(name: &str) -> Vec<Explanation> {
    let findings = FINDINGS.iter().filter(|(cause, ..)| cause.name() == name);
    let findings =
        findings.map(|(cause, ..)| (format!("{name} (a finding of `status`)"), describe(*cause)));
    let warnings = WARNINGS.iter().filter(|(cause, _)| cause.name() == name);
    let warnings = warnings
        .map(|(_, meaning)| (format!("{name} (a warning of `status`)"), (*meaning).to_owned()));
    findings.chain(warnings).collect()
}

/// A finding's meaning, and what to do.
pub fn describe(cause: Cause) -> String {
    let entry = FINDINGS.iter().find(|(known, ..)| *known == cause);
    entry.map_or_else(String::new, |(_, meaning, remedy)| {
        format!("{meaning} Run `runbook repair`, which reports it as `{}`. The remedy while quorum holds: {remedy}.", cause.name())
    })
}

/// What a line means that names no cause, if it has one of the other known messages.
pub(crate) fn meaning(line: &str) -> Option<String> {
    let mut known = ERRORS.iter().flat_map(|(_, errors)| *errors);
    let error = known.find(|error| error.messages.iter().any(|text| line.contains(text)))?;
    Some(error.meaning.to_owned())
}

/// The known messages in a pasted line.
pub fn log_line(line: &str) -> Vec<Explanation> {
    // A terminal may have wrapped the line.
    let line = line.split_whitespace().collect::<Vec<_>>().join(" ");
    let catalog = Catalog::new();
    let mut found = catalog.messages_in(&line);
    // People also type only a part of a message.
    if found.is_empty() && line.contains(' ') {
        found = catalog.messages_with(&line);
    }
    let explain = |message: &Message| (message.text.to_owned(), message.meaning.explain());
    found.into_iter().map(explain).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cause_is_explained() {
        let arms = include_str!("../finding.rs").split("=> \"").skip(1);
        let names: Vec<_> = arms.filter_map(|rest| rest.split('"').next()).collect();
        assert!(names.contains(&"stopped"));
        for name in names {
            assert!(!finding(name).is_empty(), "{name}");
        }
    }

    #[test]
    fn the_most_specific_message_explains_a_line() {
        for (line, expected) in [
            (
                r#"{"level":"fatal","msg":"failed to open WAL","error":"open x: permission denied"}"#,
                "permission denied",
            ),
            ("Error: etcdserver: permission denied", "etcdserver: permission denied"),
            (
                "context deadline exceeded: x509: certificate signed by\n unknown authority",
                "certificate signed by unknown authority",
            ),
            ("Error: context deadline exceeded", "context deadline exceeded"),
            (
                "auth: permission denied write 0.wal: no space left on device",
                "no space left on device",
            ),
            ("space exceeded", "database space exceeded"),
        ] {
            let found: Vec<_> = log_line(line).into_iter().map(|(message, _)| message).collect();
            assert_eq!(found, [expected]);
        }
        assert_eq!(log_line("the moon is full"), []);
    }
}
