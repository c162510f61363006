//! Quantities as text.

/// Bytes in the largest binary unit that fits, with one decimal: `41.2 MiB`.
pub fn bytes(count: u64) -> String {
    const UNITS: [(&str, u64); 4] =
        [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    for (unit, scale) in UNITS {
        if count >= scale {
            let tenths = u128::from(count) * 10 / u128::from(scale);
            return format!("{}.{} {unit}", tenths / 10, tenths % 10);
        }
    }
    format!("{count} B")
}

/// Milliseconds for people: `0.4 s`, `12 s`, `3m05s`, `2h10m`.
pub fn duration(ms: u64) -> String {
    match ms {
        0..10_000 => format!("{}.{} s", ms / 1_000, ms % 1_000 / 100),
        10_000..60_000 => format!("{} s", ms / 1_000),
        60_000..3_600_000 => format!("{}m{:02}s", ms / 60_000, ms % 60_000 / 1_000),
        _ => format!("{}h{:02}m", ms / 3_600_000, ms % 3_600_000 / 60_000),
    }
}

/// Seconds as one rounded-down number: `45 seconds`, `3 hours`, `17 days`. Negative ones are zero.
pub fn age(seconds: i64) -> String {
    const UNITS: [(&str, i64); 3] = [("days", 86_400), ("hours", 3_600), ("minutes", 60)];
    let unit = UNITS.iter().find(|(_, scale)| seconds >= 2 * scale);
    match unit {
        Some((name, scale)) => format!("{} {name}", seconds / scale),
        None if seconds == 1 => "1 second".to_owned(),
        None => format!("{} seconds", seconds.max(0)),
    }
}

/// Seconds since the epoch as a time: `2026-12-10 08:15:00 UTC`.
pub fn time(seconds: i64) -> String {
    match jiff::Timestamp::from_second(seconds) {
        Ok(time) => time.strftime("%Y-%m-%d %H:%M:%S UTC").to_string(),
        Err(_) => format!("second {seconds}"),
    }
}

/// Seconds since the epoch as a UTC date: `2026-12-10`.
pub fn day(seconds: i64) -> String {
    match jiff::Timestamp::from_second(seconds) {
        Ok(time) => time.strftime("%Y-%m-%d").to_string(),
        Err(_) => format!("second {seconds}"),
    }
}

#[cfg(test)]
mod tests {
    use super::{age, bytes, day, duration, time};

    #[test]
    fn formats_days_in_utc() {
        assert_eq!(day(1_796_860_799), "2026-12-09");
        assert_eq!(day(1_796_860_800), "2026-12-10");
        assert_eq!(day(i64::MAX), "second 9223372036854775807");
        assert_eq!(time(1_796_860_800), "2026-12-10 00:00:00 UTC");
    }

    #[test]
    fn uses_the_largest_unit_that_fits() {
        assert_eq!(bytes(0), "0 B");
        assert_eq!(bytes(1023), "1023 B");
        assert_eq!(bytes(1536), "1.5 KiB");
        assert_eq!(bytes(u64::MAX), "16777215.9 TiB");
        assert_eq!(duration(430), "0.4 s");
        assert_eq!(duration(12_900), "12 s");
        assert_eq!(duration(185_000), "3m05s");
        assert_eq!(duration(7_800_000), "2h10m");
        let ages = [-5, 1, 119, 120, 7_199, 7_200, 172_799, 172_800].map(age);
        let expected = [
            "0 seconds",
            "1 second",
            "119 seconds",
            "2 minutes",
            "119 minutes",
            "2 hours",
            "47 hours",
            "2 days",
        ];
        assert_eq!(ages, expected);
    }
}
