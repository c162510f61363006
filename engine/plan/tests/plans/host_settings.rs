//! Whatever a member's settings are, runs keep them, or are refused by their name.

use std::collections::BTreeMap;
use std::net::IpAddr;

use runbook_dsl::checked::CheckedRunbook;
use runbook_etcd::{NextStart, Settings, flags, spelling, variable_of};
use runbook_inventory::{Inventory, Overrides};
use runbook_model::action::{Action, FileContent};
use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::facts::{FileKind, HostFacts, Launcher, ServiceFacts};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::hazards_of_work;
use runbook_model::plan::{Plan, PlanItem};
use runbook_model::saved_plan::Facts;
use runbook_model::version::Version;
use runbook_model::view::{Needs, View};
use runbook_plan::{Request, detect_drift_across_versions};

use crate::certificates::issue_certificates;
use crate::other_tools::{Tool, file, hosts, installed_by, kubeadm, kubespray};
use crate::support::case::{DiskFiles, errors, plan_request, shipped};
use crate::support::view;

const OWN: &str = "/etc/etcd/etcd.conf";

/// What `deploy` writes.
fn own(spec: &MemberSpec) -> (runbook_model::facts::FileFacts, ServiceFacts, Launcher) {
    let name = &spec.name;
    let address = &spec.address;
    let text = format!(
        "# Written by runbook for member {name} of etcd.\nETCD_NAME={name}\nETCD_DATA_DIR=/var/lib/etcd\n\
         ETCD_LISTEN_CLIENT_URLS=https://{address}:2379,https://127.0.0.1:2379\nETCD_ADVERTISE_CLIENT_URLS=https://{address}:2379\n\
         ETCD_LISTEN_PEER_URLS=https://{address}:2380\nETCD_INITIAL_ADVERTISE_PEER_URLS=https://{address}:2380\n\
         ETCD_PEER_TRUSTED_CA_FILE=/etc/etcd/pki/ca.crt\n"
    );
    let next_start = NextStart {
        user: "etcd".to_owned(),
        settings: Settings::from_environment_file(&text, OWN),
        files: vec![OWN.to_owned()],
        ..NextStart::default()
    };
    let service = ServiceFacts { next_start: Some(next_start), ..ServiceFacts::default() };
    let mut file = file(text);
    file.ours = true;
    (file, service, Launcher::Unit("etcd".to_owned()))
}

fn facts<'a>(view: &'a mut View, host: &str) -> &'a mut HostFacts {
    view.hosts.get_mut(&HostName::new(host)).unwrap().as_mut().unwrap()
}

fn service(facts: &mut HostFacts) -> &mut ServiceFacts {
    facts.services.get_mut("etcd").unwrap()
}

/// Changes a setting in the member's files and in its process; `None` removes it.
fn set(facts: &mut HostFacts, flag: &str, value: Option<&str>) {
    let files = facts.files.iter();
    let texts = files.filter_map(|(path, file)| Some((path.clone(), file.content.clone()?)));
    let texts: BTreeMap<_, _> = texts.collect();
    let mut next = service(facts).next_start.clone().unwrap();
    if next.launch_files.is_empty() {
        next.launch_files = vec!["/etc/systemd/system/etcd.service".to_owned()];
    }
    let changed = match value {
        Some(value) => vec![next.set(flag, value, &texts).unwrap()],
        None => next.remove(flag, &texts).unwrap(),
    };
    let next = service(facts).next_start.as_mut().unwrap();
    changed.iter().for_each(|new| next.file_changed(&new.path, &new.text));
    facts.etcd_processes[0].settings = next.settings.clone();
    for new in changed {
        let found = facts.files.get_mut(&new.path).unwrap();
        (found.edited, found.sha256) = (found.ours, file(new.text.clone()).sha256);
        found.content = Some(new.text);
    }
}

/// Stops all members.
fn stop(view: &mut View) {
    for (host, probe) in &mut view.cluster.members {
        *probe = MemberProbe::Silent {
            cause: SilentCause::Down,
            detail: "connection refused".to_owned(),
        };
        let facts = view.hosts.get_mut(host).unwrap().as_mut().unwrap();
        facts.etcd_processes.clear();
        facts.ports.values_mut().for_each(|port| *port = None);
        if service(facts).static_pod.is_none() {
            "inactive".clone_into(&mut service(facts).active);
        }
        service(facts).pid = 0;
    }
}

/// A shipped runbook on a cluster that a tool installed.
struct Run {
    runbook: CheckedRunbook,
    tool: Tool,
    dir: tempfile::TempDir,
    variables: &'static str,
    /// Saves the rounds of discovery, if no change affects what it finds.
    inventory: Option<Inventory>,
}

impl Run {
    fn new(runbook: &str, tool: Tool) -> Self {
        let dir = tempfile::tempdir().unwrap();
        issue_certificates(dir.path(), view::NOW);
        Self { runbook: shipped(runbook), tool, dir, variables: "", inventory: None }
    }

    /// The plan after `change`, with the members as they are found on the hosts, or why it is refused.
    fn plan(&self, change: impl Fn(&mut View)) -> Result<Plan, String> {
        let name = self.runbook.name();
        let count = if name == "scale-up" { 4 } else { 3 };
        let mut inventory =
            self.inventory.clone().unwrap_or_else(|| hosts(self.dir.path(), count, self.variables));
        let mut arguments = BTreeMap::new();
        let mut overrides = BTreeMap::new();
        match name {
            "restore" => {
                arguments.insert("snapshot".to_owned(), "/srv/a.db".into());
                overrides.insert("restore-over-live".to_owned(), "a test".to_owned());
            }
            "scale-down" | "replace" => drop(arguments.insert("member".to_owned(), "etcd3".into())),
            _ => {}
        }
        let mut declared = None;
        loop {
            let request = Request {
                checked: &self.runbook,
                inventory: &inventory,
                connection: &Overrides::default(),
                arguments: &arguments,
                limit: None,
                overrides: &overrides,
                run: "r1",
                tool: "0.0.0",
                files: &DiskFiles,
                now: view::NOW,
            };
            let mut found = None;
            let planned = plan_request(&request, |needs| {
                let view = self.observe(needs, &change);
                let members = view.installed_members(declared.get_or_insert(view.specs.clone()));
                found = Some(members).filter(|members| *members != view.specs);
                view
            });
            if let Some(members) = found {
                inventory.set_installed_members(members);
                continue;
            }
            let (plan, _) = planned.map_err(|found| errors(&found))?;
            let refusals = plan.requires.iter().filter(|guard| guard.refuses());
            let refusals: Vec<_> = refusals.map(|guard| guard.verdict.text()).collect();
            return if refusals.is_empty() { Ok(plan) } else { Err(refusals.join("\n")) };
        }
    }

    fn observe(&self, needs: &Needs, change: impl Fn(&mut View)) -> View {
        let mut view = installed_by(self.tool, needs);
        for (host, spec) in needs.members.iter().take(3) {
            let facts = facts(&mut view, host.as_str());
            // The member's certificates are there, wherever it has them.
            for path in spec.pki_files.values() {
                facts.files.entry(path.clone()).or_default().kind = FileKind::File;
            }
            facts.files.get_mut(&spec.unit_file()).unwrap().ours = spec.settings_files.is_empty();
        }
        view.client_not_after = Some(view::NOW + 1);
        change(&mut view);
        view
    }
}

fn actions<'a>(plan: &'a Plan, host: &'a str) -> impl Iterator<Item = &'a Action> {
    let work = plan.steps().flat_map(|step| &step.work);
    let work = work.filter(move |work| work.host.as_str() == host);
    work.flat_map(|work| &work.actions).map(|planned| &planned.action)
}

/// The settings in the last settings file that the plan writes on a host.
fn written(plan: &Plan, host: &str) -> Option<Settings> {
    let settings = actions(plan, host).filter_map(|action| match action {
        Action::WriteFile { path, content, .. } if path.ends_with(".yaml") => {
            let format = runbook_etcd::Format::Manifest;
            runbook_etcd::SettingsFile::new(path, format, content.text()?).settings().ok()
        }
        Action::WriteFile { path, content, .. } if !path.ends_with(".service") => {
            Some(Settings::from_environment_file(content.text()?, path))
        }
        _ => None,
    });
    settings.last()
}

/// The peer URLs that a restore gives a member.
fn restored_urls<'a>(plan: &'a Plan, host: &'a str) -> &'a str {
    let mut urls = actions(plan, host).filter_map(|action| match action {
        Action::RestoreDataDir { peer_url, .. } => Some(peer_url),
        _ => None,
    });
    urls.next().unwrap()
}

/// A value for each flag that can differ on one member of a running cluster.
fn every_flag() -> BTreeMap<&'static str, &'static str> {
    let versions = (4..=7).map(|minor| Version::new(3, minor, 99));
    // The other tests have those that say where a member is.
    let is_location = |flag: &str| {
        ["name", "data-dir", "wal-dir"].contains(&flag)
            || flag.starts_with("initial-cluster")
            || ["client-urls", "peer-urls"].iter().any(|end| flag.ends_with(end))
            || ["cert-file", "key-file", "trusted-ca-file"]
                .contains(&flag.trim_start_matches("peer-"))
    };
    let value = |flag: &str| match flag {
        _ if flag.ends_with("-urls") => "http://10.0.0.2:2381",
        _ if flag.ends_with("-file") => "/etc/kubernetes/pki/etcd/other.pem",
        "quota-backend-bytes" => "4294967296",
        _ => "true",
    };
    let all = versions.flat_map(flags::of).chain(["of-a-newer-etcd"]);
    // Passwords are never read.
    let all = all.filter(|flag| !is_location(flag) && !flag.contains("password"));
    all.map(|flag| (flag, value(flag))).collect()
}

fn check_every_flag(tool: Tool) {
    check_flags(tool, &every_flag());
}

fn check_flags(tool: Tool, flags: &BTreeMap<&'static str, &'static str>) {
    for runbook in ["rolling-restart", "restore", "scale-up"] {
        let mut run = Run::new(runbook, tool);
        let members = run.plan(|_| {}).unwrap().members;
        let mut inventory = hosts(run.dir.path(), members.len(), "");
        inventory.set_installed_members(members);
        run.inventory = Some(inventory);
        let mut refused = Vec::new();
        for (&flag, &value) in flags {
            let change = |view: &mut View| {
                let facts = facts(view, "etcd2");
                // etcd doesn't start with two ways to find its peers.
                if flag.starts_with("discovery") {
                    set(facts, "initial-cluster", None);
                }
                set(facts, flag, Some(value));
            };
            match run.plan(change) {
                Ok(plan) => {
                    let Some(after) = written(&plan, "etcd2") else {
                        continue;
                    };
                    // The member's version may have another name for it.
                    let new = flag.trim_start_matches("experimental-");
                    let names = [flag, new, &format!("experimental-{new}")];
                    let gates = spelling::spell(flag, value, Version::new(3, 6, 99));
                    let is_gate = |(name, gate): &(String, String)| {
                        after.list(name).any(|found| found == gate)
                    };
                    let is_kept = names.iter().any(|name| after.get(name).is_some())
                        || gates.iter().any(is_gate);
                    assert!(is_kept, "{runbook} loses {flag}: {after:?}");
                }
                Err(why) => {
                    assert!(
                        why.contains(flag) || why.contains(&variable_of(flag)),
                        "{runbook}, {flag}: {why}"
                    );
                    refused.push(flag);
                }
            }
        }
        assert_eq!(refused.contains(&"force-new-cluster"), runbook != "scale-up", "{runbook}");
        assert!(refused.len() < 10, "{runbook}: {refused:?}");
    }
}

#[runbook_test::needs(time)]
#[test]
fn every_flag_in_an_environment_file_is_kept_or_refused() {
    check_every_flag(kubespray);
}

#[test]
fn some_flags_in_a_manifest_are_kept_or_refused() {
    let sample = ["force-new-cluster", "quota-backend-bytes", "of-a-newer-etcd"];
    let mut flags = every_flag();
    flags.retain(|flag, _| sample.contains(flag));
    check_flags(kubeadm, &flags);
}

#[runbook_test::needs(
    time,
    full_run(same_rule_as = "some_flags_in_a_manifest_are_kept_or_refused")
)]
#[test]
fn every_flag_in_a_manifest_is_kept_or_refused() {
    check_every_flag(kubeadm);
}

#[runbook_test::needs(time)]
#[test]
fn every_flag_in_our_own_file_is_kept_or_refused() {
    check_every_flag(own);
}

fn on_all(view: &mut View, change: impl Fn(&mut HostFacts, usize)) {
    for n in 1..=3 {
        change(facts(view, &format!("etcd{n}")), n);
    }
}

#[test]
fn force_new_cluster_is_named_with_its_line() {
    let force =
        |value| move |view: &mut View| set(facts(view, "etcd3"), "force-new-cluster", Some(value));
    for runbook in ["rolling-restart", "restore", "scale-down", "replace"] {
        let run = Run::new(runbook, kubespray);
        let why = run.plan(force("1")).unwrap_err();
        assert!(
            why.contains("`etcd3`: /etc/etcd.env:") && why.contains("sets `force-new-cluster`"),
            "{why}"
        );
        run.plan(force("False")).unwrap();
    }
    // A restore rewrites our own file before it starts the member.
    let why = Run::new("restore", own).plan(|view| {
        force("true")(view);
        stop(view);
    });
    let why = why.unwrap_err();
    assert!(why.contains("/etc/etcd/etcd.conf:9 sets"), "{why}");
    // This run doesn't restart the member, but a reboot would.
    let plan = Run::new("scale-up", kubespray).plan(force("true")).unwrap();
    assert!(plan.warnings.concat().contains("sets `force-new-cluster`"));
    assert_eq!(written(&plan, "etcd4").unwrap().get("force-new-cluster"), None);
}

#[test]
fn a_next_start_that_is_unknown_is_refused() {
    let unloaded = |view: &mut View| {
        service(facts(view, "etcd2")).unloaded_files = vec!["/u/etcd.service".into()]
    };
    let copied = |view: &mut View| {
        let pod = service(facts(view, "etcd2")).static_pod.as_mut().unwrap();
        pod.copies = vec!["/m/etcd.yaml.bak".into()];
    };
    for runbook in ["rolling-restart", "restore"] {
        let why = Run::new(runbook, kubespray).plan(unloaded).unwrap_err();
        assert!(why.contains("`etcd2`: /u/etcd.service changed since"), "{why}");
        let why = Run::new(runbook, kubeadm).plan(copied).unwrap_err();
        assert!(why.contains("also in /m/etcd.yaml.bak"), "{why}");
    }
}

const MARKER: &str = "canary5d1";

fn plant_markers(view: &mut View) {
    on_all(view, |facts, _| {
        for flag in ["site", "root-password", "discovery-token"] {
            set(facts, flag, Some(MARKER));
        }
    });
}

#[test]
fn secrets_stay_in_their_files_and_out_of_plans() {
    for tool in [kubespray as Tool, kubeadm, own] {
        for runbook in ["set-quota", "restore", "replace", "scale-up", "convert"] {
            let mut run = Run::new(runbook, tool);
            run.variables = "etcd_quota_bytes=4GiB\n";
            let plan = run.plan(plant_markers).unwrap();
            let stored = serde_json::to_string_pretty(&plan).unwrap();
            assert_eq!(stored.lines().find(|line| line.contains(MARKER)), None, "{runbook}");
            if !["scale-up", "convert"].contains(&runbook) {
                assert_eq!(written(&plan, "etcd3").unwrap().get("site"), Some(MARKER), "{runbook}");
            }
        }
    }
}

#[test]
fn the_plan_names_the_variables_that_a_new_member_does_not_get() {
    let plan = Run::new("scale-up", kubespray).plan(plant_markers).unwrap();
    assert_eq!(written(&plan, "etcd4").unwrap().get("site"), None);
    let warnings = plan.warnings.join("\n");
    assert!(warnings.contains("doesn't get ETCD_SITE"), "{warnings}");
}

#[test]
fn a_patch_is_the_same_change_as_the_whole_text_of_an_earlier_release() {
    let mut run = Run::new("set-quota", kubespray);
    run.variables = "etcd_quota_bytes=4GiB\n";
    let now = run.plan(plant_markers).unwrap();
    for more in ["", "A=1"] {
        let mut earlier = now.clone();
        for item in &mut earlier.items {
            let PlanItem::Step(step) = item else { continue };
            for planned in step.work.iter_mut().flat_map(|work| &mut work.actions) {
                if let Action::WriteFile { content, .. } = &mut planned.action {
                    let text = content.text().unwrap().to_owned() + more;
                    *content = FileContent::Edited { text };
                }
            }
        }
        let facts = Facts::default();
        let drift = detect_drift_across_versions((&facts, &earlier), (&facts, &now));
        assert_eq!(drift.is_empty(), more.is_empty(), "{drift:?}");
    }
}

#[test]
fn a_pod_is_not_stopped_for_an_edit_that_no_longer_fits() {
    let mut run = Run::new("set-quota", kubeadm);
    run.variables = "etcd_quota_bytes=4GiB\n";
    let seen = std::cell::RefCell::new(View::default());
    let plan = run.plan(|view| drop(seen.replace(view.clone()))).unwrap();
    let stored: Plan = serde_json::from_value(serde_json::to_value(plan).unwrap()).unwrap();
    let mut work = stored.steps().flat_map(|step| &step.work);
    let work = work.find(|work| work.actions.iter().any(|a| a.action.patch().is_some())).unwrap();
    let view = seen.into_inner();
    let mut facts = view.facts(&work.host).unwrap().clone();
    assert_eq!(hazards_of_work(&view, &work.host, facts.clone(), &work.actions), []);
    set(&mut facts, "site", Some("new"));
    let hazards = hazards_of_work(&view, &work.host, facts, &work.actions);
    assert_eq!(hazards[0].what, "etcd.yaml has changed since the plan was made");
}

#[test]
fn unknown_settings_are_named_in_the_plan() {
    let change = |view: &mut View| set(facts(view, "etcd2"), "of-a-newer-etcd", Some("1"));
    let plan = Run::new("rolling-restart", kubespray).plan(change).unwrap();
    let unknown: Vec<_> = plan.warnings.iter().filter(|w| w.contains("is unknown")).collect();
    assert!(
        matches!(unknown[..], [one] if one.contains("`of-a-newer-etcd` (/etc/etcd.env:")),
        "{unknown:?}"
    );
}

#[test]
fn members_that_use_discovery_never_get_a_member_list() {
    let discovered = |view: &mut View| {
        on_all(view, |facts, _| {
            set(facts, "initial-cluster", None);
            set(facts, "discovery-srv", Some("example.test"));
        });
    };
    for runbook in ["restore", "scale-down", "scale-up"] {
        let plan = Run::new(runbook, kubespray).plan(discovered).unwrap();
        assert_eq!(written(&plan, "etcd1").unwrap().get("initial-cluster"), None);
        let new = written(&plan, "etcd4");
        assert!(new.is_none_or(|new| new.get("discovery-srv").is_none() && new.is_on("initial-cluster")));
    }
    let why = Run::new("replace", kubespray).plan(discovered).unwrap_err();
    assert!(why.contains("`etcd3` has `discovery-srv` (/etc/etcd.env:"), "{why}");
}

#[test]
fn new_members_get_what_is_shared_and_obey_what_is_demanded() {
    let change = |view: &mut View| {
        on_all(view, |facts, n| {
            set(facts, "cipher-suites", Some("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"));
            set(facts, "peer-cert-allowed-cn", Some("peers"));
            set(facts, "unsafe-no-fsync", Some("true"));
            set(facts, "listen-metrics-urls", Some(&format!("http://10.0.0.{n}:2381")));
        });
    };
    for tool in [kubespray as Tool, own] {
        let plan = Run::new("scale-up", tool).plan(change).unwrap();
        let new = written(&plan, "etcd4").unwrap();
        assert!(new.is_on("cipher-suites") && !new.is_on("unsafe-no-fsync"));
        assert_eq!(new.get("peer-cert-allowed-cn"), Some("peers"));
        assert_eq!(new.get("listen-metrics-urls"), Some("http://10.0.0.4:2381"));
        let name = actions(&plan, "etcd4").find_map(|action| match action {
            Action::IssueCertificates { members, .. } => {
                members.last()?.peer_names.clone()?.common_name
            }
            _ => None,
        });
        assert_eq!(name.as_deref(), Some("peers"));
    }
}

#[test]
fn settings_added_to_our_own_file_are_not_dropped_for_those_of_the_inventory() {
    let mut run = Run::new("restore", own);
    run.variables = "etcd_extra={\"ETCD_MAX_WALS\": \"9\"}\n";
    let why = run.plan(|view| set(facts(view, "etcd2"), "snapshot-count", Some("5"))).unwrap_err();
    assert!(why.contains("ETCD_SNAPSHOT_COUNT"), "{why}");
}

#[test]
fn a_restore_keeps_peer_urls() {
    for (advertised, listen) in [
        ("https://10.0.0.@:7001", "https://10.0.0.@:7001"),
        ("http://10.0.0.@:2380", "http://0.0.0.0:2380"),
        ("https://10.9.0.@:2380", "https://10.9.0.@:2380"),
        ("https://peer@.example.test:2380", "https://10.0.0.@:2380"),
        ("https://10.0.0.@:2380,https://10.9.0.@:2380", "https://0.0.0.0:2380"),
    ] {
        for tool in [kubespray as Tool, kubeadm] {
            let of = |urls: &str, n: usize| urls.replace('@', &n.to_string());
            let plan = Run::new("restore", tool).plan(|view| {
                on_all(view, |facts, n| {
                    set(facts, "initial-advertise-peer-urls", Some(&of(advertised, n)));
                    set(facts, "listen-peer-urls", Some(&of(listen, n)));
                });
                stop(view);
            });
            let plan = plan.unwrap();
            assert_eq!(restored_urls(&plan, "etcd2"), of(advertised, 2));
            let after = written(&plan, "etcd2").unwrap();
            assert_eq!(after.value("listen-peer-urls"), of(listen, 2));
            assert_eq!(after.value("initial-advertise-peer-urls"), of(advertised, 2));
        }
    }
}

#[test]
fn a_restore_needs_no_data_on_any_host() {
    for (tool, dir) in
        [(kubespray as Tool, "/srv/etcd"), (kubeadm, "/var/lib/etcd"), (own, "/var/lib/etcd")]
    {
        let plan = Run::new("restore", tool).plan(|view| {
            stop(view);
            on_all(view, |facts, _| {
                facts.data_dirs.values_mut().for_each(|dir| *dir = Default::default())
            });
        });
        let plan = plan.unwrap();
        let restores = |action: &Action| matches!(action, Action::RestoreDataDir { data_dir, .. } if data_dir == dir);
        assert!(actions(&plan, "etcd2").any(restores), "{dir}");
    }
}

#[test]
fn an_undo_does_not_wait_for_a_pod_that_was_crashing() {
    let plan = Run::new("restore", kubeadm).plan(stop).unwrap();
    let step = plan.steps().find(|step| step.title == "Stop etcd").unwrap();
    let undo = &step.work[0].actions[0].undo;
    assert!(matches!(undo[..], [Action::StaticPod { wait_s: 0, .. }]), "{undo:?}");
}

#[test]
fn a_restore_that_could_not_be_checked_is_refused() {
    let run = Run::new("restore", kubespray);
    let refusal = |change: fn(&mut View)| {
        let planned = run.plan(|view| {
            stop(view);
            change(view);
        });
        planned.unwrap_err()
    };
    let why = refusal(|view| view.client_not_after = None);
    assert!(why.contains("the control node has no client certificate"), "{why}");
    let why = refusal(|view| {
        let ends = &mut facts(view, "etcd2").certificate_ends;
        ends.insert("/etc/ssl/etcd/ssl/member-node2.pem".to_owned(), view::NOW - 1);
    });
    assert!(why.contains("`etcd2`") && why.contains("expired"), "{why}");
}

#[test]
fn a_restore_moves_members_to_the_addresses_in_the_inventory() {
    let renumbered = |view: &mut View| {
        on_all(view, |facts, n| {
            let settings = facts.etcd_processes[0].settings.clone();
            for (flag, setting) in settings.iter().filter(|(flag, _)| flag.ends_with("-urls")) {
                let old = setting.value.replace(&format!("10.0.0.{n}:"), &format!("10.7.0.{n}:"));
                set(facts, flag, Some(&old));
            }
            facts.addresses = vec![IpAddr::from([10, 0, 0, u8::try_from(n).unwrap()])];
        });
        stop(view);
    };
    for tool in [kubespray as Tool, kubeadm, own] {
        let plan = Run::new("restore", tool).plan(renumbered).unwrap();
        assert_eq!(restored_urls(&plan, "etcd2"), "https://10.0.0.2:2380");
        let after = written(&plan, "etcd2").unwrap();
        assert!(after.iter().all(|(_, setting)| !setting.value.contains("10.7.0.")), "{after:?}");
        assert!(after.list("listen-client-urls").any(|url| url == "https://127.0.0.1:2379"));
        assert!(plan.warnings.concat().contains("no longer has 10.7.0.2"));
    }
}
