//! What one command knows about a way to reach Kubernetes, however many times it connects.

use std::collections::HashMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use runbook_model::pod::KubectlOptions;
use serde_json::Value;
use tokio::time::Instant;

use super::forward::SharedForward;
use super::kubectl::{KubectlError, Proxy};
use super::login::{LoginOperator, log_in};
use crate::settings::WorldSettings;

/// kubectl uses this namespace if it runs in a pod and has no kubeconfig.
const OWN_NAMESPACE: &str = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";

const PROXY_VARIABLES: [&str; 4] = ["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"];
/// kubectl's own switch, for networks that break WebSockets.
const WEBSOCKETS_VARIABLE: &str = "KUBECTL_REMOTE_COMMAND_WEBSOCKETS";

/// The last attempt to start a proxy.
type LastProxy = Option<(Instant, Result<Arc<Proxy>, KubectlError>)>;

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct KubectlSessions(Arc<Mutex<Vec<Arc<Session>>>>);

#[derive(Debug)]
pub(super) struct Session {
    pub options: KubectlOptions,
    /// Where relative paths in the options start.
    dir: Option<PathBuf>,
    config: OnceLock<Value>,
    /// A plugin that has failed isn't started again: it would ask its questions again.
    login: OnceLock<Result<(), KubectlError>>,
    namespace: OnceLock<String>,
    pub proxy: Arc<tokio::sync::Mutex<LastProxy>>,
    /// Whether a WebSocket through the proxy was refused.
    has_refused_upgrade: AtomicBool,
    /// By pod and port.
    pub forwards: tokio::sync::Mutex<HashMap<(String, u16), SharedForward>>,
}

impl KubectlSessions {
    /// Runs the login plugins of these connections, unless that was done before. Blocks until the
    /// operator has answered them.
    pub fn log_in(&self, settings: &WorldSettings, operator: &LoginOperator<'_>) {
        let connections = settings.connections.values();
        for options in connections.filter_map(|connection| connection.kubectl.as_ref()) {
            let session = self.get(options, settings);
            session.login.get_or_init(|| {
                let user = &session.config()["users"][0]["user"];
                if user["exec"].is_null() {
                    return Ok(());
                }
                log_in(session.command(), operator)
            });
        }
    }

    pub(super) fn get(&self, options: &KubectlOptions, settings: &WorldSettings) -> Arc<Session> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = all.iter().find(|known| known.options == *options) {
            return Arc::clone(known);
        }
        // The inventory of a StatefulSet names the context in which it was just found.
        let same = all.iter().find(|known| known.is_pinned_by(options));
        let new = Arc::new(Session {
            options: options.clone(),
            dir: settings.ssh_dir.clone(),
            config: same.map(|known| known.config.clone()).unwrap_or_default(),
            login: OnceLock::new(),
            namespace: OnceLock::new(),
            proxy: same.map(|known| Arc::clone(&known.proxy)).unwrap_or_default(),
            has_refused_upgrade: AtomicBool::new(false),
            forwards: tokio::sync::Mutex::default(),
        });
        all.push(Arc::clone(&new));
        new
    }
}

impl Session {
    /// The part of the kubeconfig that is in use, as it was at the first call. Null if there is none,
    /// as in a Job.
    fn config(&self) -> &Value {
        self.config.get_or_init(|| {
            let mut command = self.command_with_options();
            command.args(["config", "view", "--minify", "--output=json"]);
            let output = command.stdin(Stdio::null()).output().ok();
            output
                .and_then(|output| serde_json::from_slice(&output.stdout).ok())
                .unwrap_or_default()
        })
    }

    /// None if the options name a context, or if there is none.
    pub fn current_context(&self) -> Option<&str> {
        let flags = &self.options.flags;
        let is_named = flags.iter().any(|flag| flag.starts_with("--context"));
        self.config()["current-context"].as_str().filter(|_| !is_named)
    }

    /// Whether the options only differ from its own by naming the context that it already uses.
    fn is_pinned_by(&self, options: &KubectlOptions) -> bool {
        let Some(context) = self.config.get().and_then(|_| self.current_context()) else {
            return false;
        };
        let mut unpinned = options.clone();
        let flag = format!("--context={context}");
        unpinned.flags.retain(|own| *own != flag);
        unpinned == self.options
    }

    /// Whether to try a WebSocket through the proxy. The proxy dials those connections in a way of its
    /// own, so they are only used where that certainly leads to the same server.
    pub fn may_upgrade(&self) -> bool {
        let variable = |name: &str| {
            let mut own = self.options.environment.iter();
            match own.find(|(own, _)| *own == name) {
                Some((_, value)) => value.expose().to_owned(),
                None => std::env::var(name).unwrap_or_default(),
            }
        };
        let has_http_proxy = !self.config()["clusters"][0]["cluster"]["proxy-url"].is_null()
            || PROXY_VARIABLES.iter().any(|name| !variable(name).is_empty());
        let is_turned_off = variable(WEBSOCKETS_VARIABLE).eq_ignore_ascii_case("false");
        let was_refused = self.has_refused_upgrade.load(Ordering::Relaxed);
        !(has_http_proxy || self.has_server_path() || is_turned_off || was_refused)
    }

    pub fn stop_upgrading(&self) {
        self.has_refused_upgrade.store(true, Ordering::Relaxed);
    }

    /// The namespace that kubectl would use.
    pub fn namespace(&self) -> &str {
        self.namespace.get_or_init(|| {
            let context = &self.config()["contexts"][0]["context"];
            let named = flag_value(&self.options.flags, "--namespace", "-n");
            let of_job = || {
                let variable = std::env::var("POD_NAMESPACE").ok();
                variable.or_else(|| std::fs::read_to_string(OWN_NAMESPACE).ok())
            };
            let found = named.or(context["namespace"].as_str()).map(str::to_owned);
            let found = found.or_else(|| context.is_null().then(of_job).flatten());
            found.map_or("default".to_owned(), |name| name.trim().to_owned())
        })
    }

    /// Whether the API server is below a path, as it is behind Rancher.
    pub fn has_server_path(&self) -> bool {
        let configured = self.config()["clusters"][0]["cluster"]["server"].as_str();
        let server = flag_value(&self.options.flags, "--server", "-s").or(configured);
        let url = server.and_then(|server| server.parse::<http::Uri>().ok());
        url.is_some_and(|url| url.path().len() > 1)
    }

    pub fn check_login(&self) -> Result<(), KubectlError> {
        self.login.get().cloned().unwrap_or(Ok(()))
    }

    /// kubectl without a subcommand. It names the context: `kubectl config use-context` in another
    /// terminal must not lead a run to another cluster.
    pub fn command(&self) -> Command {
        let mut command = self.command_with_options();
        command.args(self.current_context().map(|name| format!("--context={name}")));
        command
    }

    fn command_with_options(&self) -> Command {
        let mut command = Command::new("kubectl");
        let variables = self.options.environment.iter();
        command
            .args(&self.options.flags)
            .envs(variables.map(|(name, value)| (name, value.expose())));
        if let Some(dir) = &self.dir {
            command.current_dir(dir);
        }
        command
    }
}

/// The last value of one of kubectl's flags, in any of its spellings.
fn flag_value<'a>(words: &'a [String], long: &str, short: &str) -> Option<&'a str> {
    let mut values = words.iter().enumerate().filter_map(|(at, word)| {
        if word == long || word == short {
            return words.get(at + 1).map(String::as_str);
        }
        let attached = word.strip_prefix(short);
        let attached = attached.map(|rest| rest.trim_start_matches('='));
        attached.or_else(|| word.strip_prefix(long)?.strip_prefix('='))
    });
    values.next_back()
}

#[cfg(test)]
mod tests {
    use runbook_model::secret::SecretText;
    use serde_json::json;

    use super::*;

    fn session(flags: &[&str], cluster: &Value, variable: (&str, &str)) -> Session {
        let unset = PROXY_VARIABLES.into_iter().chain([WEBSOCKETS_VARIABLE]);
        let variables = [variable].into_iter().chain(unset.map(|name| (name, "")));
        let config = json!({"current-context": "prod", "clusters": [{"cluster": cluster}]});
        Session {
            options: KubectlOptions {
                flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
                container: None,
                environment: variables
                    .map(|(name, value)| (name.to_owned(), SecretText::new(value.to_owned())))
                    .collect(),
            },
            dir: None,
            config: config.into(),
            login: OnceLock::new(),
            namespace: OnceLock::new(),
            proxy: Arc::default(),
            has_refused_upgrade: AtomicBool::new(false),
            forwards: tokio::sync::Mutex::default(),
        }
    }

    #[test]
    fn a_proxy_is_only_shared_within_its_context_and_namespace() {
        let with = |flags: &[&str]| session(flags, &Value::Null, ("", ""));
        let is_shared = |flags: &[&str]| with(&["-na"]).is_pinned_by(&with(flags).options);
        assert!(is_shared(&["--context=prod", "-na"]));
        assert!(!is_shared(&["--context=test", "-na"]));
        assert!(!is_shared(&["--context=prod", "-nb"]));
    }

    #[test]
    fn websockets_are_only_tried_on_a_direct_way_to_the_server() {
        let direct = json!({"server": "https://a:6443"});
        let nothing = ("", "");
        for (cluster, variable) in [
            (&json!({"server": "https://a/k8s/clusters/b"}), nothing),
            (&json!({"proxy-url": "socks5://b"}), nothing),
            (&direct, ("https_proxy", "http://b")),
            (&direct, (WEBSOCKETS_VARIABLE, "false")),
        ] {
            assert!(!session(&[], cluster, variable).may_upgrade());
        }
        let session = session(&[], &direct, nothing);
        assert!(session.may_upgrade());
        session.stop_upgrading();
        assert!(!session.may_upgrade());
    }

    #[test]
    fn the_last_spelling_of_a_flag_counts() {
        for (line, expected) in [
            ("--namespace=a", Some("a")),
            ("--namespace=a -n b", Some("b")),
            ("-na --as ops", Some("a")),
            ("-n=a --namespace b", Some("b")),
            ("--namespaces=a --no-headers", None),
        ] {
            let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(flag_value(&words, "--namespace", "-n"), expected, "{line}");
        }
    }
}
