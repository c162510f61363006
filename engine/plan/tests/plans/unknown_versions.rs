//! No run moves data to a minor version of etcd that is newer than runbook knows.

use runbook_model::action::Action;
use runbook_model::cluster::MemberProbe;
use runbook_model::facts::sha256;
use runbook_model::plan::Plan;
use runbook_model::stored::{StoredData, StoredDatabase};
use runbook_model::view::{Needs, View};

use crate::other_tools::hosts;
use crate::programs::{actions, assert_refused, planned};
use crate::support::case::{errors, plan_shipped};
use crate::support::view;

const NEWER: &str = "etcd 3.8.0 is newer than 3.7";

/// The hosts have etcd 3.8.0, and the members and the snapshot have the version `data`.
fn plan(runbook: &str, base: fn(&Needs) -> View, data: &str) -> Result<Plan, String> {
    let dir = tempfile::tempdir().unwrap();
    let inventory = hosts(dir.path(), 3, "");
    let arguments = match runbook {
        "restore" => vec![("snapshot", "/backups/s.db")],
        "replace" => vec![("member", "etcd3")],
        _ => Vec::new(),
    };
    let observe = |needs: &Needs| {
        let mut view = base(needs);
        for tool in view.hosts.values_mut().flatten().flat_map(|facts| &mut facts.tools) {
            "3.8.0".clone_into(&mut tool.version);
        }
        for probe in view.cluster.members.values_mut() {
            if let MemberProbe::Serving(status) = probe {
                status.version = format!("{data}.0");
            }
        }
        for snapshot in view.snapshots.values_mut() {
            snapshot.needs_version = Some(data.to_owned());
        }
        view
    };
    plan_shipped(runbook, &inventory, "r1", &arguments, observe).map_err(|all| errors(&all))
}

#[test]
fn it_only_starts_with_data_of_its_own_version() {
    for (runbook, base) in [
        ("restore", view::failed as fn(&Needs) -> View),
        ("rolling-restart", view::running),
        ("replace", view::running),
    ] {
        assert_refused(plan(runbook, base, "3.7"), &["data of etcd 3.7", NEWER]);
        let warnings = plan(runbook, base, "3.8").unwrap().warnings;
        assert!(warnings.concat().contains(NEWER), "{runbook}: {warnings:?}");
    }
}

#[test]
fn a_stopped_member_only_starts_with_it_if_its_database_shows_that_version() {
    let start = |data: Option<&str>| {
        let base = |needs: &Needs| {
            let mut view = view::failed(needs);
            for tool in view.hosts.values_mut().flatten().flat_map(|facts| &mut facts.tools) {
                "3.8.0".clone_into(&mut tool.version);
            }
            let database =
                StoredDatabase { needs_version: data.map(str::to_owned), ..Default::default() };
            let stored = StoredData { database: Some(Ok(database)), ..StoredData::default() };
            view.stored.extend(view.hosts.keys().map(|host| (host.clone(), Ok(stored.clone()))));
            view
        };
        planned("start", "", base, |_| {})
    };
    assert_refused(start(Some("3.7")), &["data of etcd 3.7", NEWER]);
    assert_refused(start(None), &["data of an unknown version", NEWER]);
    assert!(start(Some("3.8")).unwrap().warnings.concat().contains(NEWER));
}

#[test]
fn a_deployment_only_takes_it_or_a_prerelease_if_the_inventory_names_it() {
    let deploy = |versions: &[&str], variables: &str| {
        let dir = tempfile::tempdir().unwrap();
        for version in versions {
            let name = format!("etcd-v{version}-linux-amd64.tar.gz");
            std::fs::write(dir.path().join(name), "etcd").unwrap();
        }
        let variables = format!(
            "etcd_install=archive\netcd_archive={}\netcd_archive_sha256={}\n{variables}",
            dir.path().display(),
            sha256(b"etcd")
        );
        planned("deploy", &variables, view::bare, |_| {})
    };
    let version = |plan: Plan| {
        actions(&plan).find_map(|action| match action {
            Action::InstallArchive { version, .. } => version.clone(),
            _ => None,
        })
    };
    let all = ["3.7.5", "3.7.6-rc.0", "3.8.0-alpha.0", "3.8.1"];
    assert_eq!(version(deploy(&all, "").unwrap()).unwrap(), "3.7.5");
    assert_eq!(version(deploy(&all, "etcd_version=3.8.1").unwrap()).unwrap(), "3.8.1");
    assert_refused(deploy(&all[1..], ""), &["`etcd_version` can name one"]);
}
