//! The async runtime, and threads for work that blocks.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::{Builder, Scope};
use std::time::Duration;

use tokio::runtime::Runtime;

/// How long abandoned blocking tasks get to finish.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

/// Without optimization, changing a member through an SSH tunnel needs more than the usual 2 MiB.
const STACK_BYTES: usize = 8 << 20;

/// Boxed, so that tokio's code is compiled only once.
pub(crate) type Work<'a> = Pin<Box<dyn Future<Output = ()> + 'a>>;

/// Starts with its first work, so that commands without hosts don't pay for it.
///
/// Each cluster of a fleet has its own: dropping it closes all of that cluster's connections, and a
/// task that blocks can't delay another cluster's heartbeat.
pub(super) struct LazyRuntime {
    runtime: OnceLock<io::Result<Runtime>>,
    is_one_of_many: bool,
}

impl LazyRuntime {
    pub const fn new(is_one_of_many: bool) -> Self {
        Self { runtime: OnceLock::new(), is_one_of_many }
    }

    pub fn block_on(&self, work: Work<'_>) -> io::Result<()> {
        let started = self.runtime.get_or_init(|| {
            let mut builder = tokio::runtime::Builder::new_multi_thread();
            if self.is_one_of_many {
                builder.worker_threads(2);
            }
            builder.thread_stack_size(STACK_BYTES).enable_all().build()
        });
        started.as_ref().map_err(|error| io::Error::other(error.to_string()))?.block_on(work);
        Ok(())
    }
}

impl Drop for LazyRuntime {
    fn drop(&mut self) {
        if let Some(Ok(runtime)) = self.runtime.take() {
            // Ctrl-C must work at a question without pressing Enter.
            runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        }
    }
}

/// A panic in the work on one cluster must not stop the others.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Works on `count` items at once.
/// The results are in the order of the items, which is also the order in which they start.
pub fn map<I: Sync, T: Send>(count: usize, items: &[I], work: impl Fn(&I) -> T + Sync) -> Vec<T> {
    let next = AtomicUsize::new(0);
    let results = Mutex::new(BTreeMap::new());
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
        for _ in 1..count.min(items.len()) {
            let _ = spawn(scope, take_items);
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
