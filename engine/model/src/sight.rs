//! What a reading of a host shows: it is so, it isn't so, or it wasn't seen.
//!
//! Only the first two can support a finding. The third gives a line under "not checked", and a task
//! that would let the control node see. Each question is answered here once, so that no caller takes
//! a missing fact for a no.

use std::fmt;
use std::net::IpAddr;

use crate::cluster::MemberProbe;
use crate::facts::{HostError, OtherUnit};
use crate::host::{HostName, Install};
use crate::installation::{BECOME_HELP, Installation, Runtime};
use crate::member_list::voters_elsewhere;
use crate::pod::DISK_UNREAD;
use crate::view::View;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sight<'a> {
    Yes,
    No,
    Unseen(Blindness<'a>),
}

impl From<bool> for Sight<'_> {
    fn from(is_so: bool) -> Self {
        if is_so { Self::Yes } else { Self::No }
    }
}

impl<'a> Sight<'a> {
    pub const fn blindness(self) -> Option<Blindness<'a>> {
        match self {
            Self::Unseen(why) => Some(why),
            Self::Yes | Self::No => None,
        }
    }
}

/// Why something wasn't seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blindness<'a> {
    NoLogin(&'a HostError),
    /// This user lacks a permission.
    NotPermitted(&'a str),
    NoSystemd,
    /// The member's unit doesn't exist, but this one may start etcd.
    OtherUnit(&'a OtherUnit),
    /// Like `OtherUnit`, and other members run in a unit of that name.
    UnitOfPeers(&'a OtherUnit),
    /// The host has a member's data, but no unit that could have written it.
    UnknownStarter,
    /// This unit starts etcd through a program that hides its settings.
    UnknownSettings(&'a str),
    PodDisk,
    /// Reading has failed, with this error.
    Failed(&'a str),
    /// The command had no reason to read it, or only read a part.
    NotRead,
}

impl Blindness<'_> {
    /// What would let the control node see, or work around it.
    pub fn task(self) -> Option<String> {
        Some(match self {
            Self::NoLogin(error) => error.help().to_owned(),
            Self::NotPermitted("root") => "check the data directory and its file system".to_owned(),
            Self::NotPermitted(_) => BECOME_HELP.to_owned(),
            Self::NoSystemd => {
                "start etcd with the host's own service manager, and read its log if it fails"
                    .to_owned()
            }
            Self::OtherUnit(OtherUnit { name, .. }) => format!(
                "if {name}.service is the member's unit, start it, and read `journalctl -u {name}` if it fails; otherwise set `etcd_unit` to the unit that the member should have"
            ),
            Self::UnitOfPeers(OtherUnit { name, .. }) => format!(
                "pass `-e etcd_unit={name}`, or set that in the inventory, so that runbook looks at this unit"
            ),
            Self::UnknownStarter => {
                "start etcd in your usual way, such as with a supervisor, a script or a container engine, and read its log if it fails; if it has a unit, set `etcd_unit` to its name"
                    .to_owned()
            }
            Self::UnknownSettings(unit) => format!(
                "start {unit}.service, and read `journalctl -u {unit}` if it fails; to let runbook read the data, set `etcd_data_dir`"
            ),
            Self::PodDisk | Self::Failed(_) | Self::NotRead => return None,
        })
    }
}

impl fmt::Display for Blindness<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoLogin(error) => error.fmt(f),
            Self::NotPermitted(user) => write!(f, "`{user}` can't read the data directory"),
            Self::NoSystemd => f.write_str("the host has no systemd to ask how etcd starts"),
            Self::UnknownStarter => f.write_str("runbook can't tell what starts it"),
            Self::OtherUnit(OtherUnit { name, state })
            | Self::UnitOfPeers(OtherUnit { name, state }) => {
                write!(f, "etcd may be set up as {name}.service, which is {state}")
            }
            Self::UnknownSettings(unit) => write!(f, "{unit}.service doesn't show etcd's settings"),
            Self::PodDisk => f.write_str(DISK_UNREAD),
            Self::Failed(why) => f.write_str(why),
            Self::NotRead => f.write_str("it wasn't read"),
        }
    }
}

fn installation<'a>(view: &'a View, host: &HostName) -> Result<Installation<'a>, Blindness<'a>> {
    match view.hosts.get(host) {
        Some(Err(error)) => Err(Blindness::NoLogin(error)),
        Some(Ok(_)) | None => view.installation(host).ok_or(Blindness::NotRead),
    }
}

/// Whether the host has a unit, manifest, container or process of a member.
pub fn is_set_up<'a>(view: &'a View, host: &HostName) -> Sight<'a> {
    let found = match installation(view, host) {
        Ok(found) => found,
        Err(why) => return Sight::Unseen(why),
    };
    if !found.is_missing() {
        return Sight::Yes;
    }

    // Another service manager can only start an etcd that the host has.
    let has_member_dir = view.data_dir(host).is_some_and(|dir| dir.exists && !dir.empty);
    if !found.facts.has_systemd && (has_member_dir || found.facts.tool("etcd").is_some()) {
        return Sight::Unseen(Blindness::NoSystemd);
    }

    // If the operator or another member confirms the unit's name, other units belong to other etcds.
    let has_same_unit = |other: &HostName| {
        let unit = view.facts(other).and_then(|f| f.services.get(&found.spec.unit));
        unit.is_some_and(|unit| unit.exists)
    };
    if found.spec.is_declared("etcd_unit") || view.specs.keys().any(has_same_unit) {
        return Sight::No;
    }
    let units = &found.facts.log.other_units;
    let is_of_peer = |unit: &&OtherUnit| view.specs.values().any(|spec| spec.unit == unit.name);
    if let Some(unit) = units.iter().find(is_of_peer) {
        return Sight::Unseen(Blindness::UnitOfPeers(unit));
    }
    if let Some(unit) = units.first() {
        return Sight::Unseen(Blindness::OtherUnit(unit));
    }
    if may_be_started_otherwise(&found, view) {
        return Sight::Unseen(Blindness::UnknownStarter);
    }
    Sight::No
}

/// Whether something that isn't a unit may have run the member whose data is on this host.
///
/// If the inventory says how to install etcd, the host may also have been reinstalled around its data.
/// That explanation only fails if another member runs, and so shows that members have no such unit.
fn may_be_started_otherwise(found: &Installation<'_>, view: &View) -> bool {
    let has_member =
        view.data_dir(&found.spec.host).is_some_and(|dir| dir.has_member || dir.is_unreadable);
    let runs_on_host = |other: &HostName| {
        let installation = view.installation_on_host(other);
        installation.is_some_and(|other| other.process.is_some() && other.tool().is_none())
    };
    let config = found.facts.files.get(&found.spec.config);
    let has_known_origin = found.trace().is_some() || config.is_some_and(|file| file.ours);
    has_member
        && !has_known_origin
        && (found.spec.install == Install::Present || view.specs.keys().any(runs_on_host))
}

/// Whether the member's data directory has a member's data.
pub fn has_data<'a>(view: &'a View, host: &HostName) -> Sight<'a> {
    let found = match installation(view, host) {
        Ok(found) => found,
        Err(why) => return Sight::Unseen(why),
    };
    let Some(dir) = view.data_dir(host) else {
        return Sight::Unseen(Blindness::NotRead);
    };
    if dir.is_unreadable && found.runtime.is_read_in_run() {
        return Sight::Unseen(Blindness::PodDisk);
    }
    // Without the member's container, its directory is unknown. The probe marks the default as unreadable.
    if dir.is_unreadable && found.facts.unknown_container().is_some() {
        return Sight::Unseen(Blindness::NotRead);
    }
    if dir.is_unreadable {
        return Sight::Unseen(Blindness::NotPermitted(&found.facts.user));
    }

    // A default that doesn't exist says nothing about an etcd whose settings are unknown. A script
    // may also choose a directory below the default.
    let is_default = found.spec.origins.get("etcd_data_dir").is_none();
    match why_settings_are_unknown(view, &found) {
        Some(why) if is_default && !dir.exists => Sight::Unseen(why),
        Some(why @ Blindness::UnknownSettings(_)) if is_default && !dir.has_member => {
            Sight::Unseen(why)
        }
        Some(_) | None => dir.has_member.into(),
    }
}

/// Whether any member responds, or any host is known to have a member's data.
pub fn shows_any_data(view: &View) -> bool {
    let mut hosts = view.specs.keys();
    hosts.any(|host| view.cluster.status(host).is_some() || has_data(view, host) == Sight::Yes)
}

fn why_settings_are_unknown<'a>(view: &'a View, found: &Installation<'a>) -> Option<Blindness<'a>> {
    let has_unit_file = found.service().is_some_and(|unit| !unit.sources.is_empty());
    if found.runtime == Runtime::Unit && has_unit_file && found.current_settings().is_none() {
        return Some(Blindness::UnknownSettings(&found.spec.unit));
    }
    is_set_up(view, &found.spec.host).blindness()
}

/// Whether a program on the host can listen on this address.
pub fn has_address<'a>(view: &'a View, host: &HostName, address: IpAddr) -> Sight<'a> {
    match installation(view, host) {
        Err(why) => Sight::Unseen(why),
        Ok(found) if found.facts.addresses.is_empty() => Sight::Unseen(Blindness::NotRead),
        Ok(found) => found.facts.addresses.contains(&address).into(),
    }
}

/// Whether the member's WAL decodes, from the entry that its database needs.
pub fn has_intact_wal<'a>(view: &'a View, host: &HostName) -> Sight<'a> {
    match view.stored.get(host) {
        None => Sight::Unseen(Blindness::NotRead),
        Some(Err(why)) => Sight::Unseen(Blindness::Failed(why)),
        Some(Ok(stored)) if stored.log.as_ref().is_none_or(|log| log.damage.is_some()) => Sight::No,
        Some(Ok(stored)) if stored.is_partial => Sight::Unseen(Blindness::NotRead),
        Some(Ok(_)) => Sight::Yes,
    }
}

/// Whether every page of the member's database was verified.
pub fn has_intact_database<'a>(view: &'a View, host: &HostName) -> Sight<'a> {
    match view.stored.get(host) {
        None => Sight::Unseen(Blindness::NotRead),
        Some(Err(why)) => Sight::Unseen(Blindness::Failed(why)),
        Some(Ok(stored)) if stored.sound_database().is_none() => Sight::No,
        Some(Ok(stored)) if stored.is_partial => Sight::Unseen(Blindness::NotRead),
        Some(Ok(_)) => Sight::Yes,
    }
}

/// Why the hosts don't show whether the cluster is down, although no etcd runs on them.
pub fn why_cluster_is_unseen(view: &View) -> Option<String> {
    if view.member_list().is_some() || !view.cluster.members.values().all(MemberProbe::is_down) {
        return None;
    }
    let hosts: Vec<_> = view.specs.keys().map(HostName::as_str).collect();
    let hosts = hosts.join(", ");
    let elsewhere = voters_elsewhere(view);
    if !elsewhere.is_empty() {
        let names = elsewhere.join(", ");
        return Some(format!(
            "no etcd runs on {hosts}, but the settings there also name {names}, which the inventory lacks"
        ));
    }
    shows_no_member(view)
        .then(|| format!("no member was found on {hosts}; a cluster may still run on other hosts"))
}

/// Whether none of the hosts has a member's settings or data.
fn shows_no_member(view: &View) -> bool {
    let is_blank = |host: &HostName| {
        let has_only_defaults = view
            .installation_on_host(host)
            .is_some_and(|found| found.next_start().is_some() && !found.exists());
        has_data(view, host) != Sight::Yes
            && view.installation_on_host(host).is_some_and(|found| {
                found.trace().is_none() && (found.is_missing() || has_only_defaults)
            })
    };
    !view.specs.is_empty() && view.specs.keys().all(is_blank)
}
