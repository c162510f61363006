//! What an Ansible repository says besides its inventory: `ansible.cfg`, `ANSIBLE_*`, and vault
//! passwords.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use clap::builder::{PathBufValueParser, TypedValueParser as _};
use runbook_inventory::{AnsibleConfig, Context, Process, StdFiles, VaultId, Vaults};
use secrecy::SecretString;

use crate::args::VariableArgs;
use crate::exit;
use crate::failure::Failure;
use crate::operator::try_ask_secret;

/// Ansible's inventory if its settings name none.
const DEFAULT_INVENTORY: &str = "/etc/ansible/hosts";

/// The same options give the same context, so that each vault password is read only once.
pub fn context(args: &VariableArgs) -> Result<Arc<Context>, Failure> {
    static KNOWN: Mutex<BTreeMap<VariableArgs, Arc<Context>>> = Mutex::new(BTreeMap::new());
    let key = VariableArgs {
        extra: Vec::new(),
        has_parameters: false,
        ..args.clone()
    };
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(context) = known.get(&key) {
        return Ok(Arc::clone(context));
    }
    let context = Arc::new(read_context(args)?);
    known.insert(key, Arc::clone(&context));
    Ok(context)
}

fn read_context(args: &VariableArgs) -> Result<Context, Failure> {
    let here = std::env::current_dir().unwrap_or_else(|_| "/".into());
    let variables = std::env::vars_os();
    let process = Process {
        directory: args.directory.clone().unwrap_or_else(|| here.clone()),
        environment: variables
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect(),
    };
    let config = AnsibleConfig::read(&process, &StdFiles::default())
        .map_err(|problem| Failure::new(exit::BAD_INPUT, problem))?;
    let resolve = |path: &str| process.resolve(path, &here);
    let mut ids = Vec::from_iter(args.vault_id.iter().map(|id| VaultId::parse(id, resolve)));
    ids.extend(
        args.vault_password_file
            .iter()
            .map(|path| VaultId::of_file(resolve(path))),
    );
    let playbook_dir = args.playbook_dir.as_deref().map(resolve);
    let mut named = ids
        .iter()
        .filter_map(VaultId::path)
        .chain(playbook_dir.as_deref());
    if let Some(missing) = named.find(|path| !path.exists()) {
        let help = "relative paths start at the current directory".to_owned();
        return Err(Failure::input(
            format!("`{}` doesn't exist", missing.display()),
            help,
        ));
    }
    ids.extend(args.ask_vault_pass.then(VaultId::prompt));
    ids.extend(config.vault_ids(&process));
    let playbook_dir = playbook_dir.or_else(|| config.path("playbook_dir", &process));
    Ok(Context {
        playbook_dir: Some(playbook_dir.unwrap_or_else(|| process.directory.clone())),
        vaults: Vaults {
            ids,
            ask: Some(|prompt| Some(SecretString::from(try_ask_secret(prompt)?.expose()))),
        },
        process,
        config,
    })
}

/// Replaces `~` at the start of a path. A shell doesn't do that in `--option=~/file`.
pub fn expand_home(path: &str) -> String {
    let home = std::env::var("HOME").map(|home| ("HOME".to_owned(), home));
    Process {
        environment: home.into_iter().collect(),
        ..Process::default()
    }
    .expand_home(path)
}

/// Makes each argument that is a path take `~`.
pub fn with_home_paths(command: clap::Command) -> clap::Command {
    let expand = |path: PathBuf| path.to_str().map(expand_home).map_or(path, PathBuf::from);
    let command =
        command.mut_args(
            |arg| match arg.get_value_parser().type_id() == TypeId::of::<PathBuf>() {
                true => arg.value_parser(PathBufValueParser::new().map(expand)),
                false => arg,
            },
        );
    command.mut_subcommands(with_home_paths)
}

/// The inventories that Ansible reads without `-i`.
pub fn default_inventories(context: &Context) -> Vec<String> {
    let mut named = context.config.inventories(&context.process);
    if named.is_empty() && Path::new(DEFAULT_INVENTORY).exists() {
        named.push(DEFAULT_INVENTORY.to_owned());
    }
    named
}

/// The working directory, if another one would change what the inventory means.
pub fn directory_in_use(inventory: &runbook_inventory::Inventory) -> Option<PathBuf> {
    let context = inventory.context();
    let directory = &context.process.directory;
    let is_of_inventory = |source: &PathBuf| {
        source == directory || source.is_file() && source.parent() == Some(directory)
    };
    let has_vars = ["group_vars", "host_vars"]
        .iter()
        .any(|name| directory.join(name).is_dir());
    let has_config = context.config.file.as_deref().and_then(Path::parent) == Some(directory);
    (has_config || has_vars && !inventory.sources().iter().any(is_of_inventory))
        .then(|| directory.clone())
}

/// What to use instead of an option of Ansible's that runbook doesn't have.
pub fn instead_of(option: &str) -> Option<&'static str> {
    Some(match option {
        "-t" | "--tags" | "--skip-tags" | "--list-tags" => {
            "runbooks have no tags: each task has a runbook of its own, which `runbook view` lists; `--step` asks before each step"
        }
        "--list-tasks" => "`-C` shows all steps, and changes nothing",
        "--start-at-task" => {
            "use `--start-at-step`, or `runbook resume last` after an interrupted run"
        }
        "--scp-extra-args" | "--sftp-extra-args" => {
            "files travel over the same ssh connection as commands; use `--ssh-extra-args`"
        }
        "--flush-cache" | "--force-handlers" | "-M" | "--module-path" => {
            "there is no cache of facts, and there are no handlers and no modules; leave the option out"
        }
        _ => return None,
    })
}
