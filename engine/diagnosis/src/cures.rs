//! The runs that remove one known cause. They come before anything that rebuilds a member.

use runbook_model::advice::Job;
use runbook_model::agreement::Agreement;
use runbook_model::guard::quota_use;
use runbook_model::host::HostName;
use runbook_model::identity::is_blank_namesake;
use runbook_model::peer_tls::peer_checks;
use runbook_model::view::History;

use crate::Cause;
use crate::remedy::{Override, Remedy, owned};
use crate::situation::{MemberState, Situation};

const REPLACE_FILES: Override = (
    "replace-files",
    "certificates that someone else has installed are replaced, and kept as copies",
);

const BRIEF_OUTAGE: Override = ("brief-outage", "reads fail too while a member is defragmented");

impl Situation<'_> {
    pub fn certificates(&self) -> Option<Remedy> {
        if self.has(Cause::CertificateExpired) {
            return Some(Remedy::new(Job::RotateCerts, "renews the certificates"));
        }
        let mut remedy =
            Remedy::new(Job::RotateCerts, "gives each member its own certificates again");
        remedy.may_override.push(REPLACE_FILES);
        (self.has_refused_certificate() && self.has_one_ca()).then_some(remedy)
    }

    fn has_refused_certificate(&self) -> bool {
        self.has(Cause::PeerRefused) && !self.view.refused_certificates.is_empty()
    }

    fn has_one_ca(&self) -> bool {
        peer_checks(self.view, true).windows(2).all(|pair| pair[0].trusted == pair[1].trusted)
    }

    /// etcd reads its CA file only at its start, so new files alone don't help a member with another CA.
    pub fn with_other_ca(&self) -> Option<Remedy> {
        let hosts = self.hosts(|cause| cause == Cause::PeerRefused);
        let host =
            hosts.first().filter(|_| self.has_refused_certificate() && !self.has_one_ca())?;
        let effect =
            format!("rebuilds {host} with the cluster's CA, and keeps its old data as a copy");
        let mut remedy = Remedy::replace(host, &[], effect);
        remedy.may_override.push(REPLACE_FILES);
        Some(remedy)
    }

    pub fn corrupt_alarm(&self) -> Option<Remedy> {
        let why = match self.view.cluster.agreement(&[]) {
            Agreement::Same => "all members have the same data",
            _ if self.view.quorum().voters == 1 => "there is no other member to compare with",
            _ => return None,
        };
        let remedy = Remedy::new(Job::RecoverCorrupt, format!("clears the alarm: {why}"));
        self.has(Cause::Corrupt).then_some(remedy)
    }

    pub fn space(&self) -> Vec<Remedy> {
        let view = self.view;
        let mut all = Vec::new();
        let is_raised = view.cluster.serving().any(|(host, _)| {
            let wanted = view.specs.get(host).and_then(|spec| spec.quota_bytes);
            wanted.zip(view.quota(host)).is_some_and(|(wanted, now)| wanted > now)
        });
        if is_raised && self.has(Cause::NearQuota) {
            all.push(Remedy::new(
                Job::SetQuota,
                "gives the members the larger quota of `etcd_quota_bytes`",
            ));
        }
        if self.can_clear_nospace() {
            if self.hosts_out_of_sight().is_empty() {
                all.push(self.clear_nospace());
            }
        } else if let Some(history) = view.history.filter(History::is_large)
            && self.has(Cause::NearQuota)
        {
            // Watchers that are a little behind can still catch up.
            let keep = (history.revisions / 10).min(10_000);
            let effect = "drops old revisions, and frees their space";
            all.push(Remedy::new(Job::Compact { keep }, effect));
        } else if self.has(Cause::NearQuota) && self.has_gaps() {
            all.push(Remedy::new(Job::Maintain, "defragments the databases"));
        }
        all
    }

    /// A member that can't be seen may be running, and raise the alarm again. So only a person may
    /// leave it out.
    pub fn space_despite_unseen_members(&self) -> Option<Remedy> {
        (self.can_clear_nospace() && !self.hosts_out_of_sight().is_empty())
            .then(|| self.clear_nospace())
    }

    fn hosts_out_of_sight(&self) -> Vec<&HostName> {
        let mut hosts = self.hosts(|cause| cause == Cause::HostUnreachable);
        let all = self.view.specs.keys();
        hosts.extend(all.filter(|host| is_blank_namesake(host, self.view)));
        hosts
    }

    fn has_gaps(&self) -> bool {
        let mut serving = self.view.cluster.serving();
        serving.any(|(_, status)| status.db_size_in_use < status.db_size / 4 * 3)
    }

    fn can_clear_nospace(&self) -> bool {
        let is_compacted = self.view.cluster.serving().all(|(_, status)| {
            let compacted = status.hash.map_or(0, |hash| hash.compact_revision);
            compacted >= status.revision
        });
        let mut hosts = self.view.specs.keys();
        let is_full = hosts.any(|host| quota_use(host, self.view).is_some());
        let is_full_of_keys = is_full && is_compacted && !self.has_gaps();
        self.has(Cause::Nospace) && !is_full_of_keys
    }

    fn clear_nospace(&self) -> Remedy {
        // No member can be replaced while the alarm is on.
        let mut failed = self.in_state(MemberState::Lost);
        failed
            .extend(self.hosts(|cause| matches!(cause, Cause::AddressChanged | Cause::NotAMember)));
        failed.extend(self.hosts_out_of_sight());
        failed.retain(|host| self.view.cluster.status(host).is_none());
        failed.sort();
        failed.dedup();

        let without = owned(&failed);
        let effect = "drops old revisions, frees their space, and clears the alarm";
        let mut remedy = Remedy::new(Job::RecoverNospace { without }, effect);
        if self.view.quorum().can_lose() == 0 {
            remedy.may_override.push(BRIEF_OUTAGE);
        }
        remedy
    }
}
