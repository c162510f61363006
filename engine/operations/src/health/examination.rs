//! Finds out what is wrong with a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use runbook_diagnosis::{
    Cause, Finding, QUESTIONS, Remedy, databases_to_check, diagnose, not_checked, start_doubt,
};
use runbook_model::advice::Job;
use runbook_model::advice::command::{Command, REPAIR, STATUS};
use runbook_model::cluster::MemberQuery;
use runbook_model::data::found;
use runbook_model::data::search::search_stops;
use runbook_model::snapshot::KnownBackup;
use runbook_model::view::History;
use runbook_model::view::View;
use runbook_model::vitals::ClientTrial;
use runbook_monitor::BackupStatus;
use runbook_report::text::escape;
use runbook_run::{gather_evidence, gather_headers, left_disabled, unfinished_run};
use runbook_snapshot::{Census, census};
use runbook_text::activity::Activity;
use tokio::task::JoinSet;

use super::backup_status;
use super::backup_status::Seen;
use crate::cluster::RealWorld;
use crate::cluster::observe::{Inquiry, Observed, is_one_address, observe_all};
use crate::context::{Context, Failure};
use crate::inputs::backups;

use crate::inputs::inventories::read;
use crate::inputs::request::ClusterRequest;
use crate::inputs::stored_runs::as_seen_here;

/// A member hashes a database of this many bytes in a few milliseconds.
const QUICK_HASH_BYTES: u64 = 16 << 20;
/// A snapshot of this many bytes takes seconds, even through a VPN.
const QUICK_SNAPSHOT_BYTES: u64 = 64 << 20;

/// The values of `-e` that say which data to use. They are no variables of the cluster.
const SNAPSHOT: &str = "snapshot";
const LEASES: &str = "leases";
pub(crate) const DATA_COPY: &str = "etcd_data_copy";
/// The parameters of a restore that `status` and `repair` take, too.
pub(super) const KEPT_BY_REPAIR: [&str; 2] = [SNAPSHOT, LEASES];

pub struct Examination {
    /// The request, with the hosts that were found, and without the values in `given`.
    pub cluster: ClusterRequest,
    /// The hosts for the next command, if none of the found hosts has answered. That command then has
    /// to ask them again, instead of taking them for the operator's choice.
    unconfirmed: Option<Vec<String>>,
    given: BTreeMap<String, String>,
    pub(super) world: Arc<RealWorld>,
    pub depth: Depth,
    pub view: View,
    pub findings: Vec<Finding>,
    /// None if the inventory's settings for backups can't be used.
    pub backups: Option<BackupStatus>,
}

impl Examination {
    /// The flags that make `status` or `repair` examine the same.
    pub fn flags(&self, context: &Context) -> String {
        self.request().flags(context)
    }

    /// The request that uses the copy which `argument` names, instead of any that was named before.
    pub(crate) fn request_with(&self, argument: &str) -> ClusterRequest {
        let mut request = self.request();
        request.inventory.variables.take(&[SNAPSHOT, DATA_COPY]);
        request.inventory.variables.extra.push(as_extra(argument));
        request
    }

    /// The `repair` for that request.
    pub(super) fn repair_with(&self, argument: &str, context: &Context) -> Command {
        let mut request = self.request_with(argument);
        let extra = request.inventory.variables.extra.pop();
        REPAIR.on(request.flags(context)).variables(extra)
    }

    /// Asks the leader, as a client would.
    pub fn try_as_client(
        &self,
        may_write: bool,
        context: &Context,
    ) -> Result<ClientTrial, Failure> {
        let mut serving = self.view.cluster.serving();
        let Some((host, _)) = serving.find(|(_, status)| status.leader == status.member_id) else {
            return Ok(ClientTrial::default());
        };
        context.block_on(async {
            Ok(self.world.try_as_client(&self.view.specs[host], may_write).await)
        })
    }

    /// Whether the operator has named a snapshot.
    pub fn has_snapshot(&self) -> bool {
        self.given.contains_key(SNAPSHOT)
    }

    /// The cluster, as an advised command names it.
    pub(super) fn named_cluster(&self) -> ClusterRequest {
        let mut request = self.cluster.clone();
        if let Some(hosts) = &self.unconfirmed {
            request.inventory.inventory.clone_from(hosts);
        }
        request
    }

    pub fn request(&self) -> ClusterRequest {
        let mut request = self.named_cluster();
        request
            .inventory
            .variables
            .extra
            .extend(self.given.iter().map(|(name, value)| as_extra(&format!("{name}={value}"))));
        request
    }

    /// The remedy's own values for `-e`, and the operator's.
    pub(super) fn arguments_for(&self, remedy: &Remedy) -> Vec<String> {
        let mut values: Vec<_> = remedy.job.arguments().iter().map(|pair| as_extra(pair)).collect();
        if let (Job::Restore { .. }, Some(value)) = (&remedy.job, self.given.get(LEASES)) {
            values.push(format!("{LEASES}={value}"));
        }
        values
    }
}

/// `NAME=VALUE` as `-e` takes it. A file's name may have spaces, and must not become further variables.
pub(super) fn as_extra(pair: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "/:.,_-+@~[]".contains(c);
    match pair.split_once('=') {
        Some((name, value)) if !value.chars().all(is_plain) => {
            serde_json::json!({ name: value }).to_string()
        }
        Some(_) | None => pair.to_owned(),
    }
}

/// How long an examination may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    Quick,
    /// Like the next one, but it leaves large databases on their hosts if a start is all that the cluster
    /// needs, and can destroy nothing.
    ForStart,
    /// Everything that a repair depends on.
    ForRepair,
    /// Also what only explains a problem.
    Deep,
}

pub fn examine(
    request: &ClusterRequest,
    depth: Depth,
    context: &Context,
) -> Result<Examination, Failure> {
    context.block_on(observe_and_diagnose(request, depth, context))
}

/// Work through kubectl takes seconds, so it is shown. On hosts, ssh or sudo may ask a question meanwhile.
pub(super) fn activity_on_pods(what: &'static str, view: &View) -> Option<Activity> {
    view.platform().uses_kubernetes_api().then(|| Activity::start(what, 0))
}

async fn add_evidence(world: &Arc<RealWorld>, view: &mut View, is_deep: bool) {
    let _activity = activity_on_pods("examining the pods", view);
    gather_evidence(world, view, QUESTIONS, is_deep).await;
}

/// Returns the view with its evidence, unless that leaves a doubt about a start.
async fn examine_for_start(world: &Arc<RealWorld>, view: &View) -> Option<View> {
    let mut checks = JoinSet::new();
    for host in databases_to_check(view) {
        let world = Arc::clone(world);
        let spec = view.specs[host].clone();
        let facts = view.facts(host)?.clone();
        checks.spawn(async move {
            let hash = world.check_on_host(&spec, &facts).await;
            Some((spec.host, hash.ok()?))
        });
    }
    if checks.is_empty() {
        return None;
    }

    let began = std::time::Instant::now();
    let mut view = view.clone();
    gather_headers(world, &mut view, QUESTIONS).await;
    let hashes = checks.join_all().await.into_iter().flatten().collect();
    let doubt = start_doubt(&view, &hashes);
    world.log(
        "start",
        began,
        || serde_json::json!({ "doubt": doubt.as_ref().map(ToString::to_string) }),
    );
    doubt.is_none().then_some(view)
}

async fn observe_and_diagnose(
    request: &ClusterRequest,
    depth: Depth,
    context: &Context,
) -> Result<Examination, Failure> {
    let is_deep = depth != Depth::Quick;
    let started = Timestamp::now();
    let query = MemberQuery {
        hash_at: Some(0),
        hash_up_to: (!is_deep).then_some(QUICK_HASH_BYTES),
        ..MemberQuery::default()
    };
    let mut request = request.clone();
    let mut given = request.inventory.variables.take(&KEPT_BY_REPAIR);
    given.retain(|name, value| name != SNAPSHOT || value != "latest");
    let inquiry = Inquiry { query, has_vitals: true };
    let snapshot = given.get(SNAPSHOT).map(String::as_str);
    let Observed { mut cluster, mut view, world } =
        observe_all(&request, inquiry, snapshot, context).await?;
    given.append(&mut cluster.inventory.variables.take(&[DATA_COPY]));
    let answering = view.specs.keys().filter(|host| view.answers(host)).count();
    let unconfirmed = (answering == 1 && is_one_address(&request.inventory, context))
        .then_some(request.inventory.inventory);
    let request = &cluster;
    view.unfinished = unfinished_run(&world, &view)
        .await
        .map(|run| as_seen_here(run, request.flags(context), context));
    view.left_disabled = left_disabled(&world, &view).await;
    let seen = seen_since(started, &view);
    let mut waits = depth == Depth::Deep;
    let backups = loop {
        let (backups, known) = read_backups(request, seen, is_deep, waits, context).unzip();
        if !given.contains_key(SNAPSHOT) {
            view.backups = known.unwrap_or_default();
        }
        if depth == Depth::ForStart
            && let Some(enough) = Box::pin(examine_for_start(&world, &view)).await
        {
            view = enough;
            break backups;
        }
        add_evidence(&world, &mut view, is_deep).await;
        // A repair only waits for a silent store if no member has intact data.
        let is_silent = context.cluster.backups.has_silent_store();
        if waits || !is_deep || !is_silent || has_intact_data(&view) {
            break backups;
        }
        waits = true;
    };
    if request.connection.is_logged {
        for line in found::explain(&view) {
            context.inform(escape(&line));
        }
    }
    // The screen says this as `not checked`, so the plans of its advice needn't warn of it.
    if let Some(stops) = search_stops(&view).filter(|_| !view.serves_data()) {
        context.skip_warning(stops);
    }
    let findings = diagnose_with_prefixes(&mut view, &world, depth).await;
    Ok(Examination { cluster, unconfirmed, given, world, depth, view, findings, backups })
}

fn seen_since(started: Timestamp, view: &View) -> Seen {
    // Without quorum, no backup can be ahead of the view because of writes since.
    let revisions = view.cluster.serving().map(|(_, status)| status.revision);
    match revisions.max().filter(|_| view.quorum().holds()) {
        Some(revision) => Seen { at: started, revision },
        None => Seen { at: Timestamp::MAX, revision: 0 },
    }
}

/// If a database is nearly full, the findings also say which keys fill it.
async fn diagnose_with_prefixes(
    view: &mut View,
    world: &Arc<RealWorld>,
    depth: Depth,
) -> Vec<Finding> {
    let began = std::time::Instant::now();
    let mut findings = diagnose(view);
    if findings.iter().any(|found| matches!(found.cause, Cause::Nospace | Cause::NearQuota)) {
        let counted = count_records(world, view, depth).await;
        view.history = counted.as_ref().ok().map(|counted| history(counted, view));
        view.largest_prefixes = Some(counted.map(|counted| largest_prefixes(&counted)));
        findings = diagnose(view);
    }

    world.log_disks(view);
    world.log("diagnosis", began, || {
        serde_json::json!({
            "quorum": view.quorum(),
            "findings": findings,
            "not_checked": not_checked(view),
        })
    });
    findings
}

fn has_intact_data(view: &View) -> bool {
    let mut copies = view.specs.keys().filter_map(|host| view.usable_data(host));
    copies.any(|copy| copy.base.is_none() && !copy.is_blank())
}

fn read_backups(
    request: &ClusterRequest,
    seen: Seen,
    is_patient: bool,
    waits: bool,
    context: &Context,
) -> Option<(BackupStatus, Vec<KnownBackup>)> {
    let inventory = read(&request.inventory, context).ok()?;
    let sources = &request.inventory.sources(context);
    let found =
        backups::of_group(sources, &inventory, &request.group, &request.connection, context);
    let (backups, settings) = match found {
        Ok(found) => found?,
        Err(failure) => return Some((backup_status::unreadable(&failure), Vec::new())),
    };
    Some(backup_status::read(backups, &settings, seen, is_patient, waits, context))
}

/// etcd has no call for sizes, so this takes a snapshot, from a follower if there is one.
async fn count_records(world: &RealWorld, view: &View, depth: Depth) -> Result<Census, String> {
    let voters = view.cluster.serving().filter(|(_, status)| !status.is_learner);
    let (host, status) = voters
        .min_by_key(|(_, status)| status.leader == status.member_id)
        .ok_or("no voter responds")?;
    if depth != Depth::Deep && status.db_size.unsigned_abs() > QUICK_SNAPSHOT_BYTES {
        return Err(format!(
            "{status} takes a snapshot to find them",
            status = STATUS.with("--deep")
        ));
    }
    let file = Box::pin(world.temporary_snapshot(&view.specs[host]))
        .await
        .map_err(|error| error.to_string())?;
    census(&file.path()).map_err(|error| error.to_string())
}

fn history(counted: &Census, view: &View) -> History {
    let hashes = view.cluster.serving().filter_map(|(_, status)| status.hash);
    let compacted = hashes.map(|hash| hash.compact_revision).max().unwrap_or(0);
    History {
        bytes: counted.history.bytes(),
        bytes_of_keys: counted.live.bytes(),
        revisions: counted.revision.abs_diff(compacted.max(counted.first_revision)),
    }
}

fn largest_prefixes(counted: &Census) -> Vec<(String, u64)> {
    let named = |usage: &runbook_snapshot::PrefixUsage| {
        let name = if usage.prefix.is_empty() { "(keys without `/`)" } else { &usage.prefix };
        (name.to_owned(), usage.live.bytes() + usage.history.bytes())
    };
    counted.prefixes.iter().take(3).map(named).collect()
}
