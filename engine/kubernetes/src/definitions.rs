//! CustomResourceDefinitions are stored as `v1beta1`, which no API server accepts any more.

use serde_json::{Map, Value};

/// What `v1beta1` says once if it's the same for all versions, and its name in each version.
const SHARED: [(&str, &str); 4] = [
    ("validation", "schema"),
    ("subresources", "subresources"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];

pub(crate) fn convert_to_v1(definition: &mut Value) {
    definition["apiVersion"] = "apiextensions.k8s.io/v1".into();
    let Some(Value::Object(spec)) = definition.get_mut("spec") else {
        return;
    };
    spec.remove("version");
    if spec.get("preserveUnknownFields") == Some(&Value::Bool(false)) {
        spec.remove("preserveUnknownFields");
    }
    let shared = SHARED.map(|(old, new)| Some((new.to_owned(), spec.remove(old)?)));
    for version in objects(spec.get_mut("versions")) {
        version.extend(shared.iter().flatten().cloned());
        for column in objects(version.get_mut("additionalPrinterColumns")) {
            let path = column.remove("JSONPath");
            column.extend(path.map(|path| ("jsonPath".to_owned(), path)));
        }
    }
    if let Some(Value::Object(conversion)) = spec.get_mut("conversion") {
        let moved = [
            ("webhookClientConfig", "clientConfig"),
            ("conversionReviewVersions", "conversionReviewVersions"),
        ];
        let moved = moved.map(|(old, new)| Some((new.to_owned(), conversion.remove(old)?)));
        let webhook: Map<_, _> = moved.into_iter().flatten().collect();
        if !webhook.is_empty() {
            conversion.insert("webhook".to_owned(), webhook.into());
        }
    }
}

fn objects(list: Option<&mut Value>) -> impl Iterator<Item = &mut Map<String, Value>> {
    let items = list.and_then(Value::as_array_mut).into_iter().flatten();
    items.filter_map(Value::as_object_mut)
}
