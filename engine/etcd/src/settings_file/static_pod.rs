//! What else a static pod's manifest says about etcd: its image, and where its files are on the
//! host.

use super::manifest::etcd_container;
use super::written::Problem;
use super::yaml::Node;
use super::yaml_parser::parse;
use super::{SettingsError, SettingsFile};
use crate::version::Version;
use crate::{CONFIG_FILE, Settings};

/// The container that runs etcd in a static pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StaticPod {
    /// Such as `registry.k8s.io/etcd:3.6.6-0`.
    pub image: String,
    /// The numeric id of the user that runs etcd, unless the image decides.
    pub user: Option<String>,
    /// Directories or files in the container, and what they are on the host.
    pub mounts: Vec<(String, String)>,
}

impl StaticPod {
    /// # Errors
    /// The file isn't the manifest of a pod that runs etcd.
    pub fn read(manifest: &SettingsFile) -> Result<Self, SettingsError> {
        let read = |text| {
            let pod = parse(text)?;
            let container = etcd_container(&pod)?;
            let spec = pod.get("spec");
            let user_of = |node: &Node| text_of(node.get("securityContext")?, "runAsUser");
            let mounts = spec.map(|spec| mounts(spec, container));
            Ok(Self {
                image: text_of(container, "image").unwrap_or_default(),
                user: user_of(container).or_else(|| user_of(spec?)),
                mounts: mounts.unwrap_or_default(),
            })
        };
        read(&manifest.text).map_err(|problem| manifest.error(problem))
    }

    /// Checks that all of etcd's files are on the host.
    ///
    /// # Errors
    /// The first path that only exists in the pod.
    pub fn check_paths(&self, settings: &Settings) -> Result<(), SettingsError> {
        match paths(settings).find(|(_, path)| self.host_path(path).is_none()) {
            Some((flag, path)) => Err(SettingsError {
                place: settings.source(flag).unwrap_or(flag).to_owned(),
                reason: format!("{path} is only in the pod, not on the host"),
            }),
            None => Ok(()),
        }
    }

    /// The same settings, with each path as the host has it.
    pub fn on_host(&self, settings: &Settings) -> Settings {
        let mut mapped = settings.clone();
        for (flag, path) in paths(settings).filter(|(flag, _)| *flag != CONFIG_FILE) {
            if let Some(on_host) = self.host_path(&path).filter(|on_host| *on_host != path) {
                mapped.set(flag, &on_host, settings.source(flag).unwrap_or(flag));
            }
        }
        mapped
    }

    /// Where a path in the container is on the host; `None` if it is only in the container.
    pub fn host_path(&self, path: &str) -> Option<String> {
        let rest_of = |mount: &str| {
            let rest = path.strip_prefix(mount.trim_end_matches('/'))?;
            (rest.is_empty() || rest.starts_with('/')).then(|| rest.to_owned())
        };
        let found = self.mounts.iter().filter_map(|(mount, host)| {
            let host = host.trim_end_matches('/');
            Some((mount.len(), format!("{host}{}", rest_of(mount)?)))
        });
        found.max_by_key(|(length, _)| *length).map(|(_, path)| path)
    }
}

/// The directories and files that etcd uses, each with its flag.
fn paths(settings: &Settings) -> impl Iterator<Item = (&str, String)> {
    let others = settings
        .iter()
        .filter(|(flag, _)| *flag == "wal-dir" || flag.ends_with("-file"))
        .map(|(flag, setting)| (flag, setting.value.clone()));
    std::iter::once(("data-dir", settings.data_dir("/"))).chain(others)
}

/// The part of an image's name after the `:`, such as `3.6.6-0`.
fn tag_of(image: &str) -> Option<&str> {
    let (_, tag) = image.split('@').next()?.rsplit_once(':')?;
    // The `:` of a registry's port doesn't start a tag.
    (!tag.contains('/')).then_some(tag)
}

/// The version of etcd in an image, according to its tag.
pub fn image_version(image: &str) -> Option<Version> {
    Version::parse(tag_of(image)?)
}

/// The image with another version of etcd, from the same repository.
///
/// # Errors
/// Why its name can't be found out.
pub fn image_with_version(image: &str, version: Version) -> Result<String, &'static str> {
    if image.contains('@') {
        return Err("it is pinned by its digest");
    }
    let tag = tag_of(image).filter(|tag| Version::parse(tag).is_some());
    let tag = tag.ok_or("its tag isn't a version")?;
    let repository = image.strip_suffix(tag).unwrap_or(image);
    let v = if tag.starts_with('v') { "v" } else { "" };
    // Kubernetes numbers its builds of each version.
    let build = if tag.contains('-') { "-0" } else { "" };
    Ok(format!("{repository}{v}{version}{build}"))
}

fn text_of(node: &Node, key: &str) -> Option<String> {
    Some(node.get(key)?.text()?.to_owned())
}

fn mounts(spec: &Node, container: &Node) -> Vec<(String, String)> {
    let volumes = spec.get("volumes").map(Node::items).unwrap_or_default();
    let mounts = container.get("volumeMounts").map(Node::items);
    let mounts = mounts.unwrap_or_default().iter().filter_map(|mount| {
        let name = text_of(mount, "name")?;
        let mut volumes = volumes.iter();
        let volume = volumes.find(|volume| text_of(volume, "name").as_ref() == Some(&name))?;
        let host = text_of(volume.get("hostPath")?, "path")?;
        let host = match text_of(mount, "subPath") {
            Some(sub_path) => format!("{}/{sub_path}", host.trim_end_matches('/')),
            None => host,
        };
        Some((text_of(mount, "mountPath")?, host))
    });
    mounts.collect()
}

impl SettingsFile {
    /// Whether another manifest is for the same pod, or for an etcd with the same data directory.
    pub fn is_same_pod(&self, other: &Self) -> bool {
        let name = |manifest: &Self| {
            let pod = parse(&manifest.text).ok()?;
            let metadata = pod.get("metadata")?;
            Some((text_of(metadata, "name")?, text_of(metadata, "namespace")))
        };
        let data_dir = |manifest: &Self| Some(manifest.settings().ok()?.data_dir("/"));
        name(self).is_some_and(|own| Some(own) == name(other))
            || data_dir(self).is_some_and(|own| Some(own) == data_dir(other))
    }

    /// The manifest for a host with another IP address. Besides flags, probes and annotations have
    /// it, too.
    #[must_use]
    pub fn with_address(&self, old: &str, new: &str) -> Self {
        let is_separator = |c: char| !(c.is_ascii_alphanumeric() || c == '.' || old.contains(c));
        let words = self.text.split_inclusive(is_separator).map(|word| {
            match word.trim_end_matches(is_separator) == old {
                true => word.replace(old, new),
                false => word.to_owned(),
            }
        });
        self.with_replaced(0..self.text.len(), &words.collect::<String>())
    }

    /// The manifest with another directory in its flags, mounts and volumes.
    #[must_use]
    pub fn with_directory(&self, old: &str, new: &str) -> Self {
        let is_separator = |c: char| c.is_whitespace() || "=\"',[]{}".contains(c);
        let words =
            self.text.split_inclusive(is_separator).map(|word| match word.strip_prefix(old) {
                Some(rest)
                    if rest.is_empty() || rest.starts_with(|c| c == '/' || is_separator(c)) =>
                {
                    format!("{new}{rest}")
                }
                _ => word.to_owned(),
            });
        self.with_replaced(0..self.text.len(), &words.collect::<String>())
    }

    /// kubeadm finds etcd by an annotation with one client URL. None if the manifest has no such
    /// annotation, or if its URL is still among the `advertised` ones.
    pub(super) fn with_annotated_url(&self, advertised: &str) -> Option<Self> {
        let pod = parse(&self.text).ok()?;
        let node = pod
            .get("metadata")?
            .get("annotations")?
            .get("kubeadm.kubernetes.io/etcd.advertise-client-urls")?;
        if advertised.split(',').any(|url| Some(url) == node.text()) {
            return None;
        }
        let url = advertised.split(',').next()?;
        Some(self.with_replaced(node.at.clone(), &node.style().ok()?.write(url)))
    }

    /// The manifest with another image. Everything else stays as it is.
    ///
    /// # Errors
    /// It has no image, or the change isn't safe.
    pub fn set_image(&self, image: &str) -> Result<Self, SettingsError> {
        let replace = || {
            let pod = parse(&self.text)?;
            let container = etcd_container(&pod)?;
            let failed = |why: &str| {
                let reason = format!("the image can't be changed, because {why}");
                Problem::new(container.at.start, reason)
            };
            let node = container.get("image");
            let node = node.ok_or_else(|| failed("there is none"))?;
            let style = node.style().map_err(failed)?;
            Ok(self.with_replaced(node.at.clone(), &style.write(image)))
        };
        replace().map_err(|problem| self.error(problem))
    }
}
