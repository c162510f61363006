//! Converts a plan to resources: everything that a reviewer approved, without texts that only
//! describe the state at that time.

use std::collections::BTreeMap;

use runbook_model::facts::sha256;
use runbook_model::guard::Verdict;
use runbook_model::plan::{Change, Plan, PlanItem, PlanStep, PlannedAction, PlannedGuard};
use runbook_model::saved_plan::{Properties, Resources};
use serde_json::Value as Json;

use super::DriftLocation;

/// Longer values, in bytes, are replaced by their digest.
const MAX_VALUE_LEN: usize = 80;

/// The property that describes an action's effect.
pub(super) const EFFECT: &str = "effect";

/// The resources of a plan, by location.
pub(super) fn plan_resources(plan: &Plan) -> BTreeMap<DriftLocation, Resources> {
    let mut all = PlanResources(BTreeMap::new());
    all.add_summary(plan);
    for guard in &plan.requires {
        all.add_guard("guard", guard);
    }
    for (index, item) in plan.items.iter().enumerate() {
        match item {
            PlanItem::Step(step) => all.add_step(step),
            PlanItem::Ensure(guard) => all.add_guard("ensure", guard),
            other => all.add(DriftLocation::Plan, format!("item {}", index + 1), flatten(other)),
        }
    }
    for step in &plan.failure_steps {
        all.add_step(step);
    }
    all.0
}

struct PlanResources(BTreeMap<DriftLocation, Resources>);

impl PlanResources {
    /// Adds a resource. If its name is taken, it gets a number.
    fn add(&mut self, location: DriftLocation, name: String, properties: Properties) {
        let resources = self.0.entry(location).or_default();
        let mut unique_name = name.clone();
        let mut count = 1;
        while resources.contains_key(&unique_name) {
            count += 1;
            unique_name = format!("{name} ({count})");
        }
        resources.insert(unique_name, properties);
    }

    fn add_summary(&mut self, plan: &Plan) {
        let done = if plan.converged.is_some() { "yes" } else { "no" };
        let mut summary = Properties::from([
            ("tool".to_owned(), plan.tool.clone()),
            ("run".to_owned(), plan.run.clone()),
            ("runbook".to_owned(), plan.runbook.clone()),
            ("cluster".to_owned(), plan.cluster.clone()),
            ("already done".to_owned(), done.to_owned()),
        ]);
        summary.extend(prefixed("on failure", &plan.on_failure));
        self.add(DriftLocation::Plan, "as a whole".to_owned(), summary);
        for parameter in &plan.parameters {
            let properties = Properties::from([("value".to_owned(), parameter.value.clone())]);
            self.add(DriftLocation::Plan, format!("parameter {}", parameter.name), properties);
        }
        for (name, hosts) in &plan.targets {
            let hosts: Vec<&str> = hosts.iter().map(|h| h.as_str()).collect();
            let properties = Properties::from([("hosts".to_owned(), hosts.join(", "))]);
            self.add(DriftLocation::Plan, format!("target {name}"), properties);
        }
        for (host, spec) in &plan.members {
            self.add(DriftLocation::Host(host.clone()), "inventory".to_owned(), flatten(spec));
        }
    }

    /// Adds a guard's verdict, without the observed values.
    fn add_guard(&mut self, kind: &str, guard: &PlannedGuard) {
        let verdict = match &*guard.verdict {
            Verdict::Holds { .. } => "holds",
            Verdict::Violated { .. } => "violated",
            Verdict::Unknown { .. } => "unknown",
        };
        let mut properties = Properties::from([("verdict".to_owned(), verdict.to_owned())]);
        properties.extend(prefixed("checks", &guard.guard));
        properties.extend(prefixed("overridden", &guard.overridden));
        properties.extend(prefixed("within ms", &guard.within_ms));
        properties.extend(prefixed("only warns", &guard.warn_only));
        self.add(DriftLocation::Plan, format!("{kind} {}", guard.text), properties);
    }

    fn add_step(&mut self, step: &PlanStep) {
        let name = format!("step {} `{}`", step.number, step.title);
        let left_out = if step.skipped.is_some() { "yes" } else { "no" };
        let mut properties = Properties::from([("skipped".to_owned(), left_out.to_owned())]);
        properties.extend(prefixed("strategy", &step.strategy));
        properties.extend(prefixed("leader last", &step.leader_last));
        properties.extend(prefixed("timeout ms", &step.timeout_ms));
        properties.extend(prefixed("retries", &step.retries));
        properties.extend(prefixed("retry pause ms", &step.retry_pause_ms));
        properties.extend(prefixed("on unreachable", &step.on_unreachable));
        properties.extend(prefixed("undo on failure", &step.undo_on_failure));
        properties.extend(prefixed("role", &step.role));
        let hosts: Vec<&str> = step.work.iter().map(|w| w.host.as_str()).collect();
        properties.insert("works on".to_owned(), hosts.join(", "));
        self.add(DriftLocation::Plan, name.clone(), properties);
        for guard in &step.requires {
            self.add_guard(&format!("{name}: guard"), guard);
        }
        for guard in &step.ensures {
            self.add_guard(&format!("{name}: ensure"), guard);
        }
        for work in &step.work {
            for planned in &work.actions {
                let what = format!("{name}: {}", planned.summary);
                self.add(DriftLocation::Host(work.host.clone()), what, action_properties(planned));
            }
        }
    }
}

fn action_properties(planned: &PlannedAction) -> Properties {
    let effect = match &planned.change {
        Change::None { .. } => "nothing to change",
        Change::Changes { .. } => "changes",
        Change::Unknown { .. } => "not known before the run",
        Change::Opaque => "a shell command",
        Change::Reads => "reads",
    };
    let mut properties = flatten(&planned.action);
    properties.insert(EFFECT.to_owned(), effect.to_owned());
    let undo = match planned.undo.as_slice() {
        [] => "none".to_owned(),
        undo => sha256(serde_json::to_string(undo).unwrap_or_default().as_bytes()),
    };
    properties.insert("undo".to_owned(), undo);
    properties
}

/// Every field of a value, by its path.
pub(super) fn flatten(value: &impl serde::Serialize) -> Properties {
    prefixed("", value)
}

pub(super) fn prefixed(prefix: &str, value: &impl serde::Serialize) -> Properties {
    let mut out = Properties::new();
    flatten_into(prefix, &serde_json::to_value(value).unwrap_or_default(), &mut out);
    out
}

fn flatten_into(path: &str, value: &Json, out: &mut Properties) {
    // This record of a restore changes with each write. `diff_losses` compares what was accepted.
    if path == "origin given_up" {
        return;
    }
    let text = match value {
        Json::Object(fields) => {
            // Leases end all the time. A reviewer approves the rule, and the run gets new evidence.
            for (name, field) in fields.iter().filter(|(name, _)| *name != "lease_evidence") {
                flatten_into(format!("{path} {name}").trim_start(), field, out);
            }
            return;
        }
        Json::Null => "not set".to_owned(),
        Json::String(text) => text.clone(),
        // Permission bits in octal.
        Json::Number(bits) if path.ends_with("mode") => {
            bits.as_u64().map_or_else(|| bits.to_string(), |bits| format!("{bits:04o}"))
        }
        other => other.to_string(),
    };
    let text = if text.len() > MAX_VALUE_LEN || text.contains('\n') {
        sha256(text.as_bytes())
    } else {
        text
    };
    out.insert(path.to_owned(), text);
}
