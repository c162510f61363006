//! Which of a host's containers is the member. One that only happens to be there must never be taken
//! for it.

use runbook_etcd::Settings;
use runbook_model::container::ContainerObstacle;
use runbook_model::endpoint_url::EndpointUrl;
use runbook_model::facts::{HostFacts, Launcher};
use runbook_model::host::{Install, MemberSpec};
use runbook_model::installation::{BECOME_HELP, has_member_settings};

use super::candidate::Candidate;
use super::unknown;
use crate::ProbedMember;

pub(super) const IF_REMOVED: &str =
    "if the container was removed, create it without starting it, as `docker compose create` does";

/// What the host has recorded about the member in the last run.
#[derive(Default)]
pub(super) struct EarlierMember {
    /// Earlier releases didn't record it.
    pub container: Option<String>,
    pub data_dir: Option<String>,
    /// Whether that directory still has a database.
    pub has_data: bool,
}

/// None if the member isn't in a container. `failure` says why an engine's containers are unknown.
pub(super) fn choose<'a>(
    all: &'a [Candidate],
    member: ProbedMember<'_>,
    facts: &HostFacts,
    earlier: &EarlierMember,
    failure: Option<ContainerObstacle>,
) -> Result<Option<&'a Candidate>, ContainerObstacle> {
    let spec = member.spec;
    let has_dir = |c: &Candidate| c.data_dir().is_ok_and(|dir| dir == spec.data_dir);
    let is_open = may_guess(spec, facts);
    let sets = |c: &Candidate, flag, value: &str| {
        c.settings.as_ref().is_ok_and(|settings| settings.value(flag) == value)
    };
    // The first rule that any container meets decides.
    let rules: [&dyn Fn(&Candidate) -> bool; 6] = [
        &|c| c.runs() && has_dir(c),
        &|c| c.unit.as_ref().is_some_and(|unit| unit.name == spec.unit),
        &|c| !has_other_member(spec, facts) && has_dir(c),
        &|c| is_open && spec.is_declared("etcd_name") && sets(c, "name", &spec.name),
        &|c| !has_other_member(spec, facts) && c.runs() && serves_port(c, spec.client_port),
        &|c| {
            is_open
                && (member.is_alone || may_have_peers(c))
                && (!spec.is_declared("etcd_data_dir") || sets(c, "data-dir", &spec.data_dir))
        },
    ];
    let meeting =
        |rule: &dyn Fn(&Candidate) -> bool| Vec::from_iter(all.iter().filter(|c| rule(c)));
    let mut found = match &spec.container {
        Some(name) => meeting(&|c| c.is_called(name)),
        None => rules.into_iter().map(meeting).find(|found| !found.is_empty()).unwrap_or_default(),
    };
    // Only the inventory can say that the member has moved to another container.
    let is_declared = |c: &Candidate| {
        spec.container.is_some()
            || spec.is_declared("etcd_data_dir") && has_dir(c)
            || c.unit.as_ref().is_some_and(|unit| unit.name == spec.unit)
            || spec.is_declared("etcd_name") && sets(c, "name", &spec.name)
    };
    if !found.is_empty() && !found.iter().any(|c| is_declared(c)) && earlier.is_known() {
        let same = meeting(&|c| earlier.is(c));
        if same.is_empty() && failure.is_none() {
            return Err(earlier.gone(&found));
        }
        found = same;
    }
    match (&found[..], failure, &spec.container) {
        ([one], Some(failure), _) if one.found.is_none() && one.definition.engine == "docker" => {
            Err(failure)
        }
        ([one], ..) => Ok(Some(one)),
        ([], Some(failure), name) if is_open || name.is_some() => Err(failure),
        ([], _, None) => Ok(None),
        ([], _, Some(name)) => Err(missing(name, all, facts)),
        (several, ..) => Err(unknown(
            format!("several containers run etcd: {}", names(several.iter().copied())),
            "set `etcd_container` to the member's container; give each member a line of its own in the inventory",
        )),
    }
}

impl EarlierMember {
    const fn is_known(&self) -> bool {
        self.container.is_some() || self.has_data
    }

    fn is(&self, candidate: &Candidate) -> bool {
        let has_name = |name: &String| candidate.is_called(name);
        self.container.as_ref().is_some_and(has_name)
            || self.data_dir.is_some() && candidate.data_dir().ok() == self.data_dir
    }

    fn gone(&self, others: &[&Candidate]) -> ContainerObstacle {
        let own = match (&self.container, &self.data_dir) {
            (Some(name), _) => format!("the member's container, {name}, is gone"),
            (None, dir) => format!(
                "no container has the member's data, which is in {}",
                dir.as_deref().unwrap_or_default()
            ),
        };
        let others = names(others.iter().copied());
        unknown(
            format!("{own}; the etcd in {others} may be another application's"),
            format!(
                "{IF_REMOVED}; if the member is in another container now, set `etcd_container` to its name"
            ),
        )
    }
}

/// Whether the host has a member outside of containers. A package's unused unit is none.
fn has_other_member(spec: &MemberSpec, facts: &HostFacts) -> bool {
    let is_set_up = facts.services.get(&spec.unit).is_some_and(|unit| {
        unit.problem.is_some()
            || unit.next_start.as_ref().is_some_and(|next| has_member_settings(&next.settings))
    });
    let mut launchers = facts.etcd_processes.iter().map(|process| &process.launcher);
    is_set_up
        || launchers
            .any(|launcher| matches!(launcher, Launcher::Unit(_) | Launcher::Pod | Launcher::Other))
}

/// Whether nothing but a container could be the member.
pub(super) fn may_guess(spec: &MemberSpec, facts: &HostFacts) -> bool {
    let has_unit = facts.services.get(&spec.unit).is_some_and(|unit| unit.next_start.is_some());
    spec.install == Install::Present && !has_unit && !has_other_member(spec, facts)
}

fn serves_port(candidate: &Candidate, port: u16) -> bool {
    let network = &candidate.definition.network;
    let listens = |settings: &Settings| {
        settings
            .list("listen-client-urls")
            .filter_map(EndpointUrl::parse)
            .any(|url| url.port == port)
    };
    network.published.iter().any(|(outer, _)| *outer == port)
        || network.is_hosts && candidate.settings.as_ref().is_ok_and(listens)
}

/// False for an etcd that is set up to be alone, as an application's own is.
fn may_have_peers(candidate: &Candidate) -> bool {
    let Ok(settings) = &candidate.settings else {
        return true;
    };
    settings.list("listen-peer-urls").filter_map(EndpointUrl::parse).any(|url| !url.is_loopback())
        && (settings.list("initial-cluster").count() > 1 || candidate.definition.network.is_hosts)
}

fn names<'a>(candidates: impl Iterator<Item = &'a Candidate>) -> String {
    let mut names = Vec::from_iter(candidates.map(Candidate::name));
    names.sort();
    names.join(", ")
}

fn missing(name: &str, others: &[Candidate], facts: &HostFacts) -> ContainerObstacle {
    let what = format!("neither Docker nor Podman shows a container `{name}` with etcd");
    if facts.etcd_processes.iter().any(|p| p.launcher == Launcher::RootlessContainer) {
        return rootless();
    }
    match others {
        [] if facts.user != "root" => unknown(
            format!("{what} to `{}`", facts.user),
            format!("{BECOME_HELP}; rootless engines aren't supported"),
        ),
        [] => unknown(what, format!("{IF_REMOVED}; rootless engines aren't supported")),
        _ => unknown(
            format!("{what}, only {}", names(others.iter())),
            format!("correct the name in the inventory; {IF_REMOVED}"),
        ),
    }
}

pub(super) fn docker_desktop() -> ContainerObstacle {
    unknown(
        "Docker Desktop keeps containers and volumes in a virtual machine, which runbook can't look into".to_owned(),
        "for `status` and backups, publish the client port, and name no container in the inventory; for the rest, use Docker Engine",
    )
}

pub(super) fn rootless() -> ContainerObstacle {
    unknown(
        "etcd runs in a rootless container, which runbook can't look into or change".to_owned(),
        "for `status` and backups, publish its client port under the same number, and name no container in the inventory; for the rest, move it to root's engine",
    )
}
