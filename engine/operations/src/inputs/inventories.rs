//! Reads inventories, and applies the connection flags of the command line.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::CheckedRunbook;
use runbook_inventory::{
    Arguments, Defaults, Errors, HookFile, Inventory, InventorySpec, Overrides, Parameters,
    Problem, ProblemKind, StdFiles, load_in,
};
use runbook_model::advice::command::ADOPT;
use runbook_model::host::{Connection, HostName, Transport};
use runbook_model::step_role::WITHOUT_HOOKS;
use runbook_plan::Files as _;
use runbook_report::text::escape;

use super::cluster_name::own_name;
use super::local_files::LocalFiles;
use super::places::Places;
use super::request::{ConnectionOptions, DEFAULT_INVENTORY, InventoryRequest, RunbookRequest};
use super::{ansible, secret_variables};
use crate::context::threads::lock;
use crate::context::{Context, Failure, exit};

impl InventoryRequest {
    /// The inventories to read: those that were given, or else our default one if it exists, or else
    /// Ansible's.
    pub fn sources(&self, context: &Context) -> Vec<String> {
        if !self.inventory.is_empty() {
            return self.inventory.iter().map(|name| ansible::expand_home(name)).collect();
        }
        // One that this user can't see is reported when it's read.
        if std::fs::exists(DEFAULT_INVENTORY).unwrap_or(true) {
            return vec![DEFAULT_INVENTORY.to_owned()];
        }
        // So is an invalid `ansible.cfg`.
        ansible::read_settings(&self.variables, context)
            .map(|settings| ansible::default_inventories(&settings))
            .unwrap_or_default()
    }
}

pub fn read(request: &InventoryRequest, context: &Context) -> Result<Inventory, Failure> {
    let unknown = request.variables.has_parameters.then(Parameters::new);
    Ok(read_with(request, unknown.as_ref(), context)?.0)
}

/// Also returns what `-e` has set. `parameters` are those of the runbook, if there is one.
pub fn read_with(
    request: &InventoryRequest,
    parameters: Option<&Parameters>,
    context: &Context,
) -> Result<(Inventory, Arguments), Failure> {
    refuse_repeated(&request.variables.typed, parameters)?;
    let mut inventory = load_once(request, context)?;
    inventory.inherit_secrets(request.variables.inherited_secrets.iter().cloned());
    let arguments =
        inventory.add_extra_vars(&request.variables.extra, parameters, &StdFiles::default());
    let arguments = arguments.map_err(failure)?;
    secret_variables::remember(&inventory, &arguments, context);
    if let Some(parameters) = parameters {
        secret_variables::remember_parameters(parameters, context);
    }
    Ok((inventory, arguments))
}

/// Whoever repeats `-e NAME=...` for a parameter or a list probably wants both values, and would lose the
/// first. For any other variable, and for files, the last value counts, as in Ansible.
fn refuse_repeated(typed: &[String], parameters: Option<&Parameters>) -> Result<(), Failure> {
    const LISTS: [&str; 4] = ["backup_recipients", "etcd_cert_names", "etcd_extra", "etcd_hooks"];
    let mut seen = BTreeMap::new();
    for (name, value) in typed.iter().flat_map(|text| runbook_inventory::inline_pairs(text)) {
        let counts =
            LISTS.contains(&name.as_str()) || parameters.is_some_and(|all| all.contains_key(&name));
        if counts && seen.insert(name.clone(), value.clone()).is_some_and(|first| first != value) {
            let name = escape(&name);
            return Err(Failure::input(
                format!("`-e` sets `{name}` twice, and the first value would be lost"),
                format!(
                    "pass it once. If it is a list, separate its values with commas: `-e {name}=A,B`"
                ),
            ));
        }
    }
    Ok(())
}

/// The sources, and the address of Ansible's settings.
type InventoryKey = (Vec<String>, usize);

#[derive(Default)]
struct KnownInventories(Mutex<BTreeMap<InventoryKey, Arc<Mutex<Option<Inventory>>>>>);

/// Each inventory has a lock of its own, so that those of a fleet are read at the same time.
fn known_entry(
    request: &InventoryRequest,
    context: &Context,
) -> Result<Arc<Mutex<Option<Inventory>>>, Failure> {
    let settings = ansible::read_settings(&request.variables, context)?;
    let key = (request.sources(context), Arc::as_ptr(&settings).addr());
    Ok(Arc::clone(lock(&context.shared::<KnownInventories>().0).entry(key).or_default()))
}

/// The command reads its inventories again, because a run may have changed them.
pub(crate) fn forget_all(context: &Context) {
    lock(&context.shared::<KnownInventories>().0).clear();
}

/// Changes the defaults of an inventory for the rest of the command.
pub(crate) fn remember_defaults(
    request: &InventoryRequest,
    defaults: &Defaults,
    context: &Context,
) -> Result<(), Failure> {
    let entry = known_entry(request, context)?;
    if let Some(inventory) = &mut *lock(&entry) {
        inventory.set_defaults(defaults.clone());
    }
    Ok(())
}

/// A command reads its inventory for each plan, but scripts and plugins can be slow.
fn load_once(request: &InventoryRequest, context: &Context) -> Result<Inventory, Failure> {
    let settings = ansible::read_settings(&request.variables, context)?;
    let sources = request.sources(context);
    let entry = known_entry(request, context)?;
    let mut known = lock(&entry);
    if let Some(inventory) = &*known {
        return Ok(inventory.clone());
    }
    // They may be the reason for whatever fails next.
    warn_in_lines(settings.config.warnings(), context);
    if sources.is_empty() {
        return Err(Failure::with_message(
            exit::USAGE,
            format!("no inventory given, and there is no {DEFAULT_INVENTORY}"),
            format!(
                "pass `-i prod.inv`, or set RUNBOOK_INVENTORY; to write one for a running cluster: {adopt}",
                adopt = ADOPT.with("ADDRESS -o prod.inv")
            ),
        ));
    }
    if let Some(setting) = settings
        .config
        .get("inventory")
        .filter(|_| request.inventory.is_empty() && sources == [DEFAULT_INVENTORY])
    {
        context.warn_once(&format!(
            "{}: ignored: {DEFAULT_INVENTORY} comes first; choose with -i",
            setting.location
        ));
    }
    let specs: Vec<_> = sources.iter().map(InventorySpec::new).collect();
    let mut inventory = load_in(&specs, &StdFiles::default(), settings).map_err(failure)?;
    warn_in_lines(inventory.warnings(), context);
    let own = own_name(&inventory, context);
    inventory.set_defaults(Defaults {
        cluster: own.as_ref().filter(|own| own.is_used).map(|own| own.name.clone()),
        disputed_cluster: own.filter(|own| own.is_disputed).map(|own| own.name),
        pki_root: Places::of_members(&inventory).and_then(Places::unusual_pki),
    });
    *known = Some(inventory.clone());
    Ok(inventory)
}

pub fn failure(errors: Errors) -> Failure {
    let is_usage =
        |problem: &Problem| matches!(*problem.kind, ProblemKind::ExtraWithoutValue { .. });
    let code = match errors.problems().iter().all(is_usage) {
        true => exit::USAGE,
        false => exit::BAD_INPUT,
    };
    Failure::all(code, errors.into_problems())
}

pub fn parameters_of(runbook: &CheckedRunbook) -> Parameters {
    let parameters = runbook.settable_parameters().into_iter();
    parameters.map(|p| (p.name.value.clone(), *p.ty.item() == Type::Secret)).collect()
}

/// Reads the inventories of a runbook, with the group of its members.
pub fn read_for_runbook(
    request: &RunbookRequest,
    runbook: &CheckedRunbook,
    context: &Context,
) -> Result<(Inventory, Arguments), Failure> {
    let (mut inventory, arguments) =
        read_with(&request.inventory, Some(&parameters_of(runbook)), context)?;
    if let Some(group) = &request.group {
        group_hosts(&inventory, group)?;
        inventory.set_member_group(group);
    }
    Ok((inventory, arguments))
}

/// The files with the hooks of a run, and the number of members. They decide which parameters the run
/// has, so they are looked up before `-e` is read as a whole.
pub(crate) fn hook_files(
    request: &RunbookRequest,
    context: &Context,
) -> Result<(Vec<HookFile>, usize), Failure> {
    if request.overrides.iter().any(|name| name == WITHOUT_HOOKS) {
        return Ok(Default::default());
    }
    let mut inventory = load_once(&request.inventory, context)?;
    let mut extra = request.inventory.variables.extra.clone();
    // A pipe can only be read once.
    extra.retain(|text| text.strip_prefix('@').is_none_or(|file| Path::new(file).is_file()));
    // Its errors are reported once the parameters are known.
    let _ = inventory.add_extra_vars(&extra, Some(&Parameters::new()), &StdFiles::default());
    let group = request.group.as_deref().unwrap_or(inventory.resolve_group("etcd"));
    let files = inventory.hook_files(group);
    let members = inventory.hosts_of(group).unwrap_or_default().len();
    Ok((files.map_err(|problem| failure(problem.into()))?, members))
}

/// The hosts of the group that `--group` names.
pub fn group_hosts(inventory: &Inventory, group: &str) -> Result<Vec<HostName>, Failure> {
    inventory.hosts_of(group).ok_or_else(|| {
        let known: Vec<_> = inventory.groups().collect();
        Failure::input(
            format!("the inventory has no group `{}`", escape(group)),
            format!("its groups are {}; choose one with --group", known.join(", ")),
        )
    })
}

/// Whether the inventory is only a list of hosts, such as `-i 10.0.0.11,`.
pub fn is_list(request: &InventoryRequest, context: &Context) -> bool {
    request.sources(context).iter().all(|name| !Path::new(name).exists())
}

/// Makes the path absolute, so that it works from any directory. A list of hosts isn't a path.
pub fn absolute_inventory(inventory: &str) -> String {
    if Path::new(inventory).exists() {
        LocalFiles::default().absolute(inventory)
    } else {
        inventory.to_owned()
    }
}

/// Makes the path absolute. ssh expands `~` itself.
pub fn absolute_key(key: &str) -> String {
    if key.starts_with('~') { key.to_owned() } else { LocalFiles::default().absolute(key) }
}

/// Shows warnings about the inventory and these hosts, each once.
pub fn warn_about_hosts(
    inventory: &Inventory,
    hosts: &[HostName],
    options: &ConnectionOptions,
    context: &Context,
) {
    let mut advice = inventory.warnings_for(hosts, &overrides(options));
    warn_in_lines(&advice, context);
    advice.retain(|problem| problem.as_note().is_none());
    context.warn_about(advice.iter().map(|w| w as &dyn miette::Diagnostic));
}

/// Shows the warnings that need only a line.
pub fn warn_in_lines(warnings: &[Problem], context: &Context) {
    warnings.iter().filter_map(Problem::as_note).for_each(|note| context.warn_once(&note));
}

/// The hosts that match `--limit`.
pub fn matching_hosts(
    inventory: &Inventory,
    limit: Option<&str>,
) -> Result<Vec<HostName>, Failure> {
    match limit {
        None => Ok(inventory.hosts().to_vec()),
        Some(pattern) => {
            inventory.hosts_matching(pattern).map_err(|error| Failure::new(exit::BAD_INPUT, error))
        }
    }
}

pub fn overrides(options: &ConnectionOptions) -> Overrides {
    Overrides {
        transport: options.transport.as_deref().map(|name| match name {
            "local" => Transport::Local,
            "kubectl" => Transport::Kubectl,
            _ => Transport::Ssh,
        }),
        ssh_common_args: options.ssh_common_args.as_deref().and_then(Overrides::split),
        ssh_extra_args: options.ssh_extra_args.as_deref().and_then(Overrides::split),
        user: options.user.clone(),
        private_key_file: options.private_key.clone(),
        connect_timeout_s: options.timeout,
        r#become: options.r#become,
        become_user: options.become_user.clone(),
    }
}

pub fn connections<'a>(
    inventory: &Inventory,
    hosts: impl IntoIterator<Item = &'a HostName>,
    options: &ConnectionOptions,
) -> Result<BTreeMap<HostName, Connection>, Failure> {
    let overrides = overrides(options);
    let mut connections = BTreeMap::new();
    let mut problems = Vec::new();
    for host in hosts {
        match inventory.connection(host, &overrides) {
            Ok(connection) => drop(connections.insert(host.clone(), connection)),
            Err(errors) => problems.extend(errors.into_problems()),
        }
    }
    Errors::unless_empty(problems, connections).map_err(failure)
}
