//! A connection to a host's port through an ordinary SSH command. It works where sshd forbids port
//! forwarding, and the host itself says whether the port is closed.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use runbook_host::text::truncate;
use runbook_model::facts::HostError;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use super::channel::Channel;
use super::command::is_plain;
use super::link::{Link, LinkError};

/// Connects to `$1` on port `$2`, prints `$3`, and then copies in both directions. Of the programs
/// that every host has, only bash can open sockets.
///
/// The first job ends the shell if we give up while it connects. Otherwise a firewall that drops
/// packets would hold one of sshd's sessions for minutes. There is no `'`, `!` or `\` in the text,
/// because the login shell may be any shell.
const PROGRAM: &str = concat!(
    r#"{ read -r; kill $$; } <&0 >/dev/null 2>&1 & "#,
    r#"exec 3<>"/dev/tcp/$1/$2"; failed=$?; exec 2>/dev/null; kill -9 %%; wait; "#,
    r#"[ $failed = 0 ] || exit 1; "#,
    r#"echo "$3"; cat <&3 & exec >/dev/null; cat >&3; kill %%"#,
);

/// Bytes that a login script may print before the program starts.
const NOISE_LIMIT: usize = 64 * 1024;

/// Why there is no pipe to a port.
#[derive(Debug)]
pub enum PipeError {
    /// The host can't be reached over SSH.
    Host(HostError),
    /// The host's own connection to the port was refused.
    Refused,
    /// The host can't run the program, or can't connect for another reason.
    Failed(String),
}

/// A stream to a port. Dropping it ends the program on the host.
pub struct Pipe(Channel);

impl Link {
    /// Connects to `address`:`port` as seen from the host. It takes one of sshd's sessions, and
    /// needs no sudo.
    pub async fn pipe(&self, address: &str, port: u16) -> Result<Pipe, PipeError> {
        if !is_plain(address) {
            return Err(PipeError::Failed(format!("`{address}` is not an address")));
        }
        let nonce = crate::frame::nonce().map_err(|e| PipeError::Failed(e.to_string()))?;
        let port = port.to_string();
        let shell = ["/usr/bin/env", "LC_ALL=C", "bash", "--norc", "-c"];
        let words = shell.into_iter().chain([PROGRAM, "bash", address, &port, &nonce]);
        let words: Vec<_> = words.map(str::to_owned).collect();
        Pipe::open(self.command(&words).await, &nonce).await
    }

    /// Connects within the network of a process, which takes root.
    pub async fn pipe_within(
        &self,
        pid: u32,
        address: IpAddr,
        port: u16,
    ) -> Result<Pipe, PipeError> {
        let nonce = crate::frame::nonce().map_err(|e| PipeError::Failed(e.to_string()))?;
        let program = format!(
            "exec env LC_ALL=C nsenter -t {pid} -n bash --norc -c '{PROGRAM}' bash {address} {port} {nonce}"
        );
        Pipe::open(self.run_with_input(&program).await, &nonce).await
    }
}

impl Pipe {
    /// Waits until the program has connected.
    async fn open(started: Result<Channel, LinkError>, nonce: &str) -> Result<Self, PipeError> {
        let mut channel = started.map_err(|error| match error {
            LinkError::NotSent(error) => PipeError::Host(error),
            LinkError::Lost(detail) => PipeError::Failed(detail),
        })?;
        let marker = format!("{nonce}\n");
        let mut seen = Vec::new();
        while let Ok(byte) = channel.output.read_u8().await
            && seen.len() < NOISE_LIMIT
        {
            seen.push(byte);
            if seen.ends_with(marker.as_bytes()) {
                return Ok(Pipe(channel));
            }
        }
        let errors = channel.error_text().await;
        Err(match errors.lines().rfind(|line| !line.trim().is_empty()) {
            Some(line) if line.ends_with("Connection refused") => PipeError::Refused,
            Some(line) => PipeError::Failed(truncate(line, 400)),
            None => PipeError::Failed("the command ended without a message".to_owned()),
        })
    }
}

impl AsyncRead for Pipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.0.output.as_mut().poll_read(cx, buf)
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.input.as_mut().poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.input.as_mut().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.input.as_mut().poll_shutdown(cx)
    }
}
