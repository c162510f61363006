//! Changes single settings of a member. Everything else in its files stays as it is.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use runbook_etcd::{Format, NextStart, Settings, SettingsFile, flag_of, spelling, variable_of};
use runbook_model::effects;
use runbook_model::facts::ProbeRequest;
use runbook_model::host::MemberSpec;
use runbook_model::installation::Installation;
use runbook_model::version::Version;

use super::configure::{has_no_data, member_version};
use super::own_file;
use crate::error::{PlanErrorKind, PlanResult};
use crate::host_files;
use crate::verbs::file::{reload_after, with_reload};
use crate::verbs::{VerbContext, Work, refuse, runtime, with_content};

/// How another tool installed a member, with the texts of its files by path.
pub(in crate::verbs) struct TheirFiles {
    pub(in crate::verbs) next_start: NextStart,
    pub(in crate::verbs) texts: BTreeMap<String, String>,
}

impl TheirFiles {
    pub(in crate::verbs) fn of(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<Self> {
        let service = context.facts.services.get(&spec.unit);
        let next_start = service.and_then(|service| service.next_start.clone());
        let next_start = next_start.ok_or_else(|| {
            let problem = service.and_then(|service| service.problem.clone());
            let unit = || format!("{}.service doesn't start etcd", spec.unit);
            settings_error(context, problem.unwrap_or_else(unit))
        })?;
        let text = |path: &String| {
            let place = runtime::place(&context.installation(spec), path);
            let file = context.facts.files.get(&place)?;
            Some((path.clone(), file.content.clone()?))
        };
        let texts = spec.settings_files.iter().filter_map(text).collect();
        Ok(Self { next_start, texts })
    }
}

pub(in crate::verbs) fn settings_error(context: &VerbContext<'_>, why: String) -> PlanErrorKind {
    PlanErrorKind::Settings { host: context.call.host.to_string(), why }
}

/// Gives settings these values for the next start, wherever they are set.
pub(in crate::verbs) fn change(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    wanted: Vec<(String, String)>,
) -> PlanResult<Work> {
    change_theirs(
        context,
        spec,
        wanted.into_iter().map(|(flag, value)| (flag, Some(value))).collect(),
    )
}

/// Flags with their new values. A flag without a value is removed.
pub(super) type Edits = Vec<(String, Option<String>)>;

/// What [`apply`] has to know.
pub(super) fn needs(spec: &MemberSpec) -> ProbeRequest {
    let others = spec.settings_files.iter().filter(|path| **path != spec.config);
    ProbeRequest {
        files: others.chain([&spec.config]).cloned().map(with_content).collect(),
        ..ProbeRequest::default()
    }
}

/// Changes single settings, whoever wrote the member's files.
pub(super) fn apply(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    edits: Edits,
) -> PlanResult<Work> {
    if !context.installation(spec).settings.is_ours() {
        if !context.restarts() && runtime::stop_before_edit(context, spec).is_some() {
            return needs_restart("etcd");
        }
        return change_theirs(context, spec, edits);
    }
    let found = context.facts.files.get(&spec.config);
    let Some((found, text)) = found.and_then(|file| Some((file, file.content.as_deref()?))) else {
        return Err(settings_error(
            context,
            format!("{} doesn't exist or can't be read", spec.config),
        )
        .into());
    };
    let mut file = SettingsFile::new(&spec.config, Format::Environment, text);
    for (flag, value) in edits {
        let edited = value.map_or_else(|| file.remove(&flag), |value| file.set(&flag, &value));
        file = edited.map_err(|why| settings_error(context, why.to_string()))?;
    }
    // A file that someone has edited must not pass for runbook's own afterwards.
    let draft = match found.ours && !found.edited {
        true => host_files::write_file(
            context.facts,
            &spec.config,
            own_file::content(context, spec, file.text),
            found.access(),
        ),
        false => host_files::edit_file(context.facts, &spec.config, file.text),
    };
    Ok(vec![draft].into())
}

pub(in crate::verbs) fn needs_restart(service: &str) -> PlanResult<Work> {
    refuse(
        format!("the kubelet restarts {service} as soon as its manifest changes"),
        format!("write `service {service} restarted if changed` below this line, in the same step"),
    )
}

fn change_theirs(context: &VerbContext<'_>, spec: &MemberSpec, edits: Edits) -> PlanResult<Work> {
    let TheirFiles { next_start: mut next, mut texts } = TheirFiles::of(context, spec)?;
    let version = member_version(context, spec);
    let (old, new) = version.map_or_else(Default::default, |v| respelled(&next.settings, v));
    let old = old.into_iter().map(|flag| (flag, None));
    let new = new.into_iter().map(|(flag, value)| (flag, Some(value)));
    // An edit wins over the value that its setting had under an older name. Feature gates are merged.
    let new = Vec::from_iter(new.filter(|(flag, _)| {
        flag == "feature-gates" || edits.iter().all(|(edited, _)| edited != flag)
    }));
    let installer = context.installation(spec).tool();
    let mut advice = BTreeSet::new();
    let mut changed = BTreeMap::new();
    let mut details = Vec::new();
    for (flag, value) in old.chain(edits).chain(new) {
        if next.settings.get(&flag) == value.as_deref() {
            continue;
        }
        // etcd reads these only while a member has no data.
        let is_for_first_start = flag.starts_with("initial-cluster");
        if !is_for_first_start {
            advice.extend(installer.map(|tool| tool.advice_for(&flag)));
        }
        let files = match &value {
            Some(value) => next.set(&flag, value, &texts).map(|file| vec![file]),
            None => next.remove(&flag, &texts),
        };
        if let Err(why) = &files
            && is_for_first_start
            && !has_no_data(context, spec)
        {
            details
                .push(format!("`{flag}` stays as it is, which a member with data ignores: {why}"));
            continue;
        }
        for file in files.map_err(|why| settings_error(context, why.to_string()))? {
            next.file_changed(&file.path, &file.text);
            texts.insert(file.path.clone(), file.text.clone());
            changed.insert(file.path.clone(), file);
        }
    }
    let mut work = edit(context, spec, changed.into_values().collect())?;
    work.details.append(&mut details);
    if !work.actions.is_empty() {
        work.notes.extend(advice.into_iter().map(str::to_owned));
    }
    Ok(work)
}

/// Writes changed files.
pub(in crate::verbs) fn edit(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    changed: Vec<SettingsFile>,
) -> PlanResult<Work> {
    let mut work = Work::default();
    let mut facts = Cow::Borrowed(context.facts);
    if changed.is_empty() {
        // Shows that the file was checked.
        let files = spec.settings_files.iter().rev();
        let check =
            files.map(|path| runtime::place(&context.installation(spec), path)).find_map(|path| {
                let text = facts.files.get(&path)?.content.clone()?;
                Some(host_files::edit_file(&facts, &path, text))
            });
        work.actions.extend(check);
        return Ok(work);
    }
    if let Some(stop) = runtime::stop_before_edit(context, spec) {
        if !context.restarts() {
            let manifest = runtime::watched_file(&context.installation(spec)).unwrap_or_default();
            return Ok(Work::left_undone(format!(
                "{manifest} isn't changed: the kubelet would restart etcd at once"
            )));
        }
        effects::apply(facts.to_mut(), &stop.action);
        work.actions.push(stop);
    }
    for file in changed {
        let SettingsFile { path, text, format, .. } = file;
        let place = runtime::place(&Installation::new(spec, &facts, context.view), &path);
        let edit = host_files::edit_file(&facts, &place, text);
        // systemd knows a linked unit by its link.
        let is_linked = format == Format::Unit && reload_after(&path).is_none();
        let loaded = if is_linked { spec.unit_file() } else { path };
        work.actions.extend(with_reload(&loaded, edit));
    }
    Ok(work)
}

/// The settings that a version knows by other names: the old names, and the new settings.
fn respelled(settings: &Settings, version: Version) -> (Vec<String>, Vec<(String, String)>) {
    let now = settings.iter().map(|(flag, s)| (variable_of(flag), s.value.clone()));
    let now: Vec<_> = now.collect();
    let then = spelling::variables(&now, version);
    let names = |from: &[(String, String)], other: &[(String, String)]| -> Vec<(String, String)> {
        let new = from.iter().filter(|setting| !other.contains(setting));
        let new = new.filter_map(|(variable, value)| Some((flag_of(variable)?, value.clone())));
        new.collect()
    };
    let old = names(&now, &then).into_iter().map(|(flag, _)| flag);
    (old.collect(), names(&then, &now))
}
