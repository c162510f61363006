//! Routes to a member whose container has a network of its own.
//!
//! Its host is asked for each new connection: after a restart, the old address may be another member's.

use std::net::IpAddr;

use runbook_model::cluster::SilentCause;
use runbook_model::host::MemberSpec;
use tokio::net::{TcpStream, UnixStream};
use tokio::time::{Instant, timeout, timeout_at};

use super::{Attempt, DIRECT_LIMIT, Forward, Route, Routes};
use crate::etcd::connection::{MemberConnection, Stream};
use crate::etcd::error::ConnectError;
use crate::transport::PipeError;

/// Where a running container is.
#[derive(Clone, Copy, Debug)]
pub struct ContainerPlace {
    pub pid: u32,
    pub has_host_network: bool,
    pub address: Option<IpAddr>,
}

impl ContainerPlace {
    /// Reads the process, the network and the addresses. None if the container doesn't run.
    pub(crate) fn parse(line: &str) -> Option<Self> {
        let mut words = line.split(' ');
        Some(Self {
            pid: words.next()?.parse().ok().filter(|pid| *pid != 0)?,
            has_host_network: words.next()? == "host",
            address: words.find_map(|word| word.trim().parse().ok()),
        })
    }
}

/// The member's container, unless it is known to have the host's network.
fn to_locate(spec: &MemberSpec) -> Option<&str> {
    let may_have_network = spec.container_port.is_some() || !spec.found.contains("etcd_container");
    spec.container.as_deref().filter(|_| may_have_network)
}

impl<F: Forward> Routes<F> {
    /// None if the member is reached at its own address, like a member without a container.
    pub(super) async fn locate(
        &self,
        spec: &MemberSpec,
    ) -> Result<Option<ContainerPlace>, ConnectError> {
        let Some(name) = to_locate(spec) else {
            return Ok(None);
        };
        match self.forward.locate(&spec.host, name).await {
            // Until discovery has found the address, the container's name stands in for it.
            Ok(Some(place)) => {
                Ok(Some(place).filter(|place| !place.has_host_network || spec.address == name))
            }
            Ok(None) => Err(ConnectError::new(
                SilentCause::Refused,
                format!("its host shows no running container `{name}`"),
            )),
            Err(error) => Err(ConnectError::new(SilentCause::HostUnreachable, error.to_string())),
        }
    }

    /// Connects to the container's address from its host, or else from within its network. That also
    /// reaches networks to which the host has no route, and an etcd that listens on loopback.
    pub(super) async fn connect_container(
        &self,
        attempt: &Attempt<'_>,
        place: ContainerPlace,
    ) -> Result<MemberConnection, ConnectError> {
        let spec = attempt.spec;
        let route =
            if self.forward.is_remote(&spec.host) { Route::Forwarded } else { Route::Direct };
        if let Some(stream) = self.container_stream(spec, place, route).await {
            match attempt.establish(stream, route).await {
                Err(error) if error.cause == SilentCause::NoRoute => {}
                connected => return connected,
            }
        }
        let name = spec.container.as_deref().unwrap_or_default();
        let deadline = attempt.deadline.max(Instant::now() + DIRECT_LIMIT);
        let (cause, detail) = match timeout_at(deadline, self.enter(spec, place)).await {
            Ok(Ok(stream)) => {
                return Attempt { deadline, ..*attempt }.establish(stream, Route::Piped).await;
            }
            Ok(Err(PipeError::Host(error))) => (SilentCause::HostUnreachable, error.to_string()),
            Ok(Err(PipeError::Refused)) => (
                SilentCause::Refused,
                format!("port {} of the container `{name}` refuses connections", port(spec)),
            ),
            Ok(Err(PipeError::Failed(why))) => (
                SilentCause::NoRoute,
                format!(
                    "the container `{name}` can't be reached from its host, nor as root from within its network: {why}"
                ),
            ),
            Err(_) => {
                (SilentCause::NoRoute, format!("no connection to the container `{name}` in time"))
            }
        };
        Err(ConnectError::new(cause, detail))
    }

    pub(super) async fn container_stream(
        &self,
        spec: &MemberSpec,
        place: ContainerPlace,
        route: Route,
    ) -> Option<Box<dyn Stream>> {
        match route {
            Route::Kubectl => None,
            Route::Direct => {
                let stream =
                    timeout(DIRECT_LIMIT, TcpStream::connect((place.address?, port(spec))))
                        .await
                        .ok()?
                        .ok()?;
                stream.set_nodelay(true).ok()?;
                Some(Box::new(stream))
            }
            Route::Forwarded => {
                let socket = self
                    .forward
                    .forward(&spec.host, &place.address?.to_string(), port(spec))
                    .await
                    .ok()?;
                Some(Box::new(UnixStream::connect(socket).await.ok()?))
            }
            Route::Piped => self.enter(spec, place).await.ok(),
        }
    }

    async fn enter(
        &self,
        spec: &MemberSpec,
        place: ContainerPlace,
    ) -> Result<Box<dyn Stream>, PipeError> {
        let pipe = |address| {
            Box::pin(self.forward.pipe_within(&spec.host, place.pid, address, port(spec)))
        };
        match (pipe(IpAddr::from([127, 0, 0, 1])).await, place.address) {
            (Err(PipeError::Refused), Some(address)) => pipe(address).await,
            (piped, _) => piped,
        }
    }
}

fn port(spec: &MemberSpec) -> u16 {
    spec.container_port.unwrap_or(spec.client_port)
}
