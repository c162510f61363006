//! The container that runs etcd in a static pod's manifest.

use super::written::{Addition, Kind, Problem, Slot, Style, Written};
use super::yaml::Node;
use super::yaml_parser::parse;
use super::yaml_value::ValueStyle;
use crate::command_line::{ValueIn, flags, starts_etcd};
use crate::settings::flag_of;

/// Starts a reference to a variable in a container's command.
const REFERENCE_START: &str = "$(";

/// An argument of the command line.
struct Argument<'a> {
    text: &'a str,
    list: &'a Node,
    index: usize,
}

impl Argument<'_> {
    fn node(&self) -> &Node {
        &self.list.items()[self.index]
    }
}

/// The container of a pod that runs etcd.
pub(super) fn etcd_container(pod: &Node) -> Result<&Node, Problem> {
    let spec = pod.get("spec");
    let containers = spec.and_then(|spec| spec.get("containers"));
    let containers = containers.map(Node::items).unwrap_or_default();
    let runs_etcd = |container: &&Node| {
        let program = arguments(container).first().map(|argument| argument.text);
        program.is_some_and(starts_etcd)
    };
    let is_named = |container: &&Node| container.get("name").and_then(Node::text) == Some("etcd");
    let found = containers.iter().find(runs_etcd);
    let found = found.or_else(|| containers.iter().find(is_named));
    found.ok_or_else(|| Problem::new(pod.at.start, "this manifest has no container that runs etcd"))
}

/// The words of `command` and `args`.
fn arguments(container: &Node) -> Vec<Argument<'_>> {
    let lists = ["command", "args"].into_iter();
    let lists = lists.filter_map(|key| container.get(key));
    let arguments = lists.flat_map(|list| {
        let items = list.items().iter().enumerate();
        items.map(move |(index, item)| Argument {
            text: item.text().unwrap_or_default(),
            list,
            index,
        })
    });
    arguments.collect()
}

pub(super) fn command(container: &Node) -> Vec<String> {
    let arguments = arguments(container).into_iter();
    arguments.map(|argument| argument.text.to_owned()).collect()
}

pub(super) fn written(text: &str) -> Result<Vec<Written>, Problem> {
    let pod = parse(text)?;
    let container = etcd_container(&pod)?;
    let arguments = arguments(container);
    check_command(&arguments)?;
    let mut all = variables(text, container);
    let words: Vec<_> = arguments.iter().map(|argument| argument.text).collect();
    for flag in flags(&words) {
        let first = &arguments[flag.word];
        let mut last = first;
        let mut prefix = format!("{}=", first.text.split('=').next().unwrap_or_default());
        if flag.value_in == ValueIn::NextWord {
            last = &arguments[flag.word + 1];
            prefix.clear();
        }
        let is_split = !std::ptr::eq(first.list, last.list);
        all.push(Written {
            flag: flag.name.to_owned(),
            value: flag.value.to_owned(),
            at: first.node().at.start,
            kind: Kind::Flag,
            value_slot: slot(last.node(), &prefix),
            whole: if is_split {
                Err("its value is in another list")
            } else {
                first.list.removal(text, first.index..last.index + 1)
            },
        });
    }
    Ok(all)
}

fn slot(node: &Node, prefix: &str) -> Result<Slot, &'static str> {
    if node.text().is_some_and(|text| text.contains(REFERENCE_START)) {
        return Err("it refers to a variable of the container");
    }
    Ok(Slot {
        at: node.at.clone(),
        prefix: prefix.to_owned(),
        style: Style::Yaml(ValueStyle { is_text: true, ..node.style()? }),
    })
}

/// The `ETCD_` variables in `env`.
fn variables(text: &str, container: &Node) -> Vec<Written> {
    let Some(env) = container.get("env") else {
        return Vec::new();
    };
    let variables = env.items().iter().enumerate();
    let variables = variables.filter_map(|(index, variable)| {
        let flag = flag_of(variable.get("name")?.text()?)?;
        let value = variable.get("value");
        Some(Written {
            flag,
            value: value.and_then(Node::text).unwrap_or_default().to_owned(),
            at: variable.at.start,
            kind: Kind::Variable,
            value_slot: value
                .ok_or("its value is in another place")
                .and_then(|value| slot(value, "")),
            whole: env.removal(text, index..index + 1),
        })
    });
    variables.collect()
}

/// Refuses containers that start etcd through a shell, for example.
fn check_command(arguments: &[Argument<'_>]) -> Result<(), Problem> {
    let program = arguments.first().map_or("", |argument| argument.text);
    // Without `command`, `args` may follow the image's own program.
    if program.is_empty() || program.starts_with('-') || starts_etcd(program) {
        return Ok(());
    }
    Err(Problem::new(
        arguments[0].node().at.start,
        format!("the container starts etcd through `{program}`: its settings can't be read here"),
    ))
}

pub(super) fn check_value(value: &str) -> Result<(), String> {
    if value.contains(REFERENCE_START) {
        return Err(format!("Kubernetes would replace `{REFERENCE_START}` in `{value}`"));
    }
    Ok(())
}

pub(super) fn add(text: &str, flag: &str, value: &str) -> Result<Addition, Problem> {
    let pod = parse(text)?;
    let container = etcd_container(&pod)?;
    let arguments = arguments(container);
    check_command(&arguments)?;
    let failed = |why: &str| {
        let reason = format!("`--{flag}` can't be added safely here, because {why}");
        Problem::new(container.at.start, reason)
    };
    let last = arguments.last();
    let last = last.ok_or_else(|| failed("the container has no `command`"))?;
    let style = ValueStyle { is_text: true, ..last.node().style().map_err(failed)? };
    let mut item = style.write(&format!("--{flag}={value}"));
    if !last.list.is_flow {
        item = format!("- {item}");
    }
    last.list.add(text, &item).map_err(failed)
}
