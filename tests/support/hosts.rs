//! Hosts for tests of `RealWorld`.
#![allow(dead_code, clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use std::collections::BTreeMap;

use runbook_model::action::{Action, Outcome};
use runbook_model::facts::{HostError, LockFacts};
use runbook_model::host::{Connection, HostName, Transport};
use runbook_run::world::{Order, Progress, World};
use runbook_world::{RealWorld, WorldSettings};

/// A host, a world that connects to it, and a temporary directory.
pub struct Lab {
    pub world: RealWorld,
    pub settings: WorldSettings,
    pub host: HostName,
    dir: tempfile::TempDir,
}

#[allow(dead_code, reason = "each test target uses its part")]
impl Lab {
    /// A host that is this machine, without SSH.
    pub fn local() -> Self {
        Self::with_connection(Connection {
            transport: Transport::Local,
            address: "localhost".into(),
            ..Connection::default()
        })
    }

    pub fn with_connection(connection: Connection) -> Self {
        let host = HostName::new("h1");
        let dir = tempfile::Builder::new().prefix("rb").tempdir().unwrap();
        let mut settings =
            WorldSettings::new(BTreeMap::from([(host.clone(), connection)]), dir.path().join("c"));
        settings.host_state_root = Some(dir.path().join("state").display().to_string());
        settings.reconnect_s = 10;
        Self { world: RealWorld::new(settings.clone()), settings, host, dir }
    }

    /// Another world with the same settings.
    pub fn new_world(&self) -> RealWorld {
        RealWorld::new(self.settings.clone())
    }

    /// Replaces the world by one with other settings.
    pub fn update_settings<T>(&mut self, change: impl FnOnce(&mut WorldSettings) -> T) {
        change(&mut self.settings);
        self.world = self.new_world();
    }

    pub fn root(&self) -> String {
        self.dir.path().display().to_string()
    }

    /// A path in the temporary directory.
    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Takes the lock for a run.
    pub async fn locked(self, run: &str) -> Self {
        assert_eq!(
            self.world.lock(&self.host, "c", &lock_facts(run), &Default::default()).await.unwrap(),
            Ok(())
        );
        self
    }

    pub async fn lock(&self, run: &str) {
        let taken = self.world.lock(&self.host, "c", &lock_facts(run), &Default::default()).await;
        assert_eq!(taken.unwrap(), Ok(()));
    }

    pub async fn unlock(&self, run: &str) {
        self.world.unlock(&self.host, "c", run, 0).await.unwrap();
    }

    pub async fn apply(&self, order: Order) -> Result<Vec<Outcome>, HostError> {
        self.apply_with_progress(order).await.0
    }

    pub async fn apply_with_progress(
        &self,
        order: Order,
    ) -> (Result<Vec<Outcome>, HostError>, Vec<Progress>) {
        let (tx, mut rx) = tokio::sync::mpsc::unbounded_channel();
        let outcomes = self.world.apply(&self.host, order, tx).await;
        let mut all = Vec::new();
        while let Ok(progress) = rx.try_recv() {
            all.push(progress);
        }
        (outcomes, all)
    }
}

/// An order for the first attempt of step 1.
pub fn order(run: &str, actions: Vec<Action>) -> Order {
    Order {
        run: run.into(),
        cluster: "c".into(),
        step: 1,
        attempt: 1,
        undo: false,
        actions,
        timeout_ms: 20_000,
        verified_next: None,
        empties_listed_member: false,
        journal: Default::default(),
    }
}

pub fn lock_facts(run: &str) -> LockFacts {
    LockFacts {
        run: run.into(),
        holder: "op's \"desk\"@$(host)".into(),
        since: "2026-11-23T05:00:00Z".into(),
    }
}

pub fn done(changed: bool) -> Outcome {
    Outcome::Done { changed }
}

/// The status, reason and output of a failure.
#[allow(dead_code, reason = "each test target uses its part")]
pub fn failed(outcome: &Outcome) -> (Option<i32>, &str, &str) {
    match outcome {
        Outcome::Failed { status, reason, output } => (*status, reason, output),
        other => panic!("{other:?}"),
    }
}

/// The user that runs this test.
pub fn whoami() -> String {
    let out = std::process::Command::new("id").arg("-un").output().unwrap().stdout;
    String::from_utf8(out).unwrap().trim().to_owned()
}
