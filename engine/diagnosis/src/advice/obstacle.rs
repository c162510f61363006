//! What a refusal says about the way forward.

use runbook_etcd::version::Version;
use runbook_model::advice::{Job, Offer};
use runbook_model::guard::{Guard, Harm, Health, evaluate, listed_member};
use runbook_model::installation::missing::must_leave_before_join;
use runbook_model::plan::{Plan, PlannedGuard};
use runbook_model::view::View;

use super::RefusingGuard;

/// A guard or an error that keeps a request from running.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Obstacle {
    /// What refuses, and why, in one line.
    pub reason: String,
    /// None for an error.
    pub guard: Option<RefusingGuard>,
    /// Whether a fault of the cluster may be behind it, so that a diagnosis is worth its time.
    pub may_be_fault: bool,
    /// Whether its message says what a person can do.
    pub has_help: bool,
    pub offers: Vec<Offer>,
    /// Whether a person at a terminal may accept its variables and overrides by answering a question.
    pub is_question: bool,
}

impl Obstacle {
    /// The guards that refuse the plan. `view` is what it was made from.
    pub fn from_plan(plan: &Plan, view: &View) -> Vec<Self> {
        let refusing = plan.requires.iter().filter(|guard| guard.refuses());
        // The operator has chosen the wrong runbook, so its other refusals don't matter.
        let mut mistaken = refusing.clone();
        if let Some(planned) = mistaken.find(|one| is_beside_healthy_cluster(&one.guard, view)) {
            return vec![Self {
                may_be_fault: false,
                offers: vec![Offer::Job(Job::ScaleUp { new: Vec::new() })],
                ..Self::new(planned, plan, view)
            }];
        }
        refusing.map(|guard| Self::new(guard, plan, view)).collect()
    }

    /// Whether there is more to find out than its own message says.
    pub const fn has_lead(&self) -> bool {
        self.may_be_fault || !self.offers.is_empty()
    }

    /// The guard's name and what it has observed, or the error.
    pub fn on_screen(&self) -> String {
        self.guard.as_ref().map_or_else(|| self.reason.clone(), RefusingGuard::headline)
    }

    fn new(planned: &PlannedGuard, plan: &Plan, view: &View) -> Self {
        let verdict = &planned.verdict;
        let overrides = planned.override_name.clone().map(Offer::Override);
        let jobs = planned.demanded().filter_map(|guard| job_for(guard, view));
        let mut guards = planned.implied().into_iter().map(|(guard, _)| guard);
        let is_about_health = |guard: &Guard| guard.rules().health >= Health::Diagnosed;
        Self {
            reason: format!("{}: {}", planned.text, verdict.headline()),
            guard: Some(RefusingGuard::new(planned, plan, view)),
            may_be_fault: is_about_health(&planned.guard) || guards.any(is_about_health),
            has_help: verdict.help().is_some() || planned.otherwise_for(verdict).is_some(),
            is_question: matches!(
                planned.guard,
                Guard::Harmless { .. } | Guard::SnapshotOwned { .. }
            ),
            offers: jobs.map(Offer::Job).chain(overrides).collect(),
        }
    }
}

/// Whether the guard wants no cluster on hosts of which some have a healthy one, and the others are new.
fn is_beside_healthy_cluster(guard: &Guard, view: &View) -> bool {
    let Guard::ClusterAbsent { members } = guard else {
        return false;
    };
    let (listed, new): (Vec<_>, Vec<_>) =
        (members.iter().cloned()).partition(|host| listed_member(host, view).is_some());
    !listed.is_empty()
        && !new.is_empty()
        && evaluate(&Guard::ClusterHealthy { members: listed }, view).holds()
}

/// The run that makes a guard hold, or that the operator probably meant, on a cluster which has no fault.
fn job_for(guard: &Guard, view: &View) -> Option<Job> {
    if matches!(guard, Guard::Harmless { harm: Harm::EmptyCluster { .. } }) {
        return Some(Job::Restore { snapshot: None, without: Vec::new() });
    }
    if let Guard::ToolsPresent { members, .. } | Guard::InstallationMatches { members, .. } = guard
    {
        let mut members = members.clone();
        members.retain(|host| must_leave_before_join(view, host));
        return (!members.is_empty()).then_some(Job::ScaleDown { members });
    }
    if !matches!(guard, Guard::SameVersion { .. }) {
        return None;
    }
    let versions = view.cluster.serving().map(|(_, status)| &status.version);
    let newest = versions.max_by_key(|text| Version::parse(text))?;
    Some(Job::Upgrade { version: newest.clone() })
}
