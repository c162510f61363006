//! `move data-dir`.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_dsl::catalogue::Verb;
use runbook_etcd::{Format, SettingsFile, StaticPod};
use runbook_model::action::{Action, ServiceState};
use runbook_model::facts::ProbeRequest;
use runbook_model::guard::Guard;
use runbook_model::host::MemberSpec;
use runbook_model::installation::next_settings;
use runbook_model::{effects, units};

use super::settings::{self, TheirFiles, settings_error};
use crate::error::PlanResult;
use crate::value::Value;
use crate::verbs::runtime::{self, Service};
use crate::verbs::{ActionDraft, VerbCall, VerbContext, Work, changes, refuse, with_content};
use crate::{paths, walk};

/// etcd allocates its log in files of about this size.
const LOG_FILE_BYTES: u64 = 64 << 20;
const FSTAB: &str = "/etc/fstab";

fn destination(call: &VerbCall<'_>) -> PlanResult<String> {
    let dest = call.required_text("dest")?;
    let dest = dest.strip_suffix('/').filter(|dir| !dir.is_empty()).unwrap_or(&dest);
    paths::check_replaceable(dest)?;
    if !dest.chars().all(|c| c.is_ascii_alphanumeric() || "/._-+@".contains(c)) {
        return refuse(
            format!("`{dest}` would need quotation marks in etcd's settings"),
            "use letters, digits and `._-+@`",
        );
    }
    Ok(dest.to_owned())
}

pub(in crate::verbs) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let dest = destination(call)?;
    let mut request = settings::needs(call.member()?);
    request.files.push(with_content(FSTAB.to_owned()));
    Ok(ProbeRequest { data_dirs: vec![dest.clone()], disks: vec![dest], ..request })
}

pub(in crate::verbs) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    let to = destination(&context.call)?;
    if next_settings(context.facts, spec).data_dir("/") == to {
        return Ok(Work::skipped(format!("the data is already in {to}")));
    }
    let bytes = check(context, spec, &to)?;
    let service = context.installation(spec).service();
    let mut facts = context.facts.clone();
    let mut work = Work::default();
    // Each part is planned on the host as the earlier parts leave it.
    let mut then = |part: &dyn Fn(&VerbContext<'_>) -> PlanResult<Work>| {
        part(&VerbContext { facts: &facts, finds_restart: &|| true, ..*context }).map(|more| {
            more.actions.iter().for_each(|draft| effects::apply(&mut facts, &draft.action));
            work.append(more);
        })
    };
    // If the host reboots halfway, etcd must not start without its data.
    then(&|context| set_state(context, ServiceState::Stopped, false))?;
    then(&|context| Ok(vec![copy(context, &spec.data_dir, &to)].into()))?;
    then(&|context| change_settings(context, spec, &to))?;
    let state = match service.is_some_and(|found| found.is_running()) {
        true => ServiceState::Running,
        false => ServiceState::Stopped,
    };
    then(&|context| set_state(context, state, service.is_some_and(|found| found.enabled)))?;
    work.notes.extend(notes(context, spec, &to, bytes));
    work.requires.push(Guard::DiskFree {
        hosts: vec![spec.host.clone()],
        // Rounded, so that a few writes don't make a saved plan stale.
        bytes: (bytes + bytes / 10).next_multiple_of(LOG_FILE_BYTES),
        path: Some(to),
    });
    Ok(work)
}

/// Returns the size of the data.
fn check(context: &VerbContext<'_>, spec: &MemberSpec, to: &str) -> PlanResult<u64> {
    let host = &spec.host;
    let from = &spec.data_dir;
    let dirs = &context.facts.data_dirs;
    if walk::uses(context.call.run.checked, Verb::Archive) {
        return refuse(
            "a run can't both move and replace the members' data",
            "move it in a run of its own",
        );
    }
    let Some(data) = dirs.get(from).filter(|data| data.has_member) else {
        return refuse(
            format!("`{host}` has no member's data in {from}"),
            "until the move, `etcd_data_dir` must name the old directory, or not be set",
        );
    };
    if Path::new(to).starts_with(from) || Path::new(from).starts_with(to) {
        return refuse(
            format!("one of {from} and {to} is within the other"),
            "choose a directory elsewhere",
        );
    }
    if let Some(mount) = dirs.get(to).and_then(|dir| dir.missing_mount.as_ref()) {
        return refuse(
            format!("{mount} isn't mounted on `{host}`"),
            format!("run `mount {mount}` there"),
        );
    }
    if dirs.get(to).is_some_and(|dir| dir.exists && !dir.empty) {
        return refuse(
            format!("{to} on `{host}` isn't empty"),
            "move its content away, or name a new directory in it",
        );
    }
    if context.installation(spec).has_dynamic_user() {
        return refuse(
            format!("etcd on `{host}` has `DynamicUser=yes`, so it can't write to {to}"),
            "give its unit a fixed user first",
        );
    }
    crate::verbs::data::check_movable(context, spec)?;
    Ok(data.bytes)
}

fn set_state(
    context: &VerbContext<'_>,
    state: ServiceState,
    starts_at_boot: bool,
) -> PlanResult<Work> {
    let spec = context.call.member()?;
    let word = if starts_at_boot { "enabled" } else { "disabled" };
    let arguments = &BTreeMap::from([("enabled", Value::Text(word.to_owned()))]);
    let context = VerbContext { call: VerbCall { arguments, ..context.call }, ..*context };
    let service = Service { name: spec.unit.clone(), member: Some(spec) };
    Ok(vec![runtime::change_state(&context, &service, state)?].into())
}

/// The undo copies the data back. With its old copy, the member would forget writes that it has confirmed.
fn copy(context: &VerbContext<'_>, from: &str, to: &str) -> ActionDraft {
    let aside = |dir: &str| format!("{dir}.moved-{}", context.call.run.id);
    let action = |from: &str, to: &str| Action::MoveDataDir {
        from: from.to_owned(),
        to: to.to_owned(),
        aside: aside(from),
    };
    ActionDraft {
        summary: format!("move {from} to {to}"),
        change: changes(format!("the old copy is kept as {}", aside(from))),
        action: action(from, to),
        undo: vec![action(to, from)],
    }
}

fn change_settings(context: &VerbContext<'_>, spec: &MemberSpec, to: &str) -> PlanResult<Work> {
    let Some(manifest) = runtime::watched_file(&context.installation(spec)) else {
        let next = next_settings(context.facts, spec);
        let log =
            next.get("wal-dir").and_then(|dir| dir.strip_prefix(&format!("{}/", spec.data_dir)));
        let mut edits = vec![("data-dir".to_owned(), Some(to.to_owned()))];
        edits.extend(log.map(|rest| ("wal-dir".to_owned(), Some(format!("{to}/{rest}")))));
        return settings::apply(context, spec, edits);
    };
    let text = TheirFiles::of(context, spec)?.texts.remove(manifest).unwrap_or_default();
    let file =
        SettingsFile::new(manifest, Format::Manifest, text).with_directory(&spec.data_dir, to);
    let checked = || {
        let settings = file.settings()?;
        let pod = StaticPod::read(&file)?;
        pod.check_paths(&settings).map(|()| pod.on_host(&settings).data_dir("/"))
    };
    if checked().map_err(|why| settings_error(context, why.to_string()))? != to {
        return Err(
            settings_error(context, format!("{manifest} doesn't set `data-dir` itself")).into()
        );
    }
    let mut work = settings::edit(context, spec, vec![file])?;
    work.notes.extend(
        context.installation(spec).tool().map(|tool| tool.advice_for("data-dir").to_owned()),
    );
    Ok(work)
}

fn notes(context: &VerbContext<'_>, spec: &MemberSpec, to: &str, bytes: u64) -> Vec<String> {
    let facts = context.facts;
    let from = &spec.data_dir;
    let mut notes = Vec::new();
    if spec.is_declared("etcd_data_dir") {
        notes.push(format!("afterwards, set `etcd_data_dir={to}` in the inventory"));
    }
    if let [_, log] = spec.data_dirs().as_slice() {
        notes.push(format!("the WAL stays in {log}"));
    }
    let (Some(old), Some(new)) = (facts.disks.get(from), facts.disks.get(to)) else {
        return notes;
    };
    let fstab = facts.files.get(FSTAB).and_then(|file| file.content.as_deref()).unwrap_or_default();
    let mut mounts = fstab
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_whitespace().nth(1));
    if old.mount == new.mount {
        notes.push(format!("{to} is on the same file system as {from}: is the new disk mounted?"));
    } else if new.mount != "/" && !mounts.any(|mount| mount.trim_end_matches('/') == new.mount) {
        notes.push(format!(
            "{FSTAB} doesn't have {}: make sure that it is mounted at boot",
            new.mount
        ));
    }
    if old.available < bytes {
        notes.push(format!(
            "an undo needs {} on the disk of {from}: delete the old copy before a rollback",
            units::bytes(bytes)
        ));
    }
    notes
}
