//! Collects a receipt while it arrives, and reports progress.

use std::collections::BTreeSet;

use runbook_etcd::redaction::LogFilter;
use runbook_model::action::Action;
use runbook_run::world::Progress;
use tokio::sync::mpsc::UnboundedSender;

use super::orders::OrderExecutor;
use super::receipt::HostReceipt;

/// Longer lines of output are cut.
const LINE_LIMIT: usize = 1024;
/// Longer lines of a log are cut before they are filtered.
const LOG_LINE_LIMIT: usize = 64 * 1024;

pub(crate) struct ReceiptCollector<'a> {
    pub receipt: HostReceipt,
    /// The host has sent a frame over the current connection.
    pub has_answered: bool,
    progress: &'a UnboundedSender<Progress>,
    /// Actions whose start was reported.
    started: BTreeSet<usize>,
    /// The current line of output.
    line: Vec<u8>,
    /// Its number. The host repeats all output in the final receipt, and over a new connection.
    line_number: usize,
    /// Lines that were reported.
    reported: usize,
    warnings: BTreeSet<&'static str>,
    actions: &'a [Action],
    filter: LogFilter,
    /// Whether the current action may quote the host's logs. A runbook's own programs print what
    /// their author wants.
    is_filtered: bool,
    /// The filter needs whole lines: a line that was cut may lack the name before a secret.
    unfiltered: Vec<u8>,
}

impl OrderExecutor<'_> {
    pub(crate) async fn collector(&self) -> ReceiptCollector<'_> {
        let filters = self.world.state.log_filters.lock().await;
        let filter = filters.get(self.host).cloned().unwrap_or_default();
        ReceiptCollector::new(self.progress, &self.order.actions, filter)
    }
}

impl<'a> ReceiptCollector<'a> {
    fn new(
        progress: &'a UnboundedSender<Progress>,
        actions: &'a [Action],
        filter: LogFilter,
    ) -> Self {
        Self {
            receipt: HostReceipt::default(),
            has_answered: false,
            progress,
            started: BTreeSet::new(),
            line: Vec::new(),
            line_number: 0,
            reported: 0,
            warnings: BTreeSet::new(),
            actions,
            filter,
            is_filtered: false,
            unfiltered: Vec::new(),
        }
    }

    pub fn head(&mut self, head: &[String]) {
        self.filter_line();
        self.flush();
        if let Some(text) = warning(head) {
            if self.warnings.insert(text) {
                let _ = self.progress.send(Progress::Warning(text.to_owned()));
            }
            return;
        }
        if matches!(head.first().map(String::as_str), Some("live" | "receipt")) {
            self.line_number = 0;
        }
        if let Some(action) = self.receipt.head(head) {
            self.is_filtered = !matches!(self.actions.get(action), Some(Action::Shell { .. }));
            if self.started.insert(action) {
                let _ = self.progress.send(Progress::Started(action));
            }
        }
    }

    pub fn data(&mut self, data: &[u8]) {
        if !self.is_filtered || !self.receipt.is_in_output() {
            return self.accept(data);
        }
        for byte in data {
            if *byte == b'\n' {
                self.filter_line();
                self.accept(b"\n");
            } else if self.unfiltered.len() < LOG_LINE_LIMIT {
                self.unfiltered.push(*byte);
            }
        }
    }

    fn filter_line(&mut self) {
        let line = std::mem::take(&mut self.unfiltered);
        if !line.is_empty() {
            self.accept(self.filter.redact(&String::from_utf8_lossy(&line)).as_bytes());
        }
    }

    fn accept(&mut self, data: &[u8]) {
        self.receipt.data(data);
        if !self.receipt.is_in_output() {
            return;
        }
        for byte in data {
            match byte {
                b'\n' => self.flush(),
                other if self.line.len() < LINE_LIMIT => self.line.push(*other),
                _ => {}
            }
        }
    }

    fn flush(&mut self) {
        if self.line.is_empty() {
            return;
        }
        self.line_number += 1;
        if self.line_number > self.reported {
            self.reported = self.line_number;
            let line = runbook_host::text::escape_line(&self.line);
            let _ = self.progress.send(Progress::Line(line));
        }
        self.line.clear();
    }
}

fn warning(head: &[String]) -> Option<&'static str> {
    match head.first()?.as_str() {
        "stale-trial" => Some(
            "files have changed since the trial restore, so its result was removed and the snapshot is restored again",
        ),
        "little-room" => Some(
            "a large file leaves too little free space on etcd's disk: etcd exits if it can't allocate its next WAL file",
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc::unbounded_channel;

    use super::*;

    #[test]
    fn masks_a_variable_that_arrives_in_parts() {
        let (sender, mut receiver) = unbounded_channel();
        let mut collector =
            ReceiptCollector::new(&sender, &[Action::DaemonReload], LogFilter::default());
        collector.head(&["begin", "0"].map(str::to_owned));
        collector.data(b"unknown ETCD_SITE=");
        collector.data(b"tiger");
        collector.head(&["end", "0", "1"].map(str::to_owned));
        let live: Vec<_> = std::iter::from_fn(|| receiver.try_recv().ok()).collect();
        let all = format!("{live:?} {:?}", collector.receipt.outcomes(0..1, ""));
        assert_eq!(all.matches("ETCD_SITE=********\"").count(), 2, "{all}");
    }

    /// The program can end before its last lines were sent.
    #[test]
    fn reports_each_line_once() {
        let (sender, mut receiver) = unbounded_channel();
        let mut collector = ReceiptCollector::new(&sender, &[], LogFilter::default());
        let frames = [
            ("live", ""),
            ("begin 0", "one\ntw"),
            ("receipt 0", ""),
            ("begin 0", "one\ntwo\nthree\n"),
            ("end 0 0", ""),
            ("end", ""),
        ];
        for (head, data) in frames {
            let head: Vec<_> = head.split(' ').map(str::to_owned).collect();
            collector.head(&head);
            collector.data(data.as_bytes());
        }
        let mut lines = Vec::new();
        while let Ok(progress) = receiver.try_recv() {
            if let Progress::Line(line) = progress {
                lines.push(line);
            }
        }
        assert_eq!(lines, ["one", "tw", "three"]);
    }
}
