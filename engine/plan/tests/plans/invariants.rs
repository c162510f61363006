//! Properties of every plan: a second run changes nothing, the same input gives the same bytes.

use std::collections::BTreeMap;
use std::path::Path;

use crate::support::case::{
    MemoryFiles, check_with_template, errors, plan_request, plan_shipped, three_members,
};
use crate::support::outline::outline;
use crate::support::view;
use runbook_inventory::Overrides;
use runbook_model::action::{Action, FileContent};
use runbook_model::cluster::MemberProbe;
use runbook_model::effects;
use runbook_model::facts::{self, HostFacts};
use runbook_model::plan::Plan;
use runbook_model::view::{Needs, View};
use runbook_pki::PkiSpec;
use runbook_plan::Request;
use serde_json::Value as Json;

/// Updates the facts that a probe would report after an action.
fn apply(host: &mut HostFacts, action: &Action) {
    let mut action = action.clone();
    // The digests of certificates are unknown until they are issued.
    if let Action::Upload { source, sha256, .. } = &mut action
        && let Ok(content) = std::fs::read(source.as_str())
    {
        *sha256 = Some(facts::sha256(&content));
    }
    effects::apply(host, &action);
}

/// The view after a plan was executed, for a cluster that runs.
fn view_after(plan: &Plan, mut view: View) -> View {
    for work in plan.steps().flat_map(|s| &s.work) {
        if let Some(Ok(facts)) = view.hosts.get_mut(&work.host) {
            for action in &work.actions {
                apply(facts, &action.action);
            }
        }
    }
    view
}

#[test]
fn second_deploy_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let inventory = three_members(dir.path());
    let first = plan_shipped("deploy", &inventory, "r1", &[], view::bare).unwrap();
    assert!(first.has_changes());
    // Create the files that the first run creates on this machine.
    let certificate_request =
        first.steps().flat_map(|s| &s.work).flat_map(|w| &w.actions).find_map(|a| {
            match &a.action {
                Action::IssueCertificates { dir, cluster, members, days, .. } => {
                    Some((dir, cluster, members, *days))
                }
                _ => None,
            }
        });
    let (pki, cluster, members, days) = certificate_request.expect("the plan issues certificates");
    let pki = PkiSpec {
        dir: Path::new(pki),
        cluster,
        members,
        days,
        renew_s: None,
        backup_dir: None,
        borrowed_key: None,
    };
    runbook_pki::ensure(&pki, view::NOW).unwrap();
    let deployed = |needs: &Needs| view_after(&first, view::running(needs));
    let second = plan_shipped("deploy", &inventory, "r2", &[], deployed).unwrap();
    assert!(!second.has_changes(), "{}", outline(&second, None));
    assert!(second.steps().any(|s| s.skipped.is_some()));
}

#[test]
fn second_restore_has_nothing_to_do() {
    let dir = tempfile::tempdir().unwrap();
    let inventory = three_members(dir.path());
    let snapshot = [("snapshot", "/srv/backup.db")];
    let first = plan_shipped("restore", &inventory, "r1", &snapshot, view::failed).unwrap();
    let restored = |needs: &Needs| {
        let mut view = view_after(&first, view::running(needs));
        let ids: BTreeMap<_, _> = view
            .hosts
            .iter()
            .filter_map(|(host, facts)| {
                let data = facts.as_ref().ok()?.data_dirs.values().next()?;
                let id = &data.origin.as_ref()?.cluster_id;
                Some((host.clone(), u64::from_str_radix(id, 16).unwrap()))
            })
            .collect();
        for (host, probe) in &mut view.cluster.members {
            if let MemberProbe::Serving(status) = probe {
                status.cluster_id = ids[host];
                status.revision = 1_000_000_900;
            }
        }
        view
    };
    let second = plan_shipped("restore", &inventory, "r2", &snapshot, restored).unwrap();
    let why = second.converged.expect("there is nothing to do");
    assert!(why.contains("by run r1"), "{why}");
    assert!(second.items.is_empty() && second.requires.is_empty());
}

#[test]
fn each_run_has_its_own_cluster_token() {
    let dir = tempfile::tempdir().unwrap();
    let inventory = three_members(dir.path());
    let snapshot = [("snapshot", "/srv/backup.db")];
    let token = |run: &str| {
        let plan = plan_shipped("restore", &inventory, run, &snapshot, view::failed).unwrap();
        let found = plan.steps().flat_map(|s| &s.work).flat_map(|w| &w.actions).find_map(|a| {
            match &a.action {
                Action::RestoreDataDir { token, origin, .. } => {
                    Some((token.clone(), origin.cluster_id.clone()))
                }
                _ => None,
            }
        });
        let (token, id) = found.unwrap();
        let config = plan.steps().flat_map(|s| &s.work).flat_map(|w| &w.actions).find_map(|a| {
            match &a.action {
                Action::WriteFile { content: FileContent::Text(text), .. } => Some(text.clone()),
                _ => None,
            }
        });
        let line = format!("ETCD_INITIAL_CLUSTER_TOKEN={token}\n");
        assert!(config.unwrap().contains(&line));
        (token, id)
    };
    assert_ne!(token("r1"), token("r2"));
}

#[test]
fn same_input_gives_same_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let inventory = three_members(dir.path());
    let json = || {
        let mut plan = plan_shipped("deploy", &inventory, "r1", &[], view::bare).unwrap();
        let text = serde_json::to_string_pretty(&plan).unwrap();
        // These aren't stored.
        plan.forecast.certificates = None;
        let versions = std::mem::take(&mut plan.forecast.present_versions);
        assert_eq!(versions, ["3.5.16".to_owned()].into());
        assert_eq!(serde_json::from_str::<Plan>(&text).unwrap(), plan);
        text
    };
    assert_eq!(json(), json());
}

#[test]
fn plans_and_errors_contain_no_secrets() {
    const CANARY: &str = "canary-5f1d";
    let dir = tempfile::tempdir().unwrap();
    let inventory = three_members(dir.path());
    let checked = check_with_template(
        "runbook own {\n  about \"x\"\n  edition 1\n  param password: secret \"never shown\"\n  param note: int = 1 \"x\"\n\n  \
         target members = group(etcd)\n\n  step \"Note {note}\" on members {\n    template \"t.j2\" to \"/srv/x\" mode 0600\n  }\n}\n",
        "password is {{ password }} on {{ member.name }}\n",
    );
    for note in ["1", "not a number"] {
        let arguments = BTreeMap::from([
            ("password".to_owned(), Json::from(CANARY)),
            ("note".to_owned(), Json::from(note)),
        ]);
        let request = Request {
            checked: &checked,
            inventory: &inventory,
            connection: &Overrides::default(),
            arguments: &arguments,
            limit: None,
            overrides: &BTreeMap::new(),
            run: "r1",
            tool: "0.0.0",
            files: &MemoryFiles::default(),
            now: view::NOW,
        };
        let output = match plan_request(&request, view::bare) {
            Ok((plan, _)) => format!("{plan:?} {}", serde_json::to_string(&plan).unwrap()),
            Err(found) => format!("{found:?} {}", errors(&found)),
        };
        assert!(output.contains("secret content") || note != "1", "{output}");
        assert!(!output.contains(CANARY), "{output}");
    }
}

/// How many seconds the undo of each member's stop waits.
fn undo_waits(plan: &Plan) -> Vec<u64> {
    let stop = plan.steps().find(|s| s.title == "Stop etcd").unwrap();
    let undo = stop.work.iter().flat_map(|w| &w.actions).flat_map(|a| &a.undo);
    undo.filter_map(|action| match action {
        Action::Service { wait_s, .. } => Some(*wait_s),
        _ => None,
    })
    .collect()
}

#[test]
fn undo_waits_only_if_there_was_a_leader() {
    let dir = tempfile::tempdir().unwrap();
    let inventory = three_members(dir.path());
    let restore = |observe: fn(&Needs) -> View| {
        let snapshot = [("snapshot", "/srv/backup.db")];
        plan_shipped("restore", &inventory, "r1", &snapshot, observe).unwrap()
    };
    assert_eq!(undo_waits(&restore(view::running)), [120, 120, 120]);
    let leaderless = |needs: &Needs| {
        let mut view = view::running(needs);
        for probe in view.cluster.members.values_mut() {
            if let MemberProbe::Serving(status) = probe {
                status.leader = 0;
            }
        }
        view
    };
    assert_eq!(undo_waits(&restore(leaderless)), [0, 0, 0]);
}

#[test]
fn time_limits_grow_with_the_database() {
    let dir = tempfile::tempdir().unwrap();
    let inventory = three_members(dir.path());
    let plan = |arguments: &[(&str, &str)], db_size: i64| {
        let sized = |needs: &Needs| {
            let mut view = view::running(needs);
            for probe in view.cluster.members.values_mut() {
                if let MemberProbe::Serving(status) = probe {
                    status.db_size = db_size;
                }
            }
            view
        };
        plan_shipped("rolling-restart", &inventory, "r1", arguments, sized).unwrap()
    };
    let limits = |plan: &Plan| {
        let step = plan.steps().next().unwrap();
        (step.timeout_ms, step.ensures[0].within_ms, plan.load_ms)
    };
    assert_eq!(limits(&plan(&[], 42 << 20)), (300_000, Some(300_000), 0));
    let patient = plan(&[("patience", "30m")], 5 << 30);
    assert_eq!(limits(&patient), (1_800_000, Some(1_800_000), 300_000));
}
