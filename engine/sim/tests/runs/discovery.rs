//! After discovery, an observation is completed if it only lacks files.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::facts::{FileKind, FileQuery, ProbeRequest};
use runbook_model::guard::member_probe;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::view::Needs;
use runbook_run::{Observation, observe};
use runbook_sim::{SimWorld, run};

use super::plans::*;

fn needs_of(specs: &BTreeMap<HostName, MemberSpec>) -> Needs {
    let file = |path: &String| FileQuery { path: path.clone(), content_limit: 4096 };
    let request = |spec: &MemberSpec| ProbeRequest {
        files: spec.settings_files.iter().map(file).collect(),
        ..member_probe(spec)
    };
    Needs {
        hosts: specs.iter().map(|(h, s)| (h.clone(), request(s))).collect(),
        members: specs.clone(),
        ..Needs::default()
    }
}

/// Observes three members, changes the second one and its request, and completes the observation.
fn complete_after(
    discover: impl Fn(&mut MemberSpec),
    ask: impl Fn(&mut ProbeRequest),
) -> Option<Observation> {
    run(async {
        let world = Arc::new(SimWorld::new(cluster(3)));
        let mut specs = specs(3);
        let needs = needs_of(&specs);
        let view = observe(&world, &needs, &specs, 10).await;
        discover(specs.get_mut(&host(2)).unwrap());
        let mut wanted = needs_of(&specs);
        ask(wanted.hosts.get_mut(&host(2)).unwrap());
        let earlier = Observation { needs, view };
        let completed = earlier.complete(&world, &specs, wanted.clone()).await;
        assert_eq!(world.member_queries(), 3);
        if let Some(completed) = &completed {
            assert_eq!(completed.view, observe(&world, &wanted, &specs, 10).await);
        }
        completed
    })
}

#[test]
fn settings_files_are_read_without_asking_members_again() {
    let found = |spec: &mut MemberSpec| spec.settings_files = vec![spec.config.clone()];
    let view = complete_after(found, |_| {}).unwrap().view;
    let files = &view.facts(&host(2)).unwrap().files;
    assert_eq!(files[&view.specs[&host(2)].config].kind, FileKind::File);
}

#[test]
fn any_other_difference_needs_a_new_observation() {
    let certificate = |spec: &mut MemberSpec| spec.client_cert = Some("/client.crt".to_owned());
    assert!(complete_after(certificate, |_| {}).is_none());
    assert!(complete_after(|spec| spec.client_port += 1, |_| {}).is_none());
    assert!(complete_after(|_| {}, |request| request.dirs.push("/srv".to_owned())).is_none());
}
