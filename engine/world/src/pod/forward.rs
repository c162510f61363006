//! A connection to a port of a pod.
//!
//! kubectl exits when any of its connections is reset. So connections that share a `kubectl
//! port-forward` are closed gently, and a backup gets a forward of its own.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use runbook_model::cluster::SilentCause;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::kubectl::{KubectlError, Retries};
use super::listener::Listener;
use super::{Pod, text};
use crate::etcd::{ConnectError, PodConnection, Sharing};

/// How long the pod gets to close its side of a connection.
const CLOSE_LIMIT: Duration = Duration::from_secs(5);

pub(super) type SharedForward = Arc<Mutex<Option<PortForward>>>;

/// A running `kubectl port-forward`. It ends with its last clone.
#[derive(Clone, Debug)]
pub struct PortForward {
    listener: Arc<Listener>,
    local_port: u16,
    port: u16,
    /// It was started for an earlier connection, so its pod may have been replaced since.
    is_reused: bool,
}

impl Pod {
    pub async fn forward(&self, port: u16, sharing: Sharing) -> PodConnection {
        let opened = async {
            let forward = match sharing {
                Sharing::Shared => self.shared_forward(port).await?,
                Sharing::Alone => self.start_forward(port).await?,
            };
            forward.connect().await
        };
        let opened = Box::pin(opened).await;
        opened.map_err(|error| ConnectError::new(SilentCause::NoForward, error.detail))
    }

    async fn shared_forward(&self, port: u16) -> Result<PortForward, KubectlError> {
        let mut all = self.kubectl.session.forwards.lock().await;
        let shared = Arc::clone(all.entry((self.name.clone(), port)).or_default());
        drop(all);
        let mut shared = shared.lock().await;
        if let Some(known) = shared.clone().filter(|known| known.listener.is_running()) {
            return Ok(PortForward { is_reused: true, ..known });
        }
        Ok(shared.insert(self.start_forward(port).await?).clone())
    }

    async fn start_forward(&self, port: u16) -> Result<PortForward, KubectlError> {
        // kubectl would only find this out again, and each query of a held pod would start one.
        let found = self.read(Duration::ZERO).await?;
        let phase = text(&found["status"]["phase"]);
        if phase != "Running" {
            return Err(KubectlError::failed(format!("its pod isn't running ({phase})")));
        }

        let pod = format!("pod/{}", self.name);
        let ports = format!(":{port}");
        let words = ["port-forward", "--address=127.0.0.1", &pod, &ports];
        let mut retries = Retries::default();
        let (listener, rest) = loop {
            let command = self.kubectl.command(&self.host, &words)?;
            let started = Listener::start(command, "Forwarding from 127.0.0.1:", None);
            match self.kubectl.in_time(started).await? {
                Err(error) if retries.wait_after(&error.detail).await => {}
                started => break started?,
            }
        };
        let local_port = rest.split(' ').next().and_then(|port| port.parse().ok());
        Ok(PortForward {
            listener: Arc::new(listener),
            local_port: local_port
                .ok_or_else(|| KubectlError::failed("`kubectl port-forward` names no port"))?,
            port,
            is_reused: false,
        })
    }
}

impl PortForward {
    async fn connect(self) -> Result<(Box<dyn crate::etcd::Stream>, Self), KubectlError> {
        let tcp = TcpStream::connect(("127.0.0.1", self.local_port)).await;
        let tcp = tcp.map_err(|_| KubectlError::failed("`kubectl port-forward` ended at once"))?;
        tcp.set_nodelay(true)?;
        let stream = ForwardedStream { tcp: Some(tcp), _forward: self.clone() };
        Ok((Box::new(stream), self))
    }

    /// Whether a connection may have failed because of an earlier one, or because of an earlier pod.
    pub(crate) fn has_expired(&self) -> bool {
        self.is_reused && !self.listener.is_running()
    }

    /// kubectl accepts a connection before the pod does. So only its message shows whether it was the
    /// member that closed the connection.
    pub(crate) async fn explain(&self, error: ConnectError) -> ConnectError {
        if !matches!(error.cause, SilentCause::Scheme | SilentCause::Error) {
            return error;
        }
        let said = self.listener.last_words().await;
        let says = |text| said.to_ascii_lowercase().contains(text);
        if says("connection refused") {
            return ConnectError::new(
                SilentCause::Refused,
                format!("port {} of its pod refuses connections", self.port),
            );
        }
        let still_forwards = said.is_empty() && self.listener.is_running();
        if still_forwards || says("reset by peer") || says("broken pipe") {
            error
        } else {
            ConnectError::new(SilentCause::NoForward, KubectlError::parse(&said).detail)
        }
    }
}

struct ForwardedStream {
    /// None once it is dropped.
    tcp: Option<TcpStream>,
    _forward: PortForward,
}

impl ForwardedStream {
    fn poll<T>(
        &mut self,
        poll: impl FnOnce(Pin<&mut TcpStream>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match &mut self.tcp {
            Some(tcp) => poll(Pin::new(tcp)),
            None => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl Drop for ForwardedStream {
    /// Reads what the member still sends. Otherwise the connection would be reset.
    fn drop(&mut self) {
        if let (Some(mut tcp), Ok(runtime)) = (self.tcp.take(), Handle::try_current()) {
            runtime.spawn(timeout(CLOSE_LIMIT, async move {
                tcp.shutdown().await?;
                tokio::io::copy(&mut tcp, &mut tokio::io::sink()).await
            }));
        }
    }
}

impl AsyncRead for ForwardedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll(|tcp| tcp.poll_read(cx, buf))
    }
}

impl AsyncWrite for ForwardedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll(|tcp| tcp.poll_write(cx, buf))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|tcp| tcp.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|tcp| tcp.poll_shutdown(cx))
    }
}
