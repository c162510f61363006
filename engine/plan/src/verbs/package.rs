//! `package`.

use runbook_model::action::Action;
use runbook_model::facts::ProbeRequest;
use runbook_model::package::{PackageChange, PackageManager, version_matches};
use runbook_model::plan::{Change, PlannedAction};

use super::{ActionDraft, VerbCall, VerbContext, Work, changes, refuse, unchanged};
use crate::error::{PlanResult, quoted};
use crate::etcd_packages::ETCD_PACKAGES;

/// The name for all installed packages.
const ALL: &str = "*";

/// Packages by name, with the versions that they must have.
type Versions = Vec<(String, Option<String>)>;

enum Wanted {
    /// In this version, or in any.
    Present(Option<String>),
    Latest,
    Absent,
}

/// What the runbook's earlier programs have done to a host's package lists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PackageLists {
    #[default]
    AsObserved,
    MaybeRefreshed,
    Refreshed,
}

impl PackageLists {
    pub(crate) fn after(program: &PlannedAction) -> Self {
        let has = |words: &[&str]| {
            program
                .action
                .program_words()
                .any(|word| words.contains(&word.rsplit('/').next().unwrap_or(&word)))
        };
        let refreshes = has(&["apt", "apt-get", "dnf", "yum", "zypper"])
            && has(&["update", "makecache", "check-update", "refresh", "ref"]);
        match program.change {
            Change::None { .. } => Self::AsObserved,
            _ if refreshes => Self::Refreshed,
            Change::Reads => Self::AsObserved,
            _ => Self::MaybeRefreshed,
        }
    }
}

/// Whether a name or a version is taken literally. apt would remove a package that ends in `-`.
fn is_plain(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && !text.ends_with('-')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "+-.:~_^".contains(c))
}

fn arguments(call: &VerbCall<'_>) -> PlanResult<(String, Wanted)> {
    let name = call.required_text("name")?;
    let wanted = match (call.text("state")?.as_deref(), call.text("version")?) {
        (Some("latest"), None) => Wanted::Latest,
        (Some("absent"), None) => Wanted::Absent,
        (Some(state @ ("latest" | "absent")), Some(_)) => {
            return refuse(
                format!("`{state}` can't have a version"),
                format!("remove either `{state}` or `version`"),
            );
        }
        (_, Some(version))
            if !is_plain(
                version.strip_suffix('*').map_or(&version, |v| v.trim_end_matches('-')),
            ) =>
        {
            return refuse(
                format!("{} isn't a package version", quoted(&version)),
                "write `version \"4.3-2\"`, or `version \"4.3*\"` for all that start like this",
            );
        }
        (_, version) => Wanted::Present(version),
    };
    let is_upgrade_of_all = name == ALL && matches!(wanted, Wanted::Latest);
    if !is_upgrade_of_all && (!is_plain(&name) || name.contains(':')) {
        return refuse(
            format!("{} isn't a package name", quoted(&name)),
            "write one line per package, such as `package chrony present`; `package \"*\" latest` upgrades all",
        );
    }
    if ETCD_PACKAGES.contains(&name.as_str()) {
        return refuse(
            format!("`{name}` is etcd itself, which `package` doesn't change"),
            "write `install etcd`, or run `upgrade.etcdrb`; no verb removes etcd's packages",
        );
    }
    Ok((name, wanted))
}

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let (name, wanted) = arguments(call)?;
    Ok(ProbeRequest {
        packages: (name != ALL).then_some(name).into_iter().collect(),
        upgrades: matches!(wanted, Wanted::Latest),
        fresh_packages: call.arguments.contains_key("refresh"),
        ..ProbeRequest::default()
    })
}

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let mut work = change_packages(context)?;
    let changes_any = work.actions.iter().any(|draft| !matches!(draft.change, Change::None { .. }));
    if context.call.arguments.contains_key("refresh") && changes_any {
        work.actions.insert(
            0,
            ActionDraft {
                summary: "refresh the package lists".to_owned(),
                action: Action::Package { name: ALL.to_owned(), change: PackageChange::Refresh },
                change: changes("the newest lists"),
                undo: Vec::new(),
            },
        );
    }
    Ok(work)
}

fn change_packages(context: &VerbContext<'_>) -> PlanResult<Work> {
    let (name, wanted) = arguments(&context.call)?;
    if context.facts.package_manager.is_none() {
        return refuse(
            format!(
                "`package` needs apt, dnf or zypper, and `{}` has none of them",
                context.call.host
            ),
            "write `shell \"yum -y install NAME\" check \"rpm -q NAME\"`, with its package manager",
        );
    }
    let packages = match wanted {
        Wanted::Absent => return Ok(remove(context, name)),
        Wanted::Present(version) => vec![(name.clone(), version)],
        Wanted::Latest if name == ALL || installed(context, &name).is_some() => {
            return upgrade(context, name);
        }
        Wanted::Latest => vec![(name.clone(), None)],
    };
    install(context, name, packages)
}

fn upgrade(context: &VerbContext<'_>, name: String) -> PlanResult<Work> {
    let refreshes = context.call.arguments.contains_key("refresh");
    if refreshes && has_new_sources(context) {
        return Ok(upgrade_after_refresh(name));
    }
    if context.package_lists == PackageLists::Refreshed && !refreshes {
        let note = "a program refreshes the package lists, so the upgrades are unknown, and `if changed` holds on every host; instead of that program, write `refresh` after `latest`";
        return Ok(Work { notes: vec![note.to_owned()], ..upgrade_after_refresh(name) });
    }
    let packages = upgrades(context, &name)?;
    let mut work = install(context, name, packages)?;
    if context.package_lists == PackageLists::MaybeRefreshed && !refreshes
        || has_new_sources(context)
    {
        work.notes.push("`latest` means the versions in the package lists as they are now, although an earlier line may change the lists; to use newer ones, write `refresh` after `latest`".to_owned());
    }
    Ok(work)
}

/// The versions can't be planned, so the host chooses them.
fn upgrade_after_refresh(name: String) -> Work {
    let except = ETCD_PACKAGES.map(str::to_owned).into();
    vec![ActionDraft {
        summary: match name.as_str() {
            ALL => "upgrade packages".to_owned(),
            _ => format!("upgrade package {name}"),
        },
        action: Action::Package { name: name.clone(), change: PackageChange::Upgrade { except } },
        change: Change::Unknown { why: "the run refreshes the package lists first".to_owned() },
        undo: vec![Action::Package { name, change: PackageChange::Restore }],
    }]
    .into()
}

/// Commands that error messages suggest.
pub(super) struct Commands {
    search: &'static str,
    pub(super) update: &'static str,
}

pub(super) const fn commands(context: &VerbContext<'_>) -> Commands {
    let (search, update) = match context.facts.package_manager {
        Some(PackageManager::Dnf) => ("dnf search", "dnf makecache"),
        Some(PackageManager::Zypper) => ("zypper search", "zypper refresh"),
        Some(PackageManager::Apt) | None => ("apt-cache search", "apt-get update"),
    };
    Commands { search, update }
}

fn installed<'a>(context: &VerbContext<'a>, name: &str) -> Option<&'a str> {
    context.facts.packages.get(name)?.as_deref()
}

/// The exact versions, so that the run installs what was reviewed.
fn upgrades(context: &VerbContext<'_>, name: &str) -> PlanResult<Versions> {
    let Some(upgrades) = &context.facts.upgrades else {
        return refuse(
            format!("`{}` can't list upgrades", context.call.host),
            format!("run `{}` there, and fix what it reports", commands(context).update),
        );
    };
    let chosen = upgrades.iter().filter(|(package, _)| name == ALL || *package == name);
    let chosen = chosen.filter(|(package, _)| installed(context, package).is_some());
    Ok(chosen.map(|(package, version)| (package.clone(), Some(version.clone()))).collect())
}

fn install(context: &VerbContext<'_>, name: String, packages: Versions) -> PlanResult<Work> {
    let (etcd, packages): (Versions, Versions) =
        packages.into_iter().partition(|(name, _)| ETCD_PACKAGES.contains(&name.as_str()));
    let mut transitions = Vec::new();
    for (package, version) in &packages {
        let old = installed(context, package);
        let version = version.as_deref();
        if !old.is_some_and(|old| version_matches(old, version)) {
            check_offered(context, package, version)?;
            transitions.push((package.clone(), version.unwrap_or("installed").to_owned()));
        }
    }
    let mut work = plan_change(context, name, PackageChange::Install(packages), &transitions);
    if !etcd.is_empty() {
        work.notes
            .push("etcd's packages aren't upgraded: use `upgrade.etcdrb` for that".to_owned());
    }
    Ok(work)
}

fn remove(context: &VerbContext<'_>, name: String) -> Work {
    let transition = installed(context, &name).map(|_| (name.clone(), "absent".to_owned()));
    plan_change(context, name, PackageChange::Remove, transition.as_slice())
}

/// `transitions` has the packages that change, and what becomes of each.
fn plan_change(
    context: &VerbContext<'_>,
    name: String,
    change: PackageChange,
    transitions: &[(String, String)],
) -> Work {
    let mut parts = Vec::new();
    let mut gone = Vec::new();
    for (package, new) in transitions {
        let old = installed(context, package);
        let part = format!("{} -> {new}", old.unwrap_or("absent"));
        parts.push(if name == ALL { format!("{package} {part}") } else { part });
        let lost = old.filter(|old| offered_instead(context, package, Some(old)).is_some());
        gone.extend(lost.map(|old| format!("{package} {old}")));
    }
    let (summary, found) = match change {
        PackageChange::Remove => (format!("remove package {name}"), "not installed"),
        _ if name == ALL => ("upgrade packages".to_owned(), "the package lists have no upgrades"),
        _ => (format!("install package {name}"), installed(context, &name).unwrap_or_default()),
    };
    let mut undo = Vec::new();
    let mut notes = Vec::new();
    if gone.is_empty() {
        undo.push(Action::Package { name: name.clone(), change: PackageChange::Restore });
    } else {
        notes.push(format!(
            "`{summary}` can't be undone: the package lists don't have {}",
            gone.join(", ")
        ));
    }
    let draft = ActionDraft {
        summary,
        action: Action::Package { name, change },
        change: if parts.is_empty() { unchanged(found) } else { changes(parts.join(", ")) },
        undo,
    };
    Work { notes, ..vec![draft].into() }
}

/// The versions in the host's package lists, if they are known to lack the wanted one.
fn offered_instead<'a>(
    context: &VerbContext<'a>,
    package: &str,
    version: Option<&str>,
) -> Option<&'a [String]> {
    let offered = context.facts.offered_packages.get(package)?;
    (!offered.iter().any(|found| version_matches(found, version))).then_some(offered)
}

/// Whether an earlier line changes the package sources. The run then updates the lists.
fn has_new_sources(context: &VerbContext<'_>) -> bool {
    const SOURCES: [&str; 3] = ["/etc/apt/sources.list", "/etc/yum.repos.d/", "/etc/zypp/repos.d/"];
    let before = context.observed.facts(context.call.host);
    context.facts.files.iter().any(|(path, file)| {
        let old = before.and_then(|facts| facts.files.get(path));
        SOURCES.iter().any(|source| path.starts_with(source))
            && old.is_none_or(|old| old.sha256 != file.sha256)
    })
}

fn check_offered(
    context: &VerbContext<'_>,
    package: &str,
    version: Option<&str>,
) -> PlanResult<()> {
    let lacks = format!("the package lists of `{}` don't have `{package}`", context.call.host);
    let Commands { search, update } = commands(context);
    let is_outdated = has_new_sources(context) || context.package_lists == PackageLists::Refreshed;
    match offered_instead(context, package, version).filter(|_| !is_outdated) {
        None => Ok(()),
        Some([]) => refuse(
            lacks,
            format!("look up its name there with `{search} {package}`, or run `{update}`"),
        ),
        Some(all @ [newest, ..]) => refuse(
            format!("{lacks} {}, only {}", version.unwrap_or_default(), quoted(&all.join(", "))),
            format!("write `package {package:?} version {newest:?}`, or run `{update}` there"),
        ),
    }
}
