//! Services. An etcd unit only starts if real etcd would start.

use std::time::Duration;

use runbook_etcd::{Settings, environment_file};
use runbook_model::action::{Action, ProcessSpec, ServiceState};
use runbook_model::host::HostName;
use tokio::time::{Instant, sleep};

use crate::actions::ActionResult;
use crate::model::{DataDir, Model, OrderContext, RunningEtcd, SimHost};
use crate::probe::unit_path;
use crate::world::SimWorld;

/// Duration of a stop and a start, in milliseconds.
const STOP_MS: u64 = 200;
const START_MS: u64 = 300;
const POLL_MS: u64 = 100;

pub(crate) async fn set_state(
    world: &SimWorld,
    order: &OrderContext,
    action: &Action,
) -> ActionResult {
    let host = &order.host;
    let Action::Service { unit, process, state, enabled, wait_s, .. } = action else {
        return Ok(false);
    };
    let running = world.with(|m| is_running(m, host, unit));
    let mut changed = *state == ServiceState::Reloaded;
    if running && matches!(state, ServiceState::Stopped | ServiceState::Restarted) {
        sleep(Duration::from_millis(STOP_MS)).await;
        world.edit_for(order, |m| set_running(m, host, unit, false));
        changed = true;
    }
    if *state == ServiceState::Stopped {
        // A service that was stopped is no longer restarted after a failure.
        world.with(|m| clear_failed(m, host, unit));
    }
    if *state != ServiceState::Stopped && (!running || *state == ServiceState::Restarted) {
        sleep(Duration::from_millis(START_MS)).await;
        world.edit_for(order, |m| start_unit(m, host, unit, process.as_ref()))?;
        changed = true;
    }
    if let Some(enabled) = *enabled {
        changed |= world.edit(|m| set_enabled(m, host, unit, enabled));
    }
    if *state != ServiceState::Stopped && *wait_s > 0 {
        wait_until_active(world, host, unit, *wait_s).await?;
        world.with(|m| {
            let service = m.hosts.get_mut(host).and_then(|h| h.services.get_mut(unit));
            if let Some(service) = service {
                service.active = true;
            }
        });
    }
    Ok(changed)
}

/// Like `Type=notify` in systemd: etcd is active once it knows a leader, and stays active if it
/// loses it.
async fn wait_until_active(
    world: &SimWorld,
    host: &HostName,
    unit: &str,
    wait_s: u64,
) -> Result<(), String> {
    let limit = Instant::now() + Duration::from_secs(wait_s);
    loop {
        let (running, ready) = world.with(|m| {
            let running = is_running(m, host, unit);
            let etcd = m.hosts.get(host).and_then(|h| h.services.get(unit));
            let starting = etcd.is_some_and(|s| s.etcd.is_some() && !s.active);
            (running, !starting || m.leader_of(host).is_some())
        });
        if !running {
            return Err(format!("`{unit}` stopped again"));
        }
        if ready {
            return Ok(());
        }
        if Instant::now() >= limit {
            return Err(format!("`{unit}` did not become active within {wait_s} s"));
        }
        sleep(Duration::from_millis(POLL_MS)).await;
    }
}

pub(crate) fn is_running(model: &Model, host: &HostName, unit: &str) -> bool {
    let service = model.hosts.get(host).and_then(|h| h.services.get(unit));
    service.is_some_and(|s| s.running)
}

fn clear_failed(model: &mut Model, host: &HostName, unit: &str) {
    let service = model.hosts.get_mut(host).and_then(|h| h.services.get_mut(unit));
    if let Some(service) = service {
        service.failed = false;
    }
}

pub(crate) fn set_running(model: &mut Model, host: &HostName, unit: &str, running: bool) {
    if let Some(host) = model.hosts.get_mut(host) {
        let service = host.services.entry(unit.to_owned()).or_default();
        service.running = running;
        service.starts += u32::from(running);
        service.active = false;
        service.failed = false;
    }
}

fn set_enabled(model: &mut Model, host: &HostName, unit: &str, enabled: bool) -> bool {
    let Some(host) = model.hosts.get_mut(host) else {
        return false;
    };
    let service = host.services.entry(unit.to_owned()).or_default();
    std::mem::replace(&mut service.enabled, enabled) != enabled
}

/// Starts a unit as systemd does at boot, or an operator by hand.
pub(crate) fn start_at_boot(model: &mut Model, name: &HostName, unit: &str) {
    let service = model.hosts.get(name).and_then(|h| h.services.get(unit));
    let process = service.and_then(|s| s.process.clone());
    let failed = start_unit(model, name, unit, process.as_ref()).is_err();
    let host = model.hosts.get_mut(name);
    if let Some(service) = host.and_then(|h| h.services.get_mut(unit)) {
        service.failed = failed;
    }
}

pub(crate) fn start_unit(
    model: &mut Model,
    name: &HostName,
    unit: &str,
    process: Option<&ProcessSpec>,
) -> Result<(), String> {
    let host = model.hosts.get(name).ok_or("no such host")?;
    let command = match process {
        Some(process) => EtcdCommand {
            binary: process.binary.clone(),
            config: process.config.clone(),
            user: None,
        },
        None => match host.files.get(&unit_path(unit)) {
            Some(file) => parse_unit(file.content.as_deref().unwrap_or_default()),
            // A unit of the distribution, not etcd.
            None if host.services.get(unit).is_some_and(|s| s.etcd.is_none()) => {
                set_running(model, name, unit, true);
                return Ok(());
            }
            None => return Err(format!("Unit {unit}.service not found.")),
        },
    };
    // A unit of the runbook's own, for another program.
    let is_other = !command.binary.is_empty() && !command.binary.ends_with("/etcd");
    if process.is_none() && (is_other || !unit_path(unit).ends_with(".service")) {
        set_running(model, name, unit, true);
        return Ok(());
    }
    let etcd = start_etcd(model, name, &command)?;
    let host = model.hosts.get_mut(name).ok_or("no such host")?;
    let service = host.services.entry(unit.to_owned()).or_default();
    service.etcd = Some(etcd);
    service.process = process.cloned();
    set_running(model, name, unit, true);
    model.record_unreachable_peers();
    Ok(())
}

/// How a service starts etcd.
struct EtcdCommand {
    binary: String,
    /// Path of the environment file.
    config: String,
    user: Option<String>,
}

fn parse_unit(text: &str) -> EtcdCommand {
    let value = |key: &str| {
        text.lines()
            .find_map(|l| l.trim().strip_prefix(key)?.strip_prefix('='))
            .map(|v| v.trim().trim_start_matches('-').to_owned())
    };
    let command = value("ExecStart").unwrap_or_default();
    let binary = command.split_whitespace().next().unwrap_or("").to_owned();
    EtcdCommand {
        binary,
        config: value("EnvironmentFile").unwrap_or_default(),
        user: value("User"),
    }
}

/// The settings of an etcd that was started with this environment file.
pub(crate) fn process_settings(text: &str) -> Settings {
    let variables: Vec<_> = environment_file::variables(text).collect();
    let variables = variables.iter().map(|v| (v.name, v.value.as_str()));
    Settings::from_variables(variables, "running process")
}

/// Checks what etcd checks at startup, and creates its data if there is none. The error is the
/// message with which it exits.
fn start_etcd(
    model: &mut Model,
    name: &HostName,
    command: &EtcdCommand,
) -> Result<RunningEtcd, String> {
    let EtcdCommand { binary, config, user } = command;
    let user = user.as_deref();
    let host = model.hosts.get(name).ok_or("no such host")?;
    let tool = host.tools.iter().find(|t| t.path == *binary);
    let version =
        tool.ok_or_else(|| format!("{binary}: no such file or directory"))?.version.clone();
    let file = host.files.get(config);
    let file = file.ok_or_else(|| format!("{config}: no such file or directory"))?;
    let settings = process_settings(file.content.as_deref().unwrap_or_default());
    let get = |flag: &str| settings.get(flag).unwrap_or_default().to_owned();
    let etcd = RunningEtcd {
        data_dir: get("data-dir"),
        client_port: port_of(&get("listen-client-urls"), 2379),
        peer_port: port_of(&get("listen-peer-urls"), 2380),
        version,
        name: get("name"),
        client_url: get("listen-client-urls"),
        quota_bytes: get("quota-backend-bytes").parse().unwrap_or_default(),
        settings: settings.clone(),
    };
    // The peer certificates are also read if the member listens over plain http: it may connect to
    // others over https.
    if let Some(path) = settings.files().find(|path| !host.files.contains_key(*path)) {
        return Err(format!("open {path}: no such file or directory"));
    }
    if host.listener(etcd.client_port).is_some() || host.listener(etcd.peer_port).is_some() {
        return Err("bind: address already in use".to_owned());
    }
    check_owner(host, &etcd.data_dir, user)?;
    let known = host.data.get(&etcd.data_dir).and_then(|d| d.member.as_ref());
    match known {
        Some(member) => {
            if let Some(damage) = member.damage {
                return Err(damage.message().to_owned());
            }
            model.check_not_removed(name, member)?;
            model.check_version(member.cluster_id, &etcd.version)?;
        }
        None => {
            let fresh = model.create_member_data(name, &settings)?;
            let owner = user.unwrap_or("root").to_owned();
            let host = model.hosts.get_mut(name).ok_or("no such host")?;
            let dir = host
                .data
                .entry(etcd.data_dir.clone())
                .or_insert_with(|| DataDir { owner, ..DataDir::default() });
            dir.member = Some(fresh);
        }
    }
    Ok(etcd)
}

fn check_owner(host: &SimHost, data_dir: &str, user: Option<&str>) -> Result<(), String> {
    match (host.data.get(data_dir), user) {
        (Some(dir), Some(user)) if user != "root" && dir.owner != user => {
            Err(format!("open {data_dir}/member: permission denied"))
        }
        _ => Ok(()),
    }
}

fn port_of(url: &str, default: u16) -> u16 {
    let first = url.split(',').next().unwrap_or_default();
    first.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).unwrap_or(default)
}
