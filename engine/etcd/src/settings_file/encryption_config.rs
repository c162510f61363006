//! The providers in an API server's `EncryptionConfiguration`.

use super::yaml::Node;
use super::yaml_parser::parse;

/// Their names, such as `aescbc`, `kms` and `identity`. None if the text is no such configuration.
pub fn encryption_providers(text: &str) -> Option<Vec<String>> {
    Some(providers(&parse(text).ok()?)?.map(|(name, _)| name.to_owned()).collect())
}

/// A key that is written in the configuration itself.
pub struct EncryptionKey {
    pub provider: String,
    pub name: String,
    pub secret: String,
}

/// None if the text is no such configuration.
pub fn encryption_keys(text: &str) -> Option<Vec<EncryptionKey>> {
    let config = parse(text).ok()?;
    let keys = providers(&config)?.flat_map(|(provider, settings)| {
        let keys = settings.get("keys").map_or(&[][..], Node::items);
        keys.iter().filter_map(move |key| {
            Some(EncryptionKey {
                provider: provider.to_owned(),
                name: key.get("name")?.text()?.to_owned(),
                secret: key.get("secret")?.text()?.to_owned(),
            })
        })
    });
    Some(keys.collect())
}

fn providers(config: &Node) -> Option<impl Iterator<Item = (&str, &Node)>> {
    let resources = config.get("resources")?.items().iter();
    let providers = resources.filter_map(|resource| resource.get("providers"));
    Some(providers.flat_map(Node::items).flat_map(Node::entries))
}
