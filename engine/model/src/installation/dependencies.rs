//! What a member needs from its host, as its settings and systemd tell it, and what a change of any of
//! that does to the member.
//!
//! ```text
//! footprint + Installation  --dependency_on-->  Exposure  --pace-->  order, guards, side effects
//! ```
//!
//! This is the first of the ways in which a run protects members from its side effects:
//!
//! - In `build/` of `engine/plan`, `exposure.rs`, `pacing.rs`, `rounds.rs` and `lockouts.rs` turn
//!   the effect on a member into batches, guards and refusals. If a runbook refers to no member,
//!   `plan_cluster` only observes the members when the plan touches something that they use.
//! - `predict/trust.rs` in `engine/plan` follows each certificate and each loaded CA through the
//!   plan. `build/peer_trust.rs` refuses to start a member whose certificate its peers would
//!   reject.
//! - `plans/member_checks.rs` in this crate derives from a plan which members need a health check.
//!   The executor checks them after each batch, and at the end of the run.
//! - `inspection/` in this crate tests whether a changed member can still use its files, reach its
//!   peers, and start again.

#![deny(clippy::wildcard_enum_match_arm)]

use std::path::Path;

use runbook_etcd::{CONFIG_FILE, Settings};

use super::{Installation, Runtime};
use crate::action::{FileState, Resource, ServiceState, SystemChange};
use crate::endpoint_url::EndpointUrl;
use crate::facts::{Account, EtcdProcess, FileKind, HostFacts, Launcher};
use crate::forecast::Reach;
use crate::package::PackageChange;
use crate::tree::is_within;

/// Go reads these to resolve a name.
const RESOLVER_FILES: [&str; 3] = ["/etc/hosts", "/etc/resolv.conf", "/etc/nsswitch.conf"];
const READ: u32 = 4;
const WRITE: u32 = 2;
const ENTER: u32 = 1;

/// What a change does to a running member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependency {
    pub reach: Reach,
    /// What the member depends on: a path, a unit, or a part of the system.
    pub name: String,
}

/// How etcd uses a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Need {
    /// A certificate or a key, which it reads for each new connection.
    Credential,
    /// It reads the file when it connects to a peer by name.
    Resolver,
    /// It writes in this directory.
    Directory,
    /// It writes everything below this directory.
    Tree,
    /// It only needs these rights when it starts.
    AtStart(u32),
}

fn needs(settings: &Settings, data_dir: Option<&str>) -> Vec<(String, Need)> {
    let config = settings.get(CONFIG_FILE);
    let files = settings.files().map(|file| match config {
        Some(config) if config == file => (file.to_owned(), Need::AtStart(READ)),
        Some(_) | None => (file.to_owned(), Need::Credential),
    });
    let mut all: Vec<_> = files.collect();
    if let Some(dir) = data_dir {
        all.push((dir.to_owned(), Need::Directory));
        all.push((format!("{dir}/member"), Need::Tree));
    }
    all.extend(settings.get("wal-dir").map(|dir| (dir.to_owned(), Need::Tree)));
    let peers = settings.get("initial-cluster").unwrap_or_default().split(',');
    let peers = peers.filter_map(|peer| Some(peer.split_once('=')?.1));
    let mut urls =
        peers.chain(settings.list("initial-advertise-peer-urls")).filter_map(EndpointUrl::parse);
    if urls.any(|url| url.ip().is_none() && !url.is_loopback()) {
        all.extend(RESOLVER_FILES.map(|file| (file.to_owned(), Need::Resolver)));
    }
    all.retain(|(path, _)| path.starts_with('/'));
    all
}

/// The path, and where it leads if it or a directory above it is known to be a link.
fn with_real_path(facts: &HostFacts, path: &str) -> Vec<String> {
    let real = Path::new(path).ancestors().find_map(|above| {
        let above = above.to_str()?;
        Some(format!("{}{}", facts.real_paths.get(above)?, &path[above.len()..]))
    });
    [path.to_owned()].into_iter().chain(real).collect()
}

/// The rights that etcd needs at `path` to use `needed`. Zero if the one has no part in the other.
fn rights_at(facts: &HostFacts, path: &str, is_dir: bool, (needed, need): &(String, Need)) -> u32 {
    let own = match need {
        Need::Credential | Need::Resolver => READ,
        Need::Directory | Need::Tree if is_dir => READ | WRITE | ENTER,
        Need::Directory | Need::Tree => READ | WRITE,
        Need::AtStart(rights) => *rights,
    };
    let mut rights = 0;
    for path in with_real_path(facts, path) {
        for needed in with_real_path(facts, needed) {
            let path = Path::new(&path);
            let needed = Path::new(&needed);
            if path == needed || *need == Need::Tree && path.starts_with(needed) {
                rights |= own;
            } else if needed.starts_with(path) {
                rights |= ENTER;
            }
        }
    }
    rights
}

impl HostFacts {
    /// Whether a change may harm an etcd that runs here, now or at its next start.
    pub fn concerns_etcd(&self, resource: Resource<'_>) -> bool {
        self.etcd_processes.iter().any(|etcd| {
            matches!(resource, Resource::Unknown | Resource::Service { .. })
                || matches!(resource, Resource::File { path, .. } if etcd.starts_with_file(self, path))
                || etcd.dependency_on(self, resource).is_some()
        })
    }
}

impl EtcdProcess {
    fn starts_with_file(&self, facts: &HostFacts, path: &str) -> bool {
        let mut files =
            facts.start_files.iter().map(String::as_str).chain(self.settings.get(CONFIG_FILE));
        // A new drop-in, or a unit file that takes precedence.
        matches!(&self.launcher, Launcher::Unit(unit) if path.contains(&format!("/{unit}.service")))
            || files.any(|file| {
                rights_at(facts, path, false, &(file.to_owned(), Need::AtStart(READ))) != 0
            })
    }

    /// What a change does to this etcd, as far as its own settings tell. For services, see
    /// [`Installation::dependency_on`].
    pub fn dependency_on(&self, facts: &HostFacts, resource: Resource<'_>) -> Option<Dependency> {
        let (reach, name) = match resource {
            Resource::File { path, state } => {
                let is_dir = matches!(state, FileState::Directory(_));
                let mut all = needs(&self.settings, self.data_dir.as_deref()).into_iter();
                let is_in_use = all.any(|needed| {
                    !matches!(needed.1, Need::AtStart(_))
                        && rights_at(facts, path, is_dir, &needed) != 0
                });
                (Reach::Affects, is_in_use.then_some(path)?)
            }
            Resource::System(change) => match change {
                SystemChange::Sysctl { .. } => (Reach::Surroundings, "the kernel's settings"),
                SystemChange::Package { change: PackageChange::Refresh, .. } => return None,
                // A package's scripts may restart any service.
                SystemChange::Package { .. } => (Reach::Surroundings, "the host's packages"),
                // A running etcd notices neither a new user nor a new binary.
                SystemChange::User(_) | SystemChange::Etcd { .. } => return None,
                // The checker makes the runbook keep quorum for this, and for a data directory.
                SystemChange::Reboot => return None,
            },
            // A program has rules of its own. The others aren't on the host, or aren't the member's.
            Resource::Unknown
            | Resource::DataDir { .. }
            | Resource::Service { .. }
            | Resource::Scratch { .. }
            | Resource::LocalFile { .. }
            | Resource::Cluster(_)
            | Resource::Auth(_)
            | Resource::Keys { .. } => return None,
        };
        let name = name.to_owned();
        Some(Dependency { reach, name })
    }
}

impl Installation<'_> {
    /// What a change does to the running member. None if the member doesn't depend on the resource.
    pub fn dependency_on(&self, resource: Resource<'_>) -> Option<Dependency> {
        let (reach, name) = if let Resource::Service { name, state, .. } = resource {
            (self.reach_of_service(name, state)?, name)
        } else if let Resource::File { path, state } = resource
            && self.manifest().is_some_and(|file| {
                file == path || state == FileState::Absent && is_within(file, path)
            })
        {
            let is_gone = state == FileState::Absent;
            (if is_gone { Reach::Stops } else { Reach::Restarts }, path)
        } else {
            return self.process?.dependency_on(self.facts, resource);
        };
        let name = name.to_owned();
        Some(Dependency { reach, name })
    }

    fn reach_of_service(&self, name: &str, state: ServiceState) -> Option<Reach> {
        let none = Default::default();
        let dependents = self.facts.dependents.get(name).unwrap_or(&none);
        let ends_member = self.ends_with_unit(name)
            || dependents.stop_with.iter().any(|unit| self.ends_with_unit(unit));
        let conflicts = dependents.stop_at_start.iter().any(|unit| self.ends_with_unit(unit));
        let is_needed = self.depends_on_unit(name)
            || dependents.start_after.iter().any(|unit| self.depends_on_unit(unit));
        match state {
            ServiceState::Stopped if ends_member => Some(Reach::Stops),
            ServiceState::Restarted if ends_member => Some(Reach::Restarts),
            ServiceState::Running | ServiceState::Restarted if conflicts => Some(Reach::Stops),
            // Whatever a running member requires is running already.
            ServiceState::Running if ends_member => None,
            ServiceState::Stopped
            | ServiceState::Restarted
            | ServiceState::Running
            | ServiceState::Reloaded => (ends_member || is_needed).then_some(Reach::Affects),
        }
    }

    /// Whom the member acts as. None if nothing shows that.
    pub fn account(&self) -> Option<Account> {
        let measured = self.process.and_then(|etcd| self.facts.accounts.get(&etcd.pid));
        let is_named = self.runtime == Runtime::Unit && !self.has_dynamic_user();
        let named = self.next_start().filter(|_| is_named);
        measured.cloned().or_else(|| Some(Account::named(&named?.user)))
    }

    /// What the member couldn't use once `path` is as in `after`, although it could in `before`. If
    /// the old mode already seems to keep etcd out, something else lets it in, such as an ACL.
    pub fn lockout(
        &self,
        account: &Account,
        path: &str,
        [before, after]: [&HostFacts; 2],
    ) -> Option<String> {
        // A container's own settings name paths within it.
        let settings = match self.runtime {
            Runtime::Unit | Runtime::Process => self.next_start().map(|next| &next.settings),
            Runtime::StaticPod(_)
            | Runtime::Container(_)
            | Runtime::Pod(_)
            | Runtime::Unmanaged(_)
            | Runtime::Embedded(_) => None,
        };
        let settings = settings.or_else(|| self.running_settings())?;
        let mut all = needs(settings, Some(&self.spec.data_dir));
        all.extend(self.unit_program().map(|etcd| (etcd.to_owned(), Need::AtStart(ENTER))));
        let was = access(before, path);
        let is_dir = is_directory(after, path);
        let Some(now @ (owner, _, mode)) = access(after, path) else {
            let (needed, _) = all
                .iter()
                .find(|(needed, need)| *need == Need::Credential && is_within(needed, path))?;
            let is_gone = after.files.get(path)?.kind == FileKind::Absent;
            return is_gone.then(|| format!("etcd reads {needed} for each new connection"));
        };
        let (needed, _) = all.iter().find(|needed| {
            let rights = rights_at(self.facts, path, is_dir, needed);
            account.lacks(rights, now) && !was.is_some_and(|was| account.lacks(rights, was))
        })?;
        let user = account.user.first()?;
        Some(format!(
            "etcd runs as `{user}`, who can't use {needed} once {path} has owner {owner} and mode {mode:04o}"
        ))
    }
}

fn is_directory(facts: &HostFacts, path: &str) -> bool {
    facts.dirs.get(path).is_some_and(|dir| dir.exists)
        || facts.files.get(path).is_some_and(|file| file.kind == FileKind::Dir)
}

/// The owner, the group and the mode of a directory or a regular file.
fn access<'f>(facts: &'f HostFacts, path: &str) -> Option<(&'f str, &'f str, u32)> {
    if let Some(dir) = facts.dirs.get(path).filter(|dir| dir.exists) {
        return Some((&dir.owner, &dir.group, dir.mode));
    }
    let file = facts.files.get(path)?;
    matches!(file.kind, FileKind::File | FileKind::Dir).then_some((
        &file.owner,
        &file.group,
        file.mode,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn depends_on(flags: &[&str], links: &[(&str, &str)], path: &str) -> bool {
        let etcd = EtcdProcess {
            settings: Settings::from_flags(flags.iter().copied(), "test"),
            data_dir: Some("/var/lib/etcd".to_owned()),
            ..EtcdProcess::default()
        };
        let links = links.iter().map(|(from, to)| ((*from).to_owned(), (*to).to_owned()));
        let facts = HostFacts { real_paths: links.collect(), ..HostFacts::default() };
        let state = FileState::Absent;
        etcd.dependency_on(&facts, Resource::File { path, state }).is_some()
    }

    #[test]
    fn a_member_depends_on_the_paths_in_its_settings_and_on_those_above() {
        let flags =
            ["--key-file=/etc/ssl/etcd/key", "--wal-dir=/wal", "--config-file=/srv/etcd.yml"];
        for path in ["/etc/ssl/etcd/key", "/etc/ssl", "/var/lib/etcd/member/snap", "/wal/1.wal"] {
            assert!(depends_on(&flags, &[], path), "{path}");
        }
        let others = ["/etc/ssl/etcd/key.old", "/etc/ssl/et", "/var/lib/etcd/notes", "/etc/hosts"];
        for path in others.into_iter().chain(["/srv/etcd.yml"]) {
            assert!(!depends_on(&flags, &[], path), "{path}");
        }
    }

    #[test]
    fn the_files_of_the_next_start_concern_etcd() {
        let etcd =
            EtcdProcess { launcher: Launcher::Unit("kv".to_owned()), ..EtcdProcess::default() };
        let facts = HostFacts {
            etcd_processes: vec![etcd],
            start_files: ["/opt/kv/env".to_owned()].into(),
            ..HostFacts::default()
        };
        let concerns =
            |path| facts.concerns_etcd(Resource::File { path, state: FileState::Absent });
        assert!(
            ["/opt/kv/env", "/opt/kv", "/etc/systemd/system/kv.service.d/a.conf"]
                .into_iter()
                .all(concerns)
        );
        assert!(!["/opt/kv/notes", "/etc/systemd/system/mykv.service"].into_iter().any(concerns));
        assert!(
            facts.concerns_etcd(Resource::Unknown)
                && !HostFacts::default().concerns_etcd(Resource::Unknown)
        );
    }

    #[test]
    fn links_are_followed_on_both_sides() {
        let flags = ["--key-file=/etc/live/key"];
        assert!(depends_on(&flags, &[("/etc/live/key", "/srv/archive/key1")], "/srv/archive"));
        assert!(depends_on(&flags, &[("/opt/pki", "/etc/live")], "/opt/pki/key"));
        assert!(depends_on(&[], &[("/var/lib/etcd", "/data/etcd")], "/data/etcd/member/wal"));
    }

    #[test]
    fn only_peers_with_names_need_the_resolver() {
        assert!(depends_on(&["--initial-cluster=a=https://etcd1:2380"], &[], "/etc/hosts"));
        assert!(!depends_on(&["--initial-cluster=a=https://10.0.0.1:2380"], &[], "/etc/hosts"));
    }
}
