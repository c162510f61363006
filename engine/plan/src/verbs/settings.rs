//! Changes single settings of a member that another tool installed. Everything else in its files
//! stays as it is.

use std::borrow::Cow;
use std::collections::BTreeMap;

use runbook_etcd::{NextStart, Settings, SettingsFile, flag_of, spelling, variable_of};
use runbook_model::action::ServiceState;
use runbook_model::effects;
use runbook_model::facts::{HostFacts, StaticPodFacts};
use runbook_model::host::MemberSpec;
use runbook_model::installer::Installer;
use runbook_model::version::Version;

use super::configure::member_version;
use super::file::with_reload;
use super::{VerbContext, Work, static_pod};
use crate::error::{PlanErrorKind, PlanResult};
use crate::host_files;

/// Words in names of settings whose values are secrets. A plan would show the whole file.
const SECRET_WORDS: [&str; 3] = ["password", "passwd", "secret"];

/// How another tool installed a member, with the texts of its files by path.
pub(super) struct Installation {
    pub(super) next_start: NextStart,
    pub(super) texts: BTreeMap<String, String>,
}

impl Installation {
    pub(super) fn of(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<Self> {
        let service = context.facts.services.get(&spec.unit);
        let next_start = service.and_then(|service| service.next_start.clone());
        let next_start = next_start.ok_or_else(|| {
            let problem = service.and_then(|service| service.problem.clone());
            let unit = || format!("{}.service doesn't start etcd", spec.unit);
            settings_error(context, problem.unwrap_or_else(unit))
        })?;
        let text = |path: &String| {
            let file = context.facts.files.get(&place(context.facts, spec, path))?;
            Some((path.clone(), file.content.clone()?))
        };
        let texts = spec.settings_files.iter().filter_map(text).collect();
        Ok(Self { next_start, texts })
    }
}

pub(super) fn settings_error(context: &VerbContext<'_>, why: String) -> PlanErrorKind {
    PlanErrorKind::Settings {
        host: context.call.host.to_string(),
        why,
    }
}

/// Where a file is now: a run moves a pod's manifest to stop the pod.
fn place(facts: &HostFacts, spec: &MemberSpec, path: &str) -> String {
    let pod = static_pod::find(facts, &spec.unit).filter(|pod| pod.manifest == path);
    pod.map_or_else(|| path.to_owned(), StaticPodFacts::path)
}

/// Gives settings these values for the next start, wherever they are set.
pub(super) fn change(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    wanted: Vec<(String, String)>,
) -> PlanResult<Work> {
    let Installation {
        next_start: mut next,
        mut texts,
    } = Installation::of(context, spec)?;
    let version = member_version(context, spec);
    let (old, new) = version.map_or_else(Default::default, |v| respelled(&next.settings, v));
    let old = old.into_iter().map(|flag| (flag, None));
    let new = wanted.into_iter().chain(new);
    let new = new.map(|(flag, value)| (flag, Some(value)));
    let (mut changed, mut installer) = (BTreeMap::new(), None);
    for (flag, value) in old.chain(new) {
        if next.settings.get(&flag) == value.as_deref() {
            continue;
        }
        // etcd reads these only while a member has no data.
        if !flag.starts_with("initial-cluster") {
            installer = installer.or(Installer::of(&next.settings));
        }
        let files = match &value {
            Some(value) => next.set(&flag, value, &texts).map(|file| vec![file]),
            None => next.remove(&flag, &texts),
        };
        for file in files.map_err(|why| settings_error(context, why.to_string()))? {
            next.file_changed(&file.path, &file.text);
            texts.insert(file.path.clone(), file.text.clone());
            changed.insert(file.path.clone(), file);
        }
    }
    let mut work = edit(context, spec, changed.into_values().collect())?;
    let installer = installer.filter(|_| !work.actions.is_empty());
    work.notes
        .extend(installer.map(|tool| tool.advice().to_owned()));
    Ok(work)
}

/// Writes changed files. A pod is stopped before: the kubelet would restart it at once, whatever
/// state the other members are in.
pub(super) fn edit(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    changed: Vec<SettingsFile>,
) -> PlanResult<Work> {
    let mut work = Work::default();
    let mut facts = Cow::Borrowed(context.facts);
    if changed.is_empty() {
        // Shows that the file was checked.
        let files = spec.settings_files.iter().rev();
        let check = files
            .map(|path| place(&facts, spec, path))
            .find_map(|path| {
                let text = facts.files.get(&path)?.content.clone()?;
                Some(host_files::edit_file(&facts, &path, text))
            });
        work.actions.extend(check);
        return Ok(work);
    }
    let pod = static_pod::find(context.facts, &spec.unit);
    if let Some(pod) = pod.filter(|pod| pod.moved_to.is_none()) {
        if !context.restarts {
            let manifest = &pod.manifest;
            return Ok(Work::skipped(format!(
                "{manifest} isn't changed: the kubelet would restart etcd at once"
            )));
        }
        let stop = static_pod::change_state(context, &spec.unit, pod, ServiceState::Stopped);
        effects::apply(facts.to_mut(), &stop.action);
        work.actions.push(stop);
    }
    for file in changed {
        check_secrets(context, &file)?;
        let SettingsFile { path, text, .. } = file;
        let edit = host_files::edit_file(&facts, &place(&facts, spec, &path), text);
        work.actions.extend(with_reload(&path, edit));
    }
    Ok(work)
}

/// Refuses a file with a secret, which the plan would show.
pub(super) fn check_secrets(context: &VerbContext<'_>, file: &SettingsFile) -> PlanResult<()> {
    let Some(line) = secret_line(&file.text) else {
        return Ok(());
    };
    let why = format!(
        "{}:{line} has a secret, which the plan would show: change the file by hand",
        file.path
    );
    Err(settings_error(context, why).into())
}

/// The settings that a version knows by other names: the old names, and the new settings.
fn respelled(settings: &Settings, version: Version) -> (Vec<String>, Vec<(String, String)>) {
    let now = settings
        .iter()
        .map(|(flag, s)| (variable_of(flag), s.value.clone()));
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

/// The first line that sets a secret.
fn secret_line(text: &str) -> Option<usize> {
    let is_secret = |line: &str| {
        if line.trim_start().starts_with('#') {
            return false;
        }
        let name = line.split(['=', ':']).next().unwrap_or_default();
        let name = name.to_lowercase().replace('_', "-");
        SECRET_WORDS.iter().any(|word| name.contains(word))
    };
    let at = text.lines().position(is_secret)?;
    Some(at + 1)
}
