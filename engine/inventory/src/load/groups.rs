//! Completes the group hierarchy once all sources are read: puts top-level groups under `all`,
//! fills `ungrouped`, and computes depths and memberships.

use indexmap::{IndexMap, IndexSet};

use super::builder::InventoryBuilder;
use crate::problem::Location;
use crate::problem_kind::ProblemKind;

pub fn finish(builder: &mut InventoryBuilder) {
    let top_level: Vec<String> = builder
        .groups
        .iter()
        .filter(|(name, group)| *name != "all" && group.parents.is_empty())
        .map(|(name, _)| name.clone())
        .collect();
    let location = Location::without_text("the inventory");
    for name in top_level {
        builder.add_child("all", &name, &location);
    }
    fill_ungrouped(builder);
    set_depths(builder);
    set_host_groups(builder);
    let host_names: Vec<(String, Location)> = builder
        .hosts
        .iter()
        .filter(|(name, _)| builder.groups.contains_key(*name))
        .map(|(name, host)| (name.clone(), host.location.clone()))
        .collect();
    for (name, location) in host_names {
        builder.report(ProblemKind::GroupNamedLikeHost { name }, location);
    }
}

/// Puts exactly those hosts into `ungrouped` that are in no group but `all`.
fn fill_ungrouped(builder: &mut InventoryBuilder) {
    let grouped: IndexSet<String> = builder
        .groups
        .iter()
        .filter(|(name, _)| !matches!(name.as_str(), "all" | "ungrouped"))
        .flat_map(|(_, group)| group.hosts.iter().cloned())
        .collect();
    let others: Vec<String> =
        builder.hosts.keys().filter(|h| !grouped.contains(*h)).cloned().collect();
    let ungrouped = builder.add_group("ungrouped");
    ungrouped.hosts.retain(|h| !grouped.contains(h));
    ungrouped.hosts.extend(others);
}

/// Sets the length of each group's longest path from `all`. Ansible orders groups by it.
fn set_depths(builder: &mut InventoryBuilder) {
    // Kahn's algorithm. There are no cycles: `add_child` refuses them.
    let mut unvisited_parents: IndexMap<String, usize> =
        builder.groups.iter().map(|(n, g)| (n.clone(), g.parents.len())).collect();
    let mut ready: Vec<String> =
        unvisited_parents.iter().filter(|(_, n)| **n == 0).map(|(n, _)| n.clone()).collect();
    while let Some(name) = ready.pop() {
        let Some(group) = builder.groups.get(&name) else {
            continue;
        };
        let depth = group.depth;
        let children = group.children.clone();
        for child in children {
            if let Some(c) = builder.groups.get_mut(&child) {
                c.depth = c.depth.max(depth + 1);
            }
            if let Some(n) = unvisited_parents.get_mut(&child) {
                *n -= 1;
                if *n == 0 {
                    ready.push(child);
                }
            }
        }
    }
}

/// Sets each host's groups with all their ancestors, by depth, priority and name; `all` first.
fn set_host_groups(builder: &mut InventoryBuilder) {
    let mut groups_of: IndexMap<&str, IndexSet<&str>> =
        builder.hosts.keys().map(|h| (h.as_str(), IndexSet::new())).collect();
    for (name, group) in &builder.groups {
        let mut with_ancestors: IndexSet<&str> = IndexSet::from([name.as_str()]);
        let mut next = 0;
        while let Some(&g) = with_ancestors.get_index(next) {
            next += 1;
            if let Some(group) = builder.groups.get(g) {
                with_ancestors.extend(group.parents.iter().map(String::as_str));
            }
        }
        for host in &group.hosts {
            if let Some(groups) = groups_of.get_mut(host.as_str()) {
                groups.extend(&with_ancestors);
            }
        }
    }
    let rank =
        |g: &str| builder.groups.get(g).map(|group| (g != "all", group.depth, group.priority));
    let sorted: Vec<Vec<String>> = groups_of
        .values()
        .map(|groups| {
            let mut groups: Vec<&str> = groups.iter().copied().chain(["all"]).collect();
            groups.sort_by_key(|g| (rank(g), *g));
            groups.dedup();
            groups.into_iter().map(str::to_owned).collect()
        })
        .collect();
    for (host, groups) in builder.hosts.values_mut().zip(sorted) {
        host.groups = groups;
    }
}
