//! What a host reports about a part of an order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use runbook_host::text::HeadTail;
use runbook_model::action::Outcome;
use runbook_model::facts::HostError;
use runbook_model::program_values::{ProgramReport, given_value};

use crate::transport::{Channel, Link};

/// Bytes of a failed action's output to show at each end.
const OUTPUT_LIMIT: usize = 4096;

/// Bytes of an error, a lock or a failure reason to keep.
const TEXT_LIMIT: usize = 65536;

/// Explains why a stream ended before the last frame. `noise` is the output before the first one.
pub async fn connection_error(link: &Link, channel: &mut Channel, noise: &str) -> HostError {
    let errors = channel.error_text().await;
    if let Some(error) = link.sudo_error(&errors) {
        return error;
    }
    let messages: Vec<&str> =
        [noise.trim(), errors.trim()].into_iter().filter(|t| !t.is_empty()).collect();
    let detail = if messages.is_empty() {
        "the connection ended".to_owned()
    } else {
        runbook_host::text::truncate(&messages.join("; "), 600)
    };
    HostError::Garbled { host: link.host().clone(), detail }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReceiptStatus {
    #[default]
    Available,
    NotStarted,
    Running,
}

/// The receipt of a part, as far as it has arrived. Actions are indexes into the order.
#[derive(Debug, Default)]
pub struct HostReceipt {
    pub receipt_status: ReceiptStatus,
    started: BTreeSet<usize>,
    /// Exit status of each action's shell: 0 unchanged, 10 changed, anything else failed.
    ended: BTreeMap<usize, i32>,
    output: BTreeMap<usize, HeadTail>,
    /// Bytes of output dropped on the host.
    dropped: BTreeMap<usize, u64>,
    failure: Option<FailureReason>,
    /// What programs have given.
    values: BTreeMap<usize, Vec<u8>>,
    /// Programs whose value is secret. It follows the receipt, but only for the connection that was
    /// open when the program ended.
    withheld: BTreeSet<usize>,
    /// The action whose value the current frame is.
    in_value: Option<usize>,
    /// Where actions have kept old data.
    kept: BTreeMap<usize, Vec<u8>>,
    /// The current frame begins with such a path, on a line of its own.
    in_kept: bool,
    /// Exit status of the whole program, once it has ended.
    pub status: Option<String>,
    /// The action that the current frame belongs to.
    current: Option<usize>,
    stopped: bool,
    /// The current frame is a failure reason.
    in_reason: bool,
    /// The current frame is the end of an action's output.
    in_tail: bool,
    /// The last frame has arrived.
    pub complete: bool,
    /// The host refused the order. Contains the current lock, if there is one.
    pub fenced: Option<String>,
    /// The host couldn't start the order.
    pub error: Option<String>,
}

/// The reason that the host gives for a failed action.
#[derive(Debug)]
struct FailureReason {
    action: usize,
    /// Exit status of the command that failed.
    status: Option<i32>,
    text: String,
}

impl HostReceipt {
    /// Processes the head of a frame. Returns the action that it starts, if any.
    pub fn head(&mut self, head: &[String]) -> Option<usize> {
        let number = |at: usize| head.get(at).and_then(|w| w.parse::<usize>().ok());
        self.in_reason = false;
        self.in_tail = false;
        self.in_value = None;
        self.in_kept = false;
        match head.first().map_or("", String::as_str) {
            // What came before was only for progress output: the receipt repeats all of it.
            "receipt" => {
                *self = Self { status: head.get(1).cloned(), ..Self::default() };
            }
            "begin" => {
                self.current = number(1);
                self.started.extend(self.current);
                return self.current;
            }
            "end" if head.len() == 1 => self.complete = true,
            "end" => {
                if let (Some(at), Some(status)) =
                    (number(1), head.get(2).and_then(|s| s.parse().ok()))
                {
                    self.ended.insert(at, status);
                }
                self.current = None;
            }
            "more" => {
                if let (Some(at), Some(bytes)) = (number(1), number(2)) {
                    self.dropped.insert(at, bytes as u64);
                    self.current = Some(at);
                    self.in_tail = true;
                }
            }
            "reason" => {
                self.failure = number(1).map(|action| FailureReason {
                    action,
                    status: head.get(2).and_then(|s| s.parse().ok()),
                    text: String::new(),
                });
                self.in_reason = true;
            }
            "value" => {
                (self.current, self.in_value) = (None, number(1));
                self.values.extend(number(1).map(|at| (at, Vec::new())));
            }
            "kept" => self.in_kept = true,
            "withheld" => self.withheld.extend(number(1)),
            "never" => self.receipt_status = ReceiptStatus::NotStarted,
            "running" => self.receipt_status = ReceiptStatus::Running,
            "stopped" => (self.stopped, self.current) = (true, None),
            "fenced" => self.fenced = Some(String::new()),
            "error" => self.error = Some(String::new()),
            _ => self.current = None,
        }
        None
    }

    /// Processes a part of the current frame's payload.
    pub fn data(&mut self, mut data: &[u8]) {
        if let Some(at) = self.current.filter(|_| self.in_kept) {
            let end = data.iter().position(|byte| *byte == b'\n');
            let (path, rest) = data.split_at(end.unwrap_or(data.len()));
            let known = self.kept.entry(at).or_default();
            known.extend(path.iter().take(TEXT_LIMIT.saturating_sub(known.len())));
            (self.in_kept, data) = (end.is_none(), rest.get(1..).unwrap_or_default());
        }
        if let Some(text) = self.fenced.as_mut().or(self.error.as_mut()) {
            if text.len() < TEXT_LIMIT {
                text.push_str(&String::from_utf8_lossy(data));
            }
            return;
        }
        if let Some(value) = self.in_value.and_then(|at| self.values.get_mut(&at))
            && value.len() < TEXT_LIMIT
        {
            value.extend_from_slice(data);
        }
        if self.in_reason {
            if let Some(failure) = &mut self.failure
                && failure.text.len() < TEXT_LIMIT
            {
                failure.text.push_str(&String::from_utf8_lossy(data));
            }
            return;
        }
        if let Some(at) = self.current {
            let output = self.output.entry(at).or_insert_with(|| HeadTail::new(OUTPUT_LIMIT));
            if self.in_tail && self.dropped.contains_key(&at) {
                // The host counted the tail as dropped, too.
                let dropped = self.dropped.entry(at).or_default();
                *dropped = dropped.saturating_sub(data.len() as u64);
            }
            output.push(data);
        }
    }

    /// What an action has printed, if it has succeeded.
    pub fn report(&self, at: usize) -> Option<ProgramReport> {
        matches!(self.ended.get(&at), Some(0 | 10)).then(|| ProgramReport {
            action: at,
            output: self
                .output
                .get(&at)
                .map(|output| self.output_text(at, output))
                .unwrap_or_default(),
            // A value that follows the receipt may have been cut off.
            value: self
                .values
                .get(&at)
                .filter(|_| self.complete || !self.withheld.contains(&at))
                .and_then(|value| given_value(value)),
            is_secret: self.withheld.contains(&at),
            kept: self.kept.get(&at).map(|path| runbook_host::text::escape_line(path)),
        })
    }

    /// Whether the program reported that it ended.
    pub fn has_stopped(&self) -> bool {
        self.stopped
    }

    /// Whether the current frame contains an action's output.
    pub fn is_in_output(&self) -> bool {
        self.current.is_some() && !self.in_reason && !self.in_kept
    }

    /// One outcome per action. Actions that may have started but didn't end are `Unknown`, for the
    /// given reason.
    pub fn outcomes(&self, actions: Range<usize>, why_unknown: &str) -> Vec<Outcome> {
        let mut outcomes = Vec::with_capacity(actions.len());
        let mut ended = false;
        for at in actions {
            let outcome = match self.ended.get(&at) {
                // Actions after a failed one may have ended: files are renamed together.
                None if ended => Outcome::NotStarted,
                Some(0) => Outcome::Done { changed: false },
                Some(10) => Outcome::Done { changed: true },
                Some(status) => {
                    ended = true;
                    self.failed(at, *status)
                }
                None => {
                    // After a timeout, actions that hadn't started never will.
                    ended = self.has_timed_out_in(at);
                    Outcome::Unknown { reason: why_unknown.to_owned() }
                }
            };
            outcomes.push(outcome);
        }
        outcomes
    }

    /// Whether the host ended the program at its time limit. These are the exit statuses of
    /// `timeout`.
    pub fn timed_out(&self) -> bool {
        matches!(self.status.as_deref(), Some("124" | "137"))
    }

    /// Whether this action was running when the time was up.
    pub fn has_timed_out_in(&self, at: usize) -> bool {
        self.timed_out() && self.started.contains(&at) && !self.ended.contains_key(&at)
    }

    /// A failure without an exit status, with what the action has printed.
    pub fn failure(&self, at: usize, reason: String) -> Outcome {
        Outcome::Failed { status: None, reason, output: self.output_of(at) }
    }

    fn output_of(&self, at: usize) -> String {
        let output = self.output.get(&at);
        output.map_or_else(String::new, |output| self.output_text(at, output))
    }

    fn failed(&self, at: usize, status: i32) -> Outcome {
        let output = self.output_of(at);
        match &self.failure {
            Some(failure) if failure.action == at && !failure.text.is_empty() => {
                let text = failure.text.trim_end_matches('\n');
                let reason = runbook_host::text::truncate(
                    runbook_host::text::escape(text.as_bytes()).trim(),
                    600,
                );
                Outcome::Failed { status: failure.status, reason, output }
            }
            _ => Outcome::Failed {
                status: Some(status),
                reason: format!("it exited with status {status}"),
                output,
            },
        }
    }

    fn output_text(&self, at: usize, output: &HeadTail) -> String {
        let text = output.escaped();
        match self.dropped.get(&at) {
            Some(bytes @ 1..) => format!("{text}\n({bytes} more bytes omitted)"),
            _ => text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn feed(receipt: &mut HostReceipt, frames: &[(&str, &str)]) {
        for (head, data) in frames {
            let words: Vec<String> = head.split(' ').map(str::to_owned).collect();
            receipt.head(&words);
            receipt.data(data.as_bytes());
        }
    }

    #[test]
    fn reports_a_failure_with_reason_and_output() {
        let mut receipt = HostReceipt::default();
        feed(
            &mut receipt,
            &[
                ("live", ""),
                ("begin 0", ""),
                ("receipt 0", ""),
                ("begin 0", ""),
                ("end 0 10", ""),
                ("begin 1", "out\x1b[2J"),
                ("end 1 3", ""),
            ],
        );
        feed(&mut receipt, &[("reason 1 7", "it broke"), ("stopped", ""), ("end", "")]);
        assert!(receipt.complete);
        assert_eq!(
            receipt.outcomes(0..3, "why"),
            [
                Outcome::Done { changed: true },
                Outcome::Failed {
                    status: Some(7),
                    reason: "it broke".into(),
                    output: "out\\x1b[2J".into()
                },
                Outcome::NotStarted
            ]
        );
    }

    #[test]
    fn reports_where_old_data_is_kept() {
        let mut receipt = HostReceipt::default();
        feed(&mut receipt, &[("begin 0", ""), ("kept", "/srv/a b/")]);
        receipt.data(b".runbook-aside-a\nmore output");
        feed(&mut receipt, &[("end 0 10", ""), ("begin 1", ""), ("end 1 10", "")]);
        let report = receipt.report(0).unwrap();
        assert_eq!(report.kept.unwrap(), "/srv/a b/.runbook-aside-a");
        assert_eq!(report.output, "more output");
        assert_eq!(receipt.report(1).unwrap().kept, None);
    }

    #[test]
    fn actions_without_an_end_are_unknown() {
        let mut receipt = HostReceipt::default();
        feed(&mut receipt, &[("live", ""), ("begin 0", ""), ("end 0 0", ""), ("begin 1", "x")]);
        let unknown = Outcome::Unknown { reason: "cut".into() };
        assert_eq!(
            receipt.outcomes(0..3, "cut"),
            [Outcome::Done { changed: false }, unknown.clone(), unknown]
        );
    }

    #[test]
    fn actions_after_a_timeout_are_not_started() {
        let mut receipt = HostReceipt::default();
        feed(&mut receipt, &[("receipt 137", ""), ("begin 0", ""), ("end", "")]);
        assert_eq!(
            receipt.outcomes(0..2, "late"),
            [Outcome::Unknown { reason: "late".into() }, Outcome::NotStarted]
        );
    }
}
