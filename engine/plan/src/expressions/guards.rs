//! Turns the guards of a runbook into those of the plan, with their verdicts.

use std::collections::BTreeMap;

use runbook_dsl::catalogue::{ArgumentType, GuardName, SimpleType};
use runbook_dsl::checked::{GuardUse, Target};
use runbook_dsl::condition::{BuiltInGuard, HOST, MEMBERS};
use runbook_dsl::expr::Expr;
use runbook_dsl::span::Node;
use runbook_model::condition::Term;
use runbook_model::guard::{Guard, PlannedVerdict, Verdict, evaluate, needs};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::PlannedGuard;
use runbook_model::program::Program;
use runbook_model::sizing::SizeClass;
use runbook_model::view::{Needs, View};

use crate::conditions::{TermBuilder, named_text};
use crate::error::{PlanErrorKind, PlanResult, to_place};
use crate::eval::{EvalScope, eval, to_hosts};
use crate::limits::limit_ms;
use crate::program::program;
use crate::request::Request;
use crate::tree;
use crate::value::Value;

/// A built-in guard whose arguments were evaluated. `text` is as in the runbook, with their values.
pub(crate) enum Resolved {
    Known {
        guard: Guard,
        text: String,
    },
    /// No view can change this verdict. Without the value of an argument, it is unknown.
    Decided {
        verdict: Verdict,
        text: String,
    },
}

/// The built-in guard that is all there is to a line, and whether it is negated. A plan stores it
/// without a condition around it, which every version of the format can express.
pub(crate) fn lone_built_in(used: &GuardUse) -> Option<(&BuiltInGuard, bool)> {
    // `chosen` checks nothing. It's a condition whose values are fixed.
    if used.is_per_host || used.condition.value.is_fixed() {
        return None;
    }
    used.as_built_in()
}

/// Returns the guard, its text, and whether it is negated. `batch` is the set of hosts that the step works on
/// at once.
fn resolve(
    scope: &EvalScope<'_>,
    used: &GuardUse,
    batch: &[HostName],
) -> PlanResult<(Guard, String, bool)> {
    if let Some((written, is_negated)) = lone_built_in(used) {
        let resolved = resolve_built_in(scope, written, batch);
        return Ok(match resolved.map_err(|problem| problem.at(used.span))? {
            Resolved::Known { guard, text } => (guard, text, is_negated),
            Resolved::Decided { verdict, text } => {
                let condition = Term::Decided { text: text.clone(), verdict };
                (Guard::Condition { condition }, text, is_negated)
            }
        });
    }

    let scope = EvalScope {
        // A hook's condition means the same in every step.
        step_hosts: scope.step_hosts.filter(|_| !used.is_of_hook),
        ..*scope
    };
    let builder = TermBuilder::new(batch, used.otherwise.is_some());
    let condition = builder.condition(&scope, &used.condition)?;
    let text = match &used.condition.value {
        Expr::Named(guard) => named_text(&scope, guard),
        _ => {
            let written = scope.source_text(used.span);
            written.lines().map(str::trim).collect::<Vec<_>>().join(" ")
        }
    };
    Ok((Guard::Condition { condition }, text, false))
}

pub(crate) fn resolve_built_in(
    scope: &EvalScope<'_>,
    written: &BuiltInGuard,
    batch: &[HostName],
) -> PlanResult<Resolved> {
    let (arguments, text) = GuardArguments::evaluate(scope, written)?;
    if written.name == GuardName::Changed {
        let title = written.arguments.get("step");
        let changes = title.and_then(|title| scope.changed_steps?.get(&title.span));
        let verdict = changed_verdict(changes.copied());
        return Ok(Resolved::Decided { verdict, text });
    }
    if let Some(why) = arguments.values.values().find_map(why_unknown) {
        let verdict = Verdict::unknown(why);
        return Ok(Resolved::Decided { verdict, text });
    }
    let guard = arguments.guard(written.name, batch)?;
    Ok(Resolved::Known { guard, text })
}

/// What to observe for a guard. Its arguments may depend on that observation, so the unknown ones
/// get placeholders. Such a guard must never be judged, which is why it doesn't leave this function.
pub(crate) fn needs_of_built_in(
    scope: &EvalScope<'_>,
    written: &BuiltInGuard,
    specs: &BTreeMap<HostName, MemberSpec>,
) -> PlanResult<Needs> {
    let (mut arguments, _) = GuardArguments::evaluate(scope, written)?;
    for argument in written.name.entry().arguments {
        let Some(value @ Value::Unknown(_)) = arguments.values.get_mut(argument.name) else {
            continue;
        };
        match argument.ty {
            ArgumentType::Value([SimpleType::Bytes | SimpleType::Int]) => *value = Value::Int(0),
            ArgumentType::Value([SimpleType::Duration]) => *value = Value::Duration(0),
            _ if argument.name == "size" => *value = Value::Text(SizeClass::ALL[0].as_str().into()),
            // Unknown text counts as none, and unknown hosts are an error.
            _ => {}
        }
    }
    Ok(needs(&arguments.guard(written.name, &[])?, specs))
}

/// Why a value, or an item in it, is unknown.
fn why_unknown(value: &Value) -> Option<&str> {
    match value {
        Value::Unknown(why) => Some(why),
        Value::List(items) => items.iter().find_map(why_unknown),
        _ => None,
    }
}

fn changed_verdict(changes: Option<bool>) -> Verdict {
    match changes {
        Some(true) => Verdict::Holds { observed: "that step may change something".to_owned() },
        Some(false) => {
            Verdict::Violated { observed: "that step changes nothing".to_owned(), help: None }
        }
        None => Verdict::unknown("the earlier steps aren't planned yet"),
    }
}

/// Omitted members get the name that the runbook has for them, as if the author had written it.
fn hosts_text(scope: &EvalScope<'_>, hosts: &Node<Expr>) -> String {
    if hosts.value.calls(HOST) {
        return scope.host.map(ToString::to_string).unwrap_or_default();
    }
    if !hosts.value.calls(MEMBERS) {
        return scope.source_text(hosts.span);
    }
    let is_whole_group = |target: &&Target| {
        let group = tree::group_name(&target.hosts.value);
        group.is_some_and(|group| scope.inventory.resolve_group(group) == scope.member_group)
    };
    let named = scope.targets.iter().filter(is_whole_group);
    match named.min_by_key(|target| target.name.span.source != hosts.span.source) {
        Some(target) => scope.source_text(target.name.span),
        None => format!("group({})", scope.member_group),
    }
}

pub(crate) fn value_text(value: &Value) -> String {
    match value {
        Value::Text(text) => format!("{text:?}"),
        Value::Unknown(_) => "unknown".to_owned(),
        Value::List(items) => {
            let items: Vec<_> = items.iter().map(value_text).collect();
            format!("[{}]", items.join(", "))
        }
        other => other.to_string(),
    }
}

struct GuardArguments<'a> {
    scope: &'a EvalScope<'a>,
    values: BTreeMap<&'static str, Value>,
    programs: BTreeMap<HostName, Program>,
}

impl<'a> GuardArguments<'a> {
    /// Also returns the guard's text.
    fn evaluate(scope: &'a EvalScope<'a>, written: &BuiltInGuard) -> PlanResult<(Self, String)> {
        let mut arguments = Self { scope, values: BTreeMap::new(), programs: BTreeMap::new() };
        let mut texts = Vec::new();
        for argument in written.name.entry().arguments {
            let Some(node) = written.arguments.get(argument.name) else {
                continue;
            };
            if argument.name == "program" {
                texts.push(arguments.set_programs(node)?);
                continue;
            }
            let value = eval(scope, node)?;
            if argument.ty == ArgumentType::Target {
                texts.push(hosts_text(scope, node));
            } else if value != Value::Unset {
                texts.push(value_text(&value));
            }
            arguments.values.insert(argument.name, value);
        }
        let text = format!("{}({})", written.name.as_str(), texts.join(", "));
        Ok((arguments, text))
    }

    /// Evaluates the program for each host. Returns its text for the plan.
    fn set_programs(&mut self, node: &Node<Expr>) -> PlanResult<String> {
        for host in self.hosts("hosts")? {
            let program = self.scope.on_host(&host, |scope| program(scope, node))?;
            self.programs.insert(host, program);
        }
        Ok(match eval(self.scope, node) {
            Ok(Value::Unknown(_)) | Err(_) => self.scope.source_text(node.span),
            Ok(same_on_all) => value_text(&same_on_all),
        })
    }

    fn hosts(&self, name: &str) -> PlanResult<Vec<HostName>> {
        match self.values.get(name) {
            Some(value) => to_hosts(self.scope, value.clone()),
            None => Ok(Vec::new()),
        }
    }

    fn text(&self, name: &str) -> Option<String> {
        self.values.get(name).and_then(Value::text)
    }

    fn path(&self) -> String {
        self.text("path").unwrap_or_default()
    }

    fn type_error(&self, name: &str, wanted: &str) -> PlanErrorKind {
        let kind = self.values.get(name).map_or("missing", Value::kind);
        PlanErrorKind::Expression { why: format!("`{name}` must be {wanted}, but this is {kind}") }
    }

    fn bytes(&self, name: &str) -> PlanResult<u64> {
        match self.values.get(name) {
            Some(Value::Bytes(n)) => Ok(*n),
            Some(Value::Int(n)) if *n >= 0 => Ok(n.unsigned_abs()),
            _ => Err(self.type_error(name, "a size").into()),
        }
    }

    fn int(&self, name: &str) -> PlanResult<i64> {
        match self.values.get(name) {
            Some(Value::Int(n)) => Ok(*n),
            _ => Err(self.type_error(name, "a whole number").into()),
        }
    }

    fn seconds(&self, name: &str) -> PlanResult<u64> {
        match self.values.get(name) {
            Some(Value::Duration(ms)) => Ok(ms.div_ceil(1000)),
            _ => Err(self.type_error(name, "a duration").into()),
        }
    }

    fn milliseconds(&self, name: &str) -> PlanResult<u64> {
        match self.values.get(name) {
            Some(Value::Duration(ms)) => Ok(*ms),
            _ => Err(self.type_error(name, "a duration").into()),
        }
    }

    fn size(&self) -> PlanResult<SizeClass> {
        let text = self.text("size").unwrap_or_default();
        SizeClass::parse(&text).ok_or_else(|| {
            PlanErrorKind::Expression {
                why: format!(
                    "`{text}` isn't a size: use one of {}",
                    SizeClass::ALL.map(SizeClass::as_str).join(", ")
                ),
            }
            .into()
        })
    }

    fn texts(&self, name: &str) -> Vec<String> {
        match self.values.get(name) {
            Some(Value::List(items)) => items.iter().filter_map(Value::text).collect(),
            Some(value) => value.text().into_iter().collect(),
            None => Vec::new(),
        }
    }

    // One arm per guard.
    #[allow(clippy::too_many_lines)]
    fn guard(&self, name: GuardName, batch: &[HostName]) -> PlanResult<Guard> {
        let members = self.hosts("members")?;
        Ok(match name {
            GuardName::Reachable => Guard::Reachable { hosts: self.hosts("hosts")? },
            GuardName::ClocksAgree => Guard::ClocksAgree { hosts: self.hosts("hosts")? },
            GuardName::DiskFree => Guard::DiskFree {
                hosts: self.hosts("hosts")?,
                bytes: self.bytes("bytes")?,
                path: self.text("path"),
            },
            GuardName::QuorumSafe => Guard::QuorumSafe {
                members,
                stopping: batch.iter().filter(|host| !host.is_here()).cloned().collect(),
            },
            GuardName::SnapshotVerified => {
                Guard::SnapshotVerified { path: self.path(), sha256: self.text("sha256") }
            }
            GuardName::SnapshotFits => Guard::SnapshotFits { members, path: self.path() },
            GuardName::RestoredFrom => Guard::RestoredFrom { members, path: self.path() },
            GuardName::InstallationMatches => {
                Guard::InstallationMatches { members, installs: Vec::new() }
            }
            GuardName::ToolsPresent => Guard::ToolsPresent { members, tools: self.texts("tools") },
            GuardName::RevisionAtLeast => {
                Guard::RevisionAtLeast { members, revision: self.int("revision")? }
            }
            GuardName::CertsRenewable => Guard::CertsRenewable { members },
            GuardName::Restartable => Guard::Restartable { members },
            GuardName::CertificatesServed => Guard::CertificatesServed { members },
            GuardName::QuorumLost => {
                Guard::QuorumLost { members, ignores_unlisted: self.scope.runbook.restores_data() }
            }
            GuardName::ClusterHealthy => Guard::ClusterHealthy { members },
            GuardName::SameHash => Guard::SameHash { members },
            GuardName::AllStopped => Guard::AllStopped { members },
            GuardName::DataDirEmpty => Guard::DataDirEmpty { members },
            GuardName::PortsFree => Guard::PortsFree { members },
            GuardName::NoAlarm => Guard::NoAlarm { members },
            GuardName::ClusterFormed => Guard::ClusterFormed { members },
            GuardName::ClusterAbsent => Guard::ClusterAbsent { members },
            GuardName::AnyServing => Guard::AnyServing { members },
            GuardName::Chosen => {
                Guard::Chosen { value: self.values.get("value") == Some(&Value::Bool(true)) }
            }
            // The plan decides it, so there is nothing to observe.
            GuardName::Changed => Guard::Chosen { value: true },
            GuardName::AllServing => Guard::AllServing { members },
            GuardName::NoCorruption => Guard::NoCorruption { members },
            GuardName::VersionRuns => {
                Guard::VersionRuns { members, version: self.text("version").unwrap_or_default() }
            }
            GuardName::SameVersion => Guard::SameVersion { members },
            GuardName::NoKnownFaults => Guard::NoKnownFaults { members },
            GuardName::Upgradable => {
                Guard::Upgradable { members, path: self.texts("versions").into() }
            }
            GuardName::Downgradable => {
                Guard::Downgradable { members, versions: self.texts("versions") }
            }
            GuardName::MembersStartable => {
                Guard::MembersStartable { path: self.path(), versions: self.texts("versions") }
            }
            GuardName::DataFits => {
                Guard::DataFits { members, version: self.text("version").unwrap_or_default() }
            }
            GuardName::MembershipSettled => {
                Guard::MembershipSettled { members, joining: self.hosts("leaving")? }
            }
            GuardName::RemovalSafe => {
                Guard::RemovalSafe { members, leaving: self.hosts("leaving")? }
            }
            GuardName::AllUnlisted => Guard::AllUnlisted { joining: self.hosts("joining")? },
            GuardName::DataPresent => Guard::DataPresent { members },
            GuardName::DataReadable => Guard::DataReadable { members },
            GuardName::BelowQuota => Guard::BelowQuota { members },
            GuardName::FurthestAhead => {
                Guard::FurthestAhead { members, chosen: self.hosts("chosen")? }
            }
            GuardName::InventoryMatches => Guard::InventoryMatches { members },
            GuardName::Succeeds => Guard::Succeeds { programs: self.programs.clone() },
            GuardName::Writable => Guard::Writable { members },
            GuardName::LatencyFits => Guard::LatencyFits { members },
            GuardName::PeersReachable => Guard::PeersReachable { members },
            GuardName::EtcdServersMatch => {
                Guard::EtcdServersMatch { apis: self.hosts("apis")?, members }
            }
            GuardName::CertsValid => {
                Guard::CertsValid { members, within_s: self.seconds("within")? }
            }
            GuardName::FitsSize => Guard::FitsSize { members, size: self.size()? },
            GuardName::FsyncWithin => Guard::FsyncWithin {
                members,
                limit_ms: self.milliseconds("within")?,
                run: self.scope.run.to_owned(),
            },
            GuardName::RevisionBumps => Guard::RevisionBumps {
                members,
                watchers: self.hosts("watchers")?,
                bump: self.int("bump")?,
            },
        })
    }
}

/// Whether the plan leaves a guard of a step or an `ensure` unchecked, because it runs something.
pub(crate) fn is_left_to_run(guard: &Guard) -> bool {
    guard.runs_programs() || guard.needs_test_of_run()
}

/// A guard for the plan, with its verdict on `view`.
pub(crate) fn plan_guard(
    request: &Request<'_>,
    scope: &EvalScope<'_>,
    guard_use: &GuardUse,
    batch: &[HostName],
    view: &View,
) -> PlanResult<PlannedGuard> {
    let (guard, text, negated) = resolve(scope, guard_use, batch)?;
    let otherwise = match &guard_use.otherwise {
        Some(node) => eval(scope, node)?.text(),
        None => None,
    };
    let override_name = guard_use.override_name.as_ref().map(|n| n.value.clone());
    let overridden = override_name.as_ref().and_then(|name| request.overrides.get(name).cloned());
    let not = if negated { "not " } else { "" };
    let planned = PlannedGuard {
        guard,
        negated,
        text: format!("{not}{text}"),
        verdict: PlannedVerdict::left_to_run(),
        otherwise,
        override_name,
        overridden,
        warn_only: guard_use.warn_only,
        within_ms: guard_use.within.as_ref().map(|limit| limit_ms(scope, limit)).transpose()?,
        place: to_place(guard_use.span),
    };
    // Values aren't predicted, so they are those that were observed.
    let verdict =
        planned.evaluate_by(scope.observed.unwrap_or(view), &|guard| evaluate(guard, view));
    let verdict = PlannedVerdict::new(&planned.guard, verdict);
    Ok(PlannedGuard { verdict, ..planned })
}

/// An override that every runbook has: replace files that runbook didn't write.
pub(crate) const REPLACE_FILES_OVERRIDE: &str = "replace-files";

/// An override that every runbook has: restore a copied database file, which has no hash.
pub const WITHOUT_HASH_OVERRIDE: &str = "without-hash";

/// Overrides of every runbook that restores data.
pub(crate) const RESTORE_OVERRIDES: [&str; 4] =
    [OTHER_CLUSTER, CORRUPT_SNAPSHOT, WITHOUT_LOGIN, runbook_model::guard::WITHOUT_BUMP];
pub(crate) const OTHER_CLUSTER: &str = "other-cluster";
pub(crate) const CORRUPT_SNAPSHOT: &str = "corrupt-snapshot";
pub(crate) const WITHOUT_LOGIN: &str = "without-login";

/// An override of every runbook that saves a snapshot: save only one of the group's clusters.
pub(crate) const SEVERAL_CLUSTERS_OVERRIDE: &str = "several-clusters";
