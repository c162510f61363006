//! Whether etcd on a host is the member that the inventory describes: now, and after its next
//! start.

use std::collections::BTreeMap;

use super::check::{holds, table, unknown, violated, violated_help, why_unknown};
use super::differences::{address_difference, client_urls, differences, discover, is_file_name};
use super::endpoint_url::EndpointUrl;
use super::members::serving;
use super::membership::listed_member;
use super::{ReplacedFile, Verdict};
use crate::cluster::{Member, MemberProbe, SilentCause};
use crate::distribution::Distribution;
use crate::facts::{EtcdProcess, FileKind, HostFacts, Launcher};
use crate::host::{HostName, MemberSpec, ServiceManager};
use crate::view::View;

const OTHER_TOOL: &str = "runbook can't change etcd there yet: use the tool that installed it; `runbook status` and `backup.etcdrb` work";
const CONTAINER: &str = "runbook can't change containers: do it where this one is defined, such as a Compose file or a unit, one member at a time; \
     `runbook status`, `backup.etcdrb` and `maintain.etcdrb` work";
const K3S: &str = "use k3s: `systemctl restart k3s` restarts a member, `kubectl delete node NODE` removes it, and `k3s server --cluster-reset \
     --cluster-reset-restore-path=FILE` restores a snapshot; `backup.etcdrb` and `maintain.etcdrb` work";
const RKE2: &str = "use rke2: `systemctl restart rke2-server` restarts a member, `kubectl delete node NODE` removes it, and `rke2 server \
     --cluster-reset --cluster-reset-restore-path=FILE` restores a snapshot; `backup.etcdrb` and `maintain.etcdrb` work";

/// Holds if etcd on every host is installed as the inventory describes it. On hosts in `installs`,
/// the run writes the unit itself and may replace one that isn't running.
pub(super) fn matches(members: &[HostName], installs: &[HostName], view: &View) -> Verdict {
    let (mut rows, mut variables, mut unknowns) = (vec![], vec![], vec![]);
    let (mut broken, mut foreign) = (vec![], vec![]);
    for host in members {
        let (Some(spec), Some(facts)) = (view.specs.get(host), view.facts(host)) else {
            unknowns.push(why_unknown(host, view));
            continue;
        };
        let running = own_process(spec, facts, view);
        if running.is_some() || !installs.contains(host) {
            broken.extend(broken_unit(spec, facts));
        }
        broken.extend(several_etcds(spec, facts, view).map(|why| format!("`{host}`: {why}")));
        if let Some((why, help)) = unsupported(spec, facts, running) {
            foreign.push((format!("etcd on `{host}` {why}"), help));
            continue;
        }
        for difference in differences(spec, facts, running, installs.contains(host)) {
            let name = difference.variable.unwrap_or("-");
            // No variable would match both.
            if spec.found.contains(name) && running.is_some() {
                broken.push(format!(
                    "`{host}` has two values for `{name}`: {} and {}; make its files agree with the running etcd",
                    difference.inventory, difference.host
                ));
            }
            if !variables.contains(&name) {
                variables.push(name);
            }
            rows.push([
                host.to_string(),
                name.to_owned(),
                difference.inventory,
                difference.host,
            ]);
        }
    }
    if !broken.is_empty() {
        return violated(broken.join("; "));
    }
    if let Some((_, help)) = foreign.first() {
        let whys: Vec<_> = foreign.iter().map(|(why, _)| why.as_str()).collect();
        return violated_help(whys.join("; "), *help);
    }
    if !rows.is_empty() {
        return different(&rows, &variables);
    }
    match unknowns.first() {
        Some(why) => unknown(why),
        None => holds(format!("{} of {} hosts", members.len(), members.len())),
    }
}

/// Why the member's unit wouldn't start etcd, or why that is unknown.
fn broken_unit(spec: &MemberSpec, facts: &HostFacts) -> Option<String> {
    let service = facts.services.get(&spec.unit)?;
    let problem = service.problem.as_ref();
    let problem = problem.filter(|_| service.static_pod.is_none())?;
    Some(format!("`{}`: {problem}", spec.host))
}

/// Why runbook can't start and stop a member, and what to do instead.
fn unsupported(
    spec: &MemberSpec,
    facts: &HostFacts,
    running: Option<&EtcdProcess>,
) -> Option<(String, &'static str)> {
    if spec.manager != ServiceManager::Systemd {
        return None;
    }
    if let Some(distribution) = running.and_then(Distribution::of) {
        return Some(match distribution {
            Distribution::K3s => ("belongs to k3s".to_owned(), K3S),
            Distribution::Rke2 => ("belongs to rke2".to_owned(), RKE2),
        });
    }
    let service = facts.services.get(&spec.unit);
    let pod = service.and_then(|service| service.static_pod.as_ref());
    match (pod, running.map(|process| &process.launcher)) {
        (Some(_), _) => {
            let problem = service?.problem.as_ref()?;
            let why = format!("runs in a static pod that runbook can't change: {problem}");
            Some((why, OTHER_TOOL))
        }
        (None, Some(launcher @ Launcher::Pod)) => Some((format!("runs {launcher}"), OTHER_TOOL)),
        (None, Some(launcher @ Launcher::Container(_))) => {
            Some((format!("runs {launcher}"), CONTAINER))
        }
        _ => None,
    }
}

/// Holds if runbook wrote every file that the run replaces.
pub(super) fn foreign_files(files: &[ReplacedFile], view: &View) -> Verdict {
    const SHOWN: usize = 20;
    // Hosts that lose the same line share a row.
    let (mut rows, mut paths): (Vec<[String; 3]>, Vec<_>) = (Vec::new(), Vec::new());
    let mut files: Vec<_> = files.iter().collect();
    files.sort_by_key(|file| &file.host);
    for ReplacedFile { host, path, lost } in files {
        let Some(found) = view.facts(host).and_then(|facts| facts.files.get(path)) else {
            return unknown(why_unknown(host, view));
        };
        if found.ours || found.kind == FileKind::Absent {
            continue;
        }
        if !paths.contains(&path) {
            paths.push(path);
        }
        let mut lines: Vec<String> = lost.iter().take(SHOWN).cloned().collect();
        match lost.len() {
            0 => lines.push("unknown".to_owned()),
            count if count > SHOWN => lines.push(format!("and {} more", count - SHOWN)),
            _ => {}
        }
        for line in lines {
            match rows.iter_mut().find(|r| (&r[1], &r[2]) == (path, &line)) {
                Some(row) => row[0] += &format!(",{host}"),
                None => rows.push([host.to_string(), path.clone(), line]),
            }
        }
    }
    if rows.is_empty() {
        return holds("runbook wrote every file that is replaced");
    }
    let names: Vec<_> = paths.iter().map(|path| format!("`{path}`")).collect();
    let table = table(["host", "file", "line that would be lost"], &rows);
    violated_help(
        format!(
            "runbook didn't write the current content of {}\n{table}",
            names.join(", ")
        ),
        "keep the file as it is, or replace it and keep a copy next to it: `--override replace-files`",
    )
}

fn different(rows: &[[String; 4]], variables: &[&str]) -> Verdict {
    let named: Vec<_> = variables.iter().filter(|v| **v != "-").collect();
    let text = |what: &str| {
        let header = ["host", "variable", "inventory", "host has"];
        format!(
            "etcd isn't installed as the inventory says: {what}\n{}",
            table(header, rows)
        )
    };
    if named.len() < variables.len() {
        // Setting a variable wouldn't help.
        let [host, _, _, found] = rows.iter().find(|row| row[1] == "-").unwrap_or(&rows[0]);
        return violated(text(&format!("`{host}` has {found}")));
    }
    let names: Vec<_> = named.iter().map(|v| format!("`{v}`")).collect();
    violated_help(
        text(&names.join(", ")),
        "set these variables to what the hosts have",
    )
}

/// The running etcd that is this host's member, or that would collide with it. None if several
/// could be.
pub(super) fn own_process<'a>(
    spec: &MemberSpec,
    facts: &'a HostFacts,
    view: &View,
) -> Option<&'a EtcdProcess> {
    match candidates(spec, facts, view)[..] {
        [process] => Some(process),
        _ => None,
    }
}

/// Says how to choose if several running etcds could be the member.
pub(super) fn several_etcds(spec: &MemberSpec, facts: &HostFacts, view: &View) -> Option<String> {
    let found = candidates(spec, facts, view).into_iter();
    let dirs: Vec<_> = found.filter_map(|p| p.data_dir.as_deref()).collect();
    (dirs.len() > 1).then(|| {
        format!(
            "several etcds are running, with data in {}: set `etcd_data_dir` to that of the member",
            dirs.join(" and ")
        )
    })
}

/// The running etcds that could be this host's member. Next to the member's unit, an etcd with its
/// own unit, data directory and ports isn't one.
fn candidates<'a>(spec: &MemberSpec, facts: &'a HostFacts, view: &View) -> Vec<&'a EtcdProcess> {
    let service = facts.services.get(&spec.unit);
    let main_pid = service.map_or(0, |service| service.pid);
    let same_dir = |p: &&EtcdProcess| p.data_dir.as_ref() == Some(&spec.data_dir);
    let same_service = |p: &&EtcdProcess| {
        (main_pid != 0 && p.pid == main_pid) || p.launcher == Launcher::Unit(spec.unit.clone())
    };
    let same_port = |p: &&EtcdProcess| {
        let urls = client_urls(&p.settings);
        !p.settings.is_empty() && urls.iter().any(|url| url.port == spec.client_port)
    };
    let mut others_here = view.specs.values().filter(|other| {
        let machine = |host| view.facts(host).map(|f: &HostFacts| &f.machine_id);
        other.host != spec.host && machine(&other.host) == Some(&facts.machine_id)
    });
    let all = || facts.etcd_processes.iter();
    let systemd = spec.manager == ServiceManager::Systemd;
    let same_address = |p: &&EtcdProcess| address_difference(spec, &p.settings).is_none();
    let found = all()
        .find(same_dir)
        .or_else(|| all().find(same_service).filter(|_| systemd))
        .or_else(|| all().filter(same_port).find(same_address))
        .or_else(|| all().find(same_port));
    let has_unit = service.is_some_and(|service| service.exists);
    if found.is_none() && systemd && !has_unit && others_here.next().is_none() {
        return all().filter(|p| p.data_dir.is_some()).collect();
    }
    found.into_iter().collect()
}

/// A member that isn't installed yet, with what all others have in common.
fn like_others<'a>(
    declared: &MemberSpec,
    others: impl Iterator<Item = &'a MemberSpec> + Clone,
) -> MemberSpec {
    let mut member = declared.clone();
    for variable in [
        "etcd_client_port",
        "etcd_data_dir",
        "etcd_pki_dir",
        "etcd_scheme",
        "etcd_user",
        "etcd_wal_dir",
    ] {
        let mut values = others.clone().map(|other| other.found_value(variable));
        if let Some(value) = values.next()
            && member.origins.get(variable).is_none()
            && value != member.found_value(variable)
            && values.all(|other| other == value)
        {
            member.set_found(variable, value);
            let source = "the other members".to_owned();
            member.origins.insert(variable, source);
        }
    }
    member
}

impl View {
    /// The etcd that runs on a member's host and is this member, or would collide with it.
    pub fn member_process(&self, host: &HostName) -> Option<&EtcdProcess> {
        own_process(self.specs.get(host)?, self.facts(host)?, self)
    }

    /// A member's quota in bytes: as it reports it (since 3.6), as it was started, or as the
    /// inventory sets it. None if all of them leave it to etcd.
    pub fn quota(&self, host: &HostName) -> Option<u64> {
        let reported = serving(host, self).and_then(|status| status.quota);
        let started_with = || {
            let settings = &self.member_process(host)?.settings;
            let quota = settings.get("quota-backend-bytes")?.parse().ok();
            quota.filter(|bytes| *bytes > 0)
        };
        reported
            .or_else(started_with)
            .or_else(|| self.specs.get(host)?.quota_bytes)
    }

    /// The members as they are installed on their hosts. What the inventory doesn't set is as found
    /// there; what it sets stays, even if it's wrong.
    ///
    /// `declared` has the members as the inventory describes them.
    pub fn installed_members(
        &self,
        declared: &BTreeMap<HostName, MemberSpec>,
    ) -> BTreeMap<HostName, MemberSpec> {
        let found: BTreeMap<_, _> = self
            .specs
            .iter()
            .filter_map(|(host, spec)| {
                let facts = self.facts(host)?;
                let running = own_process(spec, facts, self);
                let mut member = discover(spec, facts, running);
                self.use_listed_name(&mut member);
                Some((host, (member, running.is_some())))
            })
            .collect();
        let listed = self.cluster.membership().unwrap_or_default();
        let running = || found.values().filter(|(_, is_running)| *is_running);
        let is_installed = |host: &HostName, member: &MemberSpec| {
            let data = self
                .facts(host)
                .and_then(|facts| facts.data_dirs.get(&member.data_dir));
            let has_data = data.is_none_or(|data| data.exists && !data.empty);
            let same_tool = |(other, _): &(MemberSpec, bool)| {
                !member.settings_files.is_empty() && other.settings_files == member.settings_files
            };
            // The cluster still lists the member of a host that was reinstalled.
            let service = self
                .facts(host)
                .and_then(|facts| facts.services.get(&member.unit));
            let is_listed = listed.iter().any(|m| m.name == member.name);
            has_data || service.is_none_or(|s| s.exists) && (is_listed || running().any(same_tool))
        };
        let installed = self.specs.keys().map(|host| {
            // A unit without data, such as that of a new package, starts no member of a cluster.
            let found = found.get(host);
            let found = found.filter(|(member, running)| *running || is_installed(host, member));
            let new = || {
                let others = running().map(|(member, _)| member);
                let mut member = like_others(&declared[host], others.clone());
                member
                    .settings_files
                    .extend(self.new_manifest(&member, others));
                member
            };
            let mut member = found.map_or_else(new, |(member, _)| member.clone());
            if self.hosts.get(host).is_some_and(Result::is_err) {
                self.use_listed_name(&mut member);
            }
            (host.clone(), member)
        });
        installed.collect()
    }

    /// Where a new member's manifest belongs, if others run in static pods and its host can, too.
    fn new_manifest<'a>(
        &self,
        member: &MemberSpec,
        mut others: impl Iterator<Item = &'a MemberSpec>,
    ) -> Option<String> {
        let dir = self.facts(&member.host)?.static_pod_dir.as_ref()?;
        others.find_map(|other| {
            let service = self.facts(&other.host)?.services.get(&other.unit)?;
            service.static_pod.as_ref()
        })?;
        Some(format!("{dir}/{}.yaml", member.unit))
    }

    /// Takes a member's name from the member list. Its settings may be unreadable, or its host down.
    fn use_listed_name(&self, member: &mut MemberSpec) {
        const VARIABLE: &str = "etcd_name";
        let listed = self.cluster.membership().unwrap_or_default();
        let id = serving(&member.host, self).map(|status| status.member_id);
        let listed = listed.iter().find(|listed| Some(listed.id) == id);
        let is_unseen = self.facts(&member.host).is_none();
        let listed = listed.or_else(|| listed_member(&member.host, self).filter(|_| is_unseen));
        if let Some(listed) = listed
            && member.origins.get(VARIABLE).is_none()
            && listed.name != member.name
            && is_file_name(&listed.name)
        {
            member.set_found(VARIABLE, listed.name.clone());
            let source = "the member list".to_owned();
            member.origins.insert(VARIABLE, source);
        }
    }

    /// The addresses of members that the inventory doesn't have.
    pub fn other_members(&self) -> Vec<String> {
        let members = self.cluster.membership().unwrap_or_default().iter();
        let is_known = |m: &&Member| self.specs.values().any(|spec| spec.name == m.name);
        let address = |member: &Member| {
            let urls = member.client_urls.iter().chain(&member.peer_urls);
            let mut urls = urls.filter_map(|url| EndpointUrl::parse(url));
            urls.find(|url| !url.is_loopback()).map(|url| url.host)
        };
        members
            .filter(|m| !is_known(m))
            .filter_map(address)
            .collect()
    }

    /// Corrects the cause for members that didn't answer because etcd listens elsewhere, or because
    /// another program has its port.
    pub fn explain_refusals(&mut self) {
        let members = self.cluster.members.iter();
        let refused = members.filter(|(_, probe)| probe.is_refused());
        let found: Vec<_> = refused
            .filter_map(|(host, _)| Some((host.clone(), listens_elsewhere(host, self)?)))
            .collect();
        for (host, detail) in found {
            let cause = SilentCause::Elsewhere;
            let silent = MemberProbe::Silent { cause, detail };
            self.cluster.members.insert(host, silent);
        }
        let hosts: Vec<_> = self.cluster.members.keys().cloned().collect();
        for host in hosts {
            if let Some(detail) = port_taken(&host, self) {
                let cause = SilentCause::Refused;
                let silent = MemberProbe::Silent { cause, detail };
                self.cluster.members.insert(host, silent);
            }
        }
    }
}

/// Which program listens on the port of a member that doesn't run.
fn port_taken(host: &HostName, view: &View) -> Option<String> {
    use SilentCause::{Error, Refused, Scheme, Timeout, Tls};
    let Some(MemberProbe::Silent {
        cause: Refused | Timeout | Scheme | Tls | Error,
        ..
    }) = view.cluster.members.get(host)
    else {
        return None;
    };
    let (spec, facts) = (view.specs.get(host)?, view.facts(host)?);
    let listener = facts.ports.get(&spec.client_port)?.as_ref()?;
    let is_other = !listener.command.is_empty() && listener.command != "etcd";
    (is_other && facts.etcd_processes.is_empty()).then(|| {
        format!(
            "`{}` (process {}) listens on port {} instead of etcd",
            listener.command, listener.pid, spec.client_port
        )
    })
}

fn listens_elsewhere(host: &HostName, view: &View) -> Option<String> {
    let (spec, facts) = (view.specs.get(host)?, view.facts(host)?);
    let Some(process) = own_process(spec, facts, view) else {
        return several_etcds(spec, facts, view);
    };
    // If the addresses match, etcd is just starting or stopping.
    let difference = address_difference(spec, &process.settings)?;
    let known = !process.settings.is_empty();
    known.then(|| {
        format!(
            "etcd is running, but not on {}: it listens on {}; check `{}`",
            spec.client_url(),
            process.settings.value("listen-client-urls"),
            difference.variable.unwrap_or("etcd_address"),
        )
    })
}
