//! The review of a plan, for whoever approves it.

use runbook_model::advice::command::PLAN;
use runbook_model::guard::Verdict;
use runbook_model::host::HostName;
use runbook_model::plan::Plan;

use super::{LabeledValue, ParameterRow, RefusingGuard, Review, ReviewVerdict, Simulation, Tone};
use super::{entries, guards, hosts, quorum, risks, timeline};
use crate::impact::Impact;
use crate::plan::{
    Detail, Readiness, SIMULATED, describe_later_run, describe_on_failure, health_before,
    host_list, passed_guards, readiness, summarize, without_made_up_id,
};

/// How many parameters stand at the top of a page. Their table has all of them.
const MAX_PARAMETERS: usize = 6;

pub fn review_plan(plan: &Plan, detail: Detail) -> Review {
    let plan = &*detail.shown_plan(plan);
    Review {
        facts: facts(plan),
        guards: guards::planned_guards(plan),
        quorum: quorum::quorum_rows(plan),
        entries: entries::entries(plan, detail, None),
        hosts: hosts::host_rows(plan, None),
        timeline: timeline::plan_timeline(plan),
        data: PLAN.on("").operand("...").option("--format", "json").to_string(),
        ..review_base(plan, detail)
    }
}

/// The parts that are the same for a plan and its run. The others are empty.
pub(super) fn review_base(plan: &Plan, detail: Detail) -> Review {
    Review {
        runbook: plan.runbook.clone(),
        about: plan.about.clone(),
        cluster: plan.cluster.clone(),
        verdict: verdict(plan),
        simulation: plan.is_simulated().then(|| Simulation {
            notice: format!("Simulated: {SIMULATED} It assumes:"),
            assumptions: plan.forecast.assumptions.clone(),
        }),
        impact: Impact::of_plan(plan),
        verbose: detail.verbose,
        facts: Vec::new(),
        warnings: detail.warnings(plan).cloned().collect(),
        risks: risks::risks(plan, detail),
        guards: Vec::new(),
        quorum: Vec::new(),
        entries: Vec::new(),
        hosts: Vec::new(),
        failures: Vec::new(),
        left: Vec::new(),
        parameters: parameters(plan),
        sources: plan
            .sources
            .iter()
            .map(|s| LabeledValue::new(&s.name, s.sha256.as_str()))
            .collect(),
        timeline: timeline::Timeline::default(),
        ran: false,
        data: String::new(),
    }
}

fn parameters(plan: &Plan) -> Vec<ParameterRow> {
    plan.parameters
        .iter()
        .map(|p| ParameterRow {
            name: p.name.clone(),
            value: without_made_up_id(plan, &p.value),
            from: p.from.to_string(),
        })
        .collect()
}

fn verdict(plan: &Plan) -> ReviewVerdict {
    let counts = summarize(plan);
    let summary = counts.sentence();
    let (tone, word, sentence) = match readiness(plan) {
        Readiness::Converged => {
            (Tone::Good, "nothing to do", plan.converged.clone().unwrap_or_default())
        }
        Readiness::Ready => match counts.concerns() {
            Some((Tone::Bad, text)) => (Tone::Bad, "risky", format!("{summary}, {text}")),
            Some((tone, text)) => (tone, "ready", format!("{summary}, {text}")),
            None if counts.outage => (Tone::Warn, "ready", summary),
            None => (Tone::Good, "ready", summary),
        },
        Readiness::Refused => (Tone::Bad, "refused", summary),
        Readiness::Unchecked => (Tone::Bad, "not ready", summary),
    };
    let reasons = if plan.converged.is_some() {
        Vec::new()
    } else {
        let refusing = plan.requires.iter().filter(|g| g.refuses());
        refusing
            .map(|guard| RefusingGuard {
                what: guard.text.clone(),
                seen: match &*guard.verdict {
                    Verdict::Unknown { why, .. } => format!("unknown: {why}"),
                    verdict => verdict.headline().to_owned(),
                },
                help: guards::help(guard),
            })
            .collect()
    };
    ReviewVerdict {
        tone,
        word: match word {
            _ if !plan.is_simulated() => word.to_owned(),
            "ready" => "simulated".to_owned(),
            _ => format!("simulated, {word}"),
        },
        sentence,
        reasons,
    }
}

fn facts(plan: &Plan) -> Vec<LabeledValue> {
    let mut facts = cluster_facts(plan);
    if quorum::has_members(plan) {
        let label = if plan.is_simulated() { "assumed quorum" } else { "quorum now" };
        facts.push(LabeledValue::new(label, health_before(plan)));
    }
    let chosen = plan.parameters.iter().filter(|p| Detail::BRIEF.shows_parameter(plan, p));
    facts.extend(
        chosen
            .take(MAX_PARAMETERS)
            .map(|p| LabeledValue::new(&p.name, without_made_up_id(plan, &p.value))),
    );
    facts.extend(passed_guards(plan).map(|text| LabeledValue::new("guards", text)));
    if plan.converged.is_none() {
        facts.push(LabeledValue::new("on failure", describe_on_failure(plan)));
    }
    let later = plan.then.iter().map(describe_later_run);
    facts.extend(later.map(|text| LabeledValue::new("then run", text)));
    facts.push(LabeledValue::new("made by", format!("runbook {}", plan.tool)));
    facts
}

pub(super) fn cluster_facts(plan: &Plan) -> Vec<LabeledValue> {
    let members: Vec<&HostName> = plan.members.keys().collect();
    let mut facts = vec![LabeledValue::new("cluster", plan.cluster.as_str())];
    if !members.is_empty() {
        facts.push(LabeledValue::new("members", host_list(&members)));
    }
    facts
}
