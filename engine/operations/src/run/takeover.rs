//! Prepares to continue a run, which may have been started on another machine.
//!
//! The plan then comes from the hosts, and root on one of them could have edited its journal. So a
//! majority must have the same plan, and this machine must know the runbook: the operator's own
//! file with the same text, or a shipped one of this or an earlier release. Certificates and
//! passwords come from this machine's inventory, and other files are matched by their SHA-256. Root
//! on all hosts could still rewrite the plan, which is why the operator sees the remaining steps
//! first.

use runbook_model::advice::command::STATUS;
use runbook_model::advice::command::UNLOCK;
use runbook_model::cluster::{MemberProbe, MemberQuery, SilentCause};
use runbook_model::event::{Event, Record};
use runbook_model::facts::LockFacts;
use runbook_model::installation::Platform;
use runbook_model::plan::Plan;
use runbook_report::text::escape;
use runbook_run::world::Observe as _;
use runbook_run::{
    Journal, JournalCopy, Ledger as _, RunState, RunsDir, Takeover, TakeoverError, keepers,
};

use super::files::{FetchedFiles, RunFiles};
use super::host_runs::{InventoryHosts, copy_failure, no_journal};
use super::last_run::{Last, resolve_run};
use super::overtaken::overtaken_on;
use super::reconnect::{Reconnection, reconnect};
use crate::context::{Context, Failure, Notice, exit};
use crate::inputs::command_line::cluster_flags;
use crate::inputs::request::RunRequest;
use crate::inputs::stored_runs::{plan_of, ran_here, runs_dir};

/// A run as far as this machine knows it.
pub struct StoredRun {
    pub id: String,
    /// Held open, so that a process of this run that is still alive here is noticed.
    journal: Option<Journal>,
    pub copy: Option<JournalCopy>,
    /// Its plan came from the hosts, now or earlier.
    pub is_adopted: bool,
    /// Its last process ran on this machine.
    pub is_own: bool,
}

impl StoredRun {
    pub async fn open(request: &RunRequest, context: &Context) -> Result<Self, Failure> {
        let runs = runs_dir(context);
        let hosts = &request.hosts;
        let (id, is_stored) =
            resolve_run(&request.run, Last::Unfinished, hosts, &runs, context).await?;
        if request.run == "last" {
            context.inform(format!("`last` is the run {id}"));
        }
        let of_hosts = |id| Self { id, journal: None, copy: None, is_adopted: true, is_own: false };
        if !is_stored {
            return Ok(of_hosts(id));
        }

        let (journal, records) = runs.open_intact_part(&id).map_err(|e| Failure::journal(&e))?;
        // Without its first record, a journal doesn't even say which hosts to ask.
        if records.is_empty() && hosts.inventory_or_default().sources(context).is_empty() {
            let why = journal.damage().map(ToString::to_string);
            let why = why.unwrap_or_else(|| format!("the journal of run `{id}` has no plan"));
            return Err(Failure::input(why, Failure::ASK_HOSTS.to_owned()));
        }
        if let Some(damage) = journal.damage() {
            context.warn(format!("{damage}; using the hosts' copies"));
        }
        if records.is_empty() {
            return Ok(of_hosts(id));
        }
        let copy = JournalCopy::local(journal.text(), &records);
        Ok(Self {
            is_adopted: runs.adopted_turn(&id).is_some(),
            is_own: ran_here(&id, &copy.state, context),
            id,
            journal: Some(journal),
            copy: Some(copy),
        })
    }

    /// Whether its journal is only on the hosts.
    pub const fn is_takeover(&self) -> bool {
        self.copy.is_none()
    }

    pub fn takeover(&self, request: &RunRequest) -> Takeover<'_> {
        Takeover {
            local: self.copy.as_ref(),
            is_own: self.is_own,
            is_partial: self.journal.as_ref().is_some_and(|journal| journal.damage().is_some()),
            skips_dead_hosts: request.overrides.contains_key(runbook_model::host::ATTESTED_DEAD),
            skips_waiting: request.overrides.contains_key("take-over"),
        }
    }

    /// Any copy of the journal: it says which hosts to ask for the newest one.
    async fn first_copy(
        &self,
        request: &RunRequest,
        context: &Context,
    ) -> Result<JournalCopy, Failure> {
        if let Some(copy) = &self.copy {
            return Ok(copy.clone());
        }
        let (_, survey) = InventoryHosts::of_run(&self.id, &request.hosts, context).await?;
        let newest = survey.newest(None).map_err(|error| copy_failure(&error))?;
        newest.ok_or_else(|| no_journal(&survey, &request.hosts))
    }

    /// The newest journal, unless the run is still at work or a later run has overtaken it. Nothing is
    /// changed, on the hosts or here.
    pub(super) async fn newest_copy(
        &self,
        request: &RunRequest,
        is_rollback: bool,
        context: &Context,
    ) -> Result<(JournalCopy, Reconnection), Failure> {
        let first = self.first_copy(request, context).await?;
        let plan = plan_of(&first.records)?;
        let hosts = reconnect(&plan, &first.state, &request.hosts, self.is_adopted, context)?;
        let takeover = self.takeover(request);
        let newest = takeover.newest_journal(&hosts.world, &plan, |lock, seconds| {
            announce_wait(lock, seconds, context)
        });
        let newest = newest.await.map_err(|e| takeover_failure(&e, &plan.run, request))?;
        if newest.state.plan != first.state.plan {
            let message = "the hosts have different plans for this run";
            return Err(Failure::input(message, "nothing was changed".to_owned()));
        }
        let state = &newest.state;
        let runs = runs_dir(context);
        // No one is asked for files or answers in vain. The executor looks again under the lock.
        if state.can_be_overtaken(is_rollback)
            && !request.overrides.contains_key("overtaken")
            && let Some(why) = overtaken_on(&keepers(&plan), &hosts.world, &plan, &runs).await
        {
            let help = overtaken_help(state, &hosts, request, is_rollback);
            let message = escape(&format!("run `{}` is overtaken: {why}", plan.run));
            return Err(Failure::with_message(exit::REFUSED, message, help));
        }
        Ok((newest, hosts))
    }

    /// Makes `newest` the journal on this machine.
    fn store(self, newest: &JournalCopy, runs: &RunsDir) -> Result<Journal, Failure> {
        let stored = match self.journal {
            Some(journal) if newest.origin.is_none() && journal.damage().is_none() => Ok(journal),
            Some(mut journal) => journal.adopt(&newest.text).map(|()| journal),
            None => runs.adopt(&self.id, &newest.text, newest.state.turn),
        };
        stored.map_err(|error| Failure::journal(&error))
    }
}

/// A run that this machine may continue.
pub struct OpenRun {
    pub journal: Journal,
    /// Their plan names the files of this machine.
    pub records: Vec<Record>,
    pub hosts: Reconnection,
    pub fetched: FetchedFiles,
    /// Its plan came from the hosts, now or earlier.
    pub is_adopted: bool,
    /// The operator has just agreed to take it over, and isn't asked again.
    pub is_takeover: bool,
}

/// Gets the newest journal, and everything that the rest of the run needs. No host is changed.
pub async fn open_run(
    request: &RunRequest,
    is_rollback: bool,
    context: &Context,
) -> Result<OpenRun, Failure> {
    let stored = StoredRun::open(request, context).await?;
    let (newest, hosts) = stored.newest_copy(request, is_rollback, context).await?;
    let mut plan = plan_of(&newest.records)?;
    let state = &newest.state;
    let is_adopted = stored.is_adopted;
    let is_takeover = stored.is_takeover();
    let mut fetched = FetchedFiles::default();
    // The executor explains why such a run can't go on.
    let is_refused = match is_rollback {
        true => state.points_of_no_return > 0,
        false => state.is_over(),
    };
    if !is_refused {
        let is_undone = is_rollback || state.rollback.is_some();
        let files = RunFiles { state, hosts: &hosts, request, is_adopted, is_undone, context };
        fetched = files.find_all(&mut plan).await?;
        if is_adopted {
            check_credentials(&hosts, files.issues_certificates(&plan)).await?;
        }
        if is_takeover {
            ask_to_take_over(&plan, state, is_undone, request, context)?;
        }
    }
    let journal = stored.store(&newest, &runs_dir(context))?;
    let mut records = newest.records;
    if let Some(Event::RunStarted { plan: stored, .. }) = records.first_mut().map(|r| &mut r.event)
    {
        **stored = plan;
    }
    Ok(OpenRun { is_adopted, is_takeover, journal, records, hosts, fetched })
}

fn overtaken_help(
    state: &RunState,
    hosts: &Reconnection,
    request: &RunRequest,
    is_rollback: bool,
) -> String {
    let mut inventory = request.hosts.inventory_or_default();
    inventory.inventory.clone_from(&hosts.sources);
    // The journal has a StatefulSet's pods, which `-i` would take for hosts.
    let has_hosts = Platform::from_members(hosts.members.values()).has_own_host();
    let is_list = hosts.sources.iter().any(|source| source.ends_with(','));
    let flags = if !has_hosts && is_list && inventory.variables.stateful_set.is_none() {
        String::new()
    } else {
        cluster_flags(&inventory, &request.hosts.connection, &hosts.group)
    };
    let instead = match hosts.members.is_empty() {
        true => "Start a new run, which plans for the hosts as they are now".to_owned(),
        false => format!("`{status}` shows what the cluster needs now", status = STATUS.on(&flags)),
    };
    let add = "add `--override overtaken --reason TEXT`";
    let anyway = match is_rollback {
        true if state.points_of_no_return > 0 => {
            "The run is also past its point of no return".to_owned()
        }
        true => format!("To undo the run anyway, which may undo later changes too, {add}"),
        false => format!("To continue with its old plan anyway, {add}"),
    };
    format!("nothing was changed. {instead}. {anyway}")
}

pub fn announce_wait(lock: &LockFacts, seconds: u64, context: &Context) {
    context.inform(format!(
        "{} may still be at work: waiting up to {seconds} s for a sign of life",
        escape(&lock.holder)
    ));
}

pub fn takeover_failure(error: &TakeoverError, run: &str, request: &RunRequest) -> Failure {
    let (code, help) = match error {
        TakeoverError::Copy(error) => return copy_failure(error),
        TakeoverError::Unanswered(host) if host.is_unreachable() => (
            exit::UNREACHABLE,
            "if it is dead and stays off, add `--override attested-dead --reason TEXT`".to_owned(),
        ),
        TakeoverError::Unanswered(host) => (exit::UNREACHABLE, host.help().to_owned()),
        TakeoverError::Unconfirmed(_) => (
            exit::BAD_INPUT,
            format!(
                "continue it on the machine that started it, or give it up with `{}`", UNLOCK.on(request.hosts.flags()).operand(run)
            ),
        ),
        TakeoverError::NoCopy => (
            exit::BAD_INPUT,
            format!(
                "give the run up with `{}`, and start a new one", UNLOCK.on(request.hosts.flags()).operand(run)
            ),
        ),
        TakeoverError::AtWork(_) => (
            exit::LOCKED,
            "wait for it; to take it away from that process, add `--override take-over --reason TEXT`"
                .to_owned(),
        ),
    };
    Failure::with_message(code, escape(&error.to_string()), help)
}

/// Without a client certificate, the next guard would refuse, and that may start a rollback.
async fn check_credentials(hosts: &Reconnection, will_be_issued: bool) -> Result<(), Failure> {
    let Some(spec) = hosts.members.values().next().filter(|_| !will_be_issued) else {
        return Ok(());
    };
    match hosts.world.member(spec, MemberQuery::default()).await {
        MemberProbe::Silent {
            cause: SilentCause::NoCertificate,
            detail,
        } => Err(Failure::input(
            format!("the control node has no client certificate for the cluster: {detail}"),
            "set `pki_dir` in the inventory, or `etcd_client_cert` and `etcd_client_key` for a certificate on the hosts. Nothing was changed".to_owned(),
        )),
        _ => Ok(()),
    }
}

/// The plan comes from the hosts, so the operator has to see what it will do.
fn ask_to_take_over(
    plan: &Plan,
    state: &RunState,
    is_undone: bool,
    request: &RunRequest,
    context: &Context,
) -> Result<(), Failure> {
    context.ui.notify(Notice::Takeover { plan, state, is_undone });
    if request.yes {
        return Ok(());
    }
    if !context.ui.can_confirm() {
        return Err(Failure::with_message(
            exit::USAGE,
            "taking a run over needs confirmation, but there is no terminal to ask on",
            "read the steps above, then pass --yes".to_owned(),
        ));
    }
    if context.ui.confirm("Take the run over?") {
        return Ok(());
    }
    let message = "the run wasn't taken over; nothing was changed";
    Err(Failure::with_message(exit::REFUSED, message, None))
}
