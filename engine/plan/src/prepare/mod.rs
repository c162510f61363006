//! The first half of planning, before any host is contacted: resolves parameters, targets and
//! members, and lists what must be observed.

mod condition_needs;
mod fetched_snapshots;
mod members;
mod needs;
mod overrides;

use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::catalogue::{ArgumentType, Verb};
use runbook_dsl::checked::{CheckedRunbook, Item, OnUnreachable, Step};
use runbook_dsl::expr::{Expr, Op};
use runbook_dsl::span::Node;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::view::{Needs, View};

use self::condition_needs::condition_needs;
use self::members::{apply_limit, resolve_locks, resolve_members, whole_cluster};
use self::needs::{collect_needs, read_keys, step_needs};
pub(crate) use self::overrides::accepts_override;
use self::overrides::check_overrides;
pub use self::overrides::override_names;
use crate::error::{PlanError, PlanErrorKind, PlanResult, SpannedError};
use crate::eval::{EvalScope, eval, eval_hosts};
use crate::guards::REPLACE_FILES_OVERRIDE;
use crate::limits::with_numbers;
use crate::parameters::{self, Parameters};
use crate::request::Request;
use crate::targets::{self};
use crate::value::Value;
use crate::verbs::{self, RunContext};
use crate::{guards, host_values, loops, walk};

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
    /// See [`walk::reads_cluster`].
    reads_cluster: bool,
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
        let mut uses = self.host_value_uses();
        // The control node has no facts, so it's only asked for the values of shell commands.
        uses.retain(|(step, host)| !host.is_here() || host_values::are_used_by(step));
        // Errors are reported when the step is planned.
        let of_step = |(step, host)| step_needs(self, step, &host, Some(view), None).ok();
        needs.merge_all(uses.into_iter().filter_map(of_step));
        needs.keys.extend(read_keys(self, &self.needs, Some(view)));
        needs.merge(Needs {
            // The run may only be about to save them.
            snapshots: BTreeMap::new(),
            ..condition_needs(self, Some(view))
        });
        if self.runbook.restores_data() || walk::uses(&self.runbook, Verb::RestoreSecrets) {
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
        if walk::uses(&self.runbook, Verb::Install) {
            needs.merge(verbs::copied_binaries::needs_after(view));
        }
        if walk::uses(&self.runbook, Verb::Setting) {
            needs.merge(verbs::api_setting::needs_after(view));
        }
        needs.merge(verbs::starting_version::needs_after(self.run_context(), view));
        needs
    }

    /// Whether a value in the step may be unknown until the hosts and members are observed.
    fn uses_observed_values(&self, step: &Step) -> bool {
        self.reads_cluster || host_values::are_used_by(step)
    }

    /// The steps that use values from hosts, with each host that they may work on.
    pub(crate) fn host_value_uses(&self) -> Vec<(&Step, HostName)> {
        let scope = scope_before_probe(self, &self.cluster);
        let steps = walk::all_steps(&self.runbook).into_iter();
        let uses = steps.filter(|step| self.uses_observed_values(step)).flat_map(|step| {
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
            // Errors are reported when the step is planned.
            let policy = with_numbers(&scope, step).map(|step| step.on_unreachable);
            let Ok(OnUnreachable::Wait(limit_ms)) = policy else {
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
        self.needs.hosts.keys().filter(|host| !host.is_here())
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
            accepts_no_bump: (self.request.overrides)
                .contains_key(runbook_model::guard::WITHOUT_BUMP),
            accepts_other_cluster: self.request.overrides.contains_key(guards::OTHER_CLUSTER),
        }
    }

    /// Files on this machine that steps upload, as far as their paths are known before hosts are
    /// probed. Snapshots aren't included.
    pub fn upload_sources(&self) -> BTreeSet<String> {
        let scope = scope_before_probe(self, &self.cluster);
        let calls = walk::steps(self.runbook.body()).into_iter().flat_map(|step| &step.calls);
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
        let mut others = self.installations.iter().filter(|_| call.verb == Verb::Install);
        self.member(host).or_else(|| others.find(|other| other.host == *host))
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
        // A parameter without a value, which an earlier error reports, is taken for a host's name.
        if let PlanErrorKind::UnknownHost { name, .. } = error.kind()
            && !errors.is_empty()
            && (request.checked.parameters().iter()).any(|p| p.name.value == *name)
        {
            continue;
        }
        // Each guard that omits its members would report their group again.
        let is_of_group = matches!(error.kind(), PlanErrorKind::UnknownGroup { .. });
        let is_same =
            |e: &PlanError| e.kind() == error.kind() && (is_of_group || e.span() == error.span());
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
    if request.checked.passes_loop_values() {
        let known = EvalScope::new(request, group, &tentative);
        if let Ok((unrolled, _)) = loops::unroll(request.checked, &known, |_| true) {
            targets::add_iterations(&unrolled, &scope, &mut tentative, &mut ignored);
        }
    }
    let mut with_hooks = target_hosts(request, &tentative);
    let of_conditions = condition_hosts(request, &EvalScope::new(request, group, &tentative));
    tentative.retain(|name, _| !request.checked.is_of_hook(name));
    let mut hosts = target_hosts(request, &tentative);
    for known in [&mut hosts, &mut with_hooks] {
        *known =
            in_inventory_order(request, &known.iter().chain(&of_conditions).cloned().collect());
    }
    let parameters = parameters::with_inventory(request, known, &hosts, &with_hooks, problems);
    let mut values = parameters.common.clone();
    let scope = EvalScope { parameters: Some(&parameters), ..scope };
    targets::resolve(request.checked, &scope, &mut values, problems);
    if problems.is_empty() {
        let has_one_value = |name: &str| !request.checked.depends_on_loop(name);
        eval_lets(request, has_one_value, &scope, &mut values, problems);
    }
    let mut runbook = request.checked.clone();
    if problems.is_empty() {
        let known = EvalScope::new(request, group, &values);
        match loops::unroll(&runbook, &known, |_| true) {
            Ok((unrolled, unknown)) => {
                runbook = unrolled;
                values.extend(unknown);
                targets::add_iterations(&runbook, &scope, &mut values, problems);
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
        reads_cluster: walk::reads_cluster(request.checked),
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

fn target_hosts(request: &Request<'_>, values: &BTreeMap<String, Value>) -> Vec<HostName> {
    let mut chosen = BTreeSet::new();
    for target in request.checked.targets() {
        if let Some(Value::Hosts(hosts)) = values.get(&target.name.value) {
            chosen.extend(hosts.iter().cloned());
        }
    }
    if chosen.is_empty() {
        chosen = hosts_without_target(request, values);
    }
    in_inventory_order(request, &chosen)
}

/// The hosts that steps and loops name directly, as in `on group(etcd)`.
fn hosts_without_target(
    request: &Request<'_>,
    values: &BTreeMap<String, Value>,
) -> BTreeSet<HostName> {
    let scope = EvalScope::new(request, member_group(request), values);
    let items = Item::flatten(request.checked.body()).into_iter();
    let named = items.filter_map(|item| match item {
        Item::Step(step) => Some(&step.on),
        Item::For { head, .. } if head.is_over_hosts => Some(&head.list),
        _ => None,
    });
    // Errors are reported when the step is planned.
    named.filter_map(|hosts| eval_hosts(&scope, hosts).ok()).flatten().collect()
}

/// The hosts that an `on`, a `where` or the like is about, unless a target has them. Their variables
/// count, too.
fn condition_hosts(request: &Request<'_>, scope: &EvalScope<'_>) -> Vec<HostName> {
    let mut all = Vec::new();
    let mut reads_variable = false;
    for part in walk::parts(request.checked) {
        let Some((_, hosts)) = part.value.as_binding() else {
            continue;
        };
        let is_condition = matches!(part.value, Expr::Binary(Op::On | Op::Where, ..));
        if !is_condition || !matches!(hosts.value, Expr::Name(_)) {
            all.extend(eval_hosts(scope, hosts).unwrap_or_default());
        }
        reads_variable |= matches!(part.value, Expr::Binary(Op::Of, ..));
    }
    // The host before the dot may be a loop's.
    if reads_variable {
        all.extend(hosts_without_target(request, scope.values));
    }
    all
}

fn in_inventory_order(request: &Request<'_>, chosen: &BTreeSet<HostName>) -> Vec<HostName> {
    request.inventory.hosts().iter().filter(|h| chosen.contains(*h)).cloned().collect()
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
        let scope = EvalScope { values: &*values, budget: Some(&budget), ..*scope };
        match eval(&scope, &binding.value) {
            Ok(value) => {
                values.insert(binding.name.value.clone(), value);
            }
            Err(problem) => problems.push(problem),
        }
    }
}

pub(crate) fn scope_before_probe<'p>(
    prepared: &'p PreparedRequest<'_>,
    cluster: &'p str,
) -> EvalScope<'p> {
    EvalScope {
        cluster,
        parameters: Some(&prepared.parameters),
        ..EvalScope::new(&prepared.request, prepared.group, &prepared.values)
    }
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
    let hosts = |group| crate::hosts::in_group(request.inventory, group).unwrap_or_default();
    // A step on one site doesn't make that site the cluster.
    let is_part_of_etcd = || {
        let part = hosts(named);
        let all = hosts("etcd");
        !part.is_empty() && part.iter().all(|host| all.contains(host))
    };
    if named != "etcd" && walk::begins_with_all_members(request.checked) && is_part_of_etcd() {
        return request.inventory.resolve_group("etcd");
    }
    request.inventory.resolve_group(named)
}
