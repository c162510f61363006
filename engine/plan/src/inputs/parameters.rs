//! Resolves parameters. In order of precedence, values come from the command line, the host, its
//! groups, and the default.

mod computed;
mod meanings;
mod member_names;
mod shared_names;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::Parameter;
use runbook_dsl::expr::Expr;
use runbook_inventory::{Disagreement, Problem};
use runbook_model::backup_name::{Wanted, is_url};
use runbook_model::host::HostName;
use runbook_model::keys::LIVE;
use runbook_model::plan;
use runbook_model::reasons::ValueSource;
use runbook_model::snapshot_name::{EarlierRevision, Location, SnapshotName};
use serde_json::Value as Json;

use crate::error::{PlanErrorKind, PlanResult, SpannedError, closest_match, quoted};
use crate::eval::{EvalScope, eval};
use crate::hosts;
pub(crate) use crate::parameter_values::Parameters;
use crate::request::{BackupProblem, Request};
use crate::value::{Value, describe_type, placeholder, read_value};

/// Reads the command line and the defaults. That is enough to resolve targets, whose hosts then set
/// further parameters.
pub(crate) fn without_inventory(
    request: &Request<'_>,
    problems: &mut Vec<SpannedError>,
) -> Parameters {
    check_arguments(request, problems);
    crate::later_parameters::check(request, problems);
    let mut parameters = Parameters::default();
    let group = crate::prepare::member_group(request);
    for parameter in request.checked.parameters() {
        let name = &parameter.name.value;
        let origin = match parameter.variable {
            Some(_) => ValueSource::Default,
            None => ValueSource::Place("its `run` line".to_owned()),
        };
        let unrelated = shared_names::unrelated_variable(request, parameter);
        let argument = if unrelated.is_some() { None } else { request.arguments.get(name) };
        parameters.ignored.extend(unrelated.map(|note| (name.clone(), note)));
        let found = match argument {
            // A saved plan names the backup that `latest` was.
            Some(_) if parameter.variable.is_none() && *parameter.ty.item() != Type::Backup => {
                Err(PlanErrorKind::Verb {
                    why: format!("a `run` line sets `{name}`"),
                    help: format!("omit `-e {name}=...`, or remove `{name}` from that line"),
                }
                .into())
            }
            Some(raw) => parse(request, parameter, raw, None, "-e on the command line")
                .map(|v| Some((v, ValueSource::command_line()))),
            None if parameter.computed.is_some() => Ok(None),
            None => default_value(request, group, parameter).map(|v| v.map(|v| (v, origin))),
        };
        match found {
            Ok(Some((value, from))) => parameters.set_common(name, value, from),
            Ok(None) => {}
            Err(problem) => problems.push(problem.at(parameter.name.span)),
        }
    }
    parameters
}

/// Adds the inventory's values for `hosts`, and reports what is still missing. A hook's parameters may
/// be set for any host of `with_hooks`.
pub(crate) fn with_inventory(
    request: &Request<'_>,
    mut parameters: Parameters,
    hosts: &[HostName],
    with_hooks: &[HostName],
    problems: &mut Vec<SpannedError>,
) -> Parameters {
    let mut disagreements = BTreeMap::new();
    for parameter in request.checked.parameters() {
        let name = &parameter.name.value;
        let is_fixed = request.arguments.contains_key(name) || parameter.computed.is_some();
        if is_fixed || parameter.ty.ignores_inventory() || parameters.ignored.contains_key(name) {
            continue;
        }
        let is_of_hook = request.checked.is_of_hook(name);
        let hosts = if is_of_hook { with_hooks } else { hosts };
        if let Some(problem) = meanings::refusal(request, parameter, hosts) {
            problems.push(problem);
            continue;
        }
        match from_inventory(request, parameter, hosts, &mut disagreements) {
            Ok(found) if found.is_empty() => {
                // An invalid default was already reported.
                if parameter.default.is_none() && !parameters.common.contains_key(name) {
                    // The value may be in a file of variables that can't be read.
                    if let Err(errors) = request.inventory.check_files(hosts) {
                        problems.extend(hosts::to_problems(errors));
                        break;
                    }
                    let vault = hosts.iter().find_map(|h| request.inventory.closed_vault(h));
                    problems.push(missing_parameter(parameter, vault).at(parameter.name.span));
                }
            }
            Ok(found) if is_of_hook && found.iter().all(|f| f.value == found[0].value) => {
                let hosts: Vec<_> = found.iter().map(|f| f.host.clone()).collect();
                parameters.set_for_hosts(name, found, &hosts);
            }
            Ok(found) => parameters.set_for_hosts(name, found, hosts),
            Err(problem) => problems.push(problem.at(parameter.name.span)),
        }
    }
    if problems.is_empty() {
        problems.extend(computed::add(request, &mut parameters).err());
    }
    member_names::replace(request, &mut parameters);
    for parameter in request.checked.parameters() {
        if let Type::RevisionOf(backup) = parameter.ty.item() {
            let applied = parameters.apply_revision(request, &parameter.name.value, backup);
            problems.extend(applied.err().map(|problem| problem.at(parameter.name.span)));
        }
    }
    let declared = request.checked.parameters().iter().enumerate();
    let order: BTreeMap<_, _> = declared.rev().map(|(at, p)| (&p.name.value, at)).collect();
    let listed = &mut parameters.listed;
    listed.sort_by_cached_key(|p| order.get(&p.name).copied());
    parameters
}

impl Parameters {
    /// Makes a backup's parameter name it at a revision, if that is set. The plan still lists the
    /// backup itself, which the revision chooses unless it was named.
    fn apply_revision(
        &mut self,
        request: &Request<'_>,
        name: &str,
        backup: &str,
    ) -> PlanResult<()> {
        let Some(&Value::Int(revision)) = self.common.get(name) else {
            return Ok(());
        };
        for values in self.by_host.values_mut().chain([&mut self.common]) {
            let Some(Value::Text(snapshot)) = values.get_mut(backup) else {
                continue;
            };
            let other = request.files.backup_with_revision(snapshot, revision);
            if let Some(other) = other.map_err(|problem| backup_error(name, problem))? {
                for listed in self.listed.iter_mut().filter(|p| p.name == backup) {
                    listed.value = listed.value.replace(snapshot.as_str(), &other);
                    listed.from =
                        ValueSource::Place(format!("the backup with revision {revision}"));
                }
                *snapshot = other;
            }
            *snapshot = EarlierRevision { snapshot, revision }.to_string();
        }
        Ok(())
    }

    fn set_common(&mut self, name: &str, value: Value, from: ValueSource) {
        self.listed.push(plan::Parameter {
            name: name.to_owned(),
            value: value_text(&value),
            from,
        });
        self.common.insert(name.to_owned(), value);
    }

    /// Sets the inventory's values. If they differ from host to host, the parameter has no value
    /// outside a host's context.
    fn set_for_hosts(&mut self, name: &str, found: Vec<HostValue>, hosts: &[HostName]) {
        self.listed.retain(|p| p.name != name);
        let default = self.common.get(name).cloned();
        let covers_all_hosts = found.len() == hosts.len() || default.is_none();
        if let Some(first) = found.first()
            && covers_all_hosts
            && found.iter().all(|other| other.value == first.value)
        {
            self.set_common(name, first.value.clone(), ValueSource::Place(first.from.clone()));
            let unset = hosts.iter().filter(|host| found.iter().all(|f| f.host != **host));
            self.unset_on.insert(name.to_owned(), unset.cloned().collect());
            return;
        }
        let texts: BTreeSet<String> = found
            .iter()
            .map(|f| format!("{} on {} ({})", value_text(&f.value), f.host, f.from))
            .collect();
        for host in hosts {
            let own = found.iter().find(|f| f.host == *host);
            if let Some(value) = own.map(|f| &f.value).or(default.as_ref()) {
                self.by_host
                    .entry(host.clone())
                    .or_default()
                    .insert(name.to_owned(), value.clone());
            }
        }
        self.listed.push(plan::Parameter {
            name: name.to_owned(),
            value: texts.into_iter().collect::<Vec<_>>().join(", "),
            from: ValueSource::Place("inventory".to_owned()),
        });
        let why = format!("`{name}` differs from host to host");
        self.common.insert(name.to_owned(), Value::Unknown(why));
    }
}

/// A parameter's value on one host.
struct HostValue {
    host: HostName,
    value: Value,
    /// Where it is set.
    from: String,
}

fn value_text(value: &Value) -> String {
    value.text().unwrap_or_else(|| value.to_string())
}

fn check_arguments(request: &Request<'_>, problems: &mut Vec<SpannedError>) {
    let parameters = request.checked.settable_parameters();
    let known = || parameters.iter().map(|p| p.name.value.as_str());
    let names: BTreeSet<_> = known().collect();
    for name in request.arguments.keys() {
        if !names.contains(name.as_str()) {
            problems.push(
                PlanErrorKind::UnknownArgument {
                    name: name.clone(),
                    runbook: request.checked.name().to_owned(),
                    suggestion: closest_match(name, known()),
                    known: known().map(str::to_owned).collect(),
                }
                .into(),
            );
        }
    }
}

/// Parses a value by the parameter's type. Relative paths start from `dir`, or from the working
/// directory.
fn parse(
    request: &Request<'_>,
    parameter: &Parameter,
    raw: &Json,
    dir: Option<&Path>,
    from: &str,
) -> PlanResult<Value> {
    let name = &parameter.name.value;
    let value =
        read_value(name, raw, &parameter.ty).ok_or_else(|| bad_value(parameter, raw, from))?;
    check_hosts(request, parameter, &parameter.ty, &value)?;
    find_file(request, parameter, &parameter.ty, value, dir)
}

/// Makes paths on this machine absolute: a run may be resumed from another directory. Backups
/// become the paths of their files.
fn find_file(
    request: &Request<'_>,
    parameter: &Parameter,
    ty: &Type,
    value: Value,
    dir: Option<&Path>,
) -> PlanResult<Value> {
    Ok(match (ty, value) {
        // For other runbooks, it's a file like any other.
        (Type::Backup, Value::Text(word))
            if word == LIVE && crate::walk::restores_keys(request.checked) =>
        {
            Value::Text(word)
        }
        (Type::Backup, Value::Text(text)) => {
            let exists = |path: &str| {
                request.files.exists(&dir.unwrap_or(Path::new("")).join(path).to_string_lossy())
            };
            match SnapshotName::from_typed(&text, exists).location() {
                Location::Store(wanted) => Value::Text(find_backup(request, parameter, wanted)?),
                Location::Host(_) | Location::Bucket => Value::Text(text),
                Location::InvalidTime | Location::Pending | Location::Local => {
                    find_file(request, parameter, &Type::Path, Value::Text(text), dir)?
                }
            }
        }
        (Type::Path, Value::Text(path)) => {
            let path = request.inventory.context().process.expand_home(&path);
            let dir = dir.filter(|_| !is_url(Path::new(&path)));
            let joined =
                dir.map_or_else(|| path.clone(), |dir| dir.join(&path).display().to_string());
            Value::Text(request.files.absolute(&joined))
        }
        (Type::Optional(of), value) => find_file(request, parameter, of, value, dir)?,
        (Type::List(of), Value::List(items)) => {
            let items = items.iter().cloned();
            let found = items.map(|item| find_file(request, parameter, of, item, dir));
            Value::List(found.collect::<PlanResult<_>>()?)
        }
        (_, value) => value,
    })
}

fn find_backup(
    request: &Request<'_>,
    parameter: &Parameter,
    wanted: &Wanted,
) -> PlanResult<String> {
    let wanted = match wanted {
        Wanted::Latest if crate::walk::restores_keys(request.checked) => &Wanted::KeySource,
        other => other,
    };
    let name = Expr::Name(parameter.name.value.clone());
    let found = if *wanted == Wanted::New && crate::walk::recovers_through(request.checked, &name) {
        request.files.held_backup(request.run)
    } else {
        request.files.backup(wanted, request.run)
    };
    found.map_err(|problem| backup_error(&parameter.name.value, problem))
}

fn backup_error(parameter: &str, BackupProblem { why, help }: BackupProblem) -> SpannedError {
    let name = parameter.to_owned();
    PlanErrorKind::Backup { name, why, help }.into()
}

pub(crate) fn bad_value(parameter: &Parameter, raw: &Json, from: &str) -> PlanErrorKind {
    let text = match raw {
        Json::String(text) => quoted(text),
        other => quoted(&other.to_string()),
    };
    PlanErrorKind::BadValue {
        name: parameter.name.value.clone(),
        value: if is_secret(&parameter.ty) { "a secret".to_owned() } else { text },
        expected: describe_type(&parameter.ty),
        from: from.to_owned(),
    }
}

fn is_secret(ty: &Type) -> bool {
    *ty.item() == Type::Secret
}

/// A host parameter must name a host, and one of its group if the type has one.
fn check_hosts(
    request: &Request<'_>,
    parameter: &Parameter,
    ty: &Type,
    value: &Value,
) -> PlanResult<()> {
    match (ty, value) {
        _ if parameter.takes_members => Ok(()),
        (Type::Host, Value::Text(name)) => hosts::find(request.inventory, name).map(|_| ()),
        (Type::HostOf(group), Value::Text(name)) => {
            hosts::check_in_group(request.inventory, &parameter.name.value, group, name)
        }
        (Type::List(of), Value::List(items)) => {
            items.iter().try_for_each(|item| check_hosts(request, parameter, of, item))
        }
        (Type::Optional(of), value) => check_hosts(request, parameter, of, value),
        _ => Ok(()),
    }
}

fn default_value(
    request: &Request<'_>,
    group: &str,
    parameter: &Parameter,
) -> PlanResult<Option<Value>> {
    let Some(node) = &parameter.default else {
        let unset = matches!(parameter.ty, Type::Optional(_)).then_some(Value::Unset);
        return Ok(unset);
    };
    // A default is a constant. A word in it, such as `new`, never means another parameter.
    let nothing = BTreeMap::new();
    let scope = EvalScope { lets: &[], ..EvalScope::new(request, group, &nothing) };
    let value = eval(&scope, node)?;
    find_file(request, parameter, &parameter.ty, value, None).map(Some)
}

/// The values that hosts or their groups set. `disagreements` keeps those of each host, because finding
/// them goes through all of its variables.
fn from_inventory(
    request: &Request<'_>,
    parameter: &Parameter,
    hosts: &[HostName],
    disagreements: &mut BTreeMap<HostName, Vec<Disagreement>>,
) -> PlanResult<Vec<HostValue>> {
    let mut found = Vec::new();
    let Some(name) = &parameter.variable else {
        return Ok(found);
    };
    let of_inventory = |problem| PlanErrorKind::Inventory(Box::new(problem));
    for (host, var) in request.inventory.values(hosts, name).map_err(of_inventory)? {
        if let Some(kind) = var.refusal_to_show(name).filter(|_| !is_secret(&parameter.ty)) {
            return Err(of_inventory(Problem::new(kind, var.origin.location)).into());
        }
        let of_host = disagreements.entry(host.clone());
        let of_host = of_host.or_insert_with(|| request.inventory.disagreements(host));
        if let Some(clash) = of_host.iter().find(|d| d.name == *name) {
            return Err(PlanErrorKind::GroupsDisagree {
                name: name.clone(),
                host: host.to_string(),
                first: clash.winner.to_string(),
                second: clash.other.to_string(),
            }
            .into());
        }
        let from = var.origin.to_string();
        // A path after `-e` starts from the working directory, whichever parameter it reaches.
        let is_argument = request.arguments.contains_key(name);
        let dir = request.inventory.dir_of(host).filter(|_| !is_argument);
        let value = parse(request, parameter, var.written(), dir, &from)?;
        found.push(HostValue { host: host.clone(), value, from });
    }
    Ok(found)
}

pub(crate) fn missing_parameter(parameter: &Parameter, vault: Option<String>) -> SpannedError {
    let name = &parameter.name.value;
    SpannedError::from(PlanErrorKind::MissingParameter {
        name: name.clone(),
        doc: parameter.doc.clone(),
        example: format!("-e {name}={}", placeholder(&parameter.ty)),
        vault,
    })
}
