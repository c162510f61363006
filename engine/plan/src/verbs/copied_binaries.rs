//! `install etcd` on a blank host, if the inventory names no source: copies a member's binaries.
//!
//! The member must have the host's architecture. If its `etcd` is a script, the binary that the
//! script calls is copied. The plan shows each file with its SHA-256, the run checks that digest,
//! and a rollback removes the copies.

use std::path::{Component, Path, PathBuf};

use runbook_model::action::Action;
use runbook_model::facts::{FileFacts, FileKind, HostFacts, ProbeRequest};
use runbook_model::host::MemberSpec;
use runbook_model::installation::binary_source::{Donor, SERVER_PACKAGES, donors, may_be_packaged};
use runbook_model::units;
use runbook_model::version::Version;
use runbook_model::view::{Needs, View};

use super::install::TOOLS;
use super::{ActionDraft, VerbContext, Work, changes, digest_only, file};
use crate::{host_files, member, paths};

/// Ends a circle of symbolic links.
const MOST_LINKS: usize = 8;

/// What [`work`] has to know. Only a run with a blank host pays for hashing the members' binaries.
pub(crate) fn needs_after(view: &View) -> Needs {
    let mut needs = Needs::default();
    for spec in view.specs.values() {
        for donor in donors(view, &spec.host) {
            let mut of_donor = ProbeRequest::default();
            if may_be_packaged(donor.facts) {
                of_donor.packages = SERVER_PACKAGES.map(str::to_owned).to_vec();
            }
            let paths = TOOLS.iter().filter_map(|name| real_path(donor.facts, name));
            of_donor.files = paths.map(digest_only).collect();
            let request = needs.hosts.entry(donor.host.clone()).or_default();
            request.merge(&of_donor);

            let dir = member::archive_bin_dir(spec);
            let request = needs.hosts.entry(spec.host.clone()).or_default();
            request.merge(&ProbeRequest {
                files: TOOLS.map(|name| digest_only(format!("{dir}/{name}"))).to_vec(),
                dirs: vec![dir.clone()],
                disks: vec![dir],
                room: true,
                ..ProbeRequest::default()
            });
        }
    }
    needs
}

/// The versions that the host can get from the members.
pub(super) fn versions(context: &VerbContext<'_>) -> Vec<Version> {
    let donors = usable_donors(context).into_iter();
    let mut versions: Vec<_> = donors.map(|donor| donor.version).collect();
    versions.dedup();
    versions
}

/// None unless the host needs etcd, and a member has the wanted version for it.
pub(super) fn work(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    wanted: Option<&str>,
) -> Option<Work> {
    let dir = member::archive_bin_dir(spec);
    let is_there = |name: &str| context.facts.has_program(&format!("{dir}/{name}"));
    if is_there("etcd") {
        return None;
    }
    let donors = usable_donors(context);
    let is_wanted = |donor: &&Donor<'_>| {
        wanted.is_none_or(|wanted| Version::parse(wanted) == Some(donor.version))
    };
    // A restore needs the tools, too, and not every member may have them.
    let tool_count = |donor: &&Donor<'_>| {
        let found = TOOLS.iter().filter_map(|name| binary(donor.facts, name));
        std::cmp::Reverse(found.count())
    };
    let chosen =
        (donors.iter().filter(is_wanted)).min_by_key(|donor| (donor.version, tool_count(donor)))?;

    let mut work = Work::default();
    let access = host_files::root_access(0o755);
    work.actions.extend(host_files::create_missing_directory(context.facts, &dir, access));
    let mut bytes = 0;
    for name in TOOLS.into_iter().filter(|name| !is_there(name)) {
        let Some(found) = binary(chosen.facts, name) else {
            continue;
        };
        let dest = format!("{dir}/{name}");
        let old = context.facts.files.get(&dest);
        work.append(file::replace_foreign_file(context, &dest, old, None));
        bytes += found.size;
        work.actions.push(copy(name, found, chosen, &donors, dest));
    }
    let etcd = format!("{dir}/etcd");
    work.requires.extend(file::space_guard(context, &etcd, bytes));
    Some(work)
}

fn copy(
    name: &str,
    found: Binary,
    chosen: &Donor<'_>,
    donors: &[Donor<'_>],
    dest: String,
) -> ActionDraft {
    // A resumed run may no longer reach the first of them.
    let others = donors.iter().filter(|donor| {
        donor.host != chosen.host && binary(donor.facts, name).as_ref() == Some(&found)
    });
    let from = std::iter::once(chosen).chain(others);
    let from = from.map(|donor| donor.host.clone()).collect();
    let what = if name == "etcd" { format!("etcd {}", chosen.version) } else { name.to_owned() };
    ActionDraft {
        summary: format!(
            "copy {what} from {}:{} to {}",
            chosen.host,
            found.path,
            paths::parent(&dest)
        ),
        change: changes(format!(
            "absent -> {}, SHA-256 {:.16}",
            units::bytes(found.size),
            found.sha256
        )),
        undo: host_files::restore_previous(&dest),
        action: Action::CopyBinary {
            name: name.to_owned(),
            from,
            source: found.path,
            dest,
            sha256: found.sha256,
            size: found.size,
            access: host_files::root_access(0o755),
        },
    }
}

/// The members whose etcd has a known digest, and isn't replaced by an earlier step.
fn usable_donors<'a>(context: &VerbContext<'a>) -> Vec<Donor<'a>> {
    let mut all = donors(context.observed, context.call.host);
    all.retain(|donor| {
        let by_then = context.view.facts(donor.host);
        by_then.is_some_and(|facts| facts.tool("etcd") == donor.facts.tool("etcd"))
            && binary(donor.facts, "etcd").is_some()
    });
    all
}

/// A regular file on a member's host.
#[derive(PartialEq, Eq)]
struct Binary {
    path: String,
    sha256: String,
    size: u64,
}

fn binary(facts: &HostFacts, name: &str) -> Option<Binary> {
    let path = real_path(facts, name)?;
    let file = facts.files.get(&path).filter(|file| file.kind == FileKind::File)?;
    Some(Binary { sha256: file.sha256.clone()?, size: file.size, path })
}

/// The file behind a tool's scripts and links, as far as they were read. None for a script whose
/// binary is unknown.
fn real_path(facts: &HostFacts, name: &str) -> Option<String> {
    let binary = facts.binaries.binary_of(&facts.tool(name)?.path)?;
    let mut path = facts.binaries.resolve(binary).to_owned();
    for _ in 0..MOST_LINKS {
        match facts.files.get(&path) {
            Some(FileFacts { target: Some(target), .. }) => path = link_destination(&path, target),
            Some(_) | None => return Some(path),
        }
    }
    None
}

fn link_destination(link: &str, target: &str) -> String {
    let mut path = PathBuf::new();
    for part in Path::new(paths::parent(link)).join(target).components() {
        if part == Component::ParentDir {
            path.pop();
        } else {
            path.push(part);
        }
    }
    path.display().to_string()
}

#[cfg(test)]
mod tests {
    use super::link_destination;

    #[test]
    fn a_link_leads_to_an_absolute_path() {
        for (target, expected) in [
            ("/opt/etcd/etcdctl", "/opt/etcd/etcdctl"),
            ("etcdctl-3.5", "/usr/local/bin/etcdctl-3.5"),
            ("../lib/./etcdctl", "/usr/local/lib/etcdctl"),
        ] {
            assert_eq!(link_destination("/usr/local/bin/etcdctl", target), expected);
        }
    }
}
