//! Bad states of a cluster, and inventories that don't match it.

use std::collections::BTreeMap;

use runbook_inventory::{Inventory, InventorySpec, Overrides, StdFiles};
use runbook_model::host::{HostName, MemberSpec};
use runbook_sim::{DataDir, MemberData, Model, Store};

/// A bad state of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterState {
    /// Number of members, and number of hosts in the inventory.
    Formed(usize, usize),
    /// Three hosts without a cluster.
    Fresh,
    /// Three of four hosts are members; the fourth has old data.
    DirtyNewcomer,
    /// Three of four hosts are members; the fourth is unreachable.
    DeadNewcomer,
    /// The third of three members runs the next minor version.
    MixedVersions,
    /// The same, with a fourth host.
    MixedNewcomer,
    /// The second of three members has a NOSPACE alarm.
    Alarm,
    /// The same, but that member has stopped since.
    AlarmOfDown,
    /// The second member has the alarm, and the third host has no power.
    AlarmAndDeadHost,
    /// The fourth host was added as a learner, and never started.
    Learner,
    /// The same, but that host isn't in the inventory.
    UnknownLearner,
    /// The third of three hosts has no power.
    DeadHost,
    /// Two of five hosts have no power.
    TwoDead,
    /// The same, but the first of them is back with an empty disk.
    OneOfTwoIsBack,
    /// The third of three members is stopped; its host answers.
    DownMember,
    /// Two of three hosts have no power.
    DeadMajority,
    /// Two of three members are stopped; their hosts answer.
    DownMajority,
}

/// Every state.
pub const ALL: &[ClusterState] = &[
    ClusterState::Formed(3, 3),
    ClusterState::Formed(3, 4),
    ClusterState::Formed(4, 3),
    ClusterState::Formed(3, 5),
    ClusterState::Formed(7, 8),
    ClusterState::Fresh,
    ClusterState::DirtyNewcomer,
    ClusterState::DeadNewcomer,
    ClusterState::MixedVersions,
    ClusterState::MixedNewcomer,
    ClusterState::Alarm,
    ClusterState::AlarmOfDown,
    ClusterState::AlarmAndDeadHost,
    ClusterState::Learner,
    ClusterState::UnknownLearner,
    ClusterState::DeadHost,
    ClusterState::TwoDead,
    ClusterState::OneOfTwoIsBack,
    ClusterState::DownMember,
    ClusterState::DeadMajority,
    ClusterState::DownMajority,
];

/// A cluster and its inventory.
pub struct ClusterCase {
    pub inventory: Inventory,
    pub specs: BTreeMap<HostName, MemberSpec>,
    pub model: Model,
    /// Damages the cluster.
    pub damage: fn(&mut Model),
}

pub fn host(number: usize) -> HostName {
    HostName::new(format!("etcd{number}"))
}

fn inventory(hosts: usize) -> Inventory {
    inventory_with(hosts, "etcd_install=present\netcd_quota_bytes=2GiB\n")
}

pub fn inventory_with(hosts: usize, variables: &str) -> Inventory {
    let hosts: Vec<_> = (1..=hosts).map(|n| (host(n), n)).collect();
    inventory_of(&hosts, variables)
}

/// Each host has its name, and the last number of its address.
pub fn inventory_of(hosts: &[(HostName, usize)], variables: &str) -> Inventory {
    let mut text = "[etcd]\n".to_owned();
    for (name, n) in hosts {
        text += &format!("{name} ansible_host=10.0.0.{n}\n");
    }
    text += "\n[etcd:vars]\netcd_cluster=prod\npki_dir=/nonexistent/pki\n";
    text += variables;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("prod.inv");
    std::fs::write(&file, text).unwrap();
    let spec = InventorySpec::new(file.to_str().unwrap());
    runbook_inventory::load(&[spec], &StdFiles::default()).unwrap()
}

pub fn case(members: usize, hosts: usize, damage: fn(&mut Model)) -> ClusterCase {
    let named = inventory(hosts);
    let all = inventory(hosts.max(members));
    let spec = |inventory: &Inventory, host: &HostName| {
        inventory.member_spec(host, "etcd", &Overrides::default()).unwrap()
    };
    let mut all_specs: BTreeMap<_, _> =
        all.hosts().iter().map(|h| (h.clone(), spec(&all, h))).collect();
    // With fewer than ten hosts, the order of names is that of the numbers.
    let bare = all_specs.split_off(&host(members + 1));
    let mut store = Store::empty();
    store.put("colour", "green");
    let mut model = Model::formed(&all_specs, &store);
    model.hosts.extend(Model::bare(&bare).hosts);
    model.put_snapshot("/home/ops/backup.db", store);
    let specs = named.hosts().iter().map(|h| (h.clone(), spec(&named, h)));
    ClusterCase { specs: specs.collect(), inventory: named, model, damage }
}

impl ClusterState {
    pub fn build(self) -> ClusterCase {
        match self {
            ClusterState::Formed(members, hosts) => case(members, hosts, |_| {}),
            ClusterState::Fresh => case(0, 3, |_| {}),
            ClusterState::DirtyNewcomer => case(3, 4, |model| {
                let old = DataDir {
                    owner: "etcd".to_owned(),
                    member: Some(MemberData::default()),
                    origin: None,
                };
                let newcomer = model.hosts.get_mut(&host(4)).unwrap();
                newcomer.data.insert("/var/lib/etcd".to_owned(), old);
            }),
            ClusterState::DeadNewcomer => case(3, 4, |model| model.power_off(&host(4))),
            ClusterState::MixedVersions => case(3, 3, upgrade_third),
            ClusterState::MixedNewcomer => case(3, 4, upgrade_third),
            ClusterState::Alarm => case(3, 3, raise_alarm),
            ClusterState::AlarmOfDown => case(3, 3, |model| {
                raise_alarm(model);
                model.stop(&host(2), "etcd");
            }),
            ClusterState::AlarmAndDeadHost => case(3, 3, |model| {
                raise_alarm(model);
                model.power_off(&host(3));
            }),
            ClusterState::Learner => case(3, 4, add_learner),
            ClusterState::UnknownLearner => case(3, 3, add_learner),
            ClusterState::DeadHost => case(3, 3, |model| model.power_off(&host(3))),
            ClusterState::TwoDead => case(5, 5, |model| {
                model.power_off(&host(4));
                model.power_off(&host(5));
            }),
            ClusterState::OneOfTwoIsBack => case(5, 5, |model| {
                model.stop(&host(4), "etcd");
                let recovered = model.hosts.get_mut(&host(4)).unwrap();
                recovered.data.clear();
                recovered.files.clear();
                recovered.services.clear();
                model.power_off(&host(5));
            }),
            ClusterState::DownMember => case(3, 3, |model| model.stop(&host(3), "etcd")),
            ClusterState::DeadMajority => case(3, 3, |model| {
                model.power_off(&host(2));
                model.power_off(&host(3));
            }),
            ClusterState::DownMajority => case(3, 3, |model| {
                model.stop(&host(2), "etcd");
                model.stop(&host(3), "etcd");
            }),
        }
    }
}

/// The third member was restarted with newer binaries.
fn upgrade_third(model: &mut Model) {
    let services = &mut model.hosts.get_mut(&host(3)).unwrap().services;
    let etcd = services.get_mut("etcd").unwrap().etcd.as_mut().unwrap();
    "3.6.1".clone_into(&mut etcd.version);
}

fn raise_alarm(model: &mut Model) {
    let id = model.running_member(&host(2)).unwrap().member_id;
    for number in 1..=3 {
        let data = model.hosts.get_mut(&host(number)).unwrap().data.values_mut();
        for member in data.filter_map(|dir| dir.member.as_mut()) {
            member.alarms.insert(id);
        }
    }
}

fn add_learner(model: &mut Model) {
    let url = "https://10.0.0.4:2380".to_owned();
    model.member_add(&host(1), &[url], true).unwrap();
}
