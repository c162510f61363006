//! The labels and annotations of a maintenance pod. Policies find the member's, but no selector matches.
//!
//! For that, each label that a selector uses gets the suffix `-runbook`.

use serde_json::{Value, json};

use super::maintenance_definition::Template;
use super::{items, text};

/// Its value is the name of the member's pod.
pub(super) const LABEL: &str = "runbook/maintenance-of";
/// Annotations that speak of the member's containers, ports or address.
const ONLY_FOR_MEMBER: [&str; 4] = [
    "container.apparmor.security.beta.kubernetes.io/",
    "kubectl.kubernetes.io/",
    "prometheus.io/",
    "cni.projectcalico.org/ipAddrs",
];

/// `set` may be null. The pod's own metadata isn't copied, because controllers and network plugins keep
/// their state there.
pub(super) fn metadata(member: Template<'_>, set: &Value, services: &[Value]) -> Value {
    let name = text(&member.pod["metadata"]["name"]);
    let template = &set["spec"]["template"]["metadata"];
    let mut selected = Vec::new();
    for selectors in [
        &set["spec"]["selector"],
        &member.pod["spec"]["affinity"]["podAntiAffinity"],
        &member.pod["spec"]["topologySpreadConstraints"],
    ] {
        add_selected(selectors, &mut selected);
    }
    for selector in services.iter().map(|service| &service["spec"]["selector"]) {
        let still_matches = entries(selector).all(|(key, value)| {
            template["labels"][key] == *value && !selected.contains(&key.as_str())
        });
        selected.extend(entries(selector).filter(|_| still_matches).map(|(key, _)| key.as_str()));
    }
    let mut made =
        json!({"name": format!("{name}-runbook"), "labels": {LABEL: name}, "annotations": {}});
    for (key, value) in entries(&template["labels"]) {
        // A value has at most 63 characters.
        made["labels"][key] = if selected.contains(&key.as_str()) {
            format!("{:.55}-runbook", text(value)).trim_start_matches('-').into()
        } else {
            value.clone()
        };
    }
    for (key, value) in entries(&template["annotations"])
        .filter(|(key, _)| !ONLY_FOR_MEMBER.iter().any(|start| key.starts_with(start)))
    {
        made["annotations"][key] = value.clone();
    }
    made
}

fn entries(map: &Value) -> impl Iterator<Item = (&String, &Value)> {
    map.as_object().into_iter().flatten()
}

/// Adds the labels that any selector within this value looks at.
fn add_selected<'a>(value: &'a Value, keys: &mut Vec<&'a str>) {
    keys.extend(entries(&value["matchLabels"]).map(|(key, _)| key.as_str()));
    keys.extend(items(&value["matchExpressions"]).map(|expression| text(&expression["key"])));
    for inner in items(value).chain(entries(value).map(|(_, inner)| inner)) {
        add_selected(inner, keys);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn has_every_label_but_matches_no_selector() {
        let apart =
            json!({"required": [{"labelSelector": {"matchExpressions": [{"key": "tier"}]}}]});
        let pod = json!({"metadata": {"name": "etcd-0"}, "spec": {"affinity": {"podAntiAffinity": apart}}});
        let set = json!({"spec": {"selector": {"matchLabels": {"app": "etcd"}}, "template": {"metadata": {
            "labels": {"app": "etcd", "peer": "", "tier": "db", "team": "shop"},
            "annotations": {"sidecar.istio.io/inject": "false", "prometheus.io/scrape": "true"},
        }}}});
        let member = Template { pod: &pod, container: &Value::Null };
        let selectors =
            [json!({"peer": ""}), json!({"app": "etcd", "team": "shop"}), json!({"team": "other"})];
        let made = metadata(
            member,
            &set,
            &selectors.map(|selector| json!({"spec": {"selector": selector}})),
        );
        assert_eq!(
            made["labels"],
            json!({LABEL: "etcd-0", "app": "etcd-runbook", "peer": "runbook", "tier": "db-runbook", "team": "shop"})
        );
        assert_eq!(made["annotations"], json!({"sidecar.istio.io/inject": "false"}));
    }
}
