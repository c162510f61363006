//! Members that kubeadm and kubespray installed.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_etcd::{Format, NextStart, SettingsFile};
use runbook_inventory::Inventory;
use runbook_model::action::Action;
use runbook_model::facts::{
    EtcdProcess, FileFacts, FileKind, Launcher, ServiceFacts, StaticPodFacts, sha256,
};
use runbook_model::host::MemberSpec;
use runbook_model::plan::{Change, Plan, PlanItem};
use runbook_model::view::{Needs, View};
use runbook_plan::PlanError;

use crate::certificates::issue_certificates;
use crate::support::case::{errors, inventory, plan_shipped};
use crate::support::view;

const MANIFEST: &str = "/etc/kubernetes/manifests/etcd.yaml";
const ENVIRONMENT: &str = "/etc/etcd.env";

/// Three members, and perhaps more hosts.
pub fn hosts(dir: &Path, count: usize, variables: &str) -> Inventory {
    let host = |n| format!("etcd{n} ansible_host=10.0.0.{n}\n");
    let hosts: String = (1..=count).map(host).collect();
    let path = dir.join("hosts.inv");
    let pki = dir.join("pki");
    let text = format!("[etcd]\n{hosts}[etcd:vars]\npki_dir={}\n{variables}", pki.display());
    std::fs::write(&path, text).unwrap();
    inventory(&path)
}

/// How kubeadm starts a member: the manifest, and what it says.
pub fn kubeadm(spec: &MemberSpec) -> (FileFacts, ServiceFacts, Launcher) {
    let text = include_str!("../../../etcd/tests/files/kubeadm.yaml");
    let text = text.replace("cp1=https://10.0.0.11:2380,", "");
    let text = text.replace("cp2", &spec.name);
    // With another version than the members run, each restart would be an upgrade.
    let text = text
        .replace("etcd:3.7.0-0", "etcd:3.5.16-0")
        .replace("feature-gates=InitialCorruptCheck", "experimental-initial-corrupt-check")
        .replace("--watch-progress", "--experimental-watch-progress");
    let text = text.replace("10.0.0.12", &spec.address);
    let manifest = SettingsFile::new(MANIFEST, Format::Manifest, text.as_str());
    let service = ServiceFacts {
        next_start: Some(NextStart::from_manifest(&manifest, &BTreeMap::new()).unwrap()),
        static_pod: Some(StaticPodFacts {
            manifest: MANIFEST.to_owned(),
            ..StaticPodFacts::default()
        }),
        ..ServiceFacts::default()
    };
    (file(text), service, Launcher::Pod)
}

/// How kubespray starts a member: its environment file, and what the unit says.
pub fn kubespray(spec: &MemberSpec) -> (FileFacts, ServiceFacts, Launcher) {
    let text = include_str!("../../../etcd/tests/files/kubespray.env");
    let text = text.replace("ETCD_NAME=etcd2", &format!("ETCD_NAME={}", spec.name));
    // `initial-cluster` is from before etcd3 joined.
    let text = text.replace("etcd1=https://10.0.0.11:", "etcd1=https://10.0.0.1:");
    let text = text.replace("etcd2=https://10.0.0.12:", "etcd2=https://10.0.0.2:");
    let text = text.replace(",etcd3=https://10.0.0.13:2380", "");
    let text = text.replace("10.0.0.12", &spec.address);
    let text = text.replace("/var/lib/etcd", "/srv/etcd");
    let properties = format!(
        "FragmentPath=/etc/systemd/system/etcd.service\nEnvironmentFiles={ENVIRONMENT} (ignore_errors=no)\n\
         ExecStart={{ path=/bin/etcd ; argv[]=/bin/etcd ; pid=0 }}\n"
    );
    let files = BTreeMap::from([(ENVIRONMENT.to_owned(), text.clone())]);
    let service = ServiceFacts {
        next_start: NextStart::from_unit("etcd", &properties, &files).unwrap(),
        ..ServiceFacts::default()
    };
    (file(text), service, Launcher::Unit("etcd".to_owned()))
}

pub fn file(text: String) -> FileFacts {
    FileFacts {
        kind: FileKind::File,
        mode: 0o600,
        owner: "root".to_owned(),
        sha256: Some(sha256(text.as_bytes())),
        content: Some(text),
        ..FileFacts::default()
    }
}

pub type Tool = fn(&MemberSpec) -> (FileFacts, ServiceFacts, Launcher);

/// Running members that a tool installed. Hosts after the third one are new.
pub fn installed_by(tool: Tool, needs: &Needs) -> View {
    let mut view = view::running(needs);
    for (host, spec) in &needs.members {
        if host.as_str() > "etcd3" {
            view::make_newcomer(&mut view, host.as_str(), needs);
            let facts = view.hosts.get_mut(host).unwrap().as_mut().unwrap();
            facts.static_pod_dir = Some("/etc/kubernetes/manifests".to_owned());
            continue;
        }
        let Some(Ok(facts)) = view.hosts.get_mut(host) else {
            continue;
        };
        let (file, service, launcher) = tool(spec);
        let pid = facts.services.get("etcd").map_or(0, |service| service.pid);
        let next_start = service.next_start.as_ref().unwrap();
        let settings = next_start.settings.clone();
        let path = next_start.files.first().or(next_start.launch_files.first());
        facts.files.insert(path.unwrap().clone(), file);
        let unit = self::file("[Service]\nExecStart=/bin/etcd\n".to_owned());
        facts.files.insert(spec.unit_file(), unit);
        facts.etcd_processes = vec![EtcdProcess {
            pid,
            data_dir: Some(settings.data_dir("/")),
            settings,
            launcher,
            has_hidden_settings: false,
        }];
        let running = ServiceFacts {
            exists: true,
            enabled: true,
            active: "active".to_owned(),
            pid,
            ..service
        };
        facts.services.insert("etcd".to_owned(), running);
        facts.users.insert("root".to_owned(), true);
    }
    view
}

/// Plans as the command does: with the members as they were found on the hosts.
fn planned(
    tool: Tool,
    runbook: &str,
    mut inventory: Inventory,
    arguments: &[(&str, &str)],
) -> Result<Plan, Vec<PlanError>> {
    let mut found = BTreeMap::new();
    let _ = plan_shipped(runbook, &inventory, "r0", arguments, |needs| {
        let view = installed_by(tool, needs);
        found = view.installed_members(&view.specs);
        view
    });
    inventory.set_installed_members(found);
    plan_shipped(runbook, &inventory, "r1", arguments, |needs| installed_by(tool, needs))
}

/// The summaries of a host's changes, in order.
fn changes(plan: &Plan, host: &str) -> Vec<String> {
    let steps = plan.items.iter().filter_map(|item| match item {
        PlanItem::Step(step) => Some(step),
        _ => None,
    });
    let work = steps.flat_map(|step| &step.work);
    let work = work.filter(|work| work.host.as_str() == host);
    let actions = work.flat_map(|work| &work.actions);
    let changes = actions.filter(|action| matches!(action.change, Change::Changes { .. }));
    changes.map(|action| action.summary.clone()).collect()
}

#[test]
fn a_manifest_is_only_changed_while_its_pod_is_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let inventory = hosts(dir.path(), 3, "etcd_quota_bytes=4GiB\n");
    let plan = planned(kubeadm, "set-quota", inventory, &[]).unwrap();
    let expected = [
        "stop static pod etcd",
        "edit /etc/kubernetes/manifests.runbook-r1/etcd.yaml",
        "start static pod etcd, and restart the kubelet if it ignores the manifest",
    ];
    assert_eq!(changes(&plan, "etcd2"), expected);
    let warns = |warning: &String| warning.contains("`kubeadm upgrade` writes the manifest again");
    assert!(plan.warnings.iter().any(warns), "{:?}", plan.warnings);

    // This runbook doesn't restart the members.
    let inventory = hosts(dir.path(), 3, "etcd_quota_bytes=4GiB\n");
    let plan = planned(kubeadm, "deploy", inventory, &[]).unwrap();
    assert_eq!(changes(&plan, "etcd2"), [""; 0]);
}

#[test]
fn new_members_need_the_ca_of_the_others() {
    let dir = tempfile::tempdir().unwrap();
    let inventory = hosts(dir.path(), 4, "");
    let found = planned(kubeadm, "scale-up", inventory, &[]).unwrap_err();
    let text = errors(&found);
    assert!(text.contains("another tool's CA signed the certificate of `etcd1`"), "{text}");
}

#[test]
fn new_members_are_configured_like_the_others() {
    let dir = tempfile::tempdir().unwrap();
    issue_certificates(dir.path(), view::NOW);
    let inventory = hosts(dir.path(), 4, "");
    let plan = planned(kubespray, "scale-up", inventory, &[]).unwrap();
    let actions = plan.items.iter().filter_map(|item| match item {
        PlanItem::Step(step) => Some(step.work.iter().flat_map(|work| &work.actions)),
        _ => None,
    });
    let written = actions.flatten().find_map(|planned| match &planned.action {
        Action::WriteFile { path, content, .. } if path == "/etc/etcd/etcd.conf" => content.text(),
        _ => None,
    });
    let text = written.unwrap_or_else(|| panic!("{:?}", plan.warnings));
    for line in [
        "ETCD_NAME=etcd4",
        "ETCD_DATA_DIR=/srv/etcd",
        "ETCD_HEARTBEAT_INTERVAL=250",
        "ETCD_ELECTION_TIMEOUT=5000",
        "ETCD_QUOTA_BACKEND_BYTES=2147483648",
    ] {
        assert!(text.lines().any(|found| found == line), "{line}: {text}");
    }
    // Addresses are its own.
    let mut of_others = text.lines().filter(|line| line.contains("10.0.0.1:"));
    assert!(of_others.all(|line| line.starts_with("ETCD_INITIAL_CLUSTER=")), "{text}");
}

#[test]
fn a_new_control_plane_gets_a_static_pod() {
    let dir = tempfile::tempdir().unwrap();
    issue_certificates(dir.path(), view::NOW);
    let plan = planned(kubeadm, "scale-up", hosts(dir.path(), 4, ""), &[]).unwrap();
    let actions = plan.steps().flat_map(|s| &s.work).flat_map(|w| &w.actions);
    let written = actions.filter_map(|planned| match &planned.action {
        Action::WriteFile { path, content, .. } if path.contains(".runbook-r1/") => content.text(),
        _ => None,
    });
    let text = written.last().unwrap();
    let own = kubeadm(plan.members.values().last().unwrap()).0.content.unwrap();
    let differences = text.lines().zip(own.lines()).filter(|(a, b)| a != b);
    let differences: Vec<_> =
        differences.map(|(line, _)| line.split('=').next().unwrap()).collect();
    assert_eq!(differences, ["    - --initial-cluster"]);
    let changes = changes(&plan, "etcd4").join("\n");
    assert!(changes.contains("to /etc/kubernetes/pki/etcd/peer.key"), "{changes}");
    assert!(
        changes.contains("start static pod etcd") && !changes.contains(".service"),
        "{changes}"
    );
}

/// kubespray's settings stay in their file. kubeadm's pods stay pods.
#[test]
fn conversion_replaces_the_unit() {
    let dir = tempfile::tempdir().unwrap();
    let convert = |tool| {
        let plan = planned(tool, "convert", hosts(dir.path(), 3, ""), &[]).unwrap();
        changes(&plan, "etcd2")
    };
    let expected = [
        "edit /etc/etcd.env",
        "keep a copy of /etc/systemd/system/etcd.service",
        "write /etc/systemd/system/etcd.service",
        "reload systemd's unit files",
        "restart etcd",
    ];
    assert_eq!(convert(kubespray), expected);
    let writes = |change: &String| change.starts_with("edit") || change.starts_with("write");
    assert!(!convert(kubeadm).iter().any(writes));
}

#[test]
fn a_snapshot_is_compared_with_the_quota_that_the_restore_sets() {
    for tool in [kubeadm as Tool, kubespray] {
        for (quota, is_refused) in [("16MiB", true), ("64MiB", false)] {
            let dir = tempfile::tempdir().unwrap();
            let inventory = hosts(dir.path(), 3, &format!("etcd_quota_bytes={quota}\n"));
            let plan = planned(tool, "restore", inventory, &[("snapshot", "/41MiB.db")]).unwrap();
            let mut guards = plan.requires.iter();
            let found = guards.any(|guard| guard.text.starts_with("snapshot-within-quota"));
            assert_eq!(found, is_refused, "{quota}: {:?}", plan.warnings);
        }
    }
}

#[test]
fn only_a_pod_without_a_process_may_cost_its_kubelet_a_restart() {
    for is_idle in [false, true] {
        let plan = crate::programs::planned(
            "start",
            "",
            |needs| installed_by(kubeadm, needs),
            |facts| {
                let pods =
                    facts.services.values_mut().filter_map(|found| found.static_pod.as_mut());
                pods.for_each(|pod| pod.is_idle = is_idle);
            },
        );
        let said = changes(&plan.unwrap(), "etcd2").concat();
        assert_eq!(said.contains("restart the kubelet"), is_idle, "{said}");
    }
}
