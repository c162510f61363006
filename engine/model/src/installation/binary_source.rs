//! Where a blank host gets etcd if the inventory names no source: from a member.
//!
//! Only plain files are copied. A copy of a package's files would miss its updates, and the binaries
//! of an image may only work inside of it.

use super::missing::how_to_join;
use super::{Installation, Installer, Runtime};
use crate::facts::HostFacts;
use crate::host::{HostName, Install};
use crate::kubernetes_keys::how_to_set_up_nodes;
use crate::version::Version;
use crate::view::View;

/// The packages that have etcd's server, on Debian and on distributions with RPMs.
pub const SERVER_PACKAGES: [&str; 2] = ["etcd-server", "etcd"];

/// Where those packages put it.
const PACKAGED_FILES: [&str; 4] = ["/usr/bin/etcd", "/bin/etcd", "/usr/sbin/etcd", "/sbin/etcd"];

const ARCHIVE_LINES: &str = "add the lines `etcd_install=archive` and `etcd_archive=DIRECTORY` to the inventory's `[etcd:vars]`, \
    and put one of etcd's release archives and its SHA256SUMS into that directory";

/// A member whose binaries can be copied.
#[derive(Clone, Copy, Debug)]
pub struct Donor<'a> {
    pub host: &'a HostName,
    pub facts: &'a HostFacts,
    /// Of its file, which may be newer than the running etcd.
    pub version: Version,
}

/// Why a member's binaries can't be copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hindrance<'a> {
    Package(&'static str),
    Image(Option<Installer>),
    /// A script whose binary is unknown.
    Script(&'a str),
    Architecture(&'a str),
}

/// Whether the host is blank, has no etcd, and the inventory doesn't say how to install it.
pub fn lacks_source(view: &View, host: &HostName) -> bool {
    view.installation_on_host(host).is_some_and(|found| {
        let Installation { spec, facts, .. } = found;
        let etcd = match &spec.bin_dir {
            Some(dir) => format!("{dir}/etcd"),
            None => "etcd".to_owned(),
        };
        spec.install == Install::Present
            && found.is_blank()
            && facts.container_trace.is_none()
            && !facts.has_program(&etcd)
    })
}

/// The members that can give the host its binaries, the oldest version first. Empty unless the host
/// [`lacks_source`].
pub fn donors<'a>(view: &'a View, host: &HostName) -> Vec<Donor<'a>> {
    let members = judge_members(view, host).into_iter();
    let mut donors: Vec<_> = members.filter_map(|(_, found)| found.ok()).collect();
    donors.sort_by_key(|donor| donor.version);
    donors
}

/// How to get etcd onto a host that [`lacks_source`], if it can't be copied.
pub fn how_to_install(view: &View, host: &HostName) -> String {
    if let Some(task) = how_to_set_up_nodes(view) {
        return task;
    }
    let mut members = judge_members(view, host).into_iter();
    let Some((member, hindrance)) =
        members.find_map(|(member, found)| Some((member, found.err()?)))
    else {
        return format!(
            "to install etcd, {ARCHIVE_LINES}; or add `etcd_install=package` for the distribution's packages. \
             If etcd is already there, set `etcd_bin_dir` to its directory"
        );
    };
    match hindrance {
        Hindrance::Package(name) => format!(
            "`{member}` has etcd from the package {name}: add the line `etcd_install=package` to the inventory's `[etcd:vars]`"
        ),
        Hindrance::Image(Some(tool)) => how_to_join(view, host, tool),
        Hindrance::Image(None) => {
            format!("`{member}` has etcd from an image, which can't be copied: {ARCHIVE_LINES}")
        }
        Hindrance::Script(path) => format!(
            "{path} on `{member}` is a script, and it's unknown which binary it calls: {ARCHIVE_LINES}"
        ),
        Hindrance::Architecture(arch) => {
            format!("the binaries on `{member}` are for another processor, {arch}: {ARCHIVE_LINES}")
        }
    }
}

/// Whether a package may have installed the host's etcd, so that its packages have to be read.
pub fn may_be_packaged(facts: &HostFacts) -> bool {
    let binary = facts.tool("etcd").and_then(|etcd| facts.binaries.binary_of(&etcd.path));
    binary.is_some_and(|path| PACKAGED_FILES.contains(&facts.binaries.resolve(path)))
}

type Judgment<'a> = Result<Donor<'a>, Hindrance<'a>>;

fn judge_members<'a>(view: &'a View, host: &HostName) -> Vec<(&'a HostName, Judgment<'a>)> {
    let Some(blank) = view.facts(host).filter(|_| lacks_source(view, host)) else {
        return Vec::new();
    };
    let judged = view.specs.keys().filter_map(|other| {
        let found = view.installation_on_host(other)?;
        let has_data = view.data_dir(other).is_some_and(|dir| dir.has_member);
        if other == host || !(has_data || found.exists()) {
            return None;
        }
        Some((other, judge(other, &found, &blank.arch)?))
    });
    judged.collect()
}

/// None if the member has no etcd that tells its version.
fn judge<'a>(host: &'a HostName, member: &Installation<'a>, arch: &str) -> Option<Judgment<'a>> {
    match member.runtime {
        Runtime::Unit | Runtime::Process => {}
        Runtime::StaticPod(_) | Runtime::Container(_) | Runtime::Pod(_) => {
            return Some(Err(Hindrance::Image(member.tool())));
        }
        Runtime::Unmanaged(_) | Runtime::Embedded(_) => return None,
    }
    let facts = member.facts;
    let etcd = facts.tool("etcd")?;
    if facts.binaries.binary_of(&etcd.path).is_none() {
        return Some(Err(Hindrance::Script(&etcd.path)));
    }

    let is_installed = |name: &&str| facts.packages.get(*name).is_some_and(Option::is_some);
    let package = SERVER_PACKAGES.into_iter().find(is_installed);
    if let Some(name) = package.filter(|_| may_be_packaged(facts)) {
        return Some(Err(Hindrance::Package(name)));
    }
    if facts.arch != arch {
        return Some(Err(Hindrance::Architecture(&facts.arch)));
    }
    Some(Ok(Donor { host, facts, version: Version::parse(&etcd.version)? }))
}
