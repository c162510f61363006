//! Steps that change what running members depend on, and loops over members.

use std::collections::BTreeMap;

use runbook_etcd::Settings;
use runbook_inventory::Overrides;
use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::facts::{Account, Dependents, FileKind, HostFacts};
use runbook_model::forecast::Reach;
use runbook_model::guard::Guard;
use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanItem, Strategy};
use runbook_model::view::{Needs, View};
use runbook_plan::Request;

use crate::support::case::{
    MemoryFiles, RUN, check_with_template, errors, plan_request, three_members,
};
use crate::support::view;

const ETCD: u32 = 812;

/// etcd runs as `etcd`, with a key in its usual place. Its unit requires `tunnel`, conflicts with
/// `rival`, and starts after `chrony`.
fn with_dependencies(facts: &mut HostFacts) {
    let flags = [
        &format!("--name={}", facts.hostname),
        "--data-dir=/var/lib/etcd",
        "--listen-client-urls=https://0.0.0.0:2379",
        "--listen-peer-urls=https://0.0.0.0:2380",
        "--key-file=/etc/etcd/pki/server.key",
    ];
    // A runbook that can't harm etcd doesn't ask for its processes.
    if let Some(process) = facts.etcd_processes.first_mut() {
        process.settings = Settings::from_flags(flags, "the unit");
    }
    let account = Account { groups: Some(vec!["etcd".to_owned()]), ..Account::named("etcd") };
    facts.accounts.insert(ETCD, account);
    let etcd = || ["etcd".to_owned()].into();
    let mut all: [Dependents; 3] = Default::default();
    (all[0].stop_with, all[1].stop_at_start, all[2].start_after) = (etcd(), etcd(), etcd());
    for (unit, dependents) in ["tunnel", "rival", "chrony"].into_iter().zip(all) {
        facts.dependents.insert(unit.to_owned(), dependents);
    }
    for (path, kind, mode, owner) in [
        ("/etc/etcd/pki", FileKind::Dir, 0o755, "root"),
        ("/etc/etcd/pki/server.key", FileKind::File, 0o600, "etcd"),
    ] {
        let file = facts.files.entry(path.to_owned()).or_default();
        (file.kind, file.mode, file.owner) = (kind, mode, owner.to_owned());
    }
    facts.users.insert("root".to_owned(), true);
    for (name, service) in &mut facts.services {
        service.exists = true;
        if name != "rival" {
            "active".clone_into(&mut service.active);
        }
    }
}

fn planned_on(lines: &str, change: impl FnOnce(&mut View)) -> Result<Plan, String> {
    let text = format!(
        "runbook own {{\nabout \"x\"\nedition 1\ntarget members = group(etcd)\nwarn cluster-healthy(members)\n{lines}\n}}"
    );
    planned_text(&text, change)
}

fn planned_text(text: &str, change: impl FnOnce(&mut View)) -> Result<Plan, String> {
    let dir = tempfile::tempdir().unwrap();
    let request = Request {
        checked: &check_with_template(text, "text\n"),
        inventory: &three_members(dir.path()),
        connection: &Overrides::default(),
        arguments: &BTreeMap::new(),
        limit: None,
        overrides: &BTreeMap::new(),
        run: RUN,
        tool: "0.0.0",
        files: &MemoryFiles::default(),
        now: view::NOW,
    };
    let observe = |needs: &Needs| {
        let mut view = view::running(needs);
        view.hosts.values_mut().flatten().for_each(with_dependencies);
        change(&mut view);
        view
    };
    let (plan, _) = plan_request(&request, observe).map_err(|all| errors(&all))?;
    let refusal = plan.requires.iter().find(|guard| guard.refuses());
    match refusal.map(|guard| format!("{}: {}", guard.text, guard.verdict.text())) {
        Some(refusal) => Err(refusal),
        None => Ok(plan),
    }
}

fn with_third_down(view: &mut View) {
    let down =
        MemberProbe::Silent { cause: SilentCause::Down, detail: "connection refused".to_owned() };
    view.cluster.members.insert(HostName::new("etcd3"), down);
}

fn step(line: &str) -> Result<Plan, String> {
    planned_on(&format!("step \"Change\" on members {{\n{line}\n}}"), |_| ())
}

fn reach(plan: &Plan) -> Option<Reach> {
    plan.side_effect(plan.steps().next().unwrap(), &HostName::new("etcd1"))
}

#[test]
fn members_take_turns_if_they_depend_on_the_change() {
    for (line, expected) in [
        (r#"directory member.pki_dir mode 0750 owner etcd"#, Reach::Affects),
        (r#"directory "/etc/etcd" mode 0711"#, Reach::Affects),
        (r#"template "key" to "/etc/etcd/pki/server.key" owner etcd"#, Reach::Affects),
        ("service tunnel restarted", Reach::Restarts),
        ("service tunnel reloaded", Reach::Affects),
        ("service chrony restarted", Reach::Affects),
    ] {
        let plan = step(line).unwrap_or_else(|refusal| panic!("{line}: {refusal}"));
        let step = plan.steps().next().unwrap();
        assert_eq!(reach(&plan), Some(expected), "{line}");
        assert_ne!(step.strategy, Strategy::Parallel, "{line}");
        assert!(plan.disturbs_member(step, &HostName::new("etcd2")), "{line}");
        assert_eq!(plan.promised_voters(), 3, "{line}");
    }
}

#[test]
fn other_changes_stay_parallel() {
    for line in [
        r#"directory "/etc/shop" mode 0700 owner root"#,
        r#"template "key" to "/etc/etcd/pki/notes""#,
        r#"directory member.pki_dir mode 0755 owner root"#,
        "service nginx restarted",
        "service tunnel running",
    ] {
        let plan = step(line).unwrap_or_else(|refusal| panic!("{line}: {refusal}"));
        assert_eq!(reach(&plan), None, "{line}");
        assert_eq!(plan.steps().next().unwrap().strategy, Strategy::Parallel, "{line}");
    }
}

#[test]
fn a_path_that_etcd_needs_is_never_taken_away() {
    for line in [
        "directory member.pki_dir mode 0700 owner root",
        r#"directory "/etc/etcd" mode 0750 owner root"#,
        "file member.pki_dir mode 0700 owner root",
        r#"file "/etc/etcd/pki/server.key" mode 0000"#,
        "directory member.data_dir mode 0500 owner etcd",
        r#"template "key" to "/etc/etcd/pki/server.key" mode 0600 owner root"#,
        r#"file "/etc/etcd/pki/server.key" absent"#,
        r#"directory "/etc/etcd/pki" recursive owner root"#,
    ] {
        let refusal = step(line).err().unwrap_or_default();
        assert!(refusal.starts_with("files-usable(etcd1, etcd2, etcd3)"), "{line}: {refusal}");
    }
    step("directory member.pki_dir mode 0750 owner root group etcd").unwrap();
}

#[test]
fn the_data_of_a_running_member_is_never_replaced() {
    let database = "/var/lib/etcd/member/snap/db";
    let wal = "/var/lib/etcd/member/wal/0000000000000000-0000000000000000.wal";
    let planned = |lines: &str| {
        let step = format!("step \"Harm\" on first(members) rolling 1 {{\n{lines}\n}}");
        planned_on(&step, |view| {
            for facts in view.hosts.values_mut().flatten() {
                for path in [database, wal] {
                    let file = facts.files.entry(path.to_owned()).or_default();
                    (file.kind, file.ours) = (FileKind::File, true);
                    (file.mode, file.owner) = (0o600, "etcd".to_owned());
                }
            }
        })
    };
    for line in [
        format!(r#"template "key" to "{database}""#),
        format!(r#"link "{database}" to "/dev/null""#),
        format!(r#"template "key" to "{wal}""#),
    ] {
        let refusal = planned(&line).err().unwrap_or_default();
        assert!(refusal.contains("would lose its data"), "{line}: {refusal}");
        let stopped = format!("require quorum-safe(members)\nservice etcd stopped\n{line}");
        assert_eq!(planned(&stopped).err(), None, "{line}");
    }
    planned(r#"template "key" to "/srv/old/member/snap/db""#).unwrap();
}

#[test]
fn a_side_effect_may_not_stop_a_majority() {
    for line in ["service tunnel stopped", "service rival running"] {
        let refusal = step(line).err().unwrap_or_default();
        assert!(refusal.contains("quorum"), "{line}: {refusal}");
    }
    let restart = "step \"Restart\" on first(members) { service tunnel restarted }";
    let refusal = planned_on(restart, with_third_down);
    assert!(refusal.unwrap_err().starts_with("quorum-safe"));
}

const REBOOTS: &str = r#"for m in members {
  step "Reboot {m.name}" on here {
    require quorum-safe(members)
    shell "cloud reboot {m.name}" check "cloud done"
  }
}"#;

#[test]
fn a_round_counts_as_stopping_its_member() {
    let plan = planned_on(REBOOTS, |_| ()).unwrap();
    let describe = |item: &PlanItem| match item {
        PlanItem::Step(step) => match &step.requires[0].guard {
            Guard::QuorumSafe { stopping, .. } => format!("stops {}", stopping[0]),
            other => panic!("{other:?}"),
        },
        PlanItem::Ensure(guard) => guard.text.clone(),
        other => panic!("{other:?}"),
    };
    let items: Vec<_> = plan.items.iter().map(describe).collect();
    let first = ["stops etcd1", "nothing-pending(etcd1)", "all-serving(etcd1)", "stops etcd2"];
    assert_eq!((&items[..4], items.len()), (&first.map(str::to_owned)[..], 9));

    let refusal = planned_on(REBOOTS, with_third_down);
    assert!(refusal.unwrap_err().starts_with("quorum-safe"));
}

#[test]
fn a_round_whose_program_leaves_etcd_waits_for_nothing() {
    let lines = r#"for m in members { step "Tell {m.name}" on here { shell "chat {m.name}" leaves etcd } }"#;
    let plan = planned_on(lines, |_| ()).unwrap();
    assert!(plan.items.iter().all(|item| matches!(item, PlanItem::Step(_))));
}

const GUARD: &str = "require quorum-safe(members)";

fn local_step(guard: &str, claim: &str) -> String {
    format!(
        "step \"Cloud {{m.name}}\" on here {{\n{guard}\nshell \"cloud off\" check \"cloud done\" {claim}\n}}"
    )
}

#[test]
fn a_guarded_local_program_needs_a_spare_member_unless_it_leaves_etcd() {
    for (claim, is_refused) in [("", true), ("leaves etcd", false)] {
        let step = local_step(GUARD, claim);
        for lines in [format!("for m in members {{\n{step}\n}}"), step.replace(" {m.name}", "")] {
            planned_on(&lines, |_| ()).unwrap();
            let refusal = planned_on(&lines, with_third_down).err();
            let is_guard = refusal.map(|text| text.starts_with("quorum-safe"));
            assert_eq!(is_guard, is_refused.then_some(true), "{lines}");
        }
    }
}

#[test]
fn a_local_program_has_to_keep_quorum() {
    for (guard, claim, voters, waits) in
        [("", "", 2, true), (GUARD, "", 2, true), (GUARD, "leaves etcd", 3, false)]
    {
        let step = local_step(guard, claim);
        let lines = format!("for m in members {{\n{step}\n}}");
        let plan = planned_on(&lines, |_| ()).unwrap();
        let has_wait = plan.items.iter().any(|item| matches!(item, PlanItem::Ensure(_)));
        assert_eq!((plan.promised_voters(), has_wait), (voters, waits), "{step}");
    }
}

#[test]
fn only_a_plan_that_announces_it_may_end_without_quorum() {
    let off = r#"step "Off" on here { shell "cloud off" }"#;
    let outage = format!("outage \"the night\" {{\n{off}\n}}");
    let stop = r#"step "Stop" on first(members) { shell "pkill etcd" }"#;
    for (lines, must_keep) in [
        (off.to_owned(), true),
        (stop.to_owned(), true),
        (format!("{stop}\nensure all-stopped(first(members))"), true),
        (format!("{off}\nensure all-stopped(members)"), false),
        (format!("{outage}\nensure cluster-healthy(members)"), true),
        (outage, false),
    ] {
        let plan = planned_on(&lines, |_| ()).unwrap();
        assert_eq!(plan.must_keep_quorum(), must_keep, "{lines}");
    }
}

#[test]
fn a_local_program_is_watched_if_a_target_has_members() {
    for (claim, members) in [("", 3), ("leaves etcd", 0)] {
        let text = format!(
            "runbook own {{\nabout \"x\"\nedition 1\ntarget hosts = group(etcd)\nrequire reachable(hosts)\nstep \"Resize\" on here {{ shell \"resize\" {claim} }}\n}}"
        );
        let plan = planned_text(&text, |_| ()).unwrap();
        assert_eq!(plan.members.len(), members, "{claim}");
        assert_eq!(plan.must_keep_quorum(), members > 0);
        assert!(plan.locks_by_host().is_empty());
    }
}

#[test]
fn a_runbook_that_only_works_here_is_watched_with_the_only_cluster() {
    for (claim, members) in [("", 3), ("leaves etcd", 0)] {
        let text = format!(
            "runbook own {{\nabout \"x\"\nedition 1\nstep \"Resize\" on here {{ shell \"resize\" {claim} }}\n}}"
        );
        let plan = planned_text(&text, |_| ()).unwrap();
        assert_eq!(plan.members.len(), members, "{claim}");
        assert_eq!(plan.must_keep_quorum(), members > 0);
        assert!(plan.locks_by_host().is_empty());
    }
}

#[test]
fn an_unguarded_loop_waits_after_each_round() {
    let one = format!("for m in members {{\n{}\n}}", local_step("", ""));
    let nested = format!("for n in [1, 2] {{\n{}\n}}", one.replace("Cloud", "Cloud {n}"));
    for (lines, expected) in
        [(one, "etcd1 etcd2 etcd3"), (nested, "etcd1 etcd2 etcd3 etcd1 etcd2 etcd3")]
    {
        let plan = planned_on(&lines, |_| ()).unwrap();
        let waits = plan.guards().filter(|guard| guard.begins_optional_wait());
        let members: Vec<_> = waits.map(|guard| guard.awaited_members()[0].to_string()).collect();
        assert_eq!(members.join(" "), expected);
    }
}

#[test]
fn a_hidden_file_is_not_absent_even_if_the_runbook_names_no_member() {
    let plan_with_hidden = |path: &str| {
        let text = r#"runbook own {
            about "x"
            edition 1
            step "Tidy" on group(etcd) {
              file "/root/leftover" absent
              service tunnel restarted
              shell "sudo touch /root/done" creates "/root/done"
            }
        }"#;
        planned_text(text, |view| {
            for facts in view.hosts.values_mut().flatten() {
                facts.files.entry(path.to_owned()).or_default();
                facts.unreadable.insert(path.to_owned());
            }
        })
    };
    let error = plan_with_hidden("/root/leftover").unwrap_err();
    assert!(error.contains("can't read /root/leftover"), "{error}");
    plan_with_hidden("/var/lib/etcd").unwrap();
    plan_with_hidden("/root/done").unwrap();
}
