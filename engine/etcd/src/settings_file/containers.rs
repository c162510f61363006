//! The containers in the manifest of any pod, such as an API server's.

use granit_parser::{Event, Parser};

use super::manifest::command;
use super::yaml::Node;
use super::yaml_parser::parse;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodContainer {
    pub name: String,
    /// The words of `command` and `args`.
    pub command: Vec<String>,
}

/// # Errors
/// Why the text isn't a single YAML document.
pub fn pod_containers(manifest: &str) -> Result<Vec<PodContainer>, String> {
    let pod = parse(manifest).map_err(|problem| problem.reason)?;
    let events = Parser::new_from_str(manifest).map_while(Result::ok);
    let documents = events.filter(|(event, _)| matches!(event, Event::DocumentStart(..)));
    if documents.count() > 1 {
        return Err("it has more than one document".to_owned());
    }
    let containers = pod.get("spec").and_then(|spec| spec.get("containers"));
    let containers = containers.map(Node::items).unwrap_or_default().iter();
    let containers = containers.map(|container| {
        let name = container.get("name").and_then(Node::text);
        PodContainer {
            name: name.unwrap_or_default().to_owned(),
            command: command(container),
        }
    });
    Ok(containers.collect())
}
