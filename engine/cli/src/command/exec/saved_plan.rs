//! `runbook exec FILE`: makes the plan again, and runs it only if nothing has changed.

use std::collections::BTreeMap;

use jiff::Timestamp;
use runbook_model::host::HostName;
use runbook_model::plan::Source;
use runbook_model::saved_plan::SavedPlan;
use runbook_model::view::View;
use runbook_plan::{
    Drift, DriftLocation, Files as _, Observer, PlanFile, PlannedCluster, PlanningError,
    PreparedRequest, collect_facts, control_facts, detect_drift, detect_drift_across_versions,
    diff_facts, diff_inventory, diff_resources, diff_sources, keep_earlier_choices, plan_cluster,
    source_file, source_text_diff, supply_secrets, upload_digests,
};
use runbook_report::text::{escape, escape_lines};
use runbook_run::world::Observe as _;
use runbook_text::limited;

use super::checkout::in_this_checkout;
use super::single_use::check_unused;
use super::{ExecArgs, show_or_run};
use crate::args::RunbookArgs;
use crate::command::CommandResult;
use crate::command_line::plan_again;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::library::{EMBEDDED, find, template};
use crate::output::print_json;
use crate::plan_file::{check_digest, format_drift, timestamp};
use crate::planning::{Inputs, unreachable_failure};
use crate::real_hosts::{HostAccess, PlannedRun, RealHosts};
use crate::reconnect::{apply_saved_login, apply_saved_variables, check_given_again};
use crate::runner;
use crate::stored_runs::runs_dir;
use crate::version;

pub fn run(args: &ExecArgs, file: &PlanFile, environment: &Environment) -> CommandResult {
    check_file(args, file, environment)?;
    let (args, file, is_moved) = localized(args, file)?;
    let (args, file) = (&args, &file);
    if args.list_hosts {
        print_json(&serde_json::json!(file.saved.plan.targets))?;
        return Ok(exit::OK);
    }
    let check = DriftCheck {
        args,
        saved: &file.saved,
        is_moved,
        environment,
    };
    let runbook = &RunbookArgs {
        runbook: file.saved.asked.runbook.clone(),
        ..args.common.clone()
    };
    check.check_sources()?;
    let mut inputs = Inputs::read(runbook, true, environment)?;
    check_secrets(&inputs, args, &file.saved)?;
    let mut secrets = inputs.arguments;
    secrets.retain(|name, _| file.saved.asked.secrets.contains(name));
    inputs.arguments = file.saved.asked.arguments.clone();
    inputs.arguments.extend(secrets);
    inputs.overrides = file.saved.asked.overrides.clone();
    inputs.run.clone_from(&file.saved.plan.run);
    inputs.use_found(&file.saved.plan.members);
    runner::block_on(async {
        let planned = check.plan(runbook, &inputs).await?;
        show_or_run(args, planned, Some(file), environment).await
    })
}

/// The command line and the plan for this checkout, and whether the plan was made in another one.
pub(super) fn localized(
    args: &ExecArgs,
    file: &PlanFile,
) -> Result<(ExecArgs, PlanFile, bool), Failure> {
    let moved = in_this_checkout(&file.saved, &args.common.inventory.inventory);
    let is_moved = moved.is_some();
    let file = PlanFile {
        saved: moved.unwrap_or_else(|| file.saved.clone()),
        digest: file.digest.clone(),
    };
    Ok((
        with_saved_inputs(args, &file.saved, is_moved)?,
        file,
        is_moved,
    ))
}

/// Fails if the command line lacks what the plan needs, or tries to change it.
pub(super) fn check_command_line(
    args: &ExecArgs,
    file: &PlanFile,
    environment: &Environment,
) -> Result<(), Failure> {
    let (args, file, _) = localized(args, file)?;
    let runbook = RunbookArgs {
        runbook: file.saved.asked.runbook.clone(),
        ..args.common.clone()
    };
    // A broken inventory or runbook is reported as its cluster's failure.
    let inputs = Inputs::read_offline(&runbook, true, environment);
    inputs.map_or(Ok(()), |inputs| check_secrets(&inputs, &args, &file.saved))
}

/// The command that makes the plan again.
fn again(args: &ExecArgs, saved: &SavedPlan) -> String {
    match args.fleet.is_part {
        true => "runbook plan RUNBOOK --fleet PATTERN -o FILE".to_owned(),
        false => plan_again(&saved.asked, &args.common.runbook),
    }
}

/// Everything that can be checked without the inventory.
fn check_file(args: &ExecArgs, file: &PlanFile, environment: &Environment) -> Result<(), Failure> {
    let saved = &file.saved;
    let help = || format!("make a new one: {}", again(args, saved));
    let stale = |message: String| Err(Failure::with_message(exit::STALE, message, help()));
    check_digest(args.digest.as_deref(), &file.digest)?;
    // Checked before the plan's age: that it was used matters more.
    check_unused(&runs_dir(environment), &file.digest)?;
    if Timestamp::now().as_second() >= saved.expires_s {
        return stale(format!(
            "the plan expired at {}; it was made at {}",
            timestamp(saved.expires_s),
            timestamp(saved.made_s)
        ));
    }
    Ok(())
}

fn is_fixed(what: &str, args: &ExecArgs, saved: &SavedPlan) -> Failure {
    Failure::with_message(
        exit::USAGE,
        format!("a saved plan includes its own {what}"),
        format!("to change that, {}", again(args, saved)),
    )
}

/// `-e` has to give the plan's secrets, and no other parameter.
fn check_secrets(inputs: &Inputs, args: &ExecArgs, saved: &SavedPlan) -> Result<(), Failure> {
    let (given, asked) = (&inputs.arguments, &saved.asked);
    // The file that has the secrets may also have the other parameters that the plan was made with.
    let again =
        runbook_plan::saved_arguments(&inputs.checked, given, &[], &*inputs.files).arguments;
    let has_secrets = !asked.secrets.is_empty() || !inputs.extra.secret_variables.is_empty();
    let is_repeated = |name: &str| {
        has_secrets && again.contains_key(name) && again.get(name) == asked.arguments.get(name)
    };
    let is_fixed_name = |name: &&String| {
        !asked.secrets.contains(name) && !is_repeated(name) && !args.fleet.is_unsaved
    };
    if let Some(name) = given.keys().find(is_fixed_name) {
        return Err(is_fixed(
            &format!("parameters: omit `-e {name}=...`"),
            args,
            saved,
        ));
    }
    if let Some(name) = asked.secrets.iter().find(|name| !given.contains_key(*name)) {
        return Err(Failure::input(
            format!("the plan needs the secret `{name}`, which isn't stored in the plan file"),
            format!("pass it again: -e {name}=SECRET, or -e @FILE"),
        ));
    }
    let RunbookArgs {
        connection,
        inventory,
        ..
    } = &args.common;
    check_given_again(
        &asked.login,
        connection,
        &inventory.variables,
        &inputs.extra,
    )
}

/// The plan's inputs come from the file. The command line only adds secrets and connection flags.
fn with_saved_inputs(
    args: &ExecArgs,
    saved: &SavedPlan,
    is_moved: bool,
) -> Result<ExecArgs, Failure> {
    let asked = &saved.asked;
    let fixed = |what: &str| Err(is_fixed(what, args, saved));
    if args.common.inventory.limit.is_some() {
        return fixed("hosts: omit --limit");
    }
    if args.common.group.is_some() {
        return fixed("members: omit --group");
    }
    if !args.common.overrides.is_empty() {
        return fixed("overrides: omit --override");
    }
    let mut args = args.clone();
    if args.common.inventory.inventory.is_empty() {
        args.common.inventory.inventory.clone_from(&asked.inventory);
    }
    args.common.inventory.limit.clone_from(&asked.limit);
    args.common.group.clone_from(&asked.group);
    let variables = &mut args.common.inventory.variables;
    apply_saved_login(&mut args.common.connection, variables, &asked.login);
    apply_saved_variables(variables, &asked.variables);
    if is_moved {
        // This checkout has its own `ansible.cfg`.
        variables.directory = None;
    }
    Ok(args)
}

/// The hosts of a saved plan. Nothing is discovered: the plan says how etcd was installed.
struct SavedHosts<'a> {
    real: RealHosts<'a>,
    inputs: &'a Inputs,
    check: &'a DriftCheck<'a>,
}

impl Observer for SavedHosts<'_> {
    type Error = Failure;

    async fn observe(&mut self, prepared: &PreparedRequest<'_>) -> Result<View, Failure> {
        let access = self.real.connect(prepared)?;
        let drift = self.check.local_drift(self.inputs, prepared, &access).await;
        self.check.refuse(drift)?;
        let mut view = self.real.observe_with(access, prepared).await;
        self.check.check_reachable(&view)?;
        keep_earlier_choices(&mut view, self.check.saved);
        Ok(view)
    }
}

/// Compares a saved plan with the current runbook, inventory and hosts.
struct DriftCheck<'a> {
    args: &'a ExecArgs,
    saved: &'a SavedPlan,
    /// The plan was made in another checkout.
    is_moved: bool,
    environment: &'a Environment,
}

impl DriftCheck<'_> {
    fn is_of_other_version(&self) -> bool {
        self.saved.plan.tool != version::TOOL
    }

    /// The sources that must be the same. Another version has other shipped runbooks: only the
    /// changes that they lead to are compared.
    fn compared(&self, sources: &[Source]) -> Vec<Source> {
        let may_differ = |s: &Source| self.is_of_other_version() && s.name.starts_with(EMBEDDED);
        sources.iter().filter(|s| !may_differ(s)).cloned().collect()
    }

    /// Refuses if a runbook or template has changed. Texts are compared without parsing: an edited
    /// one may be invalid.
    fn check_sources(&self) -> Result<(), Failure> {
        let before = &self.compared(&self.saved.plan.sources);
        let now: Vec<Source> = before.iter().filter_map(|s| current(&s.name)).collect();
        let found = diff_sources(before, &now);
        if found.is_empty() {
            return Ok(());
        }
        let texts = escape_lines(&source_text_diff(before, &now));
        eprint!("{texts}");
        self.refuse(found)
    }

    /// Refuses if anything has changed. This machine is checked before any host is contacted.
    async fn plan(&self, args: &RunbookArgs, inputs: &Inputs) -> Result<PlannedRun, Failure> {
        let saved = self.saved;
        // A new template may now take precedence over the one that was used.
        let sources = inputs.checked.sources().iter();
        let sources: Vec<Source> = sources.map(|s| source_file(&s.name, &s.text)).collect();
        let before = self.compared(&saved.plan.sources);
        self.refuse(diff_sources(&before, &self.compared(&sources)))?;
        let mut hosts = SavedHosts {
            real: RealHosts::new(&args.connection, inputs, self.environment),
            inputs,
            check: self,
        };
        let (now, view) = match plan_cluster(&inputs.request(), &mut hosts).await {
            Ok(PlannedCluster { plan, view }) => (Ok(plan), view),
            Err(PlanningError::Plan(errors, view)) => (Err(errors), *view),
            Err(PlanningError::Observer(failure)) => return Err(failure),
            Err(invalid @ PlanningError::Request(_)) => {
                return Err(self.cannot_plan(invalid.into()));
            }
        };
        let access = hosts.real.into_access()?;
        let seen = collect_facts(&view, &saved.plan, &access.connections);
        let now = match now {
            Ok(now) => now,
            Err(errors) => {
                self.refuse(diff_facts(&saved.facts, &seen))?;
                return Err(self.cannot_plan(Failure::all(exit::STALE, errors)));
            }
        };
        let before = (&saved.facts, &saved.plan);
        if self.is_of_other_version() {
            self.refuse(detect_drift_across_versions(before, (&seen, &now)))?;
            eprintln!(
                "The plan was made by runbook {}. This version makes the same changes, with its own checks and undo.",
                escape(&saved.plan.tool)
            );
            return Ok(PlannedRun {
                plan: now,
                view,
                access,
            });
        }
        self.refuse(detect_drift(before, (&seen, &now)))?;
        if self.is_moved {
            return Ok(PlannedRun {
                plan: now,
                view,
                access,
            });
        }
        let mut plan = saved.plan.clone();
        supply_secrets(&mut plan, 0, &inputs.arguments, &inputs.inventory)
            .map_err(|error| Failure::new(exit::STALE, error))?;
        Ok(PlannedRun { plan, view, access })
    }

    /// Inventory, snapshots and files to upload.
    async fn local_drift(
        &self,
        inputs: &Inputs,
        prepared: &PreparedRequest<'_>,
        access: &HostAccess,
    ) -> Vec<Drift> {
        let saved = self.saved;
        let mut snapshots = BTreeMap::new();
        for (path, sha256) in &prepared.needs().snapshots {
            let found = access.world.snapshot(path, sha256.as_deref()).await;
            snapshots.insert(path.clone(), found);
        }
        let mut sent = upload_digests(&saved.plan);
        sent.retain(|path, _| !snapshots.contains_key(path));
        for (path, sha256) in &mut sent {
            *sha256 = match inputs.files.digest(path) {
                Ok(found) => found.sha256,
                Err(why) => why,
            };
        }
        let now = control_facts(&snapshots, &sent, &access.members, &access.connections);
        let mut found = diff_resources(&DriftLocation::Control, &saved.facts.control, &now);
        found.extend(diff_inventory(
            &saved.facts,
            &saved.plan,
            &access.connections,
            &access.members,
        ));
        found
    }

    /// An unreachable host doesn't make the plan stale: it may still be valid once the host
    /// answers.
    fn check_reachable(&self, view: &View) -> Result<(), Failure> {
        let answered = |host: &HostName| {
            let things = self.saved.facts.hosts.get(host);
            let host = things.and_then(|t| t.get("host"));
            host.and_then(|h| h.get("answers"))
                .is_some_and(|a| a == "yes")
        };
        let silent = view
            .hosts
            .iter()
            .any(|(h, answer)| answer.is_err() && answered(h));
        if silent {
            Err(unreachable_failure(view))
        } else {
            Ok(())
        }
    }

    /// Fails if there are differences.
    fn refuse(&self, mut found: Vec<Drift>) -> Result<(), Failure> {
        if self.is_moved || self.saved.operator != self.environment.operator {
            found.retain(|drift| !drift.is_about_login());
        }
        // A fleet's plan waits for days, and hosts reboot in that time. What a reboot has changed
        // is still compared.
        found.retain(|drift| !(self.args.fleet.is_part && drift.property == "boot id"));
        if found.is_empty() {
            return Ok(());
        }
        let style = self.environment.stderr;
        let when = timestamp(self.saved.made_s);
        eprintln!(
            "{} since the plan was made at {when}:",
            style.warn("Changed")
        );
        eprintln!("{}", format_drift(&found, style));
        let count = match found.len() {
            1 => "one difference".to_owned(),
            n => format!("{n} differences"),
        };
        let versions = match self.is_of_other_version() {
            true => format!(
                ". It was made by runbook {}, and this is version {}, which may plan differently",
                escape(&self.saved.plan.tool),
                version::TOOL
            ),
            false => String::new(),
        };
        Err(Failure::with_message(
            exit::STALE,
            format!("the plan is stale: {count}; nothing was changed{versions}"),
            format!("make a new one: {}", again(self.args, self.saved)),
        ))
    }

    fn cannot_plan(&self, why: Failure) -> Failure {
        let mut failure = Failure::with_message(
            exit::STALE,
            "the plan is stale: it can't be made from the current inventory and hosts; nothing was changed",
            None,
        );
        failure.reports.extend(why.reports);
        failure
    }
}

/// The current version of a source; none if it's gone.
fn current(name: &str) -> Option<Source> {
    let text = match name.strip_prefix(EMBEDDED) {
        None => limited::read_text(name.as_ref(), limited::SMALL_FILE).ok()?,
        Some(shipped) => match template(shipped, None) {
            Some(found) => found.text,
            None => find(name, &[]).ok()?.text,
        },
    };
    Some(source_file(name, &text))
}
