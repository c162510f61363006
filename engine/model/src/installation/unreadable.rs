//! What a host has, but doesn't let the user read. It is neither absent nor a default.

use std::collections::BTreeMap;

use super::{Installation, Runtime};
use crate::facts::{EtcdProcess, FileKind, HostFacts};
use crate::host::HostName;
use crate::view::View;

pub const BECOME_HELP: &str = "work as root: pass --become, or set `ansible_become=true`";

fn cannot_read<'a>(user: &str, mut paths: impl Iterator<Item = &'a String>) -> Option<String> {
    let shown: Vec<_> = paths.by_ref().take(3).map(String::as_str).collect();
    let more = match paths.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    (!shown.is_empty()).then(|| format!("`{user}` can't read {}{more}", shown.join(", ")))
}

impl EtcdProcess {
    /// Whether the flag's value is known, even if that is etcd's default.
    pub fn shows(&self, flag: &str) -> bool {
        self.settings.get(flag).is_some() || !self.has_hidden_settings && !self.settings.is_empty()
    }
}

impl HostFacts {
    /// The requested paths and kernel settings that only look absent.
    fn hidden_paths(&self) -> impl Iterator<Item = &String> {
        self.unreadable.iter().filter(|path| {
            self.files.get(*path).is_some_and(|file| file.kind == FileKind::Absent)
                || self.dirs.get(*path).is_some_and(|dir| !dir.exists)
                || path.starts_with("/proc/sys/")
        })
    }
}

impl Installation<'_> {
    /// Why it's unknown when some of the member's certificates expire.
    pub(crate) fn unreadable_certificates(&self) -> Option<String> {
        let files = self.spec.certificate_files().into_iter();
        let paths = files.filter_map(|(_, path)| self.facts.unreadable.get(&path));
        let what = cannot_read(&self.facts.user, paths)?;
        Some(format!("{what} on `{}`; {BECOME_HELP}", self.spec.host))
    }

    /// Why the member's settings are unknown, if another user could read them.
    pub fn unreadable_settings(&self) -> Option<String> {
        let HostFacts { user, unreadable, unreadable_settings, .. } = self.facts;
        let file = match self.runtime {
            Runtime::Process => unreadable.get(&self.spec.config),
            Runtime::Embedded(_) if self.running_settings().is_none() => {
                self.facts.server.as_ref().and_then(|server| server.unreadable.as_ref())
            }
            _ if self.next_start().is_some() => return None,
            Runtime::Unit
            | Runtime::StaticPod(_)
            | Runtime::Container(_)
            | Runtime::Pod(_)
            | Runtime::Unmanaged(_)
            | Runtime::Embedded(_) => unreadable_settings.get(&self.spec.unit),
        };
        cannot_read(user, file.into_iter()).or_else(|| {
            // Without its settings, a process may not have been recognized as the member.
            let may_be_member =
                |p: &&EtcdProcess| p.data_dir.is_none() && self.runtime != Runtime::Process;
            let process = self.process.or(self.facts.etcd_processes.iter().find(may_be_member));
            let pid = process.filter(|p| p.has_hidden_settings && user != "root")?.pid;
            Some(format!("`{user}` can't read the settings of the running etcd (process {pid})"))
        })
    }
}

impl View {
    /// One line about all that the hosts didn't let the user read.
    pub fn unreadable_warning(&self) -> Option<String> {
        let mut hosts: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for host in self.hosts.keys() {
            let settings = self.installation_on_host(host).and_then(|i| i.unreadable_settings());
            let others = || {
                let facts = self.facts(host)?;
                cannot_read(&facts.user, facts.unreadable.iter())
            };
            // Without the settings, the other paths are only defaults.
            if let Some(what) = settings.or_else(others) {
                hosts.entry(what).or_default().push(host.as_str());
            }
        }
        let parts = hosts.iter().map(|(what, hosts)| format!("{what} on {}; ", hosts.join(", ")));
        (!hosts.is_empty()).then(|| parts.collect::<String>() + BECOME_HELP)
    }

    /// A host with files that a plan would wrongly take for absent, and what to say about them.
    /// `is_needed` says whether the plan depends on a host's path.
    pub fn hidden_files(
        &self,
        is_needed: impl Fn(&HostName, &str) -> bool,
    ) -> Option<(&HostName, String)> {
        self.hosts.keys().find_map(|host| {
            let facts = self.facts(host)?;
            let paths = facts.hidden_paths().filter(|path| is_needed(host, path));
            Some((host, cannot_read(&facts.user, paths)?))
        })
    }
}
