//! `put-key`.

use std::collections::BTreeMap;

use runbook_model::action::FileContent;
use runbook_model::key_restore::{
    KeyFacts, KeyPut, KeyQuery, KeyRestore, KeyWrite, KeysProblem, PlannedKey, StoredKey,
    WrittenKeys, check_room, record_size,
};
use runbook_model::keys::KeyName;
use runbook_model::plan::Change;
use runbook_model::secret::SecretFile;
use runbook_model::units;

use super::{VerbCall, VerbContext, Work, cluster, keys, refuse, unchanged};
use crate::error::{PlanErrorKind, PlanResult};
use crate::request::FileDigest;
use crate::value::Value;
use crate::{key_values, template};

/// Bytes of a key and its value, with a margin to etcd's default limit of 1.5 MiB.
const SIZE_LIMIT: usize = 1 << 20;

/// Where API servers keep their objects, unless they are told otherwise.
const KUBERNETES_PREFIX: &[u8] = b"/registry/";

pub(crate) fn query(call: &VerbCall<'_>) -> PlanResult<KeyQuery> {
    key_values::name(&call.required_text("key")?).map(KeyQuery::exact)
}

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let query = query(&context.call)?;
    let key = &query.prefix;
    check_is_unwritten(context, key)?;
    let found = match context.observed.keys.get(&query) {
        _ if key.0.starts_with(KUBERNETES_PREFIX) => {
            return keys::without_keys(context, &query, &KeysProblem::Kubernetes(key.clone()));
        }
        Some(Ok(keys)) => keys.live.get(key),
        Some(Err(problem)) => return keys::without_keys(context, &query, problem),
        None => {
            return refuse(
                "the key depends on what the plan reads from a host",
                "take it from a parameter, a loop, or a field of `host`",
            );
        }
    };
    let private = private_source(context)?;
    let put = KeyPut {
        value: value(context, private.is_some())?,
        if_absent: context.call.arguments.contains_key("if"),
    };
    let change = change(key, found, &put)?;
    let write = PlannedKey {
        key: key.clone(),
        write: found.map_or(KeyWrite::Create, |_| KeyWrite::Overwrite),
        found: found.map_or(0, |found| found.mod_revision),
    };
    let size = record_size(key, put.text().unwrap_or_default().len() as u64);
    let writes = !matches!(change, Change::None { .. });
    let restore = KeyRestore {
        sha256: private.as_ref().map(|(_, digest)| digest.sha256.clone()),
        source: private.map(|(path, _)| path).unwrap_or_default(),
        revision: 0,
        backup: context.call.known_text("backup")?.unwrap_or_default(),
        cluster_id: cluster::cluster_id(context),
        through: cluster::members_to_call(context, &[]),
        keys: writes.then_some(write).into_iter().collect(),
        put: Some(put),
        written: WrittenKeys::default(),
    };
    let mut work = Work::from(vec![keys::draft(format!("put the key `{key}`"), &restore, change)]);
    if writes {
        check_room(context.observed, size).or_else(|no_room| refuse(no_room.why, no_room.help))?;
        if !restore.backup.is_empty() {
            keys::check_backup(context, &restore)?;
        } else if found.is_some() {
            work.notes.push("an undo takes a key's old value from the history, so it fails after a compaction; `put-key ... backup FILE` avoids that".to_owned());
        }
    }
    Ok(work)
}

/// The key was read before the run.
fn check_is_unwritten(context: &VerbContext<'_>, key: &KeyName) -> PlanResult<()> {
    if context.is_new_cluster() {
        return refuse(
            "an earlier step creates the cluster or replaces its data, so the plan can't read the key",
            "put it in another run",
        );
    }
    let mut written = context.view.key_writes.iter().flat_map(|write| &write.keys);
    if written.any(|planned| planned.key == *key) {
        return refuse(
            format!("an earlier line or host writes `{key}`, and a run can only write a key once"),
            "choose one member, as in `on best(members)`, and keep one line for the key",
        );
    }
    Ok(())
}

/// The file after `from`, unless all users may read it. A plan then only has its path and its digest.
fn private_source(context: &VerbContext<'_>) -> PlanResult<Option<(String, FileDigest)>> {
    let files = context.call.run.files;
    let Some(path) = context.call.known_text("source")?.filter(|path| !files.is_public(path))
    else {
        return Ok(None);
    };
    match files.digest(&path) {
        Ok(digest) => Ok(Some((path, digest))),
        Err(detail) => Err(PlanErrorKind::LocalFile { path, detail }.into()),
    }
}

fn value(context: &VerbContext<'_>, is_private: bool) -> PlanResult<FileContent> {
    let call = &context.call;
    if let Some(name) = call.known_text("template")? {
        return template::file_content(&context.template_host(), call.run.checked, &name);
    }
    if let Some(path) = call.known_text("source")? {
        let text = call.run.files.required_text(&path);
        let text = text.map_err(|detail| PlanErrorKind::LocalFile { path, detail })?;
        return Ok(if is_private { FileContent::from_private_file(text) } else { text.into() });
    }
    let Some(Value::Secret(secret)) = call.arguments.get("value") else {
        return call.required_text("value").map(FileContent::from);
    };
    let mut file = SecretFile {
        template: "{{ value }}".to_owned(),
        values: serde_json::Map::new(),
        secrets: BTreeMap::from([("value".to_owned(), secret.describe(call.run.cluster))]),
        text: None,
    };
    let secrets = BTreeMap::from([("value".to_owned(), secret.clone())]);
    file.text = Some(template::render_secret(&secret.name, &file, call.host.as_str(), &secrets)?);
    Ok(FileContent::Secret(Box::new(file)))
}

/// The old value is never shown: nothing says whether it's a secret.
fn change(key: &KeyName, found: Option<&KeyFacts>, put: &KeyPut) -> PlanResult<Change> {
    let text = put.text().unwrap_or_default();
    let wanted = KeyFacts::from(&StoredKey { value: text.into(), ..StoredKey::default() });
    match found {
        Some(_) if put.if_absent => return Ok(unchanged("it exists")),
        Some(found) if found.has_lease => {
            return refuse(
                format!("`{key}` has a lease, and would never expire after a put"),
                "leave it to its owner, or delete it first with `delete-keys ... leases delete`, in another run",
            );
        }
        Some(found) if found.sha256 == wanted.sha256 => return Ok(unchanged("the same value")),
        _ if key.0.len() + text.len() > SIZE_LIMIT => {
            return refuse(
                format!(
                    "the value has {}, but a key with its value can have at most 1 MiB",
                    units::bytes(wanted.size)
                ),
                "split it into several keys",
            );
        }
        _ => {}
    }
    let before = found.map_or_else(|| "absent".to_owned(), |found| units::bytes(found.size));
    Ok(match put.value.text() {
        Some(text) => Change::Changes {
            summary: format!("{before} -> {}", units::bytes(wanted.size)),
            diff: Some(text.lines().flat_map(|line| ["+ ", line, "\n"]).collect()),
            unstored_diff: None,
        },
        None if found.is_some() => super::changes("new secret value"),
        None => super::changes("absent -> secret value"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decides_by_value_and_lease() {
        let decide = |found: Option<(&str, bool)>, text: &str, if_absent| {
            let found = found.map(|(value, has_lease)| {
                KeyFacts::from(&StoredKey {
                    value: value.into(),
                    has_lease,
                    ..StoredKey::default()
                })
            });
            change(
                &KeyName(b"/k".into()),
                found.as_ref(),
                &KeyPut { value: text.into(), if_absent },
            )
            .ok()
        };
        let writes = |summary: &str| {
            Some(Change::Changes {
                summary: summary.to_owned(),
                diff: Some("+ new\n".to_owned()),
                unstored_diff: None,
            })
        };
        assert_eq!(decide(None, "new", true), writes("absent -> 3 B"));
        assert_eq!(decide(Some(("older", false)), "new", false), writes("5 B -> 3 B"));
        assert_eq!(decide(Some(("new", false)), "new", false), Some(unchanged("the same value")));
        assert_eq!(decide(Some(("older", true)), "new", true), Some(unchanged("it exists")));
        assert_eq!(decide(Some(("new", true)), "new", false), None);
        assert_eq!(decide(None, &"x".repeat(SIZE_LIMIT), false), None);
    }
}
