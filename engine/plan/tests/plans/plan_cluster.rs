//! The rounds of observation before a plan.

use std::collections::BTreeMap;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use runbook_inventory::Overrides;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::view::View;
use runbook_plan::{
    Observer, PlannedCluster, PlanningError, PreparedRequest, Request, plan_cluster,
};

use crate::support::case::{MemoryFiles, inventory, repository, shipped};
use crate::support::view;

/// Hosts whose data isn't where the inventory's default says.
#[derive(Default)]
struct MovedData {
    /// The data directory that each round asked about.
    asked: Vec<String>,
}

const MOVED: &str = "/srv/etcd";

impl Observer for MovedData {
    type Error = ();

    async fn observe(&mut self, prepared: &PreparedRequest<'_>) -> Result<View, ()> {
        self.asked.push(prepared.members()[0].data_dir.clone());
        Ok(view::bare(prepared.needs()))
    }

    async fn discover(&mut self, view: &View) -> Option<BTreeMap<HostName, MemberSpec>> {
        let mut members = view.specs.clone();
        for member in members.values_mut() {
            MOVED.clone_into(&mut member.data_dir);
        }
        (members != view.specs).then_some(members)
    }
}

fn plan(limit: Option<&str>, hosts: &mut MovedData) -> Result<PlannedCluster, PlanningError<()>> {
    let request = Request {
        checked: &shipped("rolling-restart"),
        inventory: &inventory(&repository().join("engine/plan/tests/cases/three.inv")),
        connection: &Overrides::default(),
        arguments: &BTreeMap::new(),
        limit,
        overrides: &BTreeMap::new(),
        run: "r1",
        tool: "0.0.0",
        files: &MemoryFiles::default(),
        now: view::NOW,
    };
    let planning = pin!(plan_cluster(&request, hosts));
    match planning.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(planned) => planned,
        Poll::Pending => panic!("only an observer may wait"),
    }
}

#[test]
fn plans_with_what_was_discovered() {
    let mut hosts = MovedData::default();
    let planned = plan(None, &mut hosts).unwrap();
    assert_eq!(hosts.asked, ["/var/lib/etcd", MOVED]);
    let members = planned.plan.members.values();
    let dirs: Vec<_> = members.map(|member| &member.data_dir).collect();
    assert_eq!(dirs, [MOVED; 3]);
}

#[test]
fn observes_nothing_for_an_invalid_request() {
    let mut hosts = MovedData::default();
    let error = plan(Some("no-such-host"), &mut hosts).unwrap_err();
    assert!(matches!(error, PlanningError::Request(_)), "{error:?}");
    assert!(hosts.asked.is_empty());
}
