//! Runs a command in a pod over a WebSocket, through the `kubectl proxy` that already runs.
//!
//! A repair starts dozens of commands. A `kubectl exec` for each would load its kubeconfig, run the
//! login plugin and read the pod again, which takes longer than most of the commands.
//!
//! The protocol is Kubernetes' `v5.channel.k8s.io`: the first byte of a message is its stream.

use std::io;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::header::{
    CONNECTION, HOST, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{Request, StatusCode};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use runbook_model::host::HostName;
use serde_json::Value;
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader, DuplexStream,
};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::kubectl::{Kind, Kubectl};
use super::maintenance_definition::TOOLS_CONTAINER;
use super::{items, text};

/// Earlier versions can't close standard input.
const PROTOCOL: &str = "v5.channel.k8s.io";
const UPGRADE_LIMIT: Duration = Duration::from_secs(5);
/// As in kubectl. Load balancers close idle connections.
const PING_PAUSE: Duration = Duration::from_secs(5);
const CHUNK_BYTES: usize = 64 << 10;

// Streams.
const STDIN: u8 = 0;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const STATUS: u8 = 3;
const END_OF_STREAM: u8 = 255;

// Opcodes and flags of a frame (RFC 6455).
const CONTINUATION: u8 = 0;
const BINARY: u8 = 2;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;
const FINAL: u8 = 0x80;
const MASKED: u8 = 0x80;

/// The connection ends with the command, or when output arrives after `output` was dropped.
pub(super) struct RemoteCommand {
    pub input: pipe::Sender,
    pub output: pipe::Receiver,
    /// Ends with the reason of a failure, as kubectl's standard error does.
    pub errors: DuplexStream,
    pub has_succeeded: JoinHandle<bool>,
}

/// None if the caller has to use `kubectl exec`, which also explains what is wrong.
pub(super) async fn open(
    kubectl: &Kubectl,
    host: &HostName,
    pod: &str,
    words: &[&str],
) -> Option<RemoteCommand> {
    if !kubectl.session.may_upgrade() {
        return None;
    }
    let mut path = format!(
        "{}/exec?container={TOOLS_CONTAINER}&stdin=true&stdout=true&stderr=true",
        kubectl.path(Kind::Pod, pod)
    );
    for word in words {
        path += "&command=";
        path.extend(utf8_percent_encode(word, NON_ALPHANUMERIC));
    }

    let proxy = kubectl.proxy(host).await.ok()?;
    let stream = UnixStream::connect(&proxy.1).await.ok()?;
    match timeout(UPGRADE_LIMIT, upgrade(stream, &path)).await {
        Ok(Ok(socket)) => RemoteCommand::over(TokioIo::new(socket)).ok(),
        // These say nothing about the next attempt.
        Ok(Err(Some(StatusCode::NOT_FOUND | StatusCode::TOO_MANY_REQUESTS))) => None,
        Ok(Err(_)) | Err(_) => {
            kubectl.session.stop_upgrading();
            None
        }
    }
}

/// The error has the server's status, if it has refused.
async fn upgrade(stream: UnixStream, path: &str) -> Result<Upgraded, Option<StatusCode>> {
    let nonce = crate::frame::nonce().or(Err(None))?;
    let request = Request::get(path)
        .header(HOST, "localhost")
        .header(CONNECTION, "Upgrade")
        .header(UPGRADE, "websocket")
        .header(SEC_WEBSOCKET_VERSION, "13")
        .header(SEC_WEBSOCKET_KEY, BASE64_STANDARD.encode(&nonce[..16]))
        .header(SEC_WEBSOCKET_PROTOCOL, PROTOCOL)
        .body(String::new())
        .or(Err(None))?;
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream));
    let (mut sender, transfer) = handshake.await.or(Err(None))?;
    tokio::spawn(transfer.with_upgrades());

    let answer = sender.send_request(request).await.or(Err(None))?;
    let protocol = answer.headers().get(SEC_WEBSOCKET_PROTOCOL);
    let is_accepted = protocol.is_some_and(|name| name == PROTOCOL);
    if answer.status() != StatusCode::SWITCHING_PROTOCOLS || !is_accepted {
        return Err(Some(answer.status()));
    }
    hyper::upgrade::on(answer).await.or(Err(None))
}

impl RemoteCommand {
    fn over(socket: impl AsyncRead + AsyncWrite + Send + 'static) -> io::Result<Self> {
        let (input, to_send) = pipe::pipe()?;
        let (mut stdout, output) = pipe::pipe()?;
        let (mut stderr, errors) = tokio::io::duplex(CHUNK_BYTES);
        let has_succeeded = tokio::spawn(async move {
            let (reader, writer) = tokio::io::split(socket);
            let (pings, to_answer) = mpsc::channel(1);
            let sending = tokio::spawn(send(to_send, writer, to_answer));
            let mut status = Vec::new();
            // Only the status shows how the command has ended, whatever happens to the connection.
            let _ = receive(reader, &mut stdout, &mut stderr, &mut status, pings).await;
            sending.abort();

            let failure = failure(&status);
            if let Some(why) = &failure {
                let _ = stderr.write_all(format!("{why}\n").as_bytes()).await;
            }
            failure.is_none()
        });
        Ok(Self {
            input,
            output,
            errors,
            has_succeeded,
        })
    }
}

/// In kubectl's words. None if the command has succeeded.
fn failure(status: &[u8]) -> Option<String> {
    let Ok(status) = serde_json::from_slice::<Value>(status) else {
        return Some("error: lost the connection to the pod".to_owned());
    };
    if status["status"] == "Success" {
        return None;
    }
    let exit = items(&status["details"]["causes"]).find(|cause| cause["reason"] == "ExitCode");
    Some(match exit {
        Some(exit) => format!(
            "command terminated with exit code {}",
            text(&exit["message"])
        ),
        None => format!("error: {}", text(&status["message"])),
    })
}

async fn send(
    mut input: pipe::Receiver,
    mut socket: impl AsyncWrite + Unpin,
    mut pings: mpsc::Receiver<Vec<u8>>,
) -> io::Result<()> {
    let mut message = vec![STDIN; 1 + CHUNK_BYTES];
    let mut is_open = true;
    loop {
        let next = tokio::select! {
            read = input.read(&mut message[1..]), if is_open => match read? {
                0 => {
                    is_open = false;
                    frame(BINARY, &[END_OF_STREAM, STDIN])
                }
                count => frame(BINARY, &message[..=count]),
            },
            Some(payload) = pings.recv() => frame(PONG, &payload),
            () = sleep(PING_PAUSE) => frame(PING, &[]),
        };
        socket.write_all(&next).await?;
        socket.flush().await?;
    }
}

/// A client's frame needs a mask, which keeps a web page from choosing the bytes that a cache sees.
/// No page is involved here, so the mask is zero, and the payload stays as it is.
fn frame(opcode: u8, payload: &[u8]) -> Vec<u8> {
    let mut frame = vec![FINAL | opcode];
    match (u8::try_from(payload.len()), u16::try_from(payload.len())) {
        (Ok(length @ ..126), _) => frame.push(MASKED | length),
        (_, Ok(length)) => {
            frame.push(MASKED | 126);
            frame.extend(length.to_be_bytes());
        }
        (_, Err(_)) => {
            frame.push(MASKED | 127);
            frame.extend((payload.len() as u64).to_be_bytes());
        }
    }
    frame.extend([0; 4]);
    frame.extend_from_slice(payload);
    frame
}

/// Passes each stream on, until the server closes the connection.
async fn receive(
    socket: impl AsyncRead + Unpin,
    stdout: &mut pipe::Sender,
    stderr: &mut DuplexStream,
    status: &mut Vec<u8>,
    pings: mpsc::Sender<Vec<u8>>,
) -> io::Result<()> {
    let mut socket = BufReader::with_capacity(CHUNK_BYTES, socket);
    let mut stream = None;
    loop {
        let opcode = socket.read_u8().await? & 0x0f;
        let length = match socket.read_u8().await? {
            126 => socket.read_u16().await?.into(),
            127 => socket.read_u64().await?,
            length @ ..126 => length.into(),
            // A server never masks a frame.
            _ => return Err(io::ErrorKind::InvalidData.into()),
        };
        let mut payload = (&mut socket).take(length);
        match opcode {
            BINARY => stream = None,
            CONTINUATION => {}
            PING | PONG if length < 126 => {
                let mut echo = Vec::new();
                payload.read_to_end(&mut echo).await?;
                // While an answer is waiting, the server needs no second one.
                if opcode == PING {
                    let _ = pings.try_send(echo);
                }
                continue;
            }
            CLOSE => return Ok(()),
            _ => return Err(io::ErrorKind::InvalidData.into()),
        }

        // A proxy may split a message anywhere, and only its first byte names the stream.
        if stream.is_none() && length > 0 {
            stream = Some(payload.read_u8().await?);
        }
        match stream {
            Some(STDOUT) => tokio::io::copy_buf(&mut payload, stdout).await?,
            Some(STDERR) => tokio::io::copy_buf(&mut payload, stderr).await?,
            Some(STATUS) if status.len() < CHUNK_BYTES && length <= CHUNK_BYTES as u64 => {
                tokio::io::copy_buf(&mut payload, status).await?
            }
            Some(_) | None => tokio::io::copy_buf(&mut payload, &mut tokio::io::sink()).await?,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connected() -> (RemoteCommand, DuplexStream) {
        let (client, server) = tokio::io::duplex(1 << 20);
        (RemoteCommand::over(client).unwrap(), server)
    }

    fn message(stream: u8, text: &str) -> Vec<u8> {
        let length = u8::try_from(1 + text.len()).unwrap();
        [&[FINAL | BINARY, length, stream], text.as_bytes()].concat()
    }

    /// The output, the errors and the success of a command whose server sends this and hangs up.
    async fn after(frames: &[Vec<u8>]) -> (String, String, bool) {
        let (mut command, mut server) = connected();
        server.write_all(&frames.concat()).await.unwrap();
        drop(server);
        let (mut output, mut errors) = (String::new(), String::new());
        command.output.read_to_string(&mut output).await.unwrap();
        command.errors.read_to_string(&mut errors).await.unwrap();
        (output, errors, command.has_succeeded.await.unwrap())
    }

    #[tokio::test]
    async fn passes_on_messages_of_any_size_and_in_any_parts() {
        let long = "x".repeat(70_000);
        let ended = after(&[
            message(STDOUT, ""),
            vec![BINARY, 0, CONTINUATION, 2, STDOUT, b'a'],
            vec![FINAL | PING, 1, b'?'],
            vec![FINAL | CONTINUATION, 1, b'b'],
            message(STDERR, "note"),
            vec![FINAL | BINARY, 126, 1, 1, STDOUT],
            long[..256].into(),
            vec![FINAL | BINARY, 127, 0, 0, 0, 0, 0, 1, 0x11, 0x71, STDOUT],
            long.clone().into(),
            message(STATUS, r#"{"status":"Success"}"#),
        ])
        .await;
        let output = format!("ab{}{long}", &long[..256]);
        assert_eq!(ended, (output, "note".to_owned(), true));
    }

    #[tokio::test]
    async fn only_the_servers_status_is_a_success() {
        let exit =
            r#"{"status":"Failure","details":{"causes":[{"reason":"ExitCode","message":"3"}]}}"#;
        for (last, why) in [
            (message(STATUS, exit), "command terminated with exit code 3"),
            (message(STATUS, r#"{"message":"gone"}"#), "error: gone"),
            (
                vec![FINAL | CLOSE, 0],
                "error: lost the connection to the pod",
            ),
            (
                vec![FINAL | BINARY],
                "error: lost the connection to the pod",
            ),
        ] {
            let ended = after(&[message(STDOUT, "a"), last]).await;
            assert_eq!(ended, ("a".to_owned(), format!("{why}\n"), false));
        }
    }

    #[tokio::test]
    async fn sends_the_input_and_then_its_end() {
        let (mut command, mut server) = connected();
        command.input.write_all(b"ab").await.unwrap();
        drop(command.input);
        let mut sent = [0; 17];
        server.read_exact(&mut sent).await.unwrap();
        assert_eq!(sent[..9], [0x82, 0x83, 0, 0, 0, 0, 0, b'a', b'b']);
        assert_eq!(sent[9..], [0x82, 0x82, 0, 0, 0, 0, 255, 0]);

        assert_eq!(frame(BINARY, &[0; 126])[..4], [0x82, 0xfe, 0, 126]);
        let long = frame(BINARY, &vec![0; 1 << 16]);
        assert_eq!(long[..10], [0x82, 0xff, 0, 0, 0, 0, 0, 1, 0, 0]);
    }

    #[tokio::test]
    async fn a_server_without_the_protocol_is_not_used() {
        for (answer, status) in [
            ("403 Forbidden\r\ncontent-length: 0", 403),
            (
                "101 Switching\r\nsec-websocket-protocol: v4.channel.k8s.io",
                101,
            ),
        ] {
            let (client, mut server) = UnixStream::pair().unwrap();
            let answering = async {
                server.read_u8().await.unwrap();
                let answer = format!("HTTP/1.1 {answer}\r\n\r\n");
                server.write_all(answer.as_bytes()).await.unwrap();
            };
            let (upgraded, ()) = tokio::join!(upgrade(client, "/exec"), answering);
            assert_eq!(upgraded.unwrap_err().unwrap(), status);
        }
    }
}
