//! How big the hosts of an etcd cluster should be, and how a host compares.

use serde::{Deserialize, Serialize};

use crate::facts::{BlockDevice, DiskFacts, HostFacts, LinkFacts};
use crate::host::MemberSpec;

/// A power of 1000, as hardware is sold. A machine with 8 GiB still has 8 GB after the kernel
/// reserved some of it.
const GB: u64 = 1_000_000_000;

/// The size of the Kubernetes cluster on top of an etcd cluster, by number of nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum SizeClass {
    /// Fewer than 100 nodes.
    Small,
    /// Fewer than 500.
    Medium,
    /// Fewer than 1000.
    Large,
    /// More.
    Xlarge,
}

/// What a host of a size must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requirement {
    /// Logical processors.
    pub cores: u32,
    /// Bytes.
    pub memory: u64,
    /// Size of the data directory's file system, in bytes.
    pub disk: u64,
    /// The slowest kind of disk that is fast enough.
    pub medium: Medium,
    /// Megabits per second.
    pub mbit: u32,
}

/// A kind of disk, slowest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Medium {
    /// Spinning disk.
    Hdd,
    /// Flash on SATA, SAS or similar.
    Ssd,
    /// Flash on PCI Express.
    Nvme,
}

impl Medium {
    /// For people.
    pub const fn as_str(self) -> &'static str {
        match self {
            Medium::Hdd => "HDD",
            Medium::Ssd => "SSD",
            Medium::Nvme => "NVMe",
        }
    }
}

impl SizeClass {
    /// All, smallest first.
    pub const ALL: [SizeClass; 4] =
        [SizeClass::Small, SizeClass::Medium, SizeClass::Large, SizeClass::Xlarge];

    /// The name, as in a runbook.
    pub const fn as_str(self) -> &'static str {
        match self {
            SizeClass::Small => "small",
            SizeClass::Medium => "medium",
            SizeClass::Large => "large",
            SizeClass::Xlarge => "xlarge",
        }
    }

    /// Parses a name, as in a runbook.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|size| size.as_str() == name)
    }

    /// The number of nodes that is too many for it; none for the largest.
    pub const fn nodes_below(self) -> Option<u64> {
        match self {
            SizeClass::Small => Some(100),
            SizeClass::Medium => Some(500),
            SizeClass::Large => Some(1_000),
            SizeClass::Xlarge => None,
        }
    }

    /// The smallest size for this many nodes.
    pub fn for_nodes(nodes: u64) -> Self {
        let is_enough = |size: &Self| size.nodes_below().is_none_or(|below| nodes < below);
        Self::ALL.into_iter().find(is_enough).unwrap_or(SizeClass::Xlarge)
    }

    /// What each of its hosts must have.
    pub const fn requirement(self) -> Requirement {
        let (cores, memory, disk, medium, mbit) = match self {
            SizeClass::Small => (2, 8, 50, Medium::Ssd, 1_000),
            SizeClass::Medium => (4, 16, 100, Medium::Ssd, 1_000),
            SizeClass::Large => (8, 32, 200, Medium::Nvme, 10_000),
            SizeClass::Xlarge => (16, 64, 500, Medium::Nvme, 10_000),
        };
        Requirement { cores, memory: memory * GB, disk: disk * GB, medium, mbit }
    }
}

/// How one value of a host compares with the requirement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    Enough,
    /// Too small.
    Short,
    /// Never counts as enough.
    Unknown,
}

impl Fit {
    /// For a known value.
    pub(crate) fn of(is_enough: bool) -> Self {
        if is_enough { Fit::Enough } else { Fit::Short }
    }
}

/// One value of one host, required and found, as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SizingRow {
    pub host: String,
    /// `cores`, `memory`, `disk`...
    pub what: &'static str,
    pub required: String,
    /// Found, or why it is unknown.
    pub found: String,
    /// More about `found`, which gets a line of its own to keep the table narrow.
    pub note: Option<String>,
    pub fit: Fit,
}

/// Compares a member's host with everything that a size requires.
pub fn rows(spec: &MemberSpec, facts: &HostFacts, size: SizeClass) -> Vec<SizingRow> {
    let required = size.requirement();
    let row = |what, required: String, (found, fit): (String, Fit)| SizingRow {
        host: spec.host.to_string(),
        what,
        required,
        found,
        note: None,
        fit,
    };
    // The host reports 0 for an unknown value.
    let compare = |found: u64, required: u64| match found {
        0 => Fit::Unknown,
        _ => Fit::of(found >= required),
    };
    let cores = facts.cores;
    let memory = facts.memory_bytes;
    vec![
        row(
            "cores",
            required.cores.to_string(),
            (cores.to_string(), compare(cores.into(), required.cores.into())),
        ),
        row("memory", gb(required.memory), (gb(memory), compare(memory, required.memory))),
        row("disk", gb(required.disk), disk_size(facts.disks.get(&spec.data_dir), required.disk)),
        row(
            "disk kind",
            match required.medium {
                Medium::Nvme => Medium::Nvme.as_str().to_owned(),
                slower => format!("{} or faster", slower.as_str()),
            },
            disk_kind(facts.media.get(spec.log_dir()), required.medium),
        ),
        row(
            "network",
            gbit(required.mbit),
            network_speed(facts.links.get(&spec.interface_address()), required.mbit),
        ),
    ]
}

fn disk_size(disk: Option<&DiskFacts>, required: u64) -> (String, Fit) {
    match disk.filter(|d| d.total > 0) {
        None => ("not reported by the host".to_owned(), Fit::Unknown),
        Some(disk) => {
            let text = format!("{}, {} free on {}", gb(disk.total), gb(disk.available), disk.mount);
            (text, Fit::of(disk.total >= required))
        }
    }
}

fn disk_kind(devices: Option<&Vec<BlockDevice>>, required: Medium) -> (String, Fit) {
    let Some(devices) = devices.filter(|d| !d.is_empty()) else {
        return ("unknown".to_owned(), Fit::Unknown);
    };
    let kinds: Vec<Option<Medium>> = devices.iter().map(medium).collect();
    let shown: Vec<String> = devices
        .iter()
        .zip(&kinds)
        .map(|(device, kind)| match kind {
            Some(kind) => format!("{} ({})", kind.as_str(), device.name),
            None => format!("virtual ({})", device.name),
        })
        .collect();
    let fit = match kinds.iter().flatten().min() {
        // A stack of disks is as slow as its slowest one.
        Some(slowest) if *slowest < required => Fit::Short,
        _ if kinds.contains(&None) => Fit::Unknown,
        _ => Fit::Enough,
    };
    (shown.join(", "), fit)
}

/// None for a virtual disk that claims to spin: hypervisors say so unless configured otherwise.
fn medium(device: &BlockDevice) -> Option<Medium> {
    let is_virtual = ["vd", "xvd"].iter().any(|p| device.name.starts_with(p));
    match device.rotational {
        _ if device.name.starts_with("nvme") => Some(Medium::Nvme),
        Some(false) => Some(Medium::Ssd),
        Some(true) if !is_virtual => Some(Medium::Hdd),
        Some(true) | None => None,
    }
}

fn network_speed(link: Option<&LinkFacts>, required: u32) -> (String, Fit) {
    match link {
        None => ("no interface has its address".to_owned(), Fit::Unknown),
        Some(LinkFacts { interface, mbit: None }) => {
            (format!("virtual or down ({interface})"), Fit::Unknown)
        }
        Some(LinkFacts { interface, mbit: Some(mbit) }) => {
            (format!("{} ({interface})", gbit(*mbit)), Fit::of(*mbit >= required))
        }
    }
}

fn gb(bytes: u64) -> String {
    format!("{}.{} GB", bytes / GB, bytes % GB / (GB / 10))
}

fn gbit(mbit: u32) -> String {
    if mbit >= 1_000 {
        format!("{}.{} Gbit/s", mbit / 1_000, mbit % 1_000 / 100)
    } else {
        format!("{mbit} Mbit/s")
    }
}
