//! Finds the state that a runbook is meant for, by planning it in one state after the other.

use std::cmp::Reverse;

use runbook_dsl::catalogue::Type;
use runbook_dsl::test_spec::HostCondition;
use runbook_etcd::releases;
use runbook_model::host::HostName;
use runbook_model::quorum::quorum;
use runbook_model::version::Version;
use runbook_plan::{PlanError, PlannedCluster, adds_members};
use runbook_report::plan::{creates_cluster, host_list};
use runbook_run::refusal;

use super::cluster::Simulator;

/// If nothing says which version the members run.
const USUAL_VERSION: Version = Version::new(3, 6, 0);

/// A late release of the oldest minor version that runbook supports.
const OLDEST_VERSION: Version = Version::new(3, 4, 37);

/// A state of the inventory's hosts.
#[derive(Clone, Debug)]
pub struct State {
    /// The hosts of the members' group that have no member.
    pub blank: Vec<HostName>,
    pub conditions: Vec<(String, HostCondition)>,
    pub version: Version,
    pub flaw: Option<Flaw>,
    pub figures: Figures,
}

/// The values that a simulation has to invent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Figures {
    /// Bytes of each database and snapshot.
    pub size: u64,
    /// Bytes of other simulated files.
    pub file_size: u64,
    pub revision: u64,
}

impl Figures {
    pub const USUAL: Self = Self { size: 200_000_000, file_size: 12_000, revision: 900_000_000 };
    /// Close enough that a condition rarely tells them apart. The sizes lie on both sides of 192 MiB,
    /// because some are rounded to 64 MiB.
    pub const OTHER: Self = Self { size: 202_000_000, file_size: 12_500, revision: 900_100_000 };
}

/// What may be wrong with all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    NoSpace,
    ExpiringCertificates,
    CorruptAlarm,
    DefaultSettings,
    OtherPeerPort,
    InstalledByHand,
}

impl Flaw {
    const fn describe(self) -> &'static str {
        match self {
            Self::NoSpace => "the databases have reached their quota",
            Self::ExpiringCertificates => "the members' certificates expire soon",
            Self::CorruptAlarm => "a CORRUPT alarm is active, although the members' data agrees",
            Self::DefaultSettings => {
                "the members lack the inventory's quota and `etcd_extra` so far"
            }
            Self::OtherPeerPort => {
                "the members already have the inventory's client port, and only their peer port differs"
            }
            Self::InstalledByHand => "the members' units and settings were written by hand",
        }
    }
}

/// How well a state fits a runbook. The best is last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    /// The runbook's `done when` holds, so this is the state after its run.
    Done,
    /// By this many guards or errors.
    Refused(Reverse<usize>),
    NothingToChange,
    /// The run changes something, but adds no member although it could, or removes its new ones.
    Partial,
    Meant,
}

type Planned = Result<PlannedCluster, Vec<PlanError>>;

/// The first state that fits best, changed as `--given` says, and the plan for it.
pub fn choose(simulator: &Simulator<'_>) -> (State, Planned) {
    let healthy = State::healthy(simulator);
    let mut best: Option<(Fit, State, Planned)> = None;
    for state in candidates(simulator, &healthy) {
        let planned = simulator.plan(&state, false);
        let fit = fit(simulator, &state, &planned);
        if best.is_none()
            && fit == Fit::Done
            && let Some(given) = with_work_from_values(simulator, &state)
        {
            return given;
        }
        if best.as_ref().is_none_or(|(best, ..)| fit > *best) {
            best = Some((fit, state, planned));
        }
        if fit == Fit::Meant {
            break;
        }
    }
    match best {
        Some((_, state, planned)) if simulator.inputs.given_lines.is_empty() => (state, planned),
        other => {
            let state = other.map_or(healthy, |(_, state, _)| state);
            let state = state.with_given(simulator);
            let planned = simulator.plan(&state, true);
            (state, planned)
        }
    }
}

/// If the sizes, keys or alarms of `--given` are what keeps `done when` from holding, nothing else has to be
/// wrong with the cluster.
fn with_work_from_values(simulator: &Simulator<'_>, state: &State) -> Option<(State, Planned)> {
    let given = &simulator.inputs.given;
    let has_sizes = !(given.db_sizes.is_empty() && given.sizes_in_use.is_empty());
    if !has_sizes && given.key_values.is_empty() && given.alarms.is_empty() {
        return None;
    }
    let state = state.clone().with_given(simulator);
    let planned = simulator.plan(&state, true);
    (fit(simulator, &state, &planned) != Fit::Done).then_some((state, planned))
}

fn fit(simulator: &Simulator<'_>, state: &State, planned: &Planned) -> Fit {
    let Ok(PlannedCluster { plan, view }) = planned else {
        // An assumed fault may be the only reason for the error, so it is no better than no work.
        let is_gone = state.blank.len() == simulator.specs.len();
        return if state.conditions.is_empty() && !is_gone {
            Fit::Refused(Reverse(1))
        } else {
            Fit::Done
        };
    };
    let changes = || plan.actions().filter(|planned| planned.may_change());
    let adds_none = changes().all(|planned| planned.action.added_member().is_none());
    let newcomers: Vec<_> = state.blank.iter().filter_map(|host| plan.members.get(host)).collect();
    let mut removed = changes().filter_map(|planned| planned.action.removed_member());
    let removes_newcomer = removed.any(|name| newcomers.iter().any(|spec| spec.name == *name));
    let could_add = adds_members(&simulator.inputs.checked) && !creates_cluster(plan);
    // Nothing refuses to remove what doesn't exist, which must not hide a refusal on a real cluster.
    let is_idle_without_members =
        state.blank.len() == simulator.specs.len() && changes().next().is_none();
    if plan.converged.is_some() || is_idle_without_members {
        Fit::Done
    } else if refusal(plan, view).is_some() || plan.forecast.is_certain_to_stop {
        let refusing = plan.requires.iter().filter(|guard| guard.refuses());
        Fit::Refused(Reverse(refusing.count().max(1)))
    } else if changes().next().is_none() {
        Fit::NothingToChange
    } else if removes_newcomer || (adds_none && could_add) {
        Fit::Partial
    } else {
        Fit::Meant
    }
}

/// The more usual states come first.
fn candidates(simulator: &Simulator<'_>, healthy: &State) -> Vec<State> {
    let hosts = simulator.hosts();
    let with_blank = |blank: Vec<HostName>| State { blank, ..healthy.clone() };
    let with_down = |count: usize| State {
        conditions: hosts[hosts.len() - count..]
            .iter()
            .map(|host| (host.to_string(), HostCondition::Down))
            .collect(),
        ..healthy.clone()
    };
    let all_blank = with_blank(hosts.clone());
    let mut all = vec![healthy.clone()];
    if hosts.is_empty() {
        return all;
    }

    // A second `deploy` passes, too, but the first one is what a reviewer wants to see.
    let runbook = &simulator.inputs.checked;
    if runbook_plan::may_start_anew(runbook) && !runbook.restores_data() {
        let planned = simulator.plan(&all_blank, false);
        if planned.is_ok_and(|planned| creates_cluster(&planned.plan)) {
            return vec![all_blank];
        }
    }
    all.extend(
        versions(simulator)[1..]
            .iter()
            .map(|version| State { version: *version, ..healthy.clone() }),
    );
    if adds_members(runbook) {
        all.extend(possible_newcomers(simulator).into_iter().map(with_blank));
    }
    all.push(with_down(hosts.len() - quorum(hosts.len()) + 1));
    all.push(with_down(1));
    // Any runbook that writes the settings would fix each of these.
    let outdated = if runbook_plan::moves_peers(runbook) {
        Flaw::OtherPeerPort
    } else if runbook_plan::converts_members(runbook) {
        Flaw::InstalledByHand
    } else {
        Flaw::DefaultSettings
    };
    let flaws = [Flaw::NoSpace, Flaw::ExpiringCertificates, Flaw::CorruptAlarm, outdated];
    all.extend(flaws.map(|flaw| State { flaw: Some(flaw), ..healthy.clone() }));
    all.push(all_blank);
    all
}

/// The hosts that a parameter, a target or a group singles out, then all others, then the last host.
fn possible_newcomers(simulator: &Simulator<'_>) -> Vec<Vec<HostName>> {
    let hosts = simulator.hosts();
    let inventory = &simulator.inputs.inventory;
    let groups = inventory.groups().filter_map(|name| inventory.hosts_of(name));
    let named: Vec<Vec<HostName>> = simulator.named_hosts().into_iter().chain(groups).collect();
    let part = |set: &[HostName], is_inside: bool| -> Vec<HostName> {
        let own = hosts.iter().filter(|host| set.contains(host) == is_inside);
        own.cloned().collect()
    };
    let mut all: Vec<Vec<HostName>> = Vec::new();
    let inside = named.iter().map(|set| part(set, true));
    let outside = named.iter().map(|set| part(set, false));
    for set in inside.chain(outside).chain([hosts[hosts.len() - 1..].to_vec()]) {
        if !set.is_empty() && set.len() < hosts.len() && !all.contains(&set) {
            all.push(set);
        }
    }
    all
}

/// The versions that the members may run, the most likely first. There is at least one.
fn versions(simulator: &Simulator<'_>) -> Vec<Version> {
    let given = simulator.inputs.given.version.as_deref();
    if let Some(version) = given.and_then(Version::parse) {
        return vec![version];
    }
    // Another tool's inventory may have the variable, even if runbook installs nothing.
    let of_inventory = simulator.specs.iter().find_map(|spec| {
        let variable = || simulator.inputs.inventory.value(&spec.host, "etcd_version").ok()?;
        spec.install.version().or_else(|| Version::parse(variable()?.value.as_str()?))
    });
    let mut all: Vec<_> = of_inventory.into_iter().collect();
    for wanted in wanted_versions(simulator) {
        for minor in [wanted.minor.saturating_sub(1), wanted.minor + 1] {
            let first = Version::new(wanted.major, minor, 0);
            all.push(releases::newest(first).max(OLDEST_VERSION));
        }
    }
    if all.is_empty() {
        all.push(releases::newest(USUAL_VERSION));
    }
    all
}

/// The values of the parameters that are versions.
pub fn wanted_versions(simulator: &Simulator<'_>) -> Vec<Version> {
    let inputs = simulator.inputs;
    let parameters = inputs.checked.parameters().iter();
    let values = parameters
        .filter(|parameter| *parameter.ty.item() == Type::Version)
        .filter_map(|parameter| inputs.arguments.get(&parameter.name.value)?.as_str());
    values.filter_map(Version::parse).collect()
}

impl State {
    pub fn healthy(simulator: &Simulator<'_>) -> Self {
        Self {
            blank: Vec::new(),
            conditions: Vec::new(),
            version: versions(simulator)[0],
            flaw: None,
            figures: Figures::USUAL,
        }
    }

    /// What `--given` says about hosts replaces what was assumed about them.
    fn with_given(mut self, simulator: &Simulator<'_>) -> Self {
        let given = &simulator.inputs.given;
        let hosts = simulator.hosts();
        let members = given.members.min(hosts.len().saturating_sub(given.fresh));
        if members < hosts.len() || given.has_given_size {
            self.blank = hosts[members..].to_vec();
        }
        // Only a member can be down, or a learner.
        let is_member = |host: &HostName| {
            given.hosts.iter().any(|(name, condition)| {
                name == host.as_str()
                    && matches!(condition, HostCondition::Down | HostCondition::Learner)
            })
        };
        self.blank.retain(|host| !is_member(host));
        if !given.hosts.is_empty() {
            self.conditions.clone_from(&given.hosts);
        }
        let is_blank = |name: &String| self.blank.iter().any(|host| host.as_str() == name);
        self.conditions
            .retain(|(name, condition)| *condition != HostCondition::Down || !is_blank(name));
        if given.full {
            self.flaw = Some(Flaw::NoSpace);
        } else if !given.alarms.is_empty() {
            let is_alarm = |flaw: &Flaw| matches!(flaw, Flaw::NoSpace | Flaw::CorruptAlarm);
            self.flaw = self.flaw.filter(|flaw| !is_alarm(flaw));
        }
        self
    }

    /// What the outage and the undo depend on. None if there is no cluster, or the operator has said it.
    pub fn main_assumption(&self, simulator: &Simulator<'_>) -> Option<String> {
        let has_cluster = self.blank.len() < simulator.specs.len();
        let given = &simulator.inputs.given;
        if !has_cluster || !given.hosts.is_empty() || !given.alarms.is_empty() {
            return None;
        }
        if !self.conditions.is_empty() {
            let down: Vec<_> = self.conditions.iter().map(|(host, _)| &**host).collect();
            return Some(format!("etcd is down on {}", down.join(", ")));
        }
        let state = self.flaw.map_or("all members are healthy", Flaw::describe);
        Some(state.to_owned())
    }

    /// What sets the state apart, in one line.
    pub fn name(&self, simulator: &Simulator<'_>) -> String {
        let version = format!("members with etcd {}", self.version);
        match self.main_assumption(simulator) {
            Some(assumption) => format!("{version}, where {assumption}"),
            None => "hosts without members".to_owned(),
        }
    }

    /// The assumptions about the hosts, in words.
    pub fn describe(&self, simulator: &Simulator<'_>) -> Vec<String> {
        let hosts = simulator.hosts();
        let (blank, members): (Vec<_>, Vec<_>) =
            hosts.iter().partition(|host| self.blank.contains(host));
        let mut all = Vec::new();
        if !members.is_empty() {
            all.push(format!(
                "{} {} a cluster with etcd {}, installed as `deploy` would",
                host_list(&members),
                if members.len() == 1 { "is" } else { "are" },
                self.version
            ));
        }
        if !blank.is_empty() {
            let verb = if blank.len() == 1 { "has" } else { "have" };
            all.push(format!("{} {verb} no member yet", host_list(&blank)));
        }
        let replaced = simulator.replaced_version();
        all.extend(replaced.map(|version| format!("the binaries of etcd {version} are in place")));
        all.extend(self.flaw.map(|flaw| flaw.describe().to_owned()));
        let given = simulator.inputs.given_lines.iter();
        if simulator.inputs.given.hosts.is_empty() && !self.conditions.is_empty() {
            let down: Vec<_> = self.conditions.iter().map(|(host, _)| &**host).collect();
            all.push(format!("etcd is down on {}, and has no newer data there", down.join(", ")));
        }
        all.extend(given.map(|line| format!("{line} (--given)")));
        all.push(
            "otherwise, each host is a healthy Debian 12 with one disk, and a database has 200 MB"
                .to_owned(),
        );
        all
    }
}
