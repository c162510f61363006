//! The container that runs etcd, as its pod defines it: its variables, and the files that it gets from
//! ConfigMaps and Secrets.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use runbook_etcd::{CONFIG_FILE, CertificateFiles, Format, PodCommand, SettingsFile};
use runbook_model::pod::{KubectlFault, PodFacts, secret_key};
use serde_json::Value;

use super::kubectl::{Kind, KubectlError};
use super::maintenance_definition::Template;
use super::{Pod, items, text};

/// How long a ConfigMap or a Secret isn't read again.
const MAX_AGE: Duration = Duration::from_secs(300);

pub(super) struct Container<'a> {
    pod: &'a Pod,
    /// The whole pod.
    object: &'a Value,
    spec: &'a Value,
}

pub(super) fn command_of(container: &Value) -> PodCommand {
    let words = items(&container["command"]).chain(items(&container["args"]));
    PodCommand::new(words.map(|word| text(word).to_owned()).collect())
}

/// The container with this name, or else the only one that can be etcd.
fn choose<'a>(object: &'a Value, name: Option<&str>) -> Result<&'a Value, String> {
    let all = items(&object["spec"]["containers"]);
    let names = Vec::from_iter(all.clone().map(|container| text(&container["name"]))).join(", ");
    if let Some(name) = name {
        let found = all.clone().find(|container| container["name"] == name);
        return found.ok_or_else(|| format!("its pod has no container `{name}`, only {names}"));
    }
    // Sidecars for backups often have etcd's image, so that is the weakest sign.
    let signs: [fn(&Value) -> bool; 3] = [
        |container| container["name"] == "etcd" || command_of(container).starts_etcd(),
        |container| {
            text(&container["image"])
                .rsplit('/')
                .next()
                .and_then(|last| last.split([':', '@']).next())
                == Some("etcd")
        },
        |_| true,
    ];
    let mut matches =
        signs.iter().map(|sign| Vec::from_iter(all.clone().filter(|container| sign(container))));
    match matches.find(|found| !found.is_empty()).as_deref() {
        Some([only]) => Ok(only),
        _ => Err(format!("several containers of its pod could be the member: {names}")),
    }
}

impl<'a> Container<'a> {
    pub fn of(pod: &'a Pod, object: &'a Value) -> Result<Self, KubectlError> {
        let spec = choose(object, pod.container.as_deref());
        let spec = spec.map_err(|why| KubectlError::new(KubectlFault::Container, why))?;
        Ok(Self { pod, object, spec })
    }

    pub fn template(&self) -> Template<'a> {
        Template { pod: self.object, container: self.spec }
    }

    pub fn name(&self) -> &'a str {
        text(&self.spec["name"])
    }

    /// The value of a variable that doesn't come from a Secret.
    pub async fn variable(&self, name: &str) -> Option<String> {
        let command = self.command(&mut Vec::new()).await;
        command.variable(name).map(str::to_owned)
    }

    pub async fn read_settings(&self, facts: &mut PodFacts) {
        let mut unread = Vec::new();
        let command = self.command(&mut unread).await;
        let (mut settings, mut is_complete) = command.settings("the pod");
        is_complete &= items(&self.spec["envFrom"]).all(|source| source["secretRef"].is_null());
        let config_file = settings.get(CONFIG_FILE).map(str::to_owned);
        if let Some(path) = config_file.clone() {
            let read = self.file(&path).await.and_then(|text| {
                let file = SettingsFile::new(&path, Format::ConfigFile, &text);
                file.settings().map_err(|error| KubectlError::failed(error.to_string()))
            });
            is_complete = true;
            settings = read.map_err(|error| unread.push(error)).unwrap_or_default();
        }
        let file = |name| command.variable(name).map(str::to_owned);
        facts.etcdctl_certificate = file("ETCDCTL_CERT")
            .zip(file("ETCDCTL_KEY"))
            .map(|(cert, key)| CertificateFiles { cert, key });
        let for_clients = ["cert-file", "trusted-ca-file"].map(|flag| settings.get(flag));
        let others = [
            config_file.as_deref(),
            command.variable("ETCDCTL_CERT"),
            command.variable("ETCDCTL_KEY"),
        ];
        self.add_sources(for_clients.into_iter().chain(others).flatten(), facts);
        facts.is_scripted = command.may_have_script()
            || items(&self.object["spec"]["initContainers"])
                .any(|init| init["image"] == self.spec["image"]);
        facts.etcd.settings = settings;
        facts.etcd.has_hidden_settings = !is_complete || !unread.is_empty();
        facts.unread.extend(unread.into_iter().map(|error| ("settings", error.detail)));
    }

    /// Notes the objects that have these files, or its variables.
    pub fn add_sources<'p>(&self, paths: impl Iterator<Item = &'p str>, facts: &mut PodFacts) {
        for (kind, name, _) in
            paths.filter_map(|path| file_sources(self.object, self.spec, path)).flatten()
        {
            let names =
                if kind == Kind::Secret { &mut facts.secrets } else { &mut facts.config_maps };
            names.insert(name.to_owned());
        }
        let whole = items(&self.spec["envFrom"]).map(|source| &source["configMapRef"]);
        let single =
            items(&self.spec["env"]).map(|variable| &variable["valueFrom"]["configMapKeyRef"]);
        facts
            .config_maps
            .extend(whole.chain(single).filter_map(|map| Some(map["name"].as_str()?.to_owned())));
    }

    /// Variables from Secrets are never read: they could end up in messages.
    async fn command(&self, unread: &mut Vec<KubectlError>) -> PodCommand {
        let mut command = command_of(self.spec);
        let spec = &self.object["spec"];
        let hostname = spec["hostname"].as_str().unwrap_or(&self.pod.name);
        command.set("HOSTNAME", (spec["hostNetwork"] != true).then_some(hostname));
        for source in items(&self.spec["envFrom"]) {
            let map = self.config_map(&source["configMapRef"], unread).await;
            for (name, value) in map["data"].as_object().into_iter().flatten() {
                command.set(&format!("{}{name}", text(&source["prefix"])), value.as_str());
            }
        }
        for variable in items(&self.spec["env"]) {
            let name = text(&variable["name"]);
            let from = &variable["valueFrom"];
            if from.is_null() {
                let value = command.expand(text(&variable["value"]));
                command.set(name, Some(&value));
            } else if let Some(path) = from["fieldRef"]["fieldPath"].as_str() {
                command.set(name, field(self.object, path));
            } else {
                let reference = &from["configMapKeyRef"];
                let map = self.config_map(reference, unread).await;
                command.set(name, map["data"][text(&reference["key"])].as_str());
            }
        }
        command
    }

    /// Null if there is no reference, or nothing to read.
    async fn config_map(&self, reference: &Value, unread: &mut Vec<KubectlError>) -> Arc<Value> {
        let Some(name) = reference["name"].as_str() else {
            return Arc::default();
        };
        self.get(Kind::ConfigMap, name).await.unwrap_or_else(|error| {
            let is_optional =
                error.fault == KubectlFault::NotFound && reference["optional"] == true;
            unread.extend((!is_optional).then_some(error));
            Arc::default()
        })
    }

    async fn get(&self, kind: Kind, name: &str) -> Result<Arc<Value>, KubectlError> {
        Box::pin(self.pod.kubectl.get(&self.pod.host, kind, name, MAX_AGE)).await
    }

    /// The text of a file in the container.
    pub async fn file(&self, path: &str) -> Result<String, KubectlError> {
        let mut error = KubectlError::new(
            KubectlFault::NotFound,
            format!("{path} comes from no Secret or ConfigMap"),
        );
        for (kind, name, key) in file_sources(self.object, self.spec, path).unwrap_or_default() {
            let object = match self.get(kind, name).await {
                Ok(object) => object,
                Err(failure) => {
                    error = failure;
                    continue;
                }
            };
            let found = object["data"][&key].as_str().and_then(|data| match kind {
                Kind::Secret => String::from_utf8(BASE64_STANDARD.decode(data).ok()?).ok(),
                _ => Some(data.to_owned()),
            });
            if let Some(text) = found {
                return Ok(text);
            }
            if secret_key(path).is_some() {
                let what = format!("the Secret {name} has no key {key}");
                error = KubectlError::new(KubectlFault::NotFound, what);
            }
        }
        Err(error)
    }
}

/// A field of the downward API, such as `status.podIP` or `metadata.labels['app']`.
pub(super) fn field<'a>(object: &'a Value, path: &str) -> Option<&'a str> {
    let (path, key) =
        path.split_once("['").map_or((path, None), |(path, key)| (path, key.strip_suffix("']")));
    path.split('.').chain(key).fold(object, |value, name| &value[name]).as_str()
}

/// The innermost mount that contains a path, and its volume.
pub(super) fn mount_of<'a>(
    object: &'a Value,
    container: &'a Value,
    path: &str,
) -> Option<(&'a Value, &'a Value)> {
    let place = |mount: &'a Value| Path::new(text(&mount["mountPath"]));
    let mount = items(&container["volumeMounts"])
        .filter(|mount| Path::new(path).starts_with(place(mount)))
        .max_by_key(|mount| place(mount).components().count())?;
    let mut volumes = items(&object["spec"]["volumes"]);
    Some((mount, volumes.find(|volume| volume["name"] == mount["name"])?))
}

/// The kind, name and key of each object that may provide a file.
fn file_sources<'a>(
    object: &'a Value,
    container: &'a Value,
    path: &'a str,
) -> Option<Vec<(Kind, &'a str, String)>> {
    if let Some((name, key)) = secret_key(path) {
        return Some(vec![(Kind::Secret, name, key.to_owned())]);
    }
    let (mount, volume) = mount_of(object, container, path)?;
    let rest = Path::new(path).strip_prefix(text(&mount["mountPath"]));
    let in_volume = Path::new(text(&mount["subPath"])).join(rest.ok()?);
    let in_volume = in_volume.to_str()?.trim_end_matches('/');
    let sources = [volume].into_iter().chain(items(&volume["projected"]["sources"]));
    let sources = sources.flat_map(|source| {
        [(Kind::Secret, &source["secret"]), (Kind::ConfigMap, &source["configMap"])]
    });
    let found = sources.filter_map(|(kind, source)| {
        let name = source["secretName"].as_str().or(source["name"].as_str())?;
        let key = match source["items"].is_null() {
            true => in_volume,
            false => text(&items(&source["items"]).find(|item| item["path"] == in_volume)?["key"]),
        };
        Some((kind, name, key.to_owned()))
    });
    Some(found.collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn finds_files_behind_sub_paths_items_and_projections() {
        let pod = json!({"spec": {"volumes": [
            {"name": "data", "emptyDir": {}},
            {"name": "config", "configMap": {"name": "settings"}},
            {"name": "tls", "projected": {"sources": [
                {"secret": {"name": "server", "items": [{"key": "tls.crt", "path": "server/cert.pem"}]}},
                {"configMap": {"name": "trust", "items": [{"key": "bundle", "path": "ca.crt"}]}},
            ]}},
        ]}});
        let container = json!({"volumeMounts": [
            {"name": "data", "mountPath": "/etcd"},
            {"name": "tls", "mountPath": "/etcd/tls/"},
            {"name": "config", "mountPath": "/etcd/etcd.yml", "subPath": "main"},
        ]});
        let sources = |path| file_sources(&pod, &container, path).unwrap_or_default();
        assert_eq!(
            sources("/etcd/tls/server/cert.pem"),
            [(Kind::Secret, "server", "tls.crt".to_owned())]
        );
        assert_eq!(sources("/etcd/tls/ca.crt"), [(Kind::ConfigMap, "trust", "bundle".to_owned())]);
        assert_eq!(sources("/etcd/etcd.yml"), [(Kind::ConfigMap, "settings", "main".to_owned())]);
        assert_eq!(sources("/etcd/tls2/ca.crt"), []);
    }
}
