//! Gathers the inputs of a run for the planner, and turns its errors into failures.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use runbook_backups::{BackupError, Backups, Wanted};
use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::{CheckedRunbook, Parameter};
use runbook_inventory::{Arguments, Inventory, Overrides};
use runbook_model::advice::command::BACKUPS;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::snapshot_name::{Location, SnapshotName};
use runbook_model::view::SnapshotFacts;
use runbook_plan::{
    PlanError, PlanErrorKind, PlanningError, PreparedRequest, Request, WITHOUT_HASH_OVERRIDE,
    prepare,
};
use runbook_report::text::escape;
use runbook_run::world::Observe as _;

use super::obstacles;
use crate::cluster::RealWorld;
use crate::cluster::{host_facts, machines, name_on_hosts};
use crate::context::{Context, Failure, exit};
use crate::inputs::local_files::LocalFiles;
use crate::inputs::request::{MEMBER_GROUP, RunbookRequest};
use crate::inputs::runbooks::read_with_hooks;
use crate::inputs::{backups, inventories};

/// The run ID of a plan that won't be run.
pub(super) const DRY_RUN: &str = "dry-run";

/// The inputs of a run, read and checked.
pub struct Inputs {
    pub checked: CheckedRunbook,
    pub inventory: Inventory,
    pub arguments: BTreeMap<String, serde_json::Value>,
    /// What else `-e` has set.
    pub extra: Arguments,
    pub overrides: BTreeMap<String, String>,
    connection: Overrides,
    limit: Option<String>,
    pub files: Arc<LocalFiles>,
    pub run: String,
    /// Leaves a snapshot without a hash to the plan's guard, which then names the override.
    pub(crate) may_lack_hash: bool,
    tool: &'static str,
    dry_run_time_s: Option<i64>,
}

impl Inputs {
    /// Contacts hosts if the inventory's templates need their facts.
    pub fn read(request: &RunbookRequest, dry: bool, context: &Context) -> Result<Self, Failure> {
        let mut inputs = Self::read_offline(request, dry, context)?;
        if inputs.adopt_name(request, context)? {
            // The default backup store depends on the name.
            inputs = Self::read_offline(request, dry, context)?;
        }
        if let Some(backups) = inputs.files.backups()
            && inputs.may_choose_backup()
            && !inputs.goes_on_without(backups)
        {
            machines::identify(backups, &request.cluster(), context);
        }
        let connection = &request.connection;
        let inventory = &mut inputs.inventory;
        let group = inventory.resolve_group(MEMBER_GROUP).to_owned();
        host_facts::gather_for_members(inventory, &group, connection, context)?;
        loop {
            let hosts = inputs.facts_for_parameters();
            if !host_facts::gather(&mut inputs.inventory, &hosts, connection, context)? {
                return Ok(inputs);
            }
        }
    }

    /// Whether the run restores a backup that the command line doesn't name.
    fn may_choose_backup(&self) -> bool {
        let is_named = |parameter: &Parameter| {
            let given = self.arguments.get(&parameter.name.value).and_then(|value| value.as_str());
            given.map(SnapshotName::from).is_some_and(|name| {
                !matches!(
                    name.location(),
                    Location::Store(Wanted::New | Wanted::Latest | Wanted::Until(_))
                        | Location::InvalidTime
                )
            })
        };
        let mut parameters = self.checked.parameters().iter();
        (self.checked.restores_data() || runbook_plan::restores_keys(&self.checked))
            && parameters.any(|p| *p.ty.item() == Type::Backup && !is_named(p))
    }

    /// Whether the store is silent, and the run is a recovery, which doesn't wait for it.
    fn goes_on_without(&self, backups: &Backups) -> bool {
        runbook_plan::recovers_from_disk(&self.checked)
            && matches!(backups.promptly(Backups::list_recent), Err(BackupError::Silent(_)))
    }

    /// Whether the hosts have another name for the cluster. A runbook for other hosts doesn't ask them.
    fn adopt_name(&mut self, request: &RunbookRequest, context: &Context) -> Result<bool, Failure> {
        let defaults = self.inventory.defaults();
        let name = defaults.cluster.as_deref().unwrap_or(MEMBER_GROUP);
        if defaults.disputed_cluster.is_none()
            || self.prepare().is_ok_and(|prepared| prepared.cluster() != name)
        {
            return Ok(false);
        }
        let group = self.inventory.resolve_group(MEMBER_GROUP).to_owned();
        name_on_hosts::adopt(
            &mut self.inventory,
            &request.inventory,
            &group,
            &request.connection,
            context,
        )
    }

    /// The hosts whose facts the runbook's parameters still need.
    fn facts_for_parameters(&self) -> BTreeSet<HostName> {
        let needs_facts = |parameter: &Parameter| {
            let mut values = self
                .inventory
                .hosts()
                .iter()
                .map(|h| self.inventory.value(h, &parameter.name.value));
            values.any(|value| value.is_err_and(|problem| problem.kind.missing_facts().is_some()))
        };
        if !self.checked.parameters().iter().any(needs_facts) {
            return BTreeSet::new();
        }
        // Only the planner knows which hosts the runbook is for.
        let errors = prepare(&self.request()).err().unwrap_or_default();
        let missing = errors.iter().filter_map(|error| match error.kind() {
            PlanErrorKind::Inventory(problem) => problem.kind.missing_facts(),
            _ => None,
        });
        missing.flatten().cloned().collect()
    }

    pub fn read_offline(
        request: &RunbookRequest,
        dry: bool,
        context: &Context,
    ) -> Result<Self, Failure> {
        let checked = read_with_hooks(request, context)?;
        let reason = request.reason.clone().unwrap_or_default();
        let (inventory, mut extra) = inventories::read_for_runbook(request, &checked, context)?;
        let uses_backups = checked.parameters().iter().any(|p| *p.ty.item() == Type::Backup);
        let with_store = || {
            let sources = request.inventory.sources(context);
            let group = inventory.resolve_group("etcd");
            backups::for_run(&sources, &inventory, group, &request.connection, context)
                .map(LocalFiles::with_backups)
        };
        let mut files = if uses_backups {
            with_store()?
        } else if runbook_plan::may_start_anew(&checked) {
            with_store().unwrap_or_else(|_| {
                LocalFiles::without_store(format!(
                    "{BACKUPS} shows what is wrong with its settings"
                ))
            })
        } else {
            LocalFiles::default()
        };
        files.ca_key = Arc::clone(&context.cluster.ca_key);
        Ok(Self {
            may_lack_hash: false,
            // A dry run always gives the same plan.
            run: if dry || context.environment.dry_run_time_s.is_some() {
                DRY_RUN.to_owned()
            } else {
                run_id(checked.name(), context)
            },
            inventory,
            arguments: std::mem::take(&mut extra.parameters),
            extra,
            overrides: request
                .overrides
                .iter()
                .map(|name| (name.clone(), reason.clone()))
                .collect(),
            connection: inventories::overrides(&request.connection),
            limit: request.inventory.limit.clone(),
            files: Arc::new(files),
            tool: context.environment.tool,
            dry_run_time_s: context.environment.dry_run_time_s,
            checked,
        })
    }

    /// Uses what was found on the hosts when a plan was saved.
    pub fn use_found(&mut self, saved: &BTreeMap<HostName, MemberSpec>) {
        let group = self.inventory.resolve_group("etcd");
        let known = saved.iter().filter_map(|(host, earlier)| {
            let spec = self.inventory.member_spec(host, group, &self.connection).ok()?;
            Some((host.clone(), spec.with_found(earlier)))
        });
        self.inventory.set_installed_members(known.collect());
    }

    pub fn request(&self) -> Request<'_> {
        Request {
            checked: &self.checked,
            inventory: &self.inventory,
            connection: &self.connection,
            arguments: &self.arguments,
            limit: self.limit.as_deref(),
            overrides: &self.overrides,
            run: &self.run,
            tool: self.tool,
            files: &*self.files,
            now: self.dry_run_time_s.unwrap_or_else(|| jiff::Timestamp::now().as_second()),
        }
    }

    pub fn prepare(&self) -> Result<PreparedRequest<'_>, Failure> {
        prepare(&self.request()).map_err(unplannable)
    }
}

impl From<PlanningError<Self>> for Failure {
    fn from(error: PlanningError<Self>) -> Self {
        match error {
            PlanningError::Observer(failure) => failure,
            PlanningError::Request(errors) => unplannable(errors),
            PlanningError::Plan(errors, _) => failure(errors, true),
        }
    }
}

impl From<Vec<PlanError>> for Failure {
    fn from(errors: Vec<PlanError>) -> Self {
        unplannable(errors)
    }
}

fn unplannable(errors: Vec<PlanError>) -> Failure {
    failure(errors, false)
}

fn failure(errors: Vec<PlanError>, has_view: bool) -> Failure {
    let is_refusal = errors.iter().any(|error| error.kind().is_refusal());
    let code = if is_refusal { exit::REFUSED } else { exit::BAD_INPUT };
    let obstacles = errors.iter().map(|error| obstacles::from_error(error, has_view));
    Failure { obstacles: obstacles.collect(), ..Failure::all(code, errors) }
}

/// Checks the snapshots that the run reads. No host is contacted.
pub async fn check_snapshots(
    inputs: &Inputs,
    prepared: &PreparedRequest<'_>,
    world: &Arc<RealWorld>,
    context: &Context,
) -> Result<(), Failure> {
    for (path, sha256) in &prepared.needs().snapshots {
        let facts = world.snapshot(path, sha256.as_deref()).await;
        let given = Path::new(path.original());
        let found =
            world.backup_keys().memory.searched(given).transpose().map_err(BackupError::from)?;
        if let Some(found) = &found {
            announce_found(given, found.origin(), context);
            if let Some(warning) = found.newer_unread() {
                context.warn_once(&escape(&warning));
            }
        }
        let is_url = *path.location() == Location::Bucket;
        let is_cut = path.earlier().is_some();
        // It couldn't be downloaded, decrypted or cut, so it may well be valid.
        if (is_url || is_cut || path.ends_with(".age")) && facts.sha256.is_empty() {
            return Err(Failure::input(facts.refused.join("; "), None));
        }
        let exists = found.is_some() || given.exists() || given.ancestors().any(Path::is_file);
        if !facts.refused.is_empty() && !is_url && !exists {
            if let Some(error) = prepared.fetched_too_late(path) {
                return Err(Failure::new(exit::BAD_INPUT, error));
            }
            let mut help =
                "relative paths start at the current directory; no host was contacted".to_owned();
            if let Some(hint) = prepared.hint_for_missing_snapshot() {
                help = format!("{help}; {hint}");
            }
            return Err(Failure::input(format!("there is no snapshot `{path}`"), help));
        }
        let may_lack_hash =
            inputs.may_lack_hash || inputs.overrides.contains_key(WITHOUT_HASH_OVERRIDE);
        if let Some(refused) = snapshot_failure(path, &facts, may_lack_hash) {
            return Err(refused);
        }
    }
    Ok(())
}

fn announce_found(given: &Path, found: &Path, context: &Context) {
    let name = escape(&found.display().to_string());
    if found.ends_with("snap/db") {
        context.warn_once(&format!(
            "only the database `{name}` is used: writes that are only in its WAL aren't restored. They are if you name an old data directory on a member's host, as `HOST:/PATH`"
        ));
    } else if found != given {
        context.inform(format!("using the snapshot {name}"));
    }
}

/// Why an existing snapshot can't be used.
pub fn snapshot_failure(
    path: &SnapshotName,
    facts: &SnapshotFacts,
    may_lack_hash: bool,
) -> Option<Failure> {
    let is_on_host = path.on_host().is_some();
    let harmless = if is_on_host { "nothing was changed" } else { "no host was contacted" };
    if facts.refused.is_empty() && !facts.has_hash && !may_lack_hash {
        return Some(Failure::input(
            format!(
                "`{path}` isn't a valid snapshot: its trailing SHA-256 is missing, so it's a copied database file or it's truncated"
            ),
            format!(
                "{harmless}; take a new snapshot with `backup.etcdrb`, or, if this is your only copy, add `--override {WITHOUT_HASH_OVERRIDE} --reason TEXT`"
            ),
        ));
    }
    (!facts.refused.is_empty()).then(|| {
        Failure::input(
            format!("`{path}` isn't a valid snapshot: {}", facts.refused.join("; ")),
            if is_on_host {
                format!("name another snapshot; {harmless}")
            } else {
                format!("`runbook snapshot verify {path}` shows all problems; {harmless}")
            },
        )
    })
}

/// A new run ID: time, runbook, and a random part for runs within the same second.
pub fn run_id(runbook: &str, context: &Context) -> String {
    let now = jiff::Timestamp::now();
    let chance = context.shared::<RunCounter>().0.fetch_add(1, Ordering::Relaxed);
    format!("{}-{runbook}-{:06x}", now.strftime("%Y%m%dT%H%M%SZ"), chance & 0xff_ffff)
}

/// It counts on from a random start, so that no two clusters of a fleet get the same ID.
struct RunCounter(AtomicU64);

impl Default for RunCounter {
    fn default() -> Self {
        Self(RandomState::new().hash_one(std::process::id()).into())
    }
}
