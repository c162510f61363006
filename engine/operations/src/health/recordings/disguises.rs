//! A law: what a runbook does follows from its steps. Its name doesn't matter, nor whether another one
//! runs it, nor a harmless step elsewhere.

use runbook_model::action::Action;
use runbook_model::plan::{Plan, PlanItem};

use super::{
    Depth, EMBEDDED, Failure, Operator, RUNBOOKS, argument_for, examine, replay, step_lines,
};

const HARMLESS: &str = "step \"Note\" on here {\nshell \"date\" leaves etcd\n}";

#[runbook_test::needs(time)]
#[test]
fn change_no_plan_of_our_own_cluster() {
    assert_eq!(replay("own", "healthy", |_| {}, differences), "");
}

#[runbook_test::needs(full_run(same_rule_as = "change_no_plan_of_our_own_cluster"))]
#[test]
fn change_no_plan_of_any_cluster() {
    let mut found = String::new();
    for layout in ["own", "kubespray", "debian", "kubeadm", "containers", "pods"] {
        for state in ["healthy", "broken"] {
            found += &replay(layout, state, |_| {}, differences);
        }
    }
    assert!(found.is_empty(), "{found}");
}

fn differences(operator: &Operator) -> String {
    let view = examine(&operator.cluster(), Depth::Quick, &operator.context()).unwrap().view;
    let file = operator.dir.join("own.etcdrb");
    let mut found = String::new();
    for runbook in RUNBOOKS {
        let name = runbook.name.trim_end_matches(".etcdrb");
        let shipped = format!("{EMBEDDED}{}", runbook.name);
        let argument = argument_for(name, &view);
        let expected = outcome(operator.plan(shipped.clone(), argument.as_deref()));
        let around = |more| {
            format!("runbook own {{\nabout \"x\"\nedition 1\nrun \"{shipped}\"\n{more}\n}}\n")
        };
        for (disguise, text) in [
            ("renamed", runbook.text.replace(&format!("runbook {name} {{"), "runbook own {")),
            ("wrapped", around("")),
            ("with a step", around(HARMLESS)),
        ] {
            std::fs::write(&file, text).unwrap();
            let seen = outcome(operator.plan(file.display().to_string(), argument.as_deref()));
            if seen != expected {
                found += &runbook_plan::file_diff(
                    &format!("{}: {name}, {disguise}", operator.recording.layout),
                    &expected,
                    &seen,
                );
            }
        }
    }
    found
}

/// The changes, and what metrics and manifests take from the plan.
fn outcome(planned: Result<Plan, Failure>) -> String {
    let Some(plan) = planned.ok().filter(|plan| !plan.requires.iter().any(|guard| guard.refuses()))
    else {
        return "refused\n".to_owned();
    };
    let mut lines = vec![plan.cluster.clone()];
    for item in &plan.items {
        match item {
            PlanItem::Step(step) if step.title != "Note" => lines.extend(step_lines(step)),
            PlanItem::OutageBegins { .. } => lines.push("outage".to_owned()),
            PlanItem::Irreversible { .. } => lines.push("irreversible".to_owned()),
            _ => {}
        }
    }
    for planned in plan.actions() {
        if let Action::SaveSnapshot { purpose, .. } = &planned.action {
            lines.push(format!("{purpose:?}"));
        }
    }
    lines.join("\n").replace(&plan.run, "RUN") + "\n"
}
