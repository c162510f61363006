//! `configure member state converted`: a member that another tool installed gets runbook's unit, and all
//! its settings in one environment file.

use runbook_etcd::redaction::is_public;
use runbook_etcd::{CONFIG_FILE, Format, SettingsFile, variable_of};
use runbook_model::facts::{FileKind, HostFacts};
use runbook_model::host::MemberSpec;

use super::inherited::not_copied;
use super::settings::{TheirFiles, settings_error};
use crate::error::PlanResult;
use crate::template::{self, UNIT_TEMPLATE};
use crate::verbs::file::{keep_copy, with_reload};
use crate::verbs::{VerbContext, Work};
use crate::{host_files, paths};

/// Whether a member with another tool's settings still has that tool's unit.
pub(super) fn applies(facts: &HostFacts, spec: &MemberSpec) -> bool {
    let unit = facts.files.get(&spec.unit_file());
    let has_own_unit = unit.is_some_and(|file| file.ours);
    !has_own_unit
}

/// `wanted` are the settings that the inventory and the member list decide.
pub(super) fn convert(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    wanted: Vec<(String, String)>,
) -> PlanResult<Work> {
    let TheirFiles { next_start, texts } = TheirFiles::of(context, spec)?;
    let error = |why: String| settings_error(context, why);
    let mut units = next_start.launch_files.iter();
    if let Some(drop_in) = units.find(|path| path.contains(".service.d/")) {
        let unit = spec.unit_file();
        let why = format!("{drop_in} would also change the new {unit}: move it away first");
        return Err(error(why).into());
    }
    // An environment file stays, with its comments. Other settings are added to it.
    let is_used = next_start.settings.get(CONFIG_FILE).is_none();
    let text = texts.get(&spec.config).filter(|_| is_used).cloned();
    let text = text.unwrap_or_else(|| format!("# Settings of etcd member {}\n", spec.name));
    let mut file = SettingsFile::new(&spec.config, Format::Environment, &text);
    let settings = next_start.settings.iter();
    let settings =
        settings.filter(|(flag, setting)| *flag != CONFIG_FILE && is_public(flag, &setting.value));
    let settings = settings.map(|(flag, setting)| (flag.to_owned(), setting.value.clone()));
    for (flag, value) in settings.chain(wanted) {
        let set = || match file.settings()?.get(&flag) == Some(&value) {
            true => Ok(file.clone()),
            false => file.set(&flag, &value),
        };
        file = set().map_err(|why| error(why.to_string()))?;
    }

    let mut work = Work::default();
    let all = next_start.settings.iter();
    let all = all.map(|(flag, setting)| (variable_of(flag), setting.value.clone()));
    work.notes.extend(not_copied(all, &file.text).map(|names| {
        format!(
            "{} doesn't get {names}, which may be secret: add by hand what etcd needs",
            file.path
        )
    }));
    let facts = context.facts;
    work.actions.extend(host_files::create_missing_directory(
        facts,
        paths::parent(&file.path),
        host_files::root_access(0o755),
    ));
    let edit = host_files::edit_file(facts, &file.path, file.text);
    work.actions.push(edit);

    let path = spec.unit_file();
    let found = facts.files.get(&path);
    if found.is_some_and(|found| found.kind != FileKind::Absent) {
        work.actions.push(keep_copy(context, &path));
    }
    let text = template::find(context.call.run.checked, UNIT_TEMPLATE)?;
    let values = template::Context::new(&context.template_host(), text)?;
    let text = template::render(UNIT_TEMPLATE, text, context.call.host.as_str(), &values)?;
    let access = host_files::root_access(0o644);
    let unit = host_files::write_file(facts, &path, text.into(), access);
    work.actions.extend(with_reload(&path, unit));
    Ok(work)
}
