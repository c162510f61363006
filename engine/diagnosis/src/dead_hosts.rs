//! Hosts that are unreachable, or that the inventory lacks. Only a person knows whether they are gone.

use runbook_model::advice::Job;
use runbook_model::guard::member_text;
use runbook_model::host::HostName;
use runbook_model::member_list::voters_elsewhere;
use runbook_model::old_voters::listening_quorum;
use runbook_model::view::View;

use crate::Cause;
use crate::remedy::{Doubt, Remedies, Remedy, names, owned};
use crate::situation::{MemberState, Situation};

pub const HOSTS_ARE_GONE: &str = "you confirm that the hosts which the run can't reach are off for good; writes that only they have are lost";

/// What the operator accepts with `attested-dead`, for the voters that a new cluster leaves behind.
pub(crate) fn risk_of_attesting(view: &View) -> &'static str {
    if listening_quorum(view).is_some() {
        "the voters that the inventory lacks still listen, so two clusters take writes unless you stop them"
    } else {
        HOSTS_ARE_GONE
    }
}

impl Situation<'_> {
    /// Makes every run that gives up an unreachable host wait for the operator's answer.
    pub fn ask_about_dead_hosts(&self, out: &mut Remedies) {
        let dead = self.hosts(|cause| cause == Cause::HostUnreachable);
        if dead.is_empty() || !self.view.platform().has_own_host() {
            return;
        }
        let doubt = Doubt::MayComeBack(names(&dead));
        if self.view.has_working_quorum() == Some(true) {
            out.offer_in_doubt([vec![self.removal(&dead)]], doubt.clone());
        }
        let choices = out.choices.iter_mut().flatten();
        for remedy in choices.chain(&mut out.candidates).chain(&mut out.with_discard) {
            if remedy.is_rebuild() {
                remedy.gives_up_hosts = true;
                out.doubt = Some(doubt.clone());
            }
        }
    }

    /// A member that the inventory lacks may serve, or have the newest data. So a rebuild isn't
    /// recommended, and its plan asks for `attested-dead`.
    pub fn mention_missing_hosts(&self, out: &mut Remedies) {
        let missing = voters_elsewhere(self.view);
        if self.view.other_cluster.is_some() {
            return;
        }
        let doubt = match listening_quorum(self.view) {
            Some(voters) => {
                let names: Vec<_> = voters.iter().map(|one| member_text(one, None)).collect();
                Doubt::MayStillServe(names.join(", "))
            }
            None if missing.is_empty() => return,
            None => Doubt::NotInInventory(missing.join(", ")),
        };
        for remedy in out.candidates.iter_mut().filter(|one| one.is_rebuild()) {
            remedy.doubt = Some(doubt.clone());
        }
        if out.choices.iter().flatten().any(Remedy::is_rebuild) {
            out.doubt.get_or_insert(doubt);
        }
    }

    /// `scale-down` needs all remaining members healthy, so members that can't run leave, too.
    fn removal(&self, dead: &[&HostName]) -> Remedy {
        let mut lost = self.in_state(MemberState::Lost);
        lost.retain(|host| self.view.entry_of(host).is_some() && !self.view.is_led(host));
        let mut effect = format!("removes {} from the cluster", names(dead));
        if !lost.is_empty() {
            effect += &format!(", and also {}, which a later run adds again", names(&lost));
        }
        let members = owned(&[dead, &lost].concat());
        Remedy::new(Job::ScaleDown { members }, effect)
    }
}
