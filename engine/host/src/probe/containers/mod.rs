//! Finds the member's container, and describes it as the member's service.
//!
//! The container takes the role of the systemd unit, and its paths are translated to the host's
//! paths. `container/` in `engine/etcd` reads its definition, from `inspect` or from the unit that
//! starts it. If a wrapper script starts etcd, `script.rs` accepts only the settings for which it
//! has evidence.
//!
//! The probe repeats until it has read everything that the definition refers to. The container's
//! address is looked up again for each new connection.

mod candidate;
mod choice;
mod clusters;
mod query;
mod risks;
mod script;
#[cfg(test)]
mod tests;

use runbook_etcd::{ComposeUnit, InspectedContainer, References, UnitContainer};
use runbook_model::container::ContainerObstacle;
use runbook_model::facts::{EtcdProcess, Launcher, Listener};
use runbook_model::host::MemberSpec;
use runbook_model::installation::BECOME_HELP;

use self::candidate::{Candidate, OwnerUnit};
use self::choice::EarlierMember;
pub(super) use self::query::MemberImage;
pub use self::query::{ContainerQuery, locate_container};
use super::ProbeAnswers;
use crate::ProbedMember;
use crate::frame::Frame;
use crate::quote::NulByte;
use crate::text::{escape_line, truncate};

pub(super) const SCRIPTS: &str = include_str!("container_probe.sh");

/// Containers with these labels belong to a kubelet, or to a run.
const FOREIGN_LABELS: [&str; 2] = ["io.kubernetes.pod.name", "runbook.temporary"];

/// Frames about containers, which can only be interpreted together.
#[derive(Default)]
pub(super) struct ContainerFrames {
    has_engine: bool,
    /// Each engine, with the output of its `inspect`.
    inspected: Vec<(String, String)>,
    /// Each unit, with its text.
    units: Vec<(OwnerUnit, String)>,
    compose_units: Vec<ComposeUnit>,
    earlier: EarlierMember,
    has_docker_desktop: bool,
    /// Podman starts containers at boot, and can't change their restart policies.
    has_fixed_policies: bool,
    /// `ENGINE-NAME` of the containers that runs have stopped, on a line each.
    held: String,
    /// Why an engine's containers are unknown.
    failure: Option<ContainerObstacle>,
    /// What a container with etcd has left behind.
    trace: Option<ContainerObstacle>,
    references: References,
}

fn unknown(what: String, help: impl Into<String>) -> ContainerObstacle {
    ContainerObstacle { what, help: help.into(), explains_silence: true }
}

fn first_line(text: &str) -> String {
    escape_line(text.lines().next().unwrap_or_default().as_bytes())
}

pub(super) fn calls(calls: &mut String, member: ProbedMember<'_>) -> Result<(), NulByte> {
    calls.push_str("engines\n");
    if let Some(query) = member.containers {
        calls.push_str(&query.compile(member.spec)?);
    }
    Ok(())
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    answers.read_container_frame(frame);
}

impl ProbeAnswers<'_> {
    fn read_container_frame(&mut self, frame: &Frame) {
        let frames = &mut self.containers;
        let text = frame.text();
        let [engine] = frame.arguments();
        let engine = engine.word().unwrap_or_default().to_owned();
        match frame.tag() {
            "engines" => frames.has_engine = !text.trim().is_empty(),
            "containers" => frames.inspected.push((engine, text)),
            "etcd-images" | "rootless-storage" if !text.trim().is_empty() => {
                let first = first_line(&text);
                frames.trace = Some(match first.split_once("/.local/") {
                    Some((home, _)) => unknown(
                        format!(
                            "etcd isn't running, but the rootless engine in {home} has a container with etcd"
                        ),
                        "start it as that user; runbook doesn't support rootless engines",
                    ),
                    None => unknown(
                        format!(
                            "no container runs etcd, but the host has the image {first}: the data may still be in a volume"
                        ),
                        choice::IF_REMOVED,
                    ),
                });
            }
            "compose-unit" => frames.compose_units.extend(ComposeUnit::read(&text)),
            "earlier-container" => {
                frames.earlier.container = Some(first_line(&text));
                frames.earlier.data_dir = text.lines().nth(1).map(first_line);
            }
            "earlier-member" => frames.earlier.data_dir = Some(first_line(&text)),
            "docker-desktop" => frames.has_docker_desktop = true,
            "fixed-restart-policy" => frames.has_fixed_policies = true,
            "held-containers" => frames.held = text,
            "engine-stopped" => {
                let what = "Docker has a container with etcd, but Docker isn't running".to_owned();
                frames.failure = Some(unknown(what, "start Docker: `systemctl start docker`"));
            }
            "engine-error" => {
                let said = truncate(
                    &escape_line(text.lines().last().unwrap_or("no answer in time").as_bytes()),
                    200,
                );
                let help = match self.facts.user.as_str() {
                    "root" => format!("make `{engine} ps` work on the host"),
                    _ => BECOME_HELP.to_owned(),
                };
                frames.failure = Some(unknown(
                    format!("etcd may be in a container, but `{engine} ps` fails: {said}"),
                    help,
                ));
            }
            "container-unit" => {
                let mut lines = text.splitn(4, '\n').map(str::to_owned);
                let mut line = || lines.next().unwrap_or_default();
                frames
                    .units
                    .push((OwnerUnit { name: line(), active: line(), at_boot: line() }, line()));
            }
            "referenced" => {
                let query = self.member.and_then(|member| member.containers);
                let [index] = frame.arguments();
                let reference = query
                    .zip(index.number())
                    .and_then(|(query, at)| query.references.iter().nth(at));
                frames
                    .references
                    .texts
                    .extend(reference.map(|reference| (reference.clone(), text)));
            }
            _ => {}
        }
    }

    /// Adds the member's container to the facts. Returns what a complete probe has to read about
    /// containers; none if the member can't be in one.
    pub(super) fn add_container(&mut self) -> Option<ContainerQuery> {
        let member = self.member?;
        let spec = member.spec;
        let is_in_unit = |p: &EtcdProcess| {
            p.launcher == Launcher::Unit(spec.unit.clone()) && !self.etcd.scripts.contains(&p.pid)
        };
        let is_native = self.facts.etcd_processes.iter().any(is_in_unit)
            || self
                .facts
                .services
                .get(&spec.unit)
                .is_some_and(|service| service.static_pod.is_some());
        if spec.container.is_none() && (is_native || !self.containers.has_engine) {
            return None;
        }
        let Some(asked) = member.containers else {
            return Some(ContainerQuery::default());
        };
        let mut candidates = self.candidates(spec);
        self.add_evidence(&mut candidates, member);
        self.facts.container_clusters = clusters::group(&candidates);
        for unit in candidates.iter().filter_map(|candidate| candidate.unit.as_ref()) {
            self.forget_wrapper(&unit.name);
        }
        let chosen = choice::choose(
            &candidates,
            member,
            &self.facts,
            &self.containers.earlier,
            self.containers.failure.clone(),
        );
        let mut query = ContainerQuery {
            references: &asked.references | &self.containers.references.asked,
            member: None,
        };
        match chosen {
            Ok(Some(chosen)) => {
                self.use_container(spec, chosen);
                query.member = Some(MemberImage {
                    container: chosen.container(),
                    image: chosen.image(),
                    program_dir: chosen.definition.program_dir(),
                });
            }
            Ok(None) => {
                self.facts.other_containers = candidates.iter().map(Candidate::name).collect();
                let is_bare = candidates.is_empty()
                    && self.facts.etcd_processes.is_empty()
                    && !self.tools.contains_key("etcd")
                    && choice::may_guess(spec, &self.facts);
                self.facts.container_trace = self.containers.trace.take().filter(|_| is_bare);
            }
            Err(_)
                if self.containers.has_docker_desktop && self.containers.inspected.is_empty() =>
            {
                self.facts.container_obstacle = Some(choice::docker_desktop());
                self.hide_data();
            }
            Err(obstacle) => {
                self.facts.container_obstacle = Some(obstacle);
                self.hide_data();
            }
        }
        Some(query)
    }

    /// A unit that starts a container only looks like an etcd: its paths aren't the host's.
    fn forget_wrapper(&mut self, unit: &str) {
        let launcher = Launcher::Unit(unit.to_owned());
        self.facts
            .etcd_processes
            .retain(|p| p.launcher != launcher || !self.etcd.scripts.contains(&p.pid));
        if let Some(service) = self.facts.services.get_mut(unit) {
            (service.next_start, service.problem) = (None, None);
        }
    }

    /// The containers that run etcd, whether they exist or only their units do.
    fn candidates(&mut self, spec: &MemberSpec) -> Vec<Candidate> {
        let frames = &mut self.containers;
        let references = &mut frames.references;
        let mut existing = Vec::new();
        for (engine, output) in &frames.inspected {
            match InspectedContainer::read_all(engine, output, references) {
                Ok(all) => existing.extend(all),
                Err(why) => {
                    frames.failure =
                        Some(unknown(why, format!("make `{engine} inspect` work on the host")))
                }
            }
        }
        existing.retain(|found| {
            !FOREIGN_LABELS.iter().any(|label| found.labels.iter().any(|own| own == label))
        });
        let mut all = Vec::new();
        for (unit, text) in &frames.units {
            let (name, defined) =
                match UnitContainer::read(&unit.name, text, &self.facts.hostname, references) {
                    Some(UnitContainer::Created(definition)) => {
                        (definition.name.clone(), Some(*definition))
                    }
                    Some(UnitContainer::Started(name)) => (name, None),
                    None => continue,
                };
            let is_its = |found: &InspectedContainer| match &defined {
                Some(defined) if name.is_empty() => {
                    found.pid != 0
                        && found.definition.image == defined.image
                        && found
                            .definition
                            .mounts
                            .iter()
                            .all(|mount| defined.mounts.contains(mount))
                }
                _ => found.definition.name == name || found.id == name,
            };
            let found = existing.iter().position(is_its).map(|at| existing.remove(at));
            all.extend(Candidate::new(defined, found, Some(unit.clone()), references));
        }
        all.extend(
            existing
                .into_iter()
                .filter_map(|found| Candidate::new(None, Some(found), None, references)),
        );
        let processes = &self.facts.etcd_processes;
        // Its image may have any name, and a script may start etcd.
        let is_named_member = |c: &Candidate| {
            spec.container.as_ref().is_some_and(|name| c.is_called(name))
                && (!c.runs()
                    || processes.iter().any(|p| c.has(p))
                    || script::is_known(spec, "etcd_data_dir"))
        };
        all.retain(|candidate| candidate.definition.runs_etcd() || is_named_member(candidate));
        all
    }

    /// Adds what the host shows about the containers besides their definitions.
    fn add_evidence(&mut self, candidates: &mut [Candidate], member: ProbedMember<'_>) {
        let frames = &mut self.containers;
        if let (Some(dir), None) = (&frames.earlier.data_dir, &member.spec.container) {
            let may_matter = !candidates.is_empty() && frames.earlier.container.is_none();
            frames.earlier.has_data = may_matter && frames.references.has_database(dir);
        }
        for candidate in candidates {
            let project = candidate.found.as_ref().and_then(|c| c.compose.as_ref());
            if let (Some(project), None) = (project, &candidate.unit) {
                let starts = |unit: &&ComposeUnit| {
                    unit.starts(project)
                        || member.spec.is_declared("etcd_unit") && unit.name == member.spec.unit
                };
                let units = frames.compose_units.iter().filter(starts);
                candidate.compose_units = units.cloned().collect();
                candidate.compose_units.sort_by(|a, b| a.name.cmp(&b.name));
            }
            if !candidate.needs_evidence() {
                continue;
            }
            let shows_settings = |p: &&EtcdProcess| {
                !p.has_hidden_settings && !self.etcd.scripts.contains(&p.pid) && candidate.has(p)
            };
            match self.facts.etcd_processes.iter().find(shows_settings) {
                Some(process) => candidate.use_process(process),
                None => {
                    candidate.use_other_evidence(member, &frames.earlier, &mut frames.references)
                }
            }
        }
    }

    fn use_container(&mut self, spec: &MemberSpec, chosen: &Candidate) {
        let container = chosen.container();
        let is_held = self
            .containers
            .held
            .lines()
            .any(|line| line == format!("{}-{}", container.engine, container.name));
        let mut service = chosen.service();
        let mut listeners = Vec::new();
        if let Some(process) =
            self.facts.etcd_processes.iter_mut().find(|process| chosen.has(process))
        {
            service.pid = process.pid;
            listeners = self.etcd.own_networks.remove(&process.pid).unwrap_or_default();
            process.launcher = Launcher::Container(Some(container.name.clone()));
            if let (Some(found), Some(next)) = (&chosen.found, &service.next_start) {
                self.etcd.mounts.remove(&process.pid);
                process.settings = match std::mem::take(&mut process.has_hidden_settings) {
                    true => next.settings.clone(),
                    false => found.definition.settings_on_host(&process.settings),
                };
                process.data_dir = Some(process.settings.data_dir("/"));
            }
        }
        if !chosen.definition.network.is_hosts {
            // The host's addresses and ports say nothing about the member's.
            self.facts.addresses.clear();
            for (port, listener) in &mut self.facts.ports {
                let inner =
                    spec.container_port.filter(|_| *port == spec.client_port).unwrap_or(*port);
                *listener = listeners
                    .contains(&inner)
                    .then(|| Listener { command: "etcd".to_owned(), pid: service.pid });
            }
        }
        if service.next_start.is_none() && service.pid == 0 {
            self.hide_data();
        }
        if let Some(data) = self.facts.data_dirs.get_mut(&spec.data_dir) {
            // Other files in a volume aren't etcd's, and stay where they are.
            data.mount_point = data.exists;
            data.empty |=
                data.exists && !data.has_member && !data.is_unreadable && spec.wal_dir.is_none();
        }
        let unit = self.facts.services.insert(spec.unit.clone(), service);
        let runs_otherwise = unit.is_some_and(|unit| unit.active == "active" && unit.pid != 0)
            && self.facts.etcd_processes.len() == 1
            && !container.compose_units.contains(&spec.unit);
        self.facts.unreadable_settings.remove(&spec.unit);
        self.facts.log.restarting_after = chosen.restarting_after();
        self.facts.container_obstacle =
            chosen.obstacle(is_held, runs_otherwise.then_some(&spec.unit));
        let mut facts = chosen.facts(is_held);
        if self.containers.has_fixed_policies {
            facts.hold_problem = chosen.fixed_policy_problem();
        }
        self.facts.container = Some(Box::new(facts));
    }

    /// The directories that were looked at may not be the member's, so their emptiness proves nothing.
    fn hide_data(&mut self) {
        for data in self.facts.data_dirs.values_mut() {
            data.is_unreadable |= !data.has_member;
        }
    }

    /// An etcd with a network of its own, such as a test cluster, is no member of this host unless it
    /// is in the member's container or has the member's data. No engine of root shows a rootless one.
    pub(super) fn drop_strangers(&mut self) {
        let spec = self.member.map(|member| member.spec);
        let may_be_rootless = self.facts.container.is_none()
            && spec.is_some_and(|spec| choice::may_guess(spec, &self.facts));
        self.facts.etcd_processes.retain(|process| {
            !self.etcd.own_networks.contains_key(&process.pid)
                || spec.is_some_and(|spec| process.data_dir.as_ref() == Some(&spec.data_dir))
                || may_be_rootless && process.launcher == Launcher::RootlessContainer
        });
        let is_shut_in = |p: &EtcdProcess| {
            p.launcher == Launcher::RootlessContainer && self.etcd.own_networks.contains_key(&p.pid)
        };
        if may_be_rootless && self.facts.etcd_processes.iter().any(is_shut_in) {
            self.facts.container_obstacle.get_or_insert_with(choice::rootless);
        }
    }
}
