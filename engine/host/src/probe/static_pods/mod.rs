//! Static pods, wherever their manifests are.

use std::collections::BTreeMap;

use runbook_etcd::{CONFIG_FILE, Format, NextStart, SettingsError, SettingsFile, StaticPod};
use runbook_model::facts::{
    DataOutsideVolumes, EtcdProcess, FileFacts, FileKind, Launcher, MovedManifest, ServiceFacts,
    StaticPodFacts, Volume, sha256,
};
use runbook_model::installation::has_member_settings;

use super::ProbeAnswers;
use super::services::systemd_units;
use crate::frame::Frame;

/// The output of `tell_manifest`.
#[derive(Clone)]
pub(super) struct FoundManifest {
    name: String,
    pod: StaticPodFacts,
    /// Its mode, owner and group.
    access: String,
    /// It has the path in the kubelet's directory, even if the manifest is elsewhere now.
    file: SettingsFile,
}

/// An etcd that can't get its ports or its database has exited after this time.
const STEADY_MS: i64 = 15_000;

impl FoundManifest {
    /// Only valid while the process still has the pod's own paths.
    fn has_started(&self, process: &EtcdProcess) -> bool {
        let in_pod = self.file.settings().map(|settings| settings.data_dir("/"));
        process.launcher == Launcher::Pod && in_pod.is_ok_and(|dir| process.data_dir == Some(dir))
    }

    /// `modified_s` is given if a person has moved the manifest.
    fn parse(name: &str, text: &str, modified_s: Option<i64>) -> Option<Self> {
        let mut parts = text.splitn(4, '\n');
        let mut line = || parts.next().unwrap_or_default();
        let manifests = line();
        let path = line();
        let access = line();
        let content = line();
        let (dir, file_name) = path.rsplit_once('/')?;
        // People rename a manifest when they move it, and runs don't.
        let own_path = match modified_s {
            Some(_) => format!("{manifests}/{name}.yaml"),
            None => format!("{manifests}/{file_name}"),
        };
        let file = SettingsFile::new(own_path, Format::Manifest, content);
        let moved = modified_s.map(|modified_s| MovedManifest {
            path: path.to_owned(),
            modified_s,
            sha256: sha256(content.as_bytes()),
            data_dir: next_start(&file).ok().map(|next| next.settings.data_dir("/")),
        });
        let pod = StaticPodFacts {
            manifest: file.path.clone(),
            moved_to: (path != file.path).then(|| dir.to_owned()),
            copies: Vec::new(),
            moved_by_hand: moved.into_iter().collect(),
            is_idle: false,
        };
        Some(Self { name: name.to_owned(), pod, access: access.to_owned(), file })
    }
}

/// `services` calls them, with the names of its units.
pub(super) const SCRIPTS: &str = concat!(
    include_str!("static_pods.sh"),
    include_str!("pod_identity.sh"),
    include_str!("moved.sh")
);

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "static-pod" => answers.read_static_pod(frame),
        "idle-pod" => answers.read_idle_pod(),
        "moved-manifest" => answers.read_moved_manifest(frame),
        "other-manifest" => answers.read_other_manifest(frame),
        "unreadable-manifest" => answers.read_unreadable_manifest(frame),
        "installation-trace" => answers.facts.installation_trace = Some(frame.text()),
        "kubelet" => answers.facts.static_pod_dir = Some(frame.text()),
        "node-name" => answers.facts.node_name = node_name(&frame.text()),
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    fn read_unreadable_manifest(&mut self, frame: &Frame) {
        let units = systemd_units(&self.request.services);
        if let Some(unit) = frame.subject(&units) {
            let settings = &mut self.facts.unreadable_settings;
            settings.insert((*unit).to_owned(), frame.text());
        }
    }

    fn read_static_pod(&mut self, frame: &Frame) {
        let units = systemd_units(&self.request.services);
        let name = frame.subject(&units);
        self.manifests
            .extend(name.and_then(|name| FoundManifest::parse(name, &frame.text(), None)));
    }

    fn read_idle_pod(&mut self) {
        if let Some(found) = self.manifests.last_mut() {
            found.pod.is_idle = true;
        }
    }

    /// Chooses between each manifest and a unit of the same name, once units and processes are known.
    pub(super) fn add_static_pods(&mut self) {
        for found in std::mem::take(&mut self.manifests) {
            if found.pod.moved_by_hand.is_empty() {
                if self.is_unit_in_charge(&found) {
                    continue;
                }
                self.facts.unreadable_settings.remove(&found.name);
                self.add_pod(&found);
            }
            self.manifests.push(found);
        }
    }

    /// Next to a static pod, a unit is usually left over from a package. It only counts if it runs,
    /// and systemd also says that of a unit that exits at each start because the pod has its ports.
    fn is_unit_in_charge(&self, found: &FoundManifest) -> bool {
        let unit = self.facts.services.get(&found.name);
        let Some(unit) = unit.filter(|unit| unit.is_running()) else {
            return false;
        };
        let age_ms = self.facts.process_ages_ms.get(&unit.pid);
        let is_starting = unit.active == "activating";
        let is_young = age_ms.is_none_or(|ms| *ms < STEADY_MS);
        let is_between_starts = is_starting && unit.pid == 0;
        let keeps_failing = is_between_starts || (unit.restarts > 0 && (is_starting || is_young));
        let is_from_package =
            unit.next_start.as_ref().is_some_and(|next| !has_member_settings(&next.settings));
        let mut processes = self.facts.etcd_processes.iter();
        let pod_runs = processes.any(|process| found.has_started(process));
        !(keeps_failing && (pod_runs || is_from_package))
    }

    fn read_moved_manifest(&mut self, frame: &Frame) {
        let [name, modified_s] = frame.arguments();
        let parse =
            || FoundManifest::parse(name.word()?, &frame.text(), Some(modified_s.number()?));
        let Some(found) = parse() else { return };
        let Some(first) = self.manifests.iter_mut().find(|known| known.name == found.name) else {
            return self.manifests.push(found);
        };
        let known = &mut first.pod.moved_by_hand;
        for file in found.pod.moved_by_hand {
            if known.iter().all(|other| other.sha256 != file.sha256) {
                known.push(file);
            }
        }
    }

    /// Uses the moved manifests, once the units are known. Next to a unit that someone has set up,
    /// it is the manifest that is left over.
    pub(super) fn add_moved_pods(&mut self) {
        let mut moved = self.manifests.clone();
        moved.retain(|found| !found.pod.moved_by_hand.is_empty());
        for found in moved {
            let is_set_up = |unit: &ServiceFacts| {
                let next = unit.next_start.as_ref();
                unit.exists && next.is_none_or(|next| has_member_settings(&next.settings))
            };
            match self.facts.services.get(&found.name) {
                Some(unit) if is_set_up(unit) => continue,
                Some(_) => self.add_pod(&found),
                None => {}
            }
            if found.name != "etcd" {
                self.facts.moved_pods.insert(found.name, found.pod);
            }
        }
    }

    fn add_pod(&mut self, found: &FoundManifest) {
        let content = &found.file.text;
        let is_active = found.pod.moved_to.is_none();
        let next_start = next_start(&found.file);
        let mut access = found.access.split(' ');
        let mut word = || access.next().unwrap_or_default();
        let file = FileFacts {
            kind: FileKind::File,
            mode: u32::from_str_radix(word(), 8).unwrap_or(0o600),
            owner: word().to_owned(),
            group: word().to_owned(),
            size: content.len() as u64,
            sha256: Some(sha256(content.as_bytes())),
            // Manifests of other pods may have secrets.
            content: next_start.is_ok().then(|| content.clone()),
            ..FileFacts::default()
        };
        let service = ServiceFacts {
            exists: true,
            enabled: is_active,
            active: if is_active { "active" } else { "inactive" }.to_owned(),
            problem: next_start.as_ref().err().map(ToString::to_string),
            next_start: next_start.ok(),
            static_pod: Some(found.pod.clone()),
            data_outside_volumes: data_outside_volumes(&found.file),
            ..ServiceFacts::default()
        };
        self.facts.services.insert(found.name.clone(), service);
        self.facts.files.insert(found.pod.path(), file);
    }

    /// Reads the path of another file in the kubelet's directory on the first line, and then its text.
    fn read_other_manifest(&mut self, frame: &Frame) {
        let text = frame.text();
        let (path, content) = text.split_once('\n').unwrap_or_default();
        let other = SettingsFile::new(path, Format::Manifest, content);
        let units = systemd_units(&self.request.services);
        let name = frame.subject(&units);
        if let Some(found) = self.manifests.last_mut()
            && name.is_some_and(|name| *name == found.name)
            && found.file.is_same_pod(&other)
        {
            found.pod.copies.push(path.to_owned());
        }
    }

    /// Finds the process of each static pod, and gives it the host's paths.
    pub(super) fn add_pod_processes(&mut self) {
        for found in &self.manifests {
            let FoundManifest { name, file, .. } = found;
            let (Ok(pod), Ok(settings)) = (StaticPod::read(file), file.settings()) else {
                continue;
            };
            let mut processes = self.facts.etcd_processes.iter_mut();
            if let Some(process) = processes.find(|process| found.has_started(process))
                && let Some(service) = self.facts.services.get_mut(name)
                && service.static_pod.is_some()
            {
                process.settings = pod.on_host(&process.settings);
                process.data_dir = Some(pod.on_host(&settings).data_dir("/"));
                service.pid = process.pid;
            }
        }
    }
}

/// The kubelet writes a node's name in lower case. The name may become a member's, and part of paths.
fn node_name(text: &str) -> Option<String> {
    let name = text.trim().to_ascii_lowercase();
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
    is_valid.then_some(name)
}

fn data_outside_volumes(manifest: &SettingsFile) -> Option<DataOutsideVolumes> {
    let pod = StaticPod::read(manifest).ok()?;
    let settings = manifest.settings().ok()?;
    let data_dir = settings.data_dir("/");
    // With a configuration file, the flags don't say where the data is.
    if settings.get(CONFIG_FILE).is_some() || pod.host_path(&data_dir).is_some() {
        return None;
    }
    let volumes = pod.mounts.into_iter().map(|(mounted_at, on_host)| Volume {
        on_host: on_host.trim_end_matches('/').to_owned(),
        mounted_at,
    });
    Some(DataOutsideVolumes { data_dir, volumes: volumes.collect() })
}

/// How a static pod starts etcd.
fn next_start(manifest: &SettingsFile) -> Result<NextStart, SettingsError> {
    let next = NextStart::from_manifest(manifest, &BTreeMap::new())?;
    if let Some(file) = next.settings.get(CONFIG_FILE) {
        return Err(SettingsError {
            place: manifest.path.clone(),
            reason: format!("the pod reads its settings from {file}"),
        });
    }
    StaticPod::read(manifest)?.check_paths(&manifest.settings()?)?;
    Ok(next)
}

#[cfg(test)]
mod tests {
    use runbook_model::facts::{ProbeRequest, ServiceQuery};
    use runbook_model::host::ServiceManager;

    use super::*;
    use crate::KnownTools;

    const MANIFEST: &str = "/m\n/m/etcd.yaml\n600 root root
kind: Pod
spec:
  containers:
  - name: etcd
    command: [etcd, --data-dir=/data]
    volumeMounts:
    - {name: data, mountPath: /dat}
  volumes:
  - {name: data, hostPath: {path: /data/}}
";

    /// The member's service on a host where that pod runs, next to a unit in this state.
    fn service(unit: &str) -> ServiceFacts {
        let request = ProbeRequest {
            services: vec![ServiceQuery {
                unit: "etcd".to_owned(),
                manager: ServiceManager::Systemd,
                run_dir: None,
            }],
            ..ProbeRequest::default()
        };
        let mut answers = ProbeAnswers::new(&request, None);
        for (head, text) in [
            ("units", format!("LoadState=loaded\n{unit}\n").as_str()),
            ("static-pod 0", MANIFEST),
            ("etcd 7 0 0", "/\n/kubepods/a\n=\netcd\n--data-dir=/data\n"),
        ] {
            let frame =
                Frame { head: head.split(' ').map(str::to_owned).collect(), payload: text.into() };
            answers.read(&frame, &KnownTools::new());
        }
        answers.finish(0, 0).0.services["etcd"].clone()
    }

    #[test]
    fn a_unit_that_keeps_failing_next_to_the_pod_is_not_the_member() {
        for (unit, is_pod) in [
            ("ActiveState=inactive", true),
            ("ActiveState=activating\nMainPID=0", true),
            ("ActiveState=active\nMainPID=9\nNRestarts=4", true),
            ("ActiveState=activating\nMainPID=9\nNRestarts=0", false),
            ("ActiveState=active\nMainPID=9\nNRestarts=0", false),
        ] {
            assert_eq!(service(unit).static_pod.is_some(), is_pod, "{unit}");
        }
    }

    #[test]
    fn data_that_no_volume_holds_is_reported_with_the_volumes() {
        let outside = service("ActiveState=inactive").data_outside_volumes;
        let expected = DataOutsideVolumes {
            data_dir: "/data".to_owned(),
            volumes: vec![Volume { on_host: "/data".to_owned(), mounted_at: "/dat".to_owned() }],
        };
        assert_eq!(outside, Some(expected));
    }
}
