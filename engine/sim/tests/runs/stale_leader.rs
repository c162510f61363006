//! A member that has just lost its quorum still reports a leader when it is first asked.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use runbook_model::cluster::{MemberProbe, MemberQuery};
use runbook_model::facts::{HostError, HostFacts, ProbeRequest};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::snapshot_name::SnapshotName;
use runbook_model::stored::{DiskQuery, Found, Search, StoredData, StoredDatabase};
use runbook_model::view::{Needs, SnapshotFacts, View};
use runbook_run::observe;
use runbook_run::world::{KeptRun, Observe, SearchPlace, async_trait};
use runbook_sim::{Model, SimWorld, run};

use super::plans::*;

/// The first answer of a running member is from before the damage.
struct JustDamaged {
    before: SimWorld,
    after: SimWorld,
    asked: Mutex<BTreeSet<HostName>>,
}

#[async_trait]
impl Observe for JustDamaged {
    async fn probe(&self, host: &HostName, request: &ProbeRequest) -> Result<HostFacts, HostError> {
        self.after.probe(host, request).await
    }

    async fn member(&self, spec: &MemberSpec, query: MemberQuery) -> MemberProbe {
        let is_first = self.asked.lock().unwrap().insert(spec.host.clone());
        match self.after.member(spec, query).await {
            MemberProbe::Serving(_) if is_first => self.before.member(spec, query).await,
            probe => probe,
        }
    }

    async fn stored_data(&self, spec: &MemberSpec, query: DiskQuery) -> Result<StoredData, String> {
        self.after.stored_data(spec, query).await
    }

    async fn snapshot_data(&self, path: &str) -> Option<StoredDatabase> {
        self.after.snapshot_data(path).await
    }

    async fn search(&self, place: &SearchPlace, search: Search) -> Option<Found> {
        self.after.search(place, search).await
    }

    async fn snapshot(&self, path: &SnapshotName, sha256: Option<&str>) -> SnapshotFacts {
        self.after.snapshot(path, sha256).await
    }

    async fn kept_run(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
    ) -> Result<KeptRun, HostError> {
        self.after.kept_run(host, cluster, run).await
    }

    fn now_ms(&self) -> i64 {
        self.after.now_ms()
    }

    async fn sleep(&self, ms: u64) {
        self.after.sleep(ms).await;
    }
}

fn view_after(size: usize, damage: impl Fn(&mut Model)) -> View {
    run(async {
        let world = Arc::new(JustDamaged {
            before: SimWorld::new(cluster(size)),
            after: SimWorld::new(cluster(size)),
            asked: Mutex::default(),
        });
        world.after.edit(damage);
        let needs = Needs { members: specs(size), ..Needs::default() };
        observe(&world, &needs, &specs(size), 10).await
    })
}

#[test]
fn no_leader_is_reported_if_the_majority_is_down() {
    let view = view_after(3, |model| {
        model.stop(&host(2), "etcd");
        model.stop(&host(3), "etcd");
    });
    assert!(view.quorum().is_lost());
    assert_eq!(view.cluster.led_member(), None);
}

#[test]
fn no_leader_is_reported_if_the_majority_is_off() {
    for (size, first_off) in [(3, 2), (5, 3)] {
        let view = view_after(size, |model| {
            (first_off..=size).for_each(|number| model.power_off(&host(number)));
        });
        assert_eq!(view.quorum().unknown, size - first_off + 1);
        assert_eq!(view.cluster.led_member(), None);
    }
}
