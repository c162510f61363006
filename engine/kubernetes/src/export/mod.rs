//! Turns the objects of a namespace into manifests that `kubectl create` accepts.
//!
//! The API server gives every new object a new uid. So what refers to a uid can only be set
//! afterward: the export also has patches, and the commands that apply them. These commands only name
//! files of the export, so nothing from an object becomes a word of the shell.

mod manifest;
mod selection;

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::object::Object;
use crate::text::{to_json, to_yaml};

#[derive(Debug, Default)]
pub struct NamespaceContent {
    /// The namespace, and the objects in it.
    pub objects: Vec<Object>,
    /// All volumes and CustomResourceDefinitions of that time.
    pub shared: Vec<Object>,
    /// Those of them that are known to be deleted by now.
    pub deleted_since: Vec<Object>,
}

#[derive(Debug, Default)]
pub struct Export {
    /// Texts by their paths in the export's directory. Names only have letters, digits, `-` and `.`.
    pub files: BTreeMap<String, String>,
    /// How many objects `kubectl create` makes.
    pub created: usize,
    /// Lines for a shell, in order.
    pub commands: Vec<String>,
    /// Objects as `Kind/name`, by the reason why they have no manifest.
    pub left_out: BTreeMap<&'static str, Vec<String>>,
    /// What the operator has to know. They contain the names of objects.
    pub warnings: Vec<String>,
}

/// `directory` is where the files will be, quoted for a shell.
pub fn export(content: &NamespaceContent, directory: &str) -> Export {
    let mut exporter = Exporter {
        content,
        directory,
        paths: BTreeMap::new(),
        export: Export::default(),
    };
    let created = exporter.select();
    exporter.add_definitions(&created);
    exporter
        .export
        .commands
        .push(format!("kubectl create -f {directory}"));
    for object in &created {
        exporter.add_manifest(object);
    }
    for object in &created {
        exporter.release_volume(object);
        exporter.restore_status(object);
        exporter.link_owners(object);
    }
    exporter.patch_default_account();
    exporter.export
}

struct Exporter<'a> {
    content: &'a NamespaceContent,
    directory: &'a str,
    /// The manifest of each object, by its old uid.
    paths: BTreeMap<&'a str, String>,
    export: Export,
}

impl<'a> Exporter<'a> {
    /// The objects to create, in order.
    fn select(&mut self) -> Vec<&'a Object> {
        let mut created = Vec::new();
        for object in &self.content.objects {
            match selection::why_left_out(object, &self.content.objects) {
                Some(why) => self
                    .export
                    .left_out
                    .entry(why)
                    .or_default()
                    .push(object.title()),
                None => created.push(object),
            }
        }
        created.sort_by_key(|object| selection::rank(object));
        self.export.created = created.len();
        created
    }

    /// Adds a file, and returns its path for a shell. `kubectl` reads files in the order of their names.
    fn add_file(&mut self, folder: &str, object: &Object, extension: &str, text: String) -> String {
        let is_safe = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.');
        let title = object.title().to_ascii_lowercase();
        let name = title
            .chars()
            .map(|c| Some(c).filter(is_safe).unwrap_or('-'));
        let name: String = name.take(100).collect();
        let number = self.export.files.len() + 1;
        let width = (self.content.objects.len() + self.content.shared.len())
            .to_string()
            .len();
        let path = format!("{folder}{number:0width$}-{name}.{extension}");
        self.export.files.insert(path.clone(), text);
        format!("{}/{path}", self.directory)
    }

    fn add_yaml(&mut self, folder: &str, object: &Object, manifest: Object) -> String {
        self.add_file(folder, object, "yaml", to_yaml(&manifest.into_json()))
    }

    fn add_patch(&mut self, object: &Object, patch: &Value) -> String {
        self.add_file("patches/", object, "json", to_json(patch, true) + "\n")
    }

    /// `target` is the manifest of the object.
    fn patch(&mut self, object: &Object, target: &str, options: &str, patch: &Value) {
        let file = self.add_patch(object, patch);
        let command =
            format!("kubectl patch -f {target}{options} --type merge --patch-file {file}");
        self.export.commands.push(command);
    }

    fn definition_of(&self, object: &Object) -> Option<&'a Object> {
        let (group, _) = object.text("/apiVersion").split_once('/')?;
        self.content.shared.iter().find(|definition| {
            definition.text("/spec/group") == group
                && definition.text("/spec/names/kind") == object.kind()
        })
    }

    fn is_deleted(&self, shared: &Object) -> bool {
        self.content
            .deleted_since
            .iter()
            .any(|deleted| deleted.uid() == shared.uid())
    }

    /// `kubectl` looks up all kinds before it creates anything, so definitions need a command of their
    /// own. Deleting a namespace leaves them alone.
    fn add_definitions(&mut self, created: &[&Object]) {
        let used = created
            .iter()
            .filter_map(|object| self.definition_of(object));
        let used: BTreeMap<_, _> = used.map(|found| (found.name(), found)).collect();
        for definition in used.into_values() {
            let path = self.add_yaml("cluster/", definition, manifest::of(definition));
            self.export.commands.extend([
                format!("kubectl get -f {path} -o name || kubectl create -f {path}"),
                format!("kubectl wait -f {path} --for condition=established"),
            ]);
        }
    }

    fn add_manifest(&mut self, object: &'a Object) {
        let mut manifest = manifest::of(object);
        if self.definition_of(object).is_some() && !self.has_status_subresource(object) {
            let status = object.json.get("status").cloned();
            status
                .into_iter()
                .for_each(|status| manifest.json["status"] = status);
        }
        if let Some(volume) = self
            .volume_of(object)
            .filter(|volume| self.is_deleted(volume))
        {
            manifest.remove("/spec", "volumeName");
            self.export.warnings.push(format!(
                "{} was deleted, so {} asks for a new, empty volume",
                volume.title(),
                object.title()
            ));
        }
        if !object.unknown_fields.is_empty() {
            self.export.warnings.push(format!(
                "the manifest of {} lacks what this version of runbook doesn't know: {}",
                object.title(),
                object.unknown_fields.join(", ")
            ));
        }
        let path = self.add_yaml("", object, manifest);
        self.paths.insert(object.uid(), path);
    }

    fn volume_of(&self, claim: &Object) -> Option<&'a Object> {
        let mut volumes = self.content.shared.iter();
        volumes.find(|volume| {
            claim.kind() == "PersistentVolumeClaim"
                && volume.kind() == "PersistentVolume"
                && volume.name() == claim.text("/spec/volumeName")
        })
    }

    /// The volume is still reserved for the uid of the old claim, so the new one would stay Pending.
    fn release_volume(&mut self, claim: &Object) {
        let Some(volume) = self.volume_of(claim).filter(|v| !self.is_deleted(v)) else {
            return;
        };
        let mut manifest = manifest::of(volume);
        for name in ["uid", "resourceVersion"] {
            manifest.remove("/spec/claimRef", name);
        }
        let path = self.add_yaml("cluster/", volume, manifest);
        let patch = json!({"spec": {"claimRef": {"uid": null, "resourceVersion": null}}});
        self.patch(volume, &path, "", &patch);
        if volume.text("/spec/persistentVolumeReclaimPolicy") == "Delete" {
            self.export.warnings.push(format!(
                "{} has the reclaim policy Delete. If it is gone, remove `volumeName` from the manifest of {}",
                volume.title(),
                claim.title()
            ));
        }
    }

    fn has_status_subresource(&self, object: &Object) -> bool {
        let used = object.text("/apiVersion").rsplit('/').next();
        let versions = self
            .definition_of(object)
            .map(|found| found.list("/spec/versions"));
        versions.unwrap_or_default().iter().any(|version| {
            version["name"].as_str() == used && version["subresources"]["status"].is_object()
        })
    }

    /// Built-in controllers compute a status again, but operators may keep their state in it.
    fn restore_status(&mut self, object: &Object) {
        let status = object
            .json
            .get("status")
            .filter(|_| self.has_status_subresource(object));
        if let (Some(status), Some(path)) = (status, self.paths.get(object.uid()).cloned()) {
            self.patch(
                object,
                &path,
                " --subresource status",
                &json!({"status": status}),
            );
        }
    }

    /// With its owner's old uid, the garbage collector would delete the object.
    fn link_owners(&mut self, object: &Object) {
        let (mut owners, mut edits) = (Vec::new(), String::new());
        for owner in object.list("/metadata/ownerReferences") {
            let text = |name: &str| owner[name].as_str().unwrap_or_default();
            let Some(path) = self.paths.get(text("uid")).filter(|_| owner.is_object()) else {
                self.export.warnings.push(format!(
                    "{} is created without its owner {}/{}, which has no manifest",
                    object.title(),
                    text("kind"),
                    text("name")
                ));
                continue;
            };
            let (mut owner, mark) = (owner.clone(), format!("@UID{}@", owners.len()));
            edits += &format!(
                " -e \"s/{mark}/$(kubectl get -f {path} -o 'jsonpath={{.metadata.uid}}')/\""
            );
            owner["uid"] = mark.into();
            owners.push(owner);
        }
        if let Some(path) = self
            .paths
            .get(object.uid())
            .cloned()
            .filter(|_| !owners.is_empty())
        {
            let file = self.add_patch(object, &json!({"metadata": {"ownerReferences": owners}}));
            let command =
                format!("kubectl patch -f {path} --type merge -p \"$(sed{edits} <{file})\"");
            self.export.commands.push(command);
        }
    }

    /// Kubernetes creates the account itself, but without what was added to it.
    fn patch_default_account(&mut self) {
        let mut objects = self.content.objects.iter();
        let Some(account) = objects.find(|object| selection::is_default_account(object)) else {
            return;
        };
        let manifest = manifest::of(account);
        let added = [
            "/imagePullSecrets",
            "/automountServiceAccountToken",
            "/secrets",
        ];
        let mut added = added
            .iter()
            .chain(&["/metadata/labels", "/metadata/annotations"]);
        if added.any(|pointer| manifest.json.pointer(pointer).is_some()) {
            let path = self.add_yaml("patches/", account, manifest);
            let command = format!("kubectl patch -f {path} --type merge --patch-file {path}");
            self.export.commands.push(command);
        }
    }
}
