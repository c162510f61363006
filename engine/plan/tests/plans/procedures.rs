//! Runbooks with procedures: the plan is the same as without, and places refer to the right file.

use std::collections::BTreeMap;
use std::path::Path;

use crate::support::case::{
    MemoryFiles, RUN, check_runbook, inventory, plan_request, repository, shipped,
};
use crate::support::view;
use runbook_dsl::checked::CheckedRunbook;
use runbook_inventory::Overrides;
use runbook_model::plan::Plan;
use runbook_model::view::{Needs, View};
use runbook_plan::{FileDigest, Request, diff_sources};
use serde_json::Value as Json;

fn plan_runbook(
    checked: &CheckedRunbook,
    arguments: &[(&str, &str)],
    observe: fn(&Needs) -> View,
) -> Plan {
    let cases = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cases");
    let of = |(k, v): &(&str, &str)| ((*k).to_owned(), Json::from(*v));
    let request = Request {
        checked,
        inventory: &inventory(&cases.join("three.inv")),
        connection: &Overrides::default(),
        arguments: &arguments.iter().map(of).collect(),
        limit: None,
        overrides: &BTreeMap::new(),
        run: RUN,
        tool: "0.0.0",
        files: &MemoryFiles(BTreeMap::<String, FileDigest>::new()),
        now: view::NOW,
    };
    plan_request(&request, observe).unwrap().0
}

/// A plan as JSON, without the runbook's text and places in it.
fn normalized(plan: &Plan) -> Json {
    fn remove_places(json: &mut Json) {
        match json {
            Json::Object(map) => {
                map.remove("place");
                map.values_mut().for_each(remove_places);
            }
            Json::Array(items) => items.iter_mut().for_each(remove_places),
            _ => {}
        }
    }
    let mut json = serde_json::to_value(plan).unwrap();
    json["sources"] = Json::Null;
    remove_places(&mut json);
    json
}

/// `restore.etcdrb` with its steps in a procedure. Its parameters have other names; one is called
/// like a service.
fn restore_by_procedure() -> String {
    let text = std::fs::read_to_string(repository().join("playbooks/restore.etcdrb")).unwrap();
    let (head, rest) = text.split_once("  step \"Push").unwrap();
    let (body, tail) = rest.split_once("  on failure").unwrap();
    let body = body
        .replace("members", "etcd")
        .replace("snap.revision", "revision")
        .replace(" bump bump", " bump data");
    format!(
        "{head}  rebuild(members, certified, apis, snapshot, sha256, bump, snap.revision, patience, leases, replace_ca)\n\n  on failure{tail}\n\
         procedure rebuild(etcd: target, certified: target?, apis: target?, snapshot: path, sha256: sha256?, data: int, revision: int, patience: duration, leases: leases, replace_ca: bool) {{\n\
         \x20 step \"Push{body}}}\n"
    )
}

#[test]
fn procedure_plans_as_inlined_steps() {
    let by_hand = shipped("restore");
    let by_procedure = check_runbook("restore.etcdrb", restore_by_procedure());
    assert!(by_hand.restores_data() && by_procedure.restores_data());
    let arguments = [("snapshot", "backup.db")];
    for observe in [view::failed, view::running] {
        let wanted = normalized(&plan_runbook(&by_hand, &arguments, observe));
        let found = normalized(&plan_runbook(&by_procedure, &arguments, observe));
        assert!(wanted["items"].as_array().is_some_and(|i| i.len() > 8));
        assert_eq!(found, wanted);
    }
}

#[test]
fn places_refer_to_the_imported_file() {
    let text = "import \"lib/members.etcdrb\"\nrunbook own {\nabout \"x\"\nedition 1\ntarget members = group(etcd)\nrestart-rolling(members)\n}\n";
    let plan = plan_runbook(&check_runbook("own.etcdrb", text.to_owned()), &[], view::running);
    let names: Vec<&str> = plan.sources.iter().map(|s| s.name.as_str()).collect();
    assert_eq!(names, ["own.etcdrb", "embedded:lib/members.etcdrb"]);
    let at = |place: runbook_model::plan::Place| {
        let source = &plan.sources[place.source];
        &source.text[place.start..place.end]
    };
    let step = plan.steps().next().unwrap();
    assert_eq!(
        at(step.place),
        "step \"Restart etcd\" on members rolling 1 leader last timeout patience"
    );
    let action = &step.work[0].actions[0];
    assert_eq!(at(action.place), "service etcd restarted");
    assert_eq!(at(step.requires[0].place), "quorum-safe(members)");
    assert_eq!(at(plan.requires[0].place), "reachable(members)");
    assert_eq!(step.place.source, 1);
}

#[test]
fn edited_import_is_drift() {
    let plan = plan_runbook(&shipped("rolling-restart"), &[], view::running);
    let mut now = plan.sources.clone();
    now[1].sha256 = "00".repeat(32);
    let found = diff_sources(&plan.sources, &now);
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].resource, "import embedded:lib/members.etcdrb");
    now.pop();
    assert_eq!(diff_sources(&plan.sources, &now).len(), 1);
}
