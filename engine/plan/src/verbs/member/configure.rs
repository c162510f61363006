//! `configure member`: writes the member's environment file from the inventory, or changes single
//! settings in another tool's files.

use runbook_model::effects;
use runbook_model::facts::ProbeRequest;
use runbook_model::host::MemberSpec;
use runbook_model::installation::next_settings;
use runbook_model::plan::Change;
use runbook_model::system_dirs;
use runbook_model::version::Version;

use super::{constraints, convert, listeners, new_beginning, own_file, settings, wal_dir, wanted};
use crate::error::{PlanErrorKind, PlanResult, quoted};
use crate::verbs::{
    ActionDraft, VerbCall, VerbContext, Work, data, digest_only, runtime, with_content,
};
use crate::{host_files, member, paths};

/// Files in `etcd_pki_dir` that the configuration may name.
pub(in crate::verbs) const CERTIFICATES: [&str; 5] =
    ["ca.crt", "server.crt", "server.key", "peer.crt", "peer.key"];

/// The state for members that another tool installed.
const CONVERTED: &str = "converted";

pub(in crate::verbs) const QUOTA: &str = "quota-backend-bytes";

/// The token of clusters that a run creates. If two runs shared one, their clusters could have the
/// same ids, and their members could talk to each other.
pub(crate) fn new_cluster_token(cluster: &str, run: &str) -> String {
    format!("{cluster}-{run}")
}

pub(in crate::verbs) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let spec = call.member()?;
    let others = spec.settings_files.iter().filter(|path| **path != spec.config);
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

pub(in crate::verbs) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    let (state, converts) = match context.call.required_text("state")? {
        state if state == CONVERTED => ("existing".to_owned(), true),
        state => (state, false),
    };
    if converts && let Err(why) = runtime::is_convertible(&context.installation(spec)) {
        return Ok(Work::left_undone(format!("nothing is converted: {why}")));
    }
    if spec.is_learner && state == "new" {
        return crate::verbs::refuse(
            format!(
                "`{}` has `etcd_learner`, but etcd starts a new cluster only with voters",
                spec.host
            ),
            "deploy without this host in the inventory; then add it, and run `scale-up.etcdrb`",
        );
    }
    if state == "new" {
        super::loopback::check(context)?;
    }
    if has_no_data(context, spec) {
        constraints::check_first_start(context, spec)?;
        listeners::check(context, spec)?;
    }
    let mut written = if context.writes_own_files(spec) {
        own_file::write(context, spec, &state)?
    } else {
        let wanted = wanted::settings(context, spec, &state)?;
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
    let mut work = Work {
        only_lists_members: !converts && only_lists_members(context, spec, &written),
        ..Work::default()
    };
    work.actions.extend(create_data_dir(context, spec));
    work.actions.extend(wal_dir::create_parent(context, spec));
    work.append(written);
    if work.only_lists_members
        && let Some(manifest) = runtime::watched_file(&context.installation(spec))
        && runtime::stop_before_edit(context, spec).is_some()
    {
        return Ok(Work::skipped(format!(
            "{manifest} isn't changed: the kubelet would restart etcd at once"
        )));
    }
    // Beside a running cluster, `cluster-absent` refuses the run, and no data has to be restored.
    let serves = |host| context.view.cluster.status(host).is_some();
    if state == "new" && has_no_data(context, spec) && !context.step_hosts.iter().any(serves) {
        work.append(new_beginning::work(context, spec));
    }
    if let Some(former) = spec.former_addresses.first() {
        work.notes.push(format!(
            "`{}` no longer has {former}, so its member moves to {}: update its clients, such as API servers; \
             to keep the old address, give it to the host again",
            spec.host, spec.address
        ));
    }
    Ok(work)
}

/// Whether the work only changes the `initial-cluster` settings of a member that has data, and so
/// ignores them.
fn only_lists_members(context: &VerbContext<'_>, spec: &MemberSpec, work: &Work) -> bool {
    let mut facts = context.facts.clone();
    for draft in &work.actions {
        effects::apply(&mut facts, &draft.action);
    }
    let [before, after] = [context.facts, &facts].map(|facts| next_settings(facts, spec));
    let flags = before.iter().chain(after.iter()).map(|(flag, _)| flag);
    let changed: Vec<_> = flags.filter(|flag| before.get(flag) != after.get(flag)).collect();
    !has_no_data(context, spec)
        && !changed.is_empty()
        && changed.iter().all(|flag| flag.starts_with("initial-cluster"))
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

/// Creates the data directory if there is none. etcd's user may not be allowed to create it.
fn create_data_dir(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<ActionDraft> {
    let found = context.facts.data_dirs.get(&spec.data_dir);
    if found.is_some_and(|dir| dir.exists && !dir.empty)
        || context.installation(spec).has_dynamic_user()
    {
        return None;
    }
    let owner = member::owner(spec, Some(context.facts));
    let is_foreign = |name: &String| name != "lost+found" && !name.starts_with(".runbook-");
    let mode = match context.facts.dirs.get(&spec.data_dir) {
        // Other programs must keep their access, and root does without being the owner.
        Some(dir)
            if context.facts.has_shared_data_dir(spec) && dir.entries.iter().any(is_foreign) =>
        {
            if dir.owner != "root" || system_dirs::SHARED.contains(&spec.data_dir.as_str()) {
                return None;
            }
            dir.mode
        }
        _ => 0o700,
    };
    let access = host_files::user_access(mode, owner);
    let draft = host_files::create_directory(context.facts, &spec.data_dir, access);
    // An existing empty directory may belong to someone else.
    let is_needed = context.may_be_blank || !matches!(draft.change, Change::None { .. });
    is_needed.then_some(draft)
}

pub(in crate::verbs) fn has_no_data(context: &VerbContext<'_>, spec: &MemberSpec) -> bool {
    context.facts.data_dirs.get(&spec.data_dir).is_some_and(|d| !d.exists || d.empty)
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
    let extra =
        spec.extra.iter().flat_map(|(name, value)| [("etcd_extra", name), (name.as_str(), value)]);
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
    for path in [&spec.pki_dir, &spec.config].into_iter().chain(&spec.bin_dir) {
        paths::check_absolute(path)?;
    }
    paths::check_data_dir(&spec.data_dir)
}
