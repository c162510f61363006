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
use futures_util::{Sink, SinkExt as _, Stream, StreamExt as _};
use http::header::{
    CONNECTION, HOST, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{Request, StatusCode};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use runbook_model::host::HostName;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::net::UnixStream;
use tokio::net::unix::pipe;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::Role;
use tokio_tungstenite::tungstenite::{Error, Message};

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
    fn over(socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> io::Result<Self> {
        let (input, to_send) = pipe::pipe()?;
        let (mut stdout, output) = pipe::pipe()?;
        let (mut stderr, errors) = tokio::io::duplex(CHUNK_BYTES);
        let has_succeeded = tokio::spawn(async move {
            let socket = WebSocketStream::from_raw_socket(socket, Role::Client, None).await;
            let (writer, reader) = socket.split();
            let sending = tokio::spawn(send(to_send, writer));
            let mut status = Vec::new();
            // Only the status shows how the command has ended, whatever happens to the connection.
            let _ = receive(reader, &mut stdout, &mut stderr, &mut status).await;
            sending.abort();

            let failure = failure(&status);
            if let Some(why) = &failure {
                let _ = stderr.write_all(format!("{why}\n").as_bytes()).await;
            }
            failure.is_none()
        });
        Ok(Self { input, output, errors, has_succeeded })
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
        Some(exit) => format!("command terminated with exit code {}", text(&exit["message"])),
        None => format!("error: {}", text(&status["message"])),
    })
}

async fn send(
    mut input: pipe::Receiver,
    mut socket: impl Sink<Message, Error = Error> + Unpin,
) -> io::Result<()> {
    let mut chunk = vec![STDIN; 1 + CHUNK_BYTES];
    let mut is_open = true;
    loop {
        let message = tokio::select! {
            read = input.read(&mut chunk[1..]), if is_open => match read? {
                0 => {
                    is_open = false;
                    Message::binary(vec![END_OF_STREAM, STDIN])
                }
                count => Message::binary(chunk[..=count].to_vec()),
            },
            () = sleep(PING_PAUSE) => Message::Ping(Vec::new().into()),
        };
        socket.send(message).await.map_err(io::Error::other)?;
    }
}

/// Passes each stream on, until the server closes the connection.
async fn receive(
    mut socket: impl Stream<Item = Result<Message, Error>> + Unpin,
    stdout: &mut pipe::Sender,
    stderr: &mut DuplexStream,
    status: &mut Vec<u8>,
) -> io::Result<()> {
    while let Some(message) = socket.next().await {
        let bytes = match message.map_err(io::Error::other)? {
            Message::Binary(bytes) => bytes,
            Message::Close(_) => break,
            Message::Text(_) | Message::Ping(_) | Message::Pong(_) | Message::Frame(_) => continue,
        };
        match bytes.split_first() {
            Some((&STDOUT, data)) => stdout.write_all(data).await?,
            Some((&STDERR, data)) => stderr.write_all(data).await?,
            Some((&STATUS, data)) if status.len() < CHUNK_BYTES => status.extend_from_slice(data),
            Some(_) | None => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn connected() -> (RemoteCommand, WebSocketStream<DuplexStream>) {
        let (client, server) = tokio::io::duplex(1 << 20);
        let server = WebSocketStream::from_raw_socket(server, Role::Server, None).await;
        (RemoteCommand::over(client).unwrap(), server)
    }

    fn message(stream: u8, text: &str) -> Message {
        Message::binary([&[stream], text.as_bytes()].concat())
    }

    /// The output, the errors and the success of a command whose server sends this and hangs up.
    async fn after(messages: &[Message]) -> (String, String, bool) {
        let (mut command, mut server) = connected().await;
        for message in messages {
            server.send(message.clone()).await.unwrap();
        }
        drop(server);
        let mut output = String::new();
        let mut errors = String::new();
        command.output.read_to_string(&mut output).await.unwrap();
        command.errors.read_to_string(&mut errors).await.unwrap();
        (output, errors, command.has_succeeded.await.unwrap())
    }

    #[tokio::test]
    async fn passes_on_each_stream() {
        let long = "x".repeat(70_000);
        let ended = after(&[
            message(STDOUT, ""),
            message(STDOUT, "a"),
            message(STDERR, "note"),
            message(STDOUT, &long),
            message(STATUS, r#"{"status":"Success"}"#),
        ])
        .await;
        assert_eq!(ended, (format!("a{long}"), "note".to_owned(), true));
    }

    #[tokio::test]
    async fn only_the_servers_status_is_a_success() {
        let exit =
            r#"{"status":"Failure","details":{"causes":[{"reason":"ExitCode","message":"3"}]}}"#;
        for (last, why) in [
            (message(STATUS, exit), "command terminated with exit code 3"),
            (message(STATUS, r#"{"message":"gone"}"#), "error: gone"),
            (Message::Close(None), "error: lost the connection to the pod"),
            (message(STDOUT, ""), "error: lost the connection to the pod"),
        ] {
            let ended = after(&[message(STDOUT, "a"), last]).await;
            assert_eq!(ended, ("a".to_owned(), format!("{why}\n"), false));
        }
    }

    #[tokio::test]
    async fn sends_the_input_and_then_its_end() {
        let (mut command, mut server) = connected().await;
        command.input.write_all(b"ab").await.unwrap();
        drop(command.input);
        for expected in [message(STDIN, "ab"), message(END_OF_STREAM, "\0")] {
            assert_eq!(server.next().await.unwrap().unwrap(), expected);
        }
    }

    #[tokio::test]
    async fn a_server_without_the_protocol_is_not_used() {
        for (answer, status) in [
            ("403 Forbidden\r\ncontent-length: 0", 403),
            ("101 Switching\r\nsec-websocket-protocol: v4.channel.k8s.io", 101),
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
