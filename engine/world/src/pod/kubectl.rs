//! Starts kubectl, and explains its errors.

use std::collections::HashMap;
use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use runbook_model::host::HostName;
use runbook_model::pod::{KubectlFault, KubectlOptions};
use serde_json::Value;
use tokio::io::AsyncWriteExt as _;
use tokio::process::{Child, Command};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::session::Session;
use crate::settings::WorldSettings;
use crate::text::{escape_line, truncate};
use crate::transport::ConnectionEvent;

/// Seconds for one call, which may start a cloud's login plugin. kubectl's own `--request-timeout`
/// would keep it from using the service account of a Job.
pub(super) const DEFAULT_LIMIT_S: u32 = 20;
/// How long a failure stands for further attempts to read the same object.
const ERROR_AGE: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub(super) struct KubectlError {
    pub fault: KubectlFault,
    /// Escaped.
    pub detail: String,
}

impl KubectlError {
    pub fn new(fault: KubectlFault, detail: impl AsRef<str>) -> Self {
        let detail = truncate(&escape_line(detail.as_ref().as_bytes()), 500);
        Self { fault, detail }
    }

    pub fn failed(detail: impl AsRef<str>) -> Self {
        Self::new(KubectlFault::Failed, detail)
    }

    /// From kubectl's standard error.
    pub fn parse(errors: &str) -> Self {
        let lines = errors
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty() && !line.starts_with("Warning:") && !is_log_line(line));
        let said = lines.collect::<Vec<_>>().join(" ");
        if let Some((_, right)) = said.split_once("is forbidden: ") {
            return Self::new(
                KubectlFault::Forbidden,
                format!("Kubernetes refuses: {right}"),
            );
        }
        let fault = match said
            .split_once("Error from server (")
            .and_then(|(_, rest)| rest.split_once(')'))
        {
            Some(("Forbidden", _)) => KubectlFault::Forbidden,
            Some(("NotFound", _)) => KubectlFault::NotFound,
            Some(("Conflict" | "AlreadyExists", _)) => KubectlFault::Conflict,
            _ => KubectlFault::Failed,
        };
        match said.trim_start_matches("error: ") {
            "" => Self::failed("kubectl ended without a message"),
            said => Self::new(fault, format!("kubectl: {said}")),
        }
    }
}

/// kubectl's libraries log each attempt, as in `E1228 10:00:00.000000 12 memcache.go:265] ...`.
pub(super) fn is_log_line(line: &str) -> bool {
    line.split_once("] ")
        .is_some_and(|(head, _)| head.contains(".go:"))
}

impl From<io::Error> for KubectlError {
    fn from(error: io::Error) -> Self {
        Self::failed(format!("cannot run kubectl: {error}"))
    }
}

/// Ends kubectl and its plugins when it is dropped, and also when runbook is killed: it is a shell in
/// their process group that waits for its input to close.
pub(super) struct Watchdog(Child);

type Answer = Result<Arc<Value>, KubectlError>;
type LastAnswer = Arc<Mutex<Option<(Instant, Answer)>>>;

pub(super) struct Kubectl {
    pub session: Arc<Session>,
    pub settings: Arc<WorldSettings>,
    limit_s: u32,
    /// By kind and name.
    objects: Mutex<HashMap<String, LastAnswer>>,
}

impl Kubectl {
    pub fn new(
        options: &KubectlOptions,
        limit_s: Option<u32>,
        settings: Arc<WorldSettings>,
    ) -> Self {
        Self {
            session: settings.kubectl_sessions.get(options, &settings),
            settings,
            limit_s: limit_s.unwrap_or(DEFAULT_LIMIT_S),
            objects: Mutex::default(),
        }
    }

    /// An object, which may have been read up to `max_age` ago.
    pub async fn get(&self, host: &HostName, kind: &str, name: &str, max_age: Duration) -> Answer {
        let object = format!("{kind}/{name}");
        let last = Arc::clone(self.objects.lock().await.entry(object.clone()).or_default());
        let mut last = last.lock().await;
        if let Some((at, answer)) = &*last
            && at.elapsed() < max_age
            && (answer.is_ok() || at.elapsed() < ERROR_AGE)
        {
            return answer.clone();
        }
        let output = self.run(host, &["get", &object, "--output=json"], "").await;
        let answer = output.and_then(|text| {
            let parsed = serde_json::from_str(&text).map(Arc::new);
            parsed.map_err(|_| {
                KubectlError::failed(format!("`kubectl get {object}` printed no JSON"))
            })
        });
        last.insert((Instant::now(), answer)).1.clone()
    }

    /// For an object that has just been changed.
    pub async fn forget(&self, kind: &str, name: &str) {
        self.objects.lock().await.remove(&format!("{kind}/{name}"));
    }

    /// Returns what kubectl prints.
    pub async fn run(
        &self,
        host: &HostName,
        words: &[&str],
        input: &str,
    ) -> Result<String, KubectlError> {
        self.finish(self.start(host, words)?, input).await
    }

    pub async fn in_time<T>(&self, work: impl Future<Output = T>) -> Result<T, KubectlError> {
        let limit_s = self.limit_s;
        let done = timeout(Duration::from_secs(limit_s.into()), Box::pin(work)).await;
        done.map_err(|_| KubectlError::failed(format!("kubectl got no answer within {limit_s} s")))
    }

    pub fn start(
        &self,
        host: &HostName,
        words: &[&str],
    ) -> Result<(Child, Watchdog), KubectlError> {
        self.session.check_login()?;
        let mut command = self.session.command();
        command.args(words);
        self.settings.log_connection(host, || {
            let words = [command.get_program()]
                .into_iter()
                .chain(command.get_args());
            ConnectionEvent::Starting {
                words: words
                    .map(|word| word.to_string_lossy().into_owned())
                    .collect(),
                attempt: 1,
            }
        });
        // Their own group also keeps Ctrl-C from them: a run still has to finish its step.
        let watchdog = Command::new("/bin/sh")
            .args(["-c", "read -r _; kill -s KILL -- -$$"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn()?;
        let mut command = Command::from(command);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(watchdog.id().and_then(|id| id.try_into().ok()).unwrap_or(0))
            .kill_on_drop(true);
        Ok((command.spawn()?, Watchdog(watchdog)))
    }

    async fn finish(
        &self,
        (mut child, mut watchdog): (Child, Watchdog),
        input: &str,
    ) -> Result<String, KubectlError> {
        let stdin = child.stdin.take();
        // If kubectl exits before it has read its input, its message says more than a broken pipe.
        let write = async { stdin?.write_all(input.as_bytes()).await.ok() };
        let output = self
            .in_time(async { tokio::join!(write, child.wait_with_output()).1 })
            .await??;
        // A login plugin may have opened a browser, which has to stay.
        let _ = watchdog.0.start_kill();
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            false => Err(KubectlError::parse(&String::from_utf8_lossy(
                &output.stderr,
            ))),
        }
    }
}
