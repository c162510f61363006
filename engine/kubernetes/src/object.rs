//! A decoded object.

use serde_json::{Map, Value};

use crate::definitions;
use crate::table::TABLE;

/// `kubectl apply` keeps a copy of the whole manifest in this annotation.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// Not valid base64, so that no one creates a Secret with it by mistake.
const HIDDEN: &str = "(hidden)";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// Always a JSON object.
    pub(crate) json: Value,
    /// What is missing in the JSON, such as `field 42 of PodSpec`: a later Kubernetes added it, or
    /// one before 1.29 removed it.
    pub unknown_fields: Vec<String>,
}

impl Object {
    pub(crate) fn new(json: Map<String, Value>, unknown_fields: Vec<String>) -> Self {
        Self { json: json.into(), unknown_fields }
    }

    /// With sorted names, as `kubectl` prints it.
    pub fn into_json(mut self) -> Value {
        self.json.sort_all_objects();
        self.json
    }

    /// The object as the API server returns it, if its key was last changed at `revision`.
    #[must_use]
    pub fn served(mut self, revision: i64) -> Self {
        if let Some(Value::Object(metadata)) = self.json.get_mut("metadata") {
            metadata.insert("resourceVersion".to_owned(), revision.to_string().into());
        }
        // These two are still stored in a version that is no longer served.
        match self.text("/apiVersion") {
            "apiextensions.k8s.io/v1beta1" => definitions::convert_to_v1(&mut self.json),
            "apiregistration.k8s.io/v1beta1" => {
                self.json["apiVersion"] = "apiregistration.k8s.io/v1".into();
            }
            _ => {}
        }
        self
    }

    /// `kubectl get` doesn't show them either.
    pub fn remove_managed_fields(&mut self) {
        self.remove("/metadata", "managedFields");
    }

    /// Replaces the values of a Secret. Returns whether there were any.
    pub fn hide_secrets(&mut self) -> bool {
        if self.kind() != "Secret" {
            return false;
        }
        let before = self.json.clone();
        for name in ["data", "stringData"] {
            if let Some(Value::Object(values)) = self.json.get_mut(name) {
                values.values_mut().for_each(|value| *value = HIDDEN.into());
            }
        }
        // Other tools keep their copies of the manifest in annotations, too.
        if let Some(Value::Object(annotations)) = self.json.pointer_mut("/metadata/annotations") {
            for (name, value) in annotations {
                let is_copy =
                    |text: &str| ["\"data\"", "\"stringData\""].iter().any(|n| text.contains(n));
                if name == LAST_APPLIED || value.as_str().is_some_and(is_copy) {
                    *value = HIDDEN.into();
                }
            }
        }
        self.json != before
    }

    pub fn kind(&self) -> &str {
        self.text("/kind")
    }

    pub fn is_being_deleted(&self) -> bool {
        !self.text("/metadata/deletionTimestamp").is_empty()
    }

    /// Empty for a custom resource, whose kind may have the name of a built-in one.
    pub(crate) fn built_in_kind(&self) -> &str {
        let known = TABLE.message_of(self.text("/apiVersion"), self.kind());
        known.map_or("", |_| self.kind())
    }

    pub(crate) fn name(&self) -> &str {
        self.text("/metadata/name")
    }

    pub(crate) fn namespace(&self) -> &str {
        self.text("/metadata/namespace")
    }

    pub fn is_namespace(&self) -> bool {
        self.built_in_kind() == "Namespace"
    }

    pub fn uid(&self) -> &str {
        self.text("/metadata/uid")
    }

    /// Such as `Deployment/web`.
    pub fn title(&self) -> String {
        format!("{}/{}", self.kind(), self.name())
    }

    /// The list at a JSON pointer; empty if there is none.
    pub(crate) fn list(&self, pointer: &str) -> &[Value] {
        let found = self.json.pointer(pointer).and_then(Value::as_array);
        found.map_or(&[], Vec::as_slice)
    }

    /// The text at a JSON pointer; empty if there is none.
    pub(crate) fn text(&self, pointer: &str) -> &str {
        let found = self.json.pointer(pointer).and_then(Value::as_str);
        found.unwrap_or_default()
    }

    /// Removes a field of the object at a JSON pointer.
    pub(crate) fn remove(&mut self, pointer: &str, name: &str) -> Option<Value> {
        let object = self.json.pointer_mut(pointer)?.as_object_mut()?;
        object.remove(name)
    }
}
