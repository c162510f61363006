//! Limits the logins of this process, across all clusters.
//!
//! A key exchange keeps a processor busy for a tenth of a second or more. If a fleet started all of
//! them at once, each would take so long that its host would seem not to answer.

use std::pin::pin;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;

const PER_PROCESSOR: usize = 8;
/// A login that takes longer probably waits for a dead host, and makes room for the next one.
const TURN: Duration = Duration::from_secs(5);

static PLACES: LazyLock<Semaphore> = LazyLock::new(|| {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    Semaphore::new(PER_PROCESSOR * processors)
});

/// Starts a login when it's its turn.
pub(super) async fn in_turn<T>(login: impl Future<Output = T>) -> T {
    take_turn(&PLACES, login).await
}

async fn take_turn<T>(places: &Semaphore, login: impl Future<Output = T>) -> T {
    let place = places.acquire().await;
    let mut login = pin!(login);
    if let Ok(end) = timeout(TURN, &mut login).await {
        return end;
    }
    drop(place);
    login.await
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn logins_wait_for_each_other_but_not_for_a_dead_host() {
        let places = Semaphore::new(1);
        let began = Instant::now();
        let login = |seconds| {
            take_turn(&places, async move {
                let started = began.elapsed().as_secs();
                sleep(Duration::from_secs(seconds)).await;
                started
            })
        };
        assert_eq!(tokio::join!(login(1), login(60), login(1)), (0, 1, 6));
    }
}
