//! States of a cluster that pass by themselves within seconds. A run waits for their end instead of
//! refusing.

use crate::cluster::{MemberProbe, SilentCause};
use crate::guard::{Guard, Health, converts_data};
use crate::host::HostName;
use crate::plan::Plan;
use crate::quorum::quorum;
use crate::view::View;

/// How long a new etcd process counts as starting.
const START_MS: i64 = 20_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Settling {
    Start(HostName),
    Election,
    Conversion,
}

impl Settling {
    /// What the cluster is in the middle of, if that may be the only reason why the plan is refused.
    pub fn behind_refusal(plan: &Plan, view: &View) -> Option<Self> {
        let mut refusing = plan.requires.iter().filter(|guard| guard.refuses()).peekable();
        refusing.peek()?;
        let may_settle = |guard: &Guard| guard.rules().health >= Health::MaySettle;
        if !refusing.all(|guard| guard.demands(may_settle)) {
            return None;
        }
        Self::from_view(view)
    }

    fn from_view(view: &View) -> Option<Self> {
        if let Some(host) = view.cluster.members.keys().find(|host| is_starting(host, view)) {
            return Some(Self::Start(host.clone()));
        }
        let voters = view.cluster.serving().filter(|(_, status)| !status.is_learner);
        let leaders: Vec<_> = voters.map(|(_, status)| status.leader).collect();
        let is_undecided = leaders.iter().any(|leader| *leader == 0 || *leader != leaders[0]);
        if is_undecided && leaders.len() >= quorum(view.quorum().voters) {
            return Some(Self::Election);
        }
        converts_data(view).then_some(Self::Conversion)
    }

    /// How long it can take, if nothing is wrong.
    pub const fn limit_ms(&self) -> u64 {
        match self {
            Self::Start(_) | Self::Conversion => 30_000,
            Self::Election => 10_000,
        }
    }
}

impl std::fmt::Display for Settling {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Start(host) => write!(f, "the member on {host} has just started"),
            Self::Election => f.write_str("the members don't agree on a leader yet"),
            Self::Conversion => f.write_str("etcd is converting its data to the new version"),
        }
    }
}

/// A member that crashes at each start counts as down, not as starting.
fn is_starting(host: &HostName, view: &View) -> bool {
    let is_unready = match &view.cluster.members[host] {
        MemberProbe::Serving(status) => status.leader == 0,
        MemberProbe::Silent { cause, .. } => *cause != SilentCause::Down && cause.is_about_member(),
    };
    let age_ms = || view.facts(host)?.process_ages_ms.get(&view.member_process(host)?.pid);
    is_unready && age_ms().is_some_and(|ms| *ms < START_MS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{Member, MemberStatus};

    /// Three members, each with the leader that it reports.
    fn view(leaders: [u64; 3]) -> View {
        let member = |id| Member { id, name: format!("etcd{id}"), ..Member::default() };
        let mut view = View::default();
        for (member_id, leader) in (1..).zip(leaders) {
            let status = MemberStatus {
                member_id,
                leader,
                version: "3.5.36".to_owned(),
                members: Some((1..=3).map(member).collect()),
                ..MemberStatus::default()
            };
            let host = HostName::new(format!("etcd{member_id}"));
            let probe = MemberProbe::Serving(Box::new(status));
            view.cluster.members.insert(host, probe);
        }
        view
    }

    #[test]
    fn an_election_lasts_until_all_report_the_same_leader() {
        assert_eq!(Settling::from_view(&view([1, 1, 1])), None);
        for leaders in [[0, 0, 0], [1, 0, 1], [1, 2, 2]] {
            assert_eq!(Settling::from_view(&view(leaders)), Some(Settling::Election));
        }
    }
}
