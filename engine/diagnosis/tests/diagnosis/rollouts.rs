//! Pods that fail while their StatefulSet has two templates.

use runbook_diagnosis::{Cause, diagnose, pending_rollout, remedies};
use runbook_model::pod::{PodFacts, PodTemplate};
use runbook_model::view::View;

use crate::support::*;

fn new_template() -> PodTemplate {
    PodTemplate::New { roll_back: "undo".to_owned(), delete: "delete".to_owned() }
}

/// The pods from `first_changed` on have this template, and the third one lacks its image.
fn rollout(first_changed: usize, template: &PodTemplate) -> View {
    three(|view| {
        view.specs.values_mut().for_each(|spec| spec.is_pod = true);
        for n in 1..=3 {
            let (revision, template) = if n < first_changed {
                ("old", PodTemplate::Old { is_next: true })
            } else {
                ("new", template.clone())
            };
            facts(view, n).pod = Some(Box::new(PodFacts {
                state: if n == 3 { "ErrImagePull" } else { "Running" }.to_owned(),
                revision: revision.to_owned(),
                template: Some(template),
                ..PodFacts::default()
            }));
        }
        stop(view, 3);
    })
}

#[test]
fn a_template_is_rolled_back_if_only_its_pods_fail() {
    let withdrawn = PodTemplate::Withdrawn { delete: "delete".to_owned() };
    for (template, command) in [(new_template(), "undo && delete"), (withdrawn, "delete")] {
        let view = rollout(3, &template);
        let findings = diagnose(&view);
        assert_eq!(findings[0].cause, Cause::UnfinishedRollout);
        let found = remedies(&view, &findings, &[]);
        assert_eq!(found.task_command.as_deref(), Some(command));
        assert!(found.candidates.is_empty() && found.choices.is_empty());
    }
}

#[test]
fn a_template_that_one_pod_serves_with_is_not_blamed() {
    let view = rollout(2, &new_template());
    assert_eq!(diagnose(&view)[0].cause, Cause::PodFails);
    assert!(pending_rollout(&view).unwrap().summary.ends_with("etcd1"));
}

#[test]
fn an_image_that_restores_a_snapshot_beside_a_quorum_is_the_cause() {
    let mut view = rollout(1, &new_template());
    let facts = facts(&mut view, 3);
    facts.log.ends_with_crash = true;
    facts.log.tail = vec!["INFO  ==> Restoring etcd cluster from snapshot".to_owned()];
    facts.pod = Some(Box::new(PodFacts {
        state: "Running".to_owned(),
        started_s: Some(0),
        ..PodFacts::default()
    }));
    let findings = diagnose(&view);
    let task = findings[0].task.as_deref().unwrap_or_default();
    assert!(task.contains(".disaster_recovery"), "{findings:?}");
}
