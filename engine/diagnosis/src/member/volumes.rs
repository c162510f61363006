//! A pod or a container whose data is on its host, but not mounted where etcd looks for it.

use runbook_etcd::{Format, SettingsFile};
use runbook_model::data::{CopyState, found};
use runbook_model::facts::{DataOutsideVolumes, HostFacts, Volume};
use runbook_model::host::MemberSpec;
use runbook_model::shell::quote;

use super::Member;
use crate::finding::is_plain_path;
use crate::{Cause, Finding};

impl Member<'_> {
    /// etcd starts empty then, and may well serve.
    pub(super) fn misplaced_volume(&self) -> Option<Finding> {
        let facts = self.view.facts(&self.spec.host)?;
        let service = facts.services.get(&self.spec.unit)?;
        let DataOutsideVolumes { data_dir, volumes } = service.data_outside_volumes.as_ref()?;
        let manifest = service.runtime().manifest_path();
        let volume = volumes.iter().find(|volume| has_unused_data(&volume.on_host, facts));
        let on_host = match volume {
            Some(volume) => &volume.on_host,
            // kubeadm uses the same path on both sides, so the volume may have been deleted.
            None if manifest.is_some() && has_unused_data(data_dir, facts) => data_dir,
            None => return None,
        };

        let (kind, definition) = match &manifest {
            Some(path) => ("pod", path.as_str()),
            None => ("container", "the container's definition"),
        };
        let summary = format!(
            "it doesn't use its data in {on_host}: its data directory {data_dir} is only in the {kind}, not on the host"
        );
        let evidence =
            volume.map(|volume| format!("{definition} mounts {on_host} at {}", volume.mounted_at));

        let status = self.view.cluster.status(&self.spec.host);
        let has_new_writes = status.is_some_and(|status| status.revision > 1);
        let mut task = match volume {
            Some(volume) if volume.mounted_at == *on_host => {
                format!("in {definition}, set etcd's `data-dir` to {on_host}")
            }
            Some(_) | None => format!("in {definition}, mount {on_host} at {data_dir}"),
        };
        if manifest.is_none() {
            task += ", and create the container again";
        }
        if has_new_writes {
            task += &format!(
                "; that deletes the keys in the {kind}, so save a snapshot first if you need them"
            );
        }
        // Only a member that is down, or shows that it is empty, has nothing to lose.
        let probe = self.view.cluster.members.get(&self.spec.host);
        let is_empty =
            status.map_or(probe.is_some_and(|probe| probe.is_down()), |_| !has_new_writes);
        let command = match (manifest, volume) {
            (Some(manifest), Some(volume)) if is_empty => correction(&manifest, data_dir, volume),
            _ => None,
        };
        Some(
            Finding::new(Cause::NotMounted, summary)
                .shown_by(evidence)
                .with_task(task)
                .done_by(command),
        )
    }

    /// The kubelet creates a `hostPath` that has a typo, and API servers soon write to the empty member.
    /// Until they have, the old data is a finding by itself. A restore by hand also changes that path,
    /// but its WAL doesn't begin with a new cluster's first entry.
    pub(super) fn wrong_host_path(&self) -> Option<Finding> {
        let MemberSpec { host, data_dir, .. } = self.spec;
        let log = self.view.stored_data(host)?.log.as_ref()?;
        if log.base_index != 0 || !self.view.is_led(host) || !self.view.serves_data() {
            return None;
        }
        let facts = self.view.facts(host)?;
        let service = facts.services.get(&self.spec.unit)?;
        let manifest = service.runtime().manifest_path()?;
        let text = facts.files.get(&manifest)?.content.as_deref()?;
        let settings = SettingsFile::new(&manifest, Format::Manifest, text).settings();
        let in_pod = settings.ok()?.data_dir("/");
        let copies = found::in_state(self.view, CopyState::is_recoverable);
        let place = Some((host.clone(), in_pod.clone()));
        let real = copies.iter().find(|copy| copy.directory() == place)?;

        let summary =
            format!("it doesn't use its data in {in_pod}: it has started empty in {data_dir}");
        let evidence = [
            format!("{manifest} mounts {data_dir} at {in_pod}"),
            format!("{in_pod} on the host is at {}", real.dated_position()),
        ];
        let task = format!(
            "in {manifest}, set the volume's `hostPath` to {in_pod}; the keys written since stay behind in {data_dir}. If the cluster was meant to start empty, move {in_pod} off the host instead"
        );
        Some(Finding::new(Cause::NotMounted, summary).shown_by(evidence).with_task(task))
    }
}

/// Whether a directory of the host has a member's data that no etcd has open.
fn has_unused_data(path: &str, facts: &HostFacts) -> bool {
    let mut found = facts.copies.found.iter();
    let own = facts.data_dirs.get(path);
    own.is_some_and(|dir| dir.has_member && !dir.is_locked)
        || found.any(|copy| copy.is_directory() && copy.path == path)
}

/// The command that corrects the one path which differs from the host's. None if both differ.
fn correction(manifest: &str, data_dir: &str, volume: &Volume) -> Option<String> {
    let (key, wrong) = if volume.mounted_at == volume.on_host {
        ("--data-dir=", data_dir)
    } else if data_dir == volume.on_host {
        ("mountPath: ", volume.mounted_at.as_str())
    } else {
        return None;
    };
    let right = &volume.on_host;
    (is_plain_path(wrong) && is_plain_path(right)).then(|| {
        format!(r#"sed -i -E "s#({key}\W?){wrong}(\W?)\$#\1{right}\2#" {}"#, quote(manifest))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_corrects_only_the_wrong_path() {
        let manifest = |data_dir: &str, mounted_at: &str| {
            format!(
                "- --data-dir={data_dir}\n- mountPath: \"{mounted_at}\"\n- mountPath: /var/lib/etc/pki\n  path: /var/lib/etcd\n"
            )
        };
        let right = "/var/lib/etcd";
        for (data_dir, mounted_at) in [(right, "/var/lib/etc"), ("/var/lib/etc", right)] {
            let volume = Volume { on_host: right.to_owned(), mounted_at: mounted_at.to_owned() };
            let filter = correction("-", data_dir, &volume).unwrap();
            let script = format!(
                "printf %s {} | {}",
                quote(&manifest(data_dir, mounted_at)),
                filter.replace(" -i", "")
            );
            let output = std::process::Command::new("sh").args(["-c", &script]).output();
            let corrected = String::from_utf8(output.unwrap().stdout).unwrap();
            assert_eq!(corrected, manifest(right, right));
        }
    }
}
