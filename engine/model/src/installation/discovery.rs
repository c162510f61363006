//! Gives the variables that the inventory doesn't set the values that the hosts have.

use std::collections::BTreeMap;
use std::net::IpAddr;

use runbook_etcd::{CONFIG_FILE, NextStart, Settings};

use super::container::{keep_script_values, use_container};
use super::differences::{is_file_name, proven_differences};
use super::listeners::use_listen_address;
use super::new_listeners::{inherit, listen_like_others};
use super::urls::{addresses_in, former_addresses, use_peer_urls};
use super::{Installation, Runtime};
use crate::cluster::Member;
use crate::endpoint_url::{EndpointUrl, is_loopback};
use crate::facts::{FileKind, HostFacts, PATH_DIRS};
use crate::guard::listed_member;
use crate::host::{DEFAULT_UNIT, HostName, MemberSpec, SELF_SIGNED, Scheme};
use crate::identity::{Tie, home_of};
use crate::view::View;

/// The usual names of a member's certificates and keys, and the flags that name them.
const PKI_FILES: [(&str, &str); 5] = [
    ("ca.crt", "trusted-ca-file"),
    ("server.crt", "cert-file"),
    ("server.key", "key-file"),
    ("peer.crt", "peer-cert-file"),
    ("peer.key", "peer-key-file"),
];

/// The variables that a new member takes from the others, if they all have the same value.
pub const INHERITED: [&str; 8] = [
    "etcd_client_port",
    "etcd_data_dir",
    "etcd_peer_port",
    "etcd_pki_dir",
    "etcd_scheme",
    "etcd_peer_scheme",
    "etcd_user",
    "etcd_wal_dir",
];

impl View {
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
                let installation = Installation::new(spec, self.facts(host)?, self);
                let mut member = self.discover(&installation);
                self.use_listed_name(&mut member);
                Some((host, (member, installation.process.is_some())))
            })
            .collect();
        let running = || found.values().filter(|(_, is_running)| *is_running);
        // In a cluster that is down, the stopped members show what a new one should look like.
        let examples = found.values().filter(|(member, is_running)| match running().next() {
            Some(_) => *is_running,
            None => self.is_installed(member, std::iter::empty()),
        });
        let installed = self.specs.keys().map(|host| {
            if self.specs[host].is_pod {
                return (host.clone(), self.member_in_pod(&self.specs[host]));
            }
            let others = running().map(|(member, _)| member);
            let found = found.get(host).filter(|(member, is_running)| {
                *is_running || self.is_installed(member, others.clone())
            });
            let new = || {
                let mut member = like_others(&declared[host], examples.clone().map(|(m, _)| m));
                listen_like_others(&mut member, self);
                self.use_own_pki_dir(&mut member, examples.clone().next().is_some());
                member.settings_files.extend(self.new_manifest(&member, others.clone()));
                member
            };
            let mut member = found.map_or_else(new, |(member, _)| member.clone());
            if self.is_new_on_loopback(&member) && !is_loopback(&declared[host].peer_url()) {
                let address = declared[host].peer_address().to_owned();
                member.set_found("etcd_peer_address", address);
            }
            if self.hosts.get(host).is_some_and(Result::is_err) {
                self.use_listed_name(&mut member);
            }
            (host.clone(), member)
        });
        installed.collect()
    }

    /// A new cluster with a unit of its own may share its hosts with another one, now or later, so its
    /// certificates get their own directory. Only certificates that someone has put there for it keep
    /// the default one.
    fn use_own_pki_dir(&self, member: &mut MemberSpec, has_others: bool) {
        const VARIABLE: &str = "etcd_pki_dir";
        let Some(facts) = self.facts(&member.host) else {
            return;
        };
        let certificate = facts.files.get(&member.pki_file("server.crt"));
        let is_prepared = facts.etcd_processes.is_empty()
            && certificate.is_some_and(|file| file.kind == FileKind::File && !file.ours);
        let has_own_unit = member.is_declared("etcd_unit") && member.unit != DEFAULT_UNIT;
        if has_own_unit && !has_others && !is_prepared && member.origins.get(VARIABLE).is_none() {
            member.set_found(VARIABLE, format!("/etc/etcd/{}-pki", member.unit));
            member.origins.insert(VARIABLE, "the name of its unit".to_owned());
        }
    }

    /// Whether a member without data would join others with a peer URL that they can't use.
    fn is_new_on_loopback(&self, member: &MemberSpec) -> bool {
        let data = self.facts(&member.host).and_then(|facts| facts.data_dirs.get(&member.data_dir));
        self.specs.len() > 1
            && is_loopback(&member.peer_url())
            && data.is_some_and(|data| !data.exists || data.empty)
    }

    /// Whether a stopped member is as its host describes it. A unit or a manifest with a member's
    /// settings is an installation, with or without data. `running` are the members that run.
    fn is_installed<'a>(
        &self,
        member: &MemberSpec,
        mut running: impl Iterator<Item = &'a MemberSpec>,
    ) -> bool {
        let Some(facts) = self.facts(&member.host) else {
            return true;
        };
        if Installation::new(member, facts, self).distribution().is_some() {
            return true;
        }
        let data = facts.data_dirs.get(&member.data_dir);
        // If discovery has just found the directory or the unit, the next round looks at them.
        let Some(service) = facts.services.get(&member.unit) else {
            return true;
        };
        if facts.container.is_some() || data.is_none_or(|data| data.exists && !data.empty) {
            return true;
        }
        let files = &member.settings_files;
        // A package's own file has the same path as the others', but only loopback URLs.
        let is_configured =
            service.next_start.as_ref().is_none_or(|next| has_member_settings(&next.settings));
        let is_like_others =
            is_configured && !files.is_empty() && running.any(|m| m.settings_files == *files);
        let belongs = match self.cluster.membership() {
            // On a host that is about to join, other settings are leftovers.
            Some(listed) => listed
                .iter()
                .any(|m| m.name == member.name && (is_configured || self.specs.len() == 1)),
            None => {
                let next = service.next_start.as_ref();
                next.is_some_and(|next| has_member_settings(&next.settings))
                    || member.is_declared("etcd_config") && !files.is_empty()
                    // A single member needs no more than its package's settings.
                    || self.specs.len() == 1 && service.enabled && !files.is_empty()
            }
        };
        service.exists && (belongs || is_like_others)
    }

    /// The member as it is installed: variables that the inventory doesn't set have the host's values.
    fn discover(&self, installation: &Installation<'_>) -> MemberSpec {
        let mut found = installation.spec.clone();
        use_container(&mut found, installation);
        let next = installation.written_settings();
        if installation.process.is_none() && next.is_none_or(|next| next.get("data-dir").is_none())
        {
            // Such a unit isn't finished, or isn't a member's.
            return found;
        }
        let status = self.status_of(&found.host);
        let has_leader = status.is_some_and(|status| status.leader != 0);
        let facts = installation.facts;
        if let Some(start) = installation.next_start()
            && foreign_files(&found, facts, start).is_empty()
        {
            use_listen_address(&mut found, &start.settings, &facts.addresses, has_leader);
        }
        if !has_leader && let Some(settings) = next {
            found.former_addresses = former_addresses(&found, facts, settings);
        } else {
            found.former_addresses.clear();
        }
        use_variables(&mut found, installation);
        use_files(&mut found, installation);
        if let Some(settings) = installation.current_settings() {
            let mut members = self.member_list_for(&found.host).iter();
            let listed = members.find(|listed| match status {
                Some(status) => listed.id == status.member_id,
                None => self.is_own_entry(listed, &found, settings),
            });
            // The list only outranks the settings while the members are known to reach each other by it.
            let is_unset = settings.get("initial-advertise-peer-urls").is_none();
            let listed = listed.filter(|m| {
                if m.has_default_peer_url() {
                    is_unset && self.specs.len() == 1
                } else {
                    is_unset || self.cluster.led_member().is_some()
                }
            });
            use_peer_urls(&mut found, settings, listed);
        }
        keep_script_values(&mut found, installation, self.specs.len() > 1);
        found
    }

    /// Whether an entry of the member list is that of a member which doesn't respond. Its settings
    /// may have an outdated peer URL, but a name alone doesn't show that: another host may have it, too.
    fn is_own_entry(&self, entry: &Member, member: &MemberSpec, settings: &Settings) -> bool {
        let own = self.facts(&member.host).map(|facts| &facts.addresses);
        let is_own = |address: &IpAddr| own.is_some_and(|own| own.contains(address));
        let urls = entry.peer_urls.iter();
        let mut listed = urls.filter_map(|url| EndpointUrl::parse(url)?.ip());
        let advertises_other_address = !listed.any(|address| is_own(&address))
            && addresses_in(settings, "initial-advertise-peer-urls").any(|ip| is_own(&ip));
        let is_on_other_host = home_of(entry, self)
            .is_some_and(|(home, tie)| home.host != member.host && tie >= Tie::Settings);
        entry.name == member.name && !advertises_other_address && !is_on_other_host
    }

    /// Where a new member's manifest belongs, if others run in static pods and its host can, too.
    fn new_manifest<'a>(
        &self,
        member: &MemberSpec,
        mut others: impl Iterator<Item = &'a MemberSpec>,
    ) -> Option<String> {
        let dir = self.facts(&member.host)?.static_pod_dir.as_ref()?;
        others.find(|other| {
            let runtime = self.installation_on_host(&other.host).map(|found| found.runtime);
            matches!(runtime, Some(Runtime::StaticPod(_)))
        })?;
        Some(format!("{dir}/{}.yaml", member.unit))
    }

    /// The list in which a host's member id means that member. Clusters of one may share their ids.
    fn member_list_for(&self, host: &HostName) -> &[Member] {
        let twin = self.status_of(host).filter(|status| self.cluster.has_twin(status));
        let own = twin.and_then(|status| status.members.as_deref());
        own.or(self.cluster.membership()).unwrap_or_default()
    }

    /// Takes a member's name from the member list. Its settings may be unreadable, or its host down.
    fn use_listed_name(&self, member: &mut MemberSpec) {
        const VARIABLE: &str = "etcd_name";
        let listed = self.member_list_for(&member.host);
        let id = self.status_of(&member.host).map(|status| status.member_id);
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
}

/// Whether someone has set up a member. Packages come with a name, a data directory and URLs on the
/// loopback address, and nothing else.
pub fn has_member_settings(settings: &Settings) -> bool {
    settings.iter().any(|(flag, _)| match flag {
        "name" | "data-dir" | CONFIG_FILE => false,
        _ if flag.ends_with("-urls") => {
            let mut urls = settings.list(flag).map(EndpointUrl::parse);
            urls.any(|url| url.is_none_or(|url| !url.is_loopback()))
        }
        _ => true,
    })
}

pub(super) fn use_variables(found: &mut MemberSpec, installation: &Installation<'_>) {
    let next = |found: &MemberSpec| {
        let mut differences = proven_differences(&installation.with_spec(found)).into_iter();
        differences.find_map(|d| {
            let variable = d.variable?;
            let is_default = found.origins.get(variable).is_none();
            let source = d.source.unwrap_or_else(|| "the host".to_owned());
            is_default.then_some((variable, d.value?, source))
        })
    };
    // One at a time: a new port may show that the scheme or the address differs, too.
    while let Some((variable, value, source)) = next(found) {
        found.set_found(variable, value);
        found.origins.insert(variable, source);
    }
}

/// Finds the files with the member's settings and certificates, and its binaries.
fn use_files(found: &mut MemberSpec, installation: &Installation<'_>) {
    let facts = installation.facts;
    let next = facts.services.get(&found.unit);
    let next = next.and_then(|service| service.next_start.as_ref());
    found.settings_files = next.map_or_else(Vec::new, |next| foreign_files(found, facts, next));
    let settings = installation.running_settings();
    let settings = settings
        .or(installation.server().map(|server| &server.etcd))
        .or(next.map(|next| &next.settings));
    for (name, flag) in PKI_FILES {
        let path = settings.and_then(|settings| settings.get(flag));
        if let Some(path) = path.filter(|path| **path != found.pki_file(name)) {
            found.pki_files.insert(name.to_owned(), path.to_owned());
        }
    }
    let sides = [
        ("server.crt", "", "client", found.scheme),
        ("peer.crt", "peer-", "peer", found.peer_scheme()),
    ];
    for (name, prefix, folder, scheme) in sides {
        let is_on =
            |flag| settings.is_some_and(|settings| settings.is_on(&format!("{prefix}{flag}")));
        // etcd ignores `auto-tls` if it has a certificate.
        if scheme == Scheme::Https
            && is_on("auto-tls")
            && !is_on("cert-file")
            && !found.switches_to_tls
        {
            use_self_signed(found, name, folder);
        }
    }
    if let Some(dir) = unit_bin_dir(&installation.with_spec(found)) {
        let source = format!("{}.service", found.unit);
        found.set_found("etcd_bin_dir", dir);
        found.origins.insert("etcd_bin_dir", source);
    }
}

/// The directory of the etcd that the unit starts, if the probe found no etcd or another one.
fn unit_bin_dir(installation: &Installation<'_>) -> Option<String> {
    let Installation { spec, facts, .. } = installation;
    let program = installation.unit_program().filter(|_| spec.bin_dir.is_none())?;
    let dir = program.strip_suffix("/etcd")?;
    let binaries = &facts.binaries;
    let is_removed = PATH_DIRS.contains(&dir) && !binaries.etcd_files.contains_key(program);
    // runbook's own unit is written again for the etcd that was found.
    let is_found = facts.tool("etcd").is_some_and(|etcd| {
        installation.settings.is_ours() || binaries.resolve(&etcd.path) == binaries.resolve(program)
    });
    (!is_removed && !is_found).then(|| dir.to_owned())
}

/// The files that decide how etcd starts, unless runbook wrote all of them.
fn foreign_files(spec: &MemberSpec, facts: &HostFacts, next: &NextStart) -> Vec<String> {
    let unit = spec.unit_file();
    let is_foreign = |path: &String| {
        let found = facts.files.get(path);
        found.is_some_and(|file| file.kind == FileKind::File && !file.ours)
    };
    let is_own_layout = next.files == [spec.config.as_str()]
        && next.launch_files.iter().all(|file| *file == unit)
        && next.settings.get(CONFIG_FILE).is_none();
    if is_own_layout && !is_foreign(&spec.config) && !is_foreign(&unit) {
        return Vec::new();
    }
    next.launch_files.iter().chain(&next.files).cloned().collect()
}

/// A member that isn't installed yet, with what all others have in common.
fn like_others<'a>(
    declared: &MemberSpec,
    others: impl Iterator<Item = &'a MemberSpec> + Clone,
) -> MemberSpec {
    let mut member = declared.clone();
    for variable in INHERITED {
        let mut values = others.clone().map(|other| other.found_value(variable));
        if let Some(value) = values.next()
            && member.origins.get(variable).is_none()
            && values.all(|other| other == value)
        {
            inherit(&mut member, variable, value);
        }
    }
    for (name, folder, scheme) in
        [("server.crt", "client", member.scheme), ("peer.crt", "peer", member.peer_scheme())]
    {
        let mut others = others.clone().peekable();
        if scheme == Scheme::Https
            && others.peek().is_some()
            && others.all(|other| other.self_signed(name).is_some())
        {
            use_self_signed(&mut member, name, folder);
        }
    }
    member
}

/// Notes where `auto-tls` makes etcd keep its own certificate.
fn use_self_signed(member: &mut MemberSpec, name: &str, folder: &str) {
    let path = format!("{}/fixtures/{folder}/cert.pem", member.data_dir);
    member.pki_files.insert(format!("{SELF_SIGNED}{name}"), path);
}
