//! From a runbook, an inventory and the hosts to a plan.
//!
//! `Inputs` are read first, `host_access` prepares the connections, `observe_hosts` looks at the
//! hosts, and `make_plan` does all of it in order.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use runbook_backups::is_url;
use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::CheckedRunbook;
use runbook_inventory::{Inventory, Overrides};
use runbook_model::facts::HostError;
use runbook_model::host::{Connection, HostName, MemberSpec};
use runbook_model::plan::Plan;
use runbook_model::view::{Needs, SnapshotFacts, View};
use runbook_plan::{
    Files as _, LocalFiles, PreparedRequest, Request, WITHOUT_HASH_OVERRIDE, plan, prepare,
};
use runbook_report::plan::host_list;
use runbook_report::text::escape;
use runbook_run::refusal;
use runbook_run::world::Observe as _;
use runbook_world::RealWorld;

use crate::args::RunbookArgs;
use crate::backups;
use crate::discovery::Discovery;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::inventories::{self, connections};
use crate::observation::observe_request;
use crate::runbooks::{parameters, read};
use crate::runner;

/// The inputs of a run, read and checked.
pub struct Inputs {
    pub checked: CheckedRunbook,
    pub inventory: Inventory,
    pub arguments: BTreeMap<String, serde_json::Value>,
    pub overrides: BTreeMap<String, String>,
    connection: Overrides,
    pub files: Arc<LocalFiles>,
    pub run: String,
}

impl Inputs {
    pub fn read(args: &RunbookArgs, dry: bool, environment: &Environment) -> Result<Self, Failure> {
        let checked = read(&args.runbook, environment)?;
        let reason = args.reason.clone().unwrap_or_default();
        let inventory = inventories::read_for_runbook(args)?;
        let uses_backups = checked
            .parameters()
            .iter()
            .any(|p| *p.ty.item() == Type::Backup);
        let backups = match uses_backups {
            true => backups::of_group(
                &args.inventory.sources(),
                &inventory,
                inventory.resolve_group("etcd"),
                &args.connection,
            )?,
            false => None,
        };
        Ok(Self {
            // A dry run always gives the same plan.
            run: if dry {
                "dry-run".to_owned()
            } else {
                run_id(checked.name())
            },
            inventory,
            arguments: parameters(&args.extra)?,
            overrides: args
                .overrides
                .iter()
                .map(|name| (name.clone(), reason.clone()))
                .collect(),
            connection: inventories::overrides(&args.connection),
            files: Arc::new(LocalFiles::with_backups(
                backups.map(|(backups, _)| backups),
            )),
            checked,
        })
    }

    /// Uses what was found on the hosts when a plan was saved.
    pub fn use_found(&mut self, saved: &BTreeMap<HostName, MemberSpec>) {
        let group = self.inventory.resolve_group("etcd");
        let known = saved.iter().filter_map(|(host, earlier)| {
            let spec = self
                .inventory
                .member_spec(host, group, &self.connection)
                .ok()?;
            Some((host.clone(), spec.with_found(earlier)))
        });
        self.inventory.set_installed_members(known.collect());
    }

    pub fn prepare<'a>(&'a self, args: &'a RunbookArgs) -> Result<PreparedRequest<'a>, Failure> {
        let request = Request {
            checked: &self.checked,
            inventory: &self.inventory,
            connection: &self.connection,
            arguments: &self.arguments,
            limit: args.inventory.limit.as_deref(),
            overrides: &self.overrides,
            run: &self.run,
            tool: env!("CARGO_PKG_VERSION"),
            files: &*self.files,
            now: jiff::Timestamp::now().as_second(),
        };
        prepare(&request).map_err(|errors| Failure::all(exit::BAD_INPUT, errors))
    }
}

/// A plan, and the connections it was made with.
pub struct PlannedRun {
    pub plan: Plan,
    pub view: View,
    pub access: HostAccess,
}

pub struct HostAccess {
    pub connections: BTreeMap<HostName, Connection>,
    pub members: BTreeMap<HostName, MemberSpec>,
    pub world: Arc<RealWorld>,
    pub group: String,
}

/// Resolves, observes, plans. Observes again if etcd is installed in another way than the
/// inventory's defaults.
pub async fn make_plan(
    args: &RunbookArgs,
    inputs: &mut Inputs,
    environment: &Environment,
) -> Result<PlannedRun, Failure> {
    make_plan_with(args, inputs, environment, plan_run).await
}

/// The plan of the real run.
pub fn plan_run(prepared: &PreparedRequest<'_>, view: &View) -> Result<Plan, Failure> {
    plan(prepared, view).map_err(|errors| Failure::all(exit::BAD_INPUT, errors))
}

/// Like `make_plan`, but `planner` turns what was observed into the plan.
pub async fn make_plan_with(
    args: &RunbookArgs,
    inputs: &mut Inputs,
    environment: &Environment,
    planner: impl FnOnce(&PreparedRequest<'_>, &View) -> Result<Plan, Failure>,
) -> Result<PlannedRun, Failure> {
    let mut discovery = Discovery::default();
    let mut known: Option<HostAccess> = None;
    loop {
        let prepared = inputs.prepare(args)?;
        let mut access = match known {
            Some(access) => access,
            None => {
                let access = host_access(args, inputs, &prepared, environment)?;
                // Check the snapshot before contacting any host.
                check_snapshots(inputs, &prepared, &access.world).await?;
                access
            }
        };
        access.members = members(&prepared);
        let view = observe_hosts(args, inputs, &prepared, &access).await;
        let mut inventory = inputs.inventory.clone();
        let world = &mut access.world;
        if !discovery
            .learn(&view, &mut inventory, world, environment)
            .await
        {
            let plan = planner(&prepared, &view)?;
            return Ok(PlannedRun { plan, view, access });
        }
        inputs.inventory = inventory;
        known = Some(access);
    }
}

pub fn members(prepared: &PreparedRequest<'_>) -> BTreeMap<HostName, MemberSpec> {
    let members = prepared.members().iter();
    members.map(|m| (m.host.clone(), m.clone())).collect()
}

/// Prepares the connections. Nothing is contacted yet.
pub fn host_access(
    args: &RunbookArgs,
    inputs: &Inputs,
    prepared: &PreparedRequest<'_>,
    environment: &Environment,
) -> Result<HostAccess, Failure> {
    let hosts: Vec<_> = prepared.hosts().cloned().collect();
    inventories::print_advice(&inputs.inventory, &hosts, environment);
    let connections = connections(&inputs.inventory, &hosts, &args.connection)?;
    let members = members(prepared);
    let world = runner::real_world(
        connections.clone(),
        members.clone(),
        &args.connection,
        &inputs.inventory,
        inputs.files.backup_keys(),
        environment,
    )?;
    Ok(HostAccess {
        connections,
        members,
        world,
        group: prepared.group().to_owned(),
    })
}

/// Observes everything that the request needs.
pub async fn observe_hosts(
    args: &RunbookArgs,
    inputs: &Inputs,
    prepared: &PreparedRequest<'_>,
    access: &HostAccess,
) -> View {
    // Hash the files to upload in the meantime: that is the slowest part of planning.
    let (files, sources) = (Arc::clone(&inputs.files), prepared.upload_sources());
    let reading = tokio::task::spawn_blocking(move || {
        for source in sources {
            // The plan reports any error.
            let _ = files.digest(&source);
        }
    });
    let forks = args.connection.forks;
    let view = observe_request(&access.world, prepared, forks, announce_programs).await;
    let _ = reading.await;
    view
}

/// Even a dry run starts these programs, so they are shown first.
fn announce_programs(needs: &Needs) {
    for (program, hosts) in needs.programs() {
        eprintln!(
            "running on {}: {}",
            host_list(&hosts),
            escape(&program.to_string())
        );
    }
}

async fn check_snapshots(
    inputs: &Inputs,
    prepared: &PreparedRequest<'_>,
    world: &Arc<RealWorld>,
) -> Result<(), Failure> {
    for (path, sha256) in &prepared.needs().snapshots {
        let facts = world.snapshot(path, sha256.as_deref()).await;
        let is_url = is_url(Path::new(path));
        // It couldn't be downloaded or decrypted, so it may well be valid.
        if (is_url || path.ends_with(".age")) && facts.sha256.is_empty() {
            return Err(Failure::input(facts.refused.join("; "), None));
        }
        if !facts.refused.is_empty() && !is_url && !Path::new(path).exists() {
            return Err(Failure::input(
                format!("there is no snapshot `{path}`"),
                "relative paths start at the current directory; no host was contacted".to_owned(),
            ));
        }
        let may_lack_hash = inputs.overrides.contains_key(WITHOUT_HASH_OVERRIDE);
        if let Some(refused) = snapshot_failure(path, &facts, may_lack_hash) {
            return Err(refused);
        }
    }
    Ok(())
}

/// Why an existing snapshot can't be used.
pub fn snapshot_failure(path: &str, facts: &SnapshotFacts, may_lack_hash: bool) -> Option<Failure> {
    if facts.refused.is_empty() && !facts.has_hash && !may_lack_hash {
        return Some(Failure::input(
            format!(
                "`{path}` isn't a valid snapshot: its trailing SHA-256 is missing, so it's a copied database file or it's truncated"
            ),
            format!(
                "no host was contacted; take a new snapshot with `backup.etcdrb`, or, if this is your only copy, add `--override {WITHOUT_HASH_OVERRIDE} --reason TEXT`"
            ),
        ));
    }
    (!facts.refused.is_empty()).then(|| {
        Failure::input(
            format!(
                "`{path}` isn't a valid snapshot: {}",
                facts.refused.join("; ")
            ),
            format!("`runbook snapshot verify {path}` shows all problems; no host was contacted"),
        )
    })
}

/// 0, 3 if a guard refuses, 4 if a required host didn't answer.
pub fn exit_code(planned: &PlannedRun) -> u8 {
    refusal(&planned.plan, &planned.view).map_or(exit::OK, |end| end.exit_code())
}

pub fn unreachable_failure(view: &View) -> Failure {
    let errors: Vec<&HostError> = view
        .hosts
        .values()
        .filter_map(|r| r.as_ref().err())
        .collect();
    let text: Vec<_> = errors.iter().map(ToString::to_string).collect();
    let mut help = errors.first().map(|error| error.help().to_owned());
    // A restore has to be possible without a lost control plane. A host that refuses a login is
    // still up, so it must not be skipped.
    let failed = view.hosts.iter().filter(|(_, facts)| facts.is_err());
    let failed: Vec<_> = failed.map(|(host, _)| host).collect();
    if let Some(help) = &mut help
        && !view.specs.is_empty()
        && errors.iter().all(|error| error.is_unreachable())
        && failed.iter().all(|host| !view.specs.contains_key(*host))
    {
        let pattern: Vec<_> = failed.iter().map(|host| format!("!{host}")).collect();
        *help += &format!(
            "; to skip hosts that are permanently down, add `--limit '{}'`",
            pattern.join(",")
        );
    }
    let text = text.join("\n");
    Failure::with_message(
        exit::UNREACHABLE,
        format!("{text}; nothing was changed"),
        help,
    )
}

/// A new run ID: time, runbook, and a random part for runs within the same second.
pub fn run_id(runbook: &str) -> String {
    let now = jiff::Timestamp::now();
    let chance =
        std::hash::BuildHasher::hash_one(&std::hash::RandomState::new(), now.as_nanosecond());
    format!(
        "{}-{runbook}-{:06x}",
        now.strftime("%Y%m%dT%H%M%SZ"),
        chance & 0xff_ffff
    )
}
