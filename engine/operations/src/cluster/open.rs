//! The one way to connect to hosts and members.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use runbook_backups::BackupKeys;
use runbook_inventory::Inventory;
use runbook_model::facts::sha256;
use runbook_model::host::{Connection, HostName, MemberSpec, Transport};
use runbook_report::text::escape;
use runbook_world::{
    ConnectionEvent, ConnectionLogger, LoginOperator, WorldSettings, preferred_cipher,
    prepare_socket_dir,
};

use super::passwords::{etcd_user, passwords};
use super::{RealWorld, local_engine};
use crate::context::{Context, Failure, Notice, Ui, this_machine};
use crate::inputs::request::ConnectionOptions;
use crate::inputs::{backups, inventories};

/// Seconds that an idle ssh connection of a fleet stays open. Each one is a process.
const FLEET_KEEP_ALIVE_S: u32 = 2;

/// What to connect to.
pub(crate) struct Target<'a> {
    pub inventory: &'a Inventory,
    pub hosts: &'a [HostName],
    pub members: BTreeMap<HostName, MemberSpec>,
    /// Whether to ask for etcd's password if nothing gives it.
    pub needs_login: bool,
    pub backup_keys: BackupKeys,
}

impl<'a> Target<'a> {
    /// For work that needs neither etcd nor backups.
    pub fn hosts(inventory: &'a Inventory, hosts: &'a [HostName]) -> Self {
        Self {
            inventory,
            hosts,
            members: BTreeMap::new(),
            needs_login: false,
            backup_keys: BackupKeys::default(),
        }
    }
}

/// Hosts and their members, ready to be contacted.
pub(crate) struct Cluster {
    pub connections: BTreeMap<HostName, Connection>,
    pub members: BTreeMap<HostName, MemberSpec>,
    pub world: Arc<RealWorld>,
}

impl Cluster {
    /// Gets the passwords, and prepares the connections. No host is contacted yet.
    pub fn open(
        target: Target<'_>,
        options: &ConnectionOptions,
        context: &Context,
    ) -> Result<Self, Failure> {
        let Target { inventory, hosts, members, needs_login, backup_keys } = target;
        let connections = inventories::connections(inventory, hosts, options)?;
        #[cfg(test)]
        let connections = super::recorded::unless_replayed(connections, context);
        check_this_machine(&connections, inventory, context)?;
        let etcd_user = etcd_user(&members, needs_login, context)?;
        let passwords = passwords(&connections, inventory, options, context)?;
        let mut settings =
            WorldSettings::new(connections.clone(), context.environment.control_dir());
        settings.passwords = passwords;
        settings.askpass_program = std::env::current_exe().ok();
        settings.ask_operator = context.secrets();
        settings.ssh_dir =
            Some(inventory.context().process.directory.clone()).filter(|dir| dir.is_dir());
        settings.known_logins = context.cluster.known_logins.clone();
        settings.runs = Some(crate::inputs::stored_runs::runs_dir(context));
        settings.forks = options.forks;
        settings.ciphers = preferred_cipher(&context.environment.home);
        settings.tools_file = Some(context.environment.state_dir.join("tools.json"));
        if context.is_in_fleet() {
            settings.keep_alive_s = FLEET_KEEP_ALIVE_S;
            settings.tools_file = own_tools_file(&members, context);
        }
        let backup_name =
            |spec: &MemberSpec| (spec.cluster.clone(), inventory.backup_name(spec).into());
        settings.backup_names = members.values().map(backup_name).collect();
        settings.members = members.clone();
        settings.silent_hosts = context.cluster.silent_hosts.clone();
        settings.long_transfers = context.cluster.long_transfers.clone();
        settings.inventory = backups::recorded_inventory(inventory, &backup_keys);
        settings.backup_keys = backup_keys;
        settings.credentials = context.environment.access.clone();
        settings.etcd_user = etcd_user;
        settings.connection_logger = Some(logger(options.is_logged, Arc::clone(&context.ui)));
        settings.fetched_databases = context.cluster.fetched_databases.clone();
        settings.known_votes = context.cluster.known_votes.clone();
        settings.known_routes = context.cluster.known_routes.clone();
        settings.found_copies = context.cluster.found_copies.clone();
        settings.ca_key = Arc::clone(&context.cluster.ca_key);
        settings.search_path.clone_from(&context.environment.search_path);
        settings.kubectl_sessions = context.cluster.kubectl_sessions.clone();
        log_in_to_kubernetes(&settings, context);
        #[cfg(not(test))]
        let world = RealWorld::new(settings);
        #[cfg(test)]
        let world = RealWorld::new(settings, context);
        Ok(Self { connections, members, world: Arc::new(world) })
    }
}

/// Fails if this machine can't make one of the connections.
fn check_this_machine(
    connections: &BTreeMap<HostName, Connection>,
    inventory: &Inventory,
    context: &Context,
) -> Result<(), Failure> {
    if connections.values().any(|c| c.transport == Transport::Ssh) {
        check_ssh(context)?;
    }
    if connections.values().any(|c| c.kubectl.is_some()) && !is_in_path("kubectl") {
        let help = "install it: runbook reaches pods with your own kubectl and its configuration";
        return Err(Failure::input(
            "the control node has no `kubectl` in its PATH",
            help.to_owned(),
        ));
    }
    for (host, _) in connections.iter().filter(|(_, c)| c.is_container) {
        let plugin = inventory.var(host, "ansible_connection");
        let is_podman = plugin
            .is_some_and(|var| var.value.as_str().is_some_and(|name| name.ends_with("podman")));
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        local_engine::check(is_podman, &context.environment.home, variable)?;
    }
    // The programs that run on hosts need /proc and GNU's tools.
    let mut local = connections.iter().filter(|(_, c)| c.transport == Transport::Local);
    local.next().map_or(Ok(()), |(host, _)| {
        this_machine::require_linux(
            &escape(&format!("the local connection of `{host}`")),
            "reach a Linux host over SSH, or run this command in a Linux container or VM",
        )
    })
}

/// The clusters of a fleet take turns at the terminal.
#[derive(Default)]
struct LoginTurn(Mutex<()>);

/// A login plugin may need the operator for minutes, so it runs before anything with a time limit.
fn log_in_to_kubernetes(settings: &WorldSettings, context: &Context) {
    let turn = context.shared::<LoginTurn>();
    let show = |text: &str| context.ui.notify(Notice::Login(text));
    let operator =
        LoginOperator { has_terminal: context.ui.can_ask_secret(), turn: &turn.0, show: &show };
    settings.kubectl_sessions.log_in(settings, &operator);
}

fn logger(is_logged: bool, ui: Arc<dyn Ui>) -> ConnectionLogger {
    ConnectionLogger::new(move |host, event| {
        let text = escape(&format!("{host}: {event}"));
        if matches!(event, ConnectionEvent::LongTransfer { .. }) {
            ui.notify(Notice::Remark(&text));
        } else if is_logged {
            ui.notify(Notice::Info(&text));
        } else if *event == ConnectionEvent::Slow {
            ui.notify(Notice::Waiting(&text));
        }
    })
}

/// In a common file, the clusters of a fleet would overwrite each other's entries.
fn own_tools_file(members: &BTreeMap<HostName, MemberSpec>, context: &Context) -> Option<PathBuf> {
    let name = sha256(members.values().next()?.cluster.as_bytes());
    Some(context.environment.state_dir.join(format!("tools-{}.json", &name[..16])))
}

fn is_in_path(program: &str) -> bool {
    let has_it = |path| std::env::split_paths(&path).any(|dir| dir.join(program).is_file());
    std::env::var_os("PATH").is_none_or(has_it)
}

/// Fails if this machine can't open connections. Otherwise every host would seem to be down.
fn check_ssh(context: &Context) -> Result<(), Failure> {
    if !is_in_path("ssh") {
        let help = "install it: `apt install openssh-client` or `dnf install openssh-clients`";
        return Err(Failure::input("the control node has no `ssh` in its PATH", help.to_owned()));
    }
    prepare_socket_dir(&context.environment.control_dir()).map_err(|error| {
        let help = "set XDG_RUNTIME_DIR to a directory of your own with free space";
        Failure::input(error, help.to_owned())
    })
}
