//! Forwards ports of hosts through their SSH connections, and ports of pods with kubectl.

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use openssh::{ForwardType, Session, Socket};
use runbook_host::locate_container;
use runbook_model::facts::HostError;
use runbook_model::host::HostName;
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::etcd::{ContainerPlace, Forward, PipeError, PodConnection, Sharing, Stream};
use crate::frame::FrameReader;
use crate::real::apply::receipt::connection_error;
use crate::real::world::RealWorldState;
use crate::transport::{LinkError, SilentHosts};

/// Time for the ssh master to set up a forward.
const LIMIT: Duration = Duration::from_secs(5);

/// Forwards ports of hosts to Unix sockets on the control host.
#[derive(Clone)]
pub struct SshForwarder {
    state: Arc<RealWorldState>,
    open: Arc<Mutex<HashMap<ForwardTarget, OpenForward>>>,
}

impl std::fmt::Debug for SshForwarder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SshForwarder").finish_non_exhaustive()
    }
}

/// An address and port as seen from a host.
#[derive(PartialEq, Eq, Hash)]
struct ForwardTarget {
    host: HostName,
    address: String,
    port: u16,
}

/// A forward that an ssh master keeps open.
struct OpenForward {
    session: Arc<Session>,
    socket: PathBuf,
}

impl Drop for OpenForward {
    fn drop(&mut self) {
        // The master closes the socket only when it exits, and leaves the file behind.
        let _ = std::fs::remove_file(&self.socket);
    }
}

impl SshForwarder {
    pub(crate) fn new(state: Arc<RealWorldState>) -> Self {
        Self { state, open: Arc::default() }
    }
}

impl Forward for SshForwarder {
    fn is_remote(&self, host: &HostName) -> bool {
        self.state.link(host).is_ok_and(|link| !link.is_local())
    }

    async fn to_pod(&self, host: &HostName, port: u16, sharing: Sharing) -> Option<PodConnection> {
        self.state.access(host).ok()?.forward(port, sharing).await
    }

    async fn log_in(&self, host: &HostName) -> Result<(), HostError> {
        self.state.link(host)?.connect().await
    }

    fn silent_hosts(&self) -> Option<&SilentHosts> {
        Some(&self.state.settings.silent_hosts)
    }

    async fn locate(
        &self,
        host: &HostName,
        name: &str,
    ) -> Result<Option<ContainerPlace>, HostError> {
        let link = self.state.link(host)?;
        let garbled = |detail| HostError::Garbled { host: host.clone(), detail };
        let nonce = crate::frame::nonce().map_err(|e| garbled(e.to_string()))?;
        let program = locate_container(&nonce, name).map_err(|e| garbled(e.to_string()))?;
        let ask = || async {
            let mut channel = link.run(&program).await.map_err(|error| match error {
                LinkError::NotSent(error) => error,
                LinkError::Lost(detail) => garbled(detail),
            })?;
            let mut frames = FrameReader::new(&mut channel.output, &nonce);
            let mut place = None;
            while let Some(frame) = frames.next().await {
                if frame.tag() == "end" {
                    drop(frames);
                    link.release(channel);
                    return Ok(place);
                }
                place = place.or(ContainerPlace::parse(&frame.text()));
            }
            let noise = frames.noise();
            drop(frames);
            Err(connection_error(&link, &mut channel, &noise).await)
        };
        link.within(self.state.settings.probe_timeout_s, Box::pin(link.with_retry(ask))).await
    }

    async fn pipe_within(
        &self,
        host: &HostName,
        pid: u32,
        address: IpAddr,
        port: u16,
    ) -> Result<Box<dyn Stream>, PipeError> {
        let link = self.state.link(host).map_err(PipeError::Host)?;
        Ok(Box::new(link.pipe_within(pid, address, port).await?))
    }

    async fn pipe(
        &self,
        host: &HostName,
        address: &str,
        port: u16,
    ) -> Result<Box<dyn Stream>, PipeError> {
        let link = self.state.link(host).map_err(PipeError::Host)?;
        Ok(Box::new(link.pipe(address, port).await?))
    }

    async fn forward(
        &self,
        host: &HostName,
        address: &str,
        port: u16,
    ) -> Result<PathBuf, HostError> {
        let link = self.state.link(host)?;
        let session = link.live_session().await?;
        let target = ForwardTarget { host: host.clone(), address: address.to_owned(), port };
        let mut open = self.open.lock().await;
        if let Some(forward) =
            open.get(&target).filter(|f| Arc::ptr_eq(&f.session, &session) && f.socket.exists())
        {
            return Ok(forward.socket.clone());
        }
        let failed = |detail: String| HostError::Unreachable { host: host.clone(), detail };
        let name = crate::frame::nonce().map_err(|e| failed(e.to_string()))?;
        let socket = self.state.settings.control_state_dir.join(format!("f{}", &name[..12]));
        let local = Socket::UnixSocket { path: socket.clone().into() };
        let remote = Socket::TcpSocket { host: address.into(), port };
        match timeout(LIMIT, session.request_port_forward(ForwardType::Local, local, remote)).await
        {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                return Err(failed(format!("its port {port} cannot be forwarded: {error}")));
            }
            Err(_) => {
                return Err(HostError::Timeout { host: host.clone(), limit_s: LIMIT.as_secs() });
            }
        }
        open.insert(target, OpenForward { session, socket: socket.clone() });
        Ok(socket)
    }
}
