//! Starts and stops systemd's units, and services that run as plain processes.
//!
//! A member's unit is disabled before its data moves. Otherwise, a reboot could start it under its
//! old ID, but without the votes that it has cast. `boot.sh` has three ways to prevent that:
//!
//! - It removes the links that start the unit at boot, and notes them in
//!   `/var/lib/runbook/boot-links`, so that the next run can put the same links back.
//! - If the links are read-only, it adds the drop-in `runbook-disabled.conf`. If it can't write
//!   that either, the step fails before it stops the service.
//! - Another unit can still start a disabled one. If any wants the member's unit, the drop-in
//!   `runbook-needs-data.conf` keeps it from starting without data.
//!
//! Quadlet's units are masked instead. Another unit that starts a container only gets the drop-in
//! if it is the member's `etcd_unit`.

use runbook_model::action::{ProcessSpec, ServiceState};
use runbook_model::host::ServiceManager;
use runbook_model::systemd::unit_name;

use crate::names::{BadValue, check_name, normalize_path};
use crate::quote::words;

pub(crate) const BOOT: &str = include_str!("boot.sh");
pub(crate) const SERVICE: &str = include_str!("service.sh");

pub(super) fn compile(
    unit: &str,
    manager: ServiceManager,
    process: Option<&ProcessSpec>,
    state: ServiceState,
    enabled: Option<bool>,
    wait_s: u64,
) -> Result<String, BadValue> {
    let unit = check_name("unit", unit)?;
    let state = state_word(state);
    match manager {
        ServiceManager::Systemd => {
            let wait = wait_s.to_string();
            let enabled = enabled.map_or("", |e| if e { "yes" } else { "no" });
            Ok(format!(
                "service_systemd {}",
                words([&unit_name(unit), state, enabled, wait.as_str()])?
            ))
        }
        ServiceManager::Process => {
            let Some(ProcessSpec { binary, config, run_dir }) = process else {
                return Err(BadValue::NoProcess(unit.to_owned()));
            };
            let wait = wait_s.max(1).to_string();
            let binary = normalize_path(binary)?;
            let config = normalize_path(config)?;
            let run_dir = normalize_path(run_dir)?;
            Ok(format!(
                "service_process {}",
                words([unit, state, &wait, &binary, &config, &run_dir])?
            ))
        }
    }
}

pub(crate) const fn state_word(state: ServiceState) -> &'static str {
    match state {
        ServiceState::Running => "running",
        ServiceState::Stopped => "stopped",
        ServiceState::Restarted => "restarted",
        ServiceState::Reloaded => "reloaded",
    }
}
