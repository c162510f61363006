//! Gives the variables that the inventory doesn't set the values that the hosts have.

use std::collections::BTreeMap;

use runbook_etcd::{CONFIG_FILE, NextStart};

use super::differences::{differences, is_file_name};
use super::{Installation, Runtime};
use crate::cluster::Member;
use crate::endpoint_url::EndpointUrl;
use crate::facts::{FileKind, HostFacts};
use crate::guard::listed_member;
use crate::host::{HostName, MemberSpec};
use crate::view::View;

/// The usual names of a member's certificates and keys, and the flags that name them.
const PKI_FILES: [(&str, &str); 5] = [
    ("ca.crt", "trusted-ca-file"),
    ("server.crt", "cert-file"),
    ("server.key", "key-file"),
    ("peer.crt", "peer-cert-file"),
    ("peer.key", "peer-key-file"),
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
                let mut member = discover(&installation);
                self.use_listed_name(&mut member);
                Some((host, (member, installation.process.is_some())))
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
        others.find(|other| {
            let runtime = self.installation(&other.host).map(|found| found.runtime);
            matches!(runtime, Some(Runtime::StaticPod(_)))
        })?;
        Some(format!("{dir}/{}.yaml", member.unit))
    }

    /// Takes a member's name from the member list. Its settings may be unreadable, or its host down.
    fn use_listed_name(&self, member: &mut MemberSpec) {
        const VARIABLE: &str = "etcd_name";
        let listed = self.cluster.membership().unwrap_or_default();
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
}

/// The member as it is installed: variables that the inventory doesn't set have the host's values.
fn discover(installation: &Installation<'_>) -> MemberSpec {
    let Installation {
        spec,
        facts,
        process: running,
        ..
    } = *installation;
    let mut found = spec.clone();
    let next = installation.next_start();
    if running.is_none() && next.is_none_or(|next| next.settings.get("data-dir").is_none()) {
        // Such a unit isn't finished, or isn't a member's.
        return found;
    }
    let next = |found: &MemberSpec| {
        let mut differences = differences(&installation.with_spec(found), false).into_iter();
        differences.find_map(|d| {
            let variable = d.variable?;
            let is_default = found.origins.get(variable).is_none();
            let source = d.source.unwrap_or_else(|| "the host".to_owned());
            is_default.then_some((variable, d.value?, source))
        })
    };
    // One at a time: a new port may show that the scheme or the address differs, too.
    while let Some((variable, value, source)) = next(&found) {
        found.set_found(variable, value);
        found.origins.insert(variable, source);
    }
    let settings = running.map(|process| &process.settings);
    let settings = settings.filter(|settings| !settings.is_empty());
    let next = facts.services.get(&found.unit);
    let next = next.and_then(|service| service.next_start.as_ref());
    found.settings_files = next.map_or_else(Vec::new, |next| foreign_files(&found, facts, next));
    let settings = settings.or(next.map(|next| &next.settings));
    for (name, flag) in PKI_FILES {
        let path = settings.and_then(|settings| settings.get(flag));
        if let Some(path) = path.filter(|path| **path != found.pki_file(name)) {
            found.pki_files.insert(name.to_owned(), path.to_owned());
        }
    }
    found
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
    next.launch_files
        .iter()
        .chain(&next.files)
        .cloned()
        .collect()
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
