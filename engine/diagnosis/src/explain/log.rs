//! Sums up a whole log, line by line. Its memory doesn't grow with the log.

use std::borrow::Cow;

use runbook_model::etcd_log::{fatal_message, json};

use super::catalog::{Catalog, Meaning};

/// How many of the unknown fatal messages are quoted, and how many characters of each.
const QUOTED_MESSAGES: usize = 5;
const QUOTED_CHARS: usize = 300;
/// A line's level is near its start, after what the journal or a container runtime has added.
const HEAD_BYTES: usize = 256;

/// How levels are written: as JSON, in zap's console format, by etcd 3.4, by logrus as in k3s, and by Go.
const FATAL: [&str; 10] = [
    "\"level\":\"fatal\"",
    "\"level\":\"panic\"",
    "\tfatal\t",
    "\tpanic\t",
    " C | ",
    "level=fatal",
    "level=panic",
    "FATA[",
    "panic: ",
    "fatal error: ",
];
const ROUTINE: [&str; 7] = [
    "\"level\":\"info\"",
    "\"level\":\"debug\"",
    "\tinfo\t",
    " I | ",
    " N | ",
    " INFO: ",
    "level=info",
];
const COMPLAINT: [&str; 8] = [
    "\"level\":\"warn\"",
    "\"level\":\"error\"",
    "\twarn\t",
    "\terror\t",
    " W | ",
    " E | ",
    "level=warn",
    "level=error",
];

/// The most serious comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// The program has exited after this line.
    Fatal,
    /// A warning or an error.
    Complaint,
    /// The line doesn't say.
    Unknown,
    Routine,
}

impl Severity {
    /// The first marker in the line decides, because a message may quote another line.
    pub fn from_line(line: &str) -> Self {
        let end = (0..=HEAD_BYTES.min(line.len())).rfind(|at| line.is_char_boundary(*at));
        let mut head = &line[..end.unwrap_or(0)];
        let mut severity = Self::Unknown;
        for (markers, level) in [
            (&ROUTINE[..], Self::Routine),
            (&COMPLAINT[..], Self::Complaint),
            (&FATAL[..], Self::Fatal),
        ] {
            for marker in markers {
                // `contains` is much faster than `find`, and most markers are absent.
                if head.contains(marker)
                    && let Some((before, _)) = head.split_once(marker)
                {
                    head = before;
                    severity = level;
                }
            }
        }
        severity
    }
}

/// One distinct error, however often it occurs.
#[derive(Clone, Debug)]
pub struct LogError {
    /// The known messages that stand for it in this log.
    pub messages: Vec<&'static str>,
    /// That of its most serious line.
    pub severity: Severity,
    pub lines: u64,
    /// From 1.
    pub first_line: u64,
    meaning: Meaning,
}

impl LogError {
    pub fn explanation(&self) -> String {
        self.meaning.explain()
    }
}

#[derive(Clone, Debug, Default)]
pub struct LogSummary {
    /// The fatal ones first.
    pub errors: Vec<LogError>,
    /// Without the empty ones.
    pub lines: u64,
    /// The lines without a known message.
    pub unknown: u64,
    /// Those of them that are warnings or errors.
    pub unknown_complaints: u64,
    /// Those of them that are fatal.
    pub unknown_fatal: u64,
    /// The first distinct messages of those fatal lines, each with its line's number.
    pub fatal_messages: Vec<(u64, String)>,
}

pub struct LogReader {
    catalog: Catalog,
    /// The number of the last line.
    number: u64,
    summary: LogSummary,
}

impl Default for LogReader {
    fn default() -> Self {
        Self { catalog: Catalog::new(), number: 0, summary: LogSummary::default() }
    }
}

impl LogReader {
    /// Whether the line has a log level, or a known message.
    pub fn recognizes(&self, line: &str) -> bool {
        let line = unwrap(line.trim());
        Severity::from_line(&line) != Severity::Unknown
            || !self.catalog.messages_in(&line).is_empty()
    }

    pub fn read_line(&mut self, line: &str) {
        self.number += 1;
        let line = unwrap(line.trim());
        if line.is_empty() {
            return;
        }
        self.summary.lines += 1;
        let severity = Severity::from_line(&line);
        let found = self.catalog.messages_in(&line);
        if found.is_empty() {
            return self.summary.add_unknown(&line, severity, self.number);
        }

        let errors = &mut self.summary.errors;
        for message in found {
            let known = errors.iter_mut().find(|one| one.meaning == message.meaning);
            let Some(error) = known else {
                errors.push(LogError {
                    messages: vec![message.text],
                    severity,
                    lines: 1,
                    first_line: self.number,
                    meaning: message.meaning,
                });
                continue;
            };
            error.lines += 1;
            error.severity = error.severity.min(severity);
            if !error.messages.contains(&message.text) {
                error.messages.push(message.text);
            }
        }
    }

    pub fn finish(mut self) -> LogSummary {
        self.summary.errors.sort_by_key(|error| {
            let is_fatal = error.severity == Severity::Fatal;
            let is_routine = error.severity == Severity::Routine;
            (!is_fatal, is_routine, error.meaning.rank(), error.first_line)
        });
        self.summary
    }
}

impl LogSummary {
    fn add_unknown(&mut self, line: &str, severity: Severity, number: u64) {
        self.unknown += 1;
        match severity {
            Severity::Fatal => self.unknown_fatal += 1,
            Severity::Complaint => self.unknown_complaints += 1,
            Severity::Unknown | Severity::Routine => {}
        }
        if severity != Severity::Fatal || self.fatal_messages.len() == QUOTED_MESSAGES {
            return;
        }

        // Without the time and the host, a crash loop repeats the same message.
        let start = ["{\"level\"", "panic: ", "fatal error: ", "level="]
            .iter()
            .filter_map(|marker| line.find(marker))
            .min();
        let own = &line[start.unwrap_or(0)..];
        let message = fatal_message(own).unwrap_or_else(|| own.to_owned());
        let message: String = message.chars().take(QUOTED_CHARS).collect();
        let without_ids = |text: &str| text.replace(|c: char| c.is_ascii_hexdigit(), "");
        let mut quoted = self.fatal_messages.iter();
        if quoted.all(|(_, known)| without_ids(known) != without_ids(&message)) {
            self.fatal_messages.push((number, message));
        }
    }
}

/// The program's own line, if Docker's log file or `journalctl -o json` has wrapped it.
fn unwrap(line: &str) -> Cow<'_, str> {
    let field = if line.starts_with("{\"log\":") {
        "log"
    } else if line.starts_with('{') && line.contains("\"MESSAGE\"") {
        "MESSAGE"
    } else {
        return Cow::Borrowed(line);
    };
    let inner = json(line).and_then(|entry| Some(entry[field].as_str()?.trim().to_owned()));
    inner.map_or(Cow::Borrowed(line), Cow::Owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(log: &str) -> LogSummary {
        let mut reader = LogReader::default();
        log.lines().for_each(|line| reader.read_line(line));
        reader.finish()
    }

    fn headings(log: &str) -> Vec<(String, u64)> {
        let errors = read(log).errors.into_iter();
        errors.map(|error| (error.messages.join(", "), error.lines)).collect()
    }

    #[test]
    fn each_error_is_listed_once_and_the_fatal_one_first() {
        let log = r#"{"level":"info","msg":"a1 is starting a new election at term 2"}
{"level":"warn","msg":"failed to apply request","error":"auth: permission denied"}
{"level":"warn","msg":"prober","error":"dial tcp: connection refused"}
{"level":"warn","msg":"apply request took too long"}
{"level":"warn","msg":"slow fdatasync"}
{"level":"warn","msg":"failed to purge","error":"remove 0.snap: read-only file system"}
{"level":"warn","msg":"failed to apply request","error":"auth: permission denied"}
{"level":"fatal","msg":"discovery failed","error":"member count is unequal"}"#;
        let expected = [
            ("member count is unequal", 1),
            ("read-only file system", 1),
            ("auth: permission denied", 2),
            ("took too long, slow fdatasync", 2),
            ("connection refused", 1),
            ("is starting a new election", 1),
        ];
        assert_eq!(headings(log), expected.map(|(text, lines)| (text.to_owned(), lines)));
    }

    #[test]
    fn a_fatal_line_is_recognized_in_every_format() {
        for line in [
            r#"Jan 02 05:00:00 a etcd[7]: {"level":"fatal","msg":"x","error":"crc mismatch"}"#,
            r#"2027-01-02T05:00:00.1Z stderr F {"level":"panic","msg":"crc mismatch"}"#,
            r#"{"log":"{\"level\":\"fatal\",\"msg\":\"crc mismatch\"}\n","stream":"stderr"}"#,
            r#"{"_PID":"7","MESSAGE":"{\"level\":\"fatal\",\"msg\":\"crc mismatch\"}"}"#,
            "2027-01-02T05:00:00.000Z\tfatal\tetcd.go:204\tx\t{\"error\": \"crc mismatch\"}",
            "2027-01-02 05:00:00.123456 C | etcdmain: walpb: crc mismatch\r",
            r#"time="2027-01-02T05:00:00Z" level=fatal msg="crc mismatch""#,
            "panic: walpb: crc mismatch",
        ] {
            assert_eq!(read(line).errors[0].severity, Severity::Fatal, "{line}");
        }
        let quoted = r#"{"level":"warn","msg":"peer said panic: crc mismatch"}"#;
        assert_eq!(read(quoted).errors[0].severity, Severity::Complaint);
    }

    #[test]
    fn a_key_in_a_request_is_no_error() {
        for line in [
            r#"{"level":"warn","msg":"apply request took too long","request":"key:\"/crc mismatch\" "}"#,
            r#"W | etcdserver: read-only range request "key:\"/crc mismatch\" " with result "" took too long"#,
        ] {
            assert_eq!(headings(line), [("took too long".to_owned(), 1)], "{line}");
        }
    }

    #[test]
    fn unknown_lines_are_counted_and_fatal_ones_quoted() {
        let summary = read(
            r#"{"level":"info","msg":"starting"}

space exceeded
{"level":"warn","msg":"the moon is full"}
05:00:00 a etcd[7]: {"level":"panic","msg":"no moon 12"}
05:00:05 a etcd[9]: panic: no moon 34"#,
        );
        assert!(summary.errors.is_empty());
        let counts =
            [summary.lines, summary.unknown, summary.unknown_complaints, summary.unknown_fatal];
        assert_eq!(counts, [5, 5, 1, 2]);
        assert_eq!(summary.fatal_messages, [(5, "no moon 12".to_owned())]);
    }
}
