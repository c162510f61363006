//! Inventories as JSON: what scripts print for `--list` and `--host NAME`, and what
//! `ansible-inventory --list` prints.

use std::collections::HashMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use indexmap::IndexSet;
use serde_json::Value;

use super::builder::InventoryBuilder;
use super::yaml_inventory::wrong_type;
use crate::files::{FileError, InventoryFiles, ScriptOutput};
use crate::problem::{InputText, Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::syntax::yaml::{self, Data, YamlNode};
use crate::text::printable;
use crate::value::{VarValue, without_marks};

/// Runs a script, and adds the groups and hosts that it prints to the inventory.
pub fn read(
    path: &Path,
    files: &dyn InventoryFiles,
    builder: &mut InventoryBuilder,
) -> Result<(), Problem> {
    let run = |args: &[&str], builder: &mut InventoryBuilder| {
        let name = format!("{} {}", path.display(), args.join(" "));
        let text = output_text(&name, files.run_script(path, args), builder)?;
        // For `--host`, no output means no variables.
        let is_empty = args[0] == "--host" && text.trim().is_empty();
        let input = InputText::new(name, if is_empty { "{}".to_owned() } else { text });
        parse(&input).map(|root| (input, root))
    };
    let (input, root) = run(&["--list"], builder)?;
    for host in ScriptReader::new(&input, false, builder).read(&root)? {
        let (input, root) = run(&["--host", &host], builder)?;
        ScriptReader::new(&input, false, builder).read_host_vars(&host, &root, &root);
    }
    Ok(())
}

/// `has_vault`: Ansible decrypted a file, so any value may be a secret.
pub fn read_output_of_ansible(
    output: Result<ScriptOutput, FileError>,
    has_vault: bool,
    builder: &mut InventoryBuilder,
) -> Result<(), Problem> {
    let name = "ansible-inventory --list".to_owned();
    let text = output_text(&name, output, builder)?;
    let input = InputText::of(name, text, has_vault);
    read_listing(&input, &parse(&input)?, builder)
}

/// None unless the text is the output of `ansible-inventory --list`.
pub fn parse_listing(input: &Arc<InputText>) -> Option<YamlNode> {
    let text = input.text();
    let may_be = text.trim_start().starts_with('{') && text.contains("\"_meta\"");
    let root = may_be.then(|| parse(input).ok())??;
    root.get("_meta")?.get("hostvars")?;
    Some(root)
}

/// Ansible marks the texts in its listing that aren't templates.
pub fn read_listing(
    input: &Arc<InputText>,
    root: &YamlNode,
    builder: &mut InventoryBuilder,
) -> Result<(), Problem> {
    ScriptReader::new(input, true, builder).read(root).map(drop)
}

fn output_text(
    name: &str,
    output: Result<ScriptOutput, FileError>,
    builder: &mut InventoryBuilder,
) -> Result<String, Problem> {
    let failed = |reason: String, stderr: &[u8]| {
        let kind = ProblemKind::Script { reason, stderr: last_lines(stderr) };
        Problem::new(kind, Location::without_text(name))
    };
    let output = output.map_err(|e| failed(format!("could not be run: {e}"), b""))?;
    let stderr = &output.stderr;
    match output.status {
        Some(0) => {}
        Some(code) => return Err(failed(format!("failed with exit status {code}"), stderr)),
        None => return Err(failed("was killed by a signal".into(), stderr)),
    }
    if !stderr.is_empty() {
        let kind = ProblemKind::ScriptStderr { stderr: last_lines(stderr) };
        builder.report(kind, Location::without_text(name));
    }
    String::from_utf8(output.stdout)
        .map_err(|_| failed("printed output that is not UTF-8 text".into(), stderr))
}

fn parse(input: &Arc<InputText>) -> Result<YamlNode, Problem> {
    serde_json::from_str::<serde::de::IgnoredAny>(input.text()).map_err(|error| {
        let start = byte_offset(input.text(), error.line(), error.column());
        let kind = ProblemKind::Json { reason: json_reason(&error) };
        Problem::new(kind, Location::new(input, start..start + 1))
    })?;
    // JSON is YAML, and the YAML parser keeps positions.
    yaml::parse(input.text()).map(|document| document.root).map_err(|error| {
        let reason = error.reason;
        Problem::new(ProblemKind::Json { reason }, Location::new(input, error.span))
    })
}

/// The error without its position.
fn json_reason(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.rsplit_once(" at line ").map_or(text.clone(), |(reason, _)| reason.to_owned())
}

/// `line` and `column` count from 1, and columns count bytes, as in `serde_json::Error`.
fn byte_offset(text: &str, line: usize, column: usize) -> usize {
    let line_start: usize =
        text.split_inclusive('\n').take(line.saturating_sub(1)).map(str::len).sum();
    let mut offset = (line_start + column.saturating_sub(1)).min(text.len().saturating_sub(1));
    while !text.is_char_boundary(offset) {
        offset -= 1;
    }
    offset
}

/// The last three lines, safe to show.
fn last_lines(stderr: &[u8]) -> String {
    let text = String::from_utf8_lossy(stderr);
    let last: Vec<String> = text.lines().rev().take(3).map(printable).collect();
    last.into_iter().rev().collect::<Vec<_>>().join("\n")
}

/// Ansible marks names from plugins as unsafe, too.
fn text_of(node: &YamlNode) -> Option<String> {
    match without_marks(node.to_value()) {
        Value::String(text) => Some(text),
        _ => None,
    }
}

struct ScriptReader<'a> {
    input: &'a Arc<InputText>,
    builder: &'a mut InventoryBuilder,
    /// All hosts of the groups read so far.
    hosts: IndexSet<String>,
    /// A script's output is data: it may repeat what anyone wrote into a cloud's tags.
    has_templates: bool,
}

impl<'a> ScriptReader<'a> {
    fn new(
        input: &'a Arc<InputText>,
        has_templates: bool,
        builder: &'a mut InventoryBuilder,
    ) -> Self {
        Self { input, builder, hosts: IndexSet::new(), has_templates }
    }

    /// Returns the hosts whose variables have to be asked for.
    fn read(mut self, root: &YamlNode) -> Result<IndexSet<String>, Problem> {
        let Data::Map(groups) = &root.data else {
            let kind = wrong_type("an inventory script's output", "an object of groups", root);
            return Err(Problem::new(kind, Location::whole(self.input)));
        };
        let mut hostvars = None;
        for (key, body) in groups {
            if key.key() == "_meta" {
                hostvars = Some(self.hostvars(key, body)?);
            } else {
                self.read_group(&key.key(), key, body);
            }
        }
        let Some(hostvars) = hostvars else {
            return Ok(self.hosts);
        };
        let by_host: HashMap<_, _> = hostvars.iter().map(|entry| (entry.0.key(), entry)).collect();
        for host in std::mem::take(&mut self.hosts) {
            if let Some((key, vars)) = by_host.get(&host) {
                self.read_host_vars(&host, key, vars);
            }
        }
        Ok(IndexSet::new())
    }

    fn value(&self, node: &YamlNode) -> VarValue {
        match self.has_templates {
            true => node.var_value(),
            false => node.var_value().into_data(),
        }
    }

    fn location(&self, node: &YamlNode) -> Location {
        Location::new(self.input, node.span.clone())
    }

    fn report_wrong_type(&mut self, what: &str, expected: &'static str, node: &YamlNode) {
        let location = self.location(node);
        self.builder.report(wrong_type(what, expected, node), location);
    }

    /// The entries of `_meta.hostvars`: each host's variables.
    fn hostvars<'n>(
        &self,
        key: &YamlNode,
        meta: &'n YamlNode,
    ) -> Result<&'n [(YamlNode, Rc<YamlNode>)], Problem> {
        let Data::Map(_) = &meta.data else {
            let kind = wrong_type("`_meta`", "an object", meta);
            return Err(Problem::new(kind, self.location(key)));
        };
        let hostvars = meta.get("hostvars");
        if let Some(Data::Map(entries)) = hostvars.map(|node| &node.data) {
            return Ok(entries);
        }
        let missing = YamlNode::new(key.span.clone(), Data::Scalar(Value::Null));
        let found = hostvars.unwrap_or(&missing);
        let kind = wrong_type("`_meta.hostvars`", "an object", found);
        Err(Problem::new(kind, self.location(key)))
    }

    fn read_group(&mut self, name: &str, key: &YamlNode, body: &YamlNode) {
        if name.is_empty() {
            return self.report_wrong_type("a group name", "text", key);
        }
        self.builder.add_group(name);
        let Data::Map(_) = &body.data else {
            return self.read_hosts(name, body);
        };
        let hosts = body.get("hosts");
        let vars = body.get("vars");
        let children = body.get("children");
        if hosts.is_none() && vars.is_none() && children.is_none() {
            // Ansible treats such a group as a host of that name with these variables.
            self.add_host(name, name, key);
            return self.read_group_vars(name, key, body);
        }
        if let Some(hosts) = hosts {
            self.read_hosts(name, hosts);
        }
        if let Some(vars) = vars {
            self.read_group_vars(name, key, vars);
        }
        if let Some(children) = children {
            self.read_children(name, children);
        }
    }

    fn read_hosts(&mut self, group: &str, hosts: &YamlNode) {
        let Data::List(items) = &hosts.data else {
            let what = format!("`hosts` of group `{group}`");
            return self.report_wrong_type(&what, "a list", hosts);
        };
        for item in items {
            match text_of(item) {
                Some(name) => self.add_host(&name, group, item),
                None => self.report_wrong_type(&format!("a host of group `{group}`"), "text", item),
            }
        }
    }

    fn add_host(&mut self, name: &str, group: &str, node: &YamlNode) {
        let location = self.location(node);
        self.builder.add_host(name, group, None, &location);
        self.hosts.insert(name.to_owned());
    }

    fn read_children(&mut self, group: &str, children: &YamlNode) {
        let Data::List(items) = &children.data else {
            let what = format!("`children` of group `{group}`");
            return self.report_wrong_type(&what, "a list", children);
        };
        for item in items {
            let Some(child) = &text_of(item) else {
                self.report_wrong_type(&format!("a child of group `{group}`"), "text", item);
                continue;
            };
            let location = self.location(item);
            self.builder.add_group(child);
            self.builder.add_child(group, child, &location);
        }
    }

    fn read_group_vars(&mut self, group: &str, key: &YamlNode, vars: &YamlNode) {
        let Data::Map(entries) = &vars.data else {
            let node = if vars.span.is_empty() { key } else { vars };
            let what = format!("`vars` of group `{group}`");
            return self.report_wrong_type(&what, "an object", node);
        };
        for (key, value) in entries {
            let value = self.value(value);
            let location = self.location(key);
            self.builder.set_group_var(group, &key.key(), value, &location);
        }
    }

    fn read_host_vars(&mut self, host: &str, key: &YamlNode, vars: &YamlNode) {
        let Data::Map(entries) = &vars.data else {
            let node = if vars.span.is_empty() { key } else { vars };
            let what = format!("the variables of host `{}`", printable(host));
            return self.report_wrong_type(&what, "an object", node);
        };
        for (key, value) in entries {
            let value = self.value(value);
            let location = self.location(key);
            self.builder.set_host_var(host, &key.key(), value, &location);
        }
    }
}
