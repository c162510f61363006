//! Shells that wait for a program. A new shell costs a login, sudo's checks and a session, which take
//! the host about 20 ms and two round trips, and it has none of our functions yet.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use runbook_model::host::{Connection, Transport};

use super::channel::Channel;

struct Shells {
    /// How they were opened. None in a pod, where each link decides which container it reaches.
    connection: Option<Connection>,
    channels: Mutex<Vec<Channel>>,
}

/// A command may have several links to a host, such as those of a diagnosis and of its repair. They
/// share one ssh master, and so the sessions that sshd allows it.
#[derive(Debug, Default)]
pub(crate) struct SharedSessions {
    /// Callers that wait for a session.
    waiting: AtomicUsize,
    idle: Mutex<Vec<Weak<Shells>>>,
}

/// The idle shells of all links that reach a host in the same way.
pub(super) struct IdleShells {
    own: Arc<Shells>,
    shared: Arc<SharedSessions>,
}

impl IdleShells {
    pub(super) fn new(shared: Arc<SharedSessions>, connection: &Connection) -> Self {
        let connection = (connection.transport != Transport::Kubectl).then(|| connection.clone());
        let mut all = lock(&shared.idle);
        all.retain(|shells| shells.strong_count() > 0);
        let mut others = all.iter().filter_map(Weak::upgrade);
        let same = others.find(|shells| connection.is_some() && shells.connection == connection);
        let own = same.unwrap_or_else(|| {
            let channels = Mutex::default();
            let new = Arc::new(Shells { connection, channels });
            all.push(Arc::downgrade(&new));
            new
        });
        drop(all);
        Self { own, shared }
    }

    pub(super) fn take(&self) -> Option<Channel> {
        lock(&self.own.channels).pop()
    }

    /// Closes the shell instead if someone waits for a session.
    pub(super) fn keep(&self, channel: Channel) {
        if self.shared.waiting.load(Ordering::Relaxed) == 0 {
            lock(&self.own.channels).push(channel);
        }
    }

    /// Closes the idle shells of all links, and any that become idle while the caller waits.
    pub(super) fn make_room(&self) -> Waiting<'_> {
        self.shared.waiting.fetch_add(1, Ordering::Relaxed);
        for shells in lock(&self.shared.idle).iter().filter_map(Weak::upgrade) {
            lock(&shells.channels).clear();
        }
        Waiting(&self.shared.waiting)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Counts a caller as waiting for a session until it's dropped.
pub(super) struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
