//! Turns the `then run` lines of a finished run into requests, and into commands for the operator.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex};

use runbook_inventory::{Inventory, inline_pairs, mark_unsafe};
use runbook_model::advice::Suggestion;
use runbook_model::advice::command::EXEC;
use runbook_model::condition::{NoValue, Output};
use runbook_model::event::{Record, RunEnd};
use runbook_model::guard::Verdict;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::later_run::{LaterRun, value_text};
use runbook_model::plan::{EMBEDDED, Plan};
use runbook_model::reasons::ValueSource;
use runbook_model::view::Needs;
use runbook_report::text::escape;
use runbook_run::world::World;
use runbook_run::{RunState, observe_guards};
use serde_json::{Value as Json, json};

use super::reconnect::Reconnection;
use crate::cluster::RealWorld;
use crate::cluster::observe::{Inquiry, Observed, observe_all};
use crate::context::threads::lock;
use crate::context::{Context, Failure, exit};
use crate::inputs::command_line::{is_secret, with_request};
use crate::inputs::request::RunbookRequest;
use crate::inputs::runbooks::shipped_name;
use crate::inputs::stored_runs::{runs_dir, unreadable};
use crate::inputs::{inventories, secret_variables};
use crate::plan::real_hosts::PlannedRun;

/// The plan's later runs, with the outputs that its journal has.
pub fn with_outputs(plan: &Plan, records: &[Record]) -> Vec<LaterRun> {
    let state = RunState::fold(records);
    let text_of = |output: &Output| {
        let progress = state.steps.get(&output.step)?.hosts.get(&output.host)?;
        progress.given.get(&output.name).cloned()
    };
    let mut all = plan.then.clone();
    for later in &mut all {
        later.fill_outputs(&text_of);
    }
    all
}

/// Checks the line's `when` now. `members` are those of the plan that has the line.
pub async fn check_condition<W: World>(
    later: &LaterRun,
    world: &Arc<W>,
    members: &BTreeMap<HostName, MemberSpec>,
    forks: usize,
) -> Verdict {
    let Some(when) = &later.when else {
        let observed = String::new();
        return Verdict::Holds { observed };
    };
    when.evaluate(&observe_guards(world, &[when], Needs::default(), members, forks).await)
}

/// Whether the run is to start, given the verdict of its `when`.
///
/// # Errors
/// If the verdict is unknown.
pub fn is_due(later: &LaterRun, verdict: &Verdict) -> Result<bool, Failure> {
    let Verdict::Unknown { why, help } = verdict else {
        return Ok(verdict.holds());
    };
    let name = &later.runbook;
    let message = format!("it's unknown whether `{name}` should run: {why}");
    let help = help.as_deref().map(escape);
    Err(Failure::with_message(exit::REFUSED, escape(&message), help))
}

/// The values of `-e` for the run.
///
/// # Errors
/// If a step hasn't given the output for one of them.
pub fn arguments(later: &LaterRun) -> Result<BTreeMap<String, Json>, Failure> {
    let mut all = BTreeMap::new();
    for (name, value) in &later.arguments {
        match value.value() {
            // The parameter then gets its default.
            Ok(Json::Null) => {}
            Ok(value) => drop(all.insert(name.clone(), value)),
            Err(NoValue::Unknown(why) | NoValue::Unusable { why, .. }) => {
                let message = format!("`{}` has no value for `{name}`: {why}", later.runbook);
                return Err(Failure::with_message(exit::FAILED, escape(&message), None));
            }
        }
    }
    Ok(all)
}

/// The request for one of the later runs of `plan`, which was made for `first`.
///
/// # Errors
/// If the inventory can't be read, or an output is missing.
pub fn request_after(
    first: &RunbookRequest,
    plan: &Plan,
    later: &LaterRun,
    context: &Context,
) -> Result<RunbookRequest, Failure> {
    let arguments = arguments(later)?;
    request_with(&arguments, first, plan, later, context)
}

fn request_with(
    arguments: &BTreeMap<String, Json>,
    first: &RunbookRequest,
    plan: &Plan,
    later: &LaterRun,
    context: &Context,
) -> Result<RunbookRequest, Failure> {
    let mut request = RunbookRequest {
        runbook: match later.source.strip_prefix(EMBEDDED) {
            Some(shipped) => shipped_name(shipped, context),
            None => later.source.clone(),
        },
        overrides: later.overrides.keys().cloned().collect(),
        reason: later.overrides.values().next().cloned(),
        ..first.clone()
    };
    request.inventory.limit.clone_from(&later.limit);

    // The other runbooks' parameters would be unknown to this one, unless the inventory uses them.
    let inventory = inventories::read(&first.cluster().inventory, context)?;
    let of_later_runs = plan.then.iter();
    let of_later_runs = of_later_runs.flat_map(|run| run.arguments.keys().chain(&run.secrets));
    let parameters = plan.parameters.iter().map(|parameter| &parameter.name);
    let is_dropped = |name: &&String| {
        arguments.contains_key(*name) || !(inventory.uses(name) || later.secrets.contains(name))
    };
    let mut secrets = secrets_so_far(first, plan, context);
    let names = parameters.chain(of_later_runs).chain(&secrets);
    let dropped = names.filter(is_dropped);
    let variables = &mut request.inventory.variables;
    variables.remove(&dropped.map(String::as_str).collect::<Vec<_>>());

    // A secret that stays for the inventory's sake, or in a file, must not become a plain variable.
    secrets.retain(|name| !arguments.contains_key(name));
    variables.inherited_secrets = secrets;

    let values = arguments.iter().map(|(name, value)| extra_value(name, value));
    variables.extra.extend(values);
    variables.has_parameters = false;
    Ok(request)
}

/// The names of the `secret` parameters of this run, and of those before and after it.
fn secrets_so_far(first: &RunbookRequest, plan: &Plan, context: &Context) -> BTreeSet<String> {
    let own = plan.parameters.iter().map(|parameter| &parameter.name);
    let own = own.filter(|name| is_secret(name, plan));
    let of_later_runs = plan.then.iter().flat_map(|later| &later.secrets);
    let inherited = &first.inventory.variables.inherited_secrets;
    let mut all = secret_variables::parameters(context);
    all.extend(own.chain(of_later_runs).chain(inherited).cloned());
    all
}

/// The text after `-e`. An output is data, so only simple values are written as `NAME=VALUE`.
fn extra_value(name: &str, value: &Json) -> String {
    let is_simple = |item: &Json| {
        let is_plain = |c: char| c.is_alphanumeric() || "_-+./:@".contains(c);
        item.as_str().is_some_and(|text| !text.is_empty() && text.chars().all(is_plain))
    };
    let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    if !items.is_empty() && items.iter().all(is_simple) {
        return format!("{name}={}", value_text(value));
    }
    let mut value = value.clone();
    if value.is_string() {
        mark_unsafe(&mut value);
    }
    json!({ name: value }).to_string()
}

/// A run that has later runs, with what it takes to start them.
pub(crate) struct Origin {
    pub(super) plan: Plan,
    pub(super) request: RunbookRequest,
    world: Arc<RealWorld>,
    pub(super) context: Context,
}

impl Origin {
    /// None if the plan has no later run.
    pub(crate) fn from_planned(planned: &PlannedRun, context: &Context) -> Option<Self> {
        (!planned.plan.then.is_empty()).then(|| Self {
            plan: planned.plan.clone(),
            request: planned.request.clone(),
            world: Arc::clone(&planned.access.cluster.world),
            context: context.clone(),
        })
    }

    pub(super) fn from_resumed(
        plan: &Plan,
        hosts: &Reconnection,
        context: &Context,
    ) -> Option<Self> {
        (!plan.then.is_empty()).then(|| Self {
            plan: plan.clone(),
            request: hosts.cluster_request().with_runbook(plan.runbook.clone()),
            world: Arc::clone(&hosts.world),
            context: context.clone(),
        })
    }

    /// The run must have finished.
    pub(super) fn later_runs(&self) -> Result<Vec<LaterRun>, Failure> {
        let records = runs_dir(&self.context).read(&self.plan.run);
        Ok(with_outputs(&self.plan, &records.map_err(unreadable)?))
    }

    /// The verdict of a `when`. If it's violated, the operator is told that the run is skipped.
    pub(super) fn check(&self, later: &LaterRun) -> Result<Verdict, Failure> {
        let forks = self.request.connection.forks;
        let checking = check_condition(later, &self.world, &self.plan.members, forks);
        let verdict = self.context.block_on(async { Ok(checking.await) })?;
        if let (Some(when), Verdict::Violated { observed, .. }) = (&later.when, &verdict) {
            self.context.inform(escape(&format!(
                "`{}` is skipped, because `{}` doesn't hold: {observed}",
                later.runbook, when.text
            )));
        }
        Ok(verdict)
    }

    /// Whether the `when` of any line may hold now.
    pub(crate) fn has_due_line(&self) -> Result<bool, Failure> {
        for later in &self.plan.then {
            if !matches!(self.check(later)?, Verdict::Violated { .. }) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether `resume` has what the first command would have given the later runs: their files, whose
    /// paths may be relative, and their secrets. `given` are the parameters that `-e` has set now.
    pub(super) fn has_all_inputs(&self, given: &BTreeMap<String, Json>) -> Result<bool, Failure> {
        let inventory = inventories::read(&self.request.cluster().inventory, &self.context)?;
        Ok(self.plan.then.iter().all(|later| {
            let has_file = later.source.starts_with(EMBEDDED) || Path::new(&later.source).is_file();
            let mut secrets = needed_secrets(later, &self.plan, &inventory);
            has_file && secrets.all(|name| given.contains_key(name))
        }))
    }

    pub(super) fn leave(&self, later: &LaterRun) -> Result<(), Failure> {
        leave(later, None, &self.plan, &self.request, &self.context)
    }

    /// Leaves these runs to the operator, except those that a `when` rules out now.
    fn leave_due(&self, all: Vec<LaterRun>, note: Option<&str>) -> Result<(), Failure> {
        let leave = |later: &LaterRun| leave(later, note, &self.plan, &self.request, &self.context);
        let mut all = all.into_iter();

        // Until one of them has to run, the cluster is as their conditions will find it.
        for mut later in all.by_ref() {
            match self.check(&later)? {
                Verdict::Violated { .. } => continue,
                Verdict::Holds { .. } => later.when = None,
                Verdict::Unknown { .. } => {}
            }
            leave(&later)?;
            break;
        }
        all.try_for_each(|later| leave(&later))
    }
}

/// Adds the run's command to the [`commands_left`], unless its outputs already rule it out. `plan` was
/// made for `first`.
fn leave(
    later: &LaterRun,
    note: Option<&str>,
    plan: &Plan,
    first: &RunbookRequest,
    context: &Context,
) -> Result<(), Failure> {
    let mut notes: Vec<_> = note.into_iter().map(str::to_owned).collect();
    if let Some(when) = &later.when {
        let is_decided = when.guard.is_constant();
        match when.evaluate(&Default::default()) {
            Verdict::Violated { .. } if is_decided => return Ok(()),
            Verdict::Holds { .. } if is_decided => {}
            _ => notes.push(format!("only if `{}` holds by then", when.text)),
        }
    }

    let mut arguments = BTreeMap::new();
    for (name, value) in &later.arguments {
        let value = value.value().unwrap_or_else(|_| {
            notes.push(format!("the run has no value for `{name}`"));
            Json::from("VALUE")
        });
        if !value.is_null() {
            arguments.insert(name.clone(), value);
        }
    }
    let mut request = request_with(&arguments, first, plan, later, context)?;
    let inventory = inventories::read(&first.cluster().inventory, context)?;
    add_missing_secrets(&mut request, needed_secrets(later, plan, &inventory));

    let is_secret = |name: &str| later.secrets.iter().any(|secret| secret == name);
    lock(&context.shared::<CommandsLeft>().0).push(Suggestion {
        effect: (!notes.is_empty()).then(|| notes.join("; ")),
        ..with_request(EXEC.on(""), &request, &is_secret, context).into()
    });
    Ok(())
}

/// The secrets that the operator gave for the later run itself, or for the inventory's templates.
fn needed_secrets<'a>(
    later: &'a LaterRun,
    plan: &'a Plan,
    inventory: &'a Inventory,
) -> impl Iterator<Item = &'a String> {
    let parameters = plan.parameters.iter();
    let for_inventory = parameters
        .filter(|parameter| parameter.from == ValueSource::command_line())
        .map(|parameter| &parameter.name)
        .filter(|name| is_secret(name, plan) && inventory.uses(name));
    later.secrets.iter().chain(for_inventory)
}

/// A journal keeps no secret, so `resume` may not have those that the later run was given.
fn add_missing_secrets<'a>(
    request: &mut RunbookRequest,
    secrets: impl Iterator<Item = &'a String>,
) {
    let extra = &mut request.inventory.variables.extra;
    for secret in secrets {
        let may_set = |text: &String| {
            text.starts_with('@') || inline_pairs(text).iter().any(|(name, _)| name == secret)
        };
        if !extra.iter().any(may_set) {
            extra.push(format!("{secret}="));
        }
    }
}

/// For a saved plan or a fleet. Nobody has reviewed the plans of the later runs, so
/// they become commands for the operator.
pub(crate) fn leave_to_operator(origin: Option<Origin>, end: &RunEnd) -> Result<(), Failure> {
    let (Some(origin), RunEnd::Done { .. }) = (origin, end) else {
        return Ok(());
    };
    origin.leave_due(origin.later_runs()?, None)
}

/// For a fleet's run that another process has finished. No record says whether its later runs were
/// carried out since, and a command that is simply repeated must not hide them.
pub(crate) fn leave_again(
    plan: &Plan,
    request: &RunbookRequest,
    context: &Context,
) -> Result<(), Failure> {
    // Another control node has the journal. The commands then say which outputs they lack.
    let records = runs_dir(context).read(&plan.run).unwrap_or_default();
    let Observed { world, .. } =
        context.block_on(observe_all(&request.cluster(), Inquiry::default(), None, context))?;
    let origin =
        Origin { plan: plan.clone(), request: request.clone(), world, context: context.clone() };
    let note = "unless you have already run it";
    origin.leave_due(with_outputs(plan, &records), Some(note))
}

/// Adds a command that a fleet's plan has stored to the [`commands_left`].
pub(crate) fn leave_command(command: &str, context: &Context) {
    lock(&context.shared::<CommandsLeft>().0).push(Suggestion::shell(command.to_owned(), None));
}

#[derive(Default)]
struct CommandsLeft(Mutex<Vec<Suggestion>>);

/// The commands of the later runs that this command hasn't carried out, in order.
pub fn commands_left(context: &Context) -> Vec<Suggestion> {
    lock(&context.shared::<CommandsLeft>().0).clone()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_simple_value_is_written_as_a_pair() {
        for (value, text) in [
            (json!("etcd1:/srv/a.db"), "x=etcd1:/srv/a.db"),
            (json!(["etcd4", "etcd5"]), "x=etcd4,etcd5"),
            (json!(["a,b"]), r#"{"x":["a,b"]}"#),
            (json!("a etcd_hooks="), r#"{"x":"a etcd_hooks="}"#),
            (json!("{{ 1 }}"), r#"{"x":{"__ansible_unsafe":"{{ 1 }}"}}"#),
        ] {
            assert_eq!(extra_value("x", &value), text);
        }
    }
}
