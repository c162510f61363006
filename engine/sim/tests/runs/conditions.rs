//! Conditions mean the same to the planner, the executor and a plain reference evaluator, and are
//! read again during the run.

mod outdated_values;

use std::fmt::Write as _;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use runbook_dsl::checked::{CheckedRunbook, SourceText};
use runbook_model::event::{Event, RunEnd};
use runbook_model::guard::Verdict;
use runbook_model::plan::Plan;
use runbook_model::reasons::StopReason;
use runbook_sim::{MemoryJournal, Model, SimWorld, Trigger, run};

use crate::commands::{Command, check_lines};
use crate::plans::{resume_run, run_plan};
use crate::refusals::cluster_states::{ClusterCase, case, host};
use crate::refusals::exec::Playbooks;

const MEMBERS: [usize; 3] = [1, 2, 3];
const MIB: u64 = 1 << 20;

#[derive(Clone, Debug)]
enum Condition {
    Literal(bool),
    KeyIs(&'static str),
    /// In MiB.
    SizeBelow(u64),
    /// Unknown for a member of this size in MiB, which it divides by zero.
    DividesBySizeMinus(u64),
    HostIs(usize),
    ClusterHealthy,
    Not(Box<Condition>),
    And(Box<Condition>, Box<Condition>),
    Or(Box<Condition>, Box<Condition>),
    OnMembers(Box<Condition>),
    Named(Box<Condition>),
}

#[derive(Clone, Debug)]
struct State {
    key: Option<&'static str>,
    /// In MiB.
    sizes: [u64; 3],
    stopped: Option<usize>,
}

impl Condition {
    /// Appends the guards that it needs to `guards`.
    fn source(&self, guards: &mut Vec<String>) -> String {
        match self {
            Self::Literal(value) => value.to_string(),
            Self::KeyIs(value) => format!("((key(\"/k\") or \"none\") == \"{value}\")"),
            Self::SizeBelow(size) => format!("(member.db_size < {size}MiB)"),
            Self::DividesBySizeMinus(size) => {
                format!("(1000 / (member.db_size / 1MiB - {size}) > 0)")
            }
            Self::HostIs(number) => format!("(host.name == \"etcd{number}\")"),
            Self::ClusterHealthy => "cluster-healthy".to_owned(),
            Self::Not(of) => format!("(not {})", of.source(guards)),
            Self::And(a, b) => format!("({} and {})", a.source(guards), b.source(guards)),
            Self::Or(a, b) => format!("({} or {})", a.source(guards), b.source(guards)),
            Self::OnMembers(of) => format!("({} on group(etcd))", of.source(guards)),
            Self::Named(of) => {
                let body = of.source(guards);
                let call = format!("own{}()", guards.len());
                guards.push(format!("guard {call} = {body}\n"));
                call
            }
        }
    }

    /// The reference: 0 is violated, 1 is unknown, and 2 holds.
    fn truth(&self, state: &State, member: usize) -> u8 {
        let known = |holds: bool| 2 * u8::from(holds);
        let size = (state.stopped != Some(member)).then_some(state.sizes[member - 1]);
        match self {
            Self::Literal(value) => known(*value),
            Self::KeyIs(value) => known(state.key.unwrap_or("none") == *value),
            Self::SizeBelow(limit) => size.map_or(1, |size| known(size < *limit)),
            Self::DividesBySizeMinus(other) => {
                size.filter(|size| size != other).map_or(1, |size| known(size > *other))
            }
            Self::HostIs(number) => known(*number == member),
            Self::ClusterHealthy => known(state.stopped.is_none()),
            Self::Not(of) => 2 - of.truth(state, member),
            Self::And(a, b) => a.truth(state, member).min(b.truth(state, member)),
            Self::Or(a, b) => a.truth(state, member).max(b.truth(state, member)),
            Self::OnMembers(of) => of.truth_on_members(state),
            Self::Named(of) => of.truth(state, member),
        }
    }

    fn truth_on_members(&self, state: &State) -> u8 {
        let each = MEMBERS.map(|member| self.truth(state, member));
        each.into_iter().min().unwrap()
    }
}

const fn truth_of(verdict: &Verdict) -> u8 {
    match verdict {
        Verdict::Violated { .. } => 0,
        Verdict::Unknown { .. } => 1,
        Verdict::Holds { .. } => 2,
    }
}

impl State {
    fn model(&self, cluster: &ClusterCase) -> Model {
        let mut model = cluster.model.clone();
        if let Some(value) = self.key {
            model.set_key("/k", value);
        }
        for member in MEMBERS {
            model.set_db_size(&host(member), self.sizes[member - 1] * MIB);
        }
        if let Some(member) = self.stopped {
            model.stop(&host(member), "etcd");
        }
        model
    }
}

fn sizes() -> impl Strategy<Value = u64> + Clone {
    prop::sample::select(vec![100, 200, 300])
}

fn conditions() -> impl Strategy<Value = Condition> {
    let leaf = prop_oneof![
        any::<bool>().prop_map(Condition::Literal),
        prop::sample::select(vec!["a", "b", "none"]).prop_map(Condition::KeyIs),
        sizes().prop_map(|size| Condition::SizeBelow(size + 50)),
        sizes().prop_map(Condition::DividesBySizeMinus),
        (1..=3usize).prop_map(Condition::HostIs),
        Just(Condition::ClusterHealthy),
    ];
    leaf.prop_recursive(4, 12, 2, |inner| {
        let one = || inner.clone().prop_map(Box::new);
        prop_oneof![
            one().prop_map(Condition::Not),
            (one(), one()).prop_map(|(a, b)| Condition::And(a, b)),
            (one(), one()).prop_map(|(a, b)| Condition::Or(a, b)),
            one().prop_map(Condition::OnMembers),
            one().prop_map(Condition::Named),
        ]
    })
}

fn states() -> impl Strategy<Value = State> {
    let key = prop::option::of(prop::sample::select(vec!["a", "b"]));
    let stopped = prop::option::of(1..=3usize);
    (key, prop::array::uniform3(sizes()), stopped).prop_map(|(key, sizes, stopped)| State {
        key,
        sizes,
        stopped,
    })
}

/// A runbook with these lines, in which `CONDITION` is replaced.
fn check_with(condition: &Condition, lines: &str) -> CheckedRunbook {
    let mut guards = Vec::new();
    let lines = lines.replace("CONDITION", &condition.source(&mut guards));
    let mut text = guards.concat();
    writeln!(text, "runbook own {{\nabout \"A test.\"\nedition 1\n{lines}\n}}").unwrap();
    let name = "own".to_owned();
    runbook_dsl::check(SourceText { name, text }, &Playbooks).unwrap().0
}

/// The plan as `resume` would read it from the journal.
async fn plan_in(
    world: &SimWorld,
    cluster: &ClusterCase,
    checked: &CheckedRunbook,
) -> Result<Plan, String> {
    let plan = Command::new(checked, &cluster.inventory).plan(world).await?;
    Ok(serde_json::from_str(&serde_json::to_string(&plan).unwrap()).unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 150,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[runbook_test::needs(time)]
    #[test]
    fn the_plan_and_the_run_each_judge_the_state_that_they_see(
        condition in conditions(),
        planned in states(),
        later in states(),
    ) {
        let cluster = case(3, 3, |_| {});
        let checked = check_with(
            &condition,
            "warn CONDITION on group(etcd)\nstep \"Mark\" on group(etcd) { directory \"/srv/mark\" }",
        );
        let journal = MemoryJournal::new();

        let plan = run(async {
            let world = SimWorld::new(planned.model(&cluster));
            let plan = plan_in(&world, &cluster, &checked).await.unwrap();
            run_plan(&SimWorld::new(later.model(&cluster)), &journal, &plan).await.unwrap();
            plan
        });

        let guard = plan.requires.iter().find(|guard| guard.warn_only).unwrap();
        prop_assert_eq!(truth_of(&guard.verdict), condition.truth_on_members(&planned), "{:?}", guard);
        let checked = journal.records().into_iter().find_map(|record| match record.event {
            Event::GuardChecked { text, verdict, .. } if text == guard.text => Some(verdict),
            _ => None,
        });
        let verdict = checked.unwrap();
        prop_assert_eq!(truth_of(&verdict), condition.truth_on_members(&later), "{:?}", verdict);
    }

    #[runbook_test::needs(time)]
    #[test]
    fn where_selects_the_hosts_on_which_a_condition_holds(
        condition in conditions(),
        state in states(),
    ) {
        let cluster = case(3, 3, |_| {});
        let checked = check_with(
            &condition,
            "target some = group(etcd) where CONDITION expect any\n\
             step \"Mark\" on some { directory \"/srv/mark\" }",
        );
        let world = SimWorld::new(state.model(&cluster));

        let result = run(async {
            let plan = plan_in(&world, &cluster, &checked).await?;
            Ok::<_, String>(run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap())
        });

        let truths = MEMBERS.map(|member| condition.truth(&state, member));
        prop_assert_eq!(result.is_err(), truths.contains(&1), "{:?}", result.as_ref().err());
        if result.is_ok() {
            prop_assert_eq!(marked(&world), truths.map(|truth| truth == 2));
        }
    }
}

fn marked(world: &SimWorld) -> [bool; 3] {
    let model = world.model();
    MEMBERS.map(|member| model.hosts[&host(member)].dirs.contains_key("/srv/mark"))
}

const FREEZE_HOOK: &str = r#"
guard no-freeze() = (key("/freeze") or "off") == "off" else "Ask the release manager."
procedure policy() around run {
  require no-freeze()
}
"#;

/// Begins a freeze when the first host has done its work.
fn freeze_after_first_order(world: &SimWorld) {
    let mut is_first = true;
    world.on_every_trigger(move |trigger, model| {
        if matches!(trigger, Trigger::OrderEnds(_)) && std::mem::take(&mut is_first) {
            model.set_key("/freeze", "on");
        }
    });
}

#[test]
fn a_guard_in_a_hook_stops_a_step_between_hosts_until_it_holds_again() {
    let cluster = case(3, 3, |_| {});
    let lines = r#"step "Mark" on group(etcd) rolling 1 { directory "/srv/mark" }"#;
    let checked = check_lines(lines, FREEZE_HOOK, 3).unwrap();
    let world = SimWorld::new(cluster.model.clone());
    let journal = MemoryJournal::new();
    freeze_after_first_order(&world);

    run(async {
        let plan = plan_in(&world, &cluster, &checked).await.unwrap();
        let end = run_plan(&world, &journal, &plan).await.unwrap().end;
        let RunEnd::Failed { reason: StopReason::Failure(reason) } = end else { panic!("{end:?}") };
        assert!(reason.contains("no-freeze()"), "{reason}");
        assert!(reason.contains("Ask the release manager."), "{reason}");
        assert_eq!(marked(&world), [true, false, false]);

        world.edit(|model| model.set_key("/freeze", "off"));
        let end = resume_run(&world, &journal.reopen()).await.unwrap().end;
        assert_eq!(end, RunEnd::Done { changed: true });
        assert_eq!(marked(&world), [true; 3]);
    });
}

#[test]
fn a_guard_in_a_hook_lets_an_outage_finish() {
    let cluster = case(3, 3, |_| {});
    let lines = r#"confirm "Stop all members?"
        outage "a test" {
          step "Stop" on group(etcd) { service etcd stopped }
          step "Start" on group(etcd) { service etcd running }
        }
        ensure cluster-healthy within 1m"#;
    let checked = check_lines(lines, FREEZE_HOOK, 3).unwrap();
    let world = SimWorld::new(cluster.model.clone());
    freeze_after_first_order(&world);

    let end = run(async {
        let plan = plan_in(&world, &cluster, &checked).await.unwrap();
        let finished = run_plan(&world, &MemoryJournal::new(), &plan).await;
        finished.unwrap().end
    });

    assert_eq!(end, RunEnd::Done { changed: true });
}

#[test]
fn move_leader_to_hands_over_to_a_running_member_among_the_hosts() {
    let cluster = case(3, 3, |_| {});
    let lines = r#"target members = group(etcd)
        step "Hand over" on leader(members) {
          move-leader to members where host.name != "etcd1"
        }"#;
    let checked = check_lines(lines, "", 3).unwrap();
    let world = SimWorld::new(cluster.model.clone());
    world.edit(|model| {
        model.move_leader(&host(1));
        model.stop(&host(2), "etcd");
    });

    for changed in [true, false] {
        let end = run(async {
            let plan = plan_in(&world, &cluster, &checked).await.unwrap();
            let finished = run_plan(&world, &MemoryJournal::new(), &plan).await;
            finished.unwrap().end
        });

        assert_eq!(end, RunEnd::Done { changed });
        assert_eq!(world.model().leaders.into_values().next(), Some(host(3)));
    }
}
