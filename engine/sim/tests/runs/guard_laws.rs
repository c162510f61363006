//! What holds for every guard of the language, and what a run does with write tests.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::sync::Arc;

use runbook_dsl::catalogue::{Argument, ArgumentType, GUARDS, GuardEntry, GuardName, SimpleType};
use runbook_model::event::RunEnd;
use runbook_model::guard::{Guard, Verdict, evaluate, member_probe, needs};
use runbook_model::plan::{Plan, PlannedGuard};
use runbook_model::view::Needs;
use runbook_run::{observe, observe_guards};
use runbook_sim::{MemoryJournal, Model, SimWorld, run};

use crate::commands::{Command, check_lines};
use crate::plans::run_plan;
use crate::refusals::cluster_states::{ClusterCase, ClusterState, case, host};

/// The members, and values that the plan can't read while the third member is stopped.
const NAMES: &str = r#"
    target members = group(etcd)
    target one = first(members)
    target rest = members except one
    target third = rest except first(rest)
    let lost_size = max(members, member.db_size)
    let lost_version = first(third).version
    let lost_number = lost_size / 1MiB
    let lost_time = lost_number * 1s
    let lost_text = "{lost_number}"
    let lost_truth = lost_number > 0
"#;

const MARK: &str = r#"step "Mark" on one { directory "/srv/mark" }"#;

fn known(argument: &Argument, hosts: &str) -> Option<String> {
    let value = match argument.ty {
        ArgumentType::Target if ["members", "hosts"].contains(&argument.name) => hosts,
        ArgumentType::Target => "third",
        ArgumentType::Words(words) => words[0],
        ArgumentType::Value([SimpleType::Bytes, ..]) => "1MiB",
        ArgumentType::Value([SimpleType::Int, ..]) => "1",
        ArgumentType::Value([SimpleType::Duration, ..]) => "1h",
        ArgumentType::Value([SimpleType::Bool, ..]) => "true",
        ArgumentType::Value([SimpleType::Path, ..]) => "\"/home/ops/backup.db\"",
        _ if argument.name.starts_with("version") => "\"3.5.36\"",
        _ if argument.optional => return None,
        _ => "\"small\"",
    };
    Some(value.to_owned())
}

/// The ways to leave an argument unknown. Hosts and fixed words can't be.
fn unknown(argument: &Argument) -> &'static [&'static str] {
    match argument.ty {
        ArgumentType::Value([SimpleType::Bytes, ..]) => &["lost_size"],
        ArgumentType::Value([SimpleType::Int, ..]) => &["lost_number"],
        ArgumentType::Value([SimpleType::Duration, ..]) => &["lost_time"],
        ArgumentType::Value([SimpleType::Bool, ..]) => &["lost_truth"],
        _ if argument.name == "versions" => &["lost_version", "[lost_version]"],
        _ if argument.name == "version" => &["lost_version"],
        _ if argument.name == "program" => &["\"test {lost_text}\""],
        ArgumentType::Value(_) => &["lost_text"],
        _ => &[],
    }
}

/// `changed` is about the plan, and not about the hosts.
fn entries() -> impl Iterator<Item = &'static GuardEntry> {
    GUARDS.iter().filter(|entry| entry.guard != GuardName::Changed)
}

fn call(entry: &GuardEntry, value: impl Fn(&Argument) -> Option<String>) -> String {
    let arguments: Vec<_> = entry.arguments.iter().filter_map(value).collect();
    format!("{}({})", entry.name, arguments.join(", "))
}

/// The plan as a run reads it from its journal, even if a guard refuses it.
async fn stored_plan(cluster: &ClusterCase, world: &SimWorld, lines: &str) -> Result<Plan, String> {
    let every_name = r#"warn "{lost_version} {lost_time} {lost_text} {lost_truth}" != """#;
    let lines = format!("{NAMES}\n{every_name}\n{lines}");
    let checked = check_lines(&lines, "", 3).unwrap_or_else(|why| panic!("{lines}\n{why}"));
    let planned = Command::new(&checked, &cluster.inventory).planned(world).await;
    let plan = planned.map_err(|errors| errors[0].to_string())?.plan;
    Ok(serde_json::from_str(&serde_json::to_string(&plan).unwrap()).unwrap())
}

/// The `warn` lines of a test, without that of [`stored_plan`].
fn warnings(plan: &Plan) -> impl Iterator<Item = &PlannedGuard> {
    plan.requires.iter().filter(|guard| guard.warn_only).skip(1)
}

fn damaged(cluster: &ClusterCase) -> SimWorld {
    let mut model = cluster.model.clone();
    (cluster.damage)(&mut model);
    SimWorld::new(model)
}

#[test]
fn a_verdict_does_not_depend_on_what_other_guards_have_observed() {
    let cluster = case(3, 3, |_| {});
    let calls = entries().flat_map(|entry| {
        ["one", "rest"].map(|hosts| format!("warn {}\n", call(entry, |a| known(a, hosts))))
    });
    let lines = calls.collect::<String>() + MARK;
    let plan = run(async { stored_plan(&cluster, &damaged(&cluster), &lines).await.unwrap() });
    let specs = &plan.members;
    assert_eq!(warnings(&plan).count(), 2 * entries().count());

    let members = specs.keys().cloned().collect();
    let mut everything = needs(&Guard::ClusterHealthy { members }, specs);
    let probes = specs.iter().map(|(host, spec)| (host.clone(), member_probe(spec)));
    everything.hosts = probes.collect();

    let mut broken = Vec::new();
    for state in [
        ClusterState::Formed(3, 3),
        ClusterState::Fresh,
        ClusterState::Alarm,
        ClusterState::MixedVersions,
        ClusterState::DownMember,
        ClusterState::DeadHost,
        ClusterState::DownMajority,
    ] {
        let cluster = state.build();
        run(async {
            let world = Arc::new(damaged(&cluster));
            for planned in warnings(&plan) {
                let own = needs(&planned.guard, specs);
                let mut more = own.clone();
                more.merge(everything.clone());
                let alone = evaluate(&planned.guard, &observe(&world, &own, specs, 50).await);
                let beside = evaluate(&planned.guard, &observe(&world, &more, specs, 50).await);
                if discriminant(&alone) != discriminant(&beside) {
                    broken.push(format!("{state:?}, {}: {alone:?} or {beside:?}", planned.text));
                }
            }
        });
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn with_an_unknown_argument_a_guard_holds_neither_plainly_nor_under_not() {
    let cluster = ClusterState::DownMember.build();
    let mut judged = BTreeMap::new();
    for entry in entries() {
        let choices = entry
            .arguments
            .iter()
            .flat_map(|lost| unknown(lost).iter().map(move |value| (lost.name, value)));
        for (name, value) in choices {
            let call = call(entry, |argument| {
                if argument.name == name {
                    Some((*value).to_owned())
                } else {
                    known(argument, "one")
                }
            });
            let lines = format!("warn {call}\nwarn not {call}\nwarn {call} or not {call}\n{MARK}");
            let verdicts = run(async {
                let plan = stored_plan(&cluster, &damaged(&cluster), &lines).await?;
                // The value can be read by the time of the run, but the plan has fixed it.
                let world = Arc::new(SimWorld::new(cluster.model.clone()));
                let guards: Vec<_> = warnings(&plan).collect();
                let view =
                    observe_guards(&world, &guards, Needs::default(), &plan.members, 50).await;
                let both =
                    |guard: &&PlannedGuard| [(*guard.verdict).clone(), guard.evaluate(&view)];
                Ok::<Vec<_>, String>(guards.iter().flat_map(both).collect())
            });
            judged.insert(call, verdicts);
        }
    }

    for (call, verdicts) in judged {
        match verdicts {
            Ok(verdicts) => {
                let is_unknown = |verdict: &Verdict| matches!(verdict, Verdict::Unknown { .. });
                assert_eq!(verdicts.len(), 6, "{call}");
                assert!(verdicts.iter().all(is_unknown), "{call}: {verdicts:?}");
            }
            // No plan is made for a shell command with a gap in it.
            Err(why) => assert!(call.starts_with("succeeds("), "{call}: {why}"),
        }
    }
}

/// The guards that refuse a plan with these lines, while the third member is stopped.
fn refusing(lines: &str) -> Vec<String> {
    let cluster = ClusterState::DownMember.build();
    let plan = run(async { stored_plan(&cluster, &damaged(&cluster), lines).await.unwrap() });
    let guards = plan.requires.iter().filter(|guard| guard.refuses());
    guards.map(|guard| guard.text.clone()).collect()
}

#[test]
fn a_guard_that_can_never_hold_refuses_the_run_before_its_first_change() {
    let step = |line: &str| {
        format!("{MARK}\nstep \"Next\" on one {{\n{line}\ndirectory \"/srv/next\"\n}}")
    };
    assert_eq!(
        refusing(&step("require not disk-free(one, lost_size)")),
        ["not disk-free(one, unknown)"]
    );
    assert_eq!(
        refusing(&format!("{MARK}\nensure revision-at-least(one, lost_number)")),
        ["revision-at-least(one, unknown)"]
    );
    for (condition, is_refused) in [
        ("reachable(one) and disk-free(one, lost_size)", true),
        ("member.db_size < lost_size", true),
        ("reachable(one) or disk-free(one, lost_size)", false),
        ("not (all-stopped(one) and disk-free(one, lost_size))", false),
    ] {
        let refusing = refusing(&step(&format!("require {condition}")));
        assert_eq!(!refusing.is_empty(), is_refused, "{condition}: {refusing:?}");
    }

    let skipped = r#"step "Never" on one when 1 > 2 {
        require disk-free(one, lost_size)
        directory "/srv/never"
    }"#;
    assert_eq!(refusing(skipped), [""; 0]);
}

#[test]
fn a_write_test_cannot_decide_whether_a_step_runs() {
    let lines = r#"step "Mark" on one when writable(one) { directory "/srv/mark" }"#;
    assert_eq!(refusing(lines), ["writable(one)"]);
}

/// How a run ends, and whether it has marked the first host.
fn exec(state: ClusterState, lines: &str) -> (RunEnd, bool) {
    let cluster = state.build();
    run(async {
        let world = damaged(&cluster);
        let plan = stored_plan(&cluster, &world, lines).await.unwrap();
        assert!(!plan.requires.iter().any(PlannedGuard::refuses), "{lines}");
        let end = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap().end;
        let is_marked = |model: Model| model.hosts[&host(1)].dirs.contains_key("/srv/mark");
        (end, is_marked(world.model()))
    })
}

#[test]
fn a_required_write_test_is_made_before_the_first_change() {
    let lines = format!("require writable(members)\n{MARK}");
    let done = RunEnd::Done { changed: true };
    assert_eq!(exec(ClusterState::Formed(3, 3), &lines), (done, true));

    let (end, is_marked) = exec(ClusterState::Alarm, &lines);
    assert!(matches!(end, RunEnd::Refused { .. }), "{end:?}");
    assert!(!is_marked);
}

#[test]
fn each_write_test_uses_its_own_members() {
    for (condition, holds) in [
        ("writable(one) and writable(third)", false),
        ("not writable(third) and writable(one)", true),
    ] {
        let (end, is_marked) =
            exec(ClusterState::DownMember, &format!("require {condition}\n{MARK}"));
        assert_eq!(is_marked, holds, "{condition}: {end:?}");
    }
}
