//! Gives claims their volumes back. A volume outlives its namespace, so it may have been deleted or
//! given to another claim since.

use std::collections::BTreeMap;

use serde_json::json;

use super::{Exporter, NamespaceContent, manifest};
use crate::object::Object;

const SCRIPT: &str = "reserve-volume.sh";

/// Empty unless the object is a claim that names a volume.
pub(super) fn volume_name(claim: &Object) -> &str {
    match claim.built_in_kind() {
        "PersistentVolumeClaim" => claim.text("/spec/volumeName"),
        _ => "",
    }
}

type ByName<'a> = BTreeMap<&'a str, &'a Object>;

/// The volumes in the lists of a [`NamespaceContent`].
pub(super) struct Volumes<'a> {
    shared: ByName<'a>,
    deleted_since: ByName<'a>,
    remaining: ByName<'a>,
}

impl<'a> Volumes<'a> {
    pub(super) fn new(content: &'a NamespaceContent) -> Self {
        let by_name = |objects: &'a [Object]| -> ByName<'a> {
            let volumes = objects.iter().filter(|o| o.kind() == "PersistentVolume");
            volumes.rev().map(|volume| (volume.name(), volume)).collect()
        };
        Self {
            shared: by_name(&content.shared),
            deleted_since: by_name(&content.deleted_since),
            remaining: by_name(&content.remaining),
        }
    }
}

fn policy(volume: &Object) -> &str {
    volume.text("/spec/persistentVolumeReclaimPolicy")
}

/// The claim that has the volume, as `namespace/name`, unless that is `claim`.
fn other_holder(volume: &Object, claim: &Object) -> Option<String> {
    let namespace = volume.text("/spec/claimRef/namespace");
    let name = volume.text("/spec/claimRef/name");
    let is_other = !name.is_empty() && (namespace, name) != (claim.namespace(), claim.name());
    is_other.then(|| format!("{namespace}/{name}"))
}

impl Exporter<'_> {
    /// Whether the claim's volume was deleted together with its disk.
    pub(super) fn has_lost_disk(&self, claim: &Object) -> bool {
        let volume = self.volume_of(claim);
        volume.is_some_and(|(volume, is_deleted)| is_deleted && policy(&volume) != "Retain")
    }

    /// The last version of the claim's volume, whose reclaim policy counts, and whether it's deleted.
    fn volume_of(&self, claim: &Object) -> Option<(Object, bool)> {
        let name = volume_name(claim);
        let then = self.volumes.shared.get(name)?;
        let is_same = |volume: &&&Object| volume.uid() == then.uid();
        let deleted = self.volumes.deleted_since.get(name).filter(is_same);
        let remaining = self.volumes.remaining.get(name).filter(is_same);
        let last = *deleted.or(remaining).unwrap_or(then);
        Some((last.clone(), deleted.is_some()))
    }

    /// A volume is reserved for the uid of the old claim, so the new one would stay Pending.
    pub(super) fn reserve_volume(&mut self, claim: &Object) {
        let name = volume_name(claim);
        let path = self.paths.get(claim.uid()).filter(|_| !name.is_empty());
        let Some(claim_path) = path.cloned() else {
            return;
        };
        let warning = self.volume_warning(claim);
        let warning = warning.map(|text| format!("PersistentVolume/{name} {text}"));
        self.export.warnings.extend(warning);
        let Some((volume, _)) = self.volume_of(claim) else {
            return;
        };
        let mut manifest = manifest::of(&volume);
        if let Some(spec) = manifest.json["spec"].as_object_mut() {
            let reference = json!({
                "apiVersion": "v1", "kind": claim.kind(),
                "namespace": claim.namespace(), "name": claim.name(),
            });
            spec.insert("claimRef".to_owned(), reference);
        }
        // Even a deleted disk may have snapshots, and only this manifest says which disk it was.
        let path = self.add_yaml("cluster/", &volume, manifest);
        if !self.has_lost_disk(claim) {
            let script = include_str!("reserve-volume.sh").to_owned();
            self.export.files.insert(SCRIPT.to_owned(), script);
            let command = format!("sh {}/{SCRIPT} {path} {claim_path}", self.directory);
            self.export.commands.push(command);
        }
    }

    /// Completes a sentence about the claim's volume.
    fn volume_warning(&self, claim: &Object) -> Option<String> {
        let title = claim.title();
        let instead = format!("remove `volumeName` from the manifest of {title}");
        let Some((volume, is_deleted)) = self.volume_of(claim) else {
            return Some(format!("isn't in this export. If it is gone, {instead}"));
        };
        Some(match (other_holder(&volume, claim), is_deleted) {
            _ if self.has_lost_disk(claim) => {
                format!("was deleted, so {title} asks for a new, empty volume")
            }
            (Some(other), false) => format!(
                "now belongs to the PVC {other}, so the commands stop there. Free it, or {instead}"
            ),
            (Some(other), true) => format!(
                "is created again, but the PVC {other} has used its disk since. For an empty volume, {instead}"
            ),
            (None, true) => format!(
                "was deleted, but its disk was retained, so it is created again. If the disk is gone, {instead}"
            ),
            (None, false) if policy(&volume) == "Retain" => return None,
            (None, false) => {
                format!("has the reclaim policy {}. If it is gone, {instead}", policy(&volume))
            }
        })
    }
}
