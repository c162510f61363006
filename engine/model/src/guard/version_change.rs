//! Guards about changes of etcd's version, up and down.
//!
//! Source: etcd's upgrade and downgrade guides and changelogs. Both ways go one minor version at a
//! time. The cluster's version is that of its oldest member, and an older etcd can't read the data
//! of a newer cluster version, unless a downgrade converts it first.

use std::collections::BTreeSet;

use runbook_etcd::{Settings, flags, releases, spelling};

use super::Verdict;
use super::check::{
    CheckResult, combine, holds, list, unknown, unknown_help, violated, violated_help,
};
use super::members::{serving, silent};
use super::versions::{data_behind, downgrade_enabled, running, unsafe_version};
use crate::cluster::MemberStatus;
use crate::facts::WRAPPER_HELP;
use crate::host::{HostName, Install, MemberSpec};
use crate::installation::SettingsOwner;
use crate::version::Version;
use crate::view::View;

/// The oldest minor version that a cluster can be downgraded to. 3.5 can't convert its own data.
const OLDEST_DOWNGRADE: (u32, u32) = (3, 5);

/// From this version on, a member that is also recorded as removed doesn't start.
const REFUSES_REMOVED: (u32, u32) = (3, 6);

/// The first minor version that doesn't start with keys of the v2 API.
const WITHOUT_V2: (u32, u32) = (3, 6);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    Up,
    Down,
}

/// The members can be upgraded through these versions, one after the other.
pub(super) fn upgradable(members: &[HostName], path: &[String], view: &View) -> Verdict {
    changeable(members, path, view, Direction::Up)
}

/// Whether one of these versions may be the first without the v2 API, so that `upgradable` has to know
/// of v2 keys.
pub(super) fn may_drop_v2(path: &[String]) -> bool {
    let mut versions = path.iter().filter_map(|text| Version::parse(text));
    versions.any(|version| version.series() == WITHOUT_V2)
}

/// The members can be downgraded through these versions, one after the other.
pub(super) fn downgradable(members: &[HostName], path: &[String], view: &View) -> Verdict {
    changeable(members, path, view, Direction::Down)
}

/// What `upgradable` has against a single step from one version to a newer one, however the binary
/// gets onto the hosts.
pub fn upgrade_obstacles(
    members: &[HostName],
    from: Version,
    to: Version,
    view: &View,
) -> Vec<Verdict> {
    let change = VersionChange {
        way: Direction::Up,
        from: from.to_string(),
        first: from,
        is_mixed: false,
        path: &[to],
        members,
        view,
    };
    let all = [
        releases::unsafe_to_install(to).map(|_| unsafe_version(to)),
        change.unknown_version(),
        change.unsupported_step(),
        change.unfinished_change(),
        change.lost_settings(),
    ];
    all.into_iter().flatten().collect()
}

fn changeable(members: &[HostName], path: &[String], view: &View, way: Direction) -> Verdict {
    let parsed: Option<Vec<_>> = path.iter().map(|text| Version::parse(text)).collect();
    let Some(path) = parsed.filter(|path| !path.is_empty()) else {
        return violated(format!("`{}` isn't a version like 3.5.16", path.join(", ")));
    };
    let (versions, results) = running(members, view);
    let verdict = combine(results, "members asked");
    let (Verdict::Holds { .. }, Some(oldest), Some(newest), Some(last)) =
        (&verdict, versions.iter().min(), versions.iter().max(), path.last())
    else {
        return verdict;
    };
    if let Some(version) = path.iter().find(|v| releases::unsafe_to_install(**v).is_some()) {
        return unsafe_version(*version);
    }
    let change = VersionChange {
        way,
        from: if oldest == newest { oldest.to_string() } else { format!("{oldest} to {newest}") },
        // The member that has the longest way to go.
        first: match way {
            Direction::Up => *oldest,
            Direction::Down => *newest,
        },
        is_mixed: oldest != newest,
        path: &path,
        members,
        view,
    };
    let obstacle = change
        .other_way(*last)
        .or_else(|| change.unknown_version())
        .or_else(|| change.unsupported_step())
        .or_else(|| change.unfinished_change())
        .or_else(|| change.v2_keys())
        .or_else(|| change.lost_settings())
        .or_else(|| change.not_installed());
    if let Some(verdict) = obstacle {
        return verdict;
    }
    let versions: Vec<_> = path.iter().map(Version::to_string).collect();
    let steps = format!("{} -> {}", change.from, versions.join(" -> "));
    let (faults, fixes): (Vec<_>, Vec<_>) =
        releases::faults(*last).map(|(fault, fix)| (fault.what.to_owned(), fix)).unzip();
    holds(match fixes.into_iter().max() {
        None => steps,
        Some(fix) => {
            format!("{steps}; {} would also fix: {}", releases::newest(fix), list(&faults))
        }
    })
}

struct VersionChange<'a> {
    way: Direction,
    /// What the members run, for people.
    from: String,
    first: Version,
    /// Whether the members run different versions.
    is_mixed: bool,
    path: &'a [Version],
    members: &'a [HostName],
    view: &'a View,
}

impl VersionChange<'_> {
    /// Each version with the one before it.
    fn steps(&self) -> impl Iterator<Item = (Version, Version)> {
        let before = std::iter::once(&self.first).chain(self.path);
        before.copied().zip(self.path.iter().copied())
    }

    /// Why the last version can't be reached in this direction.
    fn other_way(&self, last: Version) -> Option<Verdict> {
        let from = &self.from;
        let goes_down = last.series() < self.first.series();
        let can_read = |(_, status)| {
            self.view
                .cluster
                .data_version(status)
                .is_some_and(|data| data.series() <= last.series())
        };
        if goes_down && last.series() < OLDEST_DOWNGRADE && !self.statuses().all(can_read) {
            return Some(violated_help(
                format!(
                    "the members run {from}: {last} can't read their data, and etcd can't convert it"
                ),
                "stop etcd on every host, put the old binaries back, and restore a backup that was saved before the upgrade: `restore.etcdrb`",
            ));
        }
        let (is_other, comparison, runbook) = match self.way {
            Direction::Up => (goes_down, "older", "downgrade"),
            Direction::Down => (last.series() > self.first.series(), "newer", "upgrade"),
        };
        is_other.then(|| {
            violated_help(
                format!("the members run {from}, and {last} is {comparison}"),
                format!("use `{runbook}.etcdrb` with `-e version={last}`"),
            )
        })
    }

    fn unknown_version(&self) -> Option<Verdict> {
        let unknown = self.steps().find_map(|(from, to)| releases::unknown_move(from, to))?;
        Some(violated_help(
            format!(
                "{}: it can't tell which settings and data that version accepts",
                releases::describe_unknown(unknown)
            ),
            format!("use a release of runbook that knows etcd {}.{}", unknown.major, unknown.minor),
        ))
    }

    /// Why etcd doesn't support one of the steps.
    fn unsupported_step(&self) -> Option<Verdict> {
        self.steps().enumerate().find_map(|(at, (from, to))| {
            if from.series() == to.series() {
                return None;
            }
            let running = match at {
                0 => format!("the members run {}", self.from),
                _ => format!("after {from}"),
            };
            let next = match self.way {
                Direction::Up => from.minor + 1,
                Direction::Down => from.minor.saturating_sub(1),
            };
            if to.series() != (from.major, next) {
                let next = releases::newest(Version::new(from.major, next, 0));
                return Some(violated_help(
                    format!("{running}: {to} skips a minor version"),
                    format!("go one minor version at a time: {next} first"),
                ));
            }
            let minimum = releases::missed_minimum(from).filter(|_| self.way == Direction::Up)?;
            Some(violated_help(
                format!(
                    "{running}: {to} needs {} or later on all of them first, {}",
                    minimum.version, minimum.why
                ),
                format!("upgrade to {} first", releases::newest(from)),
            ))
        })
    }

    fn statuses(&self) -> impl Iterator<Item = (&HostName, &MemberStatus)> {
        let hosts = self.members.iter();
        hosts.filter_map(|host| Some((host, serving(host, self.view)?)))
    }

    /// An earlier upgrade or downgrade that must be over before the next minor version.
    fn unfinished_change(&self) -> Option<Verdict> {
        let to = self.path.first().copied()?;
        if to.series() == self.first.series() {
            return None;
        }
        let is_other = |target: &&String| {
            self.way == Direction::Up
                || Version::parse(target).is_none_or(|target| target.series() != to.series())
        };
        let mut targets = self.statuses().filter_map(|(_, s)| s.downgrade_to.as_ref());
        if let Some(target) = targets.find(is_other) {
            return Some(downgrade_enabled(target));
        }
        // An interrupted downgrade has converted the data already.
        let is_downgrade = self.is_mixed || self.statuses().any(|(_, s)| s.downgrade_to.is_some());
        if self.way == Direction::Down && is_downgrade {
            return None;
        }
        data_behind(self.statuses(), self.first.series())
    }

    /// Keys of the v2 API, if the path leaves the last version that has it. Where the files couldn't be
    /// searched, `check-data` still checks them in the run.
    fn v2_keys(&self) -> Option<Verdict> {
        let drops_v2 = |(from, to): &(Version, Version)| {
            from.series() < WITHOUT_V2 && to.series() >= WITHOUT_V2
        };
        let (_, to) = self.steps().find(drops_v2)?;
        let hosts = self.members.iter().filter(|host| {
            let facts = self.view.facts(host);
            facts.is_some_and(|facts| facts.has_v2_keys == Some(true))
        });
        let hosts: Vec<_> = hosts.map(|host| format!("`{host}`")).collect();
        (!hosts.is_empty()).then(|| {
            violated_help(
                format!(
                    "etcd {to} doesn't start with keys of the v2 API, which are in the v2 store or the WAL on {}",
                    list(&hosts)
                ),
                "delete the v2 data first: see \"Upgrade and downgrade etcd\" in the documentation",
            )
        })
    }

    /// Settings that a later version doesn't know, though an earlier one does. etcd ignores an
    /// unknown variable, so that a corruption check silently stops running; an unknown flag stops
    /// it.
    fn lost_settings(&self) -> Option<Verdict> {
        self.steps().find_map(|(from, to)| {
            let specs = self.members.iter().filter_map(|h| self.view.specs.get(h));
            let found: BTreeSet<_> = specs
                .flat_map(|spec| self.lost_on(spec, from, to))
                .collect();
            let found: Vec<_> = found.into_iter().collect();
            let first = match from == self.first {
                true => String::new(),
                false => format!("change to {from} first; then "),
            };
            (!found.is_empty()).then(|| {
                violated_help(
                    format!("etcd {to} doesn't have these settings: {}", list(&found)),
                    format!(
                        "{first}replace or remove them while the members run {from}; put all feature gates into one setting, separated by commas"
                    ),
                )
            })
        })
    }

    /// The settings of a member that are lost in one step.
    fn lost_on(&self, spec: &MemberSpec, from: Version, to: Version) -> Vec<String> {
        let host = &spec.host;
        let mut lost = Vec::new();
        // `configure member` writes these as each version spells them.
        let extra = spec.extra.iter().map(|(k, v)| (k.as_str(), v.as_str()));
        for (flag, setting) in Settings::from_variables(extra, "").iter() {
            for (flag, value) in spelling::spell(flag, &setting.value, from) {
                if !has_new_name(&flag, &value, to)
                    && flags::removal(&flag, &value, from, to).is_some()
                {
                    lost.push(format!("`{flag}` in etcd_extra of `{host}`"));
                }
            }
        }
        let service = self.view.facts(host).map(|facts| &facts.services);
        let next_start = service.and_then(|all| all.get(&spec.unit)?.next_start.as_ref());
        let on_host = next_start.into_iter().flat_map(|next| next.settings.iter());
        let config = format!("{}:", spec.config);
        for (flag, setting) in on_host {
            let is_kept = match SettingsOwner::of(spec) {
                // The run writes this file from the inventory, and keeps what only the file has.
                SettingsOwner::Ours => {
                    setting.source.starts_with(&config)
                        && (!spec.keeps_extra_settings()
                            || spelling::is_corruption_check(flag, &setting.value)
                            || has_new_name(flag, &setting.value, to))
                }
                // In another tool's file, settings only get their new names.
                SettingsOwner::Theirs(_) | SettingsOwner::Fixed => {
                    has_new_name(flag, &setting.value, to)
                }
            };
            if is_kept {
                continue;
            }
            if let Some(removal) = flags::removal(flag, &setting.value, from, to) {
                let instead = removal.replacement.map(|new| format!(" (now `{new}`)"));
                let source = &setting.source;
                let instead = instead.unwrap_or_default();
                lost.push(format!("`{flag}` in {source} of `{host}`{instead}"));
            }
        }
        lost
    }

    /// Hosts that have another version although the inventory installs nothing: the run would only
    /// restart their members.
    fn not_installed(&self) -> Option<Verdict> {
        let wanted = self.path.first().copied()?;
        let mut scripts = Vec::new();
        let found = self.members.iter().filter_map(|host| {
            let spec = self.view.specs.get(host)?;
            let facts = self.view.facts(host)?;
            if facts.pod_image(&spec.unit).is_some() {
                // The run changes the image.
                return None;
            }
            let etcd = facts.tools.iter().find(|t| t.name == "etcd")?;
            let is_other =
                spec.install == Install::Present && Version::parse(&etcd.version) != Some(wanted);
            if is_other && let Some(why) = facts.binaries.why_unknown([etcd], host) {
                scripts.push(why);
                return None;
            }
            is_other.then(|| format!("`{}` of `{host}` is {}", etcd.path, etcd.version))
        });
        let found: Vec<_> = found.collect();
        if found.is_empty() && !scripts.is_empty() {
            return Some(unknown_help(list(&scripts), Some(WRAPPER_HELP)));
        }
        (!found.is_empty()).then(|| {
            violated_help(
                format!(
                    "the inventory installs nothing (etcd_install=present): {}",
                    list(&found)
                ),
                format!(
                    "install etcd {wanted} there first, or let runbook install it: set `etcd_install` to `package` or `archive`"
                ),
            )
        })
    }
}

/// These versions can start every member in a snapshot.
pub(super) fn members_startable(path: &str, versions: &[String], view: &View) -> Verdict {
    let Some(found) = view.snapshots.get(path) else {
        return unknown(format!("`{path}` was not read"));
    };
    let mut versions = versions.iter().filter_map(|version| Version::parse(version));
    let is_strict = versions.any(|version| version.series() >= REFUSES_REMOVED);
    if found.removed_members.is_empty() || !is_strict {
        return holds("no member is in the way");
    }
    let names: Vec<_> = found.removed_members.iter().map(|m| format!("`{m}`")).collect();
    violated_help(
        format!(
            "etcd also recorded {} as removed: 3.6 and later wouldn't start there",
            list(&names)
        ),
        "replace them first, one at a time: `replace.etcdrb`",
    )
}

/// This version can read the data of every member.
pub(super) fn data_fits(members: &[HostName], version: &str, view: &View) -> Verdict {
    let Some(wanted) = Version::parse(version) else {
        return violated(format!("`{version}` isn't a version like 3.5.16"));
    };
    let check = |host: &HostName| {
        let Some(status) = serving(host, view) else {
            return silent(host, view);
        };
        match view.cluster.data_version(status) {
            Some(storage) if storage.series() <= wanted.series() => CheckResult::Passed,
            Some(storage) => CheckResult::Failed(format!("`{host}` has data of version {storage}")),
            None => {
                CheckResult::unknown(format!("`{host}` doesn't report the version of its data"))
            }
        }
    };
    let results = members.iter().map(check).collect();
    combine(results, &format!("members' data can be read by {version}"))
}

fn has_new_name(flag: &str, value: &str, version: Version) -> bool {
    spelling::spell(flag, value, version) != [(flag.to_owned(), value.to_owned())]
}
