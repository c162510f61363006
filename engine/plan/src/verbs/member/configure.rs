//! `configure member`: writes the member's environment file from the inventory, or changes single
//! settings in another tool's files.

use std::collections::BTreeSet;

use runbook_etcd::{Settings, environment_file, flag_of, spelling, variable_of};
use runbook_model::facts::{FileKind, ProbeRequest};
use runbook_model::guard;
use runbook_model::host::MemberSpec;
use runbook_model::installation::SettingsOwner;
use runbook_model::installation::next_settings;
use runbook_model::plan::Change;
use runbook_model::version::Version;
use serde_json::Value as Json;

use super::{convert, peers, settings};
use crate::error::{PlanErrorKind, PlanResult, quoted};
use crate::template::{self, CONFIG_TEMPLATE};
use crate::verbs::file::write_file;
use crate::verbs::{
    ActionDraft, VerbCall, VerbContext, Work, cluster, data, digest_only, runtime, with_content,
};
use crate::{host_files, member, paths};

/// Files in `etcd_pki_dir` that the configuration may name.
pub(in crate::verbs) const CERTIFICATES: [&str; 5] =
    ["ca.crt", "server.crt", "server.key", "peer.crt", "peer.key"];

/// The state for members that another tool installed.
const CONVERTED: &str = "converted";

const QUOTA: &str = "quota-backend-bytes";
const TOKEN: &str = "initial-cluster-token";

/// The token of clusters that a run creates. If two runs shared one, their clusters could have the
/// same ids, and their members could talk to each other.
pub(crate) fn new_cluster_token(cluster: &str, run: &str) -> String {
    format!("{cluster}-{run}")
}

pub(in crate::verbs) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let spec = call.member()?;
    let others = spec
        .settings_files
        .iter()
        .filter(|path| **path != spec.config);
    let mut files: Vec<_> = others.cloned().map(with_content).collect();
    files.push(with_content(spec.config.clone()));
    if call.required_text("state")? == CONVERTED {
        files.push(with_content(spec.unit_file()));
    }
    files.extend(CERTIFICATES.map(|name| digest_only(spec.pki_file(name))));
    Ok(ProbeRequest {
        files,
        dirs: [paths::parent(&spec.config), &spec.data_dir, &spec.pki_dir]
            .into_iter()
            .chain(spec.wal_dir.as_deref().map(paths::parent))
            .map(str::to_owned)
            .collect(),
        data_dirs: spec.data_dirs(),
        users: vec![spec.user.clone()],
        tools: true,
        bin_dirs: spec.bin_dir.iter().cloned().collect(),
        ..ProbeRequest::default()
    })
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
    let error = |what: String| PlanErrorKind::WouldNotStart {
        host: context.call.host.to_string(),
        what,
    };
    if context.facts.users.get(user) == Some(&false) {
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
            let (owner, mode) = (&file.owner, file.mode);
            let why = format!("`{user}` can't read {path} (owner {owner}, mode {mode:04o})");
            return Err(error(why).into());
        }
    }
    Ok(())
}

pub(in crate::verbs) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    let (state, converts) = match context.call.required_text("state")? {
        state if state == CONVERTED => ("existing".to_owned(), true),
        state => (state, false),
    };
    if converts && let Err(why) = runtime::is_convertible(&context.installation(spec)) {
        return Ok(Work::skipped(format!("nothing is converted: {why}")));
    }
    let mut written = if context.writes_own_files(spec) {
        write_own_file(context, spec, &state)?
    } else {
        let wanted = wanted_settings(context, spec, &state)?;
        match converts && convert::applies(context.facts, spec) {
            true => convert::convert(context, spec, wanted)?,
            false => settings::change(context, spec, wanted)?,
        }
    };
    // etcd creates its data after this. A rollback must move that away, or the next run would find
    // it.
    if has_no_data(context, spec)
        && let Some(config) = written.actions.last_mut()
    {
        config.undo.extend(data::move_new_data(context, spec));
    }
    let mut work = Work::default();
    work.actions.extend(create_data_dir(context, spec));
    work.actions.extend(create_above_wal_dir(context, spec));
    work.append(written);
    Ok(work)
}

/// Writes the environment file from its template.
fn write_own_file(context: &VerbContext<'_>, spec: &MemberSpec, state: &str) -> PlanResult<Work> {
    let call = &context.call;
    let text = template::find(call.run.checked, CONFIG_TEMPLATE)?;
    let mut template_context = template::Context::new(&context.template_host(), text)?;
    let token = cluster_token(context, spec, state);
    if state == "existing"
        && let Some(members) = cluster::initial_cluster(context)
    {
        let members = Json::from(members);
        template_context
            .values
            .insert("initial_cluster".to_owned(), members);
    }
    let peers = peers::settings(context, spec, state)?;
    if let Some(Json::Object(fields)) = template_context.values.get_mut("member") {
        fields.insert("peer_url".to_owned(), Json::from(peers.url.as_str()));
        fields.insert("listen_peer_urls".to_owned(), Json::from(peers.listen));
        fields.insert("peer_tls".to_owned(), Json::from(peers.tls));
        let extra = extra_settings(context, spec, state);
        if spec.quota_bytes.is_none() && !extra.iter().any(|(name, _)| *name == variable_of(QUOTA))
        {
            fields.insert(
                "quota_bytes".to_owned(),
                Json::from(found_quota(context, spec)),
            );
        }
        let extra = serde_json::to_value(extra);
        fields.insert("extra".to_owned(), extra.unwrap_or_default());
    }
    template_context
        .values
        .insert("state".to_owned(), Json::from(state));
    template_context
        .values
        .insert("token".to_owned(), Json::from(token));

    let content = template::render(CONFIG_TEMPLATE, text, call.host.as_str(), &template_context)?;
    let mut written = write_file(
        context,
        &spec.config,
        content.clone().into(),
        host_files::root_access(0o644),
    )?;
    // If the run would replace another tool's file, that's the reason to refuse it.
    if call.run.replaces_files || written.requires.is_empty() {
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
    Ok(written)
}

/// The quota that the member has, or else that of another one. With etcd's default instead, a
/// larger database would stop all writes.
fn found_quota(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<u64> {
    let own = next_settings(context.facts, spec);
    if own.is_empty() || has_no_data(context, spec) {
        let members = context.call.run.members.iter();
        let running = members.filter_map(|other| context.observed.member_process(&other.host));
        let settings = running.map(|process| &process.settings).chain([&own]);
        return settings
            .filter_map(|found| found.get(QUOTA)?.parse().ok())
            .max();
    }
    own.get(QUOTA)?.parse().ok()
}

/// What the inventory and the member list say about a member that another tool installed. Its other
/// settings are that tool's.
fn wanted_settings(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    state: &str,
) -> PlanResult<Vec<(String, String)>> {
    let next = next_settings(context.facts, spec);
    let parts = |list: &str| -> BTreeSet<String> { list.split(',').map(str::to_owned).collect() };
    let mut wanted = Vec::new();
    let mut set = |flag: &str, value: String| wanted.push((flag.to_owned(), value));
    if let Some(members) = cluster::initial_cluster(context)
        && parts(&members) != parts(next.get("initial-cluster").unwrap_or_default())
    {
        set("initial-cluster", members);
    }
    if has_no_data(context, spec) {
        set("initial-cluster-state", state.to_owned());
    }
    if let Some(bytes) = spec.quota_bytes {
        set(QUOTA, bytes.to_string());
    }
    let version = member_version(context, spec);
    let extra = match version {
        Some(version) => spelling::variables(&spec.extra, version),
        None => spec.extra.clone(),
    };
    for (variable, value) in extra {
        set(&flag_of(&variable).unwrap_or_default(), value);
    }
    let peers = peers::settings(context, spec, state)?;
    let advertised = next.get("initial-advertise-peer-urls").unwrap_or_default();
    if !parts(advertised).contains(&peers.url) {
        set("initial-advertise-peer-urls", peers.url);
        set("listen-peer-urls", peers.listen);
        if peers.tls && next.get("peer-cert-file").is_none() {
            let tls = peers::tls_settings(spec).into_iter();
            tls.for_each(|(flag, value)| set(flag, value));
        }
    }
    Ok(wanted)
}

/// The version that the member will run: the installed one, or that of the other members.
pub(in crate::verbs) fn member_version(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
) -> Option<Version> {
    let running = context.view.cluster.serving();
    let running = running.filter_map(|(_, status)| Version::parse(&status.version));
    let installed = member::installed_version(spec, context.facts);
    let installed = installed.as_deref().and_then(Version::parse);
    installed.or_else(|| running.min())
}

/// What a new member must have in common with members that another tool installed, such as timeouts
/// and the quota: all their settings except names, addresses and files.
fn settings_of_others(context: &VerbContext<'_>, spec: &MemberSpec) -> Vec<(String, String)> {
    let members = context.call.run.members.iter();
    let mut others = members.filter(|other| !SettingsOwner::of(other).is_ours());
    let Some((other, facts)) = others.find_map(|m| Some((m, context.view.facts(&m.host)?))) else {
        return Vec::new();
    };
    let is_own = |flag: &str, value: &str| {
        let ends = ["-file", "-dir", "-urls", "-cert-auth"];
        flag == "name"
            || flag.starts_with("initial-") && flag != "initial-election-tick-advance"
            || flag == QUOTA && spec.quota_bytes.is_some()
            || ends.iter().any(|end| flag.ends_with(end))
            || value.contains(&other.address)
    };
    let settings = next_settings(facts, other);
    let shared = settings.iter().filter(|(flag, s)| !is_own(flag, &s.value));
    let shared = shared.map(|(flag, s)| (variable_of(flag), s.value.clone()));
    let is_set = |variable: &String| spec.extra.iter().any(|(name, _)| name == variable);
    shared.filter(|(variable, _)| !is_set(variable)).collect()
}

/// `etcd_extra` as the member's version of etcd spells it, and the check for damaged data. New
/// clusters get it, and others when their minor version changes, unless the inventory has its own.
fn extra_settings(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    state: &str,
) -> Vec<(String, String)> {
    let version = member_version(context, spec);
    let mut extra = spec.extra.clone();
    extra.extend(settings_of_others(context, spec));
    let own = extra
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()));
    let has_own = spelling::has_corruption_check(&Settings::from_variables(own, ""));
    let is_on = |member: &MemberSpec| {
        let file = context
            .view
            .facts(&member.host)?
            .files
            .get(&member.config)?;
        let settings = Settings::from_environment_file(file.content.as_deref()?, "");
        Some(spelling::has_corruption_check(&settings))
    };
    let mut members = context.call.run.members.iter();
    let status = cluster::status(context, &spec.host);
    let runs = status.and_then(|status| Version::parse(&status.version));
    let changes_version =
        runs.is_some() && runs.map(Version::series) != version.map(Version::series);
    let gets_on = state == "new" || changes_version;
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

/// Creates the data directory if there is none. etcd's user may not be allowed to create it.
fn create_data_dir(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<ActionDraft> {
    let found = context.facts.data_dirs.get(&spec.data_dir);
    if found.is_some_and(|dir| dir.exists && !dir.empty) {
        return None;
    }
    let access = host_files::user_access(0o700, member::owner(spec, Some(context.facts)));
    let draft = host_files::create_directory(context.facts, &spec.data_dir, access);
    // An existing empty directory may belong to someone else.
    (!matches!(draft.change, Change::None { .. })).then_some(draft)
}

/// etcd creates the directory of its log under another name first, so it must be allowed to write
/// to the one above.
fn create_above_wal_dir(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<ActionDraft> {
    let wal_dir = spec.wal_dir.as_ref().filter(|_| has_no_data(context, spec));
    let access = host_files::user_access(0o700, member::owner(spec, Some(context.facts)));
    host_files::create_missing_directory(context.facts, paths::parent(wal_dir?), access)
}

fn has_no_data(context: &VerbContext<'_>, spec: &MemberSpec) -> bool {
    context
        .facts
        .data_dirs
        .get(&spec.data_dir)
        .is_some_and(|d| !d.exists || d.empty)
}

/// A note if a running member needs a restart. The `ETCD_INITIAL_` settings don't count: they are
/// only used when a member is created.
fn restart_note(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    actions: &[ActionDraft],
    content: &str,
) -> Option<String> {
    let running = context
        .facts
        .services
        .get(&spec.unit)
        .is_some_and(|s| s.is_running());
    let changes = actions
        .iter()
        .any(|d| matches!(d.change, Change::Changes { .. }));
    let old = context.facts.files.get(&spec.config)?;
    if !running || context.restarts || !changes || old.kind != FileKind::File {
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

/// Refuses unsafe values: a line break would add settings to an environment file, and the data
/// directory is moved as a whole. The inventory checks more, and points at the line; this also
/// covers members from other sources.
pub(crate) fn check_values(spec: &MemberSpec) -> PlanResult<()> {
    let texts = [
        ("etcd_name", &spec.name),
        ("etcd_cluster", &spec.cluster),
        ("etcd_address", &spec.address),
        ("etcd_data_dir", &spec.data_dir),
        ("etcd_pki_dir", &spec.pki_dir),
        ("etcd_config", &spec.config),
        ("etcd_unit", &spec.unit),
        ("etcd_user", &spec.user),
    ];
    let extra = spec
        .extra
        .iter()
        .flat_map(|(name, value)| [("etcd_extra", name), (name.as_str(), value)]);
    for (what, value) in texts.into_iter().chain(extra) {
        if value.chars().any(char::is_control) {
            return Err(PlanErrorKind::UnsafeValue {
                what: what.to_owned(),
                host: spec.host.to_string(),
                why: "has control characters or line breaks".to_owned(),
                value: quoted(value),
            }
            .into());
        }
    }
    for path in [&spec.pki_dir, &spec.config]
        .into_iter()
        .chain(&spec.bin_dir)
    {
        paths::check_absolute(path)?;
    }
    paths::check_replaceable(&spec.data_dir)
}
