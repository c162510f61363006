//! Events as text: one line with a timestamp for each, for logs.

use jiff::Timestamp;
use runbook_model::action::Outcome;
use runbook_model::event::{Event, RunEnd, StepEnd};
use runbook_model::guard::Verdict;
use runbook_model::units::duration;

use super::tracker::Tracker;
use crate::plan::{NOTHING_TO_CHANGE, host_list};
use crate::text::{escape, one_line, pad};

/// None for minor events. `tracker` has already processed the event.
pub fn plain_line(at_ms: i64, event: &Event, tracker: &Tracker) -> Option<String> {
    let time = Timestamp::from_millisecond(at_ms).unwrap_or_default();
    let folded = match event {
        Event::StepEnded { step, .. } => tracker.finished_fold(*step),
        _ => None,
    };
    let folded = folded.map(|numbers| {
        let noun = if numbers.contains('-') { "steps" } else { "step" };
        format!("{noun} {numbers}: {NOTHING_TO_CHANGE}")
    });
    let lines = folded.into_iter().chain(event_text(event, tracker));
    lines
        .map(|text| format!("{time:.0}  {text}"))
        .reduce(|first, second| format!("{first}\n{second}"))
}

/// What a run is doing while it has no event: the work of this machine, or else that of its first
/// hosts that aren't done.
pub fn waiting_lines(now_ms: i64, activity: Option<String>, tracker: &Tracker) -> Vec<String> {
    const HOSTS: usize = 5;
    let mut texts = Vec::from_iter(activity);
    let mut running = tracker.steps.iter().rev().filter(|(_, step)| step.end.is_none());
    if let Some((number, step)) = running.next().filter(|_| texts.is_empty()) {
        let since = |at_ms: i64| duration(now_ms.abs_diff(at_ms));
        let busy =
            step.hosts.iter().filter(|(_, view)| view.outcomes.is_none() && view.skipped.is_none());
        texts.extend(busy.take(HOSTS).map(|(host, view)| {
            let doing = one_line(&super::live_view::lane_text(*number, host, view, tracker), 200);
            format!("{host}: running for {}: {doing}", since(view.started_ms))
        }));
        if texts.is_empty() {
            texts.push(format!(
                "step {}: waiting for its guards, {} after its start",
                tracker.shown_number(*number),
                since(step.started_ms)
            ));
        }
    }
    let time = Timestamp::from_millisecond(now_ms).unwrap_or_default();
    texts.iter().map(|text| format!("{time:.0}    {text}")).collect()
}

fn event_text(event: &Event, tracker: &Tracker) -> Option<String> {
    Some(match event {
        Event::RunStarted { plan, operator, saved, .. } => {
            let saved = saved.as_ref().map(|s| format!(", as saved in plan {s}"));
            format!(
                "run {} of {} on cluster {} by {}{}",
                escape(&plan.run),
                escape(&plan.runbook),
                escape(&plan.cluster),
                escape(operator),
                escape(&saved.unwrap_or_default())
            )
        }
        Event::Continued { operator, overrides, .. } => {
            let overrides = overrides.iter();
            let overrides = overrides.map(|(name, why)| format!(", with override {name}: {why}"));
            escape(&format!("continued by {operator}{}", overrides.collect::<String>()))
        }
        Event::Locked { hosts } => {
            let names: Vec<_> = hosts.iter().collect();
            format!("locked on {}", host_list(&names))
        }
        Event::Unlocked { .. } => "unlocked".to_owned(),
        Event::GuardChecked { text, verdict, overridden, host, .. } => {
            let at = host.as_ref().map(|h| format!(" [{h}]")).unwrap_or_default();
            let word = match (verdict, overridden) {
                (Verdict::Holds { .. }, _) => "holds",
                (_, Some(_)) => "overridden",
                (Verdict::Violated { .. }, None) => "does not hold",
                (Verdict::Unknown { .. }, None) => "unknown",
            };
            format!("guard {}{at} {word}: {}", escape(text), one_line(verdict.text(), 300))
        }
        Event::StepStarted { step } => step_text(*step, None, tracker)?,
        Event::StepEnded { step, end } => step_text(*step, Some(*end), tracker)?,
        Event::QuorumSeen { .. } => format!("quorum: {}", tracker.health().unwrap_or_default()),
        Event::Confirmed { prompt } => format!("confirmed: {}", escape(prompt)),
        Event::Warning { text, .. } => format!("warning: {}", escape(text)),
        Event::IrreversiblePassed => "point of no return passed".to_owned(),
        Event::StopRequested => {
            "stop requested: finishing running work, starting nothing new".to_owned()
        }
        Event::RollbackStarted { reason } => format!("rollback: {}", escape(&reason.to_string())),
        Event::RunEnded { end } => format!("run {}", tracker.describe_end(end)),
        Event::WorkIntended { .. } | Event::WorkEnded { .. } | Event::HostSkipped { .. } => {
            return host_text(event, tracker);
        }
        Event::ActionStarted { .. } | Event::Output { .. } => return None,
        Event::MembersInspected { .. }
        | Event::KeysWritten { .. }
        | Event::ProgramPrinted { .. }
        | Event::DataKept { .. } => {
            return None;
        }
        Event::StepsReopened { .. } => "some earlier steps will run again".to_owned(),
    })
}

/// The start of a step, or its end. None if it is skipped.
fn step_text(step: usize, end: Option<StepEnd>, tracker: &Tracker) -> Option<String> {
    let number = tracker.shown_number(step);
    let all = tracker.step_count(step);
    let title = || format!("step {number}/{all} {}", escape(&tracker.step_title(step)));
    Some(match end {
        _ if tracker.is_skipped(step) => return None,
        None | Some(StepEnd::Unchanged | StepEnd::Skipped) if tracker.is_folded(step) => {
            return None;
        }
        None => title(),
        Some(end) if tracker.is_folded(step) => {
            format!("{}: {}", title(), step_result(step, end, tracker))
        }
        Some(end) => format!("step {number} {}", step_result(step, end, tracker)),
    })
}

/// The text for an event of one host.
fn host_text(event: &Event, tracker: &Tracker) -> Option<String> {
    Some(match event {
        Event::WorkIntended { undo: true, host, step, .. } => {
            format!("undo of {} on {host}", escape(&tracker.step_title(*step)))
        }
        Event::WorkIntended { attempt, host, .. } if *attempt > 1 => {
            format!("  {host}: attempt {attempt}")
        }
        Event::WorkEnded { step, outcomes, .. }
            if tracker.is_folded(*step)
                && outcomes.iter().all(|one| *one == Outcome::Done { changed: false }) =>
        {
            return None;
        }
        Event::WorkEnded { step, host, outcomes, took_ms, .. } => {
            let result = describe_outcomes(outcomes, tracker.is_read_only(*step));
            format!("  {host}: {result} in {}", duration(*took_ms))
        }
        Event::HostSkipped { host, reason, .. } => {
            format!("  {host}: skipped, {}", escape(reason))
        }
        _ => return None,
    })
}

/// A step that only `reads` is done, never unchanged.
fn describe_outcomes(outcomes: &[Outcome], reads: bool) -> String {
    for outcome in outcomes {
        match outcome {
            Outcome::Failed { reason, .. } => return format!("FAILED, {}", escape(reason)),
            Outcome::Unknown { reason } => return format!("UNKNOWN, {}", escape(reason)),
            Outcome::Done { .. } | Outcome::NotStarted => {}
        }
    }
    if outcomes.contains(&Outcome::Done { changed: true }) {
        "changed".to_owned()
    } else if outcomes.contains(&Outcome::Done { changed: false }) {
        if reads { "done" } else { "unchanged" }.to_owned()
    } else {
        // For example on an unreachable host.
        "not run".to_owned()
    }
}

/// The line of a finished step: number, title, result and duration.
pub fn finished_step(step: usize, end: StepEnd, tracker: &Tracker) -> String {
    let view = tracker.steps.get(&step).filter(|view| !view.hosts.is_empty());
    let title = pad(&one_line(&tracker.step_title(step), 44), 44);
    let number = tracker.shown_number(step);
    let result = step_result(step, end, tracker);
    let result = match view {
        Some(view) => with_duration(result, view.took_ms),
        None => result.to_owned(),
    };
    format!("{number:>3}. {title} {result}")
}

/// The duration goes before the reason, which it would seem to be part of.
fn with_duration(result: &str, took_ms: u64) -> String {
    let took = duration(took_ms);
    match result.split_once([':', ',']) {
        Some((word, why)) => format!("{word} after {took}:{why}"),
        None => format!("{result} in {took}"),
    }
}

/// The line of the folded steps that is due when this step has ended.
pub fn folded_steps(step: usize, tracker: &Tracker) -> Option<String> {
    let numbers = tracker.finished_fold(step)?;
    Some(format!("{numbers:>3}. {NOTHING_TO_CHANGE}"))
}

fn step_result(step: usize, end: StepEnd, tracker: &Tracker) -> &'static str {
    match end {
        StepEnd::Unchanged if tracker.is_read_only(step) => "done",
        end => describe_step_end(end),
    }
}

const fn describe_step_end(end: StepEnd) -> &'static str {
    match end {
        StepEnd::Unchanged => "unchanged",
        StepEnd::Changed => "done",
        StepEnd::Skipped => "skipped",
        StepEnd::Refused => "REFUSED by a guard",
        StepEnd::Failed => "FAILED",
        StepEnd::Unreachable => "FAILED: a host is unreachable",
        StepEnd::Unknown => "UNKNOWN outcome",
        StepEnd::NotEnsured => "FAILED: an `ensure` guard didn't hold in time",
        StepEnd::Interrupted => "interrupted",
    }
}

/// The result and what a rollback left, in one line.
pub fn describe_run_end(end: &RunEnd) -> String {
    let changes = not_undone(end).into_iter();
    let changes: String = changes.map(|c| format!("; not undone: {c}")).collect();
    describe_result(end) + &changes
}

impl Tracker {
    /// [`describe_run_end`], with what the run's outcomes add to it.
    pub(crate) fn describe_end(&self, end: &RunEnd) -> String {
        let left = self.left_behind(end).into_iter();
        let left = left.map(|(label, change)| format!("; {label}: {change}"));
        describe_result(end) + &left.collect::<String>()
    }

    /// What a rollback couldn't undo, each with its label. The run's end also lists the actions that
    /// failed, because they may have done a part of their work.
    pub(crate) fn left_behind(&self, end: &RunEnd) -> Vec<(&'static str, String)> {
        let RunEnd::RolledBack { except, .. } = end else {
            return Vec::new();
        };
        let label = |change: &String| {
            if self.has_only_failed(change) {
                "failed, and may have left changes"
            } else {
                "not undone"
            }
        };
        except.iter().map(label).zip(not_undone(end)).collect()
    }

    /// Whether the action in `create user etcd on etcd1` failed, and succeeded on no host.
    fn has_only_failed(&self, change: &str) -> bool {
        let mut outcomes = Vec::new();
        for step in self.plan.iter().flat_map(|plan| plan.steps()) {
            for work in &step.work {
                let view = self.steps.get(&step.number);
                let ended = view.and_then(|view| view.hosts.get(&work.host)?.outcomes.as_ref());
                let actions = work.actions.iter().zip(ended.into_iter().flatten());
                let named = actions
                    .filter(|(planned, _)| change.starts_with(&format!("{} on ", planned.summary)));
                outcomes.extend(named.map(|(_, outcome)| outcome));
            }
        }
        let has_failed = |outcome: &&Outcome| matches!(outcome, Outcome::Failed { .. });
        outcomes.iter().any(has_failed) && !outcomes.contains(&&Outcome::Done { changed: true })
    }
}

/// The changes that a rollback couldn't undo.
pub(super) fn not_undone(end: &RunEnd) -> Vec<String> {
    const HERE: &str = " on the control node";
    const IN_OLD_JOURNALS: &str = " on this machine on ";
    let RunEnd::RolledBack { except, .. } = end else {
        return Vec::new();
    };
    // The journal names the step's hosts even for a change that wasn't made there.
    let describe = |change: &String| match change
        .rsplit_once(&format!("{HERE} on "))
        .or_else(|| change.rsplit_once(IN_OLD_JOURNALS))
    {
        Some((what, _)) => format!("{}{HERE}", escape(what)),
        None => escape(change),
    };
    except.iter().map(describe).collect()
}

pub(super) fn describe_result(end: &RunEnd) -> String {
    match end {
        RunEnd::Done { changed: true } => "done".to_owned(),
        RunEnd::Done { changed: false } => "done: no changes were needed".to_owned(),
        RunEnd::Refused { reason } => {
            format!("refused, nothing was changed: {}", escape(&reason.to_string()))
        }
        RunEnd::Failed { reason } if end.is_declined() => {
            format!("stopped: {}", escape(&reason.to_string()))
        }
        RunEnd::Failed { reason } => format!("failed: {}", escape(&reason.to_string())),
        RunEnd::Unreachable { reason } => {
            format!("stopped, a host is unreachable: {}", escape(reason))
        }
        RunEnd::RolledBack { reason, .. } => {
            format!("rolled back: {}", escape(&reason.to_string()))
        }
        RunEnd::Unknown { reason } => {
            format!("stopped, outcome unknown: {}", escape(reason))
        }
        RunEnd::Locked { holder } => {
            format!("not started, the cluster is locked by {}", escape(holder))
        }
        RunEnd::LockLost { reason } => format!("stopped: {}", escape(reason)),
        RunEnd::Stuck { reason } => format!("STUCK, fix it by hand: {}", escape(reason)),
        RunEnd::Interrupted => "interrupted".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use runbook_model::reasons::StopReason;

    use super::{Outcome, RunEnd, describe_outcomes, describe_run_end};

    #[test]
    fn names_the_reason_of_a_rollback_before_what_it_left() {
        let end = RunEnd::RolledBack {
            reason: StopReason::Failure("no leader".to_owned()),
            except: vec![
                "issue certificates in /pki on the control node on etcd1".to_owned(),
                "create user etcd on etcd1, etcd2".to_owned(),
            ],
        };
        assert_eq!(
            describe_run_end(&end),
            "rolled back: no leader; not undone: issue certificates in /pki on the control node; not undone: create user etcd on etcd1, etcd2"
        );
    }

    #[test]
    fn describes_work_that_never_started() {
        let unchanged = Outcome::Done { changed: false };
        assert_eq!(describe_outcomes(&[unchanged, Outcome::NotStarted], false), "unchanged");
        assert_eq!(describe_outcomes(&[Outcome::NotStarted], false), "not run");
        assert_eq!(describe_outcomes(&[], false), "not run");
    }
}
