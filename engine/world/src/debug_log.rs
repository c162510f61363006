//! What the debug log says about hosts and members.
//!
//! The text of scripts and answers has files, variables and blocks of the database, which no mask could
//! clean. So the log gets only the fields that are listed here, and those pass the journal's mask.

use std::collections::BTreeSet;
use std::time::Instant;

use runbook_etcd::Settings;
use runbook_etcd::redaction::{MASK, is_public};
use runbook_host::Frame;
use runbook_model::action::{Action, Outcome};
use runbook_model::cluster::MemberProbe;
use runbook_model::facts::{HostError, HostFacts};
use runbook_model::host::HostName;
use runbook_model::secret::KnownSecrets;
use runbook_model::stored::{StoredData, StoredDatabase};
use runbook_model::view::View;
use runbook_run::world::Order;
use serde_json::{Map, Value as Json, json};
use tracing::{Level, debug, enabled};

use crate::real::RealWorld;

/// A script is known by the functions that it defines: it has only those that it calls.
pub(crate) fn script(host: &HostName, text: &str) {
    if !enabled!(Level::DEBUG) {
        return;
    }
    let is_name = |name: &&str| name.chars().all(|c| c.is_ascii_lowercase() || c == '_');
    let definitions = text.lines().filter_map(|line| line.split_once("() {"));
    let functions: Vec<_> = definitions.map(|(name, _)| name).filter(is_name).collect();
    debug!(%host, bytes = text.len(), functions = functions.join(" "), "script");
}

/// For the scripts whose answers have no entry of their own.
pub(crate) fn frames(host: &HostName, began: Instant, frames: &[Frame]) {
    if !enabled!(Level::DEBUG) {
        return;
    }
    let sizes: Vec<_> = frames.iter().map(|frame| (frame.tag(), frame.payload.len())).collect();
    debug!(%host, ms = began.elapsed().as_millis(), frames = ?sizes, "answer");
}

impl RealWorld {
    /// Adds an entry to the debug log. `details` only runs if the log is on.
    pub fn log(&self, what: &str, began: Instant, details: impl FnOnce() -> Json) {
        if !enabled!(Level::DEBUG) {
            return;
        }
        let ms = began.elapsed().as_millis();
        let mut details = details();
        write_ids_in_hex(&mut details);
        mask(&mut details, &self.mask().0);
        debug!(ms, %details, "{what}");
    }

    /// Adds what was read from the members' databases and WALs.
    pub fn log_disks(&self, view: &View) {
        for (host, stored) in &view.stored {
            self.log("disk", Instant::now(), || disk(host, stored));
        }
    }
}

/// As etcd and every screen write them, so that a reader can search for an ID.
fn write_ids_in_hex(value: &mut Json) {
    match value {
        Json::Array(items) => items.iter_mut().for_each(write_ids_in_hex),
        Json::Object(fields) => {
            for (name, field) in fields {
                let is_id = matches!(name.as_str(), "id" | "cluster_id" | "member_id" | "leader");
                match field.as_u64() {
                    Some(id) if is_id => *field = json!(format!("{id:x}")),
                    _ => write_ids_in_hex(field),
                }
            }
        }
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => {}
    }
}

/// JSON escapes some characters, after which a secret couldn't be found.
fn mask(value: &mut Json, secrets: &KnownSecrets) {
    match value {
        Json::String(text) => {
            *text = runbook_text::url::mask_passwords(&secrets.mask(std::mem::take(text)))
        }
        Json::Array(items) => items.iter_mut().for_each(|item| mask(item, secrets)),
        Json::Object(fields) => {
            for (name, mut field) in std::mem::take(fields) {
                mask(&mut field, secrets);
                fields.insert(secrets.mask(name), field);
            }
        }
        Json::Null | Json::Bool(_) | Json::Number(_) => {}
    }
}

pub(crate) fn member(host: &HostName, probe: &MemberProbe) -> Json {
    json!({"host": host, "answer": probe})
}

pub(crate) fn host_facts(host: &HostName, answer: &Result<HostFacts, HostError>) -> Json {
    let facts = match answer {
        Ok(facts) => facts,
        Err(error) => return json!({"host": host, "error": error.to_string()}),
    };

    let files = by_name(&facts.files, |file| {
        let mode = format!("{:o}", file.mode);
        json!({"kind": file.kind, "mode": mode, "owner": file.owner, "size": file.size})
    });
    let data_dirs = by_name(
        &facts.data_dirs,
        |dir| json!({"exists": dir.exists, "has_member": dir.has_member, "bytes": dir.bytes, "owner": dir.owner}),
    );
    let services = by_name(&facts.services, |service| {
        let next_start = service.next_start.as_ref().map(|next| {
            json!({"user": next.user, "files": next.files, "settings": public(&next.settings)})
        });
        json!({
            "exists": service.exists,
            "enabled": service.enabled,
            "active": service.active,
            "restarts": service.restarts,
            "problem": service.problem,
            "next_start": next_start,
        })
    });
    let processes = facts.etcd_processes.iter().map(|etcd| {
        json!({"pid": etcd.pid, "launcher": etcd.launcher, "settings": public(&etcd.settings)})
    });
    let pod = facts.pod.as_ref().map(|pod| {
        json!({
            "phase": pod.phase,
            "state": pod.state,
            "is_ready": pod.is_ready,
            "restarts": pod.restarts,
            "last_exit": pod.last_exit,
            "held_by": pod.held_by,
            "image": pod.image,
        })
    });

    // The probe has masked the host's variables in these lines.
    let mut log = facts.log.clone();
    log.notable = last_of_each(log.notable, |line| line);
    log.lines = last_of_each(log.lines, |line| &line.text);

    let mut all = json!({
        "host": host,
        "os": facts.os,
        "user": facts.user,
        "clock_offset_ms": facts.clock_offset_ms,
        "addresses": facts.addresses,
        "tools": facts.tools,
        "services": services,
        "etcd_processes": processes.collect::<Vec<_>>(),
        "pod": pod,
        "container_obstacle": facts.container_obstacle,
        "ports": facts.ports,
        "endpoints": facts.endpoints,
        "data_dirs": data_dirs,
        "disks": facts.disks,
        "files": files,
        "unreadable": facts.unreadable,
        "lock": facts.lock,
        "log": log,
    });

    // Each probe asks only for some facts, and an empty list would look like an answer.
    if let Json::Object(fields) = &mut all {
        fields.retain(|_, field| ![json!(null), json!([]), json!({})].contains(field));
    }
    all
}

/// Keeps only the last of the lines that differ in nothing but their numbers, such as their time.
fn last_of_each<T>(mut lines: Vec<T>, text: impl Fn(&T) -> &String) -> Vec<T> {
    let mut seen = BTreeSet::new();
    lines.reverse();
    lines.retain(|line| seen.insert(text(line).replace(|c: char| c.is_ascii_digit(), "")));
    lines.reverse();
    lines
}

fn disk(host: &HostName, stored: &Result<StoredData, String>) -> Json {
    let stored = match stored {
        Ok(stored) => stored,
        Err(error) => return json!({"host": host, "error": error}),
    };

    let describe = |database: &StoredDatabase| {
        json!({
            "revision": database.revision,
            "applied_index": database.applied_index,
            "size": database.size,
            "keys": database.keys,
            "alarms": database.alarms,
        })
    };
    let database = match &stored.database {
        Some(Ok(database)) => describe(database),
        Some(Err(damage)) => json!({"damage": damage}),
        None => Json::Null,
    };
    let wal = stored.log.as_ref().map(|log| {
        json!({
            "cluster_id": log.cluster_id,
            "member_id": log.member_id,
            "last_index": log.last_index,
            "last_term": log.last_term,
            "commit_index": log.commit_index,
            "damage": log.damage,
            "has_unclean_end": log.has_unclean_end,
        })
    });

    json!({
        "host": host,
        "database": database,
        "wal": wal,
        "members": stored.members,
        "is_partial": stored.is_partial,
    })
}

fn by_name<'a, T: 'a>(
    all: impl IntoIterator<Item = (&'a String, &'a T)>,
    describe: impl Fn(&T) -> Json,
) -> Map<String, Json> {
    all.into_iter().map(|(name, item)| (name.clone(), describe(item))).collect()
}

fn public(settings: &Settings) -> Map<String, Json> {
    let mut all = Map::new();
    for (flag, setting) in settings.iter() {
        let value = if is_public(flag, &setting.value) { setting.value.as_str() } else { MASK };
        all.insert(flag.to_owned(), json!(value));
    }
    all
}

/// The plan has the actions' arguments, and the journal has what a failed command has printed.
pub(crate) fn order(
    host: &HostName,
    order: &Order,
    answer: &Result<Vec<Outcome>, HostError>,
) -> Json {
    let kind = |action: &Action| json!(action)["action"].take();
    let result = match answer {
        Ok(outcomes) => outcomes.iter().map(outcome).collect(),
        Err(error) => json!({"error": error.to_string()}),
    };
    json!({
        "host": host,
        "run": order.run,
        "step": order.step,
        "undo": order.undo,
        "actions": order.actions.iter().map(kind).collect::<Vec<_>>(),
        "result": result,
    })
}

fn outcome(outcome: &Outcome) -> Json {
    match outcome {
        Outcome::Done { changed: true } => json!("changed"),
        Outcome::Done { changed: false } => json!("unchanged"),
        Outcome::Failed { reason, .. } => json!({"failed": reason}),
        Outcome::Unknown { reason } => json!({"unknown": reason}),
        Outcome::NotStarted => json!("not started"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_the_last_of_repeated_lines() {
        let lines = ["10:01 mismatch", "10:02 slow", "10:03 mismatch"].map(str::to_owned);
        let kept = last_of_each(lines.to_vec(), |line| line);
        assert_eq!(kept, ["10:02 slow", "10:03 mismatch"]);
    }

    #[test]
    fn masks_a_secret_that_json_would_escape() {
        let secret = r#"pa"ss\word"#;
        let mut details = json!({"log": [format!("bad login {secret}")], secret: 1});

        mask(&mut details, &KnownSecrets::new(vec![secret.to_owned()]));

        assert_eq!(details, json!({"log": ["bad login ********"], "********": 1}));
    }
}
