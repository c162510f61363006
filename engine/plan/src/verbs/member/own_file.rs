//! runbook's own environment file, which `configure member` writes from a template.

use runbook_etcd::redaction::is_public_variable;
use runbook_etcd::{
    Format, Settings, SettingsError, SettingsFile, environment_file, flag_of, spelling, variable_of,
};
use runbook_model::action::FileContent;
use runbook_model::facts::FileKind;
use runbook_model::guard;
use runbook_model::host::MemberSpec;
use runbook_model::installation::next_settings;
use runbook_model::plan::Change;
use runbook_model::version::Version;
use serde_json::Value as Json;

use super::configure::{QUOTA, has_no_data, member_version, new_cluster_token};
use super::{history, inherited, moves, overwrite, peers, settings};
use crate::error::{PlanErrorKind, PlanResult};
use crate::template::{self, CONFIG_TEMPLATE};
use crate::verbs::file::{may_replace, write_file};
use crate::verbs::{ActionDraft, VerbContext, Work, cluster, runtime};
use crate::{host_files, member, patches, paths};

const TOKEN: &str = "initial-cluster-token";

/// Writes the environment file from its template.
pub(super) fn write(context: &VerbContext<'_>, spec: &MemberSpec, state: &str) -> PlanResult<Work> {
    let call = &context.call;
    let text = template::find(call.run.checked, CONFIG_TEMPLATE)?;
    let mut template_context = template::Context::new(&context.template_host(), text)?;
    let token = cluster_token(context, spec, state);
    if state == "existing"
        && let Some(members) = cluster::initial_cluster(context)
    {
        let members = Json::from(members);
        template_context.values.insert("initial_cluster".to_owned(), members);
    }
    let peers = peers::settings(context, spec, state)?;
    if let Some(Json::Object(fields)) = template_context.values.get_mut("member") {
        fields.extend(
            moves::unmoved(context).iter().flat_map(|old| member::fields(old, Some(context.facts))),
        );
        fields.insert("peer_url".to_owned(), Json::from(peers.url.as_str()));
        fields.insert("listen_peer_urls".to_owned(), Json::from(peers.listen));
        fields.insert("peer_tls".to_owned(), Json::from(peers.tls));
        let extra = extra_settings(context, spec, state, template::is_built_in(text));
        if spec.quota_bytes.is_none() && !extra.iter().any(|(name, _)| *name == variable_of(QUOTA))
        {
            fields.insert("quota_bytes".to_owned(), Json::from(found_quota(context, spec)));
        }
        let extra = serde_json::to_value(extra);
        fields.insert("extra".to_owned(), extra.unwrap_or_default());
    }
    template_context.values.insert("state".to_owned(), Json::from(state));
    template_context.values.insert("token".to_owned(), Json::from(token));

    let content = template::render(CONFIG_TEMPLATE, text, call.host.as_str(), &template_context)?;
    let content = with_auto_tls(context, spec, content)?;
    let mut written = write_text(context, spec, content.clone())?;
    overwrite::protect(context, spec, &content, &mut written)?;
    // If the run would replace another tool's file, that's the reason to refuse it.
    if may_replace(context, &spec.config) || written.requires.is_empty() {
        let settings = Settings::from_environment_file(&content, &spec.config);
        check_startable(context, spec, &settings)?;
    }
    if peers.keeps_listed_url {
        written.notes.push(format!(
            "peers keep reaching {} at {}, its address in the cluster: `member-update.etcdrb` changes that to {}",
            spec.name,
            peers.url,
            spec.peer_url()
        ));
    }
    let note = restart_note(context, spec, &written.actions, &content);
    written.notes.extend(note);
    written.notes.extend(history::note(context, &content));
    written.notes.extend(inherited::note(context, spec, &content));
    Ok(written)
}

/// The file without certificates, where the member lets etcd make its own as the others do.
fn with_auto_tls(context: &VerbContext<'_>, spec: &MemberSpec, text: String) -> PlanResult<String> {
    let mut file = SettingsFile::new(&spec.config, Format::Environment, text);
    let error = |why: SettingsError| settings::settings_error(context, why.to_string());
    for (name, prefix) in [("server.crt", ""), ("peer.crt", "peer-")] {
        if spec.self_signed(name).is_some() {
            for flag in ["client-cert-auth", "trusted-ca-file", "cert-file", "key-file"] {
                file = file.remove(&format!("{prefix}{flag}")).map_err(error)?;
            }
            file = file.set(&format!("{prefix}auto-tls"), "true").map_err(error)?;
        }
    }
    Ok(file.text)
}

fn write_text(context: &VerbContext<'_>, spec: &MemberSpec, text: String) -> PlanResult<Work> {
    let content = content(context, spec, text);
    let access = match (&content, context.facts.files.get(&spec.config)) {
        // Whoever added a secret may also have restricted who reads the file.
        (FileContent::Patched(_), Some(found)) => found.access(),
        _ => host_files::root_access(0o644),
    };
    write_file(context, &spec.config, content, access)
}

/// The file's new text. It becomes a patch if it keeps a value that must stay on the host, or if the
/// host has to check the old text first.
pub(super) fn content(context: &VerbContext<'_>, spec: &MemberSpec, text: String) -> FileContent {
    let keeps_secret = further_variables(context, spec).iter().any(|found| {
        let (name, value) = found;
        !is_public_variable(name, value)
            && !spec.extra.contains(found)
            && environment_file::variables(&text).any(|new| new.value == *value)
    });
    let found = context.facts.files.get(&spec.config);
    match found.and_then(|file| file.content.as_deref()) {
        Some(old) if keeps_secret || overwrite::must_be_unchanged(context) => {
            patches::edit(old, text, true)
        }
        _ => text.into(),
    }
}

/// The variables in the member's file that neither the template nor [`extra_settings`] adds.
pub(super) fn further_variables(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
) -> Vec<(String, String)> {
    let file = context
        .facts
        .files
        .get(&spec.config)
        .filter(|file| file.ours || context.settings_edits.by_file_verb);
    let text = file.and_then(|file| file.content.as_deref());
    let mut found: Vec<(String, String)> = Vec::new();
    for variable in environment_file::variables(text.unwrap_or_default()) {
        let flag = flag_of(variable.name).unwrap_or_default();
        if !template::sets_variable(variable.name)
            && !spelling::is_corruption_check(&flag, &variable.value)
        {
            // The last one counts.
            found.retain(|(name, _)| name != variable.name);
            found.push((variable.name.to_owned(), variable.value));
        }
    }
    found
}

/// What the inventory doesn't set stays as it is on the host.
fn kept_settings(context: &VerbContext<'_>, spec: &MemberSpec) -> Vec<(String, String)> {
    match spec.keeps_extra_settings() {
        true => further_variables(context, spec),
        false => Vec::new(),
    }
}

/// Refuses a configuration that etcd can't start with: a file is missing or unreadable, or its user
/// doesn't exist.
fn check_startable(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    settings: &Settings,
) -> PlanResult<()> {
    if !runtime::may_exist(&context.installation(spec)) {
        // Nothing could start yet, so later steps may still create these.
        return Ok(());
    }
    let user = member::owner(spec, Some(context.facts));
    let error =
        |what: String| PlanErrorKind::WouldNotStart { host: context.call.host.to_string(), what };
    if context.facts.users.get(user) == Some(&false)
        && runtime::needs_account(&context.installation(spec))
    {
        return Err(error(format!("there is no user `{user}`")).into());
    }
    for path in settings.files() {
        let Some(file) = context.facts.files.get(path) else {
            continue;
        };
        if file.kind == FileKind::Absent {
            return Err(error(format!("{path} doesn't exist")).into());
        }
        let dir = context.facts.dirs.get(paths::parent(path));
        let dir_is_closed = dir.is_some_and(|d| {
            d.exists && !host_files::has_access(user, &d.owner, &d.group, d.mode, 1)
        });
        if dir_is_closed || !host_files::has_access(user, &file.owner, &file.group, file.mode, 4) {
            let owner = &file.owner;
            let mode = file.mode;
            let why = format!("`{user}` can't read {path} (owner {owner}, mode {mode:04o})");
            return Err(error(why).into());
        }
    }
    Ok(())
}

/// The quota that the member has, or else that of another one. With etcd's default instead, a
/// larger database would stop all writes.
fn found_quota(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<u64> {
    let own = next_settings(context.facts, spec);
    if own.is_empty() || has_no_data(context, spec) {
        let members = context.call.run.members.iter();
        let running = members.filter_map(|other| context.at_start.member_process(&other.host));
        let settings = running.map(|process| &process.settings).chain([&own]);
        return settings.filter_map(|found| found.get(QUOTA)?.parse().ok()).max();
    }
    own.get(QUOTA)?.parse().ok()
}

/// `etcd_extra` as the member's version of etcd spells it, and the check for damaged data. New
/// clusters get it, and others when their minor version changes, unless the inventory has its own.
fn extra_settings(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    state: &str,
    is_built_in: bool,
) -> Vec<(String, String)> {
    let version = member_version(context, spec);
    let mut extra = spec.extra.clone();
    // In a user's own template, any line could be the template's.
    let kept = is_built_in.then(|| kept_settings(context, spec));
    for (name, value) in
        kept.into_iter().flatten().chain(inherited::settings(context, spec, is_built_in))
    {
        if !extra.iter().any(|(known, _)| *known == name) {
            extra.push((name, value));
        }
    }
    let own = extra.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let has_own = spelling::has_corruption_check(&Settings::from_variables(own, ""));
    let is_on = |member: &MemberSpec| {
        let file = context.view.facts(&member.host)?.files.get(&member.config)?;
        let settings = Settings::from_environment_file(file.content.as_deref()?, "");
        Some(spelling::has_corruption_check(&settings))
    };
    let mut members = context.call.run.members.iter();
    let status = cluster::status(context, &spec.host);
    let runs = status.and_then(|status| Version::parse(&status.version));
    let changes_version =
        runs.is_some() && runs.map(Version::series) != version.map(Version::series);
    let is_restored = history::is_restored_from_nothing(context);
    if is_built_in && is_restored {
        extra.extend(history::restored_retention(context, &extra).unwrap_or_default());
    } else if is_built_in {
        extra.extend(history::default_retention(context, spec, &extra, state == "new"));
    }
    let gets_on = state == "new" || is_restored || changes_version;
    if !has_own && (gets_on || members.any(|member| is_on(member) == Some(true))) {
        // The version of a package that isn't installed yet is unknown.
        extra.extend(version.and_then(spelling::corruption_check));
    }
    match version {
        Some(version) => spelling::variables(&extra, version),
        None => extra,
    }
}

/// The token of restored data, of the existing cluster's configuration, or of this run.
fn cluster_token(context: &VerbContext<'_>, spec: &MemberSpec, state: &str) -> String {
    let run = context.call.run;
    let data = context.facts.data_dirs.get(&spec.data_dir);
    if let Some(origin) = data.and_then(|d| d.origin.as_ref())
        && origin.run == run.id
    {
        return origin.token.clone();
    }
    let current = context
        .facts
        .files
        .get(&spec.config)
        .and_then(|f| f.content.as_deref())
        .and_then(|text| environment_file::get(text, TOKEN));
    match current.or_else(|| token_of_others(context)) {
        Some(token) if state == "existing" => token,
        _ => new_cluster_token(run.cluster, run.id),
    }
}

/// The token in the configuration of another member.
fn token_of_others(context: &VerbContext<'_>) -> Option<String> {
    context.call.run.members.iter().find_map(|other| {
        guard::listed_member(&other.host, context.view)?;
        let file = context.view.facts(&other.host)?.files.get(&other.config)?;
        environment_file::get(file.content.as_deref()?, TOKEN)
    })
}

/// A note if a running member needs a restart. The `ETCD_INITIAL_` settings don't count: they are
/// only used when a member is created.
fn restart_note(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    actions: &[ActionDraft],
    content: &str,
) -> Option<String> {
    let running = context.facts.services.get(&spec.unit).is_some_and(|s| s.is_running());
    let changes = actions.iter().any(|d| matches!(d.change, Change::Changes { .. }));
    let old = context.facts.files.get(&spec.config)?;
    if !running || context.restarts() || !changes || old.kind != FileKind::File {
        return None;
    }
    let settings = |text: &str| {
        text.lines()
            .filter(|line| !line.starts_with("ETCD_INITIAL_") && !line.starts_with('#'))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    let old = old.content.as_deref().unwrap_or_default();
    (settings(old) != settings(content)).then(|| {
        format!(
            "{} changes while etcd is running: it takes effect at the next restart",
            spec.config
        )
    })
}
