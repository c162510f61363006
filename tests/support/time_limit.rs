//! Limits on elapsed time, which only hold on an idle machine.

use std::time::Instant;

/// Prints the time since `started`. Under `tests/bench/time-limits`, it must be below the limit.
#[track_caller]
pub fn time_limit(started: Instant, limit_ms: u128) {
    let took_ms = started.elapsed().as_millis();
    println!("took {took_ms} ms; the limit is {limit_ms} ms");
    if std::env::var_os("TIME_LIMITS").is_some() {
        assert!(took_ms < limit_ms);
    }
}
