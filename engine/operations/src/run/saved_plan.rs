//! Runs a plan that was saved earlier, maybe in another checkout.
//!
//! `exec FILE` plans again, and compares the two plans. It then runs the saved plan under the run
//! ID that was reviewed. In another checkout, it runs the equivalent new plan under that ID.

use jiff::Timestamp;
use runbook_model::advice::command::PLAN;
use runbook_model::event::RunEnd;
use runbook_model::saved_plan::PlanRequest;
use runbook_plan::PlanFile;
use runbook_run::RunState;

use super::ca_key;
use super::checkout::in_this_checkout;
use super::drift::DriftCheck;
use super::later_runs::{Origin, leave_to_operator};
use super::new_backups::record_planned;
use super::single_use::{check_not_started, check_unused, mark_used};
use super::start::{StartOptions, admit, execute_plan};
use crate::context::{Context, Failure, exit};
use crate::inputs::command_line::plan_again;
use crate::inputs::plan_file::timestamp;
use crate::inputs::request::RunbookRequest;
use crate::inputs::stored_runs::runs_dir;
use crate::plan::borrowed_ca::{borrow_expected, expect_for_plan};
use crate::plan::planning::Inputs;
use crate::plan::real_hosts::PlannedRun;
use crate::plan::saved_login::{apply_saved_login, apply_saved_variables, check_given_again};

/// What a saved plan is part of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanOrigin {
    /// A file of its own.
    File,
    /// The saved plan of a fleet.
    Fleet,
    /// A fleet's plan that this command has just made, so `-e` still has its parameters.
    UnsavedFleet,
}

pub struct SavedRun {
    /// What was given, with the plan's own inputs.
    pub request: RunbookRequest,
    /// With the paths of this checkout.
    pub file: PlanFile,
    origin: PlanOrigin,
    is_moved: bool,
}

impl SavedRun {
    /// Refuses a plan that is used or expired. `given` may only add secrets and ways to log in.
    pub fn open(
        given: &RunbookRequest,
        file: PlanFile,
        origin: PlanOrigin,
        context: &Context,
    ) -> Result<Self, Failure> {
        // Checked before the plan's age: that it was used matters more.
        check_unused(&runs_dir(context), &file.digest)?;
        let run = Self::localize(given, file, origin, context)?;
        let saved = &run.file.saved;
        if Timestamp::now().as_second() >= saved.expires_s {
            return Err(Failure::with_message(
                exit::STALE,
                format!(
                    "the plan expired at {}; it was made at {}",
                    timestamp(saved.expires_s),
                    timestamp(saved.made_s)
                ),
                format!("make a new one: {}", run.again(context)),
            ));
        }
        Ok(run)
    }

    /// Finds the plan's inputs in this checkout, whether or not it can still run.
    pub(crate) fn localize(
        given: &RunbookRequest,
        mut file: PlanFile,
        origin: PlanOrigin,
        context: &Context,
    ) -> Result<Self, Failure> {
        let moved = in_this_checkout(&file.saved, &given.inventory.inventory);
        let is_moved = moved.is_some();
        file.saved = moved.unwrap_or(file.saved);
        let request = with_saved_inputs(given.clone(), &file.saved.asked, is_moved);
        let run = Self { request, file, origin, is_moved };
        let fixed = [
            (given.inventory.limit.is_some(), "hosts: omit --limit"),
            (given.group.is_some(), "members: omit --group"),
            (!given.overrides.is_empty(), "overrides: omit --override"),
        ];
        match fixed.iter().find(|(is_given, _)| *is_given) {
            Some((_, what)) => Err(run.is_fixed(what, context)),
            None => Ok(run),
        }
    }

    /// Makes the plan again, and fails if anything has changed.
    pub fn plan(&self, context: &Context) -> Result<PlannedRun, Failure> {
        Ok(self.plan_with_inputs(context)?.0)
    }

    fn plan_with_inputs(&self, context: &Context) -> Result<(PlannedRun, Inputs), Failure> {
        let saved = &self.file.saved;
        let request = self.for_runbook();
        let check = DriftCheck {
            saved,
            is_moved: self.is_moved,
            // A fleet's plan waits for days.
            allows_reboots: self.origin != PlanOrigin::File,
            again: &|| self.again(context),
            context,
        };
        check.check_sources()?;
        let mut inputs = Inputs::read(&request, true, context)?;
        self.check_secrets(&inputs, context)?;
        let mut secrets = std::mem::replace(&mut inputs.arguments, saved.asked.arguments.clone());
        secrets.retain(|name, _| saved.asked.secrets.contains(name));
        inputs.arguments.extend(secrets);
        inputs.overrides = saved.asked.overrides.clone();
        inputs.run.clone_from(&saved.plan.run);
        inputs.use_found(&saved.plan.members);
        // The files on this machine are compared first, and the CA's certificate may not be here yet.
        if ca_key::is_missing(&saved.plan) {
            expect_for_plan(&request.cluster(), &inputs.files, context);
        }
        Ok((check.plan(&request, &inputs)?, inputs))
    }

    pub fn start(&self, options: StartOptions<'_>, context: &Context) -> Result<RunEnd, Failure> {
        let (planned, inputs) = self.plan_with_inputs(context)?;
        if let Some(end) = admit(&planned, options, context)? {
            return Ok(end);
        }
        let digest = &self.file.digest;
        let forks = self.request.connection.forks;
        context.block_on(check_not_started(&planned.plan, &planned.access.cluster.world, forks))?;
        let is_confirmed = !options.questions.before_changes;
        borrow_expected(&self.for_runbook().cluster(), &inputs.files, is_confirmed, context)?;
        // A rollout stores nothing on this machine: only the hosts say what has run.
        if self.origin == PlanOrigin::File {
            mark_used(&runs_dir(context), digest, &planned.plan, context)?;
        }
        let origin = Origin::from_planned(&planned, context);
        let plan = planned.plan.clone();
        let result = execute_plan(planned, Some(digest.clone()), options.questions, context);
        let cluster = self.request.cluster();
        record_planned(&plan, &RunState::default(), &result, &cluster, context);
        let end = result?;
        leave_to_operator(origin, &end)?;
        Ok(end)
    }

    /// Fails if the request lacks what the plan needs, or tries to change it. No host is contacted.
    pub(crate) fn check_request(&self, context: &Context) -> Result<(), Failure> {
        // A broken inventory or runbook is reported when the plan is made again.
        let inputs = Inputs::read_offline(&self.for_runbook(), true, context);
        inputs.map_or(Ok(()), |inputs| self.check_secrets(&inputs, context))
    }

    fn for_runbook(&self) -> RunbookRequest {
        RunbookRequest { runbook: self.file.saved.asked.runbook.clone(), ..self.request.clone() }
    }

    /// The command that makes the plan again.
    fn again(&self, context: &Context) -> String {
        match self.origin {
            PlanOrigin::File => plan_again(&self.file.saved.asked, &self.request.runbook, context),
            PlanOrigin::Fleet | PlanOrigin::UnsavedFleet => {
                PLAN.on(" --fleet PATTERN").operand("RUNBOOK").option("-o", "FILE").to_string()
            }
        }
    }

    fn is_fixed(&self, what: &str, context: &Context) -> Failure {
        Failure::usage(
            format!("a saved plan includes its own {what}"),
            &format!("to change that, {}", self.again(context)),
        )
    }

    /// `-e` has to give the plan's secrets, and no other parameter.
    fn check_secrets(&self, inputs: &Inputs, context: &Context) -> Result<(), Failure> {
        let given = &inputs.arguments;
        let asked = &self.file.saved.asked;
        // The file that has the secrets may also have the other parameters that the plan was made with.
        let again =
            runbook_plan::saved_arguments(&inputs.checked, given, &[], &*inputs.files).arguments;
        let has_secrets = !asked.secrets.is_empty() || !inputs.extra.secret_variables.is_empty();
        let is_repeated = |name: &str| {
            has_secrets && again.contains_key(name) && again.get(name) == asked.arguments.get(name)
        };
        let is_fixed_name = |name: &&String| {
            !asked.secrets.contains(name)
                && !is_repeated(name)
                && self.origin != PlanOrigin::UnsavedFleet
        };
        if let Some(name) = given.keys().find(is_fixed_name) {
            return Err(self.is_fixed(&format!("parameters: omit `-e {name}=...`"), context));
        }
        if let Some(name) = asked.secrets.iter().find(|name| !given.contains_key(*name)) {
            return Err(Failure::input(
                format!("the plan needs the secret `{name}`, which isn't stored in the plan file"),
                format!("pass it again: -e {name}=SECRET, or -e @FILE"),
            ));
        }
        let RunbookRequest { connection, inventory, .. } = &self.request;
        check_given_again(&asked.login, connection, &inventory.variables, &inputs.extra)
    }
}

fn with_saved_inputs(
    mut request: RunbookRequest,
    asked: &PlanRequest,
    is_moved: bool,
) -> RunbookRequest {
    if request.inventory.inventory.is_empty() {
        request.inventory.inventory.clone_from(&asked.inventory);
    }
    request.inventory.limit.clone_from(&asked.limit);
    request.group.clone_from(&asked.group);
    let variables = &mut request.inventory.variables;
    apply_saved_login(&mut request.connection, variables, &asked.login);
    apply_saved_variables(variables, &asked.variables);
    if is_moved {
        // This checkout has its own `ansible.cfg`.
        variables.directory = None;
    }
    request
}
