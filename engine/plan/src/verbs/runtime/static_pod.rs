//! `service` and `install` for static pods. With kubeadm, etcd and API servers have no unit: the
//! kubelet reads their manifests.

use std::net::IpAddr;

use runbook_etcd::{
    Format, ImageRoots, SettingsError, SettingsFile, StaticPod, image_version, image_with_version,
};
use runbook_model::action::{Action, ServiceState};
use runbook_model::facts::PATH_DIRS;
use runbook_model::facts::StaticPodFacts;
use runbook_model::host::MemberSpec;
use runbook_model::installation::Installation;
use runbook_model::installation::Runtime;
use runbook_model::plan::Change;
use runbook_model::shell::quote;
use runbook_model::version::Version;

use super::LaterTool;
use super::wait_s;
use crate::error::{PlanResult, quoted};
use crate::verbs::member::configure::CERTIFICATES;
use crate::verbs::member::settings::{TheirFiles, edit, settings_error};
use crate::verbs::{ActionDraft, VerbCall, VerbContext, Work, changes, refuse, unchanged};
use crate::{host_files, patches, paths};

/// Pulls an image before the pod stops, so that the member isn't down for longer than necessary.
const PULL_IMAGE: &str = r#"if command -v crictl >/dev/null; then exec crictl pull "$IMAGE"; fi
exec ctr -n k8s.io images pull "$IMAGE""#;
const HAS_IMAGE: &str = r#"crictl inspecti -q "$IMAGE" && exit
ctr -n k8s.io images ls -q "name==$IMAGE" | grep -q ."#;

/// Only the host can tell whether that is needed: it may reboot before the start.
const KUBELET_RESTART: &str = ", and restart the kubelet if it ignores the manifest";

/// Stops, starts or restarts the pod.
pub(super) fn change_state(
    context: &VerbContext<'_>,
    name: &str,
    pod: &StaticPodFacts,
    state: ServiceState,
) -> ActionDraft {
    let manifests = paths::parent(&pod.manifest);
    let own_backup_dir = backup_dir(&context.call, &pod.manifest);
    let backup_dir = pod.moved_to.clone().unwrap_or(own_backup_dir);
    let to = |state| Action::StaticPod {
        name: name.to_owned(),
        manifest: pod.manifest.clone(),
        aside: backup_dir.clone(),
        moved_by_hand: pod.moved_by_hand.first().map(|file| file.path.clone()),
        state,
        // The step's time also has to be enough to stop the pod first, and to report a failure.
        wait_s: wait_s(context) * 2 / 3,
    };
    let kept = format!("its manifest kept in {backup_dir}");
    let back = match pod.moved_by_hand.first() {
        Some(file) => format!("stopped -> running, {} back in {manifests}", file.path),
        None => format!("stopped -> running, its manifest back in {manifests}"),
    };
    let is_running = pod.moved_to.is_none();
    let service = context.facts.services.get(name);
    let has_process = !pod.is_idle && service.is_some_and(|service| service.pid != 0);
    let (word, change, undo) = match (state, is_running) {
        (ServiceState::Stopped, true) => {
            ("stop", changes(format!("running -> stopped, {kept}")), Some(ServiceState::Running))
        }
        // The kubelet may have ignored that someone moved the manifest.
        (ServiceState::Stopped, false) if has_process => {
            ("stop", changes(format!("running -> stopped, {kept}")), Some(ServiceState::Running))
        }
        (ServiceState::Stopped, false) => ("stop", unchanged(format!("stopped, {kept}")), None),
        (ServiceState::Running | ServiceState::Reloaded, true) if pod.is_idle => {
            let change = changes("not running -> running, without the kubelet's back-off");
            ("start", change, Some(ServiceState::Running))
        }
        (ServiceState::Running | ServiceState::Reloaded, true) => {
            ("start", unchanged("running"), None)
        }
        (_, false) => ("start", changes(back), Some(ServiceState::Stopped)),
        // The undo of changed files needs a restart, too.
        (ServiceState::Restarted, true) => {
            ("restart", changes("running -> restarted"), Some(ServiceState::Restarted))
        }
    };
    let state = match (state, is_running) {
        (ServiceState::Restarted, false) => ServiceState::Running,
        _ => state,
    };
    let may_restart_kubelet =
        state != ServiceState::Stopped && !matches!(change, Change::None { .. });
    let kubelet = if may_restart_kubelet { KUBELET_RESTART } else { "" };
    let mut undo: Vec<_> = undo.map(to).into_iter().collect();
    // The manifest of an idle pod only has to be back in place: the pod may have been crashing.
    if is_running
        && state == ServiceState::Running
        && let Some((_, wait_s)) = undo.first_mut().and_then(Action::service_state_mut)
    {
        *wait_s = 0;
    }
    ActionDraft {
        summary: format!("{word} static pod {name}{kubelet}"),
        action: to(state),
        change,
        undo,
    }
}

/// `install etcd`: the pod's image has the binaries, so a version is an image.
pub(super) fn install(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<Work> {
    let installed = TheirFiles::of(context, spec)?;
    let image = installed.next_start.image.clone().unwrap_or_default();
    let Some(new_image) = other_image(context, &image)? else {
        return Ok(Work::skipped(format!(
            "nothing is installed: etcd is in the pod's image, {image}"
        )));
    };
    let manifest = installed.next_start.set_image(&new_image, &installed.texts);
    let manifest = manifest.map_err(|why| settings_error(context, why.to_string()))?;
    let mut work = pull(context, new_image);
    work.append(edit(context, spec, vec![manifest])?);
    work.notes.push(
        "kubeadm sets its own image again at the next upgrade, unless its configuration has `etcd.local.imageTag`"
            .to_owned(),
    );
    Ok(work)
}

/// The image with the version that `install` names, unless it already has that version.
fn other_image(context: &VerbContext<'_>, image: &str) -> PlanResult<Option<String>> {
    let wanted = context.call.text("version")?;
    let wanted = wanted.as_deref().and_then(Version::parse);
    let wanted = wanted.filter(|wanted| image_version(image) != Some(*wanted));
    let other = wanted.map(|wanted| image_with_version(image, wanted)).transpose();
    other.map_err(|why| {
        settings_error(context, format!("the version of {image} can't be changed: {why}")).into()
    })
}

/// Finds a tool in the image that the pod has by then. Its path is known only once it is pulled.
pub(super) fn later_tool(
    installation: &Installation<'_>,
    name: &str,
    version: &str,
) -> Option<LaterTool> {
    // The probe finds no etcd in the layers of other container engines and snapshotters.
    let etcd = installation.facts.tool("etcd")?;
    let function = ImageRoots::around(&etcd.path, quote).image_tool();
    (!PATH_DIRS.contains(&paths::parent(&etcd.path))).then(|| LaterTool::Found {
        script: format!(
            "{function}TOOL=$(image_tool \"$NAME\" \"$VERSION\")\n\
             [ -n \"$TOOL\" ] || {{ echo \"the image of etcd $VERSION has no $NAME\"; exit 1; }}\n"
        ),
        env: vec![("NAME".to_owned(), name.to_owned()), ("VERSION".to_owned(), version.to_owned())],
    })
}

/// Pulls an image ahead of time, if the host has a program for that.
fn pull(context: &VerbContext<'_>, image: String) -> Work {
    if !["crictl", "ctr"].iter().any(|name| context.facts.has_program(name)) {
        return Work::left_undone(
            "the host has neither `crictl` nor `ctr`: the kubelet pulls the image, and the member is down until it has".to_owned(),
        );
    }
    Work::from(vec![ActionDraft {
        summary: format!("pull {image}"),
        action: Action::Shell {
            script: PULL_IMAGE.to_owned(),
            env: vec![("IMAGE".to_owned(), image)],
            creates: None,
            check: Some(HAS_IMAGE.to_owned()),
            read_only: false,
            late: Default::default(),
        },
        change: Change::Unknown { why: "the host may already have it".to_owned() },
        undo: Vec::new(),
    }])
}

/// Where this run keeps the manifest of a stopped pod. The kubelet would run any file in its own
/// directory.
fn backup_dir(call: &VerbCall<'_>, manifest: &str) -> String {
    format!("{}.runbook-{}", paths::parent(manifest), call.run.id)
}

/// Where [`create`] writes the manifest, if the member has one.
pub(super) fn staging_path(call: &VerbCall<'_>, spec: &MemberSpec) -> Option<String> {
    let manifest = spec.settings_files.first()?;
    let (dir, name) = manifest.rsplit_once('/')?;
    let is_manifest = name == format!("{}.yaml", spec.unit) || dir.ends_with("/manifests");
    is_manifest.then(|| format!("{}/{name}", backup_dir(call, manifest)))
}

/// `install etcd` for a new member: a stopped pod like that of another member.
pub(super) fn create(context: &VerbContext<'_>, spec: &MemberSpec, path: &str) -> PlanResult<Work> {
    let sibling = context.call.run.members.iter().find_map(|other| {
        let found = context.observed.installation_on_host(&other.host)?;
        let (Runtime::StaticPod(pod), Some(_)) = (found.runtime, found.process) else {
            return None;
        };
        let text = found.facts.files.get(&pod.path())?.content.as_deref()?;
        Some((other, SettingsFile::new(&pod.manifest, Format::Manifest, text)))
    });
    let error = |why: String| settings_error(context, why);
    let (other, manifest) =
        sibling.ok_or_else(|| error("no running member has a manifest to copy".to_owned()))?;
    let named = [spec, other].into_iter().find(|member| member.address.parse::<IpAddr>().is_err());
    if let Some(MemberSpec { host, address, .. }) = named {
        return refuse(
            format!(
                "a new manifest needs the IP address of `{host}`, not the name {}",
                quoted(address)
            ),
            "set `etcd_address` for that host",
        );
    }
    let original = manifest.clone();
    let (manifest, pod) = adapt(&manifest, other, spec)
        .map_err(|why| error(format!("the manifest of `{}` can't be copied: {why}", other.host)))?;
    let image = other_image(context, &pod.image)?.unwrap_or(pod.image);
    let manifest = manifest.set_image(&image).map_err(|why| error(why.to_string()))?;
    let mut work = pull(context, image);
    let access = host_files::root_access;
    work.actions.extend(host_files::create_missing_directory(
        context.facts,
        paths::parent(path),
        access(0o700),
    ));
    work.actions.push(host_files::write_file(
        context.facts,
        path,
        patches::copy(&other.host, &original.path, &original.text, manifest.text),
        access(0o600),
    ));
    Ok(work)
}

/// The manifest of `other`, with the name, addresses and files of a new member. `configure member`
/// sets the rest.
fn adapt(
    manifest: &SettingsFile,
    other: &MemberSpec,
    spec: &MemberSpec,
) -> Result<(SettingsFile, StaticPod), SettingsError> {
    let mut new = manifest.with_address(&other.address, &spec.address);
    if let Some(private) = other.private_address() {
        let own = spec.listen_address.map(|address| address.to_string());
        new = new.with_address(&private.to_string(), own.as_ref().unwrap_or(&spec.address));
    }
    for (flag, setting) in manifest.settings()?.iter() {
        let value = match flag {
            "advertise-client-urls" => spec.client_url(),
            "initial-cluster" => setting.value.clone(),
            _ if flag.ends_with("-file") => {
                let name = CERTIFICATES.iter().find(|name| other.pki_file(name) == setting.value);
                spec.pki_file(name.ok_or_else(|| SettingsError {
                    place: manifest.path.clone(),
                    reason: format!(
                        "a new member wouldn't get {}, the file of `{flag}`",
                        setting.value
                    ),
                })?)
            }
            _ => continue,
        };
        new = new.set(flag, &value)?;
    }
    new = new.set("name", &spec.name)?.with_directory(&other.data_dir, &spec.data_dir);
    let pod = StaticPod::read(&new)?;
    pod.check_paths(&new.settings()?)?;
    Ok((new, pod))
}
