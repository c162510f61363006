//! Runs a runbook's shell commands on the control node: as the operator, with the operator's
//! environment and working directory.

use std::io;
use std::process::{Output, Stdio};
use std::time::Duration;

use runbook_host::text::escape_line;
use runbook_model::facts::{HostError, HostFacts};
use runbook_model::host::HostName;
use runbook_model::program::{OUTPUT_LIMIT, Program, ProgramEnd, TIME_LIMIT_S};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::Command;
use tokio::time::Instant;

/// Bytes to keep of each stream.
const STREAM_LIMIT: u64 = 16 << 20;

/// The facts of the control node, which are only the results of a condition's commands.
pub(crate) async fn probe(programs: &[Program]) -> Result<HostFacts, HostError> {
    let mut facts = HostFacts::default();
    for program in programs {
        let deadline = Instant::now() + Duration::from_secs(TIME_LIMIT_S);
        let ended = run(command(&program.script, &program.env), deadline).await;
        let ended = ended.map_err(|error| HostError::Garbled {
            host: HostName::here(),
            detail: format!("/bin/sh can't be run: {error}"),
        })?;
        facts.programs.push((program.clone(), program_end(ended)));
    }
    Ok(facts)
}

fn program_end(ended: Option<Output>) -> ProgramEnd {
    let Some(mut ended) = ended else {
        return ProgramEnd::TimedOut;
    };
    match ended.status.code() {
        Some(0) => {
            ended.stdout.truncate(OUTPUT_LIMIT + 1);
            ProgramEnd::Succeeded { output: ended.stdout }
        }
        Some(status) => {
            let errors = String::from_utf8_lossy(&ended.stderr);
            let last = errors.lines().rfind(|line| !line.trim().is_empty());
            let error = escape_line(last.unwrap_or_default().as_bytes());
            ProgramEnd::Failed { status, error }
        }
        // As on a host, a command that was killed has neither succeeded nor failed.
        None => ProgramEnd::TimedOut,
    }
}

pub(crate) fn command(script: &str, env: &[(String, String)]) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", script]).envs(env.iter().cloned());
    command
}

/// Returns None if the command was stopped at the deadline.
pub(crate) async fn run(mut command: Command, deadline: Instant) -> io::Result<Option<Output>> {
    // In a group of its own, it can finish after the first Ctrl-C, like work on hosts.
    command.process_group(0).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn()?;
    let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));

    let ended = async {
        let (stdout, stderr) =
            tokio::try_join!(read(child.stdout.take()), read(child.stderr.take()))?;
        Ok(Output { status: child.wait().await?, stdout, stderr })
    };
    if let Ok(ended) = tokio::time::timeout_at(deadline, ended).await {
        return ended.map(Some);
    }
    if let Some(group) = group {
        let _ = kill_process_group(group, Signal::KILL);
    }
    Ok(None)
}

async fn read(stream: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(mut stream) = stream {
        (&mut stream).take(STREAM_LIMIT).read_to_end(&mut bytes).await?;
        if tokio::io::copy(&mut stream, &mut tokio::io::sink()).await? > 0 {
            // Half of a secret wouldn't be masked.
            let line_end = bytes.iter().rposition(|byte| *byte == b'\n');
            bytes.truncate(line_end.filter(|end| *end > OUTPUT_LIMIT).unwrap_or(bytes.len()));
            bytes.extend(b"\n(the rest is omitted)");
        }
    }
    Ok(bytes)
}
