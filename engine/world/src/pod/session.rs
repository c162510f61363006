//! What one command knows about a way to reach Kubernetes, however many times it connects.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use runbook_model::pod::KubectlOptions;
use serde_json::Value;

use super::kubectl::KubectlError;
use super::login::{LoginOperator, log_in};
use crate::settings::WorldSettings;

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
        let new = Arc::new(Session {
            options: options.clone(),
            dir: settings.ssh_dir.clone(),
            config: OnceLock::new(),
            login: OnceLock::new(),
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
        self.config()["current-context"]
            .as_str()
            .filter(|_| !is_named)
    }

    pub fn check_login(&self) -> Result<(), KubectlError> {
        self.login.get().cloned().unwrap_or(Ok(()))
    }

    /// kubectl without a subcommand. It names the context: `kubectl config use-context` in another
    /// terminal must not lead a run to another cluster.
    pub fn command(&self) -> Command {
        let mut command = self.command_with_options();
        command.args(
            self.current_context()
                .map(|name| format!("--context={name}")),
        );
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
