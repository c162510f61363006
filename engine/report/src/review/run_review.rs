//! The review of a run, from its journal.

use jiff::Timestamp;
use runbook_model::advice::Suggestion;
use runbook_model::advice::command::SHOW;
use runbook_model::event::{Event, Record, RunEnd};
use runbook_model::guard::Verdict;
use runbook_model::history::Overtaken;
use runbook_model::host::HostName;
use runbook_model::plan::{Place, Plan, PlanItem};
use runbook_model::units::duration;

use super::guards::{GuardCheckRow, placed_guards};
use super::plan_review::{cluster_facts, review_base};
use super::quorum::QuorumRow;
use super::{
    FailureRow, LabeledValue, Review, ReviewVerdict, Tone, entries, hosts, quorum, timeline,
};
use crate::impact::Impact;
use crate::plan::{Detail, health_before, host_list};
use crate::run::{StepStatus, Tracker, failures, kept_data, next_commands};

/// None if the journal has no plan. `flags` are appended to the commands that continue the run.
pub fn review_run(records: &[Record], detail: Detail, flags: &str) -> Option<Review> {
    let tracker = Tracker::fold(records);
    let plan = tracker.plan.clone()?;
    Some(Review {
        verdict: verdict(records, &tracker, &plan),
        facts: facts(records, &tracker, &plan),
        guards: checked_guards(&plan, records),
        quorum: observed_quorum(&plan, records),
        entries: entries::entries(&plan, detail, Some(&tracker)),
        hosts: hosts::host_rows(&plan, Some(&tracker)),
        failures: failure_rows(&tracker, &plan),
        left: remaining(records, &tracker, &plan, flags),
        timeline: timeline::run_timeline(&plan, records, &tracker),
        impact: Impact::of_run(&tracker)?,
        ran: true,
        data: SHOW.on("").operand(&plan.run).option("--format", "json").to_string(),
        ..review_base(&plan, detail)
    })
}

impl Review {
    /// Takes back the commands that would continue the run.
    pub fn mark_overtaken(&mut self, why: &Overtaken) {
        self.impact.mark_overtaken();
        self.left.retain(|row| row.label != "next" && row.label != "choice");
        self.left.push(LabeledValue::new("overtaken", why.to_string()));
    }
}

/// None if the run isn't finished, or was resumed since.
fn run_end(records: &[Record]) -> Option<&RunEnd> {
    match &records.last()?.event {
        Event::RunEnded { end } => Some(end),
        _ => None,
    }
}

fn verdict(records: &[Record], tracker: &Tracker, plan: &Plan) -> ReviewVerdict {
    let (tone, word, sentence) = match run_end(records) {
        None => (Tone::Bad, "not finished", "it's still running, or its process died".to_owned()),
        Some(end) => {
            let (tone, word) = match end {
                RunEnd::Done { .. } => (Tone::Good, "done"),
                RunEnd::Refused { .. } => (Tone::Warn, "refused"),
                RunEnd::Failed { .. } if end.is_declined() => (Tone::Warn, "stopped"),
                RunEnd::Failed { .. } => (Tone::Bad, "failed"),
                RunEnd::Unreachable { .. } => (Tone::Bad, "host unreachable"),
                RunEnd::RolledBack { .. } => (Tone::Warn, "rolled back"),
                RunEnd::Unknown { .. } => (Tone::Bad, "outcome unknown"),
                RunEnd::Locked { .. } => (Tone::Warn, "locked"),
                RunEnd::LockLost { .. } => (Tone::Bad, "stopped"),
                RunEnd::Stuck { .. } => (Tone::Bad, "stuck"),
                RunEnd::Interrupted => (Tone::Warn, "interrupted"),
            };
            (tone, word, tracker.describe_end(end))
        }
    };
    let steps: Vec<_> = plan.steps().filter(|s| s.skipped.is_none()).collect();
    let statuses = steps.iter().map(|step| StepStatus::new(step, tracker));
    let done = statuses.filter(|status| *status == StepStatus::Done).count();
    let all = steps.len();
    ReviewVerdict {
        tone,
        word: word.to_owned(),
        sentence: format!("{sentence}; {done} of {all} steps done"),
        reasons: Vec::new(),
    }
}

fn facts(records: &[Record], tracker: &Tracker, plan: &Plan) -> Vec<LabeledValue> {
    let mut facts = vec![LabeledValue::new("run", plan.run.as_str())];
    for record in records {
        if let Event::RunStarted { operator, .. } = &record.event {
            facts.push(LabeledValue::new("operator", operator.as_str()));
        }
    }
    let last = records.last().map_or(tracker.started_ms, |r| r.at_ms);
    let took = u64::try_from(last.saturating_sub(tracker.started_ms)).unwrap_or(0);
    let time = |ms| format!("{:.0}", Timestamp::from_millisecond(ms).unwrap_or_default());
    facts.push(LabeledValue::new("began", time(tracker.started_ms)));
    facts.push(LabeledValue::new("took", duration(took)));
    facts.extend(cluster_facts(plan));
    for record in records {
        if let Event::Confirmed { prompt } = &record.event {
            facts.push(LabeledValue::new("confirmed", prompt.as_str()));
        }
        if let Event::Continued { overrides, .. } = &record.event {
            let texts = overrides.iter().map(|(name, why)| format!("{name}: {why}"));
            facts.extend(texts.map(|text| LabeledValue::new("continued with override", text)));
        }
    }
    let is_irreversible = |item: &PlanItem| matches!(item, PlanItem::Irreversible { .. });
    if plan.items.iter().any(is_irreversible) {
        let passed = if tracker.points_of_no_return > 0 { "passed" } else { "not reached" };
        facts.push(LabeledValue::new("point of no return", passed));
    }
    if quorum::has_members(plan) {
        let health = tracker.health();
        let health = health.unwrap_or_else(|| health_before(plan));
        facts.push(LabeledValue::new("quorum last seen", health));
    }
    facts.push(LabeledValue::new("made by", format!("runbook {}", plan.tool)));
    facts
}

/// Each guard with its last verdict on each host, and those that were never checked.
fn checked_guards(plan: &Plan, records: &[Record]) -> Vec<GuardCheckRow> {
    placed_guards(plan)
        .iter()
        .flat_map(|placed| {
            let guard = placed.guard;
            let mut rows: Vec<(Option<HostName>, GuardCheckRow)> = Vec::new();
            let mut has_started = false;
            for record in records {
                has_started |= matches!(record.event, Event::StepStarted { .. });
                let Event::GuardChecked { step, host, text, verdict, overridden } = &record.event
                else {
                    continue;
                };
                // Outside steps, the same guard may be checked both at the start and later.
                let is_other = step.is_none() && placed.is_at_start() == has_started;
                if *step != placed.step || *text != guard.text || is_other {
                    continue;
                }
                rows.retain(|(h, _)| h != host);
                rows.push((
                    host.clone(),
                    checked_row(
                        &placed.when(),
                        host.as_ref(),
                        text,
                        verdict,
                        overridden.as_deref(),
                    ),
                ));
            }
            if rows.is_empty() {
                return vec![unchecked_row(&placed.when(), &guard.text)];
            }
            rows.into_iter().map(|(_, row)| row).collect()
        })
        .collect()
}

fn checked_row(
    when: &str,
    host: Option<&HostName>,
    text: &str,
    verdict: &Verdict,
    overridden: Option<&str>,
) -> GuardCheckRow {
    let (tone, word) = match (verdict, overridden) {
        (Verdict::Holds { .. }, _) => (Tone::Good, "held"),
        (_, Some(_)) => (Tone::Warn, "OVERRIDDEN"),
        (Verdict::Violated { .. }, None) => (Tone::Bad, "DID NOT HOLD"),
        (Verdict::Unknown { .. }, None) => (Tone::Bad, "UNKNOWN"),
    };
    GuardCheckRow {
        when: match host {
            Some(host) => format!("{when} on {host}"),
            None => when.to_owned(),
        },
        text: text.to_owned(),
        tone,
        word: word.to_owned(),
        predicted: false,
        observed: verdict.headline().to_owned(),
        notes: overridden.iter().map(|reason| format!("because: {reason}")).collect(),
    }
}

fn unchecked_row(when: &str, text: &str) -> GuardCheckRow {
    GuardCheckRow {
        when: when.to_owned(),
        text: text.to_owned(),
        tone: Tone::Plain,
        word: "not checked".to_owned(),
        predicted: false,
        observed: "the run didn't get this far".to_owned(),
        notes: Vec::new(),
    }
}

/// The plan's rows, with the quorum observed in each step.
fn observed_quorum(plan: &Plan, records: &[Record]) -> Vec<QuorumRow> {
    let mut rows = quorum::quorum_rows(plan);
    // Start at the end, because everything before a started step was reached.
    let mut reached = matches!(run_end(records), Some(RunEnd::Done { .. }));
    for row in rows.iter_mut().rev() {
        match row {
            QuorumRow::Step { position, number, title, words, .. } => {
                match health_during(records, *position) {
                    None => {
                        *row = QuorumRow::Idle {
                            number: *number,
                            title: std::mem::take(title),
                            why: "not run",
                        };
                    }
                    Some(observed) => {
                        reached = true;
                        *words = describe_observed(words, &observed);
                    }
                }
            }
            QuorumRow::Mark { tone, text } if !reached => {
                *tone = Tone::Plain;
                *text = format!("not reached: {text}");
            }
            QuorumRow::Mark { .. } | QuorumRow::Idle { .. } => {}
        }
    }
    rows
}

fn describe_observed(planned: &str, observed: &[String]) -> String {
    if observed.is_empty() {
        return format!("planned: {planned}");
    }
    format!("seen: {}", observed.join(", then "))
}

/// The cluster's health as observed during a step. None if the step never started.
fn health_during(records: &[Record], number: usize) -> Option<Vec<String>> {
    let mut tracker = Tracker::default();
    let mut observed = None;
    let mut is_running = false;
    for record in records {
        tracker.apply(record.at_ms, &record.event);
        match &record.event {
            Event::StepStarted { step } if *step == number => {
                is_running = true;
                observed.get_or_insert_with(Vec::new);
            }
            Event::StepEnded { step, .. } if *step == number => is_running = false,
            Event::QuorumSeen { .. } if is_running => {
                if let Some(observed) = &mut observed {
                    observed.extend(tracker.health());
                }
            }
            _ => {}
        }
    }
    observed
}

fn failure_rows(tracker: &Tracker, plan: &Plan) -> Vec<FailureRow> {
    failures(tracker)
        .iter()
        .map(|failure| FailureRow {
            what: failure.what.trim_matches('`').to_owned(),
            word: failure.verb().to_owned(),
            on: host_list(&failure.host_names()),
            reason: failure.reason().to_owned(),
            place: failure.place.and_then(|place| line_of(plan, place)),
            outputs: failure
                .hosts_with_output()
                .map(|host| LabeledValue::new(host.name.as_str(), host.output))
                .collect(),
        })
        .collect()
}

/// `embedded:restore.etcdrb:31`.
fn line_of(plan: &Plan, place: Place) -> Option<String> {
    let source = plan.sources.get(place.source)?;
    let before = source.text.get(..place.start)?;
    Some(format!("{}:{}", source.name, before.matches('\n').count() + 1))
}

/// Unfinished steps, data that was kept, and the next commands.
fn remaining(records: &[Record], tracker: &Tracker, plan: &Plan, flags: &str) -> Vec<LabeledValue> {
    let mut remaining = Vec::new();
    for step in plan.steps() {
        let status = StepStatus::new(step, tracker);
        if !matches!(status, StepStatus::Done | StepStatus::Skipped) {
            let value = format!(
                "step {} {}: {}",
                plan.shown_number(step.number),
                step.title,
                status.as_str()
            );
            remaining.push(LabeledValue::new("not done", value));
        }
    }
    let kept = kept_data(tracker).into_iter();
    remaining.extend(kept.map(|text| LabeledValue::new("kept", text)));
    let end = run_end(records).unwrap_or(&RunEnd::Interrupted);
    let steps = next_commands(end, tracker, plan, flags);
    let command = |label, one: &Suggestion| LabeledValue {
        is_command: true,
        ..LabeledValue::new(
            label,
            format!("{one}   # {}", one.effect.as_deref().unwrap_or_default()),
        )
    };
    remaining.extend(steps.rejected.iter().map(|why| LabeledValue::new("not chosen", why)));
    remaining.extend(steps.alternatives.iter().map(|one| command("alternative", one)));
    remaining.extend(steps.tasks.iter().map(|task| LabeledValue::new("to do", task)));
    remaining.extend(steps.choices.iter().map(|one| command("choice", one)));
    remaining.extend(steps.next.iter().map(|one| command(one.label(), one)));
    remaining
}
