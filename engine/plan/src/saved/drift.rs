//! Reports the differences between two plans, and between the facts that they depended on.
//!
//! Facts and plans are both converted to [`Resources`]. So the same comparison serves `exec FILE`
//! and `plan diff`, and no part of a plan is left out because it lacks a rule.

mod other_version;
mod plan_resources;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use runbook_model::action::{Action, FileContent};
use runbook_model::host::{Connection, HostName, MemberSpec};
use runbook_model::plan::{Plan, PlanItem, Source};
use runbook_model::saved_plan::{
    Facts, PlanRequest, Properties, Resources, RunConnections, SavedPlan,
};

pub use self::other_version::detect_drift_across_versions;
use self::plan_resources::{EFFECT, flatten, plan_resources};
use crate::facts::connection_properties;

/// Where something differs, in report order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DriftLocation {
    /// The control host: runbook files, inventory, snapshots, files to upload.
    Control,
    /// The cluster as a whole.
    Cluster,
    /// A host, or the work there.
    Host(HostName),
    Plan,
}

impl fmt::Display for DriftLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DriftLocation::Control => f.write_str("the control node"),
            DriftLocation::Cluster => f.write_str("the cluster"),
            DriftLocation::Host(host) => write!(f, "{host}"),
            DriftLocation::Plan => f.write_str("the plan"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Drift {
    pub location: DriftLocation,
    /// What differs, such as `file /etc/etcd/etcd.conf`.
    pub resource: String,
    /// Empty if the whole resource was added or removed.
    pub property: String,
    /// None if it didn't exist.
    pub before: Option<String>,
    /// None if it no longer exists.
    pub now: Option<String>,
}

impl Drift {
    /// Whether it may only show that another operator logs in. The inventory's digest includes ssh's
    /// options; everything else in it is also compared one by one.
    pub fn is_about_login(&self) -> bool {
        matches!(
            (self.resource.as_str(), self.property.as_str()),
            ("connection", "user" | "private key") | ("inventory", "resolved sha256")
        )
    }

    /// Whether it only says that a host has rebooted.
    pub fn is_reboot(&self) -> bool {
        self.property == super::facts::BOOT_ID
    }
}

impl fmt::Display for Drift {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let side = |value: &Option<String>| match value.as_deref() {
            None if self.property.is_empty() => "(none)".to_owned(),
            None | Some("") => "none".to_owned(),
            Some(value) => shorten_digest(value),
        };
        let before = side(&self.before);
        let now = side(&self.now);
        match self.property.as_str() {
            "" => write!(f, "{}: {before} -> {now}", self.resource),
            property => write!(f, "{}: {property} {before} -> {now}", self.resource),
        }
    }
}

/// Shortens a SHA-256 to its first digits; other values stay.
fn shorten_digest(value: &str) -> String {
    let is_digest = value.len() == 64 && value.bytes().all(|b| b.is_ascii_hexdigit());
    if is_digest { format!("{}..", &value[..12]) } else { value.to_owned() }
}

/// The differences between a saved plan and the plan that the same request gives now. If there are
/// none, the saved plan is still valid.
pub fn detect_drift(before: (&Facts, &Plan), now: (&Facts, &Plan)) -> Vec<Drift> {
    let mut out = diff_sources(&before.1.sources, &now.1.sources);
    out.extend(diff_facts(before.0, now.0));
    let plans = diff_locations(&plan_resources(before.1), &plan_resources(now.1));
    // The leader changes by itself; it is reported only to explain other differences.
    if !plans.is_empty() && before.0.leader != now.0.leader {
        let name = |host: &Option<HostName>| host.as_ref().map(ToString::to_string);
        out.push(Drift {
            location: DriftLocation::Cluster,
            resource: "leader".to_owned(),
            property: String::new(),
            before: name(&before.0.leader),
            now: name(&now.0.leader),
        });
    }
    out.extend(plans);
    out.extend(diff_losses(before.1, now.1));
    out.sort();
    out
}

/// A saved plan accepts only the loss that it shows.
fn diff_losses(before: &Plan, now: &Plan) -> Vec<Drift> {
    let each = before.losses.iter().filter_map(|then| {
        let now = now.losses.iter().find(|loss| loss.host == then.host)?;
        (now.lacks.is_some() && now.until != then.until).then(|| Drift {
            location: DriftLocation::Host(then.host.clone()),
            resource: "loss".to_owned(),
            property: String::new(),
            before: then.lacks.clone(),
            now: now.lacks.clone(),
        })
    });
    each.collect()
}

/// The differences between two plan files, except for run ids, times and operators.
///
/// # Errors
/// JSON can't represent a plan.
pub fn diff_plans(a: &SavedPlan, b: &SavedPlan) -> Result<Vec<Drift>, serde_json::Error> {
    // The run id is unique, and part of paths, tokens and texts.
    let b = with_run_id(b, &a.plan.run)?;
    let a = with_run_id(a, &a.plan.run)?;
    let mut out = diff_resources(
        &DriftLocation::Control,
        &request_resources(&a.asked),
        &request_resources(&b.asked),
    );
    out.extend(detect_drift((&a.facts, &a.plan), (&b.facts, &b.plan)));
    out.sort();
    Ok(out)
}

/// Unified diffs of two plans' runbook files.
pub fn source_text_diff(a: &[Source], b: &[Source]) -> String {
    let mut names: Vec<&str> = Vec::new();
    for source in a.iter().chain(b) {
        if !names.contains(&source.name.as_str()) {
            names.push(&source.name);
        }
    }
    names
        .into_iter()
        .map(|name| {
            crate::unified_diff(
                (&format!("{name} (first)"), source_text(a, name)),
                (&format!("{name} (second)"), source_text(b, name)),
            )
        })
        .collect()
}

fn source_text<'s>(sources: &'s [Source], name: &str) -> &'s str {
    let found = sources.iter().find(|s| s.name == name);
    found.map_or("", |s| s.text.as_str())
}

/// The differences between runbook files, by name. The first one is the runbook, the others are
/// imports and templates.
pub fn diff_sources(before: &[Source], now: &[Source]) -> Vec<Drift> {
    let to_resources = |sources: &[Source]| -> Resources {
        let named = sources.iter().enumerate().map(|(at, source)| {
            let kind = match at {
                0 => "runbook",
                // Only runbooks can be imported.
                _ if source.name.ends_with(".etcdrb") => "import",
                _ => "template",
            };
            let of = Properties::from([("sha256".to_owned(), source.sha256.clone())]);
            (format!("{kind} {}", source.name), of)
        });
        named.collect()
    };
    diff_resources(&DriftLocation::Control, &to_resources(before), &to_resources(now))
}

/// The differences between facts, except for the leader.
pub fn diff_facts(before: &Facts, now: &Facts) -> Vec<Drift> {
    let mut out = diff_resources(&DriftLocation::Control, &before.control, &now.control);
    out.extend(diff_resources(&DriftLocation::Cluster, &before.cluster, &now.cluster));
    // A later release may read more files. If they matter, the plans differ, too.
    let is_newly_read = |drift: &Drift| {
        let kinds = ["file ", "directory ", "certificate "];
        drift.before.is_none()
            && drift.property.is_empty()
            && kinds.iter().any(|kind| drift.resource.starts_with(kind))
    };
    let hosts = diff_hosts(&before.hosts, &now.hosts).into_iter();
    out.extend(hosts.filter(|drift| !is_newly_read(drift)));
    out
}

/// The differences between the hosts and members of a saved plan and those of the inventory.
pub fn diff_inventory(
    facts: &Facts,
    plan: &Plan,
    connections: &BTreeMap<HostName, Connection>,
    members: &BTreeMap<HostName, MemberSpec>,
) -> Vec<Drift> {
    let before =
        facts.hosts.iter().filter_map(|(host, of)| Some((host, of.get("connection")?.clone())));
    let now =
        connections.iter().map(|(host, connection)| (host, connection_properties(connection)));
    diff_hosts(&inventory_resources(before, &plan.members), &inventory_resources(now, members))
}

/// The differences between how a run's hosts were reached when it started, and what the inventory
/// says now. Hosts that weren't part of the run (`--limit`) don't count.
pub fn diff_connections(
    recorded: &RunConnections,
    planned: &BTreeMap<HostName, MemberSpec>,
    connections: &BTreeMap<HostName, Connection>,
    members: &BTreeMap<HostName, MemberSpec>,
) -> Vec<Drift> {
    let before = recorded
        .hosts
        .iter()
        .filter(|(host, _)| connections.contains_key(*host))
        .map(|(host, properties)| (host, properties.clone()));
    let now = connections
        .iter()
        .filter(|(host, _)| recorded.hosts.contains_key(*host))
        .map(|(host, connection)| (host, connection_properties(connection)));
    diff_hosts(&inventory_resources(before, planned), &inventory_resources(now, members))
}

/// What an inventory says about each host.
fn inventory_resources<'a>(
    connections: impl Iterator<Item = (&'a HostName, Properties)>,
    members: &BTreeMap<HostName, MemberSpec>,
) -> BTreeMap<HostName, Resources> {
    let mut all: BTreeMap<HostName, Resources> = BTreeMap::new();
    for (host, connection) in connections {
        let resources = all.entry(host.clone()).or_default();
        resources.insert("connection".to_owned(), connection);
    }
    for (host, spec) in members {
        let resources = all.entry(host.clone()).or_default();
        // The planner sets this, and no inventory can.
        let declared = MemberSpec { has_maintenance_pod: false, ..spec.clone() };
        resources.insert("inventory".to_owned(), flatten(&declared));
    }
    all
}

fn diff_hosts(
    before: &BTreeMap<HostName, Resources>,
    now: &BTreeMap<HostName, Resources>,
) -> Vec<Drift> {
    let hosts: BTreeSet<&HostName> = before.keys().chain(now.keys()).collect();
    let mut out = Vec::new();
    for host in hosts {
        let location = DriftLocation::Host(host.clone());
        match (before.get(host), now.get(host)) {
            (Some(before), Some(now)) => out.extend(diff_resources(&location, before, now)),
            // Details would only hide that these are different hosts.
            (before, now) => {
                let known = |side: Option<&Resources>| side.map(|_| "part of it".to_owned());
                out.push(Drift {
                    location,
                    resource: "host".to_owned(),
                    property: String::new(),
                    before: known(before),
                    now: known(now),
                });
            }
        }
    }
    out
}

fn diff_locations(
    before: &BTreeMap<DriftLocation, Resources>,
    now: &BTreeMap<DriftLocation, Resources>,
) -> Vec<Drift> {
    let none = Resources::new();
    let locations: BTreeSet<&DriftLocation> = before.keys().chain(now.keys()).collect();
    locations
        .into_iter()
        .flat_map(|location| {
            diff_resources(
                location,
                before.get(location).unwrap_or(&none),
                now.get(location).unwrap_or(&none),
            )
        })
        .collect()
}

/// Compares resources, property by property.
pub fn diff_resources(location: &DriftLocation, before: &Resources, now: &Resources) -> Vec<Drift> {
    let mut out = Vec::new();
    let names: BTreeSet<&String> = before.keys().chain(now.keys()).collect();
    for name in names {
        match (before.get(name), now.get(name)) {
            (Some(before), Some(now)) => {
                let keys: BTreeSet<&String> = before.keys().chain(now.keys()).collect();
                for key in keys {
                    // An empty property is the same as a missing one.
                    let of = |side: &Properties| side.get(key).filter(|v| !v.is_empty()).cloned();
                    let then = of(before);
                    let now = of(now);
                    if then != now {
                        out.push(Drift {
                            location: location.clone(),
                            resource: name.clone(),
                            property: key.clone(),
                            before: then,
                            now,
                        });
                    }
                }
            }
            (before, now) => out.push(Drift {
                location: location.clone(),
                resource: name.clone(),
                property: String::new(),
                before: before.map(describe),
                now: now.map(describe),
            }),
        }
    }
    out
}

/// Describes a resource that exists on one side only; for an action, its effect.
fn describe(of: &Properties) -> String {
    if let Some(effect) = of.get(EFFECT) {
        return effect.clone();
    }
    let parts = of
        .iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| format!("{name} {}", shorten_digest(value)));
    parts.collect::<Vec<_>>().join(", ")
}

/// The parts of the command line that influence a plan but aren't visible in it.
fn request_resources(asked: &PlanRequest) -> Resources {
    let mut out = Resources::new();
    let mut put = |resource: &str, value: String| {
        out.insert(resource.to_owned(), Properties::from([(String::new(), value)]));
    };
    put("limit", asked.limit.clone().unwrap_or_default());
    put("group", asked.group.clone().unwrap_or_default());
    put("inventory", asked.inventory.join(", "));
    for (name, reason) in &asked.overrides {
        put(&format!("override {name}"), reason.clone());
    }
    out
}

/// The same plan with another run id, and without the cluster ids and digests that depend on it.
fn with_run_id(saved: &SavedPlan, run: &str) -> Result<SavedPlan, serde_json::Error> {
    let text = saved.to_json()?.replace(&saved.plan.run, run);
    let mut saved = SavedPlan::from_json(&text)?;
    for item in &mut saved.plan.items {
        let PlanItem::Step(step) = item else {
            continue;
        };
        let actions = step.work.iter_mut().flat_map(|w| &mut w.actions);
        for planned in actions {
            if let Action::RestoreDataDir { origin, .. } = &mut planned.action {
                origin.cluster_id.clear();
            } else if let Action::WriteFile { content: FileContent::Patched(patch), .. } =
                &mut planned.action
            {
                patch.sha256.clear();
                patch.bases.iter_mut().for_each(|base| base.sha256.clear());
            }
        }
    }
    Ok(saved)
}
