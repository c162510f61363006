//! YAML inventories: groups of `hosts`, `vars` and `children`.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use serde_json::Value;

use super::builder::InventoryBuilder;
use crate::problem::{InputText, Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::syntax::address::expand_hosts;
use crate::syntax::yaml::{self, Data, YamlNode};
use crate::text::{nearest, printable};

const SECTIONS: [&str; 3] = ["hosts", "vars", "children"];

/// Adds the groups and hosts of a YAML file to the inventory. If the text isn't a YAML inventory,
/// returns an error and adds nothing.
pub fn read(input: &Arc<InputText>, builder: &mut InventoryBuilder) -> Result<(), Problem> {
    let document = yaml::parse(input.text()).map_err(|error| {
        let kind = ProblemKind::Yaml { reason: error.reason };
        Problem::new(kind, Location::new(input, error.span))
    })?;
    let root = &document.root;
    let groups = match &root.data {
        Data::Map(groups) if !groups.is_empty() => groups,
        _ => {
            let kind = wrong_type("an inventory", "a mapping of groups", root);
            return Err(Problem::new(kind, Location::new(input, root.span.clone())));
        }
    };
    for (span, key) in document.duplicate_keys {
        builder.report(ProblemKind::DuplicateKey { key }, Location::new(input, span));
    }
    let mut reader = YamlReader { input, builder };
    for (name, body) in groups {
        reader.read_group(name, body);
    }
    Ok(())
}

pub(super) fn wrong_type(what: &str, expected: &'static str, node: &YamlNode) -> ProblemKind {
    ProblemKind::WrongType { what: what.to_owned(), expected, found: node.kind() }
}

/// Where messages about a variable point: at a scalar value, or at the name of a collection.
pub(super) fn value_span(key: &YamlNode, value: &YamlNode) -> Range<usize> {
    let is_visible_scalar = matches!(value.data, Data::Scalar(_)) && !value.span.is_empty();
    let node = if is_visible_scalar { value } else { key };
    node.span.clone()
}

struct YamlReader<'a> {
    input: &'a Arc<InputText>,
    builder: &'a mut InventoryBuilder,
}

impl YamlReader<'_> {
    fn location(&self, node: &YamlNode) -> Location {
        Location::new(self.input, node.span.clone())
    }

    /// Returns the group's name, if it's valid.
    fn read_group(&mut self, name: &YamlNode, body: &YamlNode) -> Option<String> {
        let location = self.location(name);
        let group = match &name.data {
            Data::Scalar(Value::String(s)) if !s.is_empty() => s.clone(),
            _ => {
                self.builder.report(wrong_type("a group name", "quoted text", name), location);
                return None;
            }
        };
        let sections = match &body.data {
            Data::Map(sections) => sections.as_slice(),
            Data::Scalar(Value::Null) => &[],
            _ => {
                let kind = ProblemKind::IgnoredKey { key: group.clone(), suggestion: None };
                self.builder.report(kind, location);
                return Some(group).filter(|g| self.builder.groups.contains_key(g));
            }
        };
        self.builder.add_group(&group);
        for (key, value) in sections {
            self.read_section(&group, key, value);
        }
        Some(group)
    }

    fn read_section(&mut self, group: &str, key: &YamlNode, value: &YamlNode) {
        let name = key.key();
        let is_known = SECTIONS.contains(&name.as_str());
        let entries = match &value.data {
            Data::Map(entries) if is_known => entries.clone(),
            // A single name is short for a mapping with that key.
            Data::Scalar(Value::String(_)) if is_known => {
                let null = YamlNode::new(value.span.clone(), Data::Scalar(Value::Null));
                vec![(value.clone(), Rc::new(null))]
            }
            Data::Scalar(Value::Null) => return,
            _ if is_known => {
                let node = if value.span.is_empty() { key } else { value };
                let what = format!("`{name}` of group `{group}`");
                let location = self.location(node);
                return self.builder.report(wrong_type(&what, "a mapping", value), location);
            }
            _ => {
                let kind =
                    ProblemKind::IgnoredKey { suggestion: nearest(&name, SECTIONS), key: name };
                let location = self.location(key);
                return self.builder.report(kind, location);
            }
        };
        for (key, value) in &entries {
            match name.as_str() {
                "vars" => {
                    let location = Location::new(self.input, value_span(key, value));
                    self.builder.set_group_var(group, &key.key(), value.var_value(), &location);
                }
                "children" => {
                    if let Some(child) = self.read_group(key, value) {
                        let location = self.location(key);
                        self.builder.add_child(group, &child, &location);
                    }
                }
                _ => self.read_host(group, key, value),
            }
        }
    }

    /// `name` may be a range of hosts.
    fn read_host(&mut self, group: &str, name: &YamlNode, vars: &YamlNode) {
        if self.builder.is_full() {
            return;
        }
        let location = self.location(name);
        let Data::Scalar(Value::String(text)) = &name.data else {
            return self.builder.report(wrong_type("a host name", "quoted text", name), location);
        };
        let (hosts, port) = match expand_hosts(text) {
            Ok(hosts) => hosts,
            // Ansible refuses such names only in INI files.
            Err(ProblemKind::HostName { .. }) => (vec![text.clone()], None),
            Err(kind) => return self.builder.report(kind, location),
        };
        let vars = match &vars.data {
            Data::Map(entries) => entries.as_slice(),
            _ if vars.is_falsy() => &[],
            _ => {
                let what = format!("host `{}`", printable(text));
                let location = self.location(vars);
                return self
                    .builder
                    .report(wrong_type(&what, "a mapping of variables", vars), location);
            }
        };
        for host in &hosts {
            self.builder.add_host(host, group, port, &location);
            for (key, value) in vars {
                let location = Location::new(self.input, value_span(key, value));
                self.builder.set_host_var(host, &key.key(), value.var_value(), &location);
            }
        }
    }
}
