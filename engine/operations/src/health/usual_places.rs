//! Searches the hosts for snapshots, if no data and no backup is left.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use runbook_model::facts::ProbeRequest;
use runbook_model::program::{Program, ProgramEnd};
use runbook_model::units::time;
use runbook_report::status::FoundSnapshot;
use runbook_run::world::Observe as _;

use super::examination::Examination;
use crate::cluster::named_snapshot;
use crate::context::{Context, summary_of};
use crate::inputs::command_line::quoted;

/// Each file has to be fetched to learn its revision.
const MOST_READ: usize = 6;

/// Lists what the usual places hold. The snapshot that is most likely the right one comes first.
pub(super) async fn search(examination: &Examination, context: &Context) -> Vec<FoundSnapshot> {
    let (files, mut unsearched) = candidates(examination).await;
    let mut found = Vec::new();
    for (Reverse(modified_s), path) in files {
        let command = format!(
            "runbook repair{} -e {}",
            examination.flags(context),
            quoted(&format!("snapshot={path}"))
        );
        let (revision, text) = if found.len() >= MOST_READ {
            (None, "it wasn't read".to_owned())
        } else {
            match named_snapshot::read(
                &path,
                &examination.cluster,
                &examination.view,
                &examination.world,
                context,
            )
            .await
            {
                Ok(snapshot) => (
                    Some(snapshot.revision),
                    format!("revision {}", snapshot.revision),
                ),
                Err(failure) => (None, summary_of(&failure)),
            }
        };
        let description = format!("written {}; {text}", time(modified_s));
        found.push((
            revision,
            FoundSnapshot {
                path,
                description,
                repair_command: revision.map(|_| command),
            },
        ));
    }
    found.sort_by_key(|(revision, _)| Reverse(*revision));
    let mut found: Vec<_> = found.into_iter().map(|(_, snapshot)| snapshot).collect();
    found.append(&mut unsearched);
    found
}

/// Paths with their times, the newest first; and the hosts that couldn't be searched.
async fn candidates(
    examination: &Examination,
) -> (BTreeSet<(Reverse<i64>, String)>, Vec<FoundSnapshot>) {
    let (view, mut files, mut unsearched) = (&examination.view, BTreeSet::new(), Vec::new());
    for (host, spec) in view
        .specs
        .iter()
        .filter(|(host, _)| view.installation(host).is_some())
    {
        let request = ProbeRequest {
            programs: vec![Program {
                script: include_str!("usual_places.sh").to_owned(),
                env: vec![("DATA_DIR".to_owned(), spec.data_dir.clone())],
            }],
            ..ProbeRequest::default()
        };
        let answer = examination.world.probe(host, &request).await;
        let Ok(Some((_, ProgramEnd::Succeeded { output }))) =
            answer.map(|mut facts| facts.programs.pop())
        else {
            let description = "the search for snapshots failed".to_owned();
            unsearched.push(FoundSnapshot {
                path: format!("{host}:/"),
                description,
                repair_command: None,
            });
            continue;
        };
        files.extend(String::from_utf8_lossy(&output).lines().filter_map(|line| {
            let (time, path) = line.split_once(' ')?;
            Some((Reverse(time.parse().ok()?), format!("{host}:{path}")))
        }));
    }
    (files, unsearched)
}
