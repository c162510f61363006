//! A plan as text for a terminal.

use runbook_model::action::Action;
use runbook_model::guard::Verdict;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, OnFailure, Plan, PlanItem, PlanStep, PlannedGuard, Strategy};
use runbook_model::quorum::{Quorum, fault_tolerance, quorum};
use runbook_model::view::View;

use super::action_lines::{ActionLine, action_lines};
use super::summary::summarize;
use super::{change_sign, describe_quorum, health_before, host_list, programs_run};
use crate::style::Style;
use crate::text::{escape, escape_lines, indent, pad, wrap};

/// `diff` adds unified diffs of changed files.
pub fn human(plan: &Plan, style: Style, diff: bool) -> String {
    let mut out = header(plan, style);
    if let Some(reason) = &plan.converged {
        out += &format!("\n{} {}\n", style.good("Nothing to do:"), escape(reason));
        return out;
    }
    if !plan.requires.is_empty() {
        out += &format!("\n{}\n", style.bold("Before anything starts"));
        out += &plan
            .requires
            .iter()
            .map(|g| guard(g, style, "  "))
            .collect::<String>();
    }
    out.push('\n');
    out + &items(&plan.items, plan.quorum_before, style, diff) + &footer(plan, style)
}

/// The items of a plan from this index on. `quorum` is the cluster's at that point.
pub fn remaining_steps(plan: &Plan, first: usize, quorum: Quorum, style: Style) -> String {
    let left = plan.items.get(first..).unwrap_or_default();
    let failure_steps = plan.failure_steps.iter().map(|failure_step| {
        let text = step(failure_step, style, "  ", quorum, false);
        format!("after a failure:\n{text}")
    });
    items(left, quorum, style, false) + &failure_steps.collect::<String>()
}

fn items(items: &[PlanItem], mut before: Quorum, style: Style, diff: bool) -> String {
    let (mut out, mut margin) = (String::new(), "");
    for element in items {
        match element {
            PlanItem::Step(s) => {
                out += &step(s, style, margin, before, diff);
                before = s.quorum_after;
            }
            PlanItem::OutageBegins { reason } => {
                out += &format!("{} {}\n", style.warn("OUTAGE begins:"), escape(reason));
                margin = "  ";
            }
            PlanItem::OutageEnds => {
                margin = "";
                out += &format!("{}\n", style.warn("OUTAGE ends"));
            }
            PlanItem::Confirm { prompt } => {
                let text = format!("{margin}{} {}", style.warn("CONFIRM:"), escape(prompt));
                out += &(wrap(&text, style.width, "         ") + "\n");
            }
            PlanItem::Irreversible { prompt } => {
                out += &format!(
                    "{margin}{} {}\n",
                    style.bad("POINT OF NO RETURN:"),
                    escape(prompt)
                );
            }
            PlanItem::Ensure(g) => out += &guard(g, style, margin),
        }
    }
    out
}

fn header(plan: &Plan, style: Style) -> String {
    let title = format!(
        "{}  {}",
        style.bold(escape(&plan.runbook)),
        escape(&plan.about)
    );
    let mut out = wrap(&title, style.width, "  ") + "\n";
    let names: Vec<&HostName> = plan.members.keys().collect();
    // A runbook for other work doesn't look at the members.
    if !names.is_empty() {
        out += &format!(
            "  cluster     {} ({})\n",
            escape(&plan.cluster),
            host_list(&names)
        );
        out += &format!("  quorum now  {}\n", health_before(plan));
    }
    if let Some(text) = size_change(plan) {
        out += &format!("  members     {text}\n");
    }
    for p in &plan.parameters {
        out += &format!(
            "  {} {}  {}\n",
            pad(&p.name, 11),
            escape(&p.value),
            style.dim(format!("({})", escape(&p.from)))
        );
    }
    for (program, hosts) in programs_run(plan) {
        out += &format!("  planning ran this on {hosts}:\n");
        out += &indent(&escape_lines(&program), "    | ");
    }
    out + &warnings(plan, style)
}

/// For runs that don't show their plan: which snapshots they use, and the warnings, which say how
/// old they are and what is lost. Backups, renewals of certificates or of the CA, and runs that bring
/// a cluster up have warnings, too. Otherwise empty.
pub fn preamble(plan: &Plan, view: &View, style: Style) -> String {
    let valid = view
        .snapshots
        .iter()
        .filter(|(_, facts)| facts.refused.is_empty());
    let lines = valid.map(|(path, _)| format!("  using {}\n", escape(path)));
    let mut actions = plan
        .steps()
        .flat_map(|step| &step.work)
        .flat_map(|work| &work.actions);
    let warns = actions.any(|planned| {
        matches!(
            planned.action,
            Action::IssueCertificates {
                renew_s: Some(_),
                ..
            } | Action::RotateCa { .. }
                | Action::SaveSnapshot { .. }
        )
    });
    let revives = !plan.quorum_before.holds() && plan.steps().any(|step| step.quorum_after.holds());
    match lines.collect::<String>() {
        lines if lines.is_empty() && !warns && !revives => lines,
        lines => lines + &warnings(plan, style),
    }
}

fn warnings(plan: &Plan, style: Style) -> String {
    let mut out = String::new();
    for warning in &plan.warnings {
        let text = format!("  {} {}", style.warn("warning:"), escape(warning));
        out += &wrap(&text, style.width, "           ");
        out.push('\n');
    }
    out
}

/// If the number of members changes: members, quorum and fault tolerance before and after.
fn size_change(plan: &Plan) -> Option<String> {
    let before = plan.quorum_before.voters;
    let after = plan.steps().last()?.quorum_after.voters;
    (before != after && before > 0).then(|| {
        format!(
            "{before} -> {after}: quorum {} -> {}, may fail {} -> {}",
            quorum(before),
            quorum(after),
            fault_tolerance(before),
            fault_tolerance(after)
        )
    })
}

fn guard(guard: &PlannedGuard, style: Style, margin: &str) -> String {
    let (word, within) = match (guard.within_ms, guard.warn_only) {
        (Some(ms), _) => (
            "ensure",
            format!(" within {}", runbook_model::units::duration(ms)),
        ),
        (None, true) => ("warn", String::new()),
        (None, false) => ("require", String::new()),
    };
    // The plan can't check guards that must hold later.
    let is_later = guard.within_ms.is_some() || guard.verdict.is_checked_later();
    let mark = match &guard.verdict {
        _ if is_later => style.dim("later     "),
        Verdict::Holds { .. } => style.good("ok        "),
        Verdict::Violated { .. } if guard.warn_only => style.warn("warns     "),
        Verdict::Violated { .. } if guard.overridden.is_some() => style.warn("OVERRIDDEN"),
        Verdict::Violated { .. } => style.bad("REFUSES   "),
        Verdict::Unknown { .. } => style.bad("UNKNOWN   "),
    };
    let indentation = format!("{margin}           ");
    let observed = escape(guard.verdict.headline());
    let mut out = wrap(
        &format!(
            "{margin}{mark} {word} {}{within}: {}",
            escape(&guard.text),
            style.dim(observed)
        ),
        style.width,
        &indentation,
    );
    out.push('\n');
    if let Some(table) = guard.verdict.table() {
        out += &indent(&escape_lines(table), &indentation);
    }
    if guard.refuses() && !is_later {
        if let Some(text) = guard.otherwise_for(&guard.verdict) {
            let text = format!("{indentation}{}", escape_lines(text).replace('\n', " "));
            out += &(wrap(&text, style.width, &indentation) + "\n");
        }
        if let Some(help) = guard.verdict.help() {
            for line in format!("help: {}", escape_lines(help)).lines() {
                out += &(wrap(&format!("{indentation}{line}"), style.width, &indentation) + "\n");
            }
        }
        if let Some(name) = &guard.override_name {
            out += &format!(
                "{indentation}to continue anyway: {}\n",
                style.name(format!("--override {name} --reason TEXT"))
            );
        }
    }
    if let Some(reason) = &guard.overridden {
        out += &format!("{indentation}because: {}\n", escape(reason));
    }
    out
}

fn step(step: &PlanStep, style: Style, margin: &str, before: Quorum, diff: bool) -> String {
    let title = style.bold(escape(&step.title));
    let mut out = format!(
        "{margin}{:>2}. {title}  {}\n",
        step.number,
        style.dim(describe_order(step))
    );
    let margin = format!("{margin}    ");
    if let Some(reason) = &step.skipped {
        return out + &format!("{margin}{} {}\n", style.dim("skipped:"), escape(reason));
    }
    for g in &step.requires {
        out += &guard(g, style, &margin);
    }
    for line in action_lines(step) {
        let text = format!(
            "{} {}",
            change_sign(&line.action.change),
            escape(&line.what)
        );
        let text = match line.action.change {
            Change::None { .. } | Change::Reads => style.dim(text),
            Change::Changes { .. } => style.warn(text),
            Change::Unknown { .. } | Change::Opaque => style.bad(text),
        };
        let permanent = if line.action.is_permanent() {
            "; no undo"
        } else {
            ""
        };
        let hosts = line.host_text(step);
        let effect = style.dim(format!("{}  [{hosts}{permanent}]", escape(&line.effect)));
        out += &wrap(
            &format!("{margin}{text}: {effect}"),
            style.width,
            &format!("{margin}    "),
        );
        out.push('\n');
        for row in line.program.iter().flat_map(|text| text.lines()) {
            out += &format!("{margin}    | {}\n", escape(row));
        }
        if diff {
            out += &diffs(&line, style, &format!("{margin}    "));
        } else if let Action::RestoreKeys { .. } = line.action.action {
            out += &first_keys(&line, style, &format!("{margin}    "));
        }
    }
    for g in &step.ensures {
        out += &guard(g, style, &margin);
    }
    if step.quorum_after != before {
        out += &format!(
            "{margin}{}\n",
            style.dim(format!(
                "quorum after: {}",
                describe_quorum(step.quorum_after)
            ))
        );
    }
    out
}

/// `rolling 1, leader last, timeout 5m00s`.
pub(crate) fn describe_order(step: &PlanStep) -> String {
    let mut text = match step.strategy {
        Strategy::Parallel => "parallel".to_owned(),
        Strategy::Rolling { batch } => format!("rolling {batch}"),
        Strategy::RollingQuorumSafe => "rolling quorum-safe".to_owned(),
    };
    if step.leader_last {
        text += ", leader last";
    }
    if step.retries > 0 {
        text += &format!(", up to {} retries", step.retries);
    }
    if step.undo_on_failure {
        text += ", rolls back a host that fails";
    }
    text + &format!(
        ", timeout {}",
        runbook_model::units::duration(step.timeout_ms)
    )
}

/// The start of the list of keys, which is the diff of `restore-keys`.
fn first_keys(line: &ActionLine<'_>, style: Style, margin: &str) -> String {
    const SHOWN: usize = 20;
    let mut keys = line.diffs.iter().flat_map(|(_, diff)| diff.lines());
    let first: Vec<_> = keys.by_ref().take(SHOWN).collect();
    let out = diff_lines(&first.join("\n"), style, margin);
    match keys.count() {
        0 => out,
        more => format!("{out}{margin}and {more} more; --diff lists all\n"),
    }
}

/// One diff if it's the same on all hosts, else one per host.
fn diffs(line: &ActionLine<'_>, style: Style, margin: &str) -> String {
    let all_equal = line.diffs.windows(2).all(|pair| pair[0].1 == pair[1].1);
    let shown = if all_equal {
        line.diffs.len().min(1)
    } else {
        line.diffs.len()
    };
    let mut out = String::new();
    for (host, diff) in &line.diffs[..shown] {
        if shown > 1 {
            out += &format!("{margin}on {}:\n", escape(host.as_str()));
        }
        out += &diff_lines(diff, style, margin);
    }
    out
}

fn diff_lines(diff: &str, style: Style, margin: &str) -> String {
    diff.lines()
        .map(|line| {
            let shown = escape(line);
            let shown = match line.as_bytes().first() {
                Some(b'+') => style.good(shown),
                Some(b'-') => style.bad(shown),
                Some(b'@') => style.name(shown),
                _ => shown,
            };
            format!("{margin}{shown}\n")
        })
        .collect()
}

fn footer(plan: &Plan, style: Style) -> String {
    let summary = summarize(plan);
    let failure = describe_on_failure(plan);
    let then = if plan.failure_steps.is_empty() {
        ""
    } else {
        "; then:"
    };
    let mut out = format!("\n{} {failure}{then}\n", style.bold("On failure:"));
    for s in &plan.failure_steps {
        out += &step(s, style, "  ", s.quorum_after, false);
    }
    let verdict = if summary.refusing.is_empty() {
        style.good("no guard refuses the run")
    } else {
        style.bad(format!(
            "REFUSED by {}",
            escape(&summary.refusing.join(", "))
        ))
    };
    let text = format!("{} {}; {verdict}", style.bold("Plan:"), summary.sentence());
    out += &wrap(&text, style.width, "      ");
    out.push('\n');
    out
}

pub(crate) fn describe_on_failure(plan: &Plan) -> &'static str {
    match plan.on_failure {
        OnFailure::Pause if plan.steps().any(|step| step.undo_on_failure) => {
            "roll back the host if its step says so, then stop"
        }
        OnFailure::Pause => "stop and leave everything as is",
        OnFailure::Rollback => "roll back",
        OnFailure::RollbackBeforeIrreversible => {
            "roll back, unless the point of no return has been passed"
        }
    }
}

/// The header of the plan, and only the guards that refuse the run.
pub fn refused(plan: &Plan, style: Style) -> String {
    let mut out = header(plan, style);
    out.push('\n');
    out += &plan
        .requires
        .iter()
        .filter(|g| g.refuses())
        .map(|g| guard(g, style, "  "))
        .collect::<String>();
    out
}
