//! The part of a failed action's output that the summary shows.

use runbook_diagnosis::explain::Severity;

const LAST_LINES: usize = 10;

/// Stands for the lines between a fatal message and the last lines.
const GAP: &str = "...";

pub(super) struct Excerpt<'a> {
    pub(super) lines: Vec<&'a str>,
    /// How many lines of the output are left out.
    pub(super) omitted: usize,
}

impl<'a> Excerpt<'a> {
    pub(super) fn whole(output: &'a str) -> Self {
        Self { lines: output.lines().collect(), omitted: 0 }
    }

    /// The last lines. A stack trace or systemd's restarts can push the cause out of them, so the
    /// last fatal message is always included.
    pub(super) fn short(output: &'a str) -> Self {
        let all: Vec<_> = output.lines().collect();
        let (earlier, last) = all.split_at(all.len().saturating_sub(LAST_LINES));
        if earlier.len() <= 2 {
            return Self::whole(output);
        }

        let is_fatal = |line: &&str| Severity::from_line(line) == Severity::Fatal;
        let mut lines = Vec::new();
        let mut omitted = earlier.len();
        if !last.iter().any(is_fatal)
            && let Some(cause) = earlier.iter().copied().rfind(is_fatal)
        {
            lines.extend([cause, GAP]);
            omitted -= 1;
        }

        lines.extend(last);
        Self { lines, omitted }
    }
}

#[cfg(test)]
mod tests {
    use super::Excerpt;

    fn numbered(count: usize) -> String {
        (1..=count).map(|n| format!("line {n}\n")).collect()
    }

    #[test]
    fn keeps_the_last_lines_of_a_long_output() {
        let output = numbered(40);
        let excerpt = Excerpt::short(&output);
        assert_eq!((excerpt.lines[0], excerpt.omitted), ("line 31", 30));
        assert_eq!(Excerpt::short(&numbered(12)).lines.len(), 12);
    }

    #[test]
    fn keeps_the_panic_above_a_stack_trace() {
        let output = format!("starting\npanic: freepages: failed\n{}", numbered(30));
        let excerpt = Excerpt::short(&output);
        assert_eq!(excerpt.lines[..3], ["panic: freepages: failed", "...", "line 21"]);
        assert_eq!(excerpt.omitted, 21);
    }
}
