//! Makes a saved plan again, and refuses it if anything has changed.

use std::collections::BTreeMap;

use runbook_model::host::HostName;
use runbook_model::last_check::Initiator;
use runbook_model::plan::{Plan, Source};
use runbook_model::saved_plan::{Facts, SavedPlan};
use runbook_model::unstored_diffs::UnstoredDiffs;
use runbook_model::view::View;
use runbook_plan::{
    Drift, DriftLocation, Files as _, Observer, PlannedCluster, PlanningError, PreparedRequest,
    collect_facts, control_facts, detect_drift, detect_drift_across_versions, diff_facts,
    diff_inventory, diff_resources, diff_sources, keep_earlier_choices, plan_cluster,
    recorded_scripts, source_file, source_text_diff, supply_secrets, upload_digests,
};
use runbook_report::text::{escape, escape_lines};
use runbook_run::world::Observe as _;
use runbook_text::limited;

use crate::context::{Context, Failure, Notice, exit};
use crate::inputs::library::{EMBEDDED, embedded_text};
use crate::inputs::request::RunbookRequest;
use crate::plan::attempts::{Purpose, plan_until_ready};
use crate::plan::forecast::add_figures;
use crate::plan::planning::Inputs;
use crate::plan::real_hosts::{HostAccess, PlannedRun, RealHosts};
use crate::plan::unreachable::unreachable_failure;

/// The hosts of a saved plan. Nothing is discovered: the plan says how etcd was installed.
struct SavedHosts<'a> {
    real: RealHosts<'a>,
    inputs: &'a Inputs,
    check: &'a DriftCheck<'a>,
}

impl Observer for SavedHosts<'_> {
    type Error = Failure;

    async fn observe(&mut self, prepared: &PreparedRequest<'_>) -> Result<View, Failure> {
        let access = self.real.connect(prepared).await?;
        let drift = self.check.local_drift(self.inputs, prepared, &access).await;
        self.check.refuse(drift)?;
        let mut view = self.real.observe_with(access, prepared).await;
        self.check.check_reachable(&view)?;
        keep_earlier_choices(&mut view, self.check.saved);
        Ok(view)
    }

    fn watched_hosts(&self) -> Vec<HostName> {
        self.check.saved.plan.members.keys().cloned().collect()
    }
}

/// Compares a saved plan with the current runbook, inventory and hosts.
pub(super) struct DriftCheck<'a> {
    pub saved: &'a SavedPlan,
    /// The plan was made in another checkout.
    pub is_moved: bool,
    /// A reboot alone is no difference. What it has changed is still compared.
    pub allows_reboots: bool,
    /// Gives the command that makes a new plan.
    pub again: &'a dyn Fn() -> String,
    pub context: &'a Context,
}

impl DriftCheck<'_> {
    fn is_of_other_version(&self) -> bool {
        self.saved.plan.tool != self.context.environment.tool
    }

    /// The sources that must be the same. Another version has other shipped runbooks: only the
    /// changes that they lead to are compared.
    fn compared(&self, sources: &[Source]) -> Vec<Source> {
        let may_differ = |s: &Source| self.is_of_other_version() && s.name.starts_with(EMBEDDED);
        sources.iter().filter(|s| !may_differ(s)).map(without_byte_order_mark).collect()
    }

    /// Refuses if a runbook or template has changed. Texts are compared without parsing: an edited
    /// one may be invalid.
    pub fn check_sources(&self) -> Result<(), Failure> {
        let before = &self.compared(&self.saved.plan.sources);
        let now: Vec<Source> = before.iter().filter_map(|s| current(&s.name)).collect();
        let found = diff_sources(before, &now);
        if found.is_empty() {
            return Ok(());
        }
        let texts = escape_lines(&source_text_diff(before, &now));
        if let Some(text) = texts.strip_suffix('\n') {
            self.context.inform(text);
        }
        self.refuse(found)
    }

    /// Refuses if anything has changed. This machine is checked before any host is contacted.
    pub fn plan(&self, request: &RunbookRequest, inputs: &Inputs) -> Result<PlannedRun, Failure> {
        // A new template may now take precedence over the one that was used.
        let sources = inputs.checked.sources().iter();
        let sources: Vec<Source> = sources.map(|s| source_file(&s.name, &s.text)).collect();
        let before = self.compared(&self.saved.plan.sources);
        self.refuse(diff_sources(&before, &self.compared(&sources)))?;

        let attempt = || self.context.block_on(self.plan_once(request, inputs));
        let planned = plan_until_ready(request, inputs, Purpose::Review, attempt, self.context)?;
        let seen = self.facts(&planned.view, &planned.access, inputs);
        let plan = self.plan_to_run(planned.plan, &seen, inputs)?;
        Ok(PlannedRun { plan, ..planned })
    }

    /// The plan that the same request gets now.
    async fn plan_once(
        &self,
        request: &RunbookRequest,
        inputs: &Inputs,
    ) -> Result<PlannedRun, Failure> {
        let mut hosts = SavedHosts {
            real: RealHosts::new(&request.connection, inputs, self.context),
            inputs,
            check: self,
        };
        let planned = plan_cluster(&inputs.request(), &mut hosts).await;
        let PlannedCluster { mut plan, view } = match planned {
            Ok(planned) => planned,
            Err(PlanningError::Plan(errors, view)) => {
                // A change on a host says more than the error that it has caused.
                let seen = self.facts(&view, &hosts.real.into_access()?, inputs);
                self.refuse(diff_facts(&self.saved.facts, &seen))?;
                return Err(self.cannot_plan(Failure::all(exit::STALE, errors)));
            }
            Err(PlanningError::Observer(failure)) => return Err(failure),
            Err(invalid @ PlanningError::Request(_)) => {
                return Err(self.cannot_plan(invalid.into()));
            }
        };

        let access = hosts.real.into_access()?;
        add_figures(&mut plan, &view, &access.cluster.world, self.context).await;
        Ok(PlannedRun {
            offer: None,
            initiator: Initiator::Operator,
            plan,
            view,
            access,
            request: request.clone(),
        })
    }

    /// The current values of the facts that the saved plan depends on.
    fn facts(&self, view: &View, access: &HostAccess, inputs: &Inputs) -> Facts {
        let mut seen = collect_facts(view, &self.saved.plan, &access.cluster.connections);
        let scripts = recorded_scripts(&self.saved.facts.control, &*inputs.files);
        seen.control.extend(scripts);
        seen
    }

    /// Refuses if the two plans differ. Otherwise the saved one runs, wherever it can.
    fn plan_to_run(&self, mut now: Plan, seen: &Facts, inputs: &Inputs) -> Result<Plan, Failure> {
        let saved = self.saved;
        let before = (&saved.facts, &saved.plan);
        if self.is_of_other_version() {
            self.refuse(detect_drift_across_versions(before, (seen, &now)))?;
            self.context.inform(format!(
                "The plan was made by runbook {}. This version makes the same changes, with its own checks and undo.",
                escape(&saved.plan.tool)
            ));
            return Ok(now);
        }
        self.refuse(detect_drift(before, (seen, &now)))?;

        let [leases_then, leases_now] = [&saved.plan, &now].map(|plan| {
            let uploads = plan.actions().filter_map(|planned| planned.action.lease_removal());
            uploads.map(|(_, removal)| removal).collect::<Vec<_>>()
        });
        if self.is_moved || leases_then != leases_now {
            return Ok(now);
        }

        let mut plan = saved.plan.clone();
        UnstoredDiffs::take_from(&mut now).add_to(&mut plan);
        // The operator confirms what the run costs now.
        plan.forecast = now.forecast;
        supply_secrets(
            &mut plan,
            |_| true,
            &inputs.arguments,
            &inputs.inventory,
            inputs.request().files,
        )
        .map_err(|error| Failure::new(exit::STALE, error))?;
        Ok(plan)
    }

    /// Inventory, snapshots, files to upload, and scripts.
    async fn local_drift(
        &self,
        inputs: &Inputs,
        prepared: &PreparedRequest<'_>,
        access: &HostAccess,
    ) -> Vec<Drift> {
        let saved = self.saved;
        let mut snapshots = BTreeMap::new();
        for (path, sha256) in &prepared.needs().snapshots {
            let found = access.cluster.world.snapshot(path, sha256.as_deref()).await;
            snapshots.insert(path.to_string(), found);
        }
        let mut sent = upload_digests(&saved.plan);
        sent.retain(|path, _| !snapshots.contains_key(path));
        for (path, sha256) in &mut sent {
            *sha256 = match inputs.files.digest(path) {
                Ok(found) => found.sha256,
                Err(why) => why,
            };
        }
        // Members that were only observed as a precaution aren't part of the plan.
        let mut members = access.cluster.members.clone();
        members.retain(|_, _| !saved.plan.members.is_empty());
        let mut now = control_facts(&snapshots, &sent, &members, &access.cluster.connections);
        now.extend(recorded_scripts(&saved.facts.control, &*inputs.files));
        let mut found = diff_resources(&DriftLocation::Control, &saved.facts.control, &now);
        found.extend(diff_inventory(
            &saved.facts,
            &saved.plan,
            &access.cluster.connections,
            &members,
        ));
        found
    }

    /// An unreachable host doesn't make the plan stale: it may still be valid once the host
    /// answers.
    fn check_reachable(&self, view: &View) -> Result<(), Failure> {
        let answered = |host: &HostName| {
            let things = self.saved.facts.hosts.get(host);
            let host = things.and_then(|t| t.get("host"));
            host.and_then(|h| h.get("answers")).is_some_and(|a| a == "yes")
        };
        let silent = view.hosts.iter().any(|(h, answer)| answer.is_err() && answered(h));
        if silent { Err(unreachable_failure(view)) } else { Ok(()) }
    }

    /// Fails if there are differences.
    fn refuse(&self, mut found: Vec<Drift>) -> Result<(), Failure> {
        if self.is_moved || self.saved.operator != self.context.environment.operator {
            found.retain(|drift| !drift.is_about_login());
        }
        found.retain(|drift| !(self.allows_reboots && drift.is_reboot()));
        if found.is_empty() {
            return Ok(());
        }
        self.context.ui.notify(Notice::PlanDrift { made_s: self.saved.made_s, drift: &found });
        let count = match found.len() {
            1 => "one difference".to_owned(),
            n => format!("{n} differences"),
        };
        let versions = if self.is_of_other_version() {
            format!(
                ". It was made by runbook {}, and this is version {}, which may plan differently",
                escape(&self.saved.plan.tool),
                self.context.environment.tool
            )
        } else {
            String::new()
        };
        Err(Failure::with_message(
            exit::STALE,
            format!("the plan is stale: {count}; nothing was changed{versions}"),
            format!("make a new one: {}", (self.again)()),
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

/// Plans up to 0.7 store a file's byte order mark as part of its text and its digest.
pub(super) fn without_byte_order_mark(source: &Source) -> Source {
    match source.text.strip_prefix('\u{feff}') {
        Some(text) => source_file(&source.name, text),
        None => source.clone(),
    }
}

/// The current version of a source; none if it's gone.
fn current(name: &str) -> Option<Source> {
    let text = match name.strip_prefix(EMBEDDED) {
        None => limited::read_text(name.as_ref(), limited::SMALL_FILE).ok()?,
        Some(shipped) => embedded_text(shipped)?.to_owned(),
    };
    Some(source_file(name, &text))
}
