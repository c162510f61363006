//! `setting ... of kube-apiserver`.

use runbook_etcd::{Format, SettingsFile};
use runbook_model::action::ServiceState;
use runbook_model::effects;
use runbook_model::facts::{HostFacts, ProbeRequest};
use runbook_model::plan::Change;
use runbook_model::view::{Needs, View};

use super::file::with_reload;
use super::member::settings::needs_restart;
use super::runtime::{self, Service};
use super::{VerbContext, Work, refuse, with_content};
use crate::error::PlanResult;
use crate::{host_files, shown_files};

pub(super) const API_SERVER: &str = "kube-apiserver";

fn service() -> Service<'static> {
    Service { name: API_SERVER.to_owned(), member: None }
}

pub(super) fn needs() -> ProbeRequest {
    runtime::service_needs(&service())
}

/// The files that may have the API server's command. The last one that has it counts.
fn launch_files(facts: &HostFacts) -> Vec<(String, Format)> {
    let Some(service) = facts.services.get(API_SERVER) else {
        return Vec::new();
    };
    match service.runtime().manifest_path() {
        Some(path) => vec![(path, Format::Manifest)],
        None => service.sources.iter().map(|path| (path.clone(), Format::Unit)).collect(),
    }
}

/// Only a first look at the hosts shows which files to read.
pub(crate) fn needs_after(view: &View) -> Needs {
    let hosts = view.hosts.keys().filter_map(|host| {
        let files = launch_files(view.facts(host)?)
            .into_iter()
            .map(|(path, _)| with_content(path))
            .collect();
        Some((host.clone(), ProbeRequest { files, ..ProbeRequest::default() }))
    });
    Needs { hosts: hosts.collect(), ..Needs::default() }
}

fn command_file(facts: &HostFacts) -> Option<SettingsFile> {
    let files = launch_files(facts).into_iter().map(|(path, format)| {
        Some(SettingsFile::new(&path, format, facts.files.get(&path)?.content.as_deref()?))
    });
    files.collect::<Option<Vec<_>>>()?.into_iter().rfind(SettingsFile::has_command)
}

pub(super) fn work(context: &VerbContext<'_>, flag: &str, value: Option<&str>) -> PlanResult<Work> {
    let host = context.call.host;
    let Some(old) = command_file(context.facts) else {
        return refuse(
            format!("`{host}` has no readable manifest or unit of {API_SERVER}"),
            "run the step `on api-servers(members)`, as root",
        );
    };
    let new = old.change_flag_of(API_SERVER, flag, value).or_else(|why| {
        refuse(format!("`{host}`: {why}"), "change the file with `line` or `template`")
    })?;
    let mut facts = context.facts.clone();
    let mut work = Work::default();
    if new.format == Format::Manifest && new != old {
        // Stopping the pod first makes the run wait for the new process, and not for the old one.
        let stop = runtime::change_state(context, &service(), ServiceState::Stopped)?;
        if !stop.undo.is_empty() {
            if !context.restarts() {
                return needs_restart(API_SERVER);
            }
            effects::apply(&mut facts, &stop.action);
            work.actions.push(stop);
        }
    }
    let path = command_file(&facts).map_or(old.path, |moved| moved.path);
    let mut edit = host_files::edit_file(&facts, &path, new.text.clone());
    if let Change::Changes { diff: Some(diff), .. } = &mut edit.change {
        *diff = shown_files::patch_diff(&path, &old.text, &new.text, Some(flag));
    }
    work.actions.extend(with_reload(&path, edit));
    Ok(work)
}
