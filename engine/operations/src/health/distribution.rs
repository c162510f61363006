//! Advice for k3s, RKE2 and k0s. A snapshot is only advised after it was verified: their restore moves
//! the old data away first.

use runbook_diagnosis::distribution::{Procedure, Recovery, SnapshotPlace, server};
use runbook_diagnosis::pass_snapshot;
use runbook_model::advice::NextSteps;
use runbook_model::advice::command::{BACKUPS, REPAIR};
use runbook_model::data::{DataCopy, Source};
use runbook_model::host::HostName;
use runbook_model::installation::Distribution;
use runbook_model::snapshot_name::SnapshotName;
use runbook_model::view::View;
use runbook_report::status::Advice;
use runbook_run::world::Observe as _;

use super::advice::first_problem;
use super::examination::Examination;
use crate::cluster::host_snapshots::fetch_for_cluster;
use crate::context::Context;

/// k3s and RKE2 keep their CAs under this prefix, in a key that is named after the token.
const BOOTSTRAP: &str = "/bootstrap/";
/// Where a snapshot from elsewhere is put on a server.
const COPY: &str = "/root/etcd-snapshot";
/// Some versions of k3s fail on the absolute path of a zip file (k3s-io/k3s#14526), so those are
/// unpacked first, too.
const PACKED: [&str; 8] = [".age", ".bz2", ".gz", ".tar", ".tgz", ".xz", ".zip", ".zst"];

const FOLLOW: &str = "run these commands as root, in this order, and stop if one fails; then run the same command again";
const NO_SOURCE: &str = "no server has intact data, and no usable snapshot was found";

/// None if the distribution's commands wouldn't help.
pub(super) fn advise(
    recovery: Recovery<'_>,
    examination: &Examination,
    context: &Context,
) -> Option<Advice> {
    let view = &examination.view;
    let mut rejected = Vec::new();
    let procedure = match recovery {
        Recovery::Nothing => return None,
        Recovery::Task(task) => return Some(with_task(task, None)),
        Recovery::Start(hosts) => Some(Procedure::start(&hosts, view)),
        Recovery::Rejoin { hosts, through } => Procedure::rejoin(&hosts, through, view),
        Recovery::Rebuild(sources) => sources.iter().find_map(|source| {
            rebuild_from(source, examination, context).unwrap_or_else(|why| {
                rejected.push(format!("{} can't be used: {why}", source.source));
                None
            })
        }),
    };
    Some(match procedure {
        Some(mut procedure) => {
            procedure.warnings.append(&mut rejected);
            with_task(FOLLOW.to_owned(), Some(procedure))
        }
        None => with_task(
            rejected
                .into_iter()
                .next()
                .unwrap_or_else(|| format!("{NO_SOURCE}: {}", pass_snapshot())),
            None,
        ),
    })
}

fn with_task(task: String, procedure: Option<Procedure>) -> Advice {
    Advice { steps: NextSteps::task(&task), task: Some(task), procedure, ..Advice::default() }
}

fn rebuild_from(
    source: &DataCopy<'_>,
    examination: &Examination,
    context: &Context,
) -> Result<Option<Procedure>, String> {
    let view = &examination.view;
    let name = match source.source {
        Source::File(host, path) => SnapshotName::from(format!("{host}:{path}")),
        Source::Backup(backup) => SnapshotName::from(backup.path.as_str()),
        _ => return Ok(Procedure::reset(source, view)),
    };
    let tokens = verify(&name, examination, context)?;
    let host = choose_server(&name, &tokens, view)?;
    let is_k0s = server(host, view).is_some_and(|server| server.distribution == Distribution::K0s);
    let checks = match (is_k0s, tokens.is_empty()) {
        (true, _) => "Its checksum is right.".to_owned(),
        (false, true) => format!(
            "Its checksum is right, but the token couldn't be checked: it has no key under {BOOTSTRAP}, so it may not be this cluster's."
        ),
        (false, false) => format!("Its checksum is right, and the token on {host} matches it."),
    };
    let place = match source.source {
        Source::Backup(backup) if !backup.is_named => {
            let get = BACKUPS
                .on(examination.named_cluster().flags(context))
                .operand("get")
                .operand(&backup.id)
                .option("-o", "FILE");
            SnapshotPlace {
                host,
                path: COPY.to_owned(),
                transfer: Some(format!(
                    "on the control node, run `{get}`, and copy FILE to {COPY} on this host"
                )),
            }
        }
        _ => place_of(&name, host, is_k0s),
    };
    Ok(Procedure::restore(source, &checks, place, view))
}

/// Returns the digests of the tokens that the snapshot works with.
fn verify(
    name: &SnapshotName,
    examination: &Examination,
    context: &Context,
) -> Result<Vec<String>, String> {
    let world = &examination.world;
    fetch_for_cluster(name, world.backup_keys(), &examination.cluster, context)
        .map_err(first_problem)?;
    let read = async {
        Ok((world.snapshot(name, None).await, world.snapshot_key_names(name, BOOTSTRAP).await))
    };
    let (facts, tokens) = context.block_on(read).map_err(first_problem)?;
    if !facts.refused.is_empty() {
        return Err(facts.refused.join("; "));
    }
    if !facts.has_hash {
        return Err(
            "it has no checksum; copy it to the control node, and make a snapshot of it with `runbook snapshot salvage PATH -o FILE`".to_owned(),
        );
    }
    tokens.ok_or_else(|| "its keys can't be read".to_owned())
}

/// A server with the right token, preferably the one that has the file.
fn choose_server<'v>(
    name: &SnapshotName,
    tokens: &[String],
    view: &'v View,
) -> Result<&'v HostName, String> {
    let fits = |host: &&HostName| {
        server(host, view).is_some_and(|server| {
            tokens.is_empty()
                || server.token_digest.as_ref().is_some_and(|own| tokens.contains(own))
        })
    };
    let lacks_file =
        |host: &&HostName| name.on_host().is_none_or(|file| file.host != host.as_str());
    view.specs.keys().filter(fits).min_by_key(lacks_file).ok_or_else(|| {
        format!("no server has the token that it was taken with. Set `token` in one server's configuration to the old content of `server/token`, and run {REPAIR} again; with `backup_secrets`, {backups} writes that token", backups = BACKUPS.with("get"))
    })
}

fn place_of<'a>(name: &SnapshotName, host: &'a HostName, is_k0s: bool) -> SnapshotPlace<'a> {
    let is_own_archive = is_k0s && name.ends_with(".tar.gz") && name.contains("k0s_backup");
    let is_packed =
        PACKED.iter().any(|ending| name.ends_with(ending) || name.contains(&format!("{ending}/")));
    let (path, transfer) = match name.on_host() {
        _ if is_packed && !is_own_archive => (COPY.to_owned(), Some("unpack the snapshot in")),
        Some(file) if file.host == host.as_str() => (file.path.clone(), None),
        _ if is_own_archive => (format!("{COPY}.tar.gz"), Some("copy")),
        _ => (COPY.to_owned(), Some("copy")),
    };
    SnapshotPlace {
        host,
        transfer: transfer.map(|verb| format!("{verb} {name} to {path} on this host")),
        path,
    }
}
