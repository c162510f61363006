//! What a plan changes, without what only tells one cluster from another.

use std::collections::BTreeSet;

use runbook_model::action::Action;
use runbook_model::facts::sha256;
use runbook_model::guard::Guard;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, Plan, PlanItem, PlanStep, PlannedAction};
use runbook_model::saved_plan::SavedPlan;
use runbook_model::unstored_diffs::reveal;

use crate::impact::Impact;
use crate::plan::{change_effect, summarize, with_host_placeholder};
use crate::review::Tone;

/// Clusters with the same `headline` and `changes` are shown once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    /// Such as `3.5.36 to 3.6.17; 12 changes on 3 hosts`.
    pub(super) headline: String,
    /// Without the names of the cluster and its hosts.
    pub(super) impact: Box<Impact>,
    pub(super) concerns: Option<(Tone, String)>,
    /// A digest.
    pub(super) changes: String,
    /// Each as it is, and in a form that is the same for other clusters.
    pub(super) warnings: Vec<(String, String)>,
}

impl Outline {
    pub fn of(saved: &SavedPlan) -> Self {
        // Clusters whose uploads differ must not be shown as one. Only a digest of the diffs is kept.
        let plan = &reveal(&saved.plan);
        let names = OwnNames::of(plan);
        let items = plan.items.iter().map(|item| match item {
            PlanItem::Step(step) => names.step(step),
            PlanItem::Irreversible { .. } => "irreversible".to_owned(),
            _ => String::new(),
        });
        let after_failure = plan.failure_steps.iter().map(|step| names.step(step));
        let changes: String = items.chain(after_failure).collect();
        let warning = |text: &String| (text.clone(), without_numbers(&names.hide(text)));
        let impact = Impact::of_any_cluster(plan);
        let summary = summarize(plan);
        Self {
            impact: Box::new(impact),
            concerns: summary.concerns(),
            headline: versions(saved) + &summary.sentence(),
            changes: sha256(changes.as_bytes()),
            warnings: plan.warnings.iter().map(warning).collect(),
        }
    }

    pub fn warn(&mut self, text: String) {
        self.warnings.push((text.clone(), text));
    }
}

/// What the members run now, and what the plan ensures that they will run.
fn versions(saved: &SavedPlan) -> String {
    let hosts = saved.facts.hosts.values();
    let now = hosts.filter_map(|host| Some(host.get("member")?.get("version")?.as_str()));
    let now = Vec::from_iter(now.collect::<BTreeSet<_>>()).join(" and ");
    let ensured = saved.plan.items.iter().rev().find_map(|item| match item {
        PlanItem::Ensure(ensure) if !ensure.negated => match &ensure.guard {
            Guard::VersionRuns { version, .. } => Some(version),
            _ => None,
        },
        _ => None,
    });
    match ensured {
        _ if now.is_empty() => String::new(),
        Some(then) if *then != now => format!("{now} to {then}; "),
        _ => format!("etcd {now}; "),
    }
}

/// The names, addresses and directories of a cluster, the longest first.
struct OwnNames(Vec<HostName>);

impl OwnNames {
    fn of(plan: &Plan) -> Self {
        let mut names = BTreeSet::from([plan.run.clone(), plan.cluster.clone()]);
        names.extend(plan.targets.values().flatten().map(ToString::to_string));
        for spec in plan.members.values() {
            let texts = [&spec.name, &spec.address, &spec.data_dir, &spec.config];
            let dirs = [&spec.pki_dir, &spec.control_pki_dir];
            let optional = [&spec.peer_address, &spec.bin_dir, &spec.wal_dir];
            let all = texts.into_iter().chain(dirs);
            names.extend(all.chain(optional.into_iter().flatten()).cloned());
            names.extend([spec.client_port, spec.peer_port].map(|port| port.to_string()));
            names.extend([spec.host.to_string(), spec.run_dir()]);
        }
        // These would hide more than names.
        names.retain(|name| name.len() > 1 && name != "etcd");
        let mut names: Vec<_> = names.into_iter().map(HostName::new).collect();
        names.sort_by_key(|name| std::cmp::Reverse(name.as_str().len()));
        Self(names)
    }

    fn hide(&self, text: &str) -> String {
        let present = self.0.iter().filter(|name| text.contains(name.as_str()));
        present.fold(text.to_owned(), |text, name| with_host_placeholder(&text, name))
    }

    /// Which host gets which part doesn't count: it depends on who is the leader.
    fn step(&self, step: &PlanStep) -> String {
        let of_host = |actions: &[PlannedAction]| -> String {
            let lines = actions.iter().filter_map(action_text);
            lines.map(|line| self.hide(&line) + "\n").collect()
        };
        let mut work: Vec<_> = step.work.iter().map(|w| of_host(&w.actions)).collect();
        work.retain(|text| !text.is_empty() && step.skipped.is_none());
        work.sort();
        match work.is_empty() {
            true => String::new(),
            false => format!("{} {:?} {work:?}\n", self.hide(&step.title), step.strategy),
        }
    }
}

/// None if it changes nothing.
fn action_text(planned: &PlannedAction) -> Option<String> {
    let mut text = format!("{}: {}", planned.summary, change_effect(&planned.change));
    match &planned.change {
        Change::None { .. } | Change::Reads => return None,
        Change::Changes { diff, .. } => {
            // The diff says all about the content, and a file's size depends on the names in it.
            if diff.is_some() {
                text = without_sizes(&text);
            }
            let lines = diff.iter().flat_map(|diff| diff.lines());
            let changed = lines.filter(|line| line.starts_with(['+', '-']));
            text.extend(changed.flat_map(|line| ["\n", line]));
        }
        Change::Unknown { .. } | Change::Opaque => {}
    }
    for undo in &planned.undo {
        if let Action::Shell { script, env, .. } = undo {
            text += &format!("\nundo {env:?}\n{script}");
        }
    }
    Some(match &planned.action {
        Action::SaveSnapshot { .. } => "save a snapshot".to_owned(),
        // Revisions, sizes, IDs and dates.
        Action::ChangeCluster { .. } | Action::IssueCertificates { .. } => without_numbers(&text),
        Action::Shell { script, env, .. } => format!("{text}\n{env:?}\n{script}"),
        _ => text,
    })
}

fn without_sizes(text: &str) -> String {
    let words: Vec<_> = text.split(' ').collect();
    let is_size = |at: usize| words.get(at + 1).is_some_and(|next| is_unit(next));
    let kept = (0..words.len()).filter(|at| !is_size(*at) && !is_unit(words[*at]));
    Vec::from_iter(kept.map(|at| words[at])).join(" ")
}

fn is_unit(word: &str) -> bool {
    ["B", "KiB", "MiB", "GiB", "TiB"].contains(&word.trim_end_matches([',', ')', ':', ';']))
}

/// Versions stay.
fn without_numbers(text: &str) -> String {
    let is_version = |word: &str| word.matches('.').count() >= 2;
    let is_kept = |word: &&str| {
        is_version(word) || !word.contains(|c: char| c.is_ascii_digit()) && !is_unit(word)
    };
    Vec::from_iter(text.split(' ').filter(is_kept)).join(" ")
}
