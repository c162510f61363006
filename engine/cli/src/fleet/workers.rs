//! Works on several clusters at once, each on a thread of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::thread::{Builder, Scope};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::signal::unix::{SignalKind, signal};

use super::outcomes::Outcome;
use crate::capture::{self, Capture};
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::runner::STACK_BYTES;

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
    environment: Environment,
    /// How many clusters are being worked on, by machine.
    busy: Mutex<BTreeMap<String, usize>>,
    freed: Condvar,
}

impl Workers {
    /// `hosts` is the size of the largest cluster. Raises the limit on open files as far as
    /// allowed, and works on fewer clusters at once if that isn't enough.
    pub fn new(
        wanted: Option<u16>,
        hosts: usize,
        environment: &Environment,
    ) -> Result<Self, Failure> {
        let limit = raise_file_limit();
        let (own, each) = (FILES.0, FILES.1 + FILES.2 * hosts);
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
            environment: environment.clone(),
            busy: Mutex::default(),
            freed: Condvar::new(),
        })
    }

    /// The results are in the order of the items, which is also the order in which they start.
    pub fn map<I: Sync, T: Send>(&self, items: &[I], work: impl Fn(&I) -> T + Sync) -> Vec<T> {
        let (next, results) = (AtomicUsize::new(0), Mutex::new(BTreeMap::new()));
        let take_items = || {
            loop {
                let at = next.fetch_add(1, Ordering::Relaxed);
                let Some(item) = items.get(at) else { return };
                let result = work(item);
                let mut results = results.lock().unwrap_or_else(PoisonError::into_inner);
                results.insert(at, result);
            }
        };
        std::thread::scope(|scope| {
            // If this machine allows fewer threads, those do all the work.
            for _ in 1..self.count.min(items.len()) {
                let _ = Self::spawn(scope, take_items);
            }
            take_items();
        });
        let results = results.into_inner().unwrap_or_else(PoisonError::into_inner);
        results.into_values().collect()
    }

    pub fn spawn<'scope>(
        scope: &'scope Scope<'scope, '_>,
        work: impl FnOnce() + Send + 'scope,
    ) -> std::io::Result<()> {
        let builder = Builder::new().stack_size(STACK_BYTES);
        builder.spawn_scoped(scope, work).map(drop)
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
        work: impl FnOnce(&Environment) -> Result<T, Failure>,
    ) -> Outcome<T> {
        self.run_with(&Capture::default(), name, work)
    }

    pub fn run_with<T>(
        &self,
        capture: &Capture,
        name: &str,
        work: impl FnOnce(&Environment) -> Result<T, Failure>,
    ) -> Outcome<T> {
        // Inventories may use the same names for different hosts, so nothing that is known about a
        // host is shared.
        let environment = Environment {
            silent_hosts: Default::default(),
            known_logins: Default::default(),
            may_use_host_certificate: (*self.environment.may_use_host_certificate).clone().into(),
            stderr_is_terminal: false,
            ..self.environment.clone()
        };
        let before = capture::set(Some(capture.clone()));
        let result = work(&environment);
        capture::set(before);
        let mut captured = capture.state();
        Outcome {
            name: name.to_owned(),
            result,
            stdout: std::mem::take(&mut captured.stdout),
            stderr: std::mem::take(&mut captured.stderr),
        }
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

/// Ctrl-C or SIGTERM. Each run stops by itself; this keeps further clusters from starting.
pub struct Interrupt;

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

impl Interrupt {
    /// From now on, these signals don't end the process.
    pub fn watch() -> Result<(), Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_io()
            .build()?;
        let (mut interrupt, mut terminate) = {
            let _inside = runtime.enter();
            (
                signal(SignalKind::interrupt())?,
                signal(SignalKind::terminate())?,
            )
        };
        Builder::new().spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
            });
            IS_INTERRUPTED.store(true, Ordering::Relaxed);
        })?;
        Ok(())
    }

    pub fn has_happened() -> bool {
        IS_INTERRUPTED.load(Ordering::Relaxed)
    }

    /// Fails if nothing new may start.
    pub fn check() -> Result<(), Failure> {
        let message = "interrupted before it started";
        match Self::has_happened() {
            true => Err(Failure::with_message(exit::INTERRUPTED, message, None)),
            false => Ok(()),
        }
    }
}

/// A failure in one line, with the place of its first error if it has one. It isn't escaped.
pub fn summary_of(failure: &Failure) -> String {
    let Some(report) = failure.reports.first() else {
        return "it failed".to_owned();
    };
    let place = report
        .source_code()
        .zip(report.labels())
        .and_then(|(source, mut labels)| {
            let contents = source.read_span(labels.next()?.inner(), 0, 0).ok()?;
            Some(format!("{}:{}: ", contents.name()?, contents.line() + 1))
        });
    let message = report.to_string().replace('\n', "; ");
    place.unwrap_or_default() + &message
}
