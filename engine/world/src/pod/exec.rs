//! Starts a shell in a maintenance pod.

use std::io;
use std::process::Stdio;
use std::sync::Arc;

use runbook_model::host::HostName;
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};

use super::kubectl::{Kubectl, Retries};
use super::maintenance_definition::TOOLS_CONTAINER;
use crate::transport::Launcher;

/// Its first byte proves that the pod runs the command. Until then, nothing is sent to it.
const ANNOUNCE: [&str; 4] = ["/bin/sh", "-c", r#"echo; exec "$@""#, "sh"];

pub(super) fn launcher(kubectl: Arc<Kubectl>, host: HostName, pod: String) -> Launcher {
    let container = format!("--container={TOOLS_CONTAINER}");
    let command = Arc::new(move || {
        let words = ["exec", "--stdin", &pod, &container, "--"];
        kubectl.command(&host, &words).map_err(io::Error::other)
    });
    Box::new(move |words| {
        let command = Arc::clone(&command);
        Box::pin(async move { start(&*command, &words).await })
    })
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
        let (child, said) = start(&kubectl, &["echo".into(), "ran".into()])
            .await
            .unwrap();
        let output = child.wait_with_output().await.unwrap().stdout;
        [output, said]
            .map(|text| String::from_utf8(text).unwrap().trim().to_owned())
            .into()
    }

    #[tokio::test]
    async fn only_a_busy_server_is_asked_again() {
        let busy =
            "error: unable to upgrade connection: Too many requests, please try again later.";
        assert_eq!(after(busy).await, ("ran".into(), String::new()));
        assert_eq!(
            after("not found").await,
            (String::new(), "not found".into())
        );
    }
}
