//! INI inventories.

use std::sync::Arc;

use indexmap::IndexSet;

use super::builder::InventoryBuilder;
use crate::problem::{InputText, Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::syntax::ini::{self, IniStatement, SectionKind};
use crate::text::nearest;

/// A line of a `:children` section.
struct ChildLine {
    parent: String,
    child: String,
    location: Location,
}

/// Adds the groups and hosts of an INI file to the inventory.
pub fn read(input: &Arc<InputText>, builder: &mut InventoryBuilder) {
    let ini = ini::parse(input.text());
    let locate = |span| Location::new(input, span);
    builder
        .problems
        .extend(ini.problems.into_iter().map(|(kind, span)| Problem::new(kind, locate(span))));
    let mut declared: IndexSet<String> = builder.groups.keys().cloned().collect();
    // A section may refer to groups that are declared further down: these are checked at the end.
    let mut children: Vec<ChildLine> = Vec::new();
    let mut vars_sections: Vec<(String, Location)> = Vec::new();
    let mut current = "ungrouped".to_owned();
    for statement in ini.statements {
        match statement {
            IniStatement::Section { group, kind, span } => {
                builder.add_group(&group);
                if kind == SectionKind::Vars {
                    vars_sections.push((group.clone(), locate(span)));
                } else {
                    declared.insert(group.clone());
                }
                current = group;
            }
            IniStatement::Hosts { names, port, span, vars } => {
                let location = locate(span);
                let vars: Vec<_> =
                    vars.into_iter().map(|var| (var.name, var.value, locate(var.span))).collect();
                for host in &names {
                    builder.add_host(host, &current, port, &location);
                    for (name, value, location) in &vars {
                        builder.set_host_var(host, name, value.clone(), location);
                    }
                }
            }
            IniStatement::Child { group, span } => children.push(ChildLine {
                parent: current.clone(),
                child: group,
                location: locate(span),
            }),
            IniStatement::Var(var) => {
                builder.set_group_var(&current, &var.name, var.value, &locate(var.span));
            }
        }
    }
    for ChildLine { parent, child, location } in children {
        if declared.contains(&child) {
            builder.add_child(&parent, &child, &location);
        } else {
            let suggestion = nearest(&child, declared.iter().map(String::as_str));
            builder.report(ProblemKind::UndefinedChild { child, suggestion }, location);
        }
    }
    for (group, location) in vars_sections {
        if !declared.contains(&group) {
            let suggestion = nearest(&group, declared.iter().map(String::as_str));
            builder.report(ProblemKind::UndefinedVars { group, suggestion }, location);
        }
    }
}
