//! Turns the objects of a namespace into manifests that `kubectl create` accepts.
//!
//! The API server gives every new object a new uid. So what refers to a uid can only be set
//! afterward: the export also has patches, and the commands that apply them. These commands only name
//! files of the export, so nothing from an object becomes a word of the shell.

mod content;
mod manifest;
mod selection;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::object::Object;
use crate::text::{to_json, to_yaml};

pub use content::{Dependencies, NamespaceContent};
pub use selection::Neighbors;

/// The API server gives each namespace this label.
const NAME_LABEL: &str = "kubernetes.io/metadata.name";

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
    // If a name is repeated, the first object has it.
    let definitions = content.shared.iter().rev().map(|definition| {
        let kind = definition.text("/spec/names/kind");
        ((definition.text("/spec/group"), kind), definition)
    });
    let mut exporter = Exporter {
        content,
        definitions: definitions.collect(),
        volumes: volumes::Volumes::new(content),
        directory,
        paths: BTreeMap::new(),
        export: Export::default(),
    };
    let created = exporter.select();
    exporter.add_definitions(&created);
    for object in &created {
        exporter.add_manifest(object);
    }
    // If a volume can't be had, nothing is in the namespace yet, and the commands can run again.
    for object in &created {
        exporter.reserve_volume(object);
    }
    exporter.create(&created);
    for object in &created {
        exporter.restore_status(object);
        exporter.link_owners(object);
    }
    exporter.add_deleted_outside();
    exporter.export
}

struct Exporter<'a> {
    content: &'a NamespaceContent,
    /// By group and kind.
    definitions: BTreeMap<(&'a str, &'a str), &'a Object>,
    volumes: volumes::Volumes<'a>,
    directory: &'a str,
    /// The manifest of each object, by its old uid.
    paths: BTreeMap<&'a str, String>,
    export: Export,
}

impl<'a> Exporter<'a> {
    /// The objects to create, in order.
    fn select(&mut self) -> Vec<&'a Object> {
        let mut created = Vec::new();
        let neighbors = self.content.objects.iter().collect();
        for object in &self.content.objects {
            match selection::why_left_out(object, &neighbors) {
                Some(why) => self.export.left_out.entry(why).or_default().push(object.title()),
                None => created.push(object),
            }
        }
        created.sort_by_cached_key(|object| selection::rank(object));
        self.export.created = created.len();
        created
    }

    /// Adds a file, and returns its path for a shell. `kubectl` reads files in the order of their names.
    fn add_file(&mut self, folder: &str, object: &Object, extension: &str, text: String) -> String {
        let is_safe = |c: &char| c.is_ascii_alphanumeric() || matches!(c, '-' | '.');
        let title = object.title().to_ascii_lowercase();
        let name = title.chars().map(|c| Some(c).filter(is_safe).unwrap_or('-'));
        let name: String = name.take(100).collect();
        let number = self.export.files.len() + 1;
        let width = (self.content.objects.len() + self.content.shared.len()).to_string().len();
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
        self.definitions.get(&(group, object.kind())).copied()
    }

    /// `kubectl` looks up all kinds before it creates anything, so definitions need a command of their
    /// own. Deleting a namespace leaves them alone.
    fn add_definitions(&mut self, created: &[&Object]) {
        let used = created.iter().filter_map(|object| self.definition_of(object));
        let used: BTreeMap<_, _> = used.map(|found| (found.name(), found)).collect();
        for definition in used.into_values() {
            let path = self.add_yaml("cluster/", definition, manifest::of(definition));
            self.export.commands.extend([
                create_if_missing(&path),
                format!("kubectl wait -f {path} --for condition=established"),
            ]);
        }
    }

    fn add_manifest(&mut self, object: &'a Object) {
        let mut manifest = manifest::of(object);
        if self.definition_of(object).is_some() && !self.has_status_subresource(object) {
            let status = object.json.get("status").cloned();
            status.into_iter().for_each(|status| manifest.json["status"] = status);
        }
        if self.has_lost_disk(object) {
            manifest.remove("/spec", "volumeName");
        }
        if selection::loses_old_pods(object) {
            self.export.warnings.push(format!(
                "{} hadn't finished a rollout: all of its pods come back with the newest template",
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

    /// Creates the namespace, then its default account, and then the other objects.
    fn create(&mut self, created: &[&Object]) {
        let path = |object: &&Object| self.paths.get(object.uid());
        let (namespaces, others): (Vec<&Object>, Vec<_>) =
            created.iter().partition(|object| object.is_namespace());
        let has_label = |object: &Object| object.json["metadata"]["labels"][NAME_LABEL].is_string();
        let files = match created.iter().all(|o| has_label(o) == o.is_namespace()) {
            true => format!(" -f {} -l '!{NAME_LABEL}'", self.directory),
            false => others.iter().filter_map(path).flat_map(|path| [" -f ", path]).collect(),
        };
        let first = namespaces.iter().filter_map(path);
        self.export.commands.extend(first.map(|path| create_if_missing(path)));
        self.create_default_account();
        if !others.is_empty() {
            self.export.commands.push(format!("kubectl create{files}"));
        }
    }

    /// Roles and webhooks affect the whole cluster, so the operator decides whether they come back.
    fn add_deleted_outside(&mut self) {
        let content = self.content;
        let Some(namespace) = content.objects.iter().find(|o| o.is_namespace()) else {
            return;
        };
        let shared: BTreeSet<_> = content.shared.iter().map(Object::uid).collect();
        let dependencies = content.dependencies();
        for object in &content.deleted_since {
            let is_handled = shared.contains(object.uid()) && dependencies.contains(object.name());
            if object.serves(namespace.name()) && !is_handled {
                let path = self.add_yaml("cluster/", object, manifest::of(object));
                self.export.warnings.push(format!(
                    "{} was deleted, too, and isn't in the namespace. To bring it back, run `kubectl create -f {path}`",
                    object.title()
                ));
            }
        }
    }

    fn has_status_subresource(&self, object: &Object) -> bool {
        let used = object.text("/apiVersion").rsplit('/').next();
        let versions = self.definition_of(object).map(|found| found.list("/spec/versions"));
        versions.unwrap_or_default().iter().any(|version| {
            version["name"].as_str() == used && version["subresources"]["status"].is_object()
        })
    }

    /// Built-in controllers compute a status again, but operators may keep their state in it.
    fn restore_status(&mut self, object: &Object) {
        let status = object.json.get("status").filter(|_| self.has_status_subresource(object));
        if let (Some(status), Some(path)) = (status, self.paths.get(object.uid()).cloned()) {
            self.patch(object, &path, " --subresource status", &json!({"status": status}));
        }
    }

    /// With its owner's old uid, the garbage collector would delete the object.
    fn link_owners(&mut self, object: &Object) {
        let mut owners = Vec::new();
        let mut edits = String::new();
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
            let mut owner = owner.clone();
            let mark = format!("@UID{}@", owners.len());
            edits += &format!(
                " -e \"s/{mark}/$(kubectl get -f {path} -o 'jsonpath={{.metadata.uid}}')/\""
            );
            owner["uid"] = mark.into();
            owners.push(owner);
        }
        if let Some(path) = self.paths.get(object.uid()).cloned().filter(|_| !owners.is_empty()) {
            let file = self.add_patch(object, &json!({"metadata": {"ownerReferences": owners}}));
            let command =
                format!("kubectl patch -f {path} --type merge -p \"$(sed{edits} <{file})\"");
            self.export.commands.push(command);
        }
    }

    /// A pod takes pull secrets and other settings from its account only once, when it is created.
    /// Kubernetes creates this account, too, but without what was added to it, and may be faster.
    fn create_default_account(&mut self) {
        let mut objects = self.content.objects.iter();
        if let Some(account) = objects.find(|object| selection::is_default_account(object)) {
            let path = self.add_yaml("patches/", account, manifest::of(account));
            self.export.commands.push(format!(
                "kubectl create -f {path} 2>/dev/null || kubectl patch -f {path} --type merge --patch-file {path}"
            ));
        }
    }
}

fn create_if_missing(path: &str) -> String {
    format!("kubectl get -f {path} -o name 2>/dev/null || kubectl create -f {path}")
}
