//! One attempt to log in: starts an ssh master, and answers its questions.

use std::fs;
use std::process::Stdio;
use std::time::Duration;

use runbook_model::facts::HostError;
use runbook_model::host::{Connection, HostName};
use runbook_model::secret::SecretText;
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::askpass::{Question, Questions, Wanted};
use super::cipher::chooses_cipher;
use super::connection_event::{ConnectionEvent, mask_secrets};
use super::master::MasterFiles;
use super::ssh_failure::SshLogs;
use crate::settings::WorldSettings;

/// Unanswered keepalives after which ssh gives up.
const ALIVE_COUNT: u32 = 3;

pub enum LoginEnd {
    Connected,
    /// ssh gave up.
    Failed(SshLogs),
}

pub struct Login<'a> {
    pub host: &'a HostName,
    pub connection: &'a Connection,
    pub settings: &'a WorldSettings,
    pub files: &'a MasterFiles,
    /// Whether the master itself may ask. The ssh for a jump host always does.
    pub is_interactive: bool,
    /// What was answered in the last attempt.
    pub answered: Vec<(Option<u32>, Wanted)>,
}

impl Login<'_> {
    /// Seconds to wait for the connection.
    pub fn limit_s(&self) -> u64 {
        let own = self.connection.connect_timeout_s;
        u64::from(own.unwrap_or(self.settings.connect_timeout_s).max(1))
    }

    pub fn user(&self) -> &str {
        let user = self.connection.user.as_deref();
        user.unwrap_or("the ssh configuration's user")
    }

    fn password(&self) -> Option<&SecretText> {
        self.settings.passwords.get(self.host)?.login.as_ref()
    }

    pub async fn attempt(&mut self, attempt: u32) -> Result<LoginEnd, HostError> {
        let files = self.files;
        let _ = fs::remove_file(&files.socket);
        let _ = fs::remove_file(&files.log);
        self.answered.clear();
        let mut command = self.command();
        self.settings.log_connection(self.host, || ConnectionEvent::Starting {
            words: self.masked_words(&command),
            attempt: attempt + 1,
        });
        let program = self.connection.ssh_program.as_deref().unwrap_or("ssh");
        let cannot_start = |error| HostError::Unreachable {
            host: self.host.clone(),
            detail: format!("can't start `{program}`: {error}"),
        };
        command.stderr(fs::File::create(&files.proxy_log).map_err(cannot_start)?);
        let askpass = self.settings.askpass_program.as_deref();
        let questions =
            askpass.map(|own| Questions::listen(files.questions.clone(), own, &mut command));
        let questions = questions.transpose().map_err(cannot_start)?;
        let mut ssh = command.spawn().map_err(cannot_start)?;
        if self.wait(&mut ssh, questions.as_ref()).await? {
            return Ok(LoginEnd::Connected);
        }
        let read = |path| String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned();
        Ok(LoginEnd::Failed(SshLogs::new(&read(&files.log), &read(&files.proxy_log))))
    }

    /// Returns whether ssh has connected.
    async fn wait(
        &mut self,
        ssh: &mut Child,
        questions: Option<&Questions>,
    ) -> Result<bool, HostError> {
        // ConnectTimeout covers the connection and the banner, but not a jump host or a key
        // exchange that hangs.
        let limit_s = self.limit_s() + 10;
        let master = ssh.id();
        loop {
            let next = async { questions?.next().await.ok() };
            let question = tokio::select! {
                status = ssh.wait() => return Ok(status.is_ok_and(|status| status.success())),
                Some(question) = next => question,
                () = tokio::time::sleep(Duration::from_secs(limit_s)) => {
                    terminate(ssh).await;
                    let host = self.host.clone();
                    return Err(HostError::Timeout { host, limit_s });
                }
            };
            match self.answer_to(&question, question.asker == master).await {
                Ok(answer) => question.answer(&answer).await,
                // Without an answer, ssh would try an empty password.
                Err(detail) => {
                    terminate(ssh).await;
                    let host = self.host.clone();
                    let user = self.user().to_owned();
                    return Err(HostError::LoginRefused { host, user, detail });
                }
            }
        }
    }

    /// The error says why the login can't go on.
    async fn answer_to(
        &mut self,
        question: &Question,
        is_master: bool,
    ) -> Result<SecretText, String> {
        let asked = (question.asker, question.wanted.clone());
        let is_repeated = self.answered.contains(&asked);
        let is_host = is_master || self.has_reached_host();
        let passwords = self.settings.passwords.get(self.host);
        let answer = match &question.wanted {
            Wanted::Trust => return Ok(SecretText::new("no".to_owned())),
            Wanted::Passphrase { key } if is_repeated => return Err(wrong_passphrase(key)),
            Wanted::Passphrase { key } => match passwords.and_then(|p| p.passphrase.clone()) {
                Some(passphrase) => passphrase,
                None => self.ask(format!("Passphrase for {key}: ")).await.ok_or_else(|| needs_passphrase(key))?,
            },
            Wanted::Password if is_host && is_repeated => return Err("the password is wrong".to_owned()),
            Wanted::Password if is_repeated => return Err("at its jump host: the password is wrong".to_owned()),
            Wanted::Password => match self.password().filter(|_| is_host) {
                Some(password) => password.clone(),
                None => self.ask(format!("{} ", question.text)).await.ok_or_else(|| {
                    format!("at its jump host: no key was accepted, and there is no terminal to answer `{}` on", question.text)
                })?,
            },
        };
        self.answered.push(asked);
        Ok(answer)
    }

    /// Behind a wrapper, the master's process id isn't known. But only the master writes to this log,
    /// and it can't reach its host while a jump host still has a question.
    fn has_reached_host(&self) -> bool {
        let is_login = |line: &[u8]| line.starts_with(b"debug1: Authenticating to ");
        fs::read(&self.files.log).is_ok_and(|log| log.split(|byte| *byte == b'\n').any(is_login))
    }

    async fn ask(&self, prompt: String) -> Option<SecretText> {
        let operator = self.settings.ask_operator.clone()?;
        tokio::task::spawn_blocking(move || operator.ask(&prompt)).await.ok()?
    }

    fn command(&self) -> Command {
        let connection = self.connection;
        let settings = self.settings;
        let mut ssh = Command::new(connection.ssh_program.as_deref().unwrap_or("ssh"));
        // Without -v, a master discards what its jump host says.
        ssh.args(["-M", "-f", "-N", "-T", "-v", "-S"])
            .arg(&self.files.socket)
            .arg("-E")
            .arg(&self.files.log);
        let questions: &[&str] = match (self.is_interactive, self.password()) {
            (false, _) => &["BatchMode=yes"],
            (true, None) => {
                &["BatchMode=no", "PasswordAuthentication=no", "KbdInteractiveAuthentication=no"]
            }
            (true, Some(_)) => &["BatchMode=no"],
        };
        let options = [
            format!("ControlPersist={}", settings.keep_alive_s),
            "RemoteCommand=none".to_owned(),
            "ClearAllForwardings=yes".to_owned(),
            format!("ServerAliveInterval={}", settings.alive_interval_s.max(1)),
            format!("ServerAliveCountMax={ALIVE_COUNT}"),
            format!("ConnectTimeout={}", self.limit_s()),
            // kubespray's settings ask for 100, which would hide a host that is down.
            "ConnectionAttempts=1".to_owned(),
        ];
        for option in questions.iter().copied().chain(options.iter().map(String::as_str)) {
            ssh.args(["-o", option]);
        }
        if let Some(ciphers) = settings.ciphers
            && !chooses_cipher(&connection.ssh_args)
        {
            ssh.args(["-o", &format!("Ciphers={ciphers}")]);
        }
        if let Some(port) = connection.port {
            ssh.args(["-p", &port.to_string()]);
        }
        if let Some(user) = &connection.user {
            ssh.args(["-l", user]);
        }
        if let Some(key) = &connection.private_key_file {
            ssh.arg("-i").arg(key);
        }
        let arguments = connection.ssh_args.iter().filter(|word| *word != "-q");
        ssh.args(arguments.map(|word| without_quiet(word))).arg("--").arg(&connection.address);
        if let Some(dir) = &settings.ssh_dir {
            ssh.current_dir(dir);
        }
        // In its own process group, so that Ctrl-C doesn't reach it, and its proxy command can be
        // ended with it.
        ssh.stdin(Stdio::null()).stdout(Stdio::null()).process_group(0).kill_on_drop(true);
        ssh
    }

    fn masked_words(&self, command: &Command) -> Vec<String> {
        let command = command.as_std();
        let words = std::iter::once(command.get_program()).chain(command.get_args());
        mask_secrets(words.map(|word| self.connection.mask(&word.to_string_lossy())))
    }
}

pub fn needs_passphrase(key: &str) -> String {
    format!(
        "the key {key} needs its passphrase; add it to your agent with `ssh-add`, or run this in a terminal"
    )
}

fn wrong_passphrase(key: &str) -> String {
    format!("the passphrase for the key {key} is wrong")
}

/// Ansible's manual has `-q` in its `ProxyCommand`, which would hide why a jump host refuses.
fn without_quiet(word: &str) -> String {
    let is_proxy = word.to_ascii_lowercase().contains("proxycommand") && word.contains("ssh ");
    match is_proxy && word.contains(" -W ") {
        true => word.replacen(" -q ", " ", 1),
        false => word.to_owned(),
    }
}

/// Ends an ssh process that hasn't connected, and its proxy command.
async fn terminate(ssh: &mut Child) {
    if let Some(group) =
        ssh.id().and_then(|id| i32::try_from(id).ok()).and_then(rustix::process::Pid::from_raw)
    {
        let _ = rustix::process::kill_process_group(group, rustix::process::Signal::TERM);
        if timeout(Duration::from_secs(2), ssh.wait()).await.is_ok() {
            return;
        }
        let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
    }
    let _ = ssh.kill().await;
}
