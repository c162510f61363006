//! Tracks which observed values the lines so far may have changed.
//!
//! The plan reads keys, settings, the output of commands and members' fields before the run. Below a
//! line that changes such a value, authors expect the new one, and the old one would give a wrong
//! result without any error. So a line sees what the lines above it have done, or the plan is refused.
//!
//! The actions' footprints say what they may change. Where the prediction follows a value, such as a
//! member's version, the value is only outdated while the prediction differs from what was observed.

#![deny(clippy::wildcard_enum_match_arm)]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use runbook_dsl::span::Span;
use runbook_model::action::{Action, DataDirChange, LocalUse, Resource, SystemChange};
use runbook_model::change::ClusterChange;
use runbook_model::condition::{HostValue, Reading};
use runbook_model::host::HostName;
use runbook_model::keys::KeyName;
use runbook_model::program::etcdctl;
use runbook_model::view::View;

use crate::{member, select};

const QUOTA_FLAG: &str = "quota-backend-bytes";

/// Something that a runbook can read. None stands for all of a kind.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Field(HostName, Field),
    Setting(HostName, Option<String>),
    Key(Option<KeyName>),
    /// What shell commands print on a host, and whether they succeed.
    Commands(Option<HostName>),
    /// Which voter leads.
    Leader,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Field {
    Size,
    SizeInUse,
    RaftIndex,
    Quota,
    Version,
    /// Whether the member is a voter, a learner or unreachable.
    Role,
    Alarm,
    /// The facts that a reboot may change, such as the kernel.
    Boot,
}

const OF_DATA: [Field; 4] = [Field::Size, Field::SizeInUse, Field::RaftIndex, Field::Alarm];
const OF_PROCESS: [Field; 3] = [Field::Quota, Field::Version, Field::Role];

impl Subject {
    /// A change of any of these outdates the reading.
    pub(crate) fn behind(reading: &Reading) -> Vec<Self> {
        let (host, value) = match reading {
            Reading::Key(key) => return vec![Self::Key(Some(key.clone())), Self::Key(None)],
            Reading::OfHost { host, value } => (host, value),
        };
        let field = |field| vec![Self::Field(host.clone(), field)];
        let setting = |flag: &str| {
            let flags = [Some(flag.to_owned()), None];
            flags.map(|flag| Self::Setting(host.clone(), flag)).to_vec()
        };
        match value {
            HostValue::DbSize => field(Field::Size),
            HostValue::DbSizeInUse => field(Field::SizeInUse),
            HostValue::RaftIndex => field(Field::RaftIndex),
            HostValue::Quota => field(Field::Quota),
            HostValue::Version => field(Field::Version),
            HostValue::Alarm => field(Field::Alarm),
            HostValue::Role => [field(Field::Role), vec![Self::Leader]].concat(),
            HostValue::OsVersion | HostValue::Kernel | HostValue::Cores | HostValue::Memory => {
                field(Field::Boot)
            }
            HostValue::Os | HostValue::Arch => Vec::new(),
            HostValue::Setting(flag) => setting(flag),
            HostValue::Output(_) => Self::behind_commands(host),
        }
    }

    pub(crate) fn behind_commands(host: &HostName) -> Vec<Self> {
        vec![Self::Commands(Some(host.clone())), Self::Commands(None)]
    }

    fn fields<'a>(hosts: impl IntoIterator<Item = &'a HostName>, fields: &[Field]) -> Vec<Self> {
        let of_host = |host: &'a HostName| fields.iter().map(|f| Self::Field(host.clone(), *f));
        hosts.into_iter().flat_map(of_host).collect()
    }

    fn whole_member(host: &HostName) -> Vec<Self> {
        let mut all = Self::fields([host], &[OF_DATA.as_slice(), &OF_PROCESS].concat());
        all.push(Self::Setting(host.clone(), None));
        all
    }
}

/// The line that may change a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cause {
    /// The author's line: a verb, or the line that calls shipped code.
    pub(crate) line: Span,
    /// The number of its step; 0 outside of steps.
    pub(crate) step: usize,
    /// Whether the prediction has the new value.
    is_predicted: bool,
    /// Whether it only counts because it is a shell command without `leaves etcd`.
    pub(crate) lacks_promise: bool,
}

impl Cause {
    pub(crate) const fn new(line: Span, step: usize) -> Self {
        Self { line, step, is_predicted: false, lacks_promise: false }
    }
}

/// What the author has said about a shell command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CommandReach {
    /// It is part of a built-in verb or of a shipped runbook, and only changes its host.
    Host,
    LeavesEtcd,
    Anything,
}

/// An action that may change something, after it was applied to the prediction.
pub(crate) struct PlannedChange<'a> {
    pub(crate) host: &'a HostName,
    pub(crate) action: &'a Action,
    pub(crate) reach: CommandReach,
    /// Whether the prediction follows what it does to a member's settings.
    pub(crate) edits_settings: bool,
    pub(crate) cause: Cause,
}

type Causes = Arc<BTreeMap<Subject, Cause>>;

#[derive(Clone, Default)]
pub(crate) struct Outdated {
    causes: Causes,
    /// Lets, targets and arguments have the value of the place where they are written, wherever they
    /// are used. These are the causes above each such place, in the order of planning.
    places: Vec<(Span, Causes)>,
    /// The hosts whose etcd may have another version or other settings at its next start.
    changed_on_disk: BTreeSet<HostName>,
    /// The number of the step that is being planned, and its current line.
    pub(crate) position: (usize, Span),
}

impl Outdated {
    /// Whether no line so far has changed anything.
    pub(crate) fn is_empty(&self) -> bool {
        self.causes.is_empty()
    }

    /// Fixes the values that are written at `place` to what the lines so far have left.
    pub(crate) fn pass(&mut self, place: Span) {
        self.places.push((place, self.causes.clone()));
    }

    /// Why a value that is read at `place` may be outdated. None means the current line.
    pub(crate) fn cause(
        &self,
        subjects: &[Subject],
        place: Option<Span>,
        reads_prediction: bool,
    ) -> Option<Cause> {
        let (step, line) = self.position;
        let place = place.unwrap_or(line);
        let mut places = self.places.iter().rev();
        let passed = places.find(|(outer, _)| {
            outer.source == place.source && outer.start <= place.start && place.end <= outer.end
        });
        let causes = passed.map_or(&self.causes, |(_, causes)| causes);

        // A step is planned host by host, so the earlier hosts have passed this line and later ones.
        let is_above = |cause: &&Cause| {
            let is_earlier = cause.line.source != place.source || cause.line.end <= place.start;
            cause.step != step || (is_earlier && cause.line != line)
        };
        let found = subjects.iter().filter_map(|subject| causes.get(subject));
        let mut found = found.filter(is_above).copied();
        found.find(|cause| !(cause.is_predicted && reads_prediction))
    }

    /// The line that has changed anything first.
    pub(crate) fn first_cause(&self) -> Option<Cause> {
        self.causes.values().min_by_key(|cause| cause.step).copied()
    }

    /// For changes whose results the prediction doesn't have.
    pub(crate) fn add(&mut self, subjects: impl IntoIterator<Item = Subject>, cause: Cause) {
        for subject in subjects {
            if self.causes.get(&subject).is_none_or(|old| old.is_predicted) {
                Arc::make_mut(&mut self.causes).insert(subject, cause);
            }
        }
    }

    /// Returns everything that the action may change, also for a moment.
    pub(crate) fn note(
        &mut self,
        change: &PlannedChange<'_>,
        observed: &View,
        predicted: &View,
    ) -> Vec<Subject> {
        let host = change.host;
        let spec = predicted.specs.get(host);
        let mut changed = Vec::new();
        let mut is_restart = false;
        let mut is_of_cluster = false;
        for resource in change.action.resources() {
            changed.extend(unpredicted(change, resource, observed));
            if changes_next_start(change, resource, predicted) {
                self.changed_on_disk.insert(host.clone());
            }
            is_of_cluster |= matches!(resource, Resource::Cluster(_));
            is_restart |= matches!(resource, Resource::System(SystemChange::Reboot))
                || matches!(resource, Resource::Service { name, .. } if spec.is_some_and(|s| s.unit == name));
        }

        if is_restart {
            changed.push(Subject::Commands(None));
            let is_new = observed.cluster.status(host).is_none();
            if is_new && predicted.cluster.status(host).is_none() {
                changed.extend(Subject::whole_member(host));
            } else if self.changed_on_disk.contains(host) {
                changed.extend(Subject::fields([host], &[Field::Version, Field::Quota]));
                changed.push(Subject::Setting(host.clone(), None));
            }
        }
        self.add(changed.iter().cloned(), change.cause);
        if change.reach == CommandReach::Anything {
            let of_members = within_reach_of(host, observed);
            let cause = Cause { lacks_promise: true, ..change.cause };
            self.add(of_members.iter().cloned(), cause);
            changed.extend(of_members);
        }

        if is_restart || is_of_cluster {
            self.compare(observed, predicted, change.cause);
            changed.push(Subject::Leader);
        }
        if is_restart {
            self.compare_settings(host, observed, predicted, change.cause);
            changed.extend(Subject::whole_member(host));
        } else if is_of_cluster {
            let fields = [Field::Role, Field::Alarm];
            changed.extend(Subject::fields(observed.specs.keys(), &fields));
        }
        changed
    }

    fn compare(&mut self, observed: &View, predicted: &View, cause: Cause) {
        let hosts: Vec<_> = observed.specs.keys().cloned().collect();
        for host in &hosts {
            let differs = |value: HostValue| {
                value.read(host, observed).ok() != value.read(host, predicted).ok()
            };
            let is_learner = |view: &View| view.cluster.status(host).map(|s| s.is_learner);
            let has_other_role = is_learner(observed) != is_learner(predicted);
            let responds = |view: &View| view.cluster.status(host).is_some();
            let has_started_or_stopped = responds(observed) != responds(predicted);
            for (field, is_other) in [
                (Field::Version, differs(HostValue::Version)),
                (Field::Alarm, differs(HostValue::Alarm)),
                (Field::Role, has_other_role),
                (Field::Quota, has_started_or_stopped),
                (Field::Size, has_started_or_stopped),
                (Field::SizeInUse, has_started_or_stopped),
                (Field::RaftIndex, has_started_or_stopped),
            ] {
                self.set_predicted(Subject::Field(host.clone(), field), is_other, cause);
            }
        }
        // The prediction only guesses who wins an election.
        if select::leader(&hosts, observed) != select::leader(&hosts, predicted) {
            self.add([Subject::Leader], cause);
        }
    }

    fn compare_settings(
        &mut self,
        host: &HostName,
        observed: &View,
        predicted: &View,
        cause: Cause,
    ) {
        let mut flags = BTreeSet::new();
        for view in [observed, predicted] {
            let processes = view.facts(host).map(|facts| &facts.etcd_processes);
            let settings = processes.into_iter().flatten().flat_map(|p| p.settings.iter());
            flags.extend(settings.map(|(flag, _)| flag.trim_start_matches("experimental-")));
        }
        for flag in flags {
            let read = |view| HostValue::Setting(flag.to_owned()).read(host, view).ok();
            let is_other = read(observed) != read(predicted);
            let subject = Subject::Setting(host.clone(), Some(flag.to_owned()));
            self.set_predicted(subject, is_other, cause);
            if is_other && flag == QUOTA_FLAG {
                self.add([Subject::Field(host.clone(), Field::Quota)], cause);
            }
        }
    }

    /// A member that is stopped and started again has its old values.
    fn set_predicted(&mut self, subject: Subject, is_other: bool, cause: Cause) {
        match (self.causes.get(&subject), is_other) {
            (None, true) => {
                let is_predicted = true;
                let cause = Cause { is_predicted, ..cause };
                Arc::make_mut(&mut self.causes).insert(subject, cause);
            }
            (Some(old), false) if old.is_predicted => {
                Arc::make_mut(&mut self.causes).remove(&subject);
            }
            (None, false) | (Some(_), _) => {}
        }
    }
}

/// What a change of this resource does to the values that the prediction doesn't follow.
fn unpredicted(change: &PlannedChange<'_>, resource: Resource<'_>, view: &View) -> Vec<Subject> {
    let host = change.host;
    let on_host = vec![Subject::Commands(Some(host.clone()))];
    let in_cluster = |fields: &[Field]| {
        let mut all = Subject::fields(view.specs.keys(), fields);
        all.push(Subject::Commands(None));
        all
    };
    match resource {
        Resource::Scratch { .. } | Resource::LocalFile { usage: LocalUse::ReadBackup, .. } => {
            Vec::new()
        }
        Resource::LocalFile { .. } => vec![Subject::Commands(Some(HostName::here()))],
        Resource::System(SystemChange::Reboot) => {
            [on_host, Subject::fields([host], &[Field::Boot])].concat()
        }
        Resource::File { .. }
        | Resource::Service { .. }
        | Resource::System(_)
        | Resource::DataDir { change: DataDirChange::MovedTo(_), .. } => on_host,
        Resource::DataDir { change: DataDirChange::Archived, .. } => {
            [on_host, Subject::fields([host], &OF_DATA)].concat()
        }
        Resource::DataDir { .. } => [in_cluster(&OF_DATA), vec![Subject::Key(None)]].concat(),
        Resource::Cluster(ClusterChange::Defragment { member, .. }) => {
            let sizes = Subject::fields([member], &[Field::Size, Field::SizeInUse]);
            [in_cluster(&[]), sizes].concat()
        }
        Resource::Cluster(ClusterChange::Compact { .. }) => {
            in_cluster(&[Field::SizeInUse, Field::RaftIndex])
        }
        Resource::Cluster(_) | Resource::Auth(_) => in_cluster(&[Field::RaftIndex]),
        Resource::Keys { restore, .. } => {
            let mut all = match restore.put {
                // One key counts for as little as the clients' writes during the run.
                Some(_) => in_cluster(&[Field::RaftIndex]),
                None => in_cluster(&[Field::RaftIndex, Field::Size, Field::SizeInUse]),
            };
            all.extend(restore.keys.iter().map(|k| Subject::Key(Some(k.key.clone()))));
            all
        }
        Resource::Unknown if change.reach == CommandReach::Host => on_host,
        Resource::Unknown => of_shell_command(change, view),
    }
}

/// Any command may make a client write. Only one that calls `etcdctl` is taken to maintain the cluster.
fn of_shell_command(change: &PlannedChange<'_>, view: &View) -> Vec<Subject> {
    let mut all = vec![Subject::Commands(None), Subject::Key(None)];
    let calls_etcdctl = matches!(change.action, Action::Shell { script, env, .. }
        if script.contains(etcdctl::COMMAND) || etcdctl::endpoint(env).is_some());
    if calls_etcdctl {
        all.extend(Subject::fields(view.specs.keys(), &OF_DATA));
        all.push(Subject::Leader);
    }
    all
}

/// What else a shell command may change, unless its author says that it leaves etcd alone. From a
/// host without a member, a tool such as Ansible may work on any of them.
fn within_reach_of(host: &HostName, view: &View) -> Vec<Subject> {
    let mut all = Vec::new();
    let is_member = view.specs.contains_key(host);
    let members = view.specs.keys();
    for member in members.filter(|member| !is_member || *member == host) {
        all.extend(Subject::whole_member(member));
        let is_follower = view.cluster.status(member).map(|s| s.role()) == Some(Some("follower"));
        if !is_follower {
            all.push(Subject::Leader);
        }
    }
    all
}

/// Whether etcd may start with another version or other settings than the prediction has.
fn changes_next_start(change: &PlannedChange<'_>, resource: Resource<'_>, view: &View) -> bool {
    let Some((spec, facts)) = view.specs.get(change.host).zip(view.facts(change.host)) else {
        return false;
    };
    match resource {
        Resource::Unknown => change.reach != CommandReach::Host,
        Resource::System(SystemChange::Etcd { packages }) => {
            packages.iter().any(|(_, version)| version.is_none())
                || member::installed_version(spec, facts).is_none()
        }
        Resource::File { path, .. } => {
            let is_of_unit = path.contains(&format!("/{}.service", spec.unit));
            let is_read = spec.has_settings_in(path)
                || is_of_unit
                || path == member::binary(spec, Some(facts), "etcd");
            is_read && !change.edits_settings
        }
        Resource::Scratch { .. }
        | Resource::LocalFile { .. }
        | Resource::Service { .. }
        | Resource::DataDir { .. }
        | Resource::System(_)
        | Resource::Cluster(_)
        | Resource::Auth(_)
        | Resource::Keys { .. } => false,
    }
}
