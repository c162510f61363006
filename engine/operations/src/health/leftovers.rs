//! Finds the unencrypted snapshots that runs have left behind, on the hosts and on the control node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use runbook_model::event::RunEnd;
use runbook_model::facts::ProbeRequest;
use runbook_model::history::RunSummary;
use runbook_model::host::{HostName, Transport};
use runbook_model::program::{Program, ProgramEnd};
use runbook_run::world::Observe as _;
use runbook_run::{History, Survey, summarize};
use serde::Serialize;
use tokio::task::JoinSet;

use super::examination::Examination;
use crate::context::{Context, Failure};
use crate::inputs::backups::held_dir;
use crate::inputs::stored_runs::runs_dir;

/// A snapshot, or its trial restore, that no unfinished run needs.
#[derive(Clone, Debug, Serialize)]
pub struct Leftover {
    /// None for the control node, where it's a backup that never reached its store.
    pub host: Option<HostName>,
    pub path: String,
    pub run: String,
}

/// A host, or none for the control node, and a path there.
type Place = (Option<HostName>, String);

/// What the records say about the run that has written a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Writer {
    /// It's running, or can be resumed, or the records that would say so can't be read.
    MayContinue,
    Ended,
    OfOtherCluster,
    Unrecorded,
}

/// Takes one round trip if there are no such files.
pub fn find(examination: &Examination, context: &Context) -> Result<Vec<Leftover>, Failure> {
    context.block_on(async { Ok(find_unneeded(examination, context).await) })
}

async fn find_unneeded(examination: &Examination, context: &Context) -> Vec<Leftover> {
    let Examination { view, world, .. } = examination;
    let places = list_files(examination, context).await;
    if places.is_empty() {
        return Vec::new();
    }
    let responding = view.specs.values().filter(|spec| view.facts(&spec.host).is_some());
    let hosts = responding.map(|spec| (spec.host.clone(), spec.cluster.clone()));
    let history = History::read(world, hosts.collect()).await;
    let known = history.runs();

    let mut writers = BTreeMap::new();
    let mut found = Vec::new();
    for (host, path) in places {
        let line = known.iter().find(|line| path.contains(&line.run));
        let Some(run) = line.map(|line| line.run.clone()).or_else(|| run_in(&path)) else {
            continue;
        };
        // All clusters with local members share the control node's /var/tmp.
        let connection = host.as_ref().and_then(|host| world.settings().connections.get(host));
        let is_local = connection.is_some_and(|it| matches!(it.transport, Transport::Local));
        if line.is_none() && is_local && path.starts_with(&format!("/var/tmp/runbook-{run}")) {
            continue;
        }
        if !writers.contains_key(&run) {
            let writer = match line {
                Some(line) if has_ended(line) || history.overtaken(world, &run).await.is_some() => {
                    Writer::Ended
                }
                Some(_) => Writer::MayContinue,
                None => writer_by_journal(&run, &history, examination, context).await,
            };
            writers.insert(run.clone(), writer);
        }
        match writers[&run] {
            Writer::Ended | Writer::Unrecorded => found.push(Leftover { host, path, run }),
            Writer::MayContinue | Writer::OfOtherCluster => {}
        }
    }

    // A run may have cleaned up and ended while its records were read.
    if !found.is_empty() {
        let now = list_files(examination, context).await;
        found.retain(|file| now.contains(&(file.host.clone(), file.path.clone())));
    }
    found
}

pub(super) const fn has_ended(run: &RunSummary) -> bool {
    run.unlocked_by.is_some()
        || matches!(run.end, Some(RunEnd::Done { .. } | RunEnd::RolledBack { .. }))
}

/// For a run that isn't in the cluster's history, such as a rehearsal.
async fn writer_by_journal(
    run: &str,
    history: &History,
    examination: &Examination,
    context: &Context,
) -> Writer {
    let Examination { view, world, .. } = examination;
    let cluster = view.specs.values().next().map_or("", |spec| &spec.cluster);
    let hosts: Vec<_> = history.hosts.keys().cloned().collect();
    let survey = Survey::take(world, hosts, cluster, run).await;
    if survey.answers().any(|(_, kept)| kept.lock.is_some()) {
        return Writer::MayContinue;
    }
    let on_hosts = survey.newest_sound(None).and_then(|journal| summarize(&journal.records));
    let here = runs_dir(context).read(run).ok().and_then(|records| summarize(&records));
    match (on_hosts, here) {
        (None, Some(run)) if run.cluster != cluster => Writer::OfOtherCluster,
        (Some(run), _) | (None, Some(run)) if has_ended(&run) => Writer::Ended,
        (None, None) if survey.errors().next().is_none() => Writer::Unrecorded,
        _ => Writer::MayContinue,
    }
}

async fn list_files(examination: &Examination, context: &Context) -> BTreeSet<Place> {
    let Examination { view, world, .. } = examination;
    let mut probes = JoinSet::new();
    for (host, spec) in &view.specs {
        if !spec.platform().has_own_host() || view.facts(host).is_none() {
            continue;
        }
        let request = ProbeRequest {
            programs: vec![Program {
                script: include_str!("leftovers.sh").to_owned(),
                env: vec![("DATA".to_owned(), spec.data_dir.clone())],
            }],
            ..ProbeRequest::default()
        };
        let world = Arc::clone(world);
        let host = host.clone();
        probes.spawn(async move { (world.probe(&host, &request).await, host) });
    }

    let held = held_dir(context).read_dir().into_iter().flatten().flatten();
    let mut places: BTreeSet<Place> = held
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|ending| ending == "db"))
        .map(|path| (None, path.display().to_string()))
        .collect();
    for (facts, host) in probes.join_all().await {
        let end = facts.ok().and_then(|mut facts| facts.programs.pop());
        let Some((_, ProgramEnd::Succeeded { output })) = end else {
            if context.is_verbose() {
                context.warn(format!("`{host}` couldn't be searched for leftover snapshots"));
            }
            continue;
        };
        // Local members see each other's uploads.
        let is_of_other = |path: &&str| {
            let names = |host: &HostName| path.contains(&format!("-{host}/"));
            path.starts_with("/var/tmp/runbook-") && !names(&host) && view.specs.keys().any(names)
        };
        let output = String::from_utf8_lossy(&output);
        let paths = output.split_terminator('\0').filter(|path| !is_of_other(path));
        places.extend(paths.map(|path| (Some(host.clone()), path.to_owned())));
    }
    places
}

/// The run ID in a path: a time, the runbook's name, and six hexadecimal digits.
fn run_in(path: &str) -> Option<String> {
    let words: Vec<_> = path.split(['-', '/', '.']).collect();
    let is_time = |word: &&str| jiff::civil::DateTime::strptime("%Y%m%dT%H%M%SZ", word).is_ok();
    let words = &words[words.iter().rposition(is_time)?..];
    let is_end = |word: &&str| word.len() == 6 && word.bytes().all(|b| b.is_ascii_hexdigit());
    let end = words.iter().skip(2).position(is_end)? + 2;
    Some(words[..=end].join("-"))
}

#[cfg(test)]
mod tests {
    use super::run_in;

    #[test]
    fn only_a_path_with_a_run_id_is_ours() {
        let run = "20270103T030000Z-recover-majority-00a1b2";
        for path in [
            format!("/var/tmp/runbook-{run}-db-c0ffee.example/snapshot.db"),
            format!("/var/lib/etcd.trial-{run}"),
            format!("/state/held/{run}.db"),
        ] {
            assert_eq!(run_in(&path).as_deref(), Some(run));
        }
        assert_eq!(run_in("/var/tmp/runbook-notes/snapshot.db"), None);
    }
}
