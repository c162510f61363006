//! What an export is made of.

use super::{selection, volumes};
use crate::object::Object;

#[derive(Debug, Default)]
pub struct NamespaceContent {
    /// The namespace, and the objects in it.
    pub objects: Vec<Object>,
    /// All volumes and CustomResourceDefinitions up to that time.
    pub shared: Vec<Object>,
    /// The last versions of the objects outside of namespaces that are known to be deleted by now.
    pub deleted_since: Vec<Object>,
    /// The volumes and CustomResourceDefinitions at the end of the snapshot.
    pub remaining: Vec<Object>,
}

impl NamespaceContent {
    /// Whether an object may need the volume or the CustomResourceDefinition with this name.
    pub fn depends_on(&self, name: &str) -> bool {
        let group = name.split_once('.').map(|(_, group)| group);
        self.objects.iter().any(|object| {
            let own = object.text("/apiVersion").split_once('/');
            volumes::volume_name(object) == name || own.is_some_and(|(own, _)| Some(own) == group)
        })
    }
}

impl Object {
    /// Whether an export creates it again. `all` are the objects of its namespace.
    pub fn gets_manifest(&self, all: &[Self]) -> bool {
        selection::why_left_out(self, all).is_none()
    }

    /// Whether its removal has begun. Helm first marks the record of the release that it uninstalls,
    /// and can't upgrade a release with that mark.
    pub fn is_being_removed(&self) -> bool {
        let status = self.text("/metadata/labels/status");
        self.is_being_deleted()
            || self.text("/metadata/labels/owner") == "helm"
                && matches!(status, "uninstalling" | "uninstalled")
    }

    pub fn has_owner(&self) -> bool {
        !self.list("/metadata/ownerReferences").is_empty()
    }

    pub fn is_controlled_by(&self, other: &Self) -> bool {
        let mut owners = self.list("/metadata/ownerReferences").iter();
        owners.any(|owner| owner["controller"] == true && owner["uid"] == other.uid())
    }

    /// For an object outside of namespaces: whether it was installed for this one.
    pub(super) fn serves(&self, namespace: &str) -> bool {
        let mut subjects = self.list("/subjects").iter();
        self.text("/metadata/annotations/meta.helm.sh~1release-namespace") == namespace
            || subjects.any(|subject| subject["namespace"] == namespace)
    }
}
