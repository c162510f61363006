//! How long `check` and `format` take. `cargo bench -p runbook-dsl`.
//!
//! Target: 30 ms for a runbook of 1,000 steps.

#![allow(clippy::expect_used)]

use std::time::Duration;

use runbook_dsl::checked::SourceText;
use runbook_dsl::{Loader, LoaderError, check, format, parse};

#[path = "../tests/language/common.rs"]
mod common;

struct NoFiles;

impl Loader for NoFiles {
    fn template(&self, _: &str) -> Result<SourceText, LoaderError> {
        Err(LoaderError::NotFound { looked_in: Vec::new() })
    }

    fn import(&self, _: &str, _: &str) -> Result<SourceText, LoaderError> {
        Err(LoaderError::NotFound { looked_in: Vec::new() })
    }
}

/// CPU time of this thread. Unlike the elapsed time, it hardly depends on what else is running.
fn cpu_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    let nanoseconds = stat.split(' ').next().and_then(|n| n.parse().ok());
    Duration::from_nanos(nanoseconds.expect("a number"))
}

fn median(mut run: impl FnMut()) -> Duration {
    let mut times: Vec<Duration> = (0..15)
        .map(|_| {
            let start = cpu_time();
            run();
            cpu_time().saturating_sub(start)
        })
        .collect();
    times.sort();
    times[times.len() / 2]
}

fn main() {
    for steps in [100, 1_000] {
        let text = common::generate_runbook(steps);
        let source = SourceText { name: "generated".to_owned(), text: text.clone() };
        let parsing = median(|| drop(parse(&text).expect("parses")));
        let checking = median(|| drop(check(source.clone(), &NoFiles).expect("checks")));
        let formatting = median(|| drop(format(&text).expect("formats")));
        println!(
            "{steps} steps, {} KiB: parse {parsing:?}, check {checking:?}, format {formatting:?}",
            text.len() / 1024
        );
    }
}
