//! The order of a cluster's runs, according to its hosts.
//!
//! A host adds a line to its history when a process of a run takes the lock. So the order of the
//! lines is the order of the runs, whatever the operators' clocks say.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use runbook_model::facts::HostError;
use runbook_model::history::RunSummary;
use runbook_model::host::HostName;
use tokio::task::JoinSet;

use crate::world::{KeptHistory, Observe};

/// One process of a run: the run's ID, and how many processes it had before.
type Process<'a> = (&'a str, usize);

fn process_of(line: &RunSummary) -> Process<'_> {
    (&line.run, line.continued_by.len())
}

/// The processes in one file, in the order in which they took the lock. `unlock` takes no lock.
fn processes(file: &[RunSummary]) -> Vec<Process<'_>> {
    let mut seen = BTreeSet::new();
    let lines = file.iter().filter(|line| line.unlocked_by.is_none());
    lines.map(process_of).filter(|p| seen.insert(*p)).collect()
}

/// The histories of several hosts.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub hosts: BTreeMap<HostName, Result<KeptHistory, HostError>>,
}

/// A run that had the lock after another one, or may have.
pub(crate) struct LaterRun<'a> {
    pub summary: &'a RunSummary,
    /// It started before the other run, and was resumed or rolled back after it.
    pub was_only_continued: bool,
}

impl History {
    /// Asks all hosts at once, each about the cluster of the given name. Changes nothing.
    pub async fn read<W: Observe + ?Sized>(world: &Arc<W>, hosts: Vec<(HostName, String)>) -> Self {
        let mut tasks = JoinSet::new();
        for (host, cluster) in hosts {
            let world = world.clone();
            tasks.spawn(async move {
                let kept = world.kept_history(&host, &cluster).await;
                (host, kept)
            });
        }
        let hosts = tasks.join_all().await.into_iter().collect();
        Self { hosts }
    }

    pub async fn of_cluster<W: Observe + ?Sized>(
        world: &Arc<W>,
        hosts: &[HostName],
        cluster: &str,
    ) -> Self {
        let hosts = hosts.iter().map(|host| (host.clone(), cluster.to_owned()));
        Self::read(world, hosts.collect()).await
    }

    pub fn errors(&self) -> impl Iterator<Item = &HostError> {
        self.hosts.values().filter_map(|kept| kept.as_ref().err())
    }

    /// One of the errors, if no host has answered.
    pub fn total_failure(&self) -> Option<&HostError> {
        let is_total = self.hosts.values().all(Result::is_err);
        self.errors().next().filter(|_| is_total)
    }

    fn files(&self) -> impl Iterator<Item = &[RunSummary]> {
        let answers = self.hosts.values().flatten();
        answers.flat_map(|kept| &kept.files).map(Vec::as_slice)
    }

    pub fn lines(&self) -> impl Iterator<Item = &RunSummary> {
        self.files().flatten()
    }

    fn latest_lines(&self) -> BTreeMap<&str, &RunSummary> {
        let mut latest = BTreeMap::new();
        for line in self.lines() {
            let known = latest.entry(line.run.as_str()).or_insert(line);
            if known.rank() <= line.rank() {
                *known = line;
            }
        }
        latest
    }

    /// The latest line of each run, in the order in which the runs started.
    pub fn runs(&self) -> Vec<RunSummary> {
        let mut latest = self.latest_lines();
        let first_lines = self.files().map(|file| {
            let mut seen = BTreeSet::new();
            let runs = file.iter().map(|line| (line.run.as_str(), 0));
            runs.filter(|run| seen.insert(*run)).collect()
        });
        let order = self.merge(&first_lines.collect::<Vec<_>>()).into_iter();
        let runs = order.filter_map(|(run, _)| latest.remove(run));
        runs.cloned().collect()
    }

    /// One order that agrees with all sequences. Operators' clocks only decide what those leave open.
    fn merge<'a>(&self, sequences: &[Vec<Process<'a>>]) -> Vec<Process<'a>> {
        let latest = self.latest_lines();
        let started_ms = |run: &str| latest.get(run).map(|line| line.started_ms);
        let mut rests: Vec<(&[Process<'a>], BTreeSet<_>)> =
            sequences.iter().map(|all| (all.as_slice(), all.iter().copied().collect())).collect();
        let mut order = Vec::new();
        loop {
            let must_wait = |head: &Process<'a>| {
                let mut rests = rests.iter();
                rests.any(|(rest, left)| left.contains(head) && rest.first() != Some(head))
            };
            let heads = rests.iter().filter_map(|(rest, _)| rest.first().copied());
            let Some(next) = heads.min_by_key(|head| (must_wait(head), started_ms(head.0))) else {
                return order;
            };
            order.push(next);
            for (rest, left) in &mut rests {
                left.remove(&next);
                let merged = rest.iter().take_while(|p| !left.contains(*p)).count();
                *rest = &rest[merged..];
            }
        }
    }

    fn last_process(&self, run: &str) -> Option<Process<'_>> {
        let lines = self.lines().filter(|line| line.unlocked_by.is_none());
        lines.filter(|line| line.run == run).map(process_of).max()
    }

    /// Whether any host remembers that the run took the lock.
    pub(crate) fn knows(&self, run: &str) -> bool {
        self.last_process(run).is_some()
    }

    /// Who has unlocked the run since its last process began.
    pub(crate) fn unlocked_by(&self, run: &str) -> Option<&str> {
        let last = self.last_process(run);
        self.files().find_map(|file| {
            let own = file.iter().filter(|line| line.run == run);
            let mut since = own.skip_while(|line| Some(process_of(line)) < last);
            since.find_map(|line| line.unlocked_by.as_deref())
        })
    }

    /// The runs that aren't known to be earlier than this run's last process, the latest first.
    pub(crate) fn later_runs(&self, run: &str) -> Vec<LaterRun<'_>> {
        let sequences: Vec<_> = self.files().map(processes).collect();
        let order = self.merge(&sequences);
        let earlier = self.last_process(run);
        let earlier = earlier.map(|own| self.earlier_than(own, &sequences, &order));
        let earlier = earlier.unwrap_or_default();
        let mut latest = self.latest_lines();
        let later = order.into_iter().rev();
        let later = later.filter(|process| process.0 != run && !earlier.contains(process));
        let later = later.filter_map(|(other, _)| {
            Some(LaterRun {
                summary: latest.remove(other)?,
                was_only_continued: earlier.contains(&(other, 0)),
            })
        });
        later.collect()
    }

    /// A process on other hosts only counts as earlier if a chain of lines shows that. Otherwise it
    /// may have run later, while the hosts of `own` were down.
    fn earlier_than<'a>(
        &'a self,
        own: Process<'a>,
        sequences: &[Vec<Process<'a>>],
        order: &[Process<'a>],
    ) -> BTreeSet<Process<'a>> {
        let of_hosts = self.hosts.values().flatten().map(|kept| {
            let lines = kept.files.iter().flatten();
            lines.map(process_of).collect::<BTreeSet<_>>()
        });
        let neighbors: BTreeSet<_> = of_hosts.filter(|all| all.contains(&own)).flatten().collect();
        let before = order.iter().copied().take_while(|process| *process != own);
        let mut earlier: BTreeSet<_> = before.filter(|p| neighbors.contains(p)).collect();
        loop {
            let count = earlier.len();
            for sequence in sequences {
                let last = sequence.iter().rposition(|p| earlier.contains(p));
                earlier.extend(&sequence[..last.unwrap_or(0)]);
            }
            if earlier.len() == count {
                return earlier;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each text is a host's history, and each letter a run. By the operators' clocks, the runs
    /// started in reverse alphabetical order.
    fn history(hosts: &[&str]) -> History {
        let line = |run: char| RunSummary {
            run: run.to_string(),
            started_ms: -i64::from(u32::from(run)),
            ..RunSummary::default()
        };
        let hosts = hosts.iter().enumerate().map(|(at, runs)| {
            let files = vec![runs.chars().map(line).collect()];
            let unreadable = 0;
            let kept = KeptHistory { files, unreadable };
            (HostName::new(at.to_string()), Ok(kept))
        });
        let hosts = hosts.collect();
        History { hosts }
    }

    fn later(hosts: &[&str], run: &str) -> String {
        let history = history(hosts);
        let runs = history.later_runs(run).into_iter();
        runs.map(|later| later.summary.run.as_str()).collect()
    }

    #[test]
    fn orders_runs_that_some_hosts_have_missed() {
        let runs = history(&["aacc", "abab", "bcd"]).runs().into_iter();
        assert_eq!(runs.map(|line| line.run).collect::<String>(), "abcd");
        assert_eq!(history(&["ab", "ba"]).runs().len(), 2);
    }

    #[test]
    fn a_run_is_later_unless_the_hosts_show_that_it_is_earlier() {
        assert_eq!(later(&["abcbd"], "b"), "dc");
        assert_eq!(later(&["ab", "bc"], "c"), "");
        assert_eq!(later(&["ab", "ac"], "b"), "c");
        assert_eq!(later(&["ab", "ac"], "c"), "b");
        assert_eq!(later(&["b"], "a"), "b");
    }
}
