//! Which pods a StatefulSet can create, if it creates them in order.
//!
//! With `OrderedReady`, the controller creates a pod only while all pods before it are ready. A held
//! pod is never ready, and a readiness probe may wait for a quorum that needs the later pods.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::advice::command::REPAIR;
use crate::cluster::MemberProbe;
use crate::host::HostName;
use crate::installation::Hazard;
use crate::quorum::quorum;
use crate::view::View;

/// What a pod's readiness and startup probes wait for. The most demanding comes last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Readiness {
    #[default]
    Unprobed,
    /// etcd only has to run, as for a TCP probe.
    Process,
    /// A command that runbook doesn't know.
    Unknown,
    Quorum,
}

/// A StatefulSet whose controller doesn't get past a held pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderedSet {
    /// Its pods, by ordinal.
    pub hosts: Vec<HostName>,
    pub reason: OrderReason,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OrderReason {
    OrderedReady {
        /// The shell command that switches it to `Parallel`.
        switch_command: String,
    },
    /// The policy is `Parallel`, but each pass of the controller fails at the first held pod
    /// (kubernetes/kubernetes#122709).
    OldController,
}

/// Follows a sequence of stops and starts.
#[derive(Clone)]
pub struct PodOrder<'a> {
    set: &'a OrderedSet,
    pub readiness: Readiness,
    /// The pods that the controller doesn't get past.
    blocking: BTreeSet<&'a HostName>,
}

impl<'a> PodOrder<'a> {
    /// None if the pods can start in any order.
    pub fn from_view(view: &'a View) -> Option<Self> {
        let mut pods = view.specs.keys().filter_map(|host| view.pod(host));
        let (pod, set) = pods.find_map(|pod| Some((pod, pod.ordered_set.as_ref()?)))?;
        let waits_for_ready = set.reason != OrderReason::OldController;
        let blocks = |host: &&HostName| {
            let is_held = view.pod(host).is_some_and(super::PodFacts::is_stopped);
            let is_down = view.cluster.members.get(host).is_some_and(MemberProbe::is_down);
            is_held || (waits_for_ready && is_down)
        };
        Some(Self {
            set,
            readiness: if waits_for_ready { pod.readiness } else { Readiness::Unprobed },
            blocking: set.hosts.iter().filter(blocks).collect(),
        })
    }

    /// The only pod that can always be created.
    pub fn first(&self) -> Option<&'a HostName> {
        self.set.hosts.first()
    }

    pub fn stop(&mut self, host: &'a HostName) {
        self.blocking.insert(host);
    }

    /// Starts members with their data, all at once.
    ///
    /// # Errors
    /// If one of their pods would never be created.
    pub fn start(&mut self, hosts: &[&HostName]) -> Result<(), Hazard> {
        let all = &self.set.hosts;
        for host in all.iter().filter(|host| hosts.contains(host)) {
            let has_quorum = all.len() - self.blocking.len() >= quorum(all.len());
            if self.readiness == Readiness::Quorum && !has_quorum && Some(host) != self.first() {
                let why = format!("the readiness probe of {} may wait for quorum", all[0]);
                return Err(self.hazard(host, &why));
            }
            self.join(host)?;
        }
        Ok(())
    }

    /// Starts a member while the running members have quorum without it.
    ///
    /// # Errors
    /// If its pod would never be created.
    pub fn join(&mut self, host: &HostName) -> Result<(), Hazard> {
        let mut earlier = self.set.hosts.iter().take_while(|other| *other != host);
        if let Some(down) = earlier.find(|other| self.blocking.contains(other)) {
            let mut hazard = self.hazard(host, &format!("{down} is down at that point"));
            hazard.help =
                format!("use {REPAIR}, which starts the pods in order, or {}", hazard.help);
            return Err(hazard);
        }
        self.blocking.remove(host);
        Ok(())
    }

    fn hazard(&self, host: &HostName, why: &str) -> Hazard {
        Hazard {
            host: host.clone(),
            what: format!(
                "its pod wouldn't be created: the StatefulSet starts pods in order, and {why}"
            ),
            help: self.help(),
            command: None,
        }
    }

    /// How to let the pods start in any order.
    pub fn help(&self) -> String {
        match self.switch_command() {
            Some(command) => format!(
                "switch the StatefulSet from `OrderedReady` to `Parallel`, which restarts no pod: {command}"
            ),
            None => "upgrade Kubernetes to 1.28.11, 1.29.6, 1.30.2 or later".to_owned(),
        }
    }

    pub fn switch_command(&self) -> Option<&'a str> {
        match &self.set.reason {
            OrderReason::OrderedReady { switch_command } => Some(switch_command),
            OrderReason::OldController => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Readiness::{Quorum, Unprobed};
    use super::*;

    #[test]
    fn a_pod_needs_all_pods_before_it() {
        let set = OrderedSet {
            hosts: ["etcd-0", "etcd-1", "etcd-2"].map(HostName::new).into(),
            reason: OrderReason::OrderedReady { switch_command: String::new() },
        };
        let cases: [(_, _, &[usize], &[usize], _); 6] = [
            ("a restore", Unprobed, &[0, 1, 2], &[2, 1, 0], true),
            ("the same with a probe", Quorum, &[0, 1, 2], &[0, 1, 2], false),
            ("a restart", Quorum, &[1], &[1], true),
            ("the first pod completes a quorum", Quorum, &[0, 1], &[0, 1], true),
            ("the first pod alone", Quorum, &[0, 1, 2], &[0], true),
            ("the last pod alone", Unprobed, &[0, 1, 2], &[2], false),
        ];
        for (situation, readiness, stopped, started, works) in cases {
            let blocking = stopped.iter().map(|n| &set.hosts[*n]).collect();
            let mut order = PodOrder { set: &set, readiness, blocking };
            let started: Vec<_> = started.iter().map(|n| &set.hosts[*n]).collect();
            assert_eq!(order.start(&started).is_ok(), works, "{situation}");
        }
    }
}
