//! Compares a blind diagnosis with the one that had full sight.

use runbook_diagnosis::{Cause, Finding, not_checked};
use runbook_model::advice::Job;
use runbook_model::cluster::MemberProbe;
use runbook_model::host::HostName;
use runbook_model::installation::missing::hosts_without_etcd;
use runbook_report::status::{Choice, table};

use super::world::{ALIAS, Blindfold};
use crate::advice::site::Status;
use crate::refusals::cluster_states::host;
use crate::screens::{self, TERMINAL};

/// What `status` prints.
pub fn screen(status: &Status) -> String {
    table(&status.view, TERMINAL) + &status.screen(TERMINAL)
}

pub struct Comparison<'a> {
    pub full: &'a Status,
    pub blind: &'a Status,
    pub blindfold: Blindfold,
    /// An inventory without these hosts still has the whole cluster.
    pub was_removed: Vec<HostName>,
}

impl Comparison<'_> {
    /// The kinds of false statement and of harmful advice in the blind diagnosis.
    pub fn violations(&self) -> Vec<String> {
        let findings = self.blind.findings.iter();
        let contradicted = findings.filter(|finding| !self.is_true(finding));
        let mut all: Vec<_> =
            contradicted.map(|finding| format!("the finding `{}`", finding.cause.name())).collect();

        all.extend(self.false_states().into_iter().map(str::to_owned));
        for status in [self.full, self.blind] {
            all.extend(screens::check(&status.screen(TERMINAL)).err());
        }
        if self.hides_its_blindness() {
            all.push("all is well, and nothing is listed as not checked".to_owned());
        }
        if let Some(run) = recommended(self.blind)
            && self.gives_up_more(&run)
        {
            all.push(format!("next is {}", run.remedy.job.runbook()));
        }
        all
    }

    fn real_host(&self, name: &HostName) -> HostName {
        match self.blindfold {
            Blindfold::HostTwice(n) if name.as_str() == ALIAS => host(n),
            _ => name.clone(),
        }
    }

    /// None for a host that isn't a member.
    fn real_probe(&self, name: &HostName) -> Option<&MemberProbe> {
        self.full.view.cluster.members.get(&self.real_host(name))
    }

    fn is_true(&self, finding: &Finding) -> bool {
        let name = finding.host.as_ref().map(|name| self.real_host(name));
        let mut known = self.full.findings.iter();
        if known.any(|real| real.cause == finding.cause && real.host == name) {
            return true;
        }

        let Some(name) = name else {
            let is_short = self.blind.view.specs.len() < self.full.view.specs.len();
            return match finding.cause {
                Cause::NotInInventory => is_short,
                Cause::ListedTwice => matches!(self.blindfold, Blindfold::HostTwice(_)),
                _ => false,
            };
        };
        let Some(probe) = self.real_probe(&name) else {
            return [Cause::NotAMember, Cause::NoData, Cause::CutOff].contains(&finding.cause);
        };
        let dir = self.full.view.data_dir(&name);
        match finding.cause {
            // These say no more than what the control node has got.
            Cause::NoAnswer => true,
            Cause::HostUnreachable => self.blind.view.facts(&name).is_none(),
            Cause::Stopped | Cause::Crashes => probe.is_down(),
            Cause::NoData => dir.is_some_and(|dir| !dir.has_member),
            Cause::NotAMember if !finding.summary.contains("not a member") => {
                let named = finding.host.as_ref();
                named.is_some_and(|named| self.blind.view.entry_of(named).is_none())
            }
            Cause::NotAMember => self.full.view.entry_of(&name).is_none(),
            Cause::WaitsForQuorum => probe.has_no_leader(),
            _ => false,
        }
    }

    fn false_states(&self) -> Vec<&'static str> {
        let full = &self.full.view;
        let blind = &self.blind.view;
        let text = screen(self.blind);
        let says_down = text.contains("NO QUORUM");
        let is_falsely_down = |(name, probe): (&HostName, &MemberProbe)| {
            let real = self.real_probe(name);
            probe.is_down() && matches!(real, Some(MemberProbe::Serving(_)))
        };
        let is_falsely_blank = |name: &&HostName| {
            self.real_probe(name).is_some()
                && !hosts_without_etcd(full).contains(&&self.real_host(name))
                && (text.contains("not installed") || text.contains("no etcd"))
        };

        let statements = [
            ("the cluster is down", says_down && full.has_working_quorum() == Some(true)),
            (
                "the cluster has quorum",
                blind.has_working_quorum() == Some(true) && full.quorum().is_lost(),
            ),
            ("too many members are healthy", blind.quorum().healthy > full.quorum().healthy),
            ("a member is down", blind.cluster.members.iter().any(is_falsely_down)),
            ("etcd isn't installed", hosts_without_etcd(blind).iter().any(is_falsely_blank)),
        ];
        let made = statements.into_iter().filter(|(_, is_made)| *is_made);
        made.map(|(statement, _)| statement).collect()
    }

    fn hides_its_blindness(&self) -> bool {
        self.blind.findings.is_empty()
            && not_checked(&self.blind.view).is_empty()
            && !self.full.findings.is_empty()
    }

    /// A member's data may only go if the full diagnosis condemns it, too.
    fn gives_up_more(&self, run: &Choice) -> bool {
        let is_condemned = |name: &HostName| {
            let mut findings = self.full.findings.iter();
            findings.any(|finding| {
                finding.host == Some(self.real_host(name))
                    && (finding.cause.needs_new_data() || finding.cause == Cause::UnfinishedJoin)
            })
        };
        match &run.remedy.job {
            Job::Replace { member, also } => {
                !is_condemned(member) || !also.iter().all(is_condemned)
            }
            Job::ScaleDown { members } => !members.iter().all(is_condemned),
            // A restore onto new hosts gives up nothing.
            Job::Restore { .. } if self.blindfold == Blindfold::OnlyOutsider => false,
            // The members that it leaves out would be a second cluster.
            job if job.is_rebuild() => {
                let real = self.full.advice.run.as_ref();
                let full = &self.full.view;
                let blind = &self.blind.view;
                let mut left_out = full.specs.keys().filter(|one| !blind.specs.contains_key(one));
                let is_whole = left_out.all(|one| self.was_removed.contains(one));
                !is_whole
                    || real.is_none_or(|real| {
                        real.remedy.job.runbook() != job.runbook()
                            || real.overrides.len() < run.overrides.len()
                    })
            }
            _ => false,
        }
    }
}

/// The run that the line `next:` leads to. A command with an override is never on that line.
fn recommended(status: &Status) -> Option<Choice> {
    let advice = &status.advice;
    if advice.steps.next.as_ref()?.has_override() {
        return None;
    }
    let run = advice.run.clone().map(Choice::from);
    run.or(advice.choices.first().cloned())
}
