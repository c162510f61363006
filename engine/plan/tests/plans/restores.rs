//! Restores of snapshots with an unusual content or history.

use runbook_model::action::{Action, RestoredMember};
use runbook_model::facts::{DataDirOrigin, HostFacts};
use runbook_model::plan::Plan;
use runbook_model::snapshot::SnapshotSource;
use runbook_model::view::{Needs, SnapshotFacts, View};

use crate::other_tools::{installed_by, kubeadm};
use crate::support::case::{inventory, plan_shipped, repository};
use crate::support::view;

fn plan(runbook: &str, arguments: &[(&str, &str)], observe: impl FnOnce(&Needs) -> View) -> Plan {
    let hosts = inventory(&repository().join("engine/plan/tests/cases/three.inv"));
    plan_shipped(runbook, &hosts, "r2", arguments, observe).unwrap()
}

/// Plans the restore of a dead cluster.
fn restore(change: impl FnOnce(&mut View)) -> Plan {
    plan("restore", &[("snapshot", "/backup.db")], |needs| {
        let mut view = view::failed(needs);
        change(&mut view);
        view
    })
}

fn snapshot(view: &mut View) -> &mut SnapshotFacts {
    view.snapshots.values_mut().next().unwrap()
}

fn first_member(view: &mut View) -> &mut HostFacts {
    let host = view.specs.keys().next().unwrap();
    view.hosts.get_mut(host).unwrap().as_mut().unwrap()
}

/// The bump and the resulting revision on each host.
fn revisions(plan: &Plan) -> Vec<(Option<i64>, i64)> {
    let actions = plan.steps().flat_map(|step| &step.work).flat_map(|work| &work.actions);
    let restores = actions.filter_map(|planned| match &planned.action {
        Action::RestoreDataDir { bump, origin, .. } => Some((*bump, origin.revision)),
        _ => None,
    });
    restores.collect()
}

fn refusals(plan: &Plan) -> Vec<&str> {
    let refusing = plan.requires.iter().filter(|guard| guard.refuses());
    refusing.map(|guard| guard.text.as_str()).collect()
}

#[test]
fn a_second_restore_skips_past_the_revisions_of_the_first() {
    assert_eq!(revisions(&restore(|_| {})), [(Some(1_000_000_000), 1_000_000_900); 3]);
    // One receipt is enough, and all members must get the same revision.
    let second = restore(|view| {
        let facts = first_member(view);
        facts.data_dirs.get_mut("/var/lib/etcd").unwrap().origin = Some(DataDirOrigin {
            run: "r1".to_owned(),
            snapshot_sha256: "ab".repeat(32),
            token: "t".to_owned(),
            cluster_id: "c1".to_owned(),
            revision: 1_000_000_900,
            given_up: None,
        });
    });
    assert_eq!(revisions(&second), [(Some(2_000_000_000), 2_000_000_900); 3]);
}

#[test]
fn without_a_bump_the_cluster_continues_at_its_compacted_revision() {
    let arguments = [("snapshot", "/backup.db"), ("bump", "0")];
    let plan = plan("restore", &arguments, |needs| {
        let mut view = view::failed(needs);
        snapshot(&mut view).compacted_end = Some(950);
        view
    });
    assert_eq!(revisions(&plan), [(None, 950); 3]);
}

#[test]
fn the_upload_bumps_the_revision_for_a_tool_that_cannot() {
    let plan = restore(|view| {
        let tools = &mut first_member(view).tools;
        tools.iter_mut().for_each(|tool| tool.restore_bump = false);
    });
    assert_eq!(revisions(&plan), [(Some(1_000_000_000), 1_000_000_900); 3]);

    let actions = || plan.actions().map(|planned| &planned.action);
    let of_uploads = actions().filter_map(|action| match action {
        Action::Upload { source, bump, .. } if source.as_str() == "/backup.db" => Some(*bump),
        _ => None,
    });
    let of_tools = actions().filter_map(|action| Some(RestoredMember::of(action)?.bump));
    let billion = Some(1_000_000_000);
    assert_eq!(of_uploads.collect::<Vec<_>>(), [billion, None, None]);
    assert_eq!(of_tools.collect::<Vec<_>>(), [None, billion, billion]);
}

#[test]
fn a_restore_that_drops_v2_keys_is_refused() {
    for (has_keys, refused) in [(true, &["v2-keys-kept"][..]), (false, &[])] {
        let plan = restore(|view| first_member(view).has_v2_keys = Some(has_keys));
        assert_eq!(refusals(&plan), refused);
    }
}

#[test]
fn a_restore_that_leaves_the_inventorys_login_unused_is_refused() {
    let plan = restore(|view| {
        view.stored.clear();
        for spec in view.specs.values_mut() {
            spec.username = Some("root".to_owned());
        }
    });
    assert_eq!(refusals(&plan), ["authentication-kept"]);
}

#[test]
fn a_file_of_another_cluster_does_not_replace_data() {
    let plan = restore(|view| {
        snapshot(view).source = Some(SnapshotSource {
            machines: vec!["elsewhere".to_owned()],
            inventory: Some("/ops/staging.inv".to_owned()),
            ..SnapshotSource::default()
        });
    });
    assert_eq!(refusals(&plan), ["snapshot-owned(/backup.db)"]);
}

#[test]
fn a_snapshot_above_the_default_quota_is_refused() {
    let plan = restore(|view| snapshot(view).size = 3 << 30);
    assert_eq!(refusals(&plan), ["snapshot-within-quota(/backup.db)"]);
}

#[test]
fn a_wrong_clock_can_be_overridden() {
    let plan = restore(|view| first_member(view).clock_offset_ms = 12_000);
    let refusing = plan.requires.iter().filter(|guard| guard.refuses());
    let overrides: Vec<_> = refusing.map(|guard| guard.override_name.as_deref()).collect();
    assert_eq!(overrides, [Some("clock-skew")]);
}

#[test]
fn a_static_pod_without_tools_gets_one_refusal() {
    for left in ["", "etcd", "etcdutl"] {
        let plan = plan("restore", &[("snapshot", "/backup.db")], |needs| {
            let mut view = installed_by(kubeadm, needs);
            first_member(&mut view).tools.retain(|tool| tool.name == left);
            view
        });
        let names = ["snapshot-fits", "revision-bumps", "tools-present"];
        let mut refusing = plan.requires.iter().filter(|guard| {
            guard.refuses() && names.iter().any(|name| guard.text.starts_with(name))
        });
        let help = refusing.next().unwrap().verdict.help().unwrap();
        assert!(help.starts_with("copy all binaries"), "{help}");
        assert_eq!(refusing.next(), None);
    }
}
