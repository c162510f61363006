//! Starts a shell or a command in a maintenance pod: through the proxy, or else with `kubectl exec`.
//!
//! A `kubectl exec` for each command is slower. It's used if the API server refuses WebSockets, if
//! the server is behind an HTTP proxy or below a path, or with
//! `KUBECTL_REMOTE_COMMAND_WEBSOCKETS=false`.

use std::io;
use std::process::Stdio;
use std::sync::Arc;

use runbook_model::host::HostName;
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};

use super::exec_socket::{self, RemoteCommand};
use super::kubectl::{Kubectl, KubectlError, Retries};
use super::maintenance_definition::TOOLS_CONTAINER;
use crate::transport::{Launcher, PodShell};

/// Its first byte proves that the pod runs the command. Until then, nothing is sent to it.
const ANNOUNCE: [&str; 4] = ["/bin/sh", "-c", r#"echo; exec "$@""#, "sh"];

pub(super) fn launcher(kubectl: Arc<Kubectl>, host: HostName, pod: String) -> Launcher {
    Box::new(move |words| {
        let kubectl = Arc::clone(&kubectl);
        let host = host.clone();
        let pod = pod.clone();
        Box::pin(async move { launch(&kubectl, &host, &pod, &words).await })
    })
}

async fn launch(
    kubectl: &Kubectl,
    host: &HostName,
    pod: &str,
    words: &[String],
) -> io::Result<PodShell> {
    let borrowed: Vec<_> = words.iter().map(String::as_str).collect();
    if let Some(command) = start_through_proxy(kubectl, host, pod, &borrowed).await {
        return Ok(PodShell {
            input: Box::pin(command.input),
            output: Box::pin(command.output),
            errors: Box::pin(command.errors),
            kubectl: None,
        });
    }

    let container = format!("--container={TOOLS_CONTAINER}");
    let exec = || {
        let words = ["exec", "--stdin", pod, &container, "--"];
        kubectl.command(host, &words).map_err(io::Error::other)
    };
    let (mut child, said) = start(&exec, words).await?;
    let streams = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let (Some(input), Some(output), Some(errors)) = streams else {
        return Err(io::Error::other("no pipes"));
    };
    Ok(PodShell {
        input: Box::pin(input),
        output: Box::pin(output),
        errors: Box::pin(io::Cursor::new(said).chain(errors)),
        kubectl: Some(Box::new(child)),
    })
}

/// Runs a command that takes no input and can be repeated. Returns its output if it has succeeded,
/// and else its errors.
pub(super) async fn run(
    kubectl: &Kubectl,
    host: &HostName,
    pod: &str,
    words: &[&str],
) -> Result<Result<Vec<u8>, Vec<u8>>, KubectlError> {
    if let Some(mut command) = start_through_proxy(kubectl, host, pod, words).await {
        drop(command.input);
        let mut output = Vec::new();
        let mut errors = Vec::new();
        tokio::try_join!(
            command.output.read_to_end(&mut output),
            command.errors.read_to_end(&mut errors)
        )?;
        let has_succeeded = command.has_succeeded.await.unwrap_or(false);
        return Ok(if has_succeeded { Ok(output) } else { Err(errors) });
    }

    let container = format!("--container={TOOLS_CONTAINER}");
    let mut command = Command::from(kubectl.command(host, &["exec", pod, &container, "--"])?);
    command.args(words).stdin(Stdio::null());
    let ended = command.process_group(0).kill_on_drop(true).output().await?;
    Ok(if ended.status.success() { Ok(ended.stdout) } else { Err(ended.stderr) })
}

/// None unless the pod runs the command.
async fn start_through_proxy(
    kubectl: &Kubectl,
    host: &HostName,
    pod: &str,
    words: &[&str],
) -> Option<RemoteCommand> {
    let words = [&ANNOUNCE, words].concat();
    let mut command = Box::pin(exec_socket::open(kubectl, host, pod, &words)).await?;
    command.output.read_u8().await.ok()?;
    Some(command)
}

async fn start(
    exec: &(impl Fn() -> io::Result<std::process::Command> + Sync),
    words: &[String],
) -> io::Result<(Child, Vec<u8>)> {
    let mut retries = Retries::default();
    loop {
        let mut child = Command::from(exec()?)
            .args(ANNOUNCE)
            .args(words)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // We handle Ctrl-C ourselves.
            .process_group(0)
            .spawn()?;
        let mut said = Vec::new();
        if let (Some(output), Some(errors)) = (&mut child.stdout, &mut child.stderr)
            && output.read_u8().await.is_err()
        {
            errors.read_to_end(&mut said).await?;
        }
        if !retries.wait_after(&String::from_utf8_lossy(&said)).await {
            return Ok((child, said));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a command prints, and what kubectl has said, if its first start fails with this message.
    async fn after(message: &str) -> (String, String) {
        let dir = tempfile::tempdir().unwrap();
        let kubectl = || {
            let mut command = std::process::Command::new("sh");
            let script = r#"if mkdir once 2>/dev/null; then echo "$0" >&2; else exec "$@"; fi"#;
            command.args(["-c", script, message]).current_dir(&dir);
            Ok(command)
        };
        let (child, said) = start(&kubectl, &["echo".into(), "ran".into()]).await.unwrap();
        let output = child.wait_with_output().await.unwrap().stdout;
        [output, said].map(|text| String::from_utf8(text).unwrap().trim().to_owned()).into()
    }

    #[tokio::test]
    async fn only_a_busy_server_is_asked_again() {
        let busy =
            "error: unable to upgrade connection: Too many requests, please try again later.";
        assert_eq!(after(busy).await, ("ran".into(), String::new()));
        assert_eq!(after("not found").await, (String::new(), "not found".into()));
    }
}
