//! What an Ansible repository says besides its inventory: `ansible.cfg`, `ANSIBLE_*`, and vault
//! passwords.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use runbook_inventory::{
    AnsibleConfig, Context as AnsibleContext, Process, StdFiles, VaultId, Vaults,
};

use super::request::VariableOptions;
use crate::context::threads::lock;
use crate::context::{Context, Failure, exit};

/// Ansible's inventory if its settings name none.
const DEFAULT_INVENTORY: &str = "/etc/ansible/hosts";

#[derive(Default)]
struct KnownSettings(Mutex<BTreeMap<VariableOptions, Arc<AnsibleContext>>>);

/// The same options give the same settings, so that each vault password is read only once.
pub fn read_settings(
    options: &VariableOptions,
    context: &Context,
) -> Result<Arc<AnsibleContext>, Failure> {
    let key = VariableOptions {
        extra: Vec::new(),
        has_parameters: false,
        inherited_secrets: Default::default(),
        ..options.clone()
    };
    let known = context.shared::<KnownSettings>();
    let mut known = lock(&known.0);
    if let Some(ansible) = known.get(&key) {
        return Ok(Arc::clone(ansible));
    }
    let ansible = Arc::new(read_anew(options, context)?);
    known.insert(key, Arc::clone(&ansible));
    Ok(ansible)
}

fn read_anew(options: &VariableOptions, context: &Context) -> Result<AnsibleContext, Failure> {
    let here = std::env::current_dir().unwrap_or_else(|_| "/".into());
    let variables = std::env::vars_os();
    let process = Process {
        directory: options.directory.clone().unwrap_or_else(|| here.clone()),
        environment: variables
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect(),
    };
    let config = AnsibleConfig::read(&process, &StdFiles::default())
        .map_err(|problem| Failure::new(exit::BAD_INPUT, problem))?;
    let resolve = |path: &str| process.resolve(path, &here);
    let mut ids = Vec::from_iter(options.vault_id.iter().map(|id| VaultId::parse(id, resolve)));
    ids.extend(options.vault_password_file.iter().map(|path| VaultId::of_file(resolve(path))));
    let playbook_dir = options.playbook_dir.as_deref().map(resolve);
    let mut named = ids.iter().filter_map(VaultId::path).chain(playbook_dir.as_deref());
    if let Some(missing) = named.find(|path| !path.exists()) {
        let help = "relative paths start at the current directory".to_owned();
        return Err(Failure::input(format!("`{}` doesn't exist", missing.display()), help));
    }
    ids.extend(options.ask_vault_pass.then(VaultId::prompt));
    ids.extend(config.vault_ids(&process));
    let playbook_dir = playbook_dir.or_else(|| config.path("playbook_dir", &process));
    Ok(AnsibleContext {
        playbook_dir: Some(playbook_dir.unwrap_or_else(|| process.directory.clone())),
        vaults: Vaults { ids, ask: context.secrets() },
        process,
        config,
    })
}

/// Replaces `~` at the start of a path. A shell doesn't do that in `--option=~/file`.
pub fn expand_home(path: &str) -> String {
    let home = std::env::var("HOME").map(|home| ("HOME".to_owned(), home));
    Process { environment: home.into_iter().collect(), ..Process::default() }.expand_home(path)
}

/// The inventories that Ansible reads without `-i`.
pub fn default_inventories(ansible: &AnsibleContext) -> Vec<String> {
    let mut named = ansible.config.inventories(&ansible.process);
    if named.is_empty() && Path::new(DEFAULT_INVENTORY).exists() {
        named.push(DEFAULT_INVENTORY.to_owned());
    }
    named
}

/// The working directory, if another one would change what the inventory means.
pub fn directory_in_use(inventory: &runbook_inventory::Inventory) -> Option<PathBuf> {
    let ansible = inventory.context();
    let directory = &ansible.process.directory;
    let is_of_inventory = |source: &PathBuf| {
        source == directory || source.is_file() && source.parent() == Some(directory)
    };
    let has_vars = ["group_vars", "host_vars"].iter().any(|name| directory.join(name).is_dir());
    let has_config = ansible.config.file.as_deref().and_then(Path::parent) == Some(directory);
    (has_config || has_vars && !inventory.sources().iter().any(is_of_inventory))
        .then(|| directory.clone())
}
