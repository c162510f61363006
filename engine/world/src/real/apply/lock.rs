//! The cluster's lock on a host, and the journals and the history that are kept with it.

use runbook_host::Frame;
use runbook_host::text::escape_line;
use runbook_host::{JournalRecords, LockCommand, ProgramContext, parse_lock};
use runbook_model::facts::{HostError, LockFacts};
use runbook_model::format::Format;
use runbook_model::history::RunSummary;
use runbook_model::host::HostName;
use runbook_run::world::{JournalUpdate, KeptHistory, KeptJournal, KeptRun};

use crate::real::observe::exchange::garbled;
use crate::real::world::RealWorld;

/// A run's lock on a host.
#[derive(Clone, Copy, Debug)]
pub struct LockTarget<'a> {
    pub host: &'a HostName,
    pub cluster: &'a str,
    pub run: &'a str,
}

/// What [`RealWorld::break_lock`] found on a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokenLock {
    pub was_held: bool,
    /// The lock of another run, which stays.
    pub other: Option<LockFacts>,
    /// The run's files that are still there, escaped.
    pub left: Vec<String>,
    /// Set if the host is a pod that a finalizer still holds.
    pub release_command: Option<String>,
}

pub(crate) fn journal_records(update: &JournalUpdate) -> JournalRecords<'_> {
    JournalRecords {
        turn: update.turn,
        offset: update.offset,
        text: &update.text,
        summary: &update.summary,
    }
}

impl RealWorld {
    pub(crate) async fn take_lock(
        &self,
        host: &HostName,
        cluster: &str,
        lock: &LockFacts,
        journal: &JournalUpdate,
    ) -> Result<Result<(), LockFacts>, HostError> {
        self.state.settings.silent_hosts.begin_run();
        let json = serde_json::to_string(lock).unwrap_or_default();
        let run = &lock.run;
        let command = LockCommand::Take(&json);
        let target = LockTarget { host, cluster, run };
        match self.change_lock(target, command, journal).await {
            Err(HostError::Fenced { lock, .. }) => {
                lock.map(Err).ok_or_else(|| garbled(host, "its lock can't be read"))
            }
            answer => answer.map(Ok),
        }
    }

    pub(crate) async fn change_lock(
        &self,
        target: LockTarget<'_>,
        command: LockCommand<'_>,
        journal: &JournalUpdate,
    ) -> Result<(), HostError> {
        let frames = self.run_lock_program(target, command, journal).await?;
        let first = frames.first();
        match first.map(Frame::tag) {
            Some("locked" | "unlocked") => Ok(()),
            Some("fenced") => Err(HostError::Fenced {
                host: target.host.clone(),
                lock: first.and_then(|frame| parse_lock(&frame.text())),
            }),
            _ => Err(garbled(target.host, "it said nothing about its lock")),
        }
    }

    /// Releases a run's lock on a host whatever its turn, and notes that in the history. `paths` are
    /// files that the run may have left there.
    ///
    /// # Errors
    /// If the host doesn't answer, or a newer release keeps its records there.
    pub async fn break_lock(
        &self,
        target: LockTarget<'_>,
        summary: &RunSummary,
        paths: &[String],
    ) -> Result<BrokenLock, HostError> {
        let access = self.state.access(target.host)?;
        access.break_lock(self, target, summary, paths).await
    }

    pub(crate) async fn break_lock_by_shell(
        &self,
        target: LockTarget<'_>,
        summary: &RunSummary,
        paths: &[String],
    ) -> Result<BrokenLock, HostError> {
        let journal = JournalUpdate {
            summary: serde_json::to_string(summary).unwrap_or_default(),
            ..JournalUpdate::default()
        };
        let command = LockCommand::Break(paths);
        let mut broken = BrokenLock::default();
        for frame in self.run_lock_program(target, command, &journal).await? {
            match frame.tag() {
                "unlocked" => broken.was_held = true,
                "fenced" => broken.other = parse_lock(&frame.text()),
                "left" => broken.left.push(escape_line(&frame.payload)),
                _ => {}
            }
        }
        broken.left.sort();
        broken.left.dedup();
        Ok(broken)
    }

    /// Returns the paths of the `left` frames, escaped.
    pub(crate) async fn files_left(
        &self,
        target: LockTarget<'_>,
        command: LockCommand<'_>,
    ) -> Result<Vec<String>, HostError> {
        let journal = JournalUpdate::default();
        let frames = self.run_lock_program(target, command, &journal).await?;
        let left = frames.iter().filter(|frame| frame.tag() == "left");
        Ok(left.map(|frame| escape_line(&frame.payload)).collect())
    }

    pub(crate) async fn read_run(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
    ) -> Result<KeptRun, HostError> {
        let target = LockTarget { host, cluster, run };
        let none = JournalUpdate::default();
        let frames = self.run_lock_program(target, LockCommand::ShowRun, &none);
        let frames = frames.await?;
        let mut kept = KeptRun::default();
        for frame in &frames {
            let number = frame.number(0).and_then(|n| i64::try_from(n).ok());
            match (frame.tag(), number) {
                ("now", Some(now_s)) => kept.now_s = now_s,
                ("lock", Some(touched_s)) => {
                    kept.lock = parse_lock(&frame.text());
                    kept.touched_s = kept.touched_s.max(touched_s);
                }
                ("turn", Some(turn)) => kept.turn = kept.turn.max(u32::try_from(turn).ok()),
                _ => {}
            }
        }
        kept.journals = files(frames);
        Ok(kept)
    }

    pub(crate) async fn read_history(
        &self,
        host: &HostName,
        cluster: &str,
    ) -> Result<KeptHistory, HostError> {
        let run = "";
        let none = JournalUpdate::default();
        let target = LockTarget { host, cluster, run };
        let frames = self.run_lock_program(target, LockCommand::ShowHistory, &none);
        let mut kept = KeptHistory::default();
        for file in files(frames.await?) {
            let (read, unreadable) = parse_history(&file.text);
            kept.unreadable += unreadable;
            kept.files.push(read);
        }
        Ok(kept)
    }

    async fn run_lock_program(
        &self,
        LockTarget { host, cluster, run }: LockTarget<'_>,
        command: LockCommand<'_>,
        journal: &JournalUpdate,
    ) -> Result<Vec<Frame>, HostError> {
        let compile = |nonce: &str| {
            let context = ProgramContext {
                journal: journal_records(journal),
                ..self.context(nonce, host, cluster, run)
            };
            runbook_host::lock(&context, command).map_err(|e| garbled(host, e))
        };
        let frames = self.exchange(host, &compile).await?;
        frames.iter().try_for_each(|f| check(host, f))?;
        Ok(frames)
    }
}

/// The lines of a history, and how many can't be read. A power cut leaves zeros where it has lost a
/// line, and the next line follows them. The other hosts have the lost one, and no one could repair it.
fn parse_history(text: &[u8]) -> (Vec<RunSummary>, usize) {
    let mut read = Vec::new();
    let mut unreadable = 0;
    for line in text.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
        let count = read.len();
        read.extend(line.split(|byte| *byte == 0).flat_map(serde_json::from_slice::<RunSummary>));
        unreadable += usize::from(read.len() == count && !line.contains(&0));
    }
    (read, unreadable)
}

/// Fails for the frames that any of the programs may end with.
fn check(host: &HostName, frame: &Frame) -> Result<(), HostError> {
    if frame.tag() == "error" {
        return Err(garbled(host, escape_line(&frame.payload)));
    }
    let format = frame.number(0).filter(|_| frame.tag() == "newer");
    let checked = Format::HOST_RECORDS.check(format.unwrap_or(1) as u64);
    checked
        .map_err(|newer| HostError::NewerRecords { host: host.clone(), detail: newer.to_string() })
}

/// Joins the pieces of each file.
fn files(frames: Vec<Frame>) -> Vec<KeptJournal> {
    let mut files: Vec<KeptJournal> = Vec::new();
    for frame in frames {
        match (frame.tag(), files.last_mut()) {
            ("file", _) => {
                files.push(KeptJournal { path: escape_line(&frame.payload), text: Vec::new() })
            }
            ("piece", Some(file)) => file.text.extend(frame.payload),
            _ => {}
        }
    }
    files
}

#[cfg(test)]
mod tests {
    use super::parse_history;

    #[test]
    fn zeros_from_a_power_cut_hide_no_line_and_are_no_fault() {
        let text = b"{\"run\":\"a\"}\n{\"ru\0\0\0{\"run\":\"b\"}\nedited\n\0\0";
        let (read, unreadable) = parse_history(text);
        assert_eq!(read.iter().map(|line| &*line.run).collect::<Vec<_>>(), ["a", "b"]);
        assert_eq!(unreadable, 1);
    }
}
