//! A connection to a port of a pod.
//!
//! Each connection has a `kubectl port-forward` of its own. kubectl exits when any of its connections
//! is reset, so a shared one would let a finished query break a backup.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use runbook_model::cluster::SilentCause;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, BufReader, ReadBuf,
};
use tokio::net::TcpStream;
use tokio::process::Child;
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::Pod;
use super::kubectl::{KubectlError, Watchdog};
use crate::etcd::{ConnectError, Stream};

/// How long kubectl gets to say why it has closed a connection.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// A running `kubectl port-forward`. It ends with its last clone.
#[derive(Clone)]
pub struct PortForward {
    process: Arc<Mutex<(Child, Watchdog)>>,
    port: u16,
}

impl Pod {
    pub async fn forward(&self, port: u16) -> Result<(Box<dyn Stream>, PortForward), ConnectError> {
        let opened = Box::pin(self.open_forward(port)).await;
        opened.map_err(|error| ConnectError::new(SilentCause::NoForward, error.detail))
    }

    async fn open_forward(
        &self,
        port: u16,
    ) -> Result<(Box<dyn Stream>, PortForward), KubectlError> {
        let (pod, ports) = (format!("pod/{}", self.name), format!(":{port}"));
        let words = ["port-forward", "--address=127.0.0.1", &pod, &ports];
        let (mut child, watchdog) = self.kubectl.start(&self.host, &words)?;
        drop(child.stdin.take());
        let Some(local_port) = self.kubectl.in_time(local_port(&mut child)).await? else {
            return Err(KubectlError::parse(&last_words(&mut child).await));
        };
        let tcp = TcpStream::connect(("127.0.0.1", local_port)).await;
        let tcp = tcp.map_err(|_| KubectlError::failed("`kubectl port-forward` ended at once"))?;
        tcp.set_nodelay(true)?;
        let process = Arc::new(Mutex::new((child, watchdog)));
        let forward = PortForward { process, port };
        Ok((
            Box::new(ForwardedStream {
                tcp,
                _forward: forward.clone(),
            }),
            forward,
        ))
    }
}

/// None if kubectl ends without listening.
async fn local_port(child: &mut Child) -> Option<u16> {
    let mut lines = BufReader::new(child.stdout.as_mut()?).lines();
    loop {
        if let Some(rest) = lines
            .next_line()
            .await
            .ok()??
            .strip_prefix("Forwarding from 127.0.0.1:")
        {
            return rest.split(' ').next()?.parse().ok();
        }
    }
}

async fn last_words(child: &mut Child) -> String {
    let mut errors = Vec::new();
    if let Some(stderr) = &mut child.stderr {
        let _ = timeout(LAST_WORDS, stderr.take(64 << 10).read_to_end(&mut errors)).await;
    }
    String::from_utf8_lossy(&errors).into_owned()
}

impl PortForward {
    /// kubectl accepts a connection before the pod does. So only its message shows whether it was the
    /// member that closed the connection.
    pub(crate) async fn explain(&self, error: ConnectError) -> ConnectError {
        if !matches!(error.cause, SilentCause::Scheme | SilentCause::Error) {
            return error;
        }
        let child = &mut self.process.lock().await.0;
        let said = last_words(child).await;
        let says = |text| said.to_ascii_lowercase().contains(text);
        if says("connection refused") {
            return ConnectError::new(
                SilentCause::Refused,
                format!("port {} of its pod refuses connections", self.port),
            );
        }
        let still_forwards = said.is_empty() && matches!(child.try_wait(), Ok(None));
        match still_forwards || says("reset by peer") || says("broken pipe") {
            true => error,
            false => ConnectError::new(SilentCause::NoForward, KubectlError::parse(&said).detail),
        }
    }
}

struct ForwardedStream {
    tcp: TcpStream,
    _forward: PortForward,
}

impl AsyncRead for ForwardedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_read(cx, buf)
    }
}

impl AsyncWrite for ForwardedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tcp).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tcp).poll_shutdown(cx)
    }
}
