//! The first half of planning, before any host is contacted: resolves parameters, targets and
//! members, and lists what must be observed.

use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::catalogue::{ArgumentType, Function, Verb};
use runbook_dsl::checked::{CheckedRunbook, OnUnreachable, Step};
use runbook_dsl::expr::Expr;
use runbook_dsl::span::Node;
use runbook_model::data::DISCARD_DATA;
use runbook_model::facts::ProbeRequest;
use runbook_model::guard::{API_SERVER, MEMBER_TIMEOUT_MS, member_probe, needs};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::program::LOSE_QUORUM;
use runbook_model::step_role::WITHOUT_HOOKS;
use runbook_model::view::{Needs, View};

use crate::error::{PlanError, PlanErrorKind, PlanResult, SpannedError, closest_match};
use crate::eval::{EvalScope, eval, eval_hosts};
use crate::guards::{REPLACE_FILES_OVERRIDE, WITHOUT_HASH_OVERRIDE};
use crate::parameters::{self, Parameters};
use crate::request::Request;
use crate::select::{API_SERVERS, CONTROL_PLANE_GROUPS};
use crate::targets::{self, join_names};
use crate::value::Value;
use crate::verbs::{self, RunContext};
use crate::{data_needs, guards, host_values, hosts, loops, template, walk};

/// A request with resolved parameters, targets and members.
pub struct PreparedRequest<'a> {
    pub(crate) request: Request<'a>,
    group: &'a str,
    /// Without the loops whose values are known.
    runbook: CheckedRunbook,
    pub(crate) parameters: Parameters,
    /// Parameters, targets and lets, outside any host's context.
    pub(crate) values: BTreeMap<String, Value>,
    /// The members that the runbook's guards and verbs are about, in inventory order.
    pub(crate) members: Vec<MemberSpec>,
    /// The same, with the rest of their cluster. Quorum depends on all of them.
    all_members: Vec<MemberSpec>,
    /// How etcd's programs get onto hosts that have no member.
    installations: Vec<MemberSpec>,
    pub(crate) cluster: String,
    /// Locks of other clusters that the run takes, by host.
    pub(crate) locks: BTreeMap<HostName, BTreeSet<String>>,
    /// Hosts within `--limit`; none: all.
    pub(crate) limit: Option<BTreeSet<HostName>>,
    needs: Needs,
}

impl PreparedRequest<'_> {
    /// Everything to observe: one probe per host, one query per member, and the snapshot files.
    pub const fn needs(&self) -> &Needs {
        &self.needs
    }

    /// Whether the runbook neither names members nor may stop any. Then checking them isn't worth a
    /// question.
    pub fn only_watches_members(&self) -> bool {
        self.members.is_empty() && walk::disturbed_hosts(&self.runbook).is_empty()
    }

    /// The same, plus what this view has shown to be needed: a path or a program may contain a value
    /// that was read from its host.
    pub fn needs_after(&self, view: &View) -> Needs {
        let mut needs = self.needs.clone();
        for (step, host) in self.host_value_uses() {
            // Errors are reported when the step is planned.
            if let Ok(of_step) = step_needs(self, step, &host, Some(view)) {
                needs.merge(of_step);
            }
        }
        if walk::uses(&self.runbook, Verb::RestoreSecrets) {
            needs.merge(verbs::secrets::needs_after(view));
        }
        if walk::changes_trees(&self.runbook) {
            needs.merge(verbs::directory::needs_after(view));
        }
        if walk::moves_peers(&self.runbook) {
            needs.merge(verbs::move_needs(view));
        }
        if walk::uses(&self.runbook, Verb::IssueCertificates) {
            needs.merge(verbs::source_needs(view));
        }
        if walk::uses(&self.runbook, Verb::Setting) {
            needs.merge(verbs::api_setting::needs_after(view));
        }
        needs
    }

    /// The steps that use values from hosts, with each host that they may work on.
    pub(crate) fn host_value_uses(&self) -> Vec<(&Step, HostName)> {
        let scope = scope_before_probe(self, &self.cluster);
        let steps = walk::all_steps(&self.runbook).into_iter();
        let uses = steps
            .filter(|step| host_values::are_used_by(step))
            .flat_map(|step| {
                let hosts = eval_hosts(&scope, &step.on).unwrap_or_default();
                hosts.into_iter().map(move |host| (step, host))
            });
        uses.filter(|(_, host)| self.is_allowed(host)).collect()
    }

    /// The hosts of the steps with `on unreachable wait`, each with its longest wait in milliseconds.
    pub fn awaited_hosts(&self) -> BTreeMap<HostName, u64> {
        let scope = scope_before_probe(self, &self.cluster);
        let mut limits = BTreeMap::<_, u64>::new();
        for step in walk::steps(self.runbook.body()) {
            let OnUnreachable::Wait(limit_ms) = step.on_unreachable else {
                continue;
            };
            let hosts = eval_hosts(&scope, &step.on).unwrap_or_default();
            for host in hosts.into_iter().filter(|host| self.is_allowed(host)) {
                let limit = limits.entry(host).or_default();
                *limit = limit_ms.max(*limit);
            }
        }
        limits
    }

    /// The hosts of the run: those to connect to.
    pub fn hosts(&self) -> impl Iterator<Item = &HostName> {
        self.needs.hosts.keys()
    }

    /// The members of the cluster, in inventory order.
    pub fn members(&self) -> &[MemberSpec] {
        self.all_members.as_slice()
    }

    /// The inventory group that holds the members.
    pub fn group(&self) -> &str {
        self.group
    }

    /// The cluster's name, and that of its lock.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The hosts of each target, as far as known before hosts are probed.
    pub fn targets(&self) -> BTreeMap<String, Vec<HostName>> {
        let declared = self.request.checked.targets().iter();
        declared
            .filter_map(|t| match self.values.get(&t.name.value) {
                Some(Value::Hosts(hosts)) => Some((t.name.value.clone(), hosts.clone())),
                _ => None,
            })
            .collect()
    }

    pub(crate) fn run_context(&self) -> RunContext<'_> {
        RunContext {
            id: self.request.run,
            cluster: &self.cluster,
            members: &self.members,
            checked: self.request.checked,
            files: self.request.files,
            now: self.request.now,
            replaces_files: self.request.overrides.contains_key(REPLACE_FILES_OVERRIDE),
            accepts_other_cluster: self.request.overrides.contains_key(guards::OTHER_CLUSTER),
        }
    }

    /// Files on this machine that steps upload, as far as their paths are known before hosts are
    /// probed. Snapshots aren't included.
    pub fn upload_sources(&self) -> BTreeSet<String> {
        let scope = scope_before_probe(self, &self.cluster);
        let calls = walk::steps(self.runbook.body())
            .into_iter()
            .flat_map(|step| &step.calls);
        calls
            .filter(|call| call.verb == Verb::Upload)
            .filter_map(|call| eval(&scope, call.arguments.get("source")?).ok()?.text())
            .filter(|path| !self.needs.snapshots.contains_key(path.as_str()))
            .collect()
    }

    /// Whether `--limit` allows work on this host.
    pub(crate) fn is_allowed(&self, host: &HostName) -> bool {
        host.is_here() || self.limit.as_ref().is_none_or(|left| left.contains(host))
    }

    pub(crate) fn member(&self, host: &HostName) -> Option<&MemberSpec> {
        self.members.iter().find(|m| m.host == *host)
    }

    /// The member that a call works on. `install etcd` needs none, only the same variables.
    pub(crate) fn member_for(
        &self,
        call: &runbook_dsl::checked::Call,
        host: &HostName,
    ) -> Option<&MemberSpec> {
        let mut others = self
            .installations
            .iter()
            .filter(|_| call.verb == Verb::Install);
        self.member(host)
            .or_else(|| others.find(|other| other.host == *host))
    }

    /// Values as a host sees them.
    pub(crate) fn values_on(
        &self,
        values: &BTreeMap<String, Value>,
        host: &HostName,
    ) -> BTreeMap<String, Value> {
        let mut values = values.clone();
        if let Some(own) = self.parameters.by_host.get(host) {
            values.extend(own.iter().map(|(k, v)| (k.clone(), v.clone())));
        }
        values
    }
}

/// Resolves parameters, targets and members, and collects what must be observed. Reports every
/// independent error.
pub fn prepare<'a>(request: &Request<'a>) -> Result<PreparedRequest<'a>, Vec<PlanError>> {
    prepare_watching(request, &[])
}

/// The same, but also observes the members of these hosts' cluster if the runbook names none.
pub(crate) fn prepare_watching<'a>(
    request: &Request<'a>,
    watched: &[HostName],
) -> Result<PreparedRequest<'a>, Vec<PlanError>> {
    let mut problems = Vec::new();
    let prepared = resolve(request, watched, &mut problems);
    if problems.is_empty() {
        return Ok(prepared);
    }
    let mut errors: Vec<PlanError> = Vec::new();
    for problem in problems {
        let error = PlanError::new(problem, request.checked);
        let is_same = |e: &PlanError| e.kind() == error.kind() && e.span() == error.span();
        if !errors.iter().any(is_same) {
            errors.push(error);
        }
    }
    Err(errors)
}

fn resolve<'a>(
    request: &Request<'a>,
    watched: &[HostName],
    problems: &mut Vec<SpannedError>,
) -> PreparedRequest<'a> {
    check_overrides(request, problems);
    let known = parameters::without_inventory(request, problems);
    // Parameters may be set by variables of the targets' hosts, and targets may depend on
    // parameters. So targets are resolved twice; the first time only finds the hosts.
    let nothing = BTreeMap::new();
    let group = member_group(request);
    let scope = EvalScope::new(request, group, &nothing);
    let mut tentative = known.common.clone();
    let mut ignored = Vec::new();
    targets::resolve(request.checked, &scope, &mut tentative, &mut ignored);
    let with_hooks = target_hosts(request, &tentative);
    tentative.retain(|name, _| !request.checked.is_of_hook(name));
    let hosts = target_hosts(request, &tentative);
    let parameters = parameters::with_inventory(request, known, &hosts, &with_hooks, problems);
    let mut values = parameters.common.clone();
    targets::resolve(request.checked, &scope, &mut values, problems);
    if problems.is_empty() {
        eval_lets(request, |_| true, &scope, &mut values, problems);
    }
    let mut runbook = request.checked.clone();
    if problems.is_empty() {
        let scope = EvalScope::new(request, group, &values);
        match loops::unroll(&runbook, &scope, |_| true) {
            Ok((unrolled, unknown)) => {
                runbook = unrolled;
                values.extend(unknown);
            }
            Err(problem) => problems.push(problem),
        }
    }
    let mut prepared = PreparedRequest {
        request: *request,
        group,
        runbook,
        parameters,
        values,
        members: Vec::new(),
        all_members: Vec::new(),
        installations: Vec::new(),
        cluster: String::new(),
        locks: BTreeMap::new(),
        limit: None,
        needs: Needs::default(),
    };
    resolve_members(&mut prepared, problems);
    apply_limit(&mut prepared, problems);
    // No other parameter would help, so this is the only error.
    if let Some(refusal) = crate::pods::refusal(&prepared, &prepared.runbook) {
        *problems = vec![refusal];
    }
    if problems.is_empty() {
        resolve_locks(&mut prepared);
        prepared.all_members = whole_cluster(&prepared, watched);
        if walk::uses(request.checked, Verb::ServeTls) {
            prepared
                .members
                .iter_mut()
                .chain(&mut prepared.all_members)
                .for_each(MemberSpec::switch_to_tls);
        }
        collect_needs(&mut prepared, problems);
    }
    prepared
}

/// The names that `--override` takes with this runbook.
pub fn override_names(runbook: &CheckedRunbook) -> BTreeSet<String> {
    let mut known: BTreeSet<String> = walk::guards(runbook)
        .iter()
        .filter_map(|g| g.override_name.as_ref().map(|n| n.value.clone()))
        .chain([
            REPLACE_FILES_OVERRIDE.to_owned(),
            WITHOUT_HASH_OVERRIDE.to_owned(),
        ])
        .collect();
    if crate::rehearse::restores_data(runbook) {
        known.extend(guards::RESTORE_OVERRIDES.map(str::to_owned));
    }
    if walk::restores_keys(runbook) {
        known.insert(guards::OTHER_CLUSTER.to_owned());
    }
    if walk::saved_snapshots(runbook).next().is_some() {
        known.insert(guards::SEVERAL_CLUSTERS_OVERRIDE.to_owned());
    }
    if data_needs::may_lose_data(runbook) {
        known.insert(DISCARD_DATA.to_owned());
    }
    known
}

fn check_overrides(request: &Request<'_>, problems: &mut Vec<SpannedError>) {
    let known = override_names(request.checked);
    for name in request.overrides.keys() {
        if !known.contains(name)
            && ![WITHOUT_HOOKS, LOSE_QUORUM, runbook_model::pod::STOP_HOOK].contains(&name.as_str())
        {
            problems.push(
                PlanErrorKind::UnknownOverride {
                    name: name.clone(),
                    runbook: request.checked.name().to_owned(),
                    suggestion: closest_match(name, known.iter().map(String::as_str)),
                    known: known.iter().cloned().collect(),
                }
                .into(),
            );
        }
    }
}

fn target_hosts(request: &Request<'_>, values: &BTreeMap<String, Value>) -> Vec<HostName> {
    let mut chosen = BTreeSet::new();
    for target in request.checked.targets() {
        if let Some(Value::Hosts(hosts)) = values.get(&target.name.value) {
            chosen.extend(hosts.iter().cloned());
        }
    }
    in_inventory_order(request, &chosen)
}

fn in_inventory_order(request: &Request<'_>, chosen: &BTreeSet<HostName>) -> Vec<HostName> {
    request
        .inventory
        .hosts()
        .iter()
        .filter(|h| chosen.contains(*h))
        .cloned()
        .collect()
}

pub(crate) fn eval_lets(
    request: &Request<'_>,
    is_wanted: impl Fn(&str) -> bool,
    scope: &EvalScope<'_>,
    values: &mut BTreeMap<String, Value>,
    problems: &mut Vec<SpannedError>,
) {
    // All their values are kept, so they share one budget.
    let budget = crate::budget::Budget::default();
    let lets = request.checked.lets().iter();
    for binding in lets.filter(|l| !l.per_host && is_wanted(&l.name.value)) {
        let scope = EvalScope {
            values: &*values,
            budget: Some(&budget),
            ..*scope
        };
        match eval(&scope, &binding.value) {
            Ok(value) => {
                values.insert(binding.name.value.clone(), value);
            }
            Err(problem) => problems.push(problem),
        }
    }
}

fn resolve_members(prepared: &mut PreparedRequest<'_>, problems: &mut Vec<SpannedError>) {
    let request = prepared.request;
    let scope = scope_before_probe(prepared, "");
    let mut chosen = BTreeSet::new();
    let by_leader = walk::loops_by_leader(request.checked);
    for node in walk::member_targets(&prepared.runbook)
        .into_iter()
        .chain(by_leader)
    {
        match eval_hosts(&scope, node) {
            Ok(hosts) => chosen.extend(hosts),
            Err(problem) => problems.push(problem),
        }
    }
    let group = member_group(&request);
    // Only the inventory says whether these hosts have members.
    let hosts_of = |nodes: Vec<_>| -> BTreeSet<HostName> {
        nodes
            .into_iter()
            .flat_map(|node| eval_hosts(&scope, node).unwrap_or_default())
            .collect()
    };
    let installing = hosts_of(walk::install_targets(&prepared.runbook));
    let in_templates = hosts_of(walk::template_targets(&prepared.runbook));
    let in_group = request.inventory.hosts_of(group).unwrap_or_default();
    chosen.extend(
        installing
            .union(&in_templates)
            .filter(|host| in_group.contains(host))
            .cloned(),
    );
    for host in installing.difference(&chosen) {
        match request
            .inventory
            .member_spec(host, group, request.connection)
        {
            Ok(spec) => prepared.installations.push(spec),
            Err(errors) => problems.extend(hosts::to_problems(errors)),
        }
    }
    let chosen = in_inventory_order(&request, &chosen);
    if chosen.is_empty() {
        request.checked.name().clone_into(&mut prepared.cluster);
        return;
    }
    let members = match hosts::members(request.inventory, group, &chosen, request.connection) {
        Ok(members) => members,
        Err(more) => {
            problems.extend(more);
            Vec::new()
        }
    };
    problems.extend(members.iter().filter_map(|m| verbs::check_values(m).err()));
    let clusters: BTreeSet<&str> = members.iter().map(|m| m.cluster.as_str()).collect();
    if clusters.len() > 1 {
        problems.push(
            PlanErrorKind::SeveralClusters {
                clusters: clusters.iter().copied().collect::<Vec<_>>().join(", "),
            }
            .into(),
        );
    }
    prepared.cluster = clusters
        .first()
        .map_or_else(|| request.checked.name().to_owned(), |c| (*c).to_owned());
    prepared.members = members;
}

/// The runbook's members and the others of their cluster. A runbook without members gets the cluster
/// that it may disturb, if the inventory describes one.
fn whole_cluster(prepared: &PreparedRequest<'_>, watched: &[HostName]) -> Vec<MemberSpec> {
    let request = prepared.request;
    let mut all = request
        .inventory
        .members_of(prepared.group(), request.connection)
        .unwrap_or_default();
    let scope = scope_before_probe(prepared, &prepared.cluster);
    let mut hosts = walk::disturbed_hosts(&prepared.runbook)
        .into_iter()
        .flat_map(|node| eval_hosts(&scope, node).unwrap_or_default())
        .filter(|host| prepared.is_allowed(host))
        .chain(watched.iter().cloned());
    let disturbed = hosts.find_map(|host| all.iter().find(|member| member.host == host));
    let cluster = prepared
        .members
        .first()
        .or(disturbed)
        .map(|member| member.cluster.clone());
    all.retain(|member| Some(&member.cluster) == cluster.as_ref());
    match prepared.members.iter().all(|member| all.contains(member)) {
        true => all,
        false => prepared.members.clone(),
    }
}

/// Work on a member's host is work on its cluster, even if the runbook doesn't mention etcd. So the
/// run takes the locks of all clusters whose hosts it works on, on every host of theirs.
///
/// A runbook without members gets the name of the only cluster that it works on. If there is none
/// or several, it keeps its own name.
fn resolve_locks(prepared: &mut PreparedRequest<'_>) {
    let (request, group) = (prepared.request, prepared.group().to_owned());
    let scope = scope_before_probe(prepared, &prepared.cluster);
    let steps = walk::all_steps(&prepared.runbook);
    let worked_on = steps
        .iter()
        .filter_map(|step| eval_hosts(&scope, &step.on).ok());
    let worked_on: BTreeSet<HostName> = worked_on
        .flatten()
        .filter(|host| prepared.is_allowed(host))
        .collect();
    let clusters_on = |host| request.inventory.clusters_on(host, &group);
    let touched: BTreeSet<String> = worked_on.iter().flat_map(clusters_on).collect();
    let only_cluster = touched.first().filter(|_| touched.len() == 1).cloned();
    if let Some(cluster) = only_cluster.filter(|_| prepared.members.is_empty()) {
        prepared.cluster = cluster;
    }
    let takes_own_lock = |host| worked_on.contains(host) || prepared.member(host).is_some();
    let mut locks = BTreeMap::new();
    for host in request.inventory.hosts() {
        let mut clusters = clusters_on(host);
        clusters.retain(|name| {
            touched.contains(name) && (*name != prepared.cluster || !takes_own_lock(host))
        });
        if !clusters.is_empty() {
            locks.insert(host.clone(), clusters);
        }
    }
    prepared.locks = locks;
}

fn apply_limit(prepared: &mut PreparedRequest<'_>, problems: &mut Vec<SpannedError>) {
    let request = prepared.request;
    let Some(pattern) = request.limit else {
        return;
    };
    let hosts = target_hosts(&request, &prepared.values);
    match hosts::apply_limit(request.inventory, pattern, &hosts) {
        Ok(allowed) if allowed.is_empty() => problems.push(
            PlanErrorKind::LimitEmpty {
                pattern: pattern.to_owned(),
                hosts: join_names(&hosts),
            }
            .into(),
        ),
        Ok(mut allowed) => {
            // `--limit etcd2` chooses members. Only an exclusion can be meant for a hook's hosts.
            if !pattern.contains('!') {
                let mut own = prepared.values.clone();
                own.retain(|name, _| !request.checked.is_of_hook(name));
                let own = target_hosts(&request, &own);
                allowed.extend(hosts.into_iter().filter(|host| !own.contains(host)));
            }
            prepared.limit = Some(allowed.into_iter().collect());
        }
        Err(problem) => problems.push(problem),
    }
}

pub(crate) fn scope_before_probe<'p>(
    prepared: &'p PreparedRequest<'_>,
    cluster: &'p str,
) -> EvalScope<'p> {
    EvalScope {
        cluster,
        ..EvalScope::new(&prepared.request, prepared.group, &prepared.values)
    }
}

/// Collects what guards and verbs depend on. Every member is queried, since each plan shows the
/// quorum.
fn collect_needs(prepared: &mut PreparedRequest<'_>, problems: &mut Vec<SpannedError>) {
    let mut all = data_needs::of(&prepared.request);
    all.query.timeout_ms = MEMBER_TIMEOUT_MS;
    let specs: BTreeMap<HostName, MemberSpec> = prepared
        .all_members
        .iter()
        .map(|m| (m.host.clone(), m.clone()))
        .collect();
    for (host, spec) in &specs {
        all.hosts.insert(host.clone(), member_needs(prepared, spec));
    }
    all.members.clone_from(&specs);
    for value in prepared.values.values() {
        if let Value::Snapshot(path) = value {
            all.snapshots.entry(path.as_str().into()).or_default();
        }
    }
    let scope = scope_before_probe(prepared, &prepared.cluster);
    for used in walk::preconditions(&prepared.runbook) {
        match guards::resolve(&prepared.request, &scope, used, &[]) {
            Ok(resolved) => all.merge(needs(&resolved.guard, &specs)),
            Err(problem) => problems.push(problem),
        }
    }
    for dest in walk::saved_snapshots(&prepared.runbook) {
        // `best` chooses a member that agrees with the majority.
        all.query.hash_at = Some(0);
        if let Ok(Some(path)) = eval(&scope, dest).map(|value| value.text()) {
            // A file that the run itself creates can't be read yet, unless an earlier run created
            // it.
            if !prepared.request.files.exists(&path) {
                all.snapshots.remove(path.as_str());
            }
        }
    }
    for step in walk::all_steps(&prepared.runbook)
        .into_iter()
        .filter(|step| !step.is_here())
    {
        let hosts = match eval_hosts(&scope, &step.on) {
            Ok(hosts) => hosts,
            Err(problem) => {
                problems.push(problem);
                continue;
            }
        };
        // Steps don't work on hosts outside `--limit`, so these aren't probed.
        for host in hosts.into_iter().filter(|h| prepared.is_allowed(h)) {
            match step_needs(prepared, step, &host, None) {
                Ok(of_step) => all.merge(of_step),
                Err(problem) => problems.push(problem),
            }
        }
    }
    add_content_needs(prepared, &mut all);
    add_upgrade_needs(prepared, &scope, &mut all);
    // The run connects to these hosts later.
    let later = walk::guards(&prepared.runbook).into_iter();
    let hosts = later.filter_map(|g| eval_hosts(&scope, g.arguments.get("hosts")?).ok());
    for host in hosts.flatten() {
        all.hosts.entry(host).or_default();
    }
    for host in prepared.locks.keys() {
        all.hosts.entry(host.clone()).or_default();
    }
    for host in possible_api_servers(prepared) {
        all.hosts.entry(host).or_default().api_server = Some(API_SERVER.to_owned());
    }
    if walk::enables_authentication(&prepared.runbook) {
        all.merge(verbs::api_server_users::needs(control_plane(prepared)));
    }
    for request in all.hosts.values_mut() {
        request.cluster = Some(prepared.cluster.clone());
    }
    prepared.needs = all;
}

/// New certificates and URLs have to fit all members, also those that no step works on.
fn member_needs(prepared: &PreparedRequest<'_>, spec: &MemberSpec) -> ProbeRequest {
    let mut request = member_probe(spec);
    let verbs = [
        Verb::IssueCertificates,
        Verb::InstallCertificates,
        Verb::UpdateMember,
    ];
    if !spec.is_pod
        && verbs
            .into_iter()
            .any(|verb| walk::uses(&prepared.runbook, verb))
    {
        request
            .certificates
            .extend(spec.certificate_files().into_iter().map(|(_, path)| path));
    }
    request
}

/// What `read` makes of each call of these verbs. Their errors were reported with their steps.
fn read_calls<T>(
    prepared: &PreparedRequest<'_>,
    wanted: &[Verb],
    read: impl Fn(&verbs::VerbCall<'_>) -> Option<T>,
) -> Vec<T> {
    let scope = scope_before_probe(prepared, &prepared.cluster);
    let calls = walk::all_steps(&prepared.runbook)
        .into_iter()
        .flat_map(|step| &step.calls);
    let found = calls
        .filter(|call| wanted.contains(&call.verb))
        .filter_map(|call| {
            let member = prepared.members.first()?;
            read(&verbs::VerbCall {
                run: prepared.run_context(),
                host: &member.host,
                member: Some(member),
                arguments: &eval_arguments(&scope, call).ok()?,
                locals: &BTreeMap::new(),
            })
        });
    found.collect()
}

/// The keys and users that verbs compare.
fn add_content_needs(prepared: &PreparedRequest<'_>, all: &mut Needs) {
    for query in read_calls(prepared, &[Verb::RestoreKeys, Verb::DeleteKeys], |call| {
        verbs::keys::query(call).ok()
    }) {
        if let Some(path) = &query.snapshot {
            all.snapshots.entry(path.as_str().into()).or_default();
        }
        all.keys.insert(query);
    }
    if [Verb::EtcdRole, Verb::EtcdUser, Verb::Auth]
        .into_iter()
        .any(|verb| walk::uses(&prepared.runbook, verb))
    {
        all.auth = Some(read_calls(prepared, &[Verb::EtcdUser], verbs::auth::login));
    }
}

/// The upgrades of the hosts that `unpatched` chooses from.
fn add_upgrade_needs(prepared: &PreparedRequest<'_>, scope: &EvalScope<'_>, all: &mut Needs) {
    let is_fresh = all.hosts.values().any(|request| request.fresh_packages);
    let runbooks = [prepared.request.checked, &prepared.runbook].into_iter();
    let targets = runbooks.flat_map(|runbook| walk::arguments_of(runbook, Function::Unpatched));
    let hosts = targets.flat_map(|hosts| eval_hosts(scope, hosts).unwrap_or_default());
    for host in hosts.filter(|host| prepared.is_allowed(host)) {
        let request = all.hosts.entry(host).or_default();
        (request.upgrades, request.fresh_packages) = (true, is_fresh);
    }
}

/// Hosts that may have an API server.
fn possible_api_servers(prepared: &PreparedRequest<'_>) -> Vec<HostName> {
    let targets = prepared.request.checked.targets().iter();
    let found = targets.filter(|target| calls_function(&target.hosts.value, API_SERVERS));
    let values = found.filter_map(|target| prepared.values.get(&target.name.value));
    let hosts = values.filter_map(|value| match value {
        Value::Hosts(hosts) => Some(hosts.clone()),
        _ => None,
    });
    let mut hosts: Vec<_> = hosts.flatten().collect();
    // A backup with secrets includes their encryption configuration.
    if prepared.request.files.saves_secrets() && walk::uses(&prepared.runbook, Verb::SaveSnapshot) {
        hosts.extend(control_plane(prepared));
    }
    hosts
}

/// The members' hosts, and the hosts in the usual groups for API servers.
fn control_plane(prepared: &PreparedRequest<'_>) -> Vec<HostName> {
    let inventory = prepared.request.inventory;
    let groups = ["apiserver"].into_iter().chain(CONTROL_PLANE_GROUPS);
    let of_groups = groups.flat_map(|name| inventory.hosts_of(name).unwrap_or_default());
    let members = prepared.members.iter().map(|member| member.host.clone());
    of_groups.chain(members).collect()
}

fn calls_function(expr: &Expr, function: &str) -> bool {
    match expr {
        Expr::Call(name, _) => name.value == function,
        Expr::Binary(_, left, right) => {
            calls_function(&left.value, function) || calls_function(&right.value, function)
        }
        _ => false,
    }
}

fn step_needs(
    prepared: &PreparedRequest<'_>,
    step: &Step,
    host: &HostName,
    view: Option<&View>,
) -> PlanResult<Needs> {
    let values = prepared.values_on(&prepared.values, host);
    let scope = EvalScope {
        values: &values,
        host: Some(host),
        view,
        member: prepared.member(host),
        ..scope_before_probe(prepared, &prepared.cluster)
    };
    let mut all = ProbeRequest {
        programs: host_values::programs(&scope, step),
        ..ProbeRequest::default()
    };
    // These verbs can't be planned without facts, not even in an `undo`.
    let undo = step
        .calls
        .iter()
        .flat_map(|call| call.undo.iter().flatten());
    let undo = undo.filter(|call| {
        matches!(
            call.verb,
            Verb::Package | Verb::Sysctl | Verb::Line | Verb::Setting
        )
    });
    let mut needs = Needs::default();
    for call in step.calls.iter().chain(undo) {
        let request = eval_arguments(&scope, call).and_then(|arguments| {
            let on_host = verbs::VerbCall {
                run: prepared.run_context(),
                host,
                member: prepared.member_for(call, host),
                arguments: &arguments,
                locals: &template::locals(&scope, call)?,
            };
            if call.verb == Verb::PutKey {
                needs.keys.insert(verbs::put_key::query(&on_host)?);
            }
            (verbs::definition(call.verb).needs)(&on_host)
        });
        match request {
            Ok(request) => all.merge(&request),
            // A value may still be missing. If it isn't that, planning the step reports the error.
            Err(_) if host_values::are_used_by(step) => {}
            Err(problem) => return Err(problem.at(call.span)),
        }
    }
    needs.hosts.insert(host.clone(), all);
    Ok(needs)
}

/// The argument if it is a keyword of the verb, even if a parameter has the same name.
fn keyword(verb: Verb, name: &str, node: &Node<Expr>) -> Option<Value> {
    let argument = verb.entry().arguments.iter().find(|a| a.name == name)?;
    match (argument.ty, &node.value) {
        (ArgumentType::Word(_) | ArgumentType::WordOrText, Expr::Name(word)) => {
            Some(Value::Text(word.clone()))
        }
        _ => None,
    }
}

/// Evaluates a call's arguments on a host. For the program of `shell`, see [`crate::program::script`].
pub(crate) fn eval_arguments(
    scope: &EvalScope<'_>,
    call: &runbook_dsl::checked::Call,
) -> PlanResult<BTreeMap<&'static str, Value>> {
    let mut out = BTreeMap::new();
    for (name, node) in &call.arguments {
        if matches!(*name, "script" | "check") {
            continue;
        }
        let value = match keyword(call.verb, name, node) {
            Some(keyword) => keyword,
            None => eval(scope, node)?,
        };
        out.insert(*name, value);
    }
    Ok(out)
}

pub(crate) fn member_group<'a>(request: &Request<'a>) -> &'a str {
    let named = walk::member_group(request.checked).unwrap_or("etcd");
    request.inventory.resolve_group(named)
}
