//! Which shipped runbooks could repair what a diagnosis found, the least harmful first.

use serde::Serialize;

use super::by_hand::start_control_plane;
use super::cluster::lacked_backup;
use super::rebuild::{
    DECIDE, DISCARD, between_hashes, from_copy, histories, rebuild, rival, separate,
};
use super::restored_alone::is_scattered;
use super::{Cause, Finding};
use crate::agreement::Agreement;
use crate::data::{DataCopy, Kept, Stake};
use crate::forecast::OpenAccess;
use crate::guard::listed_member;
use crate::host::HostName;
use crate::plan::{Plan, PlannedGuard};
use crate::quorum::quorum;
use crate::view::View;

/// A run that may help. Whether its guards allow it isn't known yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Remedy {
    /// Such as `replace.etcdrb`.
    pub runbook: String,
    /// As for `-e`, such as `member=etcd2`.
    pub arguments: Vec<String>,
    /// What it does, and which data it keeps.
    pub effect: String,
    /// The overrides that it may be advised with.
    #[serde(skip)]
    pub may_override: Vec<Override>,
    /// Whether its data contains every other copy that was read.
    #[serde(skip)]
    pub keeps_all: bool,
}

/// An override's name, and what the operator gives up with it.
pub type Override = (&'static str, &'static str);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remedies {
    pub candidates: Vec<Remedy>,
    /// If no candidate can run, a person chooses which data stays. Each choice has its own candidates.
    pub choices: Vec<Vec<Remedy>>,
    /// Runbooks that an operator might think of, and why they aren't candidates.
    pub not_chosen: Vec<(String, String)>,
    /// What a person has to do, beyond the tasks of the findings.
    pub task: Option<String>,
    /// Set if a found copy may be better than all candidates, and only a person can take it.
    pub rival: Option<Rival>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rival {
    /// This value for `-e` names a copy that has all that the other readable copies have.
    Best(String),
    /// No copy can be recommended.
    Undecided,
}

/// What `recover-nospace.etcdrb` leaves of the history, and a few writes since.
const KEPT_REVISIONS: i64 = 1_100;

const REPLACE_FILES: Override = (
    "replace-files",
    "certificates that someone else has installed are replaced, and kept as copies",
);

const OPEN_ACCESS: Override = (
    DISCARD.0,
    "authentication is off afterwards, and any writes that only other copies have are lost",
);

const BRIEF_OUTAGE: Override = (
    "brief-outage",
    "reads fail too while a member is defragmented",
);

impl Remedy {
    pub(super) fn new(runbook: &str, effect: impl Into<String>) -> Self {
        Self {
            runbook: format!("{runbook}.etcdrb"),
            arguments: Vec::new(),
            effect: effect.into(),
            may_override: Vec::new(),
            keeps_all: false,
        }
    }

    /// The overrides that its plan needs.
    ///
    /// # Errors
    /// Why it is no advice: a guard refuses the plan, or it would do nothing.
    pub fn overrides_for(&self, plan: &Plan) -> Result<Vec<Override>, String> {
        if let Some(reason) = &plan.converged {
            return Err(format!("it would do nothing: {reason}"));
        }
        let (mut needed, mut refusals) = (Vec::new(), Vec::new());
        let guards = plan.requires.iter();
        for guard in guards.filter(|guard| guard.is_open()) {
            let mut known = self.may_override.iter();
            let found = known.find(|(name, _)| guard.override_name.as_deref() == Some(name));
            match found {
                Some(found) => needed.push(*found),
                None => refusals.push(refusal(guard)),
            }
        }
        refusals.dedup();
        if !refusals.is_empty() {
            return Err(refusals.join("; "));
        }
        // A restore asks no more than its question, but here the operator hasn't chosen it.
        let mut losses = plan.losses.iter();
        let loses = losses.any(|loss| loss.lacks.is_some() && loss.until.is_some());
        let discards = Stake::of(plan).is_some_and(|stake| match stake.kept {
            // Clients can write between the snapshot and the stop.
            Kept::Survivor { .. } => plan.quorum_before.holds(),
            _ => loses && stake.is_chosen(),
        });
        if plan.forecast.open_access == Some(OpenAccess::WasEnabled) {
            needed.retain(|known| *known != DISCARD);
            needed.push(OPEN_ACCESS);
        } else if discards && !needed.contains(&DISCARD) {
            needed.push(DISCARD);
        }
        needed.dedup();
        Ok(needed)
    }

    /// This remedy and, in case no run can set up the hosts that lack etcd, the same without them.
    pub fn or_without_missing(self, view: &View) -> Vec<Self> {
        let missing = view.hosts_without_etcd();
        let rebuilds =
            ["restore.etcdrb", "recover-majority.etcdrb"].contains(&self.runbook.as_str());
        if !rebuilds || missing.is_empty() || missing.len() == view.specs.len() {
            return vec![self];
        }
        let mut partial = self.clone().with_hosts("without", &missing);
        partial.effect += &format!("; {} can join later", names(&missing));
        vec![self, partial]
    }

    /// Adds a parameter, unless there are no hosts.
    pub(super) fn with_hosts(mut self, name: &str, hosts: &[&HostName]) -> Self {
        let hosts: Vec<_> = hosts.iter().map(|host| host.as_str()).collect();
        self.arguments
            .extend((!hosts.is_empty()).then(|| format!("{name}={}", hosts.join(","))));
        self
    }
}

fn refusal(guard: &PlannedGuard) -> String {
    let refused = format!("refused by {}: {}", guard.text, guard.verdict.headline());
    match guard.verdict.help() {
        // Help that leads back to `runbook status` would be a circle.
        Some(help) if !help.contains("`runbook status`") => format!("{refused}; {help}"),
        _ => refused,
    }
}

pub fn remedies(view: &View, findings: &[Finding]) -> Remedies {
    let situation = Situation { view, findings };
    // A run would wait in vain for a pod, perhaps after its point of no return.
    if situation.has(Cause::Locked)
        || situation.has(Cause::KubeletStopped)
        || situation.has(Cause::StartedByHand)
    {
        return Remedies::default();
    }
    if view.has_pods() {
        return super::pod::adapt_remedies(view, remedies_on_hosts(&situation));
    }
    remedies_on_hosts(&situation)
}

fn remedies_on_hosts(situation: &Situation<'_>) -> Remedies {
    let view = situation.view;
    if view.other_cluster.is_some() {
        return separate(view);
    }
    if (is_scattered(view) || situation.has(Cause::UnusedCopy)) && view.quorum().holds() {
        let mut out = Remedies::default();
        rebuild(view, &mut out);
        return out;
    }
    if view.cluster.has_separate_clusters() {
        let task = format!(
            "if these clusters are meant to be separate, give each its own group in the inventory; otherwise {DECIDE}"
        );
        return Remedies {
            task: Some(task),
            ..situation.with_unique_data()
        };
    }
    if situation.has(Cause::UniqueData) {
        return situation.with_unique_data();
    }
    if view.quorum().holds() {
        let is_offered =
            |copy: &DataCopy<'_>| view.needs_no_person(copy) && !view.is_routine_look(copy.time_s);
        let unused = histories(view.unused_copies().into_iter().filter(is_offered));
        let recoveries = unused
            .iter()
            .filter_map(|copy| Some(vec![from_copy(copy, view)?]));
        let mut out = Remedies {
            candidates: situation.with_quorum(),
            choices: between_hashes(view).into_iter().chain(recoveries).collect(),
            ..Remedies::default()
        };
        if view.is_empty_cluster() {
            let sources = histories(unused.into_iter().chain(lacked_backup(view)));
            out.rival = rival(&sources, view);
        }
        if out.rival.is_some() {
            let restores = out
                .candidates
                .extract_if(.., |remedy| remedy.runbook == "restore.etcdrb");
            out.choices.extend(restores.map(|remedy| vec![remedy]));
        }
        return out;
    }
    situation.without_quorum()
}

fn names(hosts: &[&HostName]) -> String {
    let names: Vec<_> = hosts.iter().map(|host| host.as_str()).collect();
    names.join(", ")
}

/// How many of these members have the same cluster id on their disks, or may have.
fn largest_cluster(hosts: Vec<&HostName>, view: &View) -> usize {
    let id = |host| view.held_data(host).map_or(0, |copy| copy.cluster_id);
    let ids: Vec<_> = hosts.into_iter().map(id).collect();
    let size = |id: &u64| ids.iter().filter(|other| [0, *id].contains(other)).count();
    ids.iter().map(size).max().unwrap_or(0)
}

struct Situation<'a> {
    view: &'a View,
    findings: &'a [Finding],
}

impl<'a> Situation<'a> {
    fn has(&self, cause: Cause) -> bool {
        self.findings.iter().any(|finding| finding.cause == cause)
    }

    /// The hosts that have a finding whose cause fits, in the order of their names.
    fn hosts(&self, fits: impl Fn(Cause) -> bool) -> Vec<&'a HostName> {
        let is_of = |host: &HostName| {
            self.findings
                .iter()
                .any(|f| f.host.as_ref() == Some(host) && fits(f.cause))
        };
        self.view.specs.keys().filter(|host| is_of(host)).collect()
    }

    /// The members that are down, and that a start may bring back. A complaint in a log may be from
    /// before a person fixed its cause, unless the service still keeps failing.
    fn startable(&self) -> Vec<&'a HostName> {
        use Cause::{
            BadSetting, Crashes, DangerousSetting, DiskFault, DiskFull, Killed, LowMemory,
            NoPermission, Stopped, UnitFails, WrongOwner,
        };
        let has_given_up = |host: &&HostName| {
            let service = self
                .view
                .installation(host)
                .and_then(|found| found.service());
            service.is_some_and(|service| !service.is_running() && service.problem.is_none())
        };
        let mut hosts = self.hosts(|cause| matches!(cause, Stopped | WrongOwner));
        let complained = self.hosts(|cause| {
            matches!(
                cause,
                BadSetting | Crashes | DiskFault | NoPermission | Killed | LowMemory | UnitFails
            )
        });
        // One of these that fails again would fail the start of the others, too.
        if hosts.is_empty() {
            hosts.extend(complained.into_iter().filter(has_given_up));
        }
        let blocked =
            self.hosts(|cause| matches!(cause, DangerousSetting | DiskFull | Cause::UniqueData));
        // Members that were thrown out by `force-new-cluster` would form a second cluster.
        let is_member =
            |host| self.view.member_list().is_none() || self.view.entry_of(host).is_some();
        hosts.retain(|host| !blocked.contains(host) && is_member(*host));
        hosts
    }

    fn start(&self) -> Option<Remedy> {
        let hosts = self.startable();
        let needs_owner = self
            .hosts(|cause| cause == Cause::WrongOwner)
            .iter()
            .any(|host| hosts.contains(host));
        let first = if needs_owner {
            "gives the data back to etcd's user, and "
        } else {
            ""
        };
        let mut remedy = Remedy::new("start", format!("{first}starts {}", names(&hosts)))
            .with_hosts("only", &hosts);
        remedy
            .arguments
            .extend(needs_owner.then(|| "chown=true".to_owned()));
        (!hosts.is_empty()).then_some(remedy)
    }

    fn certificates(&self) -> Option<Remedy> {
        if self.has(Cause::CertificateExpired) {
            return Some(Remedy::new("rotate-certs", "renews the certificates"));
        }
        let mut remedy = Remedy::new(
            "rotate-certs",
            "gives each member its own certificates again",
        );
        remedy.may_override.push(REPLACE_FILES);
        (self.has_refused_certificate() && self.has_one_ca()).then_some(remedy)
    }

    fn has_refused_certificate(&self) -> bool {
        self.has(Cause::PeerRefused) && !self.view.refused_certificates.is_empty()
    }

    fn has_one_ca(&self) -> bool {
        self.view
            .peer_checks(true)
            .windows(2)
            .all(|pair| pair[0].trusted == pair[1].trusted)
    }

    /// etcd reads its CA file only at its start, so new files alone don't help a member with another CA.
    fn with_other_ca(&self) -> Option<Remedy> {
        let hosts = self.hosts(|cause| cause == Cause::PeerRefused);
        let host = hosts
            .first()
            .filter(|_| self.has_refused_certificate() && !self.has_one_ca())?;
        let effect =
            format!("rebuilds {host} with the cluster's CA, and keeps its old data as a copy");
        let mut remedy = Remedy::new("replace", effect).with_hosts("member", &[host]);
        remedy.may_override.push(REPLACE_FILES);
        Some(remedy)
    }

    fn with_quorum(&self) -> Vec<Remedy> {
        let view = self.view;
        let mut all = Vec::from_iter(self.start().into_iter().chain(self.certificates()));
        // A new member copies the leader's data, and would decide who is right.
        if view.cluster.agreement(&[]) == Agreement::NoMajority {
            return all;
        }
        let moved = self
            .hosts(|cause| cause == Cause::AddressChanged)
            .into_iter();
        let (down, running): (Vec<_>, Vec<_>) =
            moved.partition(|host| view.cluster.status(host).is_none());
        let mut lost = self.hosts(Cause::needs_new_data);
        lost.extend(
            down.iter()
                .filter(|host| !view.specs[**host].former_addresses.is_empty()),
        );
        all.extend(self.replacements(&lost));
        all.extend(self.with_other_ca());
        all.extend(self.corrupt_alarm());
        all.extend(self.space());
        if !running.is_empty() {
            let effect = format!("moves {} to the inventory's peer URL", names(&running));
            all.push(Remedy::new("member-update", effect).with_hosts("member", &running));
        }
        let mut new = self.hosts(|cause| cause == Cause::NotAMember);
        new.retain(|host| view.facts(host).is_some());
        let scale_up = |new: &[&HostName]| {
            (!new.is_empty()).then(|| {
                Remedy::new("scale-up", format!("adds {}", names(new))).with_hosts("new", new)
            })
        };
        all.extend(scale_up(&new));
        // A host that can't be set up must not keep the others out.
        new.retain(|host| !view.hosts_without_etcd().contains(host));
        all.extend(scale_up(&new));
        all.dedup();
        all.extend(
            start_control_plane(view)
                .filter(|_| !self.has(Cause::BehindBackup) && !view.is_empty_cluster()),
        );
        if let Some(backup) = lacked_backup(view) {
            // An empty cluster isn't worth repairing. One with writes may be what someone wanted.
            if view
                .working_copies(view.specs.keys())
                .iter()
                .all(DataCopy::is_blank)
            {
                all.clear();
            }
            all.extend(from_copy(&backup, view).filter(|_| !self.has(Cause::NotMounted)));
        }
        all
    }

    /// The cluster works, but lacks writes that other members have.
    fn with_unique_data(&self) -> Remedies {
        let view = self.view;
        let unique = view.newest_data(self.hosts(|cause| cause == Cause::UniqueData));
        let sources = histories(
            unique
                .into_iter()
                .chain(view.recoverable_directories())
                .chain(lacked_backup(view)),
        );
        let rebuilds = sources.iter().filter_map(|copy| from_copy(copy, view));
        let lost = self.hosts(|cause| cause == Cause::UniqueData || cause.needs_new_data());
        let mut replacements = self.replacements(&lost);
        for remedy in &mut replacements {
            remedy.may_override.push(DISCARD);
        }
        // If too few members would be left to replace the others, the cluster is made anew.
        let working = view.newest_data(view.specs.keys().filter(|host| view.is_in_step(host)));
        replacements.extend(working.first().and_then(|copy| from_copy(copy, view)));
        Remedies {
            candidates: self
                .start()
                .into_iter()
                .chain(self.certificates())
                .collect(),
            choices: rebuilds
                .map(|remedy| vec![remedy])
                .chain([replacements])
                .collect(),
            task: Some(DECIDE.to_owned()),
            ..Remedies::default()
        }
    }

    fn corrupt_alarm(&self) -> Option<Remedy> {
        let why = match self.view.cluster.agreement(&[]) {
            Agreement::Same => "all members have the same data",
            _ if self.view.quorum().voters == 1 => "there is no other member to compare with",
            _ => return None,
        };
        let remedy = Remedy::new("recover-corrupt", format!("clears the alarm: {why}"));
        self.has(Cause::Corrupt).then_some(remedy)
    }

    /// etcd adds no member while another one is down, so all failed members have to leave first.
    fn replacements(&self, lost: &[&HostName]) -> Vec<Remedy> {
        let view = self.view;
        let unfinished = self.hosts(|cause| cause == Cause::UnfinishedJoin);
        let (running, mut failed): (Vec<&HostName>, Vec<_>) = lost.iter().partition(|host| {
            view.cluster.status(host).is_some_and(|s| {
                Some(s.cluster_id) == view.cluster.main_cluster_id() && !view.cluster.has_twin(s)
            })
        });
        failed.retain(|host| listed_member(host, view).is_some());
        failed.extend(&unfinished);
        let mut all = Vec::new();
        // While the failed ones count as voters, stopping one that runs may lose quorum.
        if let Some((first, others)) = lost
            .split_first()
            .filter(|_| running.is_empty() || failed.is_empty())
        {
            let effect = format!(
                "rebuilds {first} from the other members, and keeps its old data as a copy"
            );
            let also = [others, &unfinished].concat();
            all.push(
                Remedy::new("replace", effect)
                    .with_hosts("member", &[first])
                    .with_hosts("also", &also),
            );
        }
        // Also if no member can be added yet, as in the middle of an upgrade.
        if !failed.is_empty() {
            let effect = format!(
                "removes {}, and keeps the old data as a copy; a later run adds the hosts again",
                names(&failed)
            );
            all.push(Remedy::new("scale-down", effect).with_hosts("member", &failed));
        }
        all
    }

    fn space(&self) -> Vec<Remedy> {
        let view = self.view;
        let mut all = Vec::new();
        let is_raised = view.cluster.serving().any(|(host, _)| {
            let wanted = view.specs.get(host).and_then(|spec| spec.quota_bytes);
            wanted
                .zip(view.quota(host))
                .is_some_and(|(wanted, now)| wanted > now)
        });
        if is_raised && self.has(Cause::NearQuota) {
            all.push(Remedy::new(
                "set-quota",
                "gives the members the inventory's larger quota",
            ));
        }
        let has_gaps = view
            .cluster
            .serving()
            .any(|(_, s)| s.db_size_in_use < s.db_size / 4 * 3);
        let is_compacted = view.cluster.serving().all(|(_, status)| {
            let compacted = status.hash.map_or(0, |hash| hash.compact_revision);
            compacted > 0 && status.revision - compacted <= KEPT_REVISIONS
        });
        let is_full_of_keys = self.has(Cause::NearQuota) && is_compacted && !has_gaps;
        if self.has(Cause::Nospace) && !is_full_of_keys {
            let mut remedy = Remedy::new(
                "recover-nospace",
                "drops old revisions, frees their space, and clears the alarm",
            );
            remedy
                .may_override
                .extend((view.quorum().can_lose() == 0).then_some(BRIEF_OUTAGE));
            // No member can be replaced while the alarm is on.
            let mut failed = self.hosts(|cause| {
                cause.needs_new_data() || matches!(cause, Cause::AddressChanged | Cause::NotAMember)
            });
            failed.retain(|host| view.cluster.status(host).is_none());
            all.push(remedy.with_hosts("without", &failed));
        } else if self.has(Cause::NearQuota) && has_gaps {
            all.push(Remedy::new("maintain", "defragments the databases"));
        }
        all
    }

    fn without_quorum(&self) -> Remedies {
        use Cause::{AddressChanged, HostUnreachable, NotAMember, UnfinishedJoin};
        let view = self.view;
        let mut out = Remedies::default();
        out.candidates.extend(self.certificates());
        let needed = quorum(view.quorum().voters);
        let lost = self.hosts(|cause| {
            cause.needs_new_data()
                || matches!(
                    cause,
                    AddressChanged | HostUnreachable | NotAMember | UnfinishedJoin
                )
        });
        let is_voter = |host: &HostName| {
            view.member_list().is_none() || view.entry_of(host).is_some_and(|m| !m.is_learner)
        };
        let elsewhere = view
            .unqueried_voters()
            .filter(|m| view.accepts_peers(m))
            .count();
        let saveable = view
            .specs
            .keys()
            .filter(|host| !lost.contains(host) && is_voter(host));
        let (hosts, kept) = (
            self.startable().into_iter().cloned().collect(),
            Kept::Elected,
        );
        let outvoted = Stake { hosts, kept }.gaps(view);
        out.not_chosen.extend(
            outvoted
                .first()
                .map(|gap| ("start.etcdrb".to_owned(), gap.risk())),
        );
        let can_elect =
            largest_cluster(saveable.collect(), view) + elsewhere >= needed && outvoted.is_empty();
        if view.lacks_voters() || can_elect && !self.has(Cause::UnusedCopy) {
            // Nothing has to be rebuilt: once enough members run, the cluster repairs itself.
            // The kubelet's probes stop a member that waits for too long.
            let is_waiting = |cause| {
                matches!(
                    cause,
                    Cause::WaitsForQuorum | Cause::NoLeader | Cause::Killed
                )
            };
            let mut waiting = self.hosts(is_waiting);
            waiting.retain(|host| !self.startable().contains(host));
            let waiting = waiting.len() + elsewhere;
            let is_enough = waiting + self.startable().len() >= needed && !view.lacks_voters();
            out.candidates.extend(self.start().filter(|_| is_enough));
            // A member whose state is unknown may well be running.
            let down = view
                .cluster
                .members
                .values()
                .filter(|probe| probe.is_down())
                .count();
            let mut installed = view.specs.keys().filter_map(|host| view.installation(host));
            if out.candidates.is_empty()
                && view.quorum().voters < needed + down
                && installed
                    .all(|i| i.unreadable_settings().is_none() && i.container_doubt().is_none())
            {
                let members = if needed == 1 { "member" } else { "members" };
                out.task = Some(format!(
                    "get {needed} {members} running, as shown above: nothing has to be rebuilt"
                ));
            }
            return out;
        }
        // Otherwise the others couldn't join the survivor.
        if !self.has(Cause::CutOff) {
            rebuild(view, &mut out);
        }
        if let Some(start) = self.start().filter(|_| can_elect) {
            let why =
                "the members lack writes of that copy; run it if you have restored them on purpose";
            out.not_chosen.push((start.runbook.clone(), why.to_owned()));
            out.choices.push(vec![start]);
        }
        out
    }
}
