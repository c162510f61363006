//! Routes to a member's client port: direct, through its host's SSH connection, or through kubectl.
//!
//! No failure here says that a member is down. Only its host can show that.

mod container;

use std::collections::HashMap;
use std::future::Future;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use runbook_model::cluster::SilentCause;
use runbook_model::facts::HostError;
use runbook_model::host::{HostName, MemberSpec};
use tokio::net::UnixStream;
use tokio::time::{Instant, timeout_at};

pub use self::container::ContainerPlace;
use super::connection::{MemberConnection, Stream, open_tcp};
use super::credentials::Credentials;
use super::endpoint::ClientEndpoint;
use super::error::{CallError, ConnectError};
use super::kept::KeptConnections;
use crate::pod::PortForward;
use crate::transport::{PipeError, SilentHosts};

/// Time for a direct connection before SSH is tried, but never more than a third of the caller's
/// limit.
const DIRECT_LIMIT: Duration = Duration::from_millis(1500);

/// Time for a first sign of life on a kept connection. A host that has lost power closes nothing.
const KEPT_LIMIT: Duration = Duration::from_secs(1);

/// How often a pipe must reach a member that forwarding didn't reach, before forwarding is given
/// up. The first time, the member may have started between the two attempts.
const PIPES_BEFORE_GIVING_UP: u8 = 2;

/// A stream to a port of a pod, and the kubectl that carries it.
pub type PodConnection = Result<(Box<dyn Stream>, PortForward), ConnectError>;

/// Whether a connection to a pod may use the same `kubectl port-forward` as others.
#[derive(Clone, Copy, Debug)]
pub enum Sharing {
    Shared,
    Alone,
}

/// Reaches the ports of a host over its SSH connection.
pub trait Forward: Send + Sync {
    /// None if the host isn't a pod.
    fn to_pod(
        &self,
        _: &HostName,
        _port: u16,
        _: Sharing,
    ) -> impl Future<Output = Option<PodConnection>> + Send {
        async { None }
    }

    /// Whether the host is reached over SSH. If not, only the methods for containers and pods are
    /// called.
    fn is_remote(&self, host: &HostName) -> bool;

    /// Waits until the host's SSH connection is up.
    fn log_in(&self, _: &HostName) -> impl Future<Output = Result<(), HostError>> + Send {
        async { Ok(()) }
    }

    /// The hosts that have just timed out, if anyone keeps track of them.
    fn silent_hosts(&self) -> Option<&SilentHosts> {
        None
    }

    /// Where the host's container with this name is now; none if no running one is shown.
    fn locate(
        &self,
        _: &HostName,
        _name: &str,
    ) -> impl Future<Output = Result<Option<ContainerPlace>, HostError>> + Send {
        async { Ok(None) }
    }

    /// Like [`Self::pipe`], within the network of one of the host's processes.
    fn pipe_within(
        &self,
        _: &HostName,
        _pid: u32,
        _: IpAddr,
        _port: u16,
    ) -> impl Future<Output = Result<Box<dyn Stream>, PipeError>> + Send {
        async { Err(PipeError::Failed("unreachable over SSH".to_owned())) }
    }

    /// Returns a Unix socket on the control host that leads to `address`:`port` as seen from the
    /// host. Repeated calls return the same socket while it works.
    fn forward(
        &self,
        host: &HostName,
        address: &str,
        port: u16,
    ) -> impl Future<Output = Result<PathBuf, HostError>> + Send;

    /// Connects to `address`:`port` with a program on the host.
    fn pipe(
        &self,
        host: &HostName,
        address: &str,
        port: u16,
    ) -> impl Future<Output = Result<Box<dyn Stream>, PipeError>> + Send;
}

/// Connects to every member directly.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoForward;

impl Forward for NoForward {
    fn is_remote(&self, _: &HostName) -> bool {
        false
    }

    async fn forward(&self, host: &HostName, _: &str, _: u16) -> Result<PathBuf, HostError> {
        Err(HostError::Unreachable {
            host: host.clone(),
            detail: "unreachable over SSH".to_owned(),
        })
    }

    async fn pipe(&self, _: &HostName, _: &str, _: u16) -> Result<Box<dyn Stream>, PipeError> {
        Err(PipeError::Failed("unreachable over SSH".to_owned()))
    }
}

/// The routes, in the order in which they are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// TCP to the member's address.
    Direct,
    /// ssh's port forwarding.
    Forwarded,
    /// A program on the host that copies between the port and an SSH session.
    Piped,
    /// `kubectl port-forward`, the only route to a pod.
    Kubectl,
}

/// What earlier connections showed about the routes to a host.
#[derive(Clone, Copy, Debug, Default)]
struct Experience {
    /// A direct connection timed out, although the host answers over SSH.
    skips_direct: bool,
    /// How often in a row only the pipe reached the member.
    pipes: u8,
    /// The port was closed even to the host itself.
    was_refused: bool,
}

/// What a command has learned about the routes to each host. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct KnownRoutes(Arc<Mutex<HashMap<HostName, Experience>>>);

/// Finds routes to members, and remembers by host which ones aren't worth trying.
#[derive(Debug, Default)]
pub struct Routes<F> {
    forward: F,
    pub(super) known: KnownRoutes,
    kept: KeptConnections,
}

impl<F: Forward> Routes<F> {
    pub fn new(forward: F) -> Self {
        Self { forward, known: KnownRoutes::default(), kept: KeptConnections::default() }
    }

    /// Uses the same SSH connections, and shares nothing that it learns about routes.
    #[must_use]
    pub fn without_experience(&self) -> Self
    where
        F: Clone,
    {
        Self::new(self.forward.clone())
    }

    /// Makes calls that do no harm if they're repeated: on the connection of earlier calls, and if
    /// that is broken or silent, on a new one.
    pub(super) async fn reusing<T, C: Future<Output = Result<T, CallError>>>(
        &self,
        spec: &MemberSpec,
        credentials: &Arc<Credentials>,
        limit: Duration,
        calls: impl Fn(MemberConnection) -> C,
    ) -> Result<T, CallError> {
        // Boxed, because calls are large futures, and so is every future that awaits them.
        let calls = |connection: &MemberConnection| Box::pin(calls(connection.clone()));
        if let Some(kept) = self.kept.get(spec, credentials) {
            let kept = kept.with_limit(limit);
            let answer = tokio::select! {
                biased;
                () = kept.stays_silent(KEPT_LIMIT.min(limit / 3)) => None,
                answer = calls(&kept) => Some(answer),
            };
            if !matches!(answer, Some(Ok(_))) {
                self.kept.close(&spec.host);
            }
            match answer {
                None | Some(Err(CallError::Connection(_))) => {}
                Some(answer) => return answer,
            }
        }
        let connection = self.connect(spec, credentials, limit).await?;
        let answer = calls(&connection).await?;
        // A pipe would hold one of sshd's sessions.
        if connection.route() != Route::Piped {
            self.kept.keep(spec, connection);
        }
        Ok(answer)
    }

    /// Another stream to a member's client port, by a route that has just reached the member.
    pub(super) async fn stream(&self, spec: &MemberSpec, route: Route) -> Option<Box<dyn Stream>> {
        if let Some(place) = Box::pin(self.locate(spec)).await.ok()? {
            return Box::pin(self.container_stream(spec, place, route)).await;
        }
        let old = spec.before_move();
        let spec = old.as_ref().unwrap_or(spec);
        let host = &spec.host;
        let address = &spec.address_from_host();
        let port = spec.client_port;
        match route {
            Route::Direct => self.open_direct(spec, Instant::now() + DIRECT_LIMIT).await.ok(),
            Route::Forwarded => {
                let socket = self.forward.forward(host, address, port).await.ok()?;
                Some(Box::new(UnixStream::connect(socket).await.ok()?))
            }
            Route::Kubectl => {
                let connected = self.forward.to_pod(host, port, Sharing::Shared).await?;
                Some(connected.ok()?.0)
            }
            Route::Piped => Box::pin(self.forward.pipe(host, address, port)).await.ok(),
        }
    }

    /// The connection of earlier calls, or a new one. Unlike [`Self::reusing`], silence doesn't close it.
    pub(super) async fn connection(
        &self,
        spec: &MemberSpec,
        credentials: &Arc<Credentials>,
        limit: Duration,
    ) -> Result<MemberConnection, ConnectError> {
        match self.kept.get(spec, credentials) {
            Some(kept) => Ok(kept),
            None => Box::pin(self.connect(spec, credentials, limit)).await,
        }
    }

    /// All further calls open new connections.
    pub fn close_kept(&self) {
        self.kept.close_all();
    }

    /// Connects to a member by the first route that reaches it. The time for logging in to its host
    /// doesn't count against `limit`: that says nothing about the member.
    pub async fn connect(
        &self,
        spec: &MemberSpec,
        credentials: &Arc<Credentials>,
        limit: Duration,
    ) -> Result<MemberConnection, ConnectError> {
        Box::pin(self.connect_as(Sharing::Shared, spec, credentials, limit)).await
    }

    /// A member that moves is tried at its old place first: until it has left, something else may
    /// listen at the new one.
    pub(super) async fn connect_as(
        &self,
        sharing: Sharing,
        spec: &MemberSpec,
        credentials: &Arc<Credentials>,
        limit: Duration,
    ) -> Result<MemberConnection, ConnectError> {
        if let Some(old) = spec.before_move().map(Box::new) {
            let connected = Box::pin(self.connect_at(sharing, &old, credentials, limit)).await;
            if connected.is_ok() || !spec.may_move {
                return connected;
            }
        }
        Box::pin(self.connect_at(sharing, spec, credentials, limit)).await
    }

    async fn connect_at(
        &self,
        sharing: Sharing,
        spec: &MemberSpec,
        credentials: &Arc<Credentials>,
        limit: Duration,
    ) -> Result<MemberConnection, ConnectError> {
        let place = Box::pin(self.locate(spec)).await?;
        let attempt = || Attempt { spec, credentials, deadline: Instant::now() + limit };
        while let Some(to_pod) = self.forward.to_pod(&spec.host, spec.client_port, sharing).await {
            let (stream, forward) = to_pod?;
            let error = match attempt().establish(stream, Route::Kubectl).await {
                Err(error) => Box::pin(forward.explain(error)).await,
                connected => return connected,
            };
            if !forward.has_expired() {
                return Err(error);
            }
        }
        let attempt = attempt();
        if let Some(place) = place {
            return Box::pin(self.connect_container(&attempt, place)).await;
        }
        let silent_hosts = self.forward.silent_hosts();
        if let Some(detail) = silent_hosts.and_then(|hosts| hosts.member_error(&spec.host)) {
            return Err(ConnectError::new(SilentCause::Timeout, detail));
        }
        if !self.forward.is_remote(&spec.host) {
            let stream = self.open_direct(spec, attempt.deadline).await?;
            return attempt.establish(stream, Route::Direct).await;
        }
        // Another host's loopback address must not be dialed directly: we would reach a different
        // member on this machine.
        if is_loopback(&spec.address) || self.experience(&spec.host, |e| e.skips_direct) {
            let connected = self.through_ssh(&attempt).await;
            if connected.as_ref().is_err_and(is_host_unreachable) {
                self.experience(&spec.host, |e| e.skips_direct = false);
            }
            return connected;
        }
        let short = Attempt { deadline: Instant::now() + DIRECT_LIMIT.min(limit / 3), ..attempt };
        let direct_error = match Box::pin(self.direct_or_refusal(&short)).await {
            DirectEnd::Open(stream) => return attempt.establish(stream, Route::Direct).await,
            DirectEnd::RefusedOnHost(error) => return Err(error),
            DirectEnd::Failed(error) => error,
        };
        let is_slow = direct_error.cause == SilentCause::Timeout;
        let connected = self.through_ssh(&attempt).await;
        // If a host is down, SSH adds nothing to the error of the direct connection.
        if connected.as_ref().is_err_and(is_host_unreachable) {
            if let Some(hosts) = silent_hosts.filter(|_| is_slow) {
                hosts.add_member(&spec.host, &direct_error.detail);
            }
            return Err(direct_error);
        }
        self.experience(&spec.host, |e| e.skips_direct = is_slow);
        connected
    }

    /// A member that was down is probably still down, and only its host can show that. So the host is
    /// asked at the same time, which saves two round trips in each look at a cluster that is down.
    async fn direct_or_refusal(&self, attempt: &Attempt<'_>) -> DirectEnd {
        let spec = attempt.spec;
        let was_refused = self.experience(&spec.host, |e| std::mem::take(&mut e.was_refused));
        // An open stream takes the place of an error, so that it doesn't wait for the host.
        let direct = async {
            match self.open_direct(spec, attempt.deadline).await {
                Ok(stream) => Err(stream),
                Err(error) => Ok(error),
            }
        };
        let on_host = async {
            if !was_refused {
                return Ok(None);
            }
            Ok(self.piped(attempt).await.err())
        };
        match tokio::try_join!(direct, on_host) {
            Err(stream) => DirectEnd::Open(stream),
            // After a timeout, the caller has to learn that the direct route isn't worth trying.
            Ok((direct, Some(error)))
                if error.cause == SilentCause::Refused && direct.cause != SilentCause::Timeout =>
            {
                DirectEnd::RefusedOnHost(error)
            }
            Ok((error, _)) => DirectEnd::Failed(error),
        }
    }

    async fn open_direct(
        &self,
        spec: &MemberSpec,
        deadline: Instant,
    ) -> Result<Box<dyn Stream>, ConnectError> {
        let address = if self.forward.is_remote(&spec.host) {
            spec.address.clone()
        } else {
            spec.address_from_host()
        };
        open_tcp(spec, &address, deadline).await
    }

    fn experience<T>(&self, host: &HostName, access: impl FnOnce(&mut Experience) -> T) -> T {
        let mut by_host = self.known.0.lock().unwrap_or_else(|e| e.into_inner());
        access(by_host.entry(host.clone()).or_default())
    }

    async fn through_ssh(&self, attempt: &Attempt<'_>) -> Result<MemberConnection, ConnectError> {
        let host = &attempt.spec.host;
        let began = Instant::now();
        let logged_in = self.forward.log_in(host).await;
        logged_in.map_err(|e| ConnectError::new(SilentCause::HostUnreachable, e.to_string()))?;
        let attempt = &Attempt { deadline: attempt.deadline + began.elapsed(), ..*attempt };
        if self.experience(host, |e| e.pipes) < PIPES_BEFORE_GIVING_UP {
            match self.forwarded(attempt).await {
                Err(error) if error.cause == SilentCause::NoRoute => {}
                Err(error) => return Err(error),
                Ok(connection) => {
                    self.experience(host, |e| e.pipes = 0);
                    return Ok(connection);
                }
            }
        }
        let connection = self.piped(attempt).await?;
        self.experience(host, |e| e.pipes = e.pipes.saturating_add(1));
        Ok(connection)
    }

    /// Fails with [`SilentCause::NoRoute`] if ssh closes the connection. It does that both for a
    /// closed port and if sshd forbids forwarding.
    async fn forwarded(&self, attempt: &Attempt<'_>) -> Result<MemberConnection, ConnectError> {
        let spec = attempt.spec;
        let address = spec.address_from_host();
        let forward = self.forward.forward(&spec.host, &address, spec.client_port);
        let unreachable = |detail| ConnectError::new(SilentCause::HostUnreachable, detail);
        let socket = match timeout_at(attempt.deadline, forward).await {
            Ok(socket) => socket.map_err(|error| unreachable(error.to_string()))?,
            Err(_) => {
                let host = &spec.host;
                let detail = format!("timed out while connecting to `{host}` over SSH");
                return Err(unreachable(detail));
            }
        };
        let stream = UnixStream::connect(socket).await;
        let stream = stream.map_err(|e| ConnectError::new(SilentCause::NoRoute, e.to_string()))?;
        attempt.establish(Box::new(stream), Route::Forwarded).await
    }

    async fn piped(&self, attempt: &Attempt<'_>) -> Result<MemberConnection, ConnectError> {
        let spec = attempt.spec;
        let host = &spec.host;
        let endpoint = ClientEndpoint::new(spec, Route::Piped);
        let address = spec.address_from_host();
        let pipe = Box::pin(self.forward.pipe(host, &address, spec.client_port));
        let (cause, detail) = match timeout_at(attempt.deadline, pipe).await {
            Ok(Ok(stream)) => return attempt.establish(stream, Route::Piped).await,
            Ok(Err(PipeError::Host(error))) => (SilentCause::HostUnreachable, error.to_string()),
            Ok(Err(PipeError::Refused)) => {
                self.experience(host, |e| e.was_refused = true);
                let detail = format!("{endpoint} refuses connections, even from `{host}`");
                (SilentCause::Refused, detail)
            }
            Ok(Err(PipeError::Failed(why))) => (
                SilentCause::NoRoute,
                format!(
                    "{endpoint} can't be reached directly, by ssh's port forwarding, or with bash on `{host}`: {why}"
                ),
            ),
            Err(_) => (
                SilentCause::NoRoute,
                format!(
                    "{endpoint} can't be reached directly or by ssh's port forwarding, and bash on `{host}` didn't connect in time"
                ),
            ),
        };
        Err(ConnectError::new(cause, detail))
    }
}

/// How an attempt at a direct connection has ended.
enum DirectEnd {
    Open(Box<dyn Stream>),
    /// No other route can succeed.
    RefusedOnHost(ConnectError),
    Failed(ConnectError),
}

/// One call of [`Routes::connect`].
struct Attempt<'a> {
    spec: &'a MemberSpec,
    credentials: &'a Arc<Credentials>,
    deadline: Instant,
}

impl Attempt<'_> {
    async fn establish(
        &self,
        stream: Box<dyn Stream>,
        route: Route,
    ) -> Result<MemberConnection, ConnectError> {
        let endpoint = ClientEndpoint::new(self.spec, route);
        let spec = self.spec;
        let credentials = self.credentials;
        // Boxed, because it's a large future, and each route would hold a copy.
        let establish = MemberConnection::establish;
        Box::pin(establish(stream, spec, endpoint, credentials, self.deadline)).await
    }
}

fn is_host_unreachable(error: &ConnectError) -> bool {
    error.cause == SilentCause::HostUnreachable
}

fn is_loopback(address: &str) -> bool {
    address == "localhost" || address.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}
