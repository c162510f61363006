//! Measures how far a host's clock is off.

/// Host clock minus control clock in milliseconds. Returns the smallest difference that's certain,
/// given that the host read its clock between `started_ms` and `ended_ms`.
pub(super) fn offset(host_ms: i64, started_ms: i64, ended_ms: i64) -> i64 {
    if host_ms < started_ms { host_ms - started_ms } else { (host_ms - ended_ms).max(0) }
}

#[cfg(test)]
mod tests {
    use super::offset;

    #[test]
    fn ignores_slow_round_trips() {
        assert_eq!(offset(1_000, 1_000, 1_000), 0);
        assert_eq!(offset(1_010, 1_000, 4_000), 0);
        assert_eq!(offset(3_990, 1_000, 4_000), 0);
        assert_eq!(offset(900, 1_000, 4_000), -100);
        assert_eq!(offset(4_100, 1_000, 4_000), 100);
    }
}
