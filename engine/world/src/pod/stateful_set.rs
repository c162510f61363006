//! The pods of a StatefulSet.

use std::sync::Arc;
use std::time::Duration;

use runbook_model::facts::HostError;
use runbook_model::host::HostName;
use runbook_model::pod::KubectlOptions;

use serde_json::Value;

use super::kubectl::{Kind, Kubectl, KubectlError};
use super::text;
use crate::settings::WorldSettings;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatefulSet {
    /// The context that kubectl has used, unless the options name it.
    pub context: Option<String>,
    pub namespace: String,
    /// The pods that it should have, whether they exist or not.
    pub pods: Vec<String>,
}

impl StatefulSet {
    /// # Errors
    /// If kubectl can't read it.
    pub async fn read(
        name: &str,
        options: KubectlOptions,
        limit_s: Option<u32>,
        settings: WorldSettings,
    ) -> Result<Self, HostError> {
        let kubectl = Kubectl::new(&options, limit_s, Arc::new(settings));
        let host = HostName::new(name);
        let object = match kubectl.get(&host, Kind::StatefulSet, name, Duration::ZERO).await {
            Ok(object) => object,
            Err(KubectlError { fault, detail }) => {
                return Err(HostError::Kubectl { host, fault, detail });
            }
        };
        Ok(Self {
            context: kubectl.session.current_context().map(str::to_owned),
            namespace: text(&object["metadata"]["namespace"]).to_owned(),
            pods: pod_names(&object),
        })
    }
}

/// The pods that a StatefulSet should have.
pub(super) fn pod_names(set: &Value) -> Vec<String> {
    let name = text(&set["metadata"]["name"]);
    let first = set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0);
    let replicas = set["spec"]["replicas"].as_u64().unwrap_or(1);
    let ordinals = first..first + replicas;
    ordinals.map(|ordinal| format!("{name}-{ordinal}")).collect()
}
