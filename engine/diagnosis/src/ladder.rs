//! Chooses the next run by the members' states: a person's task, a start, a replacement, or a rebuild.
//!
//! If a replacement is refused, `repair` doesn't remove the member instead, because its host would
//! meet the same obstacle when it joins again. It only removes a member by itself if quorum needs
//! that, or if the member's join never finished.

use runbook_model::advice::{ControlPlane, Job};
use runbook_model::agreement::Agreement;
use runbook_model::data::copies::newest_data;
use runbook_model::data::loss::working_copies;
use runbook_model::data::search::is_routine_look;
use runbook_model::data::{CopyState, DataCopy, Kept, Stake, found};
use runbook_model::guard::listed_member;
use runbook_model::host::HostName;
use runbook_model::installation::Platform;
use runbook_model::installation::missing::hosts_without_etcd;
use runbook_model::pod::START_TIME_S;
use runbook_model::quorum::quorum;
use runbook_model::restored_alone::is_scattered;
use runbook_model::skipped_writes::skipped_writes;
use runbook_model::view::View;

use crate::by_hand::start_control_plane;
use crate::cluster::{backup_ahead_of_disks, lacked_backup, last_good_backup};
use crate::last_error::LastError;
use crate::rebuild::{
    DECIDE, DISCARD, between_hashes, from_copy, histories, rebuild, rival, separate,
};
use crate::remedy::{Doubt, Remedies, Remedy, names, owned};
use crate::situation::{MemberState, Situation};
use crate::unjoined::unjoined_task;
use crate::{Cause, Finding};

/// `tried` has the runs that have just failed, or have changed nothing. None of them is repeated.
pub fn remedies(view: &View, findings: &[Finding], tried: &[Remedy]) -> Remedies {
    let situation = Situation { view, findings, tried };
    if prevent_any_run(findings) {
        return Remedies::default();
    }
    let mut out = by_state(&situation);
    situation.ask_about_dead_hosts(&mut out);
    situation.mention_missing_hosts(&mut out);
    out.leave_removal_to_operator();
    if view.specs.keys().any(|host| situation.is_blocked(host)) {
        out.put_off_rebuilds();
    }
    for all in out.choices.iter_mut().chain([&mut out.candidates]) {
        *all = all.drain(..).flat_map(|remedy| remedy.or_without_missing(view)).collect();
        all.retain(|remedy| !tried.iter().any(|earlier| earlier.job == remedy.job));
    }
    out.choices.retain(|choice| !choice.is_empty());
    out.with_discard.take_if(|remedy| tried.iter().any(|earlier| earlier.job == remedy.job));
    out
}

/// A run would wait in vain for a pod, perhaps after its point of no return.
pub fn prevent_any_run(findings: &[Finding]) -> bool {
    let causes = [Cause::Locked, Cause::KubeletStopped, Cause::StartedByHand, Cause::ListedTwice];
    findings.iter().any(|found| causes.contains(&found.cause))
}

fn by_state(situation: &Situation<'_>) -> Remedies {
    let view = situation.view;
    // The cluster may well be healthy.
    if view.is_out_of_reach() {
        return Remedies::default();
    }
    if let Some(remedies) = situation.stateful_set_task() {
        return remedies;
    }
    if let Some(other) = &view.other_cluster {
        // The host may be a member after all. Only an operator who names a snapshot wants it alone.
        if !other.is_proven() && !view.has_named_backup() {
            return Remedies::default();
        }
        return separate(view);
    }
    if let Some(task) = unjoined_task(view) {
        return Remedies { task: Some(task), ..Remedies::default() };
    }
    // A database that is ahead of the leader's log has writes that a replacement wouldn't get.
    let skips_writes = |host| skipped_writes(view, host).is_some();
    let has_lost_entries =
        view.specs.keys().any(skips_writes) && !situation.has(Cause::DataDiffers);
    let needs_rebuild = is_scattered(view) || situation.has(Cause::UnusedCopy) || has_lost_entries;
    if needs_rebuild && view.quorum().holds() {
        let mut out = Remedies::default();
        rebuild(view, &mut out);
        return out;
    }
    if view.cluster.has_separate_clusters() {
        let task = format!(
            "if these clusters are meant to be separate, repair each with only its own hosts; otherwise {DECIDE}"
        );
        return Remedies { task: Some(task), ..situation.with_unique_data() };
    }
    if situation.has(Cause::UniqueData) {
        return situation.with_unique_data();
    }
    if view.quorum().holds() {
        let offered = found::judged(view).into_iter().filter(|(found, state)| {
            state.is_unused()
                && found.is_trusted_directory()
                && !is_routine_look(view, found.copy.data.time_s)
        });
        let unused = histories(offered.map(|(found, _)| found.copy.data));
        let recoveries = unused.iter().filter_map(|copy| Some(vec![from_copy(copy, view)?]));
        let mut out = Remedies {
            candidates: situation.with_quorum(),
            choices: between_hashes(view).into_iter().chain(recoveries).collect(),
            ..Remedies::default()
        };
        out.choices.extend(situation.space_despite_unseen_members().map(|run| vec![run]));
        if view.is_empty_cluster() {
            let sources = histories(unused.into_iter().chain(lacked_backup(view)));
            out.rival = rival(&sources, view);
        }
        if view.has_working_quorum() == Some(true) {
            situation.offer_replacement(&mut out);
        }
        if out.rival.is_some() {
            let restores =
                out.candidates.extract_if(.., |remedy| matches!(remedy.job, Job::Restore { .. }));
            out.choices.extend(restores.map(|remedy| vec![remedy]));
        }
        return out;
    }
    situation.without_quorum()
}

/// How many of these members have the same cluster id on their disks, or may have.
fn largest_cluster(hosts: Vec<&HostName>, view: &View) -> usize {
    let id = |host| view.held_data(host).map_or(0, |copy| copy.cluster_id);
    let ids: Vec<_> = hosts.into_iter().map(id).collect();
    let size = |id: &u64| ids.iter().filter(|other| [0, *id].contains(other)).count();
    ids.iter().map(size).max().unwrap_or(0)
}

impl<'a> Situation<'a> {
    /// Members that were thrown out by `force-new-cluster` would form a second cluster.
    fn startable(&self) -> Vec<&'a HostName> {
        let mut hosts = self.in_state(MemberState::Stopped);
        hosts
            .retain(|host| self.view.member_list().is_none() || self.view.entry_of(host).is_some());
        hosts.retain(|host| !self.may_be_removed(host));
        // A member that fails again would fail the start of the others, too.
        let mut sound = self.hosts(|cause| matches!(cause, Cause::Stopped | Cause::WrongOwner));
        sound.retain(|host| hosts.contains(host));
        let running = [MemberState::Serves, MemberState::Waits].map(|s| self.in_state(s).len());
        let is_enough =
            sound.len() + running.iter().sum::<usize>() >= quorum(self.view.quorum().voters);
        if is_enough && !sound.is_empty() { sound } else { hosts }
    }

    /// A removal is permanent, so only a member list can show that such an error is outdated.
    fn may_be_removed(&self, host: &HostName) -> bool {
        let error = LastError::from_log(&self.view.specs[host], self.view);
        self.view.member_list().is_none()
            && error.is_some_and(|error| error.complaint.cause == Cause::Removed)
    }

    fn start(&self) -> Option<Remedy> {
        let hosts = self.startable();
        let needs_owner =
            self.hosts(|cause| cause == Cause::WrongOwner).iter().any(|host| hosts.contains(host));
        let first = if needs_owner { "gives the data back to etcd's user, and " } else { "" };
        let job = Job::Start {
            only: owned(&hosts),
            chown: needs_owner,
            enable: false,
            patience_s: self.view.platform().is_orchestrated().then_some(START_TIME_S),
            control_plane: ControlPlane::default(),
        };
        let remedy = Remedy::new(job, format!("{first}starts {}", names(&hosts)));
        (!hosts.is_empty()).then_some(remedy)
    }

    fn enable(&self) -> Option<Remedy> {
        let hosts = self.hosts(|cause| cause == Cause::LeftDisabled);
        let job = Job::Start {
            only: owned(&hosts),
            chown: false,
            enable: true,
            patience_s: None,
            control_plane: ControlPlane::default(),
        };
        let remedy = Remedy::new(job, format!("lets etcd start at boot on {}", names(&hosts)));
        (!hosts.is_empty()).then_some(remedy)
    }

    fn with_quorum(&self) -> Vec<Remedy> {
        let view = self.view;
        let first = [self.read_pvcs(), self.start(), self.enable()].into_iter().flatten();
        let mut all: Vec<_> = first.chain(self.certificates()).collect();
        // A new member copies the leader's data, and would decide who is right.
        if view.cluster.agreement(&[]) == Agreement::NoMajority {
            return all;
        }
        let moved = self.hosts(|cause| cause == Cause::AddressChanged).into_iter();
        let (down, running): (Vec<_>, Vec<_>) =
            moved.partition(|host| view.cluster.status(host).is_none());
        let mut lost = self.in_state(MemberState::Lost);
        lost.extend(down.iter().filter(|host| !view.specs[**host].former_addresses.is_empty()));
        all.extend(self.replacements(&lost));
        all.extend(self.with_other_ca());
        all.extend(self.corrupt_alarm());
        all.extend(self.space());
        if !running.is_empty() {
            let effect = format!("moves {} to the configured peer URL", names(&running));
            let members = owned(&running);
            all.push(Remedy::new(Job::MemberUpdate { members }, effect));
        }
        let mut new = self.hosts(|cause| cause == Cause::NotAMember);
        new.retain(|host| {
            view.facts(host).is_some()
                && !self.is_blocked(host)
                && !view.platform().is_orchestrated()
        });
        all.extend(self.scale_up(&new));
        // A host that can't be set up must not keep the others out.
        new.retain(|host| !hosts_without_etcd(view).contains(host));
        all.extend(self.scale_up(&new));
        all.dedup();
        all.extend(self.new_vote());
        all.extend(
            start_control_plane(view)
                .filter(|_| lacked_backup(view).is_none() && !view.is_empty_cluster()),
        );
        if let Some(backup) = lacked_backup(view) {
            // An empty cluster isn't worth repairing. One with writes may be what someone wanted.
            if working_copies(view, view.specs.keys()).iter().all(DataCopy::is_blank) {
                all = self.read_pvcs().into_iter().collect();
            }
            // API servers fill an empty cluster at once. New members would only copy that data.
            let changes_members = |remedy: &Remedy| {
                matches!(
                    remedy.job,
                    Job::Replace { .. } | Job::ScaleUp { .. } | Job::ScaleDown { .. }
                )
            };
            let at = all.iter().position(changes_members).unwrap_or(all.len());
            if !self.has(Cause::NotMounted) {
                all.splice(at..at, from_copy(&backup, view));
            }
        } else if let Some(backup) = last_good_backup(view) {
            all.extend(from_copy(&backup, view).filter(|_| !self.has(Cause::NotMounted)));
        }
        all
    }

    /// A run that removes a member sets its data aside, which tells a former member from a new host.
    fn scale_up(&self, new: &[&HostName]) -> Option<Remedy> {
        if new.is_empty() {
            return None;
        }
        let mut former = new.to_vec();
        former.retain(|host| self.view.data_dir(host).is_some_and(|dir| !dir.aside.is_empty()));
        let mut remedy =
            Remedy::new(Job::ScaleUp { new: owned(new) }, format!("adds {}", names(new)));
        remedy.doubt = (!former.is_empty()).then(|| Doubt::MayHaveLeft(names(&former)));
        Some(remedy)
    }

    /// etcd can't promote a member that it lists as a voter, so the member has to join again. One run
    /// replaces one member, and the others keep serving their clients.
    fn new_vote(&self) -> Option<Remedy> {
        let host = *self.hosts(|cause| cause == Cause::NoVote).first()?;
        let effect =
            format!("adds {host} again as a member that votes, and keeps its old data as a copy");
        Some(Remedy::replace(host, &[], effect))
    }

    /// The cluster works, but lacks writes that other members have.
    fn with_unique_data(&self) -> Remedies {
        let view = self.view;
        let unique = newest_data(view, self.hosts(|cause| cause == Cause::UniqueData));
        let sources = histories(
            unique
                .into_iter()
                .chain(found::in_state(view, CopyState::is_recoverable))
                .chain(lacked_backup(view)),
        );
        let rebuilds = sources.iter().filter_map(|copy| from_copy(copy, view));
        let lost = self.hosts(|cause| cause == Cause::UniqueData || cause.needs_new_data());
        let mut replacements = self.replacements(&lost);
        for remedy in &mut replacements {
            remedy.may_override.push(DISCARD);
        }
        // If too few members would be left to replace the others, the cluster is made anew.
        let working = newest_data(view, view.specs.keys().filter(|host| view.is_in_step(host)));
        replacements.extend(working.first().and_then(|copy| from_copy(copy, view)));
        Remedies {
            candidates: self.start().into_iter().chain(self.certificates()).collect(),
            choices: rebuilds.map(|remedy| vec![remedy]).chain([replacements]).collect(),
            task: Some(DECIDE.to_owned()),
            ..Remedies::default()
        }
    }

    /// etcd adds no member while another one is down, so all failed members have to leave first.
    pub(crate) fn replacements(&self, lost: &[&HostName]) -> Vec<Remedy> {
        let view = self.view;
        if lost.iter().any(|host| self.is_blocked(host)) {
            return Vec::new();
        }
        match view.platform() {
            Platform::Pod => return self.replace_pods(lost).into_iter().collect(),
            Platform::Host | Platform::Container => {}
        }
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
        if let Some((first, others)) =
            lost.split_first().filter(|_| running.is_empty() || failed.is_empty())
        {
            let effect = format!(
                "rebuilds {first} from the other members, and keeps its old data as a copy"
            );
            let also = [others, &unfinished].concat();
            all.push(Remedy::replace(first, &also, effect));
        }
        // If no member can be replaced yet, as in the middle of an upgrade, a person may want this.
        if !failed.is_empty() {
            let effect = format!(
                "removes {}, and keeps the old data as a copy; the cluster is smaller until a later run adds the hosts again",
                names(&failed)
            );
            let members = owned(&failed);
            all.push(Remedy::new(Job::ScaleDown { members }, effect));
        }
        all
    }

    /// Whether enough voters still have their data and their address to elect a leader.
    fn can_elect(&self, elsewhere: usize) -> bool {
        use Cause::{AddressChanged, HostUnreachable, NotAMember, UnfinishedJoin};
        let view = self.view;
        let mut lost = self.in_state(MemberState::Lost);
        lost.extend(self.hosts(|cause| {
            matches!(cause, AddressChanged | HostUnreachable | NotAMember | UnfinishedJoin)
        }));
        let is_voter = |host: &HostName| {
            view.member_list().is_none()
                || view.entry_of(host).is_some_and(|m| view.votes.is_voter(m))
        };
        let left = view.specs.keys().filter(|host| !lost.contains(host) && is_voter(host));
        largest_cluster(left.collect(), view) + elsewhere >= quorum(view.quorum().voters)
    }

    /// Whether a voter serves reads, so that members which couldn't be queried must be alive.
    fn has_unseen_quorum(&self) -> bool {
        let view = self.view;
        let mut voters = view.cluster.serving().filter(|(_, status)| view.votes.has_vote(status));
        !view.quorum().is_lost()
            && voters.any(|(host, _)| view.is_in_step(host) && !view.is_stalled(host))
    }

    fn without_quorum(&self) -> Remedies {
        let view = self.view;
        let mut out = Remedies::default();
        out.candidates.extend(self.certificates());
        let elsewhere = self.listening_elsewhere();
        let hosts = self.startable().into_iter().cloned().collect();
        let kept = Kept::Elected;
        let outvoted = Stake { hosts, kept }.gaps(view);
        out.not_chosen.extend(outvoted.first().map(|gap| ("start.etcdrb".to_owned(), gap.risk())));
        let can_elect = self.can_elect(elsewhere)
            && outvoted.is_empty()
            && self.can_restart_pods(&self.startable());
        let mut removed = self.in_state(MemberState::Stopped);
        removed.retain(|host| self.may_be_removed(host));
        if !removed.is_empty() {
            out.task = Some(format!(
                "add the other members to `-i`: etcd has logged that {} was removed from the cluster",
                names(&removed)
            ));
        }
        if view.lacks_voters() || !removed.is_empty() {
            return out;
        }
        if self.has_unseen_quorum() {
            out.candidates.extend(self.start());
            return out;
        }
        if can_elect && !self.has(Cause::UnusedCopy) {
            match backup_ahead_of_disks(view).zip(self.start()) {
                Some((backup, start)) => self.restore_or_start(&backup, start, &mut out),
                None => self.revive(elsewhere, &mut out),
            }
            return out;
        }
        out.candidates.extend(self.read_pvcs());
        // Otherwise the others couldn't join the survivor.
        if !self.has(Cause::CutOff) {
            rebuild(view, &mut out);
            self.add_other_sources(&mut out);
        }
        if can_elect && let Some(mut start) = self.start() {
            start.leaves_behind = Some("the other data directory".to_owned());
            let why =
                "the members lack writes of that copy; run it if you have restored them on purpose";
            out.not_chosen.push((start.job.runbook().to_owned(), why.to_owned()));
            out.choices.push(vec![start]);
        }
        out
    }

    /// How many voters outside the inventory have an open peer port. None count if the port of a stopped
    /// member is open, too: a proxy answers there, whoever runs behind it.
    fn listening_elsewhere(&self) -> usize {
        let view = self.view;
        let mut stopped = self.startable().into_iter().filter_map(|host| view.entry_of(host));
        if stopped.any(|member| view.accepts_peers(member)) {
            return 0;
        }
        view.unqueried_voters().filter(|member| view.accepts_peers(member)).count()
    }

    /// Clients write as soon as the members serve, and a restore would then lose those writes.
    fn restore_or_start(&self, backup: &DataCopy<'_>, mut start: Remedy, out: &mut Remedies) {
        start.leaves_behind = Some(backup.source.to_string());
        let restore = from_copy(backup, self.view);
        out.choices.extend(restore.into_iter().chain([start]).map(|remedy| vec![remedy]));
        out.task = Some(format!(
            "{} has writes that the members' disks lack: restore it, unless you have reset the disks on purpose",
            backup.source
        ));
    }

    /// Once enough members run, the cluster should repair itself. If it doesn't, a person may rebuild it.
    fn revive(&self, elsewhere: usize, out: &mut Remedies) {
        let needed = quorum(self.view.quorum().voters);
        let mut killed = self.in_state(MemberState::Blocked);
        killed.retain(|host| self.is_only_killed(host));
        let coming = self.startable().len() + killed.len();
        let is_enough = self.in_state(MemberState::Waits).len() + coming + elsewhere >= needed;
        out.candidates.extend(self.start().filter(|_| is_enough));
        if !self.in_state(MemberState::Fails).is_empty() {
            out.candidates.extend(self.read_pvcs());
        }
        if out.candidates.is_empty() && self.unexplained().len() + coming >= needed {
            self.offer_rebuild(out);
        }
    }

    /// A copy that looks sound may be the very reason why etcd fails.
    fn add_other_sources(&self, out: &mut Remedies) {
        if !self.tried.iter().any(Remedy::is_rebuild)
            || !out.candidates.iter().any(Remedy::is_rebuild)
        {
            return;
        }
        let view = self.view;
        let copies = newest_data(view, view.specs.keys()).into_iter().chain(view.backup_copies());
        for remedy in
            copies.filter(|copy| !copy.is_blank()).filter_map(|copy| from_copy(&copy, view))
        {
            if out
                .choices
                .iter()
                .flatten()
                .chain(&out.candidates)
                .all(|known| known.job != remedy.job)
            {
                out.choices.push(vec![remedy]);
            }
        }
    }
}

impl Remedies {
    /// After a run has failed, the operator decides whether another one follows.
    pub fn leave_to_operator(&mut self) {
        let candidates = std::mem::take(&mut self.candidates);
        if !candidates.is_empty() {
            self.choices.insert(0, candidates);
        }
        self.with_discard = None;
    }

    /// Whatever keeps a member from being replaced would also keep its host from joining again. So a
    /// removal is only a candidate where no replacement is: if quorum needs it, or a join never ended.
    fn leave_removal_to_operator(&mut self) {
        let mut candidates = self.candidates.iter();
        if !candidates.any(|remedy| matches!(remedy.job, Job::Replace { .. })) {
            return;
        }
        let removals: Vec<_> = self
            .candidates
            .extract_if(.., |remedy| matches!(remedy.job, Job::ScaleDown { .. }))
            .collect();
        if self.choices.is_empty() && !removals.is_empty() {
            self.choices.push(removals);
        }
    }

    /// A rebuild starts every member, so a blocked member would fail it. If a rebuild is a choice,
    /// all choices wait: the other ones would discard the data that the rebuild keeps.
    fn put_off_rebuilds(&mut self) {
        let mut all = self.candidates.iter().chain(self.choices.iter().flatten());
        let Some(rebuild) = all.find(|remedy| remedy.is_rebuild()) else {
            return;
        };
        let why = "a member couldn't start until its manual task is done";
        self.not_chosen.push((rebuild.job.runbook().to_owned(), why.to_owned()));
        self.candidates.retain(|remedy| !remedy.is_rebuild());
        if self.choices.iter().flatten().any(Remedy::is_rebuild) {
            (self.choices, self.task, self.with_discard) = (Vec::new(), None, None);
        }
    }

    pub(crate) fn offer_in_doubt(
        &mut self,
        choices: impl IntoIterator<Item = Vec<Remedy>>,
        doubt: Doubt,
    ) {
        if self.choices.is_empty() {
            self.choices.extend(choices.into_iter().filter(|choice| !choice.is_empty()));
            self.doubt = (!self.choices.is_empty()).then_some(doubt);
        }
    }
}
