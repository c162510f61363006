//! Works on several clusters at once, each on a thread of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::context::{ClusterUi, Context, Failure, Outcome, exit, threads};

/// More clusters at once would need more memory, and be no faster.
const MAX_CLUSTERS: usize = 50;
/// Clusters on one host share its ssh connection, and sshd allows ten sessions in it.
const CLUSTERS_PER_MACHINE: usize = 3;
/// Open files of the process itself; of a cluster's runtime, journal and backups; and of the
/// sessions, tunnels and etcd connections of one host.
const FILES: (usize, usize, usize) = (32, 16, 12);

pub struct Workers {
    /// How many clusters may be worked on at once.
    pub count: usize,
    /// How many of them may have a machine in common.
    pub per_machine: usize,
    context: Context,
    /// How many clusters are being worked on, by machine.
    busy: Mutex<BTreeMap<String, usize>>,
    freed: Condvar,
}

impl Workers {
    /// `hosts` is the size of the largest cluster. Raises the limit on open files as far as
    /// allowed, and works on fewer clusters at once if that isn't enough.
    pub fn new(wanted: Option<u16>, hosts: usize, context: &Context) -> Result<Self, Failure> {
        let limit = raise_file_limit();
        let own = FILES.0;
        let each = FILES.1 + FILES.2 * hosts;
        let possible = limit.saturating_sub(own) / each;
        if possible == 0 {
            return Err(Failure::with_message(
                exit::INTERNAL,
                format!("this process may only open {limit} files, which is too few for a fleet"),
                "raise the limit to 4096: with `ulimit -n 4096` as root, or with `LimitNOFILE` in a systemd unit".to_owned(),
            ));
        }
        Ok(Self {
            count: wanted.map_or(MAX_CLUSTERS, usize::from).min(possible),
            per_machine: CLUSTERS_PER_MACHINE,
            context: context.clone(),
            busy: Mutex::default(),
            freed: Condvar::new(),
        })
    }

    /// The results are in the order of the items.
    pub fn map<I: Sync, T: Send>(&self, items: &[I], work: impl Fn(&I) -> T + Sync) -> Vec<T> {
        threads::map(self.count, items, work)
    }

    /// Waits until these machines have room for another cluster.
    pub fn wait_for<'a>(&'a self, machines: &'a BTreeSet<String>) -> Turn<'a> {
        let is_full = |busy: &mut BTreeMap<String, usize>| {
            let mut counts = machines.iter().filter_map(|machine| busy.get(machine));
            counts.any(|count| *count >= self.per_machine)
        };
        let busy = self.busy.lock().unwrap_or_else(PoisonError::into_inner);
        let busy = self.freed.wait_while(busy, is_full);
        let mut busy = busy.unwrap_or_else(PoisonError::into_inner);
        for machine in machines {
            *busy.entry(machine.clone()).or_default() += 1;
        }
        Turn(self, machines)
    }

    /// Works on a cluster on this thread, and collects the output.
    pub fn run<T>(
        &self,
        name: &str,
        work: impl FnOnce(&Context) -> Result<T, Failure>,
    ) -> Outcome<T> {
        self.run_with(&self.context.ui.for_cluster(), name, work)
    }

    pub fn run_with<T>(
        &self,
        ui: &Arc<dyn ClusterUi>,
        name: &str,
        work: impl FnOnce(&Context) -> Result<T, Failure>,
    ) -> Outcome<T> {
        let result = work(&self.context.for_cluster(name, ui.clone()));
        Outcome { name: name.to_owned(), result, transcript: ui.take_transcript() }
    }
}

/// A cluster's share of its machines, until it is dropped.
pub struct Turn<'a>(&'a Workers, &'a BTreeSet<String>);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let mut busy = self.0.busy.lock().unwrap_or_else(PoisonError::into_inner);
        for machine in self.1 {
            busy.entry(machine.clone()).and_modify(|count| *count -= 1);
        }
        self.0.freed.notify_all();
    }
}

/// Returns the limit that applies from now on.
fn raise_file_limit() -> usize {
    // Some programs close every possible file when they start, which is slow with a huge limit.
    const ENOUGH: u64 = 16_384;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.unwrap_or(ENOUGH).min(ENOUGH);
    if current.is_some_and(|current| current < wanted) {
        let current = Some(wanted);
        let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
    }
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(ENOUGH);
    usize::try_from(limit).unwrap_or(usize::MAX)
}
