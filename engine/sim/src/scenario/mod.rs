//! Plays a scenario: runs a plan once from a given state, with faults at given steps and the
//! operator's actions.
//!
//! The caller writes the scenario and checks the result. [`InitialState`] describes the cluster,
//! [`ScenarioEvent`] what happens during the run, and [`play`] runs it. [`differences`] shows what
//! the run changed.

mod differences;
mod initial_state;
mod player;

pub use differences::differences;
pub use initial_state::InitialState;
pub use player::{ScenarioEnd, ScenarioEvent, ScenarioResult, StepTrigger, Timing, play};

use runbook_model::host::HostName;

use crate::model::Model;

/// Something that happens to a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostEvent {
    EtcdStops,
    PowerLoss,
    /// It can't be reached from the other hosts or the control host.
    Disconnect,
    /// It is powered on and connected again, and its enabled services start.
    Recovery,
}

impl Model {
    /// Applies an event to a host.
    pub fn apply_event(&mut self, name: &HostName, event: HostEvent) {
        match event {
            HostEvent::EtcdStops => {
                for unit in self.units_of(name, |s| s.running && s.etcd.is_some()) {
                    self.stop(name, &unit);
                }
            }
            HostEvent::PowerLoss => self.power_off(name),
            HostEvent::Disconnect => self.disconnect(name, true),
            HostEvent::Recovery => {
                self.power_on(name);
                self.reconnect(name);
                self.restart_failed_units(name);
                for unit in self.units_of(name, |s| s.enabled && !s.running) {
                    // If it can't start, the checks afterwards will show that.
                    let _ = self.start(name, &unit);
                }
            }
        }
    }

    /// Before a run: gives every member a key, whether it runs or not.
    pub fn set_key(&mut self, key: &str, value: &str) {
        let dirs = self.hosts.values_mut().flat_map(|host| host.data.values_mut());
        for member in dirs.filter_map(|dir| dir.member.as_mut()) {
            member.store.put(key, value);
        }
    }

    /// Before a run: sets the size of a member's database file, unless its keys need more.
    pub fn set_db_size(&mut self, name: &HostName, bytes: u64) {
        for member in self.members_on(name) {
            member.db_size = bytes;
        }
    }

    /// Before a run: adds live data to a member's database, until so many bytes are in use.
    pub fn set_size_in_use(&mut self, name: &HostName, bytes: u64) {
        for member in self.members_on(name) {
            member.bulk += bytes.saturating_sub(member.in_use());
        }
    }

    /// Before a run: lets the host's running etcd take more bytes than it was started with.
    pub fn widen_quota(&mut self, name: &HostName, bytes: u64) {
        let hosts = self.hosts.get_mut(name).into_iter();
        let services = hosts.flat_map(|host| host.services.values_mut());
        for etcd in services.filter_map(|service| service.etcd.as_mut()) {
            etcd.quota_bytes += bytes;
        }
    }

    fn members_on(
        &mut self,
        name: &HostName,
    ) -> impl Iterator<Item = &mut crate::cluster::MemberData> {
        let dirs = self.hosts.get_mut(name).into_iter().flat_map(|host| host.data.values_mut());
        dirs.filter_map(|dir| dir.member.as_mut())
    }

    /// Writes a key through the first member that takes the write. False if none does.
    pub fn put_through_any(&mut self, key: &str, value: &str) -> bool {
        let hosts: Vec<_> = self.hosts.keys().cloned().collect();
        hosts.iter().any(|host| self.put(host, key, value))
    }

    fn units_of(&self, name: &HostName, filter: fn(&crate::model::Service) -> bool) -> Vec<String> {
        let services = self.hosts.get(name).into_iter().flat_map(|h| &h.services);
        services.filter(|(_, service)| filter(service)).map(|(unit, _)| unit.clone()).collect()
    }
}
