//! What general code may ask about where a member runs, even if its host wasn't observed.
//!
//! Each question is one `match`, so the compiler lists them all when a platform is added.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use crate::facts::HostFacts;
use crate::host::{HostName, MemberSpec, ServiceManager};
use crate::view::View;

/// Where a member runs. This is the part of its [`Runtime`](super::Runtime) that a [`MemberSpec`]
/// shows, so it is also known for an unreachable host and in a stored plan.
///
/// Each platform limits a run more than the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Platform {
    /// A unit, a plain process, a static pod or a distribution.
    Host,
    /// A container of Docker or Podman.
    Container,
    /// A pod of a StatefulSet.
    Pod,
}

impl Platform {
    /// The platform of a cluster. If the members differ, the most limiting one counts.
    pub fn from_members<'a>(members: impl IntoIterator<Item = &'a MemberSpec>) -> Self {
        let platforms = members.into_iter().map(MemberSpec::platform);
        platforms.max().unwrap_or(Self::Host)
    }

    /// Whether the inventory's host is a machine: it has a lasting address, and runbook can read its
    /// files and run commands on it at any time.
    pub const fn has_own_host(self) -> bool {
        match self {
            Self::Host | Self::Container => true,
            Self::Pod => false,
        }
    }

    /// Whether etcd has binaries, paths and ports of its own, apart from those of a host. A static
    /// pod isn't isolated in this sense, because it uses the host's network and directories.
    pub const fn is_isolated(self) -> bool {
        match self {
            Self::Host => false,
            Self::Container | Self::Pod => true,
        }
    }

    /// Whether a controller, and not the inventory, decides which members exist. It creates all of
    /// them from one template, with their version, settings and certificates, and keeps starting them.
    pub const fn is_orchestrated(self) -> bool {
        match self {
            Self::Host | Self::Container => false,
            Self::Pod => true,
        }
    }

    /// Whether runbook reaches the member through an API server of Kubernetes. Connections are slow
    /// then, a Lease holds the lock and the history, and credentials can come from Secrets.
    pub const fn uses_kubernetes_api(self) -> bool {
        match self {
            Self::Host | Self::Container => false,
            Self::Pod => true,
        }
    }
}

impl ServiceManager {
    /// Whether runbook starts etcd itself. Then only the member's own files say how it starts, and
    /// whether it runs.
    pub const fn is_runbook(self) -> bool {
        match self {
            Self::Systemd => false,
            Self::Process => true,
        }
    }
}

impl MemberSpec {
    pub const fn platform(&self) -> Platform {
        if self.is_pod {
            Platform::Pod
        } else if self.container.is_some() {
            Platform::Container
        } else {
            Platform::Host
        }
    }

    /// The container whose definition has the member's settings. Runs never change that definition,
    /// so a member without data always joins, whatever those settings say.
    pub fn defining_container(&self) -> Option<&str> {
        match self.platform() {
            Platform::Host => None,
            Platform::Container => self.container.as_deref(),
            Platform::Pod => Some(self.container.as_deref().unwrap_or(self.host.as_str())),
        }
    }
}

impl HostFacts {
    /// The platform that the probe found. It can differ from the member's: a container may be gone,
    /// and a simulated host is never a pod.
    pub const fn platform(&self) -> Platform {
        if self.pod.is_some() {
            Platform::Pod
        } else if self.container.is_some() {
            Platform::Container
        } else {
            Platform::Host
        }
    }
}

impl View {
    /// The platform of the cluster, whether or not its hosts were observed.
    pub fn platform(&self) -> Platform {
        Platform::from_members(self.specs.values())
    }

    /// The platform that was found on a host. None if the host wasn't observed.
    pub fn observed_platform(&self, host: &HostName) -> Option<Platform> {
        self.facts(host).map(HostFacts::platform)
    }

    /// Whether the probe found that this host isn't a machine. False if the host wasn't observed.
    pub fn lacks_own_host(&self, host: &HostName) -> bool {
        self.observed_platform(host).is_some_and(|found| !found.has_own_host())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(is_pod: bool, container: Option<&str>) -> MemberSpec {
        MemberSpec { is_pod, container: container.map(str::to_owned), ..MemberSpec::default() }
    }

    #[test]
    fn each_platform_answers_the_questions() {
        let answers = |platform: Platform| {
            [
                platform.has_own_host(),
                platform.is_isolated(),
                platform.is_orchestrated(),
                platform.uses_kubernetes_api(),
            ]
        };
        assert_eq!(answers(Platform::Host), [true, false, false, false]);
        assert_eq!(answers(Platform::Container), [true, true, false, false]);
        assert_eq!(answers(Platform::Pod), [false, true, true, true]);
    }

    #[test]
    fn the_most_limiting_member_decides_for_the_cluster() {
        let members =
            [member(false, None), member(false, Some("etcd")), member(true, Some("etcd"))];
        let of_first = |count: usize| Platform::from_members(&members[..count]);
        assert_eq!(of_first(0), Platform::Host);
        assert_eq!(of_first(1), Platform::Host);
        assert_eq!(of_first(2), Platform::Container);
        assert_eq!(of_first(3), Platform::Pod);
    }
}
