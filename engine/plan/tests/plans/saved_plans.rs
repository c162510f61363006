//! Saved plans: what counts as drift, and that edited files are refused.

use std::collections::BTreeMap;
use std::path::Path;

use crate::support::case::{Case, MemoryFiles, check_runbook, inventory, plan_request, shipped};
use crate::support::view;
use proptest::prelude::*;
use runbook_dsl::checked::CheckedRunbook;
use runbook_inventory::{Inventory, Overrides};
use runbook_model::cluster::{Alarm, MemberProbe, MemberStatus, SilentCause};
use runbook_model::facts::{DataDirOrigin, FileFacts, FileKind, HostFacts};
use runbook_model::format::Format;
use runbook_model::host::{Connection, HostName};
use runbook_model::plan::{Parameter, Plan};
use runbook_model::plan::{PlanItem, PlanStep};
use runbook_model::reasons::ValueSource;
use runbook_model::saved_plan::{Facts, PlanRequest, SavedPlan};
use runbook_model::view::{Needs, View};
use runbook_plan::{
    FileDigest, PlanFileError, Request, collect_facts, detect_drift, detect_drift_across_versions,
    diff_plans, read_plan_file, saved_arguments, write_plan_file,
};
use serde_json::{Value as Json, json};

/// Everything that determines a plan, except for the view.
struct Planner {
    checked: CheckedRunbook,
    inventory: Inventory,
    arguments: BTreeMap<String, Json>,
    files: MemoryFiles,
}

impl Planner {
    fn new(checked: CheckedRunbook, arguments: &[(&str, &str)]) -> Self {
        let cases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases");
        let of = |size| FileDigest { size, sha256: "5a".repeat(32) };
        Self {
            checked,
            inventory: inventory(&cases.join("three.inv")),
            arguments: arguments.iter().map(|(k, v)| ((*k).to_owned(), Json::from(*v))).collect(),
            files: MemoryFiles(BTreeMap::from([("/srv/tool".to_owned(), of(7))])),
        }
    }

    fn plan(&self, id: &str, observe: impl FnOnce(&Needs) -> View) -> (Facts, Plan) {
        let request = Request {
            checked: &self.checked,
            inventory: &self.inventory,
            connection: &Overrides::default(),
            arguments: &self.arguments,
            limit: None,
            overrides: &BTreeMap::new(),
            run: id,
            tool: "0.0.0",
            files: &self.files,
            now: view::NOW,
        };
        let (plan, view) = plan_request(&request, observe).unwrap();
        (collect_facts(&view, &plan, &self.connections(&view)), plan)
    }

    fn connections(&self, view: &View) -> BTreeMap<HostName, Connection> {
        let of = |host: &HostName| {
            let found = self.inventory.connection(host, &Overrides::default());
            (host.clone(), found.unwrap())
        };
        view.hosts.keys().map(of).collect()
    }

    /// The reported drift after a change of the view.
    fn drift_after(&self, observe: fn(&Needs) -> View, change: impl FnOnce(&mut View)) -> String {
        let before = self.plan("r1", observe);
        let now = self.plan("r1", |needs| {
            let mut view = observe(needs);
            change(&mut view);
            view
        });
        let found = detect_drift((&before.0, &before.1), (&now.0, &now.1));
        let lines = found.iter().map(|d| format!("  {}: {d}\n", d.location));
        lines.collect()
    }
}

fn saved_plan((facts, mut plan): (Facts, Plan)) -> SavedPlan {
    // These aren't stored.
    plan.forecast.certificates = None;
    plan.forecast.present_versions.clear();
    SavedPlan {
        made_s: 1,
        expires_s: 2,
        operator: "ann@ops1".to_owned(),
        asked: PlanRequest::default(),
        facts,
        plan,
    }
}

/// A running cluster whose second host has a configuration file.
fn configured(needs: &Needs) -> View {
    let mut view = view::running(needs);
    let config = FileFacts {
        kind: FileKind::File,
        mode: 0o644,
        owner: "root".to_owned(),
        group: "root".to_owned(),
        size: 3,
        sha256: Some("c0".repeat(32)),
        content: Some("ETCD_NAME=etcd2\n".to_owned()),
        ours: true,
        ..FileFacts::default()
    };
    let files = &mut second_host(&mut view).files;
    files.insert("/etc/etcd/etcd.conf".to_owned(), config);
    for facts in view.hosts.values_mut().flatten() {
        "m1".clone_into(&mut facts.machine_id);
        "b1".clone_into(&mut facts.boot_id);
    }
    view
}

fn second_host(view: &mut View) -> &mut HostFacts {
    view.hosts.get_mut(&HostName::new("etcd2")).unwrap().as_mut().unwrap()
}

fn second_member(view: &mut View) -> &mut MemberStatus {
    match view.cluster.members.get_mut(&HostName::new("etcd2")) {
        Some(MemberProbe::Serving(status)) => status,
        other => panic!("{other:?}"),
    }
}

/// Changes the status of all members.
fn update_statuses(view: &mut View, change: impl Fn(&mut MemberStatus)) {
    for probe in view.cluster.members.values_mut() {
        if let MemberProbe::Serving(status) = probe {
            change(status);
        }
    }
}

fn make_leader(view: &mut View, host: &str) {
    let MemberProbe::Serving(leader) = &view.cluster.members[&HostName::new(host)] else {
        panic!("{host} is down");
    };
    let id = leader.member_id;
    update_statuses(view, |s| s.leader = id);
}

type ViewChange = (&'static str, fn(&mut View));

const HOST_CHANGES: [ViewChange; 14] = [
    ("a file's content", |v| {
        let file = second_host(v).files.get_mut("/etc/etcd/etcd.conf").unwrap();
        file.sha256 = Some("d1".repeat(32));
    }),
    ("a file's mode and owner", |v| {
        let file = second_host(v).files.get_mut("/etc/etcd/etcd.conf").unwrap();
        file.mode = 0o600;
        "etcd".clone_into(&mut file.owner);
    }),
    ("a file that went away", |v| {
        let file = second_host(v).files.get_mut("/etc/etcd/etcd.conf").unwrap();
        *file = FileFacts::default();
    }),
    ("a directory's mode", |v| {
        second_host(v).dirs.get_mut("/etc/etcd").unwrap().mode = 0o700;
    }),
    ("a service's state", |v| {
        let service = second_host(v).services.get_mut("etcd").unwrap();
        "failed".clone_into(&mut service.active);
        service.enabled = false;
    }),
    ("a data dir", |v| {
        let data = second_host(v).data_dirs.get_mut("/var/lib/etcd").unwrap();
        data.has_member = false;
        data.origin = Some(DataDirOrigin {
            run: "r0".to_owned(),
            snapshot_sha256: "ab".repeat(32),
            token: "t".to_owned(),
            cluster_id: "cafe".to_owned(),
            revision: 7,
            given_up: None,
        });
    }),
    ("a tool's version", |v| {
        "3.5.17".clone_into(&mut second_host(v).tools[0].version);
    }),
    ("a tool that went away", |v| {
        second_host(v).tools.pop();
    }),
    ("a user", |v| {
        second_host(v).users.insert("etcd".to_owned(), false);
    }),
    ("a port", |v| {
        let port = second_host(v).ports.get_mut(&2379).unwrap();
        "nginx".clone_into(&mut port.as_mut().unwrap().command);
    }),
    ("another machine", |v| {
        "m2".clone_into(&mut second_host(v).machine_id);
    }),
    ("another boot", |v| {
        "b2".clone_into(&mut second_host(v).boot_id);
    }),
    ("the rights of the login", |v| {
        "ops".clone_into(&mut second_host(v).user);
    }),
    ("no room left, which a guard tells", |v| {
        for disk in second_host(v).disks.values_mut() {
            disk.available = 1;
        }
    }),
];

const CLUSTER_CHANGES: [ViewChange; 6] = [
    ("another cluster", |v| update_statuses(v, |s| s.cluster_id = 0xbeef)),
    ("another member", |v| second_member(v).member_id = 0xfeed),
    ("the membership", |v| {
        update_statuses(v, |s| {
            if let Some(members) = &mut s.members {
                members[1].peer_urls = vec!["https://10.0.0.9:2380".to_owned()];
                let mut fourth = members[2].clone();
                fourth.id = 0xd00d;
                fourth.name = String::new();
                fourth.is_learner = true;
                members.push(fourth);
            }
        });
    }),
    ("a member's version", |v| {
        "3.5.17".clone_into(&mut second_member(v).version);
    }),
    ("an alarm", |v| {
        let member_id = second_member(v).member_id;
        second_member(v).alarms = vec![Alarm { member_id, kind: "NOSPACE".to_owned() }];
    }),
    ("a silent member", |v| {
        let silent = MemberProbe::Silent {
            cause: SilentCause::Timeout,
            detail: "no response within 5 s".to_owned(),
        };
        v.cluster.members.insert(HostName::new("etcd2"), silent);
    }),
];

#[test]
fn describes_every_kind_of_drift() {
    let planner = Planner::new(shipped("deploy"), &[]);
    let mut out = String::new();
    for (name, change) in HOST_CHANGES.iter().chain(&CLUSTER_CHANGES) {
        let drift = planner.drift_after(configured, change);
        assert!(!drift.is_empty(), "{name} is not reported");
        out += &format!("{name}\n{drift}");
    }
    let mut settings = insta::Settings::clone_current();
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings.set_snapshot_path(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases"));
    settings.bind(|| insta::assert_snapshot!("drift", out));
}

#[test]
fn reports_changed_snapshots_and_uploads() {
    let arguments = [("snapshot", "/srv/backup.db")];
    let planner = Planner::new(shipped("restore"), &arguments);
    let drift = planner.drift_after(view::failed, |v| {
        for found in v.snapshots.values_mut() {
            found.sha256 = "cd".repeat(32);
        }
    });
    let first = drift.lines().next().unwrap();
    let expected =
        "  the control node: snapshot /srv/backup.db: sha256 abababababab.. -> cdcdcdcdcdcd..";
    assert_eq!(first, expected, "{drift}");

    let text = "runbook own {\n  about \"x\"\n  edition 1\n  target members = group(etcd)\n  step \"Send\" on members {\n    \
                upload \"/srv/tool\" to \"/srv/tool\"\n  }\n}\n";
    let mut planner = Planner::new(check_runbook("own.etcdrb", text.to_owned()), &[]);
    let before = planner.plan("r1", view::bare);
    planner.files.0.get_mut("/srv/tool").unwrap().sha256 = "6b".repeat(32);
    let now = planner.plan("r1", view::bare);
    let drift = detect_drift((&before.0, &before.1), (&now.0, &now.1));
    let expected = "file to upload /srv/tool: sha256 5a5a5a5a5a5a.. -> 6b6b6b6b6b6b..";
    assert_eq!(drift[0].to_string(), expected, "{drift:#?}");
}

#[test]
fn reboot_is_drift_only_if_the_host_is_changed() {
    let text = "runbook own {\n  about \"x\"\n  edition 1\n  target members = group(etcd)\n  \
                step \"Look\" on members {\n    shell \"uptime\" changes nothing\n  }\n}\n";
    let planner = Planner::new(check_runbook("own.etcdrb", text.to_owned()), &[]);
    let reboot = |v: &mut View| "b2".clone_into(&mut second_host(v).boot_id);
    assert_eq!(planner.drift_after(configured, reboot), "");
    let machine = |v: &mut View| "m2".clone_into(&mut second_host(v).machine_id);
    assert_eq!(planner.drift_after(configured, machine), "  etcd2: host: machine id m1 -> m2\n");
}

#[test]
fn new_leader_is_drift_only_if_it_changes_the_plan() {
    let moved = |v: &mut View| make_leader(v, "etcd3");
    assert_eq!(Planner::new(shipped("deploy"), &[]).drift_after(configured, moved), "");
    let text = "runbook own {\n  about \"x\"\n  edition 1\n  target members = group(etcd)\n  target others = followers(members) expect any\n  \
                require any-serving(members)\n  \
                step \"Look\" on others {\n    shell \"uptime\" changes nothing\n  }\n}\n";
    let planner = Planner::new(check_runbook("own.etcdrb", text.to_owned()), &[]);
    let drift = planner.drift_after(configured, moved);
    for line in [
        "the cluster: leader: etcd1 -> etcd3",
        "the plan: target others: hosts etcd2, etcd3 -> etcd1, etcd2",
    ] {
        assert!(drift.contains(line), "{drift}");
    }
}

/// Saves the plan of every test case twice, and reads it back.
#[runbook_test::needs(time)]
#[test]
fn same_input_gives_same_file_except_for_run_id() {
    let cases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases");
    let mut saved = 0;
    for entry in std::fs::read_dir(&cases).unwrap() {
        let dir = entry.unwrap().path();
        if !dir.is_dir() {
            continue;
        }
        let plan_again = || {
            let (mut plan, _) = Case::read(&dir).planned(&dir).ok()?;
            // It isn't stored: `exec` takes the forecast from the plan that it makes again.
            plan.forecast.has_no_cluster = false;
            Some(saved_plan((Facts::default(), plan)))
        };
        if let (Some(first), Some(second)) = (plan_again(), plan_again()) {
            saved += 1;
            let (text, digest) = write_plan_file(&first).unwrap();
            assert_eq!(write_plan_file(&second).unwrap(), (text.clone(), digest.clone()));
            let read = read_plan_file(&text).unwrap();
            assert_eq!((read.saved, read.digest), (first, digest), "{}", dir.display());
        }
    }
    assert!(saved > 15, "{saved} cases");
    for (name, arguments) in [("deploy", &[][..]), ("restore", &[("snapshot", "/srv/backup.db")])] {
        let planner = Planner::new(shipped(name), arguments);
        let first = saved_plan(planner.plan("20260101T000000Z-x-aaaaaa", view::failed));
        let second = saved_plan(planner.plan("20260101T000000Z-x-bbbbbb", view::failed));
        assert_ne!(first, second, "each run has its own token");
        assert_eq!(diff_plans(&first, &second).unwrap(), []);
    }
}

proptest! {
    #[runbook_test::needs(time, full_run(only_checks = "needless refusals"))]
    #[test]
    fn ignores_values_that_change_by_themselves(
        revision in 1000i64..1_000_000,
        index in 2000u64..1_000_000,
        size in 0i64..1 << 30,
        pid in 2u32..100_000,
        free in 10u64 << 30..20 << 30,
        clock in -400i64..400,
        latency in 0u64..5_000_000,
    ) {
        let planner = Planner::new(shipped("deploy"), &[]);
        let drift = planner.drift_after(configured, |v| {
            update_statuses(v, |s| {
                s.revision = revision;
                s.raft_index = index;
                s.raft_applied_index = index;
                s.db_size = size;
                s.latency_us = latency;
            });
            for facts in v.hosts.values_mut().flatten() {
                facts.clock_offset_ms = clock;
                facts.memory_bytes = index;
                for service in facts.services.values_mut() {
                    service.pid = pid;
                    service.restarts = pid;
                }
                for listener in facts.ports.values_mut().flatten() {
                    listener.pid = pid;
                }
                for process in &mut facts.etcd_processes {
                    process.pid = pid;
                }
                for disk in facts.disks.values_mut() {
                    disk.available = free;
                }
                for data in facts.data_dirs.values_mut() {
                    data.bytes = free;
                }
                for dir in facts.dirs.values_mut() {
                    dir.entries = vec![pid.to_string()];
                }
            }
        });
        prop_assert_eq!(drift, "");
    }

    /// A file with any changed byte is refused, or means the same.
    #[test]
    fn refuses_edited_files(at in 0usize..100_000, byte in any::<u8>()) {
        static FILE: std::sync::OnceLock<(String, SavedPlan)> = std::sync::OnceLock::new();
        let (text, first) = FILE.get_or_init(|| {
            let saved = saved_plan(Planner::new(shipped("deploy"), &[]).plan("r1", configured));
            (write_plan_file(&saved).unwrap().0, saved)
        });
        let mut bytes = text.clone().into_bytes();
        let at = at % bytes.len();
        bytes[at] = byte;
        if let Ok(text) = String::from_utf8(bytes)
            && let Ok(read) = read_plan_file(&text)
        {
            prop_assert_eq!(&read.saved, first);
        }
    }
}

#[test]
fn refuses_unknown_fields_and_versions() {
    let (text, digest) =
        write_plan_file(&saved_plan(Planner::new(shipped("deploy"), &[]).plan("r1", configured)))
            .unwrap();
    let newest = Format::SAVED_PLAN.newest;
    let head = format!("{{\n  \"what\": \"runbook plan\",\n  \"version\": {newest},\n");
    assert!(text.starts_with(&head));
    let read_changed = |change: &dyn Fn(&mut Json)| {
        let mut json: Json = serde_json::from_str(&text).unwrap();
        change(&mut json);
        read_plan_file(&json.to_string())
    };
    // Order and whitespace don't matter.
    assert_eq!(read_changed(&Json::sort_all_objects).unwrap().digest, digest);
    let assert_edited = |change: &dyn Fn(&mut Json)| {
        assert!(matches!(read_changed(change), Err(PlanFileError::Edited { .. })));
    };
    assert_edited(&|json| json["content"]["plan"]["items"][0]["more"] = json!(1));
    assert_edited(&|json| json["content"]["expires_s"] = json!(i64::MAX));
    assert_edited(&|json| json["sha256"] = json!("0".repeat(64)));
    let assert_invalid = |change: &dyn Fn(&mut Json)| {
        assert!(matches!(read_changed(change), Err(PlanFileError::Form { .. })));
    };
    assert_invalid(&|json| json["what"] = json!("shopping list"));
    assert_invalid(&|json| json["more"] = json!(1));
    assert_invalid(&|json| json["version"] = json!(0));
    for version in 1..=newest {
        let read = read_changed(&|json| json["version"] = json!(version)).unwrap();
        assert_eq!(read.saved.plan.version, Format::PLAN.newest);
    }
    assert!(matches!(
        read_changed(&|json| json["version"] = json!(newest + 1)),
        Err(PlanFileError::Newer(_))
    ));
}

#[test]
fn across_versions_only_changes_and_guards_count() {
    let (facts, plan) = Planner::new(shipped("deploy"), &[]).plan("r1", configured);
    let drift = |change: &dyn Fn(&mut Plan)| {
        let mut saved = plan.clone();
        change(&mut saved);
        detect_drift_across_versions((&facts, &saved), (&facts, &plan)).len()
    };
    let each_step = |plan: &mut Plan, change: fn(&mut PlanStep)| {
        for item in &mut plan.items {
            if let PlanItem::Step(step) = item {
                change(step);
            }
        }
    };
    let reworded = |step: &mut PlanStep| {
        step.title.push('!');
        step.number += 1;
        step.requires.clear();
        for planned in step.work.iter_mut().flat_map(|work| &mut work.actions) {
            planned.summary.push('!');
            planned.undo.clear();
        }
    };
    assert_eq!(drift(&|plan| each_step(plan, reworded)), 0);
    assert!(drift(&|plan| each_step(plan, |step| drop(step.work.pop()))) > 0);
    assert!(drift(&|plan| each_step(plan, |step| step.leader_last ^= true)) > 0);
    assert_eq!(drift(&|plan| plan.requires[0].negated ^= true), 1);

    // A guard may become a warning, but it may not disappear.
    let mut lenient = plan.clone();
    lenient.requires[0].warn_only = true;
    assert_eq!(detect_drift_across_versions((&facts, &plan), (&facts, &lenient)), []);
    lenient.requires.remove(0);
    assert_eq!(detect_drift_across_versions((&facts, &plan), (&facts, &lenient)).len(), 1);
}

#[test]
fn saves_absolute_paths() {
    let planner = Planner::new(shipped("restore"), &[("snapshot", "backup.db"), ("bump", "7")]);
    let planned = Parameter {
        name: "snapshot".to_owned(),
        value: "/home/ops/backup.db".to_owned(),
        from: ValueSource::Default,
    };
    let arguments = &planner.arguments;
    let files = &planner.files;
    let saved = saved_arguments(&planner.checked, arguments, &[planned], files);
    assert_eq!(saved.arguments["snapshot"], "/home/ops/backup.db");
    assert_eq!(saved.arguments["bump"], "7");
    assert!(saved.secrets.is_empty());
}
