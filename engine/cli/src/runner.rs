//! Runs plans on real hosts: the async runtime, the connections, progress and signals.

use std::collections::BTreeMap;
use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use runbook_backups::BackupKeys;
use runbook_inventory::Inventory;
use runbook_model::event::{Event, Record};
use runbook_model::facts::sha256;
use runbook_model::host::{Connection, HostName, MemberSpec, Transport};
use runbook_report::run::Verbosity;
use runbook_report::text::escape;
use runbook_run::{FinishedRun, RunError, StopSignal, stop_channel};
use runbook_world::etcd::EtcdUser;
use runbook_world::{
    ConnectionEvent, ConnectionLogger, RealWorld, WorldSettings, preferred_cipher,
    prepare_socket_dir,
};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::args::ConnectionArgs;
use crate::capture;
use crate::command::CommandResult;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::fleet::Interrupt;
use crate::operator::{ask_secret, try_ask_secret};
use crate::passwords::passwords;
use crate::progress::{ProgressOptions, ProgressView};

/// How long abandoned blocking tasks get to finish.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

/// Without optimization, changing a member through an SSH tunnel needs more than the usual 2 MiB.
pub const STACK_BYTES: usize = 8 << 20;

/// Seconds that an idle ssh connection of a fleet stays open. Each one is a process.
const FLEET_KEEP_ALIVE_S: u32 = 2;

/// Runs a future on its own runtime.
pub fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if let Some(capture) = capture::current() {
        // Each cluster of a fleet has a runtime, so together they use all cores.
        builder.worker_threads(2);
        builder.on_thread_start(move || drop(capture::set(Some(capture.clone()))));
    }
    let runtime = builder
        .thread_stack_size(STACK_BYTES)
        .enable_all()
        .build()?;
    let result = runtime.block_on(work);
    // Ctrl-C must work at a question without pressing Enter.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    result
}

/// Prepares the connections. No host is contacted yet.
pub fn real_world(
    connections: BTreeMap<HostName, Connection>,
    members: BTreeMap<HostName, MemberSpec>,
    args: &ConnectionArgs,
    inventory: &Inventory,
    backup_keys: BackupKeys,
    environment: &Environment,
) -> Result<Arc<RealWorld>, Failure> {
    if connections
        .values()
        .any(|c| c.transport != Transport::Local)
    {
        check_ssh(environment)?;
    }
    // The programs that run on hosts need /proc and GNU's tools.
    if let Some((host, _)) = connections
        .iter()
        .find(|(_, c)| c.transport == Transport::Local)
    {
        crate::this_machine::require_linux(
            &escape(&format!("the local connection of `{host}`")),
            "reach a Linux host over SSH, or run this command in a Linux container or VM",
        )?;
    }
    let etcd_user = etcd_user(&members, environment)?;
    let passwords = passwords(&connections, inventory, args, environment)?;
    let mut settings = WorldSettings::new(connections, environment.control_dir());
    settings.passwords = passwords;
    settings.askpass_program = std::env::current_exe().ok();
    settings.ask_operator = crate::terminal::can_ask().then_some(try_ask_secret);
    settings.ssh_dir =
        Some(inventory.context().process.directory.clone()).filter(|dir| dir.is_dir());
    settings.known_logins = environment.known_logins.clone();
    settings.forks = args.forks;
    settings.ciphers = preferred_cipher(&environment.home);
    settings.tools_file = Some(environment.state_dir.join("tools.json"));
    if capture::current().is_some() {
        settings.keep_alive_s = FLEET_KEEP_ALIVE_S;
        settings.tools_file = own_tools_file(&members, environment);
    }
    let backup_name =
        |spec: &MemberSpec| (spec.cluster.clone(), inventory.backup_name(spec).into());
    settings.backup_names = members.values().map(backup_name).collect();
    settings.members = members;
    settings.silent_hosts = environment.silent_hosts.clone();
    settings.backup_keys = backup_keys;
    settings.inventory = crate::backups::inventory_paths(inventory);
    settings.credentials = environment.access.clone();
    settings.etcd_user = etcd_user;
    let is_verbose = Verbosity::of(args.verbose) == Verbosity::Connections;
    let is_watched = environment.stderr_is_terminal;
    settings.connection_logger = Some(ConnectionLogger::new(move |host, event| {
        if is_verbose || is_watched && *event == ConnectionEvent::Slow {
            eprintln!("{}", escape(&format!("{host}: {event}")));
        }
    }));
    Ok(Arc::new(RealWorld::new(settings)))
}

/// In a common file, the clusters of a fleet would overwrite each other's entries.
fn own_tools_file(
    members: &BTreeMap<HostName, MemberSpec>,
    environment: &Environment,
) -> Option<PathBuf> {
    let name = sha256(members.values().next()?.cluster.as_bytes());
    Some(
        environment
            .state_dir
            .join(format!("tools-{}.json", &name[..16])),
    )
}

/// Fails if this machine can't open connections. Otherwise every host would seem to be down.
fn check_ssh(environment: &Environment) -> Result<(), Failure> {
    let has_ssh = |path| std::env::split_paths(&path).any(|dir| dir.join("ssh").is_file());
    if !std::env::var_os("PATH").is_none_or(has_ssh) {
        let help = "install it: `apt install openssh-client` or `dnf install openssh-clients`";
        return Err(Failure::input(
            "this machine has no `ssh` in its PATH",
            help.to_owned(),
        ));
    }
    prepare_socket_dir(&environment.control_dir()).map_err(|error| {
        let help = "set XDG_RUNTIME_DIR to a directory of your own with free space";
        Failure::input(error, help.to_owned())
    })
}

/// The etcd user to log in as: the one in ETCDCTL_USER, or the inventory's. None if the inventory
/// has no user, or a file with the password.
fn etcd_user(
    members: &BTreeMap<HostName, MemberSpec>,
    environment: &Environment,
) -> Result<Option<EtcdUser>, Failure> {
    let of_inventory = members
        .values()
        .find_map(|spec| Some((spec.username.as_ref()?, spec.password_file.is_some())));
    let of_environment = environment.etcd_user.as_ref().map(|name| (name, false));
    let Some((name, has_file)) = of_environment.or(of_inventory) else {
        return Ok(None);
    };
    let password = match &environment.etcd_password {
        Some(password) => password.clone(),
        None if has_file => return Ok(None),
        None => ask_secret(
            &format!("password of the etcd user {}: ", escape(name)),
            "set `etcd_password_file` in the inventory, or ETCDCTL_PASSWORD",
            environment,
        )?,
    };
    Ok(Some(EtcdUser {
        name: name.clone(),
        password,
    }))
}

/// Starts a run, shows its events, passes on Ctrl-C, and shows the summary.
pub async fn run_with_progress<F, Run>(
    options: ProgressOptions,
    environment: &Environment,
    earlier: &[Record],
    start: F,
) -> CommandResult
where
    F: FnOnce(UnboundedSender<(i64, Event)>, StopSignal, ProgressView) -> Run,
    Run: Future<Output = Result<FinishedRun, RunError>>,
{
    environment.silent_hosts.begin_run();
    let progress = ProgressView::new(options, environment);
    progress.catch_up(earlier);
    // In a fleet, no single run has the terminal.
    let capture = capture::current();
    let has_terminal = capture.is_none();
    match &capture {
        Some(capture) => earlier
            .iter()
            .take(1)
            .for_each(|r| capture.follow(&r.event)),
        None => crate::ticker::set_run(Some(progress.clone())),
    }
    let (events, mut received) = unbounded_channel::<(i64, Event)>();
    let (stop, signal) = stop_channel();
    if Interrupt::has_happened() {
        stop.request();
    }
    let reader = tokio::spawn({
        let progress = progress.clone();
        async move {
            while let Some((at_ms, event)) = received.recv().await {
                capture.iter().for_each(|capture| capture.follow(&event));
                progress.show(at_ms, &event);
            }
        }
    });
    let signals = tokio::spawn(async move {
        let mut terminate =
            match tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()) {
                Ok(stream) => stream,
                Err(_) => return,
            };
        loop {
            tokio::select! {
                result = tokio::signal::ctrl_c() => if result.is_err() { return },
                _ = terminate.recv() => {}
            }
            stop.request();
        }
    });
    let finished = start(events, signal, progress.clone()).await;
    signals.abort();
    if has_terminal {
        crate::ticker::set_run(None);
    }
    let _ = reader.await;
    progress.finish(jiff::Timestamp::now().as_millisecond(), environment.stderr);
    match finished {
        Ok(finished) => Ok(finished.end.exit_code()),
        Err(
            error @ (RunError::AlreadyEnded { .. } | RunError::Unchanged { .. } | RunError::Empty),
        ) => Err(Failure::with_message(exit::REFUSED, error, None)),
        Err(error @ RunError::Irreversible { .. }) => {
            let help = "`runbook resume` continues the run".to_owned();
            Err(Failure::with_message(exit::REFUSED, error, help))
        }
        Err(RunError::Journal(error)) => Err(Failure::journal(&error)),
        Err(RunError::LocalLock(error)) => Err(Failure::unwritable_state(error)),
    }
}
