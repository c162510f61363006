//! What is wrong with one member and its host.

mod data;
mod down;
mod host;
mod leaderless;
mod membership;
mod silent;
mod volumes;

pub(crate) use down::{cannot_start, waits_for_lock};

use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::facts::HostFacts;
use runbook_model::guard::{listed_member, member_text};
use runbook_model::host::MemberSpec;
use runbook_model::installation::Platform;
use runbook_model::installation::missing::{hosts_without_etcd, setup_task};
use runbook_model::sight::Sight;
use runbook_model::view::View;

use self::host::clock;
use crate::clues::add_clues;
use crate::finding::Hint;
use crate::peers::{cut_off, refusal};
use crate::performance::stalled;
use crate::supervisors::Supervisors;
use crate::{Cause, Finding};
use crate::{by_hand, distribution};

pub(crate) fn findings(spec: &MemberSpec, view: &View) -> Vec<Finding> {
    let member = Member { spec, view };
    match spec.platform() {
        Platform::Pod => return crate::pod::findings(spec, view, member.state(), member.damage()),
        Platform::Host | Platform::Container => {}
    }
    let mut all: Vec<_> =
        member.state().map(|found| member.with_installation(found)).into_iter().collect();
    if let Some(facts) = view.facts(&spec.host) {
        let others = [
            member.supervisors(facts).kubelet(view),
            refusal(spec, view).filter(|_| !view.is_led(&spec.host) || view.is_stalled(&spec.host)),
            member.full_disk(facts),
            member.taken_port(facts).filter(|_| {
                !facts.platform().is_isolated()
                    && view.cluster.members.get(&spec.host).is_some_and(MemberProbe::is_down)
            }),
            member.slow_disk(facts),
            clock(facts),
            cut_off(spec, view),
            by_hand::unsupervised(&spec.host, view).filter(|_| !view.is_led(&spec.host)),
        ];
        for finding in others.into_iter().flatten() {
            if all.iter().all(|known| known.cause != finding.cause) {
                all.push(finding);
            }
        }
    }
    if let [only] = all.as_mut_slice()
        && member.is_vague(only.cause)
    {
        add_clues(only, spec, view);
    }
    let hazards = view.installation_on_host(&spec.host).map(|found| found.hazards());
    for hazard in hazards.unwrap_or_default() {
        all.push(
            Finding::new(Cause::DangerousSetting, hazard.what)
                .with_task(hazard.help)
                .done_by(hazard.command),
        );
    }
    all.extend(by_hand::stopped_pods(&spec.host, view));
    if let Some(run) = view.left_disabled.get(&spec.host) {
        let evidence = format!("the run {run} has disabled it, and has stopped halfway");
        all.push(Finding::new(Cause::LeftDisabled, "won't start at boot").shown_by([evidence]));
    }
    all.into_iter().map(|found| found.on(&spec.host)).collect()
}

/// Why a member that a run has started is still down. A member that joins has no data and no vote
/// yet, and [`findings`] would only say that.
pub(crate) fn failed_start(spec: &MemberSpec, view: &View) -> Option<Finding> {
    let facts = view.facts(&spec.host)?;
    if !spec.platform().has_own_host() || !view.cluster.members.get(&spec.host)?.is_down() {
        return None;
    }
    let member = Member { spec, view };
    let finding = member.failed_start(facts);
    // The log may still be about the data that the run has replaced.
    let is_unproven = matches!(finding.hint, Some(Hint::Outdated | Hint::DisputedData));
    let finding =
        if finding.cause == Cause::Stopped || finding.cause.needs_new_data() || is_unproven {
            member.supervisors(facts).idle_kubelet()?
        } else {
            finding
        };
    Some(finding.on(&spec.host))
}

pub(crate) fn missing_vote(spec: &MemberSpec, view: &View) -> Option<Finding> {
    let listed = listed_member(&spec.host, view)?;
    if spec.is_learner || !view.votes.voteless.contains(&listed.id) {
        return None;
    }
    let finding = Finding::new(
        Cause::NoVote,
        "it has no vote: etcd lists it as a voter, but Raft has it as a learner",
    );
    let reason = "`etcdctl member update` on a learner causes this (etcd-io/etcd#21694)";
    Some(finding.shown_by([reason.to_owned()]).on(&spec.host))
}

pub(crate) fn wrong_list(spec: &MemberSpec, view: &View) -> Option<Finding> {
    let status = view.cluster.status(&spec.host)?;
    if !view.cluster.has_wrong_list(status) {
        return None;
    }
    let entries = status.members.iter().flatten().map(|member| {
        let role = if member.is_learner { "learner" } else { "voter" };
        format!("{} as a {role}", member_text(member, None))
    });
    let entries: Vec<_> = entries.collect();
    let finding =
        Finding::new(Cause::WrongMemberList, "the other members contradict its member list");
    Some(finding.shown_by([format!("it lists {}", entries.join(", "))]).with_task(
        "if this lasts, replace this member, with the same version of etcd as the others",
    ))
}

struct Member<'a> {
    spec: &'a MemberSpec,
    view: &'a View,
}

impl<'a> Member<'a> {
    const fn supervisors(&self, facts: &'a HostFacts) -> Supervisors<'a> {
        Supervisors { spec: self.spec, facts }
    }

    /// Adds what has become of the member's manifest or unit.
    fn with_installation(&self, mut finding: Finding) -> Finding {
        let host = &self.spec.host;
        let view = self.view;
        let without_etcd = hosts_without_etcd(view);
        // A live cluster may be on hosts that weren't named, so the only task is to name one of them.
        let may_miss_cluster = view.lacks_voters()
            && without_etcd.len() == view.specs.len()
            && self.has_data() != Sight::Yes;
        if finding.task.is_none() && without_etcd.contains(&host) && !may_miss_cluster {
            finding.task = setup_task(view, host);
        }
        let trace = view.installation_on_host(host).and_then(|found| found.trace());
        finding.clearly_shown_by(by_hand::own_manifests(host, view)).clearly_shown_by(
            trace.map(|path| format!("{path} is left from an installation of etcd")),
        )
    }

    /// Whether a finding with this cause leaves a person searching.
    fn is_vague(&self, cause: Cause) -> bool {
        use Cause::{
            BadSetting, CannotServe, Crashes, DiskFault, Killed, NoAnswer, NoLeader, PodFails,
            UnitFails,
        };
        let probe = self.view.cluster.members.get(&self.spec.host);
        match cause {
            NoAnswer => matches!(
                probe,
                Some(MemberProbe::Silent {
                    cause: SilentCause::Timeout
                        | SilentCause::Refused
                        | SilentCause::Error
                        | SilentCause::Tls,
                    ..
                })
            ),
            NoLeader => self.view.refused_certificates.is_empty(),
            cause => [BadSetting, CannotServe, Crashes, DiskFault, Killed, PodFails, UnitFails]
                .contains(&cause),
        }
    }

    /// Why it doesn't serve as a voter of the cluster.
    fn state(&self) -> Option<Finding> {
        let probe = self.view.cluster.members.get(&self.spec.host)?;
        if let Some(finding) = self
            .misplaced_volume()
            .or_else(|| self.wrong_host_path())
            .or_else(|| self.unreadable(probe))
            .or_else(|| distribution::without_etcd(&self.spec.host, self.view))
            .or_else(|| self.unknown_installation(probe))
            .or_else(|| self.unmounted())
            .or_else(|| self.restored_alone())
            .or_else(|| self.membership(probe))
        {
            return Some(finding);
        }
        if let Some(finding) = self.skips_writes() {
            return Some(finding);
        }
        let (cause, detail) = match probe {
            MemberProbe::Serving(status) if status.leader == 0 => return Some(self.leaderless()),
            MemberProbe::Serving(_) if self.view.is_stalled(&self.spec.host) => {
                return stalled(&self.spec.host, self.view);
            }
            MemberProbe::Serving(status) => {
                let denied = Finding::new(Cause::NoAnswer, status.denied.as_ref()?);
                return Some(denied.with_task(SilentCause::Denied.help()?));
            }
            MemberProbe::Silent { cause, detail } => (*cause, detail),
        };
        let facts = self.view.facts(&self.spec.host);
        let finding = match (cause, facts) {
            (SilentCause::NoLeader, _) => self.leaderless(),
            (SilentCause::Down, Some(facts)) => self.down(facts),
            _ => match self
                .moved()
                .or_else(|| self.crashing(cause, facts?))
                .or_else(|| waits_for_lock(self.spec, self.view))
                .or_else(|| self.supervisors(facts?).hang(self.view))
            {
                Some(finding) => finding,
                None => return Some(self.silent(cause, detail)),
            },
        };
        let answer = [Some(detail.clone()), self.service()].into_iter().flatten();
        Some(finding.shown_by([answer.collect::<Vec<_>>().join("; ")]))
    }
}

fn quote(line: &str) -> String {
    format!("etcd says \"{line}\"")
}
