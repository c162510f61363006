//! A plan as text for a terminal.

use runbook_diagnosis::advice::{guard_name, own_line};
use runbook_model::action::{Action, Resource};
use runbook_model::change::ClusterChange;
use runbook_model::guard::Verdict;
use runbook_model::host::HostName;
use runbook_model::plan::{
    Change, OnFailure, Plan, PlanItem, PlanStep, PlannedAction, PlannedGuard, ShownNumbers,
    Strategy,
};
use runbook_model::quorum::{Quorum, fault_tolerance, quorum};
use runbook_model::view::View;

use super::summary::summarize;
use super::{
    Detail, SIMULATED, Shown, creates_cluster, describe_idle, describe_quorum, fold_repeats,
    health_before, host_list, is_temporary, leave_out_idle, passed_guards, programs_run,
    shown_numbers, without_made_up_id,
};
use crate::impact::Impact;
use crate::review::{ActionRow, Tone, step_row};
use crate::style::Style;
use crate::text::{escape, escape_lines, indent, pad, wrap};

pub fn human(plan: &Plan, style: Style, detail: Detail) -> String {
    let plan = &*detail.shown_plan(plan);
    let mut out = header(plan, style, detail);
    if let Some(reason) = &plan.converged {
        out += &format!("\n{} {}\n", style.good("Nothing to do:"), escape(reason));
        return out;
    }
    if detail.verbose && !plan.requires.is_empty() {
        out += &format!("\n{}\n", style.bold("Before anything starts"));
    }
    let page = Page { plan, numbers: &plan.shown_numbers(), style, detail };
    out += &page.guards(&plan.requires, "  ");
    out.push('\n');
    let mut shown = fold_repeats(plan, detail);
    let left_out = leave_out_idle(plan, &mut shown);
    out += &items(page, shown, plan.quorum_before);
    out + &footer(page, left_out)
}

/// A plan, and how it is shown.
#[derive(Clone, Copy)]
struct Page<'p> {
    plan: &'p Plan,
    numbers: &'p ShownNumbers,
    style: Style,
    detail: Detail,
}

impl Page<'_> {
    fn guards(self, guards: &[PlannedGuard], margin: &str) -> String {
        let shown = guards.iter().filter(|one| self.detail.shows_guard(one));
        shown.map(|one| guard(one, self.guard_text(one), self.style, margin)).collect()
    }

    /// The reader of a shipped runbook has never seen the variables of the guard that refuses it.
    fn guard_text(self, guard: &PlannedGuard) -> &str {
        let is_shipped = own_line(self.plan, guard.place).is_none();
        match guard_name(&guard.text) {
            Some(name) if is_shipped && guard.refuses() && !self.detail.verbose => name,
            Some(_) | None => &guard.text,
        }
    }

    /// Wrapped, with its further lines indented.
    fn line(self, margin: &str, text: &str) -> String {
        wrap(&format!("{margin}{text}"), self.style.width, &format!("{margin}    ")) + "\n"
    }
}

/// The items of a plan from this index on. `quorum` is the cluster's at that point. Nothing is left
/// out, because the plan was made on another machine.
pub fn remaining_steps(plan: &Plan, first: usize, quorum: Quorum, style: Style) -> String {
    let page = Page { plan, numbers: &plan.shown_numbers(), style, detail: Detail::VERBOSE };
    let left = plan.items.get(first..).unwrap_or_default();
    let failure_steps = plan.failure_steps.iter().map(|failure_step| {
        let text = step(page, failure_step, "  ", quorum);
        format!("after a failure:\n{text}")
    });
    items(page, left.iter().map(Shown::Item).collect(), quorum) + &failure_steps.collect::<String>()
}

fn items(page: Page<'_>, items: Vec<Shown<'_>>, mut before: Quorum) -> String {
    let mut out = String::new();
    let mut margin = "";
    let style = page.style;
    for shown in items {
        let element = match shown {
            Shown::Item(item) => item,
            Shown::Repeat { numbers, text } => {
                let numbers = numbers + ".";
                out += &page.line(margin, &format!("{numbers:>3} {}", style.bold(escape(&text))));
                continue;
            }
            Shown::Idle(steps) => {
                let numbers = shown_numbers(page.plan, &steps) + ".";
                let idle = escape(&describe_idle(page.plan, &steps));
                let text = format!("{numbers:>3} {}", style.dim(idle));
                out += &page.line(margin, &text);
                continue;
            }
        };
        match element {
            PlanItem::Step(s) => {
                out += &step(page, s, margin, before);
                before = s.quorum_after;
            }
            PlanItem::OutageBegins { reason } => {
                let text = format!("{} {}", style.warn("OUTAGE begins:"), escape(reason));
                out += &page.line("", &text);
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
                let text = format!("{} {}", style.bad("POINT OF NO RETURN:"), escape(prompt));
                out += &page.line(margin, &text);
            }
            PlanItem::Ensure(g) => out += &page.guards(std::slice::from_ref(g), margin),
        }
    }
    out
}

fn header(plan: &Plan, style: Style, detail: Detail) -> String {
    let fact = |name: &str, text: &str| {
        wrap(&format!("  {} {text}", pad(name, 11)), style.width, &" ".repeat(14)) + "\n"
    };
    let title = format!("{}  {}", style.bold(escape(&plan.runbook)), escape(&plan.about));
    let mut out = assumptions(plan, style) + &wrap(&title, style.width, "  ") + "\n";
    let names: Vec<&HostName> = plan.members.keys().collect();
    // A runbook for other work doesn't look at the members.
    if !names.is_empty() {
        let cluster = format!("{} ({})", escape(&plan.cluster), host_list(&names));
        out += &fact("cluster", &format!("{cluster}: {}", health_before(plan)));
    }
    // No step installs it, so nothing else would say which version the new cluster runs.
    let versions = &plan.forecast.present_versions;
    if creates_cluster(plan) && !versions.is_empty() {
        let versions: Vec<_> = versions.iter().map(|version| escape(version)).collect();
        let from = style.dim("(already on the hosts)");
        out += &fact("etcd", &format!("{}  {from}", versions.join(", ")));
    }
    if let Some(text) = size_change(plan) {
        out += &fact("members", &text);
    }
    for p in plan.parameters.iter().filter(|p| detail.shows_parameter(plan, p)) {
        let from = style.dim(format!("({})", escape(p.from.as_str())));
        let value = escape(&without_made_up_id(plan, &p.value));
        out += &fact(&p.name, &format!("{value}  {from}"));
    }
    if let Some(text) = passed_guards(plan).filter(|_| !detail.verbose) {
        out += &fact("guards", &format!("{text}  {}", style.dim("(-v shows everything)")));
    }
    for (program, hosts) in programs_run(plan) {
        out += &format!("  planning ran this on {hosts}:\n");
        out += &indent(&escape_lines(&program), "    | ");
    }
    out + &details(plan, style, detail) + &warnings(plan, style, detail)
}

/// The first lines of an offline plan.
fn assumptions(plan: &Plan, style: Style) -> String {
    if !plan.is_simulated() {
        return String::new();
    }
    let title = format!("{} {SIMULATED} It assumes:", style.warn("SIMULATED:"));
    let mut out = wrap(&title, style.width, "  ") + "\n";
    for assumption in &plan.forecast.assumptions {
        out += &wrap(&format!("  - {}", escape(assumption)), style.width, "    ");
        out.push('\n');
    }
    out + "\n"
}

/// For runs that don't show their plan: which snapshots they use, the warnings, and the four lines
/// if there is a snapshot.
pub fn preamble(plan: &Plan, view: &View, style: Style) -> String {
    let valid = view.snapshots.iter().filter(|(_, facts)| facts.refused.is_empty());
    let lines = valid.map(|(path, _)| format!("  using {}\n", escape(path)));
    let text = lines.collect::<String>() + &warnings(plan, style, Detail::VERBOSE);
    if plan.forecast.backup.is_none() || plan.is_rehearsal() {
        return text;
    }
    text + &Impact::of_plan(plan).text(style)
}

/// Only the warnings and the four lines.
pub fn brief(plan: &Plan, style: Style) -> String {
    warnings(plan, style, Detail::default()) + &Impact::of_plan(plan).text(style)
}

/// What only explains the plan. It's empty without `-v`.
pub fn details(plan: &Plan, style: Style, detail: Detail) -> String {
    if !detail.verbose {
        return String::new();
    }
    let line = |text: &String| {
        let text = format!("  {} {}", style.dim("note:"), escape(text));
        wrap(&text, style.width, "        ") + "\n"
    };
    plan.details.iter().map(line).collect()
}

fn warnings(plan: &Plan, style: Style, detail: Detail) -> String {
    let mut out = String::new();
    for warning in detail.warnings(plan) {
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

fn guard(guard: &PlannedGuard, text: &str, style: Style, margin: &str) -> String {
    let (word, within) = match (guard.within_ms, guard.warn_only) {
        (Some(ms), _) => ("ensure", format!(" within {}", runbook_model::units::duration(ms))),
        (None, true) => ("warn", String::new()),
        (None, false) => ("require", String::new()),
    };
    // The plan can't check guards that must hold later.
    let is_later = guard.within_ms.is_some() || guard.verdict.is_checked_later();
    let mark = match &*guard.verdict {
        _ if is_later => style.dim("later     "),
        Verdict::Holds { .. } => style.good("ok        "),
        Verdict::Violated { .. } if guard.warn_only => style.warn("warns     "),
        _ if guard.overridden.is_some() => style.warn("OVERRIDDEN"),
        Verdict::Violated { .. } => style.bad("REFUSES   "),
        Verdict::Unknown { .. } => style.bad("UNKNOWN   "),
    };
    let indentation = format!("{margin}           ");
    let observed = escape(guard.verdict.headline());
    let mut out = wrap(
        &format!("{margin}{mark} {word} {}{within}: {}", escape(text), style.dim(observed)),
        style.width,
        &indentation,
    );
    out.push('\n');
    if let Some(table) = guard.verdict.table() {
        // A terminal would break the rows of a table that is too wide.
        let table = escape_lines(table);
        let widest = table.lines().map(console::measure_text_width).max();
        let room = style.width.saturating_sub(widest.unwrap_or_default());
        out += &indent(&table, &indentation[..room.max(2).min(indentation.len())]);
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
        let text = format!("{indentation}because: {}", escape(reason));
        out += &(wrap(&text, style.width, &indentation) + "\n");
    }
    out
}

fn step(page: Page<'_>, step: &PlanStep, margin: &str, before: Quorum) -> String {
    let Page { plan, numbers, style, detail } = page;
    let Some(row) = step_row(plan, numbers, step, detail, None) else {
        return String::new();
    };
    let number = row.number.map_or("-".to_owned(), |number| format!("{number}."));
    let title =
        format!("{number:>3} {}  {}", style.bold(escape(&row.title)), style.dim(&row.order));
    let inner = format!("{margin}    ");
    if let Some(reason) = &row.skipped {
        let text = format!("{} {}", style.dim("skipped:"), escape(reason));
        return page.line(margin, title.trim_end()) + &page.line(&inner, &text);
    }
    let mut body = page.guards(&step.requires, &inner);
    body.extend(row.lines.iter().map(|line| action(page, line, &inner)));
    body += &page.guards(&step.ensures, &inner);
    if detail.verbose && step.quorum_after != before {
        let text = format!("quorum after: {}", describe_quorum(step.quorum_after));
        body += &page.line(&inner, &style.dim(text));
    }
    // A step with one short change takes one line.
    let joined = page.line(margin, &format!("{title}  {}", body.trim()));
    match !detail.verbose && row.lines.len() == 1 && joined.lines().count() == 1 {
        true => joined,
        false => page.line(margin, &title) + &body,
    }
}

fn action(page: Page<'_>, line: &ActionRow, margin: &str) -> String {
    let style = page.style;
    let inner = format!("{margin}    ");
    let what = format!("{} {}", line.sign, escape(&line.what));
    let what = match line.tone {
        Tone::Plain => style.dim(what),
        tone => style.tone(tone, what),
    };
    let mut text = format!("{what}: {}", escape(&line.effect));
    if !line.note.is_empty() {
        text += &format!("  {}", style.dim(format!("[{}]", line.note)));
    }
    let mut out = page.line(margin, &text);
    let program = |text: &String| indent(&escape_lines(text), &format!("{inner}| "));
    out.extend(line.program.iter().map(program));
    if let Some(undo) = &line.undo {
        out += &format!("{inner}{}\n{}", style.warn("undo:"), program(undo));
    }
    if page.detail.diff {
        out += &diffs(line, style, &inner);
    } else if line.lists_keys {
        out += &first_keys(line, style, &inner);
    }
    out
}

/// `on etcd1, etcd2, rolling 1, leader last`.
pub(crate) fn describe_order(plan: &Plan, step: &PlanStep, detail: Detail) -> String {
    let hosts = Vec::from_iter(step.work.iter().map(|work| &work.host));
    let actions = || step.work.iter().flat_map(|work| &work.actions);
    let mut parts = Vec::new();
    if detail.verbose || hosts.len() > 1 {
        match step.strategy {
            Strategy::Parallel if detail.verbose => parts.push("parallel".to_owned()),
            Strategy::Parallel => {}
            Strategy::Rolling { batch } => parts.push(format!("rolling {batch}")),
            Strategy::RollingQuorumSafe => parts.push("rolling quorum-safe".to_owned()),
        }
        if step.leader_last && !parts.is_empty() {
            parts.push("leader last".to_owned());
        }
    }
    if step.retries > 0 {
        parts.push(format!("up to {} retries", step.retries));
    }
    parts.extend(step.role.notes(plan));
    if step.undo_on_failure {
        parts.push("rolls back a host that fails".to_owned());
    }
    if detail.verbose {
        parts.push(format!("timeout {}", runbook_model::units::duration(step.timeout_ms)));
        if step.skipped.is_some() || plan.shown_number(step.number) != step.number {
            parts.push(format!("position {}", step.number));
        }
    } else if step.skipped.is_some() {
        return String::new();
    } else if step.changing_hosts().next().is_none() {
        parts.push("changes nothing".to_owned());
    } else if actions().all(|planned| is_temporary(plan, &planned.action)) {
        parts.push("only temporary files".to_owned());
    }
    // "Remove it on etcd3" would name the wrong member.
    let is_relay = actions().any(|planned| {
        matches!(
            planned.action,
            Action::ChangeCluster { change: ClusterChange::RemoveMember { .. }, .. }
        )
    }) && actions().all(|planned| !planned.action.is_on_host());
    let on = if is_relay { "through" } else { "on" };
    match (host_list(&hosts), parts.join(", ")) {
        (hosts, order) if hosts.is_empty() => order,
        (hosts, order) if order.is_empty() => format!("{on} {hosts}"),
        (hosts, order) => format!("{on} {hosts}; {order}"),
    }
}

/// The start of the list of keys, which is the diff of `restore-keys`.
fn first_keys(line: &ActionRow, style: Style, margin: &str) -> String {
    const SHOWN: usize = 20;
    let mut keys = line.diffs.iter().flat_map(|diff| diff.text.lines());
    let first: Vec<_> = keys.by_ref().take(SHOWN).collect();
    let out = diff_lines(&first.join("\n"), style, margin);
    match keys.count() {
        0 => out,
        more => format!("{out}{margin}and {more} more; --diff lists all\n"),
    }
}

fn diffs(line: &ActionRow, style: Style, margin: &str) -> String {
    let mut out = String::new();
    for diff in &line.diffs {
        if let Some(host) = diff.host.as_ref().filter(|_| line.diffs.len() > 1) {
            out += &format!("{margin}on {}:\n", escape(host));
        }
        out += &diff_lines(&diff.text, style, margin);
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

/// `left_out` names the steps that aren't shown.
fn footer(page: Page<'_>, left_out: Option<String>) -> String {
    let Page { plan, style, detail, .. } = page;
    let summary = summarize(plan);
    let failure = describe_on_failure(plan);
    let then = if plan.failure_steps.is_empty() { "" } else { "; then:" };
    let mut out = String::new();
    for later in &plan.then {
        let text = escape(&super::describe_later_run(later));
        out += &page.line("", &format!("{} {text}", style.warn("THEN RUN:")));
    }
    out.push('\n');
    if let Some(steps) = left_out {
        out += &page.line("", &style.dim(format!("Not shown: {steps}.")));
    }
    if !detail.diff && plan.actions().any(has_file_diff) {
        out += &format!("{}\n", style.dim("--diff shows how the files change."));
    }
    if detail.verbose || !plan.failure_steps.is_empty() {
        out += &format!("{} {failure}{then}\n", style.bold("On failure:"));
    }
    for s in &plan.failure_steps {
        out += &step(page, s, "  ", s.quorum_after);
    }
    let verdict = match summary.concerns() {
        _ if !summary.refusing.is_empty() => {
            let refusing = plan.requires.iter().filter(|guard| guard.refuses());
            let mut names: Vec<_> = refusing.map(|guard| page.guard_text(guard)).collect();
            names.dedup();
            style.bad(format!("REFUSED by {}", escape(&names.join(", "))))
        }
        Some((tone, text)) => style.tone(tone, escape(&text)),
        None => style.good("no guard refuses the run"),
    };
    let text = format!("{} {}; {verdict}", style.bold("Plan:"), summary.sentence());
    out + &wrap(&text, style.width, "      ") + "\n" + &Impact::of_plan(plan).text(style)
}

fn has_file_diff(planned: &PlannedAction) -> bool {
    let Change::Changes { diff, unstored_diff, .. } = &planned.change else {
        return false;
    };
    let is_file = |resource| matches!(resource, Resource::File { .. });
    (diff.is_some() || unstored_diff.is_some()) && planned.action.resources().any(is_file)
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
