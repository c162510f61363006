//! What must be observed on hosts and members before the runbook can be planned.

use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::catalogue::{Function, Observed, Verb};
use runbook_dsl::checked::{Call, GuardUse, Step};
use runbook_dsl::expr::Expr;
use runbook_model::facts::ProbeRequest;
use runbook_model::guard::{API_SERVER, MEMBER_TIMEOUT_MS, member_probe};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::Platform;
use runbook_model::key_coverage::Inclusion;
use runbook_model::key_restore::KeyQuery;
use runbook_model::view::{Needs, View};

use super::condition_needs::condition_needs;
use super::{PreparedRequest, eval_arguments, scope_before_probe};
use crate::backup_purpose::saves_routine_backup;
use crate::budget::LargeTexts;
use crate::error::{PlanResult, SpannedError};
use crate::eval::{EvalScope, eval, eval_hosts};
use crate::select::{API_SERVERS, CONTROL_PLANE_GROUPS};
use crate::value::Value;
use crate::verbs::{self};
use crate::{data_needs, guards, host_values, key_values, program, template, walk};

/// Collects what guards and verbs depend on. Every member is queried, since each plan shows the
/// quorum.
pub(super) fn collect_needs(prepared: &mut PreparedRequest<'_>, problems: &mut Vec<SpannedError>) {
    let mut all = data_needs::of(&prepared.request);
    all.query.timeout_ms = MEMBER_TIMEOUT_MS;
    let specs: BTreeMap<HostName, MemberSpec> =
        prepared.all_members.iter().map(|m| (m.host.clone(), m.clone())).collect();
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
    let lets = prepared.runbook.lets().iter();
    for binding in lets.filter(|l| prepared.runbook.depends_on_loop(&l.name.value)) {
        if let Ok(Value::Snapshot(path)) = eval(&scope, &binding.value) {
            all.snapshots.entry(path.as_str().into()).or_default();
        }
    }
    for used in walk::preconditions(&prepared.runbook) {
        let Some((guard, _)) = guards::lone_built_in(used) else {
            continue;
        };
        match guards::needs_of_built_in(&scope, guard, &specs) {
            Ok(needs) => all.merge(needs),
            Err(problem) => problems.push(problem.at(used.span)),
        }
    }
    all.merge(condition_needs(prepared, None));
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
    all.merge_all(needs_of_steps(prepared, &scope, problems));
    add_content_needs(prepared, &mut all);
    all.keys.extend(read_keys(prepared, &all, None));
    add_upgrade_needs(prepared, &scope, &mut all);
    add_hosts_of_guards(prepared, &scope, &mut all);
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

fn needs_of_steps(
    prepared: &PreparedRequest<'_>,
    scope: &EvalScope<'_>,
    problems: &mut Vec<SpannedError>,
) -> Vec<Needs> {
    let mut all = Vec::new();
    // Texts that are too large for a plan are refused before they are compared with the hosts' files.
    let large_texts = LargeTexts::default();
    for step in walk::all_steps(&prepared.runbook).into_iter().filter(|step| !step.is_here()) {
        let hosts = match eval_hosts(scope, &step.on) {
            Ok(hosts) => hosts,
            Err(problem) => {
                problems.push(problem);
                continue;
            }
        };
        let is_certain = step.when.is_empty() && !scope.awaits_probe(&step.on);
        // Steps don't work on hosts outside `--limit`, so these aren't probed.
        for host in hosts.into_iter().filter(|h| prepared.is_allowed(h)) {
            match step_needs(prepared, step, &host, None, is_certain.then_some(&large_texts)) {
                Ok(of_step) => all.push(of_step),
                Err(problem) => problems.push(problem),
            }
            if large_texts.is_exceeded() {
                return all;
            }
        }
    }
    all
}

/// The run connects to these hosts later.
fn add_hosts_of_guards(prepared: &PreparedRequest<'_>, scope: &EvalScope<'_>, all: &mut Needs) {
    let later = walk::guards(&prepared.runbook).into_iter().flat_map(GuardUse::built_ins);
    let hosts = later.filter_map(|g| eval_hosts(scope, g.arguments.get("hosts")?).ok());
    for host in hosts.flatten() {
        all.hosts.entry(host).or_default();
    }
}

fn is_observed(prepared: &PreparedRequest<'_>, what: Observed) -> bool {
    walk::uses_verb_that(&prepared.runbook, |rules| rules.observes.contains(&what))
}

/// New certificates, URLs and settings have to fit all members, also those that no step works on.
fn member_needs(prepared: &PreparedRequest<'_>, spec: &MemberSpec) -> ProbeRequest {
    let mut request = member_probe(spec);
    if spec.platform().has_own_host() && is_observed(prepared, Observed::MemberCertificates) {
        request.certificates.extend(spec.certificate_files().into_iter().map(|(_, path)| path));
    }
    if spec.platform().has_own_host() && is_observed(prepared, Observed::MemberConfigs) {
        request.merge(&ProbeRequest {
            files: vec![verbs::with_content(spec.config.clone())],
            services: verbs::neighbors::unit_to_probe(spec).into_iter().collect(),
            ..ProbeRequest::default()
        });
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
    let calls = walk::all_steps(&prepared.runbook).into_iter().flat_map(|step| &step.calls);
    let found = calls.filter(|call| wanted.contains(&call.verb)).filter_map(|call| {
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
    for query in read_calls(prepared, &[Verb::RestoreKeys], |call| verbs::keys::query(call).ok()) {
        if let Some(path) = &query.snapshot {
            all.snapshots.entry(path.as_str().into()).or_default();
        }
        all.keys.insert(query);
    }
    if is_observed(prepared, Observed::Users) {
        all.auth = Some(read_calls(prepared, &[Verb::EtcdUser], verbs::auth::login));
    }
}

/// The keys that the function `key` reads, as far as their names are known. A name may contain
/// a host's values, or the value of another key.
pub(super) fn read_keys(
    prepared: &PreparedRequest<'_>,
    needs: &Needs,
    view: Option<&View>,
) -> BTreeSet<KeyQuery> {
    let mut queries = BTreeSet::new();
    for name in walk::arguments_of(&prepared.runbook, Function::Key) {
        for host in needs.hosts.keys() {
            let scope = EvalScope {
                host: Some(host),
                member: prepared.member(host),
                view,
                ..scope_before_probe(prepared, &prepared.cluster)
            };
            // Errors are reported where the value is used.
            if let Ok(Value::Text(name)) = eval(&scope, name) {
                queries.extend(key_values::name(&name).map(KeyQuery::exact));
            }
        }
    }
    queries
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
    // Their flags say where the keys for a backup are, or which keys it lacks.
    let files = prepared.request.files;
    let wants_keys = match files.saved_secrets().secrets_key() {
        Inclusion::IfPresent | Inclusion::Required => {
            walk::uses(&prepared.runbook, Verb::SaveSnapshot)
        }
        Inclusion::Unencrypted | Inclusion::Hidden => saves_routine_backup(&prepared.runbook),
        Inclusion::Declined => false,
    };
    // These verbs can take a member away from its clients.
    let may_cut_off = [Verb::RemoveMember, Verb::UpdateMember, Verb::ServeTls, Verb::Setting]
        .into_iter()
        .any(|verb| walk::uses(&prepared.runbook, verb));
    if (wants_keys || may_cut_off) && Platform::from_members(&prepared.members).has_own_host() {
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

pub(super) fn step_needs(
    prepared: &PreparedRequest<'_>,
    step: &Step,
    host: &HostName,
    view: Option<&View>,
    large_texts: Option<&LargeTexts>,
) -> PlanResult<Needs> {
    let scope = EvalScope {
        large_texts,
        host: Some(host),
        view,
        member: prepared.member(host),
        ..scope_before_probe(prepared, &prepared.cluster)
    };
    let mut all =
        ProbeRequest { programs: host_values::programs(&scope, step), ..ProbeRequest::default() };
    let undo = step.calls.iter().flat_map(|call| call.undo.iter().flatten());
    let undo = undo.filter(|call| call.verb.rules().observes.contains(&Observed::HostForUndo));
    let mut needs = Needs::default();
    let mut requests = Vec::new();
    for call in step.calls.iter().chain(undo) {
        let request = eval_arguments(&scope, call).and_then(|arguments| {
            let on_host = verbs::VerbCall {
                run: prepared.run_context(),
                host,
                member: prepared.member_for(call, host),
                arguments: &arguments,
                locals: &template::locals(&scope, call)?,
            };
            count_texts(&scope, call)?;
            if call.verb == Verb::PutKey {
                needs.keys.insert(verbs::put_key::query(&on_host)?);
            }
            if call.verb == Verb::DeleteKeys {
                needs.keys.insert(verbs::keys::query(&on_host)?);
            }
            (verbs::definition(call.verb).needs)(&on_host)
        });
        match request {
            Ok(request) => requests.push(request),
            // A value may still be missing. If it isn't that, planning the step reports the error.
            Err(_)
                if prepared.uses_observed_values(step)
                    && !large_texts.is_some_and(LargeTexts::is_exceeded) => {}
            Err(problem) => return Err(problem.at(call.span)),
        }
    }
    all.merge_all(&requests);
    needs.hosts.insert(host.clone(), all);
    Ok(needs)
}

/// Counts a call's template and its shell command, which aren't among its evaluated arguments.
fn count_texts(scope: &EvalScope<'_>, call: &Call) -> PlanResult<()> {
    let Some(large) = scope.large_texts else {
        return Ok(());
    };
    if let Some(node) = call.arguments.get("script")
        && let Err(problem) = program::script(scope, node, call, &program::Givers::new())
        && large.is_exceeded()
    {
        return Err(problem);
    }
    large.add(walk::template_text(scope.runbook, call).unwrap_or_default())
}
