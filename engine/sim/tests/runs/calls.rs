//! Runbooks around the shipped ones: their values, their questions, guards that are certain to stop
//! them, and hosts that they reinstall.

use std::sync::Arc;

use runbook_model::action::Action;
use runbook_model::event::RunEnd;
use runbook_model::facts::LockFacts;
use runbook_model::host::HostName;
use runbook_model::plan::{OnUnreachable, Plan, PlanItem, Strategy};
use runbook_sim::{Model, OrderRef, SimHost, SimWorld, Trigger, run};

use super::commands::{Command, check_lines};
use super::composition::Start;
use super::refusals::cluster_states::host;
use super::refusals::exec::execute_plan;

const MEMBERS: &str = "target members = group(etcd)";
const CHANGE: &str = r#"step "Change" on members { directory "/srv/own" }"#;
const REMOVE: &str = r#"run "scale-down.etcdrb" with member = ["etcd3"]"#;

async fn plan_in(world: &SimWorld, start: Start, lines: &str, hooks: &str) -> Result<Plan, String> {
    let checked = check_lines(&format!("{lines}\non failure {{ pause }}"), hooks, 3)?;
    Command::new(&checked, &start.build().0).plan(world).await
}

fn plan_with(start: Start, lines: &str, hooks: &str) -> Result<Plan, String> {
    run(async { plan_in(&SimWorld::new(start.build().1), start, lines, hooks).await })
}

fn plan(lines: &str) -> Result<Plan, String> {
    plan_with(Start::Healthy, lines, "")
}

#[track_caller]
fn assert_refused(lines: &str, expected: &str) {
    let why = plan(lines).map(|_| ()).unwrap_err();
    assert!(why.contains(expected), "{lines}\n{why}");
}

/// The questions, and the titles of the steps that change something.
fn outline(plan: &Plan) -> Vec<&str> {
    let lines = plan.items.iter().filter_map(|item| match item {
        PlanItem::Confirm { prompt } => Some(prompt.as_str()),
        PlanItem::Step(step) if step.changing_hosts().next().is_some() => Some(&step.title),
        _ => None,
    });
    lines.collect()
}

fn questions(plan: &Plan) -> Vec<&str> {
    let mut all = outline(plan);
    all.retain(|line| line.contains('?'));
    all
}

#[test]
fn a_called_runbook_asks_before_the_first_change() {
    let restore = r#"run "restore.etcdrb" with snapshot = "backup.db""#;
    let alone = plan_with(Start::TwoDown, restore, "").unwrap();
    assert_eq!(outline(&alone)[0], "Push the snapshot");

    let hook = format!("procedure own(etcd: target) around run {{\n{CHANGE}\n}}");
    let hook = hook.replace("members", "etcd");
    let after_step = format!("{MEMBERS}\n{CHANGE}\n{restore}");
    for (lines, hooks) in [(after_step.as_str(), ""), (restore, &hook)] {
        let plan = plan_with(Start::TwoDown, lines, hooks).unwrap();
        assert!(outline(&plan)[0].starts_with("Replace the data"), "{lines}");
        assert_eq!(outline(&plan)[1], "Change");
        assert_eq!(questions(&plan).len(), 1);
    }
}

#[test]
fn several_calls_ask_once() {
    let plan = plan(r#"for m in group(etcd) { run "replace.etcdrb" with member = m }"#).unwrap();
    assert_eq!(questions(&plan), outline(&plan)[..1]);
    for name in ["etcd1", "etcd2", "etcd3"] {
        assert!(questions(&plan)[0].contains(&format!("Remove {name} ")));
    }
}

#[test]
fn a_question_between_steps_stays() {
    let plan = plan(&format!("{MEMBERS}\n{CHANGE}\nconfirm \"Good?\"\n{REMOVE}")).unwrap();
    assert_eq!(outline(&plan)[1..4], ["Change", "Good?", "Remove"]);
}

/// Stops a member, and then needs it.
fn stopping(before: &str, between: &str, otherwise: &str) -> String {
    format!(
        r#"{MEMBERS}
        {before}
        step "Stop" on hosts("etcd3") rolling 1 {{
          require quorum-safe(members union hosts("etcd3"))
          service etcd stopped
        }}
        {between}
        step "Need" on first(members) {{
          require all-serving(members) {otherwise}
          directory "/srv/own"
        }}"#
    )
}

#[test]
fn a_foreseen_stop_past_the_point_of_no_return_refuses() {
    let point = "irreversible confirm \"Sure?\"";
    assert_refused(&stopping(point, "", ""), "all-serving");
    // Neither a wait for what the plan does, nor one before the cause, can change the result.
    let wait = "ensure any-serving(members) within 1m";
    assert_refused(&stopping(point, wait, ""), "all-serving");
    assert_refused(&stopping(&format!("{CHANGE}\n{point}"), "", ""), "all-serving");
    // The same guard holds at the start.
    let early = format!("require all-serving(members)\n{point}");
    assert_refused(&stopping(&early, "", ""), "all-serving");

    let reversible = plan(&stopping("", "", "")).unwrap();
    assert!(reversible.forecast.is_certain_to_stop);
}

#[test]
fn a_pause_on_purpose_only_warns() {
    for (between, otherwise) in [
        ("", "else \"Start it, and resume.\""),
        ("confirm \"Started?\"", ""),
        ("ensure all-serving(members) within 1h", ""),
        (r#"step "Own" on here { shell "./start" leaves etcd }"#, ""),
        (r#"step "Own" on members { shell "./start" leaves etcd }"#, ""),
        (r#"step "Own" on here { shell "sleep 60" changes nothing }"#, ""),
    ] {
        let plan = plan(&stopping("irreversible confirm \"Sure?\"", between, otherwise)).unwrap();
        let mut warnings = plan.warnings.iter();
        assert!(warnings.any(|w| w.contains("expected to stop")), "{between}");
        assert!(!plan.forecast.is_certain_to_stop);
    }
}

#[test]
fn the_planner_applies_the_rules_to_a_computed_unit() {
    let with_unit =
        |unit: &str, lines: &str| format!("param unit: string = \"{unit}\"\n{MEMBERS}\n{lines}");
    let stop = r#"step "Stop" on members { service "{unit}" stopped }"#;
    let cleanup = format!("{CHANGE}\nfinally {{ {stop} }}");
    for (lines, why) in [(stop, "nothing protects quorum"), (&cleanup, "`finally`")] {
        plan(&with_unit("nginx", lines)).unwrap();
        assert_refused(&with_unit("etcd", lines), why);
        assert_refused(&with_unit("etcd.service", lines), why);
    }
    let guarded = "step \"Restart\" on members rolling 1 {\nrequire quorum-safe(members)\nservice \"{unit}\" restarted\n}";
    plan(&with_unit("etcd", guarded)).unwrap();
    plan(&with_unit("etcd", &format!("outage \"x\" {{ {stop} }}"))).unwrap();
}

#[test]
fn the_numbers_of_a_step_are_evaluated() {
    let lines = |count| {
        format!(
            r#"param count: int = {count}
            let time = count * 1s
            step "Own" on group(etcd) rolling count timeout 2 * time retry count + 1 every time
              on unreachable wait 3 * time {{ directory "/srv/own" }}"#
        )
    };
    let plan = plan(&lines(2)).unwrap();
    let step = plan.steps().next().unwrap();
    assert_eq!(step.strategy, Strategy::Rolling { batch: 2 });
    assert_eq!(step.on_unreachable, OnUnreachable::Wait { limit_ms: 6_000 });
    assert_eq!((step.timeout_ms, step.retries, step.retry_pause_ms), (4_000, 3, 2_000));
    assert_refused(&lines(0), "a count from 1");
}

#[test]
fn computed_arguments_plan_like_constants() {
    for (start, name, parameter, constant, computed) in [
        (Start::TwoDown, "restore", "snapshot", "\"backup.db\"", "\"{half}up.db\""),
        (Start::Healthy, "upgrade", "version", "\"3.7.4\"", "\"3.7.{count + 1}\""),
        (Start::Healthy, "replace", "member", "\"etcd3\"", "\"etcd{count}\""),
        (Start::Healthy, "scale-down", "member", "[\"etcd3\"]", "hosts(\"etcd{count}\")"),
    ] {
        let actions = |value: &str| -> Vec<Action> {
            let lines = format!(
                "let half = \"back\"\nlet count = 3\nrun \"{name}.etcdrb\" with {parameter} = {value}\nconfirm \"{{half}} {{count}}?\""
            );
            let plan = plan_with(start, &lines, "").unwrap();
            plan.actions().map(|one| one.action.clone()).collect()
        };
        assert_eq!(actions(computed), actions(constant), "{name}");
    }
    let bad = |line: &str| format!("let count = 9\nrun {line}");
    let version = r#""upgrade.etcdrb" with version = "v.{count}""#;
    assert_refused(&bad(version), "`v.9`");
    let member = r#""replace.etcdrb" with member = "etcd{count}""#;
    assert_refused(&bad(member), "etcd9");
    assert_refused(r#"run "replace.etcdrb" with member = group(etcd)"#, "takes one");
}

#[test]
fn a_refusal_in_any_iteration_refuses_the_run() {
    let lines =
        r#"for m in ["etcd1", "etcd2", "etcd3"] { run "scale-down.etcdrb" with member = [m] }"#;
    assert!(plan(lines).is_err());
    plan(&lines.replace(", \"etcd3\"", "")).unwrap();
}

#[test]
fn data_that_the_run_has_archived_is_not_removed() {
    let remove = |path| {
        format!("{REMOVE}\nstep \"Own\" on hosts(\"etcd3\") {{ directory \"{path}\" absent }}")
    };
    assert_refused(&remove("/var/lib/etcd.{run.id}"), "has etcd's data");
    plan(&remove("/var/lib/etcd")).unwrap();
}

const REIMAGE: &str = r#"for m in group(etcd) {
  run "scale-down.etcdrb" with member = [m]
  step "Reimage" on here { shell "./reimage {m}" leaves etcd }
  run "scale-up.etcdrb" with new = [m]
}"#;

/// The same with steps of its own, which leave the old data where it is.
const REIMAGE_WITH_DATA: &str = r#"target members = group(etcd)
irreversible confirm "Sure?"
for m in members {
  step "Leave" on m rolling 1 {
    require removal-safe(members, m)
    move-leader
    remove-member
    service etcd stopped disabled
  }
  step "Reimage" on here { shell "./reimage {m}" leaves etcd }
  run "scale-up.etcdrb"
}"#;

fn reinstall(host: &mut SimHost) {
    let address = host.address.clone();
    *host = SimHost::default();
    host.address = address;
}

/// Runs a runbook whose shell command does this to each host.
fn reimage(lines: &str, effect: fn(&mut SimHost)) -> (RunEnd, Model) {
    run(async {
        let world = SimWorld::new(Start::Healthy.build().1);
        let plan = plan_in(&world, Start::Healthy, lines, "").await.unwrap();
        let steps = plan.steps().filter(|step| step.title == "Reimage");
        for (step, number) in steps.zip(1..) {
            let order = OrderRef { host: HostName::here(), step: step.number, undo: false };
            world.on(Trigger::OrderEnds(order), move |model| {
                effect(model.hosts.get_mut(&host(number)).unwrap());
            });
        }
        let end = execute_plan(&Arc::new(world.clone()), plan).await;
        (end, world.model())
    })
}

#[test]
fn hosts_join_again_whether_or_not_they_were_reinstalled() {
    let before = Start::Healthy.build().1;
    for (lines, effect) in [
        (REIMAGE, reinstall as fn(&mut SimHost)),
        (REIMAGE, |_| ()),
        (REIMAGE_WITH_DATA, reinstall),
    ] {
        let (end, after) = reimage(lines, effect);
        assert_eq!(end, RunEnd::Done { changed: true });
        for host in [1, 2, 3].map(host) {
            let [old, new] = [&before, &after].map(|model| model.running_member(&host).unwrap());
            assert_ne!(old.member_id, new.member_id);
            assert_eq!(old.store.keys, new.store.keys);
            assert!(after.hosts[&host].locks.is_empty());
        }
        assert_eq!(after.quorum_losses, []);
    }
}

#[test]
fn a_lock_that_was_removed_or_taken_stays_lost() {
    let unlock = |host: &mut SimHost| host.locks.clear();
    let lock_by_other = |host: &mut SimHost| {
        let mut locks = host.locks.clone();
        for lock in locks.values_mut() {
            *lock = LockFacts { run: "other".to_owned(), ..lock.clone() };
        }
        reinstall(host);
        host.locks = locks;
    };
    for effect in [unlock, lock_by_other] {
        let (end, after) = reimage(REIMAGE, effect);
        assert!(matches!(end, RunEnd::LockLost { .. }), "{end:?}");
        assert!(after.running_member(&host(1)).is_none());
    }
}

#[test]
fn an_early_question_says_when_its_work_happens() {
    let early = plan(&format!("{MEMBERS}\n{CHANGE}\n{REMOVE}")).unwrap();
    assert!(
        outline(&early)[0].ends_with("? This happens later in the run, after step 1 (Change).")
    );
    assert!(questions(&plan(REMOVE).unwrap())[0].ends_with('?'));
}
