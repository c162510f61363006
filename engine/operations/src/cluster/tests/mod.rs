//! The world of this crate's tests. Its hosts are recorded or simulated.

pub mod process;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;

use runbook_backups::{BackupError, BackupKeys, PlainSnapshot};
use runbook_etcd::CertificateFiles;
use runbook_model::action::Outcome;
use runbook_model::auth::{AuthFacts, Logins};
use runbook_model::cluster::{MemberProbe, MemberQuery};
use runbook_model::data::KeyEvidence;
use runbook_model::facts::{HostError, HostFacts, LockFacts, ProbeRequest};
use runbook_model::history::RunSummary;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::key_restore::{ComparedKeys, KeyQuery, KeysProblem};
use runbook_model::leases::Leases;
use runbook_model::peer_tls::{PeerCheck, RefusedCertificate};
use runbook_model::plan::Plan;
use runbook_model::program_values::ProgramReport;
use runbook_model::snapshot_name::{HostPath, SnapshotName};
use runbook_model::stored::{DiskQuery, Found, Search, StoredData, StoredDatabase};
use runbook_model::view::{SnapshotFacts, View};
use runbook_model::vitals::Sample;
use runbook_run::world::{
    DatabasePair, JournalUpdate, KeptHistory, KeptRun, Observe, Order, Progress, Receipt,
    SearchPlace, World, WriteError, async_trait,
};
use runbook_sim::SimWorld;
use runbook_world::{BrokenLock, LockTarget, RealWorld, WorldSettings};
use tokio::sync::mpsc::UnboundedSender;

use self::process::Process;
use super::recorded::RecordedWorld;
use crate::context::Context;

#[derive(Clone)]
enum Hosts {
    Recorded(Arc<RecordedWorld>),
    /// With the hosts that the inventory has.
    Simulated(SimWorld, BTreeSet<HostName>),
}

/// Stands in for [`RealWorld`]. The real one still reads this machine's files.
#[derive(Clone)]
pub struct TestWorld {
    real: RealWorld,
    hosts: Hosts,
}

impl Deref for TestWorld {
    type Target = RealWorld;

    fn deref(&self) -> &RealWorld {
        &self.real
    }
}

impl TestWorld {
    pub fn new(mut settings: WorldSettings, context: &Context) -> Self {
        let Some(process) = Process::from_context(context) else {
            let real = RealWorld::new(settings);
            let hosts = Hosts::Recorded(Arc::new(RecordedWorld::new(real.clone(), context)));
            return Self { real, hosts };
        };
        // Without connections, the real world can't reach a host by mistake.
        let known = std::mem::take(&mut settings.connections).into_keys().collect();
        Self {
            real: RealWorld::new(settings),
            hosts: Hosts::Simulated(process.world.clone(), known),
        }
    }

    pub fn with_members(&self, members: BTreeMap<HostName, MemberSpec>) -> Self {
        let hosts = match &self.hosts {
            Hosts::Recorded(world) => Hosts::Recorded(world.with_members(members.clone()).into()),
            Hosts::Simulated(..) => self.hosts.clone(),
        };
        Self { real: self.real.with_members(members), hosts }
    }

    pub fn with_default_timeouts(&self, _: BTreeSet<usize>) -> Self {
        self.clone()
    }

    pub fn with_maintenance_pods(&self, _: &Plan) -> Self {
        self.clone()
    }

    pub async fn find_client_certificate(
        &self,
        spec: &MemberSpec,
        candidates: Vec<CertificateFiles>,
    ) -> Result<Option<CertificateFiles>, HostError> {
        match &self.hosts {
            Hosts::Recorded(world) => world.find_client_certificate(spec, candidates).await,
            Hosts::Simulated(..) => Ok(None),
        }
    }

    pub async fn fetch_snapshot(
        self: Arc<Self>,
        host: HostName,
        _: &HostPath,
        _: BackupKeys,
    ) -> Result<PlainSnapshot, BackupError> {
        unimplemented!("fetching a snapshot from {host}")
    }

    /// Counting needs whole databases, so plans stay without these figures.
    pub async fn count_losses(&self, _: &mut Plan, _: &View) {}

    pub async fn break_lock(
        &self,
        target: LockTarget<'_>,
        summary: &RunSummary,
        _: &[String],
    ) -> Result<BrokenLock, HostError> {
        let Hosts::Simulated(world, _) = &self.hosts else {
            panic!("a recorded host has no lock to break")
        };
        self.reach(target.host)?;
        let (was_held, other) = world.break_lock(target.host, summary).await?;
        Ok(BrokenLock { was_held, other, ..BrokenLock::default() })
    }

    fn world(&self) -> &dyn World {
        match &self.hosts {
            Hosts::Recorded(world) => world.as_ref(),
            Hosts::Simulated(world, _) => world,
        }
    }

    fn reach(&self, host: &HostName) -> Result<&dyn World, HostError> {
        match &self.hosts {
            Hosts::Simulated(_, known) if !known.contains(host) && !host.is_here() => {
                Err(HostError::not_in_inventory(host))
            }
            Hosts::Simulated(..) | Hosts::Recorded(_) => Ok(self.world()),
        }
    }
}

/// Implements a trait by passing each call on to the hosts.
macro_rules! forward {
    (
        $trait:ident
        on_host { $($remote:ident($($a:ident: $a_type:ty),*) -> $answer:ty;)* }
        awaited { $($awaited:ident($($b:ident: $b_type:ty),*) -> $result:ty;)* }
        direct { $($direct:ident($($c:ident: $c_type:ty),*) -> $value:ty;)* }
    ) => {
        #[async_trait]
        impl $trait for TestWorld {
            $(async fn $remote(&self, host: &HostName, $($a: $a_type),*) -> Result<$answer, HostError> {
                self.reach(host)?.$remote(host, $($a),*).await
            })*
            $(async fn $awaited(&self, $($b: $b_type),*) -> $result {
                self.world().$awaited($($b),*).await
            })*
            $(fn $direct(&self, $($c: $c_type),*) -> $value {
                self.world().$direct($($c),*)
            })*
        }
    };
}

forward! {
    Observe
    on_host {
        probe(request: &ProbeRequest) -> HostFacts;
        kept_run(cluster: &str, run: &str) -> KeptRun;
        kept_history(cluster: &str) -> KeptHistory;
    }
    awaited {
        member(spec: &MemberSpec, query: MemberQuery) -> MemberProbe;
        outsider(spec: &MemberSpec, query: MemberQuery) -> Option<MemberProbe>;
        sample(spec: &MemberSpec, limit_ms: u64) -> Option<Sample>;
        stored_data(spec: &MemberSpec, query: DiskQuery) -> Result<StoredData, String>;
        snapshot_data(path: &str) -> Option<StoredDatabase>;
        leases(place: &SearchPlace) -> Option<Leases>;
        search(place: &SearchPlace, search: Search) -> Option<Found>;
        compare_databases(pairs: &[DatabasePair]) -> Vec<Result<KeyEvidence, String>>;
        snapshot(path: &SnapshotName, sha256: Option<&str>) -> SnapshotFacts;
        keys(query: &KeyQuery, members: &[MemberSpec]) -> Result<ComparedKeys, KeysProblem>;
        auth(member: &MemberSpec, logins: &Logins) -> Result<AuthFacts, String>;
        sleep(ms: u64) -> ();
    }
    direct {
        refusal(check: &PeerCheck<'_>) -> Option<RefusedCertificate>;
        client_not_after(spec: &MemberSpec) -> Option<i64>;
        client_name(spec: &MemberSpec) -> Option<String>;
        now_ms() -> i64;
    }
}

forward! {
    World
    on_host {
        apply(order: Order, progress: UnboundedSender<Progress>) -> Vec<Outcome>;
        receipt(order: &Order) -> Receipt;
        lock(cluster: &str, lock: &LockFacts, journal: &JournalUpdate) -> Result<(), LockFacts>;
        keep_journal(cluster: &str, run: &str, journal: &JournalUpdate) -> ();
        unlock(cluster: &str, run: &str, turn: u32) -> ();
    }
    awaited {
        empty_write(member: &MemberSpec) -> Result<(), WriteError>;
        write_probe(members: &[MemberSpec]) -> Result<String, String>;
    }
    direct {
        take_reports(host: &HostName, order: &Order) -> Vec<ProgramReport>;
    }
}
