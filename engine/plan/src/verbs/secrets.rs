//! `restore-secrets`, and the secrets that `save-snapshot` adds to a backup.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_model::action::Action;
use runbook_model::facts::{EtcdServers, FileKind, ProbeRequest};
use runbook_model::host::HostName;
use runbook_model::installation::Runtime;
use runbook_model::installation::api_server_link;
use runbook_model::key_coverage::{BackupMaker, Inclusion, PlannedKeys, SecretsKey};
use runbook_model::kubernetes_keys::{KEYS_DIR, has_more_than_etcd_ca, key_files, path_on_host};
use runbook_model::snapshot::{
    ENCRYPTION_FILE, HostSecrets, SavedSecrets, SecretKinds, SecretSources,
};
use runbook_model::view::{Needs, SnapshotFacts, View};
use runbook_pki::layout::Layout;

use super::certificates::{backup_dir, continuity, reinstate};
use super::file::{PlannedUpload, upload_file};
use super::{ActionDraft, VerbContext, Work, changes, digest_only, refuse, with_content};
use crate::error::PlanResult;
use crate::{host_files, paths};

/// The requested secrets that a backup won't have.
#[derive(Default)]
pub(super) struct MissingSecrets {
    pub certain: Vec<String>,
    /// A member that doesn't respond may not have any.
    pub possible: Vec<String>,
}

/// None unless the inventory asks for secrets.
pub(super) fn sources(context: &VerbContext<'_>) -> Option<(SecretSources, MissingSecrets)> {
    let files = context.call.run.files;
    let kinds = files.saved_secrets().included();
    let required = files.saved_secrets().required();
    if !kinds.any() {
        return None;
    }

    let view = context.observed;
    let mut sources = SecretSources {
        without_pki_dir: !kinds.cluster,
        optional: SecretKinds {
            cluster: kinds.cluster && !required.cluster,
            kubernetes_keys: kinds.kubernetes_keys && !required.kubernetes_keys,
        },
        ..SecretSources::default()
    };
    let mut keys = BTreeMap::new();
    let mut unreachable = Vec::new();
    for host in view.hosts.keys() {
        let Some(facts) = view.facts(host) else {
            unreachable.push(host);
            continue;
        };
        let found = files
            .mounted_secrets()
            .unwrap_or_else(|| HostSecrets::locate(kinds, view.specs.get(host), facts));
        if let Some(path) = found.encryption_config {
            sources.encryption_configs.insert(host.clone(), path);
        }
        if !found.kubernetes_keys.is_empty() {
            keys.insert(host.clone(), found.kubernetes_keys);
        }
    }

    let mut missing = MissingSecrets::default();
    if kinds.cluster {
        let token = |host: &HostName| Some((host.clone(), view.installation(host)?.token_file()?));
        sources.tokens = context.step_hosts.iter().filter_map(token).collect();
    }
    if sources.encryption_configs.is_empty() {
        for host in unreachable {
            match (view.specs.contains_key(host), required.cluster) {
                (false, true) => missing.certain.push(format!("`{host}` doesn't respond, so the backup lacks the encryption configuration of its API server")),
                // Most members have no API server, and the snapshot shows if it needs a key.
                (true, false) => {}
                (true, true) | (false, false) => missing.possible.push(format!("`{host}` doesn't respond: if it has an API server, the backup lacks its encryption configuration")),
            }
        }
    }

    let has_kubernetes = keys.values().any(has_more_than_etcd_ca);
    if required.kubernetes_keys && !has_kubernetes {
        missing.certain.push("no API server was found, so the backup lacks Kubernetes' own CAs and its service account key: list the API servers' hosts in the group `apiserver`".to_owned());
    }
    if required.kubernetes_keys || has_kubernetes {
        let is_static_pod = |host| {
            let found = view.installation_on_host(host);
            found.is_some_and(|found| matches!(found.runtime, Runtime::StaticPod(_)))
        };
        sources.has_external_etcd = !files.is_node_job() && !view.specs.keys().any(is_static_pod);
        sources.kubernetes_keys = Some(keys);
    }
    Some((sources, missing))
}

/// What the API servers' flags show that a backup with these `sources` will lack.
pub(super) fn planned_keys(
    context: &VerbContext<'_>,
    sources: Option<&SecretSources>,
    is_for_store: bool,
) -> PlannedKeys {
    let files = context.call.run.files;
    let mut planned = PlannedKeys::default();
    if let Some(mounted) = files.mounted_secrets() {
        planned.coverage = mounted.coverage;
    }
    let settings = files.saved_secrets();
    let maker = BackupMaker::new(is_for_store, files.is_node_job());
    let view = context.observed;
    let hosts = || {
        let names = view.hosts.keys();
        names.filter_map(|host| Some((host, view.facts(host)?)))
    };

    let has_api_server =
        files.is_node_job() || hosts().any(|(_, facts)| facts.installed_api_server().is_some());
    let saved = sources.and_then(|sources| sources.kubernetes_keys.as_ref());
    if has_api_server && !saved.is_some_and(|keys| keys.values().any(has_more_than_etcd_ca)) {
        planned.coverage.without_kubernetes_keys = Some(settings.kubernetes_keys.omission(maker));
    }

    if sources.is_none() && settings.secrets_key() != Inclusion::Declined {
        let configs = hosts()
            .filter_map(|(host, facts)| Some((host.clone(), facts.encryption_config()?.clone())));
        planned.unsaved_configs = configs.collect();
    }
    if !planned.unsaved_configs.is_empty() {
        planned.coverage.secrets_key = SecretsKey::Missing(settings.secrets_key().omission(maker));
    }
    planned
}

/// The plan's warnings about those keys. A safety backup only mentions the faults.
pub(super) fn gap_notes(planned: &PlannedKeys, is_routine: bool) -> Vec<String> {
    // Only the run reads the configuration.
    let condition =
        if planned.unsaved_configs.is_empty() { "" } else { "unless a KMS has the key, " };
    let notes = planned.coverage.gaps().into_iter().filter_map(|gap| {
        let text = gap.describe("the backup");
        match (gap.is_fault, is_routine) {
            (true, true) => {
                Some(format!("{condition}the run saves the backup, and then fails: {text}"))
            }
            (true, false) => Some(format!("{condition}{text}")),
            (false, true) => Some(text),
            (false, false) => None,
        }
    });
    notes.collect()
}

/// Whether a name among a backup's secrets is a file of the cluster's own `pki_dir`.
pub(crate) fn is_of_etcd(name: &str) -> bool {
    name != ENCRYPTION_FILE && path_on_host(name).is_none()
}

/// What a backup with these secrets includes, for its line in the plan.
pub(super) fn describe(context: &VerbContext<'_>, sources: &SecretSources) -> String {
    let has_pki = context.call.member.is_some_and(|spec| {
        let dir = &spec.control_pki_dir;
        context.call.run.files.exists(dir)
            || context.view.created_files.iter().any(|file| file.starts_with(dir))
    });
    let of_hosts = || sources.kubernetes_keys.iter().flat_map(BTreeMap::values);
    let keys = if of_hosts().any(has_more_than_etcd_ca) { "Kubernetes' keys" } else { "etcd's CA" };
    let parts = [
        ("`pki_dir`", has_pki && !sources.without_pki_dir),
        (keys, of_hosts().next().is_some()),
        ("the API server's encryption configuration", !sources.encryption_configs.is_empty()),
        ("the server's token", !sources.tokens.is_empty()),
    ];
    let parts: Vec<_> =
        parts.iter().filter(|(_, is_there)| *is_there).map(|(name, _)| *name).collect();
    if parts.is_empty() && !context.call.run.files.saved_secrets().required().any() {
        String::new()
    } else if parts.is_empty() {
        ", but there is no secret to save".to_owned()
    } else {
        format!(", with {}", parts.join(" and "))
    }
}

pub(crate) fn saved(found: &SnapshotFacts) -> Option<&SavedSecrets> {
    found.source.as_ref()?.secrets.as_ref()?.as_ref().ok()
}

/// The hosts' files to compare with a backup's secrets. Only an API server's flags say where they are.
pub(crate) fn needs_after(view: &View) -> Needs {
    let mut all = view.snapshots.values().filter_map(saved);
    let has_config = all.any(|secrets| secrets.files.contains_key(ENCRYPTION_FILE));
    let needs_keys = view.snapshots.values().any(|found| !found.secrets_keys.is_empty());
    let keys = view.snapshots.values().flat_map(SnapshotFacts::kubernetes_keys);
    let keys: Vec<_> = keys.map(|(path, _)| path).collect();

    let requests = view.hosts.keys().filter_map(|host| {
        let facts = view.facts(host)?;
        let mut request = ProbeRequest::default();
        if (has_config || needs_keys)
            && let Some(path) = facts.encryption_config()
        {
            request.dirs.push(paths::parent(path).to_owned());
            // Only its text shows whether it still has the snapshot's keys. No plan shows or stores it.
            request.files.push(with_content(path.clone()));
        }
        let used = key_files(view.specs.get(host), facts);
        for path in keys.iter().filter(|path| used.values().any(|own| own == *path)) {
            request.dirs.push(paths::parent(path).to_owned());
            if request.files.iter().all(|known| known.path != *path) {
                request.files.push(digest_only((*path).to_owned()));
            }
        }
        (!request.files.is_empty()).then(|| (host.clone(), request))
    });
    Needs { hosts: requests.collect(), ..Needs::default() }
}

/// The files on this machine are listed under the step's first host.
pub(super) fn restore(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let source = call.required_text("from")?;
    let (Some(found), Some(first)) =
        (context.view.snapshots.get(&source), call.run.members.first())
    else {
        return refuse(
            format!("`{source}` wasn't read as a backup of a cluster"),
            "add `require snapshot-fits(members, snapshot)` above the first step",
        );
    };
    let Some((origin, secrets)) = found.source.as_ref().zip(saved(found)) else {
        return Ok(Work::skipped("the snapshot brings no secrets".to_owned()));
    };
    let dir = &first.control_pki_dir;
    let mut work = Work::default();
    if context.step_hosts.first() == Some(call.host) {
        let mut files = certificate_files(context, dir, secrets, &origin.cas);
        let config = secrets.files.get(ENCRYPTION_FILE).filter(|sha256| {
            let is_in_use = |host| installed_config(context.observed, host) == Some(*sha256);
            let mut apis = context
                .step_hosts
                .iter()
                .filter(|h| {
                    context.observed.facts(h).is_some_and(|f| f.encryption_config().is_some())
                })
                .peekable();
            let is_needed = apis.peek().is_none() || !apis.all(is_in_use);
            is_needed && stored(context, dir, ENCRYPTION_FILE).as_ref() != Some(*sha256)
        });
        files.extend(config.map(|_| ENCRYPTION_FILE.to_owned()));

        for (name, sha256) in &secrets.files {
            if path_on_host(name).is_some() && stored(context, dir, name).as_ref() != Some(sha256) {
                files.push(name.clone());
            }
        }
        work.actions.extend(write_here(context, source, dir, files));
    }
    // The host's API server may be that of another cluster.
    if context.facts.installed_api_server().is_some()
        && api_server_link(call.host, context.observed).is_none()
    {
        return Ok(work);
    }
    work.append(encryption_config(context, dir, secrets).unwrap_or_default());
    for (dest, name) in absent_keys(context, secrets) {
        let file = PlannedUpload {
            source: format!("{dir}/{name}"),
            dest: dest.clone(),
            digest: None,
            access: host_files::root_access(0o600),
            secret: true,
            may_replace: false,
        };
        work.append(upload_file(context, file));
    }
    Ok(work)
}

/// The backup's keys that the host's API server names, and can't start without. Each path comes with
/// its name in the backup. The encryption configuration has a rule of its own.
fn absent_keys<'a>(
    context: &'a VerbContext<'_>,
    secrets: &SavedSecrets,
) -> BTreeMap<&'a String, String> {
    let facts = context.facts;
    let server = facts.installed_api_server();
    let named = server.into_iter().flat_map(EtcdServers::named_keys);
    named
        .filter(|path| facts.encryption_config() != Some(*path))
        .filter(|path| facts.files.get(*path).is_some_and(|file| file.kind == FileKind::Absent))
        .map(|path| (path, format!("{KEYS_DIR}{path}")))
        .filter(|(_, name)| secrets.files.contains_key(name))
        .collect()
}

fn path_in(dir: &str, name: &str) -> String {
    Layout::new(dir).file(name).display().to_string()
}

/// The SHA-256 of a file in `pki_dir`.
fn stored(context: &VerbContext<'_>, dir: &str, name: &str) -> Option<String> {
    Some(context.call.run.files.digest(&path_in(dir, name)).ok()?.sha256)
}

/// The SHA-256 of the encryption configuration on a host.
pub(crate) fn installed_config<'a>(view: &'a View, host: &HostName) -> Option<&'a String> {
    let facts = view.facts(host)?;
    facts.files.get(facts.encryption_config()?)?.sha256.as_ref()
}

/// A CA that has replaced the backup's stays, unless the operator wants the old one back.
fn certificate_files(
    context: &VerbContext<'_>,
    dir: &str,
    secrets: &SavedSecrets,
    cas: &[String],
) -> Vec<String> {
    let names = secrets.files.keys().filter(|name| is_of_etcd(name));
    let exists = |name: &str| context.call.run.files.exists(&path_in(dir, name));
    let differs = |name: &str| stored(context, dir, name).as_ref() != secrets.files.get(name);
    let is_replaced = exists("ca.crt") && differs("ca.crt")
        || context
            .call
            .run
            .members
            .iter()
            .any(|member| continuity::trusts_none(context.observed, member, cas));
    // A certificate only works with its own key.
    let is_incomplete = |name: &String| {
        let stem = |name: &String| Path::new(name).with_extension("");
        names.clone().any(|other| stem(other) == stem(name) && !exists(other))
    };
    let wanted = names.clone().filter(|name| match is_replaced {
        true => context.call.is_true("replace"),
        false => is_incomplete(name),
    });
    wanted.filter(|name| differs(name)).cloned().collect()
}

fn write_here(
    context: &VerbContext<'_>,
    source: String,
    dir: &str,
    files: Vec<String>,
) -> Option<ActionDraft> {
    let paths = files.iter().map(|name| Layout::new(dir).file(name));
    let replaced = Vec::from_iter(
        paths.filter(|path| context.call.run.files.exists(&path.display().to_string())),
    );
    let before = if replaced.is_empty() { "absent" } else { "other files" };
    (!files.is_empty()).then(|| ActionDraft {
        summary: format!("write the backup's secrets to {dir} on the control node"),
        change: changes(format!("{before} -> {}", files.join(", "))),
        undo: reinstate(context, dir, &replaced),
        action: Action::RestoreSecrets {
            source: source.into(),
            dir: dir.to_owned(),
            aside: backup_dir(dir, context.call.run.id),
            files,
        },
    })
}

/// A different file may have the old keys and newer ones, so it is only replaced on request.
fn encryption_config(context: &VerbContext<'_>, dir: &str, secrets: &SavedSecrets) -> Option<Work> {
    let sha256 = secrets.files.get(ENCRYPTION_FILE)?;
    let dest = context.facts.encryption_config()?;
    let found = context.facts.files.get(dest)?;
    let is_absent = found.kind == FileKind::Absent;
    let is_replaced = context.call.run.replaces_files && found.sha256.as_ref() != Some(sha256);
    (is_absent || is_replaced).then(|| {
        let file = PlannedUpload {
            source: format!("{dir}/{ENCRYPTION_FILE}"),
            dest: dest.clone(),
            digest: None,
            access: if is_absent { host_files::root_access(0o600) } else { found.access() },
            secret: true,
            may_replace: false,
        };
        upload_file(context, file)
    })
}
