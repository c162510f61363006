//! Renders plans as text, JSON, Markdown and HTML.

mod action_lines;
mod human;
mod idle;
mod later_runs;
mod made_up;
mod programs;
mod repeats;
mod selection;
mod settings;
mod summary;

pub(crate) use self::settings::changed_settings;
pub use action_lines::describe_undo;
pub(crate) use action_lines::{ActionLine, action_lines, with_host_placeholder};
pub use human::{brief, details, human, preamble, remaining_steps};
pub(crate) use human::{describe_on_failure, describe_order};
pub(crate) use idle::{NOTHING_TO_CHANGE, describe_idle, fold_idle, leave_out_idle, shown_numbers};
pub(crate) use made_up::without_made_up_id;
pub use made_up::{DRY_RUN, SIMULATED_DIR};
pub(crate) use programs::{without_known_script, without_repeated_script};
pub(crate) use repeats::{Shown, fold_repeats};
pub use selection::{Detail, lacks_undo};
pub(crate) use selection::{checked_guards, is_temporary, passed_guards};
pub use summary::{PlanSummary, Readiness, readiness, summarize};

use runbook_model::guard::Guard;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, Plan, PlanItem, PlannedGuard};
use runbook_model::quorum::{Quorum, quorum};

pub use self::later_runs::describe_later_run;
use crate::impact::{Impact, counted};
use crate::review::{Footer, Review};
use crate::text::escape;

/// The same fields as in a saved plan, and the four lines.
#[derive(serde::Serialize)]
pub struct PlanDocument<'p> {
    #[serde(flatten)]
    plan: &'p Plan,
    impact: Impact,
    /// Only in an offline plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    simulated: Option<Simulation<'p>>,
}

#[derive(serde::Serialize)]
struct Simulation<'p> {
    assumptions: &'p [String],
}

impl<'p> PlanDocument<'p> {
    pub fn of(plan: &'p Plan) -> Self {
        let assumptions = &plan.forecast.assumptions;
        Self {
            plan,
            impact: Impact::of_plan(plan),
            simulated: plan.is_simulated().then_some(Simulation { assumptions }),
        }
    }
}

/// The [`PlanDocument`] as text.
pub fn json(plan: &Plan) -> Result<String, serde_json::Error> {
    serde_json::to_string_pretty(&PlanDocument::of(plan))
}

/// The plan as Markdown, short enough for a GitHub comment.
pub fn markdown(plan: &Plan, detail: Detail, footer: Option<&Footer>) -> String {
    let footer = footer.map(|footer| approved(plan, footer));
    crate::review::markdown(&review(plan, detail, footer.as_ref()), footer.as_ref())
}

/// The plan as a self-contained HTML page.
pub fn html(
    plan: &Plan,
    detail: Detail,
    footer: Option<&Footer>,
) -> Result<String, minijinja::Error> {
    let footer = footer.map(|footer| approved(plan, footer));
    crate::review::html(&review(plan, detail, footer.as_ref()), footer.as_ref())
}

/// Whoever approves a document has answered its questions, and its command may run without a
/// terminal. But `--yes` would also answer for later runs, which only a saved plan doesn't start.
fn approved(plan: &Plan, footer: &Footer) -> Footer {
    let is_question = |item: &PlanItem| matches!(item, PlanItem::Confirm { .. });
    let starts_later_runs = !plan.then.is_empty() && footer.digest.is_none();
    let is_answered = plan.items.iter().any(is_question) && !starts_later_runs;
    footer.with_yes(is_answered && !plan.is_simulated())
}

fn review(plan: &Plan, detail: Detail, footer: Option<&Footer>) -> Review {
    let mut review = crate::review::review_plan(plan, detail);
    let origin = footer.into_iter().flat_map(|footer| footer.origin.clone());
    review.facts.extend(origin);
    review
}

/// Always shown next to words.
pub(crate) const fn change_sign(change: &Change) -> &'static str {
    match change {
        Change::None { .. } => "=",
        Change::Changes { .. } => "~",
        Change::Unknown { .. } => "?",
        Change::Opaque => "!",
        Change::Reads => ".",
    }
}

pub(crate) fn change_effect(change: &Change) -> &str {
    match change {
        Change::None { found } => found,
        Change::Changes { summary, .. } => summary,
        Change::Unknown { why } => why,
        Change::Opaque => "OPAQUE, effect unknown",
        Change::Reads => "changes nothing",
    }
}

/// `etcd1, etcd2, etcd3`, or the first five `and 4 more`.
pub fn host_list(names: &[&HostName]) -> String {
    let shown = if names.len() > 6 { 5 } else { names.len() };
    let mut text = names[..shown].iter().map(|h| escape(h.as_str())).collect::<Vec<_>>().join(", ");
    if shown < names.len() {
        text += &format!(" and {} more", names.len() - shown);
    }
    text
}

/// The programs that ran while the plan was made, each with its hosts.
pub(crate) fn programs_run(plan: &Plan) -> impl Iterator<Item = (String, String)> {
    plan.programs_run
        .iter()
        .map(|(program, hosts)| (program.to_string(), host_list(&hosts.iter().collect::<Vec<_>>())))
}

pub(crate) const SIMULATED: &str = "no host was contacted, and this plan can't be run.";

/// The cluster's health before a first deploy.
pub(crate) const NO_CLUSTER: &str = "no cluster yet";

/// The same for other runs on blank hosts. A cluster may exist elsewhere, or may have been lost.
const NO_MEMBER: &str = "no member on these hosts";

/// What stands for the quorum while the hosts have no member.
pub(crate) fn absence(plan: &Plan) -> &'static str {
    if creates_cluster(plan) {
        NO_CLUSTER
    } else if plan.forecast.has_no_cluster {
        NO_MEMBER
    } else {
        "no member is running"
    }
}

/// The cluster's health when the plan was made. Members that don't exist yet don't count as down.
pub(crate) fn health_before(plan: &Plan) -> String {
    if creates_cluster(plan) {
        let members = counted(plan.quorum_before.voters as u64, "member");
        format!("{NO_CLUSTER}, will be created with {members}")
    } else if starts_without_cluster(plan) {
        absence(plan).to_owned()
    } else {
        describe_quorum(plan.quorum_before)
    }
}

/// Whether the hosts have no member when the run starts, so that there is no quorum to miss.
pub(crate) fn starts_without_cluster(plan: &Plan) -> bool {
    plan.forecast.has_no_cluster || creates_cluster(plan) || is_for_hosts_without_etcd(plan)
}

/// A stored plan lacks `has_no_cluster`. But one that requires etcd's ports to be free on all hosts,
/// and starts no member, isn't about a cluster.
fn is_for_hosts_without_etcd(plan: &Plan) -> bool {
    let covers_all = |guard: &Guard| matches!(guard, Guard::PortsFree { members } if plan.members.keys().all(|host| members.contains(host)));
    let has_free_ports = |guard: &PlannedGuard| guard.demands(covers_all) && guard.verdict.holds();
    plan.quorum_before.voters > 0
        && plan.quorum_before.healthy == 0
        && plan.requires.iter().any(has_free_ports)
        && plan.steps().all(|step| step.quorum_after.healthy == 0)
}

/// Whether this is a first deploy: there is no member on any host, and a step requires that.
pub fn creates_cluster(plan: &Plan) -> bool {
    let before = plan.quorum_before;
    let mut guards =
        plan.steps().filter(|step| step.skipped.is_none()).flat_map(|step| &step.requires);
    let covers_all = |guard: &Guard| matches!(guard, Guard::ClusterAbsent { members } if plan.members.keys().all(|host| members.contains(host)));
    let requires_absence = |guard: &PlannedGuard| {
        let is_observed = guard.verdict.prediction().is_none();
        guard.demands(covers_all) && guard.verdict.holds() && is_observed
    };
    before.voters > 0 && before.healthy + before.unknown == 0 && guards.any(requires_absence)
}

/// `3/3 healthy, can lose 1`.
pub(crate) fn describe_quorum(current: Quorum) -> String {
    if current.voters == 0 {
        return "no members".to_owned();
    }
    if current.unknown == current.voters {
        return "unknown, no member could be checked".to_owned();
    }
    let needed = quorum(current.voters);
    let unknown = match current.unknown {
        0 => String::new(),
        n => format!(", {n} unknown"),
    };
    let quorum = if current.holds() {
        format!("can lose {}", current.can_lose())
    } else if current.is_lost() {
        format!("NO QUORUM ({needed} needed)")
    } else {
        format!("quorum unknown ({needed} needed)")
    };
    format!("{}/{} healthy{unknown}, {quorum}", current.healthy, current.voters)
}
