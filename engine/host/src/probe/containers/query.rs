//! What a probe asks about containers.

use std::collections::BTreeSet;

use runbook_etcd::Reference;
use runbook_model::container::Container;
use runbook_model::host::MemberSpec;
use runbook_model::systemd::unit_name;

use super::SCRIPTS;
use crate::action::ENGINE;
use crate::names::path_component;
use crate::quote::{NulByte, word, words};
use crate::{KnownTools, wrap_program};

/// What a probe reads about containers. Each answer may show more to read: a unit names a script, which
/// names a file. So a probe is repeated until its answer leaves this as it was.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerQuery {
    pub(super) references: BTreeSet<Reference>,
    pub(in crate::probe) member: Option<MemberImage>,
}

/// Where the member's log and tools are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::probe) struct MemberImage {
    pub container: Container,
    pub image: String,
    pub program_dir: String,
}

impl ContainerQuery {
    pub(super) fn compile(&self, spec: &MemberSpec) -> Result<String, NulByte> {
        let name = word(spec.container.as_deref().unwrap_or_default())?;
        let mut calls =
            format!("containers {name}\ncontainer_units {}\n", word(&unit_name(&spec.unit))?);
        let records = [&spec.cluster, spec.host.as_str()].map(path_component);
        calls += &format!("earlier_member {}\n", word(&records.join("/"))?);
        for (at, reference) in self.references.iter().enumerate() {
            let (function, arguments) = match reference {
                Reference::File(path) => ("referenced_file", word(path)),
                Reference::Database(dir) => ("referenced_database", word(dir)),
                Reference::Volume(engine, name) => {
                    ("referenced_object", words([engine, "volume", name]))
                }
                Reference::Image(engine, name) => {
                    ("referenced_object", words([engine, "image", name]))
                }
            };
            // A name with a part that a script computes can't be asked for.
            calls.extend(arguments.map(|arguments| format!("{function} {at} {arguments}\n")));
        }
        Ok(calls)
    }
}

impl MemberImage {
    pub(in crate::probe) fn compile_tools(&self, known: &KnownTools) -> Result<String, NulByte> {
        let own = [&self.container.engine, &self.container.name, &self.image, &self.program_dir];
        let known = known.values().map(|(_, tool)| &tool.path);
        Ok(format!("tools_of_image {}\n", words(own.into_iter().chain(known))?))
    }

    pub(in crate::probe) fn compile_log(&self) -> Result<String, NulByte> {
        Ok(format!(
            "read_container_log {}\n",
            words([&self.container.engine, &self.container.name])?
        ))
    }
}

/// A program that reports where a container can be reached now.
pub fn locate_container(nonce: &str, name: &str) -> Result<String, NulByte> {
    let body = format!("N={nonce}\nlocate_container {}", word(name)?);
    Ok(wrap_program(&[ENGINE, SCRIPTS], &body))
}
