//! What starts and stops a service, and what general code may ask about that once the host was
//! observed. [`Platform`](super::Platform) has the questions that need no facts.
//!
//! Each question is one `match`, so the compiler lists them all when a runtime is added.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use runbook_etcd::Settings;

use super::Distribution;
use crate::container::ContainerFacts;
use crate::facts::{EtcdProcess, HostFacts, Launcher, ServiceFacts, StaticPodFacts};
use crate::host::{HostName, MemberSpec, ServiceManager};
use crate::pod::PodFacts;
use crate::view::View;

/// What starts and stops a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runtime<'a> {
    /// systemd.
    Unit,
    /// runbook itself, with a pid file.
    Process,
    /// The kubelet, from a manifest.
    StaticPod(&'a StaticPodFacts),
    /// Docker or Podman, perhaps through a unit.
    Container(&'a ContainerFacts),
    /// A StatefulSet.
    Pod(&'a PodFacts),
    /// Another engine, or a kubelet whose manifest wasn't found. runbook can't change it.
    Unmanaged(&'a Launcher),
    /// A Kubernetes distribution. runbook can't change it.
    Embedded(Distribution),
}

impl<'a> Runtime<'a> {
    /// The runtime of a service that isn't a member.
    pub fn of_service(facts: &'a HostFacts, name: &str) -> Self {
        facts.services.get(name).map_or(Self::Unit, ServiceFacts::runtime)
    }

    pub(super) fn of_member(
        spec: &MemberSpec,
        facts: &'a HostFacts,
        process: Option<&'a EtcdProcess>,
    ) -> Self {
        if let Some(pod) = &facts.pod {
            return Self::Pod(pod);
        }
        if spec.manager == ServiceManager::Process {
            return Self::Process;
        }
        if let Some(container) = &facts.container {
            return Self::Container(container);
        }
        if let Some(distribution) = Distribution::from_member(spec, facts, process) {
            return Self::Embedded(distribution);
        }
        let launcher = process.map(|process| &process.launcher);
        match (Self::of_service(facts, &spec.unit), launcher) {
            // A unit next to a container is unused.
            (
                Self::Unit,
                Some(
                    launcher @ (Launcher::Pod
                    | Launcher::Container(_)
                    | Launcher::RootlessContainer),
                ),
            ) => Self::Unmanaged(launcher),
            (runtime, _) => runtime,
        }
    }

    /// Whether its clock, binaries and data can only be read during a run, and not now.
    pub const fn is_read_in_run(self) -> bool {
        match self {
            Self::Pod(pod) => !pod.has_shell,
            Self::Unit
            | Self::Process
            | Self::StaticPod(_)
            | Self::Container(_)
            | Self::Unmanaged(_)
            | Self::Embedded(_) => false,
        }
    }

    /// Whether a stop by a run deletes the member's data.
    pub const fn loses_data_on_stop(self) -> bool {
        match self {
            Self::Pod(pod) => pod.is_ephemeral,
            Self::Unit
            | Self::Process
            | Self::StaticPod(_)
            | Self::Container(_)
            | Self::Unmanaged(_)
            | Self::Embedded(_) => false,
        }
    }

    /// Whether a kubelet starts it, so that systemd knows nothing about its state or its restarts.
    pub fn is_started_by_kubelet(self) -> bool {
        match self {
            Self::StaticPod(_) | Self::Pod(_) => true,
            Self::Unmanaged(launcher) => *launcher == Launcher::Pod,
            Self::Embedded(distribution) => distribution == Distribution::Rke2,
            Self::Unit | Self::Process | Self::Container(_) => false,
        }
    }

    /// Where the manifest that defines it is now, if that is a file that a run may edit.
    pub fn manifest_path(self) -> Option<String> {
        match self {
            Self::StaticPod(pod) => Some(pod.path()),
            Self::Unit
            | Self::Process
            | Self::Container(_)
            | Self::Pod(_)
            | Self::Unmanaged(_)
            | Self::Embedded(_) => None,
        }
    }

    /// etcd's settings, if the runtime reports them itself. Otherwise, they are in the host's
    /// processes and files.
    pub const fn reported_settings(self) -> Option<&'a Settings> {
        match self {
            Self::Pod(pod) => Some(&pod.etcd.settings),
            Self::Unit
            | Self::Process
            | Self::StaticPod(_)
            | Self::Container(_)
            | Self::Unmanaged(_)
            | Self::Embedded(_) => None,
        }
    }

    /// When the running etcd started, in seconds since the epoch, if the runtime reports that itself.
    pub const fn reported_start_s(self) -> Option<i64> {
        match self {
            Self::Pod(pod) => pod.started_s,
            Self::Unit
            | Self::Process
            | Self::StaticPod(_)
            | Self::Container(_)
            | Self::Unmanaged(_)
            | Self::Embedded(_) => None,
        }
    }
}

impl ServiceFacts {
    /// The runtime that these facts alone show: a unit or a static pod.
    pub fn runtime(&self) -> Runtime<'_> {
        self.static_pod.as_ref().map_or(Runtime::Unit, Runtime::StaticPod)
    }
}

impl View {
    /// What runs etcd on a host. None if the host wasn't observed, or is a machine without a member.
    pub fn runtime(&self, host: &HostName) -> Option<Runtime<'_>> {
        match self.pod(host) {
            Some(pod) => Some(Runtime::Pod(pod)),
            None => Some(self.installation(host)?.runtime),
        }
    }

    /// Whether the runtime is trying to run the member. False if its host wasn't observed.
    pub fn is_meant_to_run(&self, host: &HostName) -> bool {
        self.runtime(host).is_some_and(|runtime| match runtime {
            Runtime::Pod(pod) => !pod.is_stopped(),
            Runtime::Unit
            | Runtime::Process
            | Runtime::StaticPod(_)
            | Runtime::Container(_)
            | Runtime::Unmanaged(_)
            | Runtime::Embedded(_) => self
                .installation_on_host(host)
                .and_then(|found| found.service())
                .is_some_and(ServiceFacts::is_running),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_runtime_answers_the_questions() {
        let manifest = StaticPodFacts {
            manifest: "/manifests/etcd.yaml".to_owned(),
            ..StaticPodFacts::default()
        };
        let container = ContainerFacts::default();
        let pod = PodFacts { is_ephemeral: true, started_s: Some(1), ..PodFacts::default() };
        let maintained = PodFacts { has_shell: true, ..PodFacts::default() };
        let table = [
            (Runtime::Unit, ""),
            (Runtime::Process, ""),
            (Runtime::StaticPod(&manifest), "kubelet manifest"),
            (Runtime::Container(&container), ""),
            (Runtime::Pod(&pod), "in-run loses-data kubelet settings start"),
            (Runtime::Pod(&maintained), "kubelet settings"),
            (Runtime::Unmanaged(&Launcher::Pod), "kubelet"),
            (Runtime::Embedded(Distribution::K3s), ""),
            (Runtime::Embedded(Distribution::Rke2), "kubelet"),
        ];
        for (runtime, expected) in table {
            let answers = [
                ("in-run", runtime.is_read_in_run()),
                ("loses-data", runtime.loses_data_on_stop()),
                ("kubelet", runtime.is_started_by_kubelet()),
                ("manifest", runtime.manifest_path().is_some()),
                ("settings", runtime.reported_settings().is_some()),
                ("start", runtime.reported_start_s().is_some()),
            ];
            let yes = answers.iter().filter(|(_, answer)| *answer);
            let yes: Vec<_> = yes.map(|(question, _)| *question).collect();
            assert_eq!(yes.join(" "), expected, "{runtime:?}");
        }
    }
}
