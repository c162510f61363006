//! The plan of a fleet, with what its review needs.

use std::collections::BTreeMap;

use runbook_fleet::{FleetFile, FleetPlan, LeftOut};
use runbook_model::plan::Plan;
use runbook_model::unstored_diffs::UnstoredDiffs;
use runbook_plan::PlanFile;
use runbook_report::fleet::name_list;
use runbook_report::review::Outline;
use runbook_report::text::escape;

use crate::context::{Failure, exit, summary_of};
use crate::inputs::command_line::quoted;
use crate::inputs::plan_file::parse;

pub struct PlannedFleet {
    pub plan: FleetPlan,
    /// These two are in the plan's order.
    pub saved_plans: Vec<String>,
    pub outlines: Vec<Outline>,
    /// By cluster. Empty if the plan was read from a file.
    pub(super) diffs: BTreeMap<String, UnstoredDiffs>,
    pub refused: Vec<LeftOut>,
    failures: Vec<Failure>,
}

impl PlannedFleet {
    pub const fn new(plan: FleetPlan) -> Self {
        Self {
            plan,
            saved_plans: Vec::new(),
            outlines: Vec::new(),
            diffs: BTreeMap::new(),
            refused: Vec::new(),
            failures: Vec::new(),
        }
    }

    pub fn of_file(file: FleetFile) -> Result<Self, Failure> {
        let mut planned = Self { saved_plans: file.saved_plans, ..Self::new(file.plan) };
        for at in 0..planned.plan.clusters.len() {
            planned.outlines.push(Outline::of(&planned.load(at)?.saved));
        }
        Ok(planned)
    }

    pub fn load(&self, at: usize) -> Result<PlanFile, Failure> {
        parse(&self.plan.clusters[at].name, &self.saved_plans[at])
    }

    pub fn plan_for_review(&self, at: usize) -> Result<Plan, Failure> {
        let mut plan = self.load(at)?.saved.plan;
        if let Some(diffs) = self.diffs.get(&self.plan.clusters[at].name) {
            diffs.add_to(&mut plan);
        }
        Ok(plan)
    }

    /// The names of the parameters that have to be passed again. All clusters have the same.
    pub fn secrets(&self) -> Result<Vec<String>, Failure> {
        match self.saved_plans.is_empty() {
            true => Ok(Vec::new()),
            false => Ok(self.load(0)?.saved.asked.secrets),
        }
    }

    pub fn refuse(&mut self, name: String, failure: Failure) {
        let reason = summary_of(&failure);
        self.refused.push(LeftOut { name, reason });
        self.failures.push(failure);
    }

    /// A plan can only be saved or run if every cluster is ready, or skipped.
    pub fn check_not_refused(mut self) -> Result<Self, Failure> {
        if self.refused.is_empty() {
            return Ok(self);
        }
        let names: Vec<_> = self.refused.iter().map(|c| c.name.as_str()).collect();
        let skip = match names.len() {
            ..=10 => quoted(&names.join(",")),
            _ => "NAMES".to_owned(),
        };
        let code = exit::worst(self.failures.iter().map(|failure| failure.code));
        let mut failure = Failure::with_message(
            code,
            escape(&format!("refused by {}; nothing was saved or changed", name_list(&names, 10))),
            escape(&format!("fix that, or leave them out with `--skip {skip} --reason TEXT`")),
        );
        // A mistake on the command line is the same for all, and its help says what to do.
        if self.plan.clusters.is_empty() && [exit::BAD_INPUT, exit::USAGE].contains(&code) {
            failure = self.failures.swap_remove(0);
        }
        Err(failure)
    }
}
