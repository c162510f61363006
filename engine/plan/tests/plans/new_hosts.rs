//! Deployments on hosts behind NAT, and on hosts that have a package's files.

use runbook_model::action::Action;
use runbook_model::cluster::{Member, MemberProbe};
use runbook_model::facts::{EtcdProcess, FileFacts, FileKind, HostFacts};
use runbook_model::final_changes::objection_to_plan;
use runbook_model::host::HostName;
use runbook_model::hostless::PeerReport;
use runbook_model::last_check::{Initiator, Objection};
use runbook_model::plan::Plan;
use runbook_model::view::{Needs, View};

use crate::other_tools::hosts;
use crate::programs::{actions, assert_refused, planned, writes};
use crate::support::case::plan_shipped;
use crate::support::view;

#[test]
fn the_advice_for_a_translated_address_works() {
    let deploy = |variables| {
        planned("deploy", variables, view::bare, |facts| {
            facts.addresses = vec![[172, 16, 0, 5].into()];
        })
    };
    let advice = "etcd_nat_listen_address=0.0.0.0";
    assert_refused(deploy(""), &[advice]);
    let plan = deploy(advice).unwrap();
    assert!(writes(&plan, "ETCD_LISTEN_PEER_URLS=https://0.0.0.0:2380\n"));

    let mistyped = deploy("etcd_nat_listen_address=172.16.0.6");
    assert_refused(mistyped, &["`etcd_nat_listen_address` to one that it has"]);
}

#[test]
fn the_listen_address_of_an_ansible_role_changes_nothing() {
    for value in ["127.0.0.1", "0.0.0.0", "eth0"] {
        let variable = format!("etcd_listen_address={value}");
        let plan = planned("deploy", &variable, view::bare, |_| {}).unwrap();
        assert!(plan.members.values().all(|m| m.listen_address.is_none()));
    }
}

#[test]
fn only_an_unused_default_file_needs_no_override() {
    const CONFIG: &str = "/etc/etcd/etcd.conf";
    let deploy = |change: fn(&mut HostFacts)| {
        planned("deploy", "", view::bare, |facts| {
            let file = FileFacts {
                kind: FileKind::File,
                content: Some("ETCD_NAME=default\n".to_owned()),
                ..FileFacts::default()
            };
            facts.files.insert(CONFIG.to_owned(), file);
            facts.unused_config = Some(CONFIG.to_owned());
            change(facts);
        })
    };
    let plan = deploy(|_| {}).unwrap();
    let is_copy =
        |action: &&Action| matches!(action, Action::CopyFile { path, .. } if path == CONFIG);
    assert_eq!(actions(&plan).filter(is_copy).count(), 3);

    assert_refused(deploy(|facts| facts.unused_config = None), &["replace-files"]);
    let running = deploy(|facts| facts.etcd_processes.push(EtcdProcess::default()));
    assert_refused(running, &["replace-files"]);
}

/// Plans to replace the blank host `etcd3`, while a member of that name is listed at another address.
fn replace_beside_namesake(report: PeerReport) -> (Plan, View) {
    let mut seen = None;
    let with_namesake = |needs: &Needs| {
        let mut view = view::running(needs);
        view::make_newcomer(&mut view, "etcd3", needs);
        view.peer_reports.insert(HostName::new("etcd1"), report);
        for probe in view.cluster.members.values_mut() {
            if let MemberProbe::Serving(status) = probe {
                let namesake = Member {
                    id: 9,
                    name: "etcd3".to_owned(),
                    peer_urls: vec!["https://10.0.0.9:2380".to_owned()],
                    ..Member::default()
                };
                status.members.as_mut().unwrap().push(namesake);
            }
        }
        seen.insert(view).clone()
    };
    let dir = tempfile::tempdir().unwrap();
    let inventory = hosts(dir.path(), 3, "");
    let arguments = [("member", "etcd3")];
    let plan = plan_shipped("replace", &inventory, "r1", &arguments, with_namesake);
    (plan.unwrap(), seen.unwrap())
}

#[test]
fn a_blank_host_does_not_replace_a_working_member_of_its_name() {
    let (replace, _) = replace_beside_namesake(PeerReport::Read {
        connected: [9].into(),
        disconnected: [].into(),
    });
    let refusal = replace.guards().find(|guard| guard.refuses()).unwrap();
    let why = refusal.verdict.text();
    assert!(why.contains("`etcd3` that is on none of"), "{why}");
}

#[test]
fn only_an_operator_replaces_a_stopped_member_by_its_name() {
    let (replace, view) = replace_beside_namesake(PeerReport::Read {
        connected: [].into(),
        disconnected: [9].into(),
    });
    let objection = |initiator| objection_to_plan(&replace, initiator, &view);
    assert_eq!(objection(Initiator::Operator), None);
    let found = objection(Initiator::Repair);
    assert!(matches!(found, Some(Objection::OnlySameName { .. })), "{found:?}");
}
