//! `install etcd`, `user`.

use runbook_model::action::Action;
use runbook_model::facts::{ProbeRequest, Tool};
use runbook_model::guard::Guard;
use runbook_model::host::{Install, MemberSpec};
use runbook_model::plan::Change;
use runbook_model::version::Version;

use super::file::{PlannedUpload, disk_path, remove_uploaded, upload_file};
use super::{
    ActionDraft, VerbCall, VerbContext, Work, changes, copied_binaries, digest_only,
    joining_version, refuse, restore_version, runtime, starting_version, typed_version, unchanged,
};
use crate::error::{PlanErrorKind, PlanResult, SpannedError, quoted};
use crate::etcd_packages::{self, ETCD_PACKAGES, without_pattern};
use crate::{archives, host_files, member, paths};

/// Where the binaries of packages are.
const PACKAGE_DIRS: [&str; 2] = [etcd_packages::BIN_DIR, "/bin"];

/// Debian's package keeps the data in a directory below this one.
const PACKAGE_HOME: &str = "/var/lib/etcd";
/// The binaries in a release archive.
pub(super) const TOOLS: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let spec = call.member()?;
    let mut request = ProbeRequest {
        tools: true,
        bin_dirs: spec.bin_dir.iter().cloned().collect(),
        data_dirs: spec.data_dirs(),
        ..ProbeRequest::default()
    };
    match &spec.install {
        Install::Present => {}
        Install::Package { .. } => {
            request.packages = ETCD_PACKAGES.map(str::to_owned).to_vec();
            if is_below_package_home(spec) {
                request.dirs = vec![PACKAGE_HOME.to_owned()];
            }
        }
        Install::Archive { .. } => {
            request.bin_dirs = vec![member::archive_bin_dir(spec)];
            request.dirs = vec![call.scratch_dir()];
            request.disks = vec![disk_path(call, &call.scratch_dir())];
            request.room = true;
            request.files = vec![digest_only(uploaded_archive(call))];
        }
    }
    request.merge(&runtime::install_needs(call, spec));
    Ok(request)
}

fn uploaded_archive(call: &VerbCall<'_>) -> String {
    format!("{}/etcd.tar.gz", call.scratch_dir())
}

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    if let Some(work) = runtime::install(context, spec) {
        return work;
    }
    let wanted = target_version(context, spec)?;
    typed_version::check(context, wanted.as_deref())?;
    let from_inventory = match &spec.install {
        Install::Present => return without_source(context, spec, wanted),
        Install::Package { version } => version.clone(),
        Install::Archive { .. } => spec.install.version().map(|version| version.to_string()),
    };
    check_destination(context, spec)?;
    let other = match (&wanted, &from_inventory) {
        (Some(wanted), Some(named)) if !is_same_release(wanted, named) => Some((wanted, named)),
        _ => None,
    };
    let mut work: Work = match &spec.install {
        Install::Archive { path, sha256, version } => {
            let version = wanted.as_deref().or(version.as_deref());
            let install = |context: &VerbContext<'_>| {
                install_archive(context, spec, path, sha256.as_deref(), version)
            };
            install(context).or_else(|problem| without_archive(context, install, problem))?
        }
        _ => {
            let any_build =
                wanted.as_ref().map(|version| etcd_packages::any_build(context.facts, version));
            let version = from_inventory.clone().filter(|_| other.is_none());
            let mut actions = vec![install_packages(context, version.or(any_build).as_deref())?];
            actions.extend(open_package_home(context, spec));
            actions.into()
        }
    };
    super::neighbors::check_binaries(context, &work)?;
    if let Some((wanted, named)) = other
        && context.call.text("version")?.is_none()
    {
        // This warning already says which version is installed.
        work.details.clear();
        let is_blank = member::installed_version(spec, context.facts).is_none();
        work.notes = vec![if is_blank && context.call.run.checked.restores_data() {
            format!(
                "the inventory says etcd {named}, but the restored data needs {wanted}: update `etcd_version`"
            )
        } else {
            format!(
                "the inventory says etcd {named}, but {wanted} stays: use `upgrade.etcdrb` to change versions"
            )
        }];
    }
    if let Some(asked) = context.call.text("version")?.as_deref().and_then(Version::parse) {
        work.notes.extend(starting_version::note_on_install(context, spec, asked));
    }
    Ok(work)
}

/// The inventory names no source, so the host has to have etcd, or get it from a member.
fn without_source(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    wanted: Option<String>,
) -> PlanResult<Work> {
    if let Some(work) = copied_binaries::work(context, spec, wanted.as_deref()) {
        return Ok(work);
    }
    check_installed(context, spec, wanted)?;
    Ok(Work {
        requires: vec![Guard::ToolsPresent {
            members: vec![spec.host.clone()],
            tools: vec!["etcd".to_owned()],
        }],
        details: vec![
            "nothing is installed: the inventory says that etcd is already there (etcd_install=present)"
                .to_owned(),
        ],
        ..Work::default()
    })
}

/// A host that only may be blank can do without an archive, if it has the right version now.
fn without_archive(
    context: &VerbContext<'_>,
    install: impl Fn(&VerbContext<'_>) -> PlanResult<Work>,
    problem: SpannedError,
) -> PlanResult<Work> {
    if !context.may_be_blank {
        return Err(problem);
    }
    let mut work = install(&VerbContext { may_be_blank: false, ..*context })?;
    work.notes.push(format!(
        "if a shell command reinstalls `{}`, the run can't install etcd there: {}",
        context.call.host, problem.kind
    ));
    Ok(work)
}

fn is_below_package_home(spec: &MemberSpec) -> bool {
    paths::parent(&spec.data_dir) == PACKAGE_HOME
}

/// Debian's package only gives this directory to etcd's user if it creates that user itself.
fn open_package_home(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<ActionDraft> {
    let home = context.facts.dirs.get(PACKAGE_HOME)?;
    let owner = member::owner(spec, Some(context.facts));
    let is_closed = home.owner != owner && home.mode & 0o011 == 0;
    if !is_below_package_home(spec) || (home.exists && !is_closed && !context.may_be_blank) {
        return None;
    }
    let draft = host_files::create_directory(
        context.facts,
        PACKAGE_HOME,
        host_files::user_access(0o700, owner),
    );
    // The package stays after a rollback, and so does its directory.
    Some(ActionDraft { undo: Vec::new(), ..draft })
}

/// Refuses to install another version where the member wouldn't start it: all members would restart
/// for nothing.
fn check_destination(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<()> {
    let Some(wanted) = context.call.text("version")? else {
        return Ok(());
    };
    let facts = context.facts;
    let host = &spec.host;
    let is_archive = matches!(spec.install, Install::Archive { .. });
    let dir = match is_archive {
        true => member::archive_bin_dir(spec),
        false => etcd_packages::server_dir(spec, facts).to_owned(),
    };
    let dest = format!("{dir}/etcd");
    let installation = context.installation(spec);
    let program = if installation.settings.is_ours() {
        // The run starts the etcd that comes first in the search.
        let current = member::binary(spec, Some(facts), "etcd");
        let rank = |dir| member::search_rank(spec, dir);
        (rank(paths::parent(&current)) < rank(&dir)).then(|| current.clone())
    } else {
        installation.unit_program().map(str::to_owned)
    };
    let Some(program) = program else {
        return Ok(());
    };
    let has_wanted = |tool: &Tool| tool.path == program && is_same_release(&tool.version, &wanted);
    // Only the inventory can allow an archive to replace the files of a package.
    let is_packaged = is_archive && PACKAGE_DIRS.contains(&paths::parent(&program));
    let is_allowed = !is_packaged || !spec.found.contains("etcd_bin_dir");
    if facts.tools.iter().any(has_wanted)
        || (is_allowed && facts.binaries.leads_to(&program, &dest))
    {
        return Ok(());
    }
    let started = format!("the member on `{host}` starts {program}");
    let own_dir = paths::parent(&program);
    if is_packaged {
        return refuse(
            format!("{started}, which an archive of etcd {wanted} wouldn't replace"),
            format!(
                "to replace it, set `etcd_bin_dir={own_dir}`; if it is from a package, hold that package, as with {}, \
                 or its next update brings the old version back",
                etcd_packages::how_to_hold(facts)
            ),
        );
    }
    let (source, fix) = match is_archive {
        true => ("the archive", format!("set `etcd_bin_dir={own_dir}`")),
        false => (
            "the package",
            format!("set `etcd_install=archive`, `etcd_archive` and `etcd_bin_dir={own_dir}`"),
        ),
    };
    refuse(format!("{started}, but {source} puts etcd {wanted} into {dir}"), fix)
}

/// An etcd that is already on the host must have the wanted minor version, and the very release that the
/// runbook names.
fn check_installed(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    wanted: Option<String>,
) -> PlanResult<()> {
    if let Some(wanted) = &wanted
        && let Some(why) = member::why_version_is_unknown(spec, context.facts)
    {
        let why = format!("{why}, but the member needs etcd {wanted}");
        return Err(PlanErrorKind::UnknownTool { why }.into());
    }
    let (Some(found), Some(wanted)) = (member::installed_version(spec, context.facts), wanted)
    else {
        return Ok(());
    };
    let series = |version: &str| Version::parse(version).map(Version::series);
    let is_named = context.call.text("version")?.is_some();
    if is_same_release(&found, &wanted) || (!is_named && series(&found) == series(&wanted)) {
        return Ok(());
    }
    let host = context.call.host.to_string();
    Err(PlanErrorKind::OtherVersion { what: format!("the etcd on `{host}`"), host, found, wanted }
        .into())
}

/// The version that a host must have, whatever the inventory says: the requested version, that of
/// the member's data, or one that can join the cluster. None for a new cluster.
fn target_version(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<Option<String>> {
    if let Some(asked) = context.call.text("version")? {
        return Ok(Some(asked));
    }
    let is_blank = context.observed.installation(&spec.host).is_some_and(|found| found.is_blank());
    if is_blank && context.call.run.checked.restores_data() {
        return restore_version::choose(context, spec).map(Some);
    }
    let data = context.facts.data_dirs.get(&spec.data_dir);
    let own = member::installed_version(spec, context.facts)
        .filter(|_| data.is_some_and(|data| data.has_member));
    Ok(own.or_else(|| {
        let cluster = joining_version::of_cluster(context)?;
        Some(joining_version::choose(context, spec, cluster).to_string())
    }))
}

/// Whether two versions are the same release, as a package's `3.5.16-4` and `3.5.16` are.
fn is_same_release(one: &str, other: &str) -> bool {
    one == other
        || matches!((Version::parse(one), Version::parse(other)), (Some(a), Some(b)) if a == b)
}

/// Whether a package's version is the requested one, which may end in `*`.
fn is_requested(found: &str, version: Option<&str>) -> bool {
    version.is_none_or(|version| match version.strip_suffix('*') {
        Some(release) => is_same_release(found, release),
        None => found == version,
    })
}

/// Checks that the host's package lists have a version. The run downloads them if there are none.
fn check_offered(
    context: &VerbContext<'_>,
    package: &str,
    version: Option<&str>,
) -> PlanResult<()> {
    let Some(offered) = context.facts.offered_packages.get(package) else {
        return Ok(());
    };
    // Hosts also understand patterns such as `3.5.*`.
    let is_pattern = version.is_some_and(|version| Version::parse(version).is_none());
    if is_pattern || offered.iter().any(|found| is_requested(found, version)) {
        return Ok(());
    }
    Err(PlanErrorKind::NoPackage {
        host: context.call.host.to_string(),
        package: match version {
            Some(version) => format!("{package} {}", without_pattern(version)),
            None => package.to_owned(),
        },
        update: super::package::commands(context).update,
        found: match offered.as_slice() {
            [] => String::new(),
            offered => format!(", only {}", offered.join(", ")),
        },
    }
    .into())
}

fn install_packages(context: &VerbContext<'_>, version: Option<&str>) -> PlanResult<ActionDraft> {
    let wanted = version.map(without_pattern);
    let packages = etcd_packages::names(context.facts);
    let mut missing = Vec::new();
    let mut former = Vec::new();
    let mut unchecked = false;
    for &package in &packages {
        match context.facts.packages.get(package) {
            None => unchecked = true,
            Some(None) => {
                check_offered(context, package, version)?;
                missing.push(format!("{package} absent -> {}", wanted.unwrap_or("installed")));
            }
            Some(Some(found)) if !is_requested(found, version) => {
                check_offered(context, package, version)?;
                missing.push(format!(
                    "{package} {} -> {}",
                    // An earlier step of the same run may install any build.
                    without_pattern(found),
                    wanted.unwrap_or_default()
                ));
                former.push((package.to_owned(), Some(found.clone())));
            }
            Some(Some(_)) => {}
        }
    }
    let change = if unchecked {
        Change::Unknown { why: "the packages weren't checked".to_owned() }
    } else if missing.is_empty() {
        unchanged("installed")
    } else {
        changes(missing.join(", "))
    };
    let install = |packages| Action::InstallPackages { packages };
    let is_gone = |(package, version): &(String, Option<String>)| {
        let offered = context.facts.offered_packages.get(package);
        offered.is_some_and(|all| !all.iter().any(|v| is_requested(v, version.as_deref())))
    };
    Ok(ActionDraft {
        action: install(
            packages.iter().map(|p| ((*p).to_owned(), version.map(str::to_owned))).collect(),
        ),
        summary: format!("install packages {}", packages.join(", ")),
        change,
        undo: match former.as_slice() {
            [] => Vec::new(),
            // A host can't go back to a version that its lists no longer have.
            _ if former.iter().any(is_gone) => Vec::new(),
            _ => vec![install(former)],
        },
    })
}

/// Uploads, unpacks and removes the archive, unless its version is already installed.
fn install_archive(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    pattern: &str,
    sha256: Option<&str>,
    wanted: Option<&str>,
) -> PlanResult<Work> {
    let call = &context.call;
    let dir = member::archive_bin_dir(spec);
    let dest = uploaded_archive(call);
    let program = member::binary(spec, Some(context.facts), "etcd");
    let may_be_gone = context.is_removed(&program) || context.may_be_blank;
    let found = member::installed_version(spec, context.facts).filter(|_| !may_be_gone);
    if let (Some(found), Some(wanted)) = (&found, wanted)
        && is_same_release(found, wanted)
    {
        return Ok(Work::skipped(format!("etcd {found} is already installed")));
    }
    let files = call.run.files;
    let archive = archives::choose(files, pattern, wanted, &context.facts.arch)?;
    let inside = archive.version.map(|version| version.to_string());
    let to = wanted.map(str::to_owned).or(inside);
    if let (Some(found), Some(to)) = (&found, &to)
        && is_same_release(found, to)
    {
        return Ok(Work::skipped(format!("etcd {found} is already installed")));
    }
    let digest = archives::verified_digest(files, &archive.path, sha256)?;
    let mut work = upload_file(
        context,
        PlannedUpload {
            source: archive.path,
            dest: dest.clone(),
            digest: Some(digest.clone()),
            access: host_files::root_access(0o600),
            secret: false,
            may_replace: false,
        },
    );
    work.actions.push(ActionDraft {
        summary: format!("unpack etcd into {dir}"),
        change: changes(format!(
            "etcd {} -> {}",
            found.as_deref().unwrap_or("absent"),
            to.as_deref().unwrap_or("the archive's")
        )),
        undo: TOOLS
            .iter()
            .flat_map(|tool| host_files::restore_previous(&format!("{dir}/{tool}")))
            .collect(),
        action: Action::InstallArchive {
            archive: dest.clone(),
            sha256: digest.sha256,
            bin_dir: dir,
            version: to,
        },
    });
    let mut removal = remove_uploaded(context, &dest)?;
    for action in &mut removal {
        // The upload hasn't happened yet in this prediction.
        action.change = changes("present -> absent");
    }
    work.actions.extend(removal);
    Ok(work)
}

pub(super) fn user_needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    Ok(ProbeRequest { users: user_name(call)?.into_iter().collect(), ..ProbeRequest::default() })
}

/// `user etcd` is the member's user, whatever its name.
fn user_name(call: &VerbCall<'_>) -> PlanResult<Option<String>> {
    let name = call.text("name")?;
    Ok(match (call.member, name) {
        (Some(spec), Some(name)) if name == "etcd" => Some(spec.user.clone()),
        (_, name) => name,
    })
}

pub(super) fn user(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let installation = call.member.map(|spec| context.installation(spec));
    if let Some(why) = installation.as_ref().and_then(runtime::without_user) {
        return Ok(Work::skipped(why));
    }
    let name = user_name(call)?.unwrap_or_default();
    let is_valid = !name.is_empty()
        && name.len() <= 32
        && !name.starts_with('-')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    if !is_valid {
        return Err(PlanErrorKind::UnsafeValue {
            what: "the user".to_owned(),
            host: call.host.to_string(),
            why: "isn't a valid user name".to_owned(),
            value: quoted(&name),
        }
        .into());
    }
    let home = match (call.text("home")?, call.member) {
        (Some(home), _) => home,
        (None, Some(spec)) => spec.data_dir.clone(),
        (None, None) => "/nonexistent".to_owned(),
    };
    paths::check_absolute(&home)?;
    let change = match context.facts.users.get(&name) {
        None => Change::Unknown { why: "the user wasn't checked".to_owned() },
        Some(true) => unchanged("it exists"),
        Some(false) => changes("absent -> system user"),
    };
    Ok(vec![ActionDraft {
        summary: format!("create user {name}"),
        action: Action::User { name, home },
        change,
        undo: Vec::new(),
    }]
    .into())
}
