//! A kubectl that listens on this machine until it is dropped: `proxy` or `port-forward`.

use std::io::{BufRead as _, BufReader, Read};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::kubectl::KubectlError;

/// How long kubectl gets to say why it has ended.
const LAST_WORDS: Duration = Duration::from_secs(1);
const MAX_ERROR_BYTES: usize = 64 << 10;
/// Ends its process group once its input is closed, which also happens if runbook is killed.
const WATCHDOG: &str = r#"read -r _; [ -z "$1" ] || rm -f -- "$1"; kill -s KILL -- -$$"#;

/// It belongs to no runtime, so that all of a command's runtimes can share it.
#[derive(Debug)]
pub(super) struct Listener {
    kubectl: Mutex<Child>,
    watchdog: Child,
    errors: Arc<Mutex<Vec<u8>>>,
    /// Its sender is dropped when kubectl has closed its standard error.
    is_open: watch::Receiver<()>,
}

impl Listener {
    /// Waits for a line that starts with `announcement`, and returns the rest of that line. `socket`
    /// is removed when kubectl ends.
    pub async fn start(
        mut command: Command,
        announcement: &'static str,
        socket: Option<&Path>,
    ) -> Result<(Self, String), KubectlError> {
        // Their own group also keeps Ctrl-C from them: a run still has to finish its step.
        let watchdog = Command::new("/bin/sh")
            .args(["-c", WATCHDOG, "watchdog"])
            .args(socket)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        let mut kubectl = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(watchdog.id().try_into().unwrap_or(0))
            .spawn()?;
        let announced = read_announcement(kubectl.stdout.take(), announcement);
        let errors = Arc::default();
        let listener = Self {
            is_open: read_errors(kubectl.stderr.take(), Arc::clone(&errors)),
            kubectl: Mutex::new(kubectl),
            watchdog,
            errors,
        };
        match announced.await {
            Ok(rest) => Ok((listener, rest)),
            Err(_) => Err(KubectlError::parse(&listener.last_words().await)),
        }
    }

    pub fn is_running(&self) -> bool {
        let mut kubectl = self.kubectl.lock().unwrap_or_else(PoisonError::into_inner);
        matches!(kubectl.try_wait(), Ok(None))
    }

    /// Its error output, once it has ended or has had the time to.
    pub async fn last_words(&self) -> String {
        let _ = timeout(LAST_WORDS, self.is_open.clone().changed()).await;
        String::from_utf8_lossy(&self.errors.lock().unwrap_or_else(PoisonError::into_inner))
            .into_owned()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        drop(self.watchdog.stdin.take());
        let _ = self.watchdog.wait();
        if let Ok(kubectl) = self.kubectl.get_mut() {
            let _ = kubectl.kill();
            let _ = kubectl.wait();
        }
    }
}

/// Goes on reading afterward, because kubectl prints a line for each connection.
fn read_announcement(
    output: Option<impl Read + Send + 'static>,
    announcement: &'static str,
) -> oneshot::Receiver<String> {
    let (sender, receiver) = oneshot::channel();
    std::thread::spawn(move || {
        let mut lines = BufReader::new(output?).lines().map_while(Result::ok);
        let rest = lines.find_map(|line| Some(line.strip_prefix(announcement)?.to_owned()))?;
        sender.send(rest).ok()?;
        lines.last()
    });
    receiver
}

fn read_errors(
    errors: Option<impl Read + Send + 'static>,
    text: Arc<Mutex<Vec<u8>>>,
) -> watch::Receiver<()> {
    let (sender, receiver) = watch::channel(());
    std::thread::spawn(move || {
        let _sender = sender;
        let mut errors = errors?;
        let mut chunk = [0; 4096];
        while let Ok(length @ 1..) = errors.read(&mut chunk) {
            let mut text = text.lock().ok()?;
            let room = MAX_ERROR_BYTES.saturating_sub(text.len());
            text.extend(&chunk[..length.min(room)]);
        }
        Some(())
    });
    receiver
}
