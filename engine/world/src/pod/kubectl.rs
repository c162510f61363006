//! Calls Kubernetes' API through `kubectl proxy`, and explains its errors.
//!
//! One proxy serves a whole command, so a login plugin is started once and not for each call.

use std::collections::HashMap;
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use http::header::{CONTENT_TYPE, HOST, RETRY_AFTER};
use http::{Method, Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use runbook_host::text::{escape_line, truncate};
use runbook_model::host::HostName;
use runbook_model::pod::{KubectlFault, KubectlOptions};
use serde_json::{Value, json};
use tokio::net::UnixStream;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::listener::Listener;
use super::session::Session;
use super::text;
use crate::settings::WorldSettings;
use crate::transport::{ConnectionEvent, prepare_socket_dir};

/// Seconds for one call, which may start a cloud's login plugin. kubectl's own `--request-timeout`
/// would keep it from using the service account of a Job.
pub(super) const DEFAULT_LIMIT_S: u32 = 20;
/// As in client-go.
const MAX_RETRIES: u32 = 10;
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.');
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

    /// From the API server's refusal, or from the proxy's own error.
    fn from_answer(status: &str, body: &str) -> Self {
        let answer: Value = serde_json::from_str(body).unwrap_or_default();
        match (text(&answer["reason"]), text(&answer["message"])) {
            (_, "") => Self::failed(format!("kubectl: {} (status {status})", body.trim())),
            ("Unauthorized", _) => {
                Self::failed("kubectl: You must be logged in to the server (Unauthorized)")
            }
            (reason, message) => Self::parse(&format!("Error from server ({reason}): {message}")),
        }
    }

    /// From kubectl's standard error.
    pub fn parse(errors: &str) -> Self {
        let lines = errors
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty() && !line.starts_with("Warning:") && !is_log_line(line));
        let said = lines.collect::<Vec<_>>().join(" ");
        if let Some((_, right)) = said.split_once("is forbidden: ") {
            return Self::new(KubectlFault::Forbidden, format!("Kubernetes refuses: {right}"));
        }
        let fault =
            match said.split_once("Error from server (").and_then(|(_, rest)| rest.split_once(')'))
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
    line.split_once("] ").is_some_and(|(head, _)| head.contains(".go:"))
}

impl From<io::Error> for KubectlError {
    fn from(error: io::Error) -> Self {
        Self::failed(format!("cannot run kubectl: {error}"))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Claim,
    ConfigMap,
    CronJob,
    Lease,
    Node,
    Pod,
    Secret,
    Service,
    StatefulSet,
}

impl Kind {
    const fn api_and_resource(self) -> (&'static str, &'static str) {
        match self {
            Self::Claim => ("api/v1", "persistentvolumeclaims"),
            Self::Node => ("api/v1", "nodes"),
            Self::Service => ("api/v1", "services"),
            Self::ConfigMap => ("api/v1", "configmaps"),
            Self::CronJob => ("apis/batch/v1", "cronjobs"),
            Self::Lease => ("apis/coordination.k8s.io/v1", "leases"),
            Self::Pod => ("api/v1", "pods"),
            Self::Secret => ("api/v1", "secrets"),
            Self::StatefulSet => ("apis/apps/v1", "statefulsets"),
        }
    }
}

/// A running `kubectl proxy`, and its socket.
pub(super) type Proxy = (Listener, PathBuf);

type Answer = Result<Arc<Value>, KubectlError>;
type LastAnswer = Arc<Mutex<Option<(Instant, Answer)>>>;

pub(super) struct Kubectl {
    pub session: Arc<Session>,
    pub settings: Arc<WorldSettings>,
    limit_s: u32,
    /// By path.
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

    /// The path of an object, or of its kind if `name` is empty.
    pub fn path(&self, kind: Kind, name: &str) -> String {
        let (api, resource) = kind.api_and_resource();
        let namespace = utf8_percent_encode(self.session.namespace(), ESCAPED);
        let name = utf8_percent_encode(name, ESCAPED);
        let path = if kind == Kind::Node {
            format!("/{api}/{resource}/{name}")
        } else {
            format!("/{api}/namespaces/{namespace}/{resource}/{name}")
        };
        path.trim_end_matches('/').to_owned()
    }

    /// An object, which may have been read up to `max_age` ago.
    pub async fn get(&self, host: &HostName, kind: Kind, name: &str, max_age: Duration) -> Answer {
        self.get_path(host, self.path(kind, name), max_age).await
    }

    pub async fn get_path(&self, host: &HostName, path: String, max_age: Duration) -> Answer {
        let last = Arc::clone(self.objects.lock().await.entry(path.clone()).or_default());
        let mut last = last.lock().await;
        if let Some((at, answer)) = &*last
            && at.elapsed() < max_age
            && (answer.is_ok() || at.elapsed() < ERROR_AGE)
        {
            return answer.clone();
        }
        let answer = self.call(host, Method::GET, &path, &Value::Null).await;
        last.insert((Instant::now(), answer.map(Arc::new))).1.clone()
    }

    /// Replaces, patches or deletes an object, or creates one if `name` is empty.
    pub async fn write(
        &self,
        host: &HostName,
        method: Method,
        (kind, name): (Kind, &str),
        body: &Value,
    ) -> Result<Value, KubectlError> {
        let answer = self.call(host, method, &self.path(kind, name), body).await;
        let name = body["metadata"]["name"].as_str().unwrap_or(name);
        self.objects.lock().await.remove(&self.path(kind, name));
        answer
    }

    /// Whether RBAC lets this user do something with a pod, as `kubectl auth can-i` says.
    pub async fn may(
        &self,
        host: &HostName,
        (verb, subresource): (&str, &str),
        pod: &str,
    ) -> Result<bool, KubectlError> {
        let path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
        let review = json!({"spec": {"resourceAttributes": {
            "namespace": self.session.namespace(),
            "verb": verb,
            "resource": "pods",
            "subresource": subresource,
            "name": pod,
        }}});
        let answer = self.call(host, Method::POST, path, &review).await?;
        Ok(answer["status"]["allowed"] == true)
    }

    pub async fn call(
        &self,
        host: &HostName,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<Value, KubectlError> {
        let answer = self.send(host, method, path, body).await?;
        serde_json::from_str(&answer)
            .map_err(|_| KubectlError::failed(format!("Kubernetes' answer to {path} isn't JSON")))
    }

    /// Returns the text of the answer. `body` may be null.
    pub async fn send(
        &self,
        host: &HostName,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Result<String, KubectlError> {
        let content_type = if method == Method::PATCH {
            "application/strategic-merge-patch+json"
        } else {
            "application/json"
        };
        let body = (!body.is_null()).then(|| body.to_string());
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header(HOST, "localhost")
            .header(CONTENT_TYPE, content_type)
            .body(body.unwrap_or_default())
            .map_err(|error| KubectlError::failed(format!("cannot ask for {path}: {error}")))?;
        let mut retries = 0..MAX_RETRIES;
        loop {
            let proxy = Box::pin(self.proxy(host)).await?;
            let began = Instant::now();
            let answer = self.in_time(exchange(&proxy, request.clone())).await.flatten();
            // The bodies may be Secrets, so the log gets neither.
            tracing::debug!(
                method = %request.method(),
                path,
                ms = began.elapsed().as_millis(),
                result = ?answer.as_ref().map(Response::status).map_err(|error| &error.detail),
                "kubernetes"
            );

            let answer = answer?;
            if answer.status().is_success() {
                return Ok(answer.into_body());
            }
            match retries.next().and(pause_before_retry(request.method(), &answer)) {
                Some(pause) => sleep(pause).await,
                None => {
                    return Err(KubectlError::from_answer(answer.status().as_str(), answer.body()));
                }
            }
        }
    }

    pub async fn proxy(&self, host: &HostName) -> Result<Arc<Proxy>, KubectlError> {
        let mut last = self.session.proxy.lock().await;
        match &*last {
            Some((_, Ok(proxy))) if proxy.0.is_running() => return Ok(Arc::clone(proxy)),
            Some((at, Err(error))) if at.elapsed() < ERROR_AGE => return Err(error.clone()),
            _ => {}
        }
        let started = self.start_proxy(host).await.map(Arc::new);
        last.insert((Instant::now(), started)).1.clone()
    }

    /// Whoever can open the socket has the operator's rights, so it is in a private directory.
    async fn start_proxy(&self, host: &HostName) -> Result<Proxy, KubectlError> {
        let dir = &self.settings.control_state_dir;
        prepare_socket_dir(dir).map_err(|error| KubectlError::failed(error.to_string()))?;
        let socket = dir.join(format!("k{:.12}", crate::frame::nonce()?));
        let option = format!("--unix-socket={}", socket.display());
        // By default, it also rejects `exec`.
        let mut words = vec!["proxy", &option, "--reject-paths=^/api/.*/pods/.*/attach"];
        words.extend(self.session.has_server_path().then_some("--append-server-path"));
        let command = self.command(host, &words)?;
        let started = Listener::start(command, "Starting to serve on ", Some(&socket));
        Ok((self.in_time(started).await??.0, socket))
    }

    pub async fn in_time<T>(&self, work: impl Future<Output = T>) -> Result<T, KubectlError> {
        let limit_s = self.limit_s;
        let done = timeout(Duration::from_secs(limit_s.into()), Box::pin(work)).await;
        done.map_err(|_| {
            KubectlError::failed(format!("kubectl got no response within {limit_s} s"))
        })
    }

    /// A kubectl that is about to start.
    pub fn command(&self, host: &HostName, words: &[&str]) -> Result<Command, KubectlError> {
        self.session.check_login()?;
        let mut command = self.session.command();
        command.args(words);
        tracing::debug!(%host, command = words.first(), "kubectl");
        self.settings.log_connection(host, || {
            let words = [command.get_program()].into_iter().chain(command.get_args());
            ConnectionEvent::Starting {
                words: words.map(|word| word.to_string_lossy().into_owned()).collect(),
                attempt: 1,
            }
        });
        Ok(command)
    }
}

/// kubectl's libraries don't repeat the requests that begin `exec` and `port-forward`.
#[derive(Default)]
pub(super) struct Retries(u32);

impl Retries {
    /// Waits and returns true if kubectl has failed with this message because the server was busy.
    pub async fn wait_after(&mut self, message: &str) -> bool {
        let may_retry = is_busy(message) && self.0 < MAX_RETRIES;
        if may_retry {
            self.0 += 1;
            sleep(Duration::from_secs(1)).await;
        }
        may_retry
    }
}

/// kubectl prints the reason of a 429 or its message, but never its `Retry-After`.
pub(super) fn is_busy(message: &str) -> bool {
    message.replace(' ', "").to_ascii_lowercase().contains("toomanyrequests")
}

/// A request that got 429 wasn't carried out. After another error, only a read is safe to repeat.
fn pause_before_retry(method: &Method, answer: &Response<String>) -> Option<Duration> {
    let asked_s =
        answer.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
    let seconds = if answer.status() == StatusCode::TOO_MANY_REQUESTS {
        asked_s.unwrap_or(1)
    } else {
        asked_s.filter(|_| answer.status().is_server_error() && method == Method::GET)?
    };
    Some(Duration::from_secs(seconds).min(LONGEST_PAUSE))
}

async fn exchange(
    proxy: &Proxy,
    request: Request<String>,
) -> Result<Response<String>, KubectlError> {
    let lost = |error: hyper::Error| KubectlError::failed(format!("`kubectl proxy`: {error}"));
    let stream = TokioIo::new(UnixStream::connect(&proxy.1).await?);
    let handshake = hyper::client::conn::http1::handshake(stream);
    let (mut sender, transfer) = handshake.await.map_err(lost)?;
    // It ends with the response.
    tokio::spawn(transfer);
    let (head, body) = sender.send_request(request).await.map_err(lost)?.into_parts();
    let body = body.collect().await.map_err(lost)?.to_bytes();
    let body = String::from_utf8_lossy(&body).into_owned();
    Ok(Response::from_parts(head, body))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_only_what_is_safe() {
        let pause_s = |method, status: u16| {
            let answer =
                Response::builder().status(status).header(RETRY_AFTER, "2").body(String::new());
            pause_before_retry(&method, &answer.unwrap()).map(|pause| pause.as_secs())
        };
        assert_eq!(pause_s(Method::POST, 429), Some(2));
        assert_eq!(pause_s(Method::GET, 503), Some(2));
        assert_eq!(pause_s(Method::POST, 503), None);
        assert_eq!(pause_s(Method::GET, 403), None);
    }

    #[test]
    fn only_kubernetes_own_answer_says_that_an_object_is_missing() {
        let missing = r#"{"kind":"Status","reason":"NotFound","message":"pods \"a\" not found"}"#;
        let fault = |body| KubectlError::from_answer("404", body).fault;
        assert_eq!(fault(missing), KubectlFault::NotFound);
        assert_eq!(fault("404 page not found"), KubectlFault::Failed);
    }
}
