//! The process's environment, read once.

use std::path::PathBuf;

use runbook_world::etcd::CredentialFiles;
use secrecy::SecretString;

use super::this_machine;

#[derive(Clone, Debug)]
pub struct Environment {
    pub runbook_path: Vec<PathBuf>,
    /// Where runs are kept: `$XDG_STATE_HOME/runbook`, or `~/.local/state/runbook`.
    pub state_dir: PathBuf,
    /// RUNBOOK_SEARCH_PATH: where hosts are searched for copies of the data.
    pub search_path: Option<String>,
    /// RUNBOOK_JOB_FILE, which only a CronJob on a control plane node has.
    pub job_file: Option<PathBuf>,
    /// RUNBOOK_JOB: that CronJob's current Job, as `NAMESPACE/NAME`.
    pub job: Option<String>,
    pub home: PathBuf,
    /// XDG_CONFIG_HOME, or `~/.config`.
    pub config_dir: PathBuf,
    /// XDG_RUNTIME_DIR, or a directory of this user in /tmp.
    pub runtime_dir: PathBuf,
    /// `user@host` of the operator, for locks and journals.
    pub operator: String,
    /// This build's version, as plans and journals record it.
    pub tool: &'static str,
    /// Credentials that override those in `pki_dir`: ETCDCTL_CACERT, ETCDCTL_CERT, ETCDCTL_KEY.
    pub access: CredentialFiles,
    /// The etcd user from ETCDCTL_USER, which may contain the password after a colon.
    pub etcd_user: Option<String>,
    /// ETCDCTL_PASSWORD, or the password in ETCDCTL_USER.
    pub etcd_password: Option<SecretString>,
    /// Makes every plan a dry run at this time, in seconds since the epoch. Only tests set it.
    pub dry_run_time_s: Option<i64>,
}

impl Environment {
    pub fn read(tool: &'static str) -> Self {
        let var = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let home = PathBuf::from(var("HOME").unwrap_or_else(|| "/".to_owned()));
        let state_dir = var("RUNBOOK_STATE_DIR").map(PathBuf::from).unwrap_or_else(|| {
            var("XDG_STATE_HOME")
                .map_or_else(|| home.join(".local/state"), PathBuf::from)
                .join("runbook")
        });
        let user = this_machine::user_name();
        let mut environment = Self {
            runbook_path: var("RUNBOOK_PATH")
                .map(|p| std::env::split_paths(&p).collect())
                .unwrap_or_default(),
            state_dir,
            search_path: var("RUNBOOK_SEARCH_PATH"),
            job_file: var("RUNBOOK_JOB_FILE").map(PathBuf::from),
            // The name is empty in a pod that no Job has started.
            job: var("RUNBOOK_JOB").filter(|job| !job.ends_with('/')),
            config_dir: var("XDG_CONFIG_HOME").map_or_else(|| home.join(".config"), PathBuf::from),
            home,
            runtime_dir: var("XDG_RUNTIME_DIR").map_or_else(
                || std::env::temp_dir().join(format!("runbook-{user}")),
                PathBuf::from,
            ),
            operator: format!("{user}@{}", this_machine::host_name()),
            tool,
            access: CredentialFiles {
                cacert: var("ETCDCTL_CACERT").map(PathBuf::from),
                cert: var("ETCDCTL_CERT").map(PathBuf::from),
                key: var("ETCDCTL_KEY").map(PathBuf::from),
                server_name: None,
            },
            etcd_user: None,
            etcd_password: None,
            dry_run_time_s: None,
        };
        environment.read_etcd_login(var);
        environment
    }

    /// An operator whose files are all below `dir`.
    #[cfg(test)]
    pub(crate) fn in_directory(dir: &std::path::Path) -> Self {
        Self {
            search_path: None,
            runbook_path: Vec::new(),
            state_dir: dir.join("state"),
            home: dir.to_owned(),
            config_dir: dir.join("config"),
            runtime_dir: dir.join("run"),
            operator: "operator@controller".to_owned(),
            tool: "runbook",
            access: CredentialFiles::default(),
            etcd_user: None,
            etcd_password: None,
            job_file: None,
            job: None,
            dry_run_time_s: None,
        }
    }

    pub(crate) fn read_etcd_login(&mut self, var: impl Fn(&str) -> Option<String>) {
        let user = var("ETCDCTL_USER");
        if let Some((name, password)) = user.as_deref().and_then(|user| user.split_once(':')) {
            self.etcd_user = Some(name.to_owned());
            self.etcd_password = Some(password.into());
        } else {
            self.etcd_user = user;
            self.etcd_password = var("ETCDCTL_PASSWORD").map(SecretString::from);
        }
    }

    /// Directory for the sockets of SSH connections.
    pub fn control_dir(&self) -> PathBuf {
        this_machine::socket_dir(self.runtime_dir.join("runbook"))
    }
}
