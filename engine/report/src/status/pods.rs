//! What Kubernetes reports of the members' pods.

use std::collections::BTreeMap;

use runbook_model::host::HostName;
use runbook_model::view::View;
use serde_json::{Value, json};

use crate::review::Tone;
use crate::screen::Entry;
use crate::text::escape;

/// One line for all pods that are in the same state.
pub(super) fn states(view: &View) -> Vec<Entry> {
    let mut names: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for pod in view.specs.keys().filter_map(|host| view.pod(host)) {
        names.entry((&pod.namespace, pod.to_string())).or_default().push(&pod.name);
    }
    let lines = names.iter().map(|((namespace, state), names)| {
        let noun = if names.len() == 1 { "pod" } else { "pods" };
        Entry::new(
            Tone::Plain,
            escape(&format!("{noun} {} in {namespace}: {state}", names.join(", "))),
        )
    });
    lines.collect()
}

pub(super) fn with_pod(mut member: Value, host: &HostName, view: &View) -> Value {
    if let Some(pod) = view.pod(host) {
        member["pod"] = json!(pod);
    }
    member
}
