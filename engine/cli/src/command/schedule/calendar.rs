//! The times of a timer, as systemd computes and prints them.

use jiff::civil::DateTime;

use super::run_tool;

/// The seconds between its next `count` runs. Empty if systemd can't tell.
pub fn intervals_s(calendar: &str, count: usize) -> Vec<i64> {
    let words = ["calendar", &format!("--iterations={count}"), "--", calendar];
    intervals_in(&run_tool("systemd-analyze", &words).unwrap_or_default())
}

/// From `Sat 2026-12-26 17:00:00 UTC`.
pub fn parse_time(text: &str) -> Option<DateTime> {
    let words: Vec<_> = text.split(' ').collect();
    words.get(1..3)?.join("T").parse().ok()
}

fn intervals_in(analysis: &str) -> Vec<i64> {
    let time = |line: &str| {
        let (label, rest) = line.trim().split_once(": ")?;
        parse_time(rest).filter(|_| label == "Next elapse" || label.starts_with("Iter"))
    };
    let times: Vec<_> = analysis.lines().filter_map(time).collect();
    let intervals = times.windows(2).map(|t| t[1].duration_since(t[0]).as_secs());
    intervals.filter(|seconds| *seconds > 0).collect()
}

#[cfg(test)]
mod tests {
    use super::intervals_in;

    #[test]
    fn reads_the_intervals() {
        let analysis = "Normalized form: *-*-* *:00,10:00
    Next elapse: Sat 2026-12-26 16:10:00 CET
       (in UTC): Sat 2026-12-26 15:10:00 UTC
       From now: 8min left
       Iter. #2: Sat 2026-12-26 17:00:00 CET
   Iteration #3: Sat 2026-12-26 17:10:00 CET";
        assert_eq!(intervals_in(analysis), [3000, 600]);
        assert_eq!(intervals_in("Next elapse: never"), [0; 0]);
    }
}
