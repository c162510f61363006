//! What to offer for members that don't serve, although nothing shows why.
//!
//! New data only helps against a fault of the data, so no run is recommended. A restart is the cheapest
//! experiment. Once it has failed, a run that loses nothing is a choice.

use runbook_model::advice::Job;
use runbook_model::advice::command::REPAIR;
use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::etcd_log::NEVER_SERVED;
use runbook_model::facts::Speaker;
use runbook_model::host::HostName;
use runbook_model::sight::is_set_up;
use runbook_model::view::View;

use crate::pod::is_starting;
use crate::rebuild::rebuild;
use crate::remedy::{Doubt, Remedies, names};
use crate::situation::{MemberState, Need, Situation, is_only_unqueried};

/// Members that have had no leader for this many seconds since their start aren't merely slow.
const PATIENCE_S: i64 = 180;
/// A member that has never had a leader logs that every 7 seconds.
const REPEATED_S: i64 = 20;

impl<'a> Situation<'a> {
    pub(crate) fn unexplained(&self) -> Vec<&'a HostName> {
        // One member's disk, firewall or key also keeps the others from serving.
        if self.has_cause_outside_data() {
            return Vec::new();
        }
        let states = [MemberState::Waits, MemberState::Fails, MemberState::Unclear];
        let mut hosts = states.map(|state| self.in_state(state)).concat();
        hosts.retain(|host| {
            is_set_up(self.view, host).blindness().is_none()
                && !is_starting(host, self.view)
                && !is_only_unqueried(host, self.view)
                && !self.is_blocked(host)
                && !self.needs(host, Need::OwnCure)
        });
        hosts
    }

    fn was_restarted_in_vain(&self, host: &HostName) -> bool {
        self.in_state(MemberState::Fails).contains(&host) || has_waited_since_start(host, self.view)
    }

    /// For a cluster with quorum.
    pub(crate) fn offer_replacement(&self, out: &mut Remedies) {
        let mut hosts = self.unexplained();
        self.ask_for_restart(&hosts, out);
        hosts.retain(|host| self.was_restarted_in_vain(host));

        let mut replacements = self.replacements(&hosts);
        replacements.retain(|remedy| matches!(remedy.job, Job::Replace { .. }));
        if !hosts.is_empty() {
            out.offer_in_doubt([replacements], Doubt::UnknownCause);
        }
    }

    /// For a cluster whose members should be able to elect a leader, but don't.
    pub(crate) fn offer_rebuild(&self, out: &mut Remedies) {
        let hosts = self.unexplained();
        if !hosts.iter().any(|host| self.was_restarted_in_vain(host)) {
            self.ask_for_restart(&hosts, out);
            return;
        }
        let mut rebuilds = Remedies::default();
        rebuild(self.view, &mut rebuilds);
        let choices = [rebuilds.candidates].into_iter().chain(rebuilds.choices);
        out.offer_in_doubt(choices, Doubt::UnknownCause);
    }

    fn ask_for_restart(&self, hosts: &[&HostName], out: &mut Remedies) {
        let mut running = hosts.to_vec();
        running.retain(|host| {
            self.view.member_process(host).is_some() && !self.was_restarted_in_vain(host)
        });
        if !running.is_empty() && out.candidates.is_empty() && out.task.is_none() {
            out.task = Some(format!(
                "if this lasts, restart etcd on {}, wait {} minutes, and run {REPAIR} again",
                names(&running),
                PATIENCE_S / 60
            ));
        }
    }
}

/// Whether the member was started minutes ago, and hasn't had a leader since.
fn has_waited_since_start(host: &HostName, view: &View) -> bool {
    let (Some(facts), Some(process)) = (view.facts(host), view.member_process(host)) else {
        return false;
    };
    // Only the last few lines of a pod's log are kept, but such a member accepts no request either.
    if let Some(since_s) = view.pod(host).and_then(|pod| pod.started_s) {
        let is_silent = matches!(
            view.cluster.members.get(host),
            Some(MemberProbe::Silent { cause: SilentCause::NoLeader, .. })
        );
        return is_silent && view.now - since_s >= PATIENCE_S;
    }

    let has_never_served = facts.log.lines.iter().any(|line| {
        line.speaker == Speaker::Etcd
            && line.age_s <= REPEATED_S
            && NEVER_SERVED.iter().any(|text| line.text.contains(text))
    });
    // systemd ends a start that doesn't get ready, and begins the next.
    let own_ms = facts.process_ages_ms.get(&process.pid).copied();
    let service = view.installation_on_host(host).and_then(|found| found.service());
    let is_timing_out =
        service.is_some_and(|unit| unit.active == "activating" && unit.restarts > 1);
    has_never_served && (own_ms >= Some(PATIENCE_S * 1000) || is_timing_out)
}
