//! What a finished run has left on a cluster, and whether that is still there.
//!
//! Only the run's own changes count. Someone may edit another line of the same file, or restart a
//! member, and the change is still in effect.
//!
//! Of certificates and files with secrets, only their existence is checked. Owners, modes,
//! passwords, keys, whether other services are running, and hosts without a member aren't checked.
//! A shell command could change anything, so only the changes after a host's last one count, unless
//! it is marked `changes nothing`.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::action::{
    Access, FileContent, FileState, Resource, ScratchUse, ServiceState, SystemChange,
};
use runbook_model::facts::{FileFacts, FileKind, FileQuery, HostFacts, ProbeRequest, ServiceQuery};
use runbook_model::guard::{Guard, Verdict, evaluate};
use runbook_model::host::{HostName, ServiceManager};
use runbook_model::line::with_line;
use runbook_model::package::{PackageChange, version_matches};
use runbook_model::plan::{
    Change, OnUnreachable, Plan, PlanItem, PlanStep, PlannedAction, PlannedGuard,
};
use runbook_model::secret::MASK;
use runbook_model::tree::is_within;
use runbook_model::view::View;

use crate::cluster_effects::ClusterEffects;

/// Bytes of a file that are read to look for its lines.
const CONTENT_LIMIT: u64 = 1 << 20;

/// The lasting effects of a plan, as far as hosts and members can be asked about them.
#[derive(Clone, Debug, Default)]
pub struct Effects {
    /// The last `ensure version-runs`.
    version: Option<Guard>,
    pub cluster: ClusterEffects,
    pub hosts: BTreeMap<HostName, HostEffects>,
}

#[derive(Clone, Debug, Default)]
pub struct HostEffects {
    files: BTreeMap<String, FileEffect>,
    directories: BTreeMap<String, Access>,
    /// Files and directories that only got another mode or owner.
    accesses: BTreeMap<String, Access>,
    /// Whether each unit starts at boot.
    at_boot: BTreeMap<String, bool>,
    sysctls: BTreeMap<String, String>,
    packages: BTreeMap<String, PackageEffect>,
}

#[derive(Clone, Debug)]
enum FileEffect {
    Lines(Lines),
    /// With its SHA-256, unless the plan doesn't have the content.
    Present(Option<String>),
    Link(String),
    Removed,
}

#[derive(Clone, Debug, Default)]
struct Lines {
    added: BTreeSet<String>,
    removed: BTreeSet<String>,
    /// The patterns of `line absent`.
    absent: BTreeSet<String>,
}

#[derive(Clone, Debug)]
enum PackageEffect {
    Installed(Option<String>),
    Removed,
}

impl Effects {
    pub fn of(plan: &Plan) -> Self {
        let mut effects = Self::default();
        for item in &plan.items {
            match item {
                PlanItem::Step(step) if step.skipped.is_none() => effects.add_step(step),
                PlanItem::Ensure(guard) => effects.add_guard(guard),
                _ => {}
            }
        }
        for host in effects.hosts.values_mut() {
            // These are the run's temporary files and backups.
            host.files.retain(|path, _| !path.contains(&plan.run));
            host.directories.retain(|path, _| !path.contains(&plan.run));
            host.accesses.retain(|path, _| !path.contains(&plan.run));
        }
        effects
    }

    fn add_step(&mut self, step: &PlanStep) {
        for work in &step.work {
            if work.host.is_here() {
                continue;
            }
            let host = self.hosts.entry(work.host.clone()).or_default();
            for planned in work.actions.iter().filter(|a| a.changes_host()) {
                host.add(planned);
                self.version = None;
            }
            for planned in work.actions.iter().filter(|a| a.may_change()) {
                planned.action.resources().for_each(|one| self.cluster.add(one));
            }
            if step.on_unreachable == OnUnreachable::Skip {
                *host = HostEffects::default();
            }
        }
        step.ensures.iter().for_each(|guard| self.add_guard(guard));
    }

    fn add_guard(&mut self, planned: &PlannedGuard) {
        let is_version = |guard: &&Guard| matches!(guard, Guard::VersionRuns { .. });
        if let Some(version) = planned.demanded().find(is_version)
            && planned.is_binding()
        {
            self.version = Some(version.clone());
        }
    }

    /// Names the members that run another version than the run left them with.
    pub fn other_version(&self, view: &View) -> Option<String> {
        let verdict = evaluate(self.version.as_ref()?, view);
        matches!(verdict, Verdict::Violated { .. }).then(|| verdict.headline().to_owned())
    }
}

impl HostEffects {
    fn add(&mut self, planned: &PlannedAction) {
        let diff = match &planned.change {
            Change::Changes { diff, .. } => diff.as_deref(),
            _ => None,
        };
        for resource in planned.action.resources() {
            self.add_resource(resource, diff);
        }
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    fn add_resource(&mut self, resource: Resource<'_>, diff: Option<&str>) {
        match resource {
            Resource::File { path, state } => self.add_file(path, state, diff),
            Resource::Scratch { path, usage: ScratchUse::Removed } => {
                self.add_file(path, FileState::Absent, None)
            }
            Resource::System(change) => self.add_system_change(change),
            // Whether a service runs isn't lasting: it may end by itself, or start with another one.
            Resource::Service { name, state, at_boot, manifest } => {
                self.at_boot.extend(at_boot.map(|starts| (name.to_owned(), starts)));
                if let Some((manifest, aside)) = manifest {
                    self.move_manifest(manifest, aside, state);
                }
            }
            // Its successor has the owner and mode that etcd needs. The settings show where it is.
            Resource::DataDir { path, .. } => {
                self.directories.remove(path);
                self.accesses.remove(path);
            }
            // The run itself may have changed any of its earlier work with this program.
            Resource::Unknown => *self = Self::default(),
            // These don't outlast the run, or aren't on the host.
            Resource::Scratch { .. }
            | Resource::LocalFile { .. }
            | Resource::Cluster(_)
            | Resource::Auth(_)
            | Resource::Keys { .. } => {}
        }
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    fn add_file(&mut self, path: &str, state: FileState<'_>, diff: Option<&str>) {
        let lines = match self.files.get(path) {
            Some(FileEffect::Lines(lines)) => lines.clone(),
            _ => Lines::default(),
        };
        if !matches!(state, FileState::Line { .. }) {
            self.accesses.remove(path);
        }
        let effect = match state {
            FileState::Directory(access) => {
                self.directories.insert(path.to_owned(), access.clone());
                return;
            }
            FileState::Written { content, .. } => match content {
                FileContent::Text(text) | FileContent::Edited { text } => {
                    let lines = lines.written(text, diff);
                    if lines.has_only_masked_removals() {
                        FileEffect::Present(content.facts().sha256)
                    } else {
                        FileEffect::Lines(lines)
                    }
                }
                FileContent::Patched(_) => {
                    FileEffect::Lines(lines.patched(diff.unwrap_or_default()))
                }
                FileContent::Link { target } => FileEffect::Link(target.clone()),
                FileContent::Secret(_) => FileEffect::Present(None),
            },
            FileState::Line { line, pattern } => FileEffect::Lines(lines.edited(line, pattern)),
            FileState::Uploaded { sha256, .. } => FileEffect::Present(sha256.map(str::to_owned)),
            FileState::NewAccess(access) => {
                self.directories.remove(path);
                self.accesses.extend(access.map(|access| (path.to_owned(), access.clone())));
                return;
            }
            FileState::Copied => FileEffect::Present(None),
            FileState::Absent => {
                self.files.retain(|known, _| !is_within(known, path));
                self.directories.retain(|known, _| !is_within(known, path));
                self.accesses.retain(|known, _| !is_within(known, path));
                FileEffect::Removed
            }
            // The operator may remove a copy, and only an undo puts a file back.
            FileState::SafetyCopy | FileState::AsBefore => return,
        };
        self.files.insert(path.to_owned(), effect);
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    fn add_system_change(&mut self, change: SystemChange<'_>) {
        match change {
            SystemChange::Sysctl { name, value } => {
                self.sysctls.insert(name.to_owned(), value.to_owned());
            }
            SystemChange::Etcd { packages } => self.add_packages(packages),
            SystemChange::Package { name, change } => match change {
                PackageChange::Install(packages) => self.add_packages(packages),
                PackageChange::Remove => {
                    self.packages.insert(name.to_owned(), PackageEffect::Removed);
                }
                // The plan doesn't know the versions that these lead to.
                PackageChange::Upgrade { .. } | PackageChange::Refresh | PackageChange::Restore => {
                }
            },
            SystemChange::Reboot => {
                let volatile = ["/run/", "/var/run/", "/tmp/", "/dev/"];
                let stays = |path: &str| !volatile.iter().any(|dir| path.starts_with(dir));
                self.files.retain(|path, _| stays(path));
                self.directories.retain(|path, _| stays(path));
                self.accesses.retain(|path, _| stays(path));
                self.sysctls.clear();
            }
            // The member's health shows whether its user is still there.
            SystemChange::User(_) => {}
        }
    }

    fn add_packages(&mut self, packages: &[(String, Option<String>)]) {
        for (name, version) in packages.iter().cloned() {
            self.packages.insert(name, PackageEffect::Installed(version));
        }
    }

    /// A run edits the manifest of a stopped pod outside of the kubelet's directory.
    fn move_manifest(&mut self, manifest: &str, aside: &str, state: ServiceState) {
        let name = manifest.rsplit('/').next().unwrap_or_default();
        let mut from = format!("{aside}/{name}");
        let mut to = manifest.to_owned();
        if state == ServiceState::Stopped {
            std::mem::swap(&mut from, &mut to);
        }
        if let Some(effect) = self.files.remove(&from) {
            self.files.insert(to, effect);
        }
    }

    /// What [`Self::missing`] needs to know.
    pub fn request(&self) -> ProbeRequest {
        let files = self.files.iter().map(|(path, effect)| FileQuery {
            path: path.clone(),
            content_limit: match effect {
                FileEffect::Lines(_) => CONTENT_LIMIT,
                _ => 0,
            },
        });
        let services = self.at_boot.keys().map(|unit| ServiceQuery {
            unit: unit.clone(),
            manager: ServiceManager::Systemd,
            run_dir: None,
        });
        ProbeRequest {
            files: files.collect(),
            unread_files: self.accesses.keys().cloned().collect(),
            dirs: self.directories.keys().cloned().collect(),
            services: services.collect(),
            sysctls: self.sysctls.keys().cloned().collect(),
            packages: self.packages.keys().cloned().collect(),
            ..ProbeRequest::default()
        }
    }

    /// The first effect that the host no longer has. It quotes no file: a line may be a secret.
    pub fn missing(&self, facts: &HostFacts) -> Option<String> {
        let files = self.files.iter().filter_map(|(path, effect)| {
            Some(format!("{path} {}", effect.difference(facts.files.get(path)?)?))
        });
        let sysctls = self.sysctls.iter().filter_map(|(name, value)| {
            let found = facts.sysctls.get(name)?;
            let differs = found.split_whitespace().ne(value.split_whitespace());
            differs.then(|| format!("{name} is {found}"))
        });
        let packages = self.packages.iter().filter_map(|(name, effect)| {
            match (effect, facts.packages.get(name)?) {
                (PackageEffect::Removed, None) => None,
                (PackageEffect::Installed(wanted), Some(found))
                    if version_matches(found, wanted.as_deref()) =>
                {
                    None
                }
                (_, Some(found)) => Some(format!("the package {name} {found} is installed")),
                (_, None) => Some(format!("the package {name} isn't installed")),
            }
        });
        let others = sysctls.chain(packages).chain(self.other_starts(facts));
        files.chain(self.other_accesses(facts)).chain(others).next()
    }

    fn other_accesses(&self, facts: &HostFacts) -> impl Iterator<Item = String> {
        let directories = self.directories.iter().filter_map(|(path, access)| {
            let found = facts.dirs.get(path)?;
            Some((path, access, found.exists, found.mode, &found.owner))
        });
        let others = self.accesses.iter().filter_map(|(path, access)| {
            let found = facts.files.get(path)?;
            Some((path, access, found.kind != FileKind::Absent, found.mode, &found.owner))
        });
        directories.chain(others).filter_map(|(path, access, exists, mode, owner)| {
            // The host reports a name where the runbook may have a number.
            let has_owner = access
                .owner
                .as_ref()
                .is_none_or(|wanted| wanted == owner || wanted.parse::<u32>().is_ok());
            if !exists {
                return Some(format!("{path} is gone"));
            }
            (mode != access.mode || !has_owner)
                .then(|| format!("{path} has mode {mode:04o} and owner {owner}"))
        })
    }

    fn other_starts(&self, facts: &HostFacts) -> impl Iterator<Item = String> {
        self.at_boot.iter().filter_map(|(unit, starts)| {
            let state = if *starts { "disabled" } else { "enabled" };
            (facts.services.get(unit)?.enabled != *starts).then(|| format!("{unit} is {state}"))
        })
    }
}

impl FileEffect {
    fn difference(&self, found: &FileFacts) -> Option<&'static str> {
        let exists = found.kind != FileKind::Absent;
        match self {
            Self::Removed => exists.then_some("is back"),
            Self::Lines(lines) if !exists && lines.added.is_empty() => None,
            _ if !exists => Some("is gone"),
            Self::Link(target) => {
                (found.target.as_ref() != Some(target)).then_some("leads elsewhere")
            }
            Self::Present(sha256) => {
                (found.sha256.as_ref()? != sha256.as_ref()?).then_some("has other content")
            }
            Self::Lines(lines) => {
                let now = lines_of(found.content.as_ref()?);
                let is_there = |added: &String| now.iter().any(|line| stands_for(added, line));
                if !lines.added.iter().all(is_there) {
                    return Some("lacks a line that the run wrote");
                }
                now.iter()
                    .any(|line| lines.is_removed(line))
                    .then_some("has a line that the run removed")
            }
        }
    }
}

impl Lines {
    fn written(mut self, text: &str, diff: Option<&str>) -> Self {
        let all = lines_of(text);
        self.added.extend(diff.map_or_else(|| all.clone(), |diff| marked(diff, '+')));
        self.removed.extend(marked(diff.unwrap_or_default(), '-'));
        Self { added: &self.added & &all, removed: &self.removed - &all, absent: BTreeSet::new() }
    }

    /// Whether no single line would show that someone has reverted the file.
    fn has_only_masked_removals(&self) -> bool {
        self.added.is_empty() && self.removed.iter().any(|line| line.contains(MASK))
    }

    fn is_removed(&self, line: &str) -> bool {
        let matches = |pattern: &String| with_line(line, None, Some(pattern)).trim().is_empty();
        self.removed.contains(line)
            || (!self.added.contains(line) && self.absent.iter().any(matches))
    }

    fn patched(mut self, diff: &str) -> Self {
        let added = marked(diff, '+');
        let removed = marked(diff, '-');
        self.added.retain(|line| !removed.iter().any(|shown| stands_for(shown, line)));
        self.removed = &(&self.removed | &removed) - &added;
        self.added.extend(added.into_iter().filter(|line| !line.trim().is_empty()));
        self
    }

    fn edited(mut self, line: Option<&str>, pattern: Option<&str>) -> Self {
        // Only the host knows which of several matching lines was replaced.
        let is_unaffected = |added: &String| !with_line(added, None, pattern).trim().is_empty();
        self.added.retain(|added| pattern.is_none() || is_unaffected(added));
        self.added.extend(lines_of(line.unwrap_or_default()));
        if line.is_none() {
            self.absent.extend(pattern.map(str::to_owned));
        }
        self.removed = &self.removed - &self.added;
        self
    }
}

/// Whether a line of a diff, in which values may be masked, can be this line of a file.
fn stands_for(shown: &str, line: &str) -> bool {
    let Some((start, rest)) = shown.split_once(MASK) else {
        return shown == line;
    };
    let (middle, end) = rest.rsplit_once(MASK).unwrap_or(("", rest));
    line.starts_with(start)
        && line.ends_with(end)
        && middle.split(MASK).all(|part| line.contains(part))
}

fn lines_of(text: &str) -> BTreeSet<String> {
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    lines.map(str::to_owned).collect()
}

/// The lines of a unified diff that have this mark.
fn marked(diff: &str, mark: char) -> BTreeSet<String> {
    let hunks = diff.lines().skip_while(|line| !line.starts_with("@@"));
    let lines = hunks.filter_map(|line| line.strip_prefix(mark));
    lines.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notices_removed_lines_although_the_plan_masks_them() {
        let effect = FileEffect::Lines(Lines::default().edited(None, Some("^word")));
        for (text, is_in_effect) in [("other\n", true), ("other\nword: tiger\n", false)] {
            let file = FileContent::from(text).facts();
            assert_eq!(effect.difference(&file).is_none(), is_in_effect);
        }
        let diff = "@@ -1,2 +1 @@\n other\n-word: ********\n";
        assert!(Lines::default().written("other\n", Some(diff)).has_only_masked_removals());
    }

    #[test]
    fn notices_a_reverted_setting_on_a_line_with_masked_values() {
        let diff =
            "@@ -1 +1 @@\n-ExecStart=******** --max-wals=5\n+ExecStart=******** --max-wals=7\n";
        let effect = FileEffect::Lines(Lines::default().patched(diff));
        for (value, is_in_effect) in [(7, true), (5, false), (70, false)] {
            let file = FileContent::Text(format!("ExecStart=/bin/etcd --max-wals={value}\n"));
            assert_eq!(effect.difference(&file.facts()).is_none(), is_in_effect);
        }
    }
}
