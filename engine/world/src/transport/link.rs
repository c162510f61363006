//! The connection to a host, opened once and shared by everything that talks to the host.

use std::pin::Pin;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use openssh::Session;
use runbook_host::KeptFunctions;
use runbook_model::facts::{HostError, SudoFailure};
use runbook_model::host::{Connection, HostName, Transport};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, timeout};

use super::channel::{Channel, ChannelInput, ChannelOutput, ShellProcess, drain};
use super::command::{ShellMode, check, command_line, shell_command};
use super::connection_event::ConnectionEvent;
use super::idle_shells::IdleShells;
use super::known_logins::KnownLogin;
use super::master;
use super::sudo::{answer_prompt, sudo_error};
use crate::settings::WorldSettings;

/// sshd's default for MaxSessions is 10. Two are left for the user's own sessions. If sshd allows
/// fewer, callers take turns.
const MAX_SESSIONS: usize = 8;
/// Timeout for opening a channel on an existing connection, and for sudo's prompt.
const OPEN_LIMIT: Duration = Duration::from_secs(20);
/// Pause before sshd is asked again for a session that it refused.
const SESSION_PAUSE: Duration = Duration::from_millis(50);
/// After this long, a login is worth mentioning, and one that fails isn't tried again at once.
const SLOW_LOGIN: Duration = Duration::from_millis(2_500);
/// How long a refused login stands for further attempts. Repeated ones get the operator banned.
const REFUSAL_STANDS: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// The program can't have started.
    #[error(transparent)]
    NotSent(HostError),
    /// The connection was lost while the program was sent, so it may have started.
    #[error("connection lost: {0}")]
    Lost(String),
}

/// Starts a command in a pod.
pub type Launcher =
    Box<dyn Fn(Vec<String>) -> BoxFuture<'static, std::io::Result<PodShell>> + Send + Sync>;

/// A command that was started in a pod.
pub struct PodShell {
    pub input: ChannelInput,
    pub output: ChannelOutput,
    pub errors: Pin<Box<dyn AsyncRead + Send>>,
    /// None unless it has a `kubectl exec` of its own.
    pub kubectl: Option<Box<Child>>,
}

/// The connection to one host.
pub struct Link {
    host: HostName,
    connection: Connection,
    settings: Arc<WorldSettings>,
    session: Mutex<Option<Arc<Session>>>,
    /// The last refused login, and when it was.
    refusal: std::sync::Mutex<Option<(Instant, HostError)>>,
    known: Arc<KnownLogin>,
    session_permits: Arc<Semaphore>,
    idle: IdleShells,
    /// Limits concurrent connects across all hosts.
    forks: Arc<Semaphore>,
    /// Whether the first shell was logged.
    logged_first_shell: AtomicBool,
    launcher: Option<Launcher>,
}

impl Link {
    /// Opens no connection yet.
    pub fn new(
        host: HostName,
        connection: Connection,
        settings: Arc<WorldSettings>,
        forks: Arc<Semaphore>,
    ) -> Self {
        let known = settings.known_logins.of(&host);
        Self {
            idle: IdleShells::new(Arc::clone(&known.sessions), &connection),
            known,
            host,
            connection,
            settings,
            session: Mutex::new(None),
            session_permits: Arc::new(Semaphore::new(MAX_SESSIONS)),
            refusal: std::sync::Mutex::default(),
            forks,
            logged_first_shell: AtomicBool::new(false),
            launcher: None,
        }
    }

    pub fn in_pod(host: HostName, settings: Arc<WorldSettings>, launcher: Launcher) -> Self {
        let connection = Connection {
            transport: Transport::Kubectl,
            address: host.to_string(),
            ..Connection::default()
        };
        Self {
            launcher: Some(launcher),
            ..Self::new(host, connection, settings, Arc::new(Semaphore::new(1)))
        }
    }

    fn uses_ssh(&self) -> bool {
        self.connection.transport == Transport::Ssh
    }

    pub fn host(&self) -> &HostName {
        &self.host
    }

    /// Whether commands run on the control host itself.
    pub fn is_local(&self) -> bool {
        self.connection.transport == Transport::Local
    }

    /// Whether a file gets there faster compressed, whatever the link's bandwidth is.
    pub(crate) fn is_far(&self) -> bool {
        self.known.distance.is_far()
    }

    /// Connects, unless there is a connection already.
    pub async fn connect(&self) -> Result<(), HostError> {
        check(&self.connection).map_err(|e| HostError::Unreachable {
            host: self.host.clone(),
            detail: e.to_string(),
        })?;
        if self.uses_ssh() {
            self.session().await?;
        }
        Ok(())
    }

    /// The session on the host's ssh master. Connects if there is none, one caller at a time.
    pub async fn session(&self) -> Result<Arc<Session>, HostError> {
        let mut current = self.session.lock().await;
        if let Some(session) = current.as_ref() {
            return Ok(Arc::clone(session));
        }
        let refusal = || self.refusal.lock().unwrap_or_else(|e| e.into_inner());
        if let Some((at, error)) = refusal().clone()
            && at.elapsed() < REFUSAL_STANDS
        {
            return Err(error);
        }
        if let Some(error) = self.settings.silent_hosts.error(&self.host) {
            return Err(error);
        }
        let _fork = self.forks.acquire().await;
        let attached = self.known.ssh.attempt(self.attach()).await;
        if let Err(error @ HostError::LoginRefused { .. }) = &attached {
            *refusal() = Some((Instant::now(), error.clone()));
        }
        let session = Arc::new(attached?);
        *current = Some(Arc::clone(&session));
        Ok(session)
    }

    /// Logs in. Reports if that is slow, and remembers if it was in vain.
    async fn attach(&self) -> Result<Session, HostError> {
        let silent_hosts = &self.settings.silent_hosts;
        let mut attaching = Box::pin(master::attach(&self.host, &self.connection, &self.settings));
        if let Ok(attached) = timeout(SLOW_LOGIN, &mut attaching).await {
            return attached;
        }
        // A run shows what it is waiting for.
        if !silent_hosts.is_running() {
            self.settings.log_connection(&self.host, || ConnectionEvent::Slow);
        }
        let attached = attaching.await;
        if let Some(error) = attached.as_ref().err().filter(|e| e.is_unreachable()) {
            silent_hosts.add(&self.host, error.clone());
        }
        attached
    }

    /// A session whose master has just answered.
    pub async fn live_session(&self) -> Result<Arc<Session>, HostError> {
        check(&self.connection).map_err(|e| HostError::Unreachable {
            host: self.host.clone(),
            detail: e.to_string(),
        })?;
        let session = self.session().await?;
        if matches!(timeout(Duration::from_secs(2), session.check()).await, Ok(Ok(()))) {
            return Ok(session);
        }
        self.drop_session(&session).await;
        self.session().await
    }

    /// Drops a broken session, so that the next use connects again.
    async fn drop_session(&self, broken: &Arc<Session>) {
        let mut current = self.session.lock().await;
        if current.as_ref().is_some_and(|s| Arc::ptr_eq(s, broken)) {
            *current = None;
        }
    }

    /// Ends the host's ssh master, if there is one.
    pub async fn stop(&self) {
        while self.idle.take().is_some() {}
        if self.uses_ssh() {
            *self.session.lock().await = None;
            master::stop(&master::MasterFiles::of(&self.settings, &self.connection)).await;
        }
    }

    /// Sends a program to an idle shell on the host, or to a new one.
    pub async fn run(&self, program: &str) -> Result<Channel, LinkError> {
        crate::debug_log::script(&self.host, program);
        while let Some(mut channel) = self.idle.take() {
            if !channel.is_ready().await {
                continue;
            }
            channel.reset();
            // If the shell has exited, it read nothing, and the program can be sent to another one.
            let sent = send(&mut channel, ShellMode::Programs, program).await;
            if sent.is_ok() {
                return Ok(channel);
            }
        }
        self.start(ShellMode::Programs, program).await
    }

    /// Starts a new shell for a program that reads its standard input from the channel.
    pub async fn run_with_input(&self, program: &str) -> Result<Channel, LinkError> {
        crate::debug_log::script(&self.host, program);
        self.start(ShellMode::ProgramWithInput, program).await
    }

    /// Starts a command as the login user.
    pub(super) async fn command(&self, words: &[String]) -> Result<Channel, LinkError> {
        self.connect().await.map_err(LinkError::NotSent)?;
        Ok(self.spawn(words).await?.into())
    }

    /// Returns a channel from [`Self::run`] whose program has ended, so that its shell can be
    /// reused.
    pub fn release(&self, channel: Channel) {
        self.idle.keep(channel);
    }

    async fn start(&self, mode: ShellMode, program: &str) -> Result<Channel, LinkError> {
        let mut channel = self.open_shell(mode).await?;
        match send(&mut channel, mode, program).await {
            Ok(()) => Ok(channel),
            // sudo or the login shell may have exited before it read anything. Its message says
            // more than a broken pipe.
            Err(error) => Err(self.explain_send_error(&mut channel, &error).await),
        }
    }

    async fn open_shell(&self, mode: ShellMode) -> Result<Channel, LinkError> {
        check(&self.connection).map_err(|e| {
            LinkError::NotSent(HostError::Unreachable {
                host: self.host.clone(),
                detail: e.to_string(),
            })
        })?;
        let prompt = match (&self.connection.r#become, self.settings.sudo_password(&self.host)) {
            (Some(_), Some(password)) => Some((self.nonce()?, password.clone())),
            _ => None,
        };
        let words = shell_command(
            &self.connection,
            mode,
            prompt.as_ref().map(|(nonce, _)| nonce.as_str()),
            self.known.needs_terminal.load(Ordering::Relaxed),
        );
        let is_first = !self.logged_first_shell.swap(true, Ordering::Relaxed);
        if is_first && self.is_local() {
            self.settings.log_connection(&self.host, || ConnectionEvent::Local);
        }
        let opening = timeout(OPEN_LIMIT, self.spawn(&words)).await;
        let timed_out =
            || HostError::Timeout { host: self.host.clone(), limit_s: OPEN_LIMIT.as_secs() };
        let mut shell = opening.map_err(|_| LinkError::NotSent(timed_out()))??;
        let sudo_event = ConnectionEvent::of_become(&self.connection, prompt.is_some());
        if let Some(event) = sudo_event.filter(|_| is_first) {
            self.settings.log_connection(&self.host, || event);
        }
        if let Some((nonce, password)) = &prompt {
            let answering = answer_prompt(&self.host, &mut shell, nonce, password);
            let answering =
                async { timeout(OPEN_LIMIT, answering).await.map_err(|_| timed_out())? };
            let answered = self.known.sudo_password.attempt(answering).await;
            answered.map_err(LinkError::NotSent)?;
        }
        Ok(shell.into())
    }

    async fn explain_send_error(&self, channel: &mut Channel, error: &std::io::Error) -> LinkError {
        let mut rest = Vec::new();
        let _ = timeout(
            Duration::from_secs(2),
            (&mut channel.output).take(4096).read_to_end(&mut rest),
        )
        .await;
        match self.sudo_error(&channel.error_text().await) {
            Some(error) => LinkError::NotSent(error),
            None => LinkError::Lost(error.to_string()),
        }
    }

    /// What a shell's error output says about sudo, if anything.
    pub fn sudo_error(&self, errors: &str) -> Option<HostError> {
        let missing = self.settings.missing_secrets(&self.host);
        Some(match (sudo_error(&self.host, errors)?, missing) {
            (HostError::SudoPassword { host }, Some(missing)) => {
                let detail = SudoFailure::Other(format!(
                    "it needs a password, which -K asks for ({missing})"
                ));
                HostError::Sudo { host, detail }
            }
            (error, _) => error,
        })
    }

    /// Gives the host `limit_s` seconds for some work, once it is connected. A login has its own
    /// limit, and may first wait for others.
    pub async fn within<T>(
        &self,
        limit_s: u64,
        work: impl Future<Output = Result<T, HostError>>,
    ) -> Result<T, HostError> {
        self.connect().await?;
        let done = timeout(Duration::from_secs(limit_s), work).await;
        done.map_err(|_| HostError::Timeout { host: self.host.clone(), limit_s })?
    }

    /// Does something that may be repeated. Tries again after a lost connection, and with a terminal
    /// if sudo wants one.
    pub async fn with_retry<T, F>(&self, attempt: impl Fn() -> F) -> Result<T, HostError>
    where
        F: Future<Output = Result<T, HostError>>,
    {
        let had_terminal = self.known.needs_terminal.load(Ordering::Relaxed);
        match attempt().await {
            Err(HostError::Garbled { .. }) => attempt().await,
            Err(HostError::Sudo { detail: SudoFailure::NeedsTerminal, .. }) if !had_terminal => {
                self.known.needs_terminal.store(true, Ordering::Relaxed);
                attempt().await
            }
            answer => answer,
        }
    }

    fn nonce(&self) -> Result<String, LinkError> {
        crate::frame::nonce().map_err(|e| {
            LinkError::NotSent(HostError::Unreachable {
                host: self.host.clone(),
                detail: e.to_string(),
            })
        })
    }

    async fn spawn(&self, words: &[String]) -> Result<OpenShell, LinkError> {
        let failed = |detail: String| {
            LinkError::NotSent(HostError::Unreachable { host: self.host.clone(), detail })
        };
        if let Some(launch) = &self.launcher {
            let shell = launch(words.to_vec()).await;
            return shell.map(OpenShell::from).map_err(|e| failed(e.to_string()));
        }
        if !self.uses_ssh() {
            return spawn_local(words).map_err(failed);
        }
        let mut waiting =
            (self.session_permits.available_permits() == 0).then(|| self.idle.make_room());
        let permit = Arc::clone(&self.session_permits).acquire_owned().await.ok();
        let started = Instant::now();
        let mut retried = false;
        loop {
            let session = self.session().await.map_err(LinkError::NotSent)?;
            let asked = Instant::now();
            let mut child = match spawn_ssh(&session, words).await {
                Ok(child) => child,
                Err(e) if is_out_of_sessions(&e) => {
                    if started.elapsed() > OPEN_LIMIT * 3 / 4 {
                        let why = "its sshd refuses another session: raise `MaxSessions` there";
                        return Err(failed(why.to_owned()));
                    }
                    waiting.replace(self.idle.make_room());
                    tokio::time::sleep(SESSION_PAUSE).await;
                    continue;
                }
                // The master of an earlier command may have exited just now.
                Err(_) if !retried => {
                    self.drop_session(&session).await;
                    retried = true;
                    continue;
                }
                Err(e) => {
                    self.drop_session(&session).await;
                    return Err(failed(e.to_string()));
                }
            };
            self.known.distance.note_round_trip(asked.elapsed());
            let streams = (child.stdin().take(), child.stdout().take(), child.stderr().take());
            let (Some(input), Some(output), Some(errors)) = streams else {
                return Err(failed("no pipes".to_owned()));
            };
            return Ok(OpenShell {
                input: Box::pin(input),
                output: Box::pin(output),
                errors: Box::pin(errors),
                process: ShellProcess::Ssh(Box::new(child)),
                permit,
            });
        }
    }
}

pub(super) struct OpenShell {
    pub input: ChannelInput,
    pub output: ChannelOutput,
    pub errors: Pin<Box<dyn AsyncRead + Send>>,
    process: ShellProcess,
    permit: Option<tokio::sync::OwnedSemaphorePermit>,
}

impl From<PodShell> for OpenShell {
    fn from(shell: PodShell) -> Self {
        Self {
            input: shell.input,
            output: shell.output,
            errors: shell.errors,
            process: ShellProcess::Kubectl(shell.kubectl),
            permit: None,
        }
    }
}

impl From<OpenShell> for Channel {
    fn from(shell: OpenShell) -> Self {
        Self {
            input: shell.input,
            output: shell.output,
            errors: drain(shell.errors),
            process: shell.process,
            has_run_program: false,
            functions: KeptFunctions::default(),
            _permit: shell.permit,
        }
    }
}

/// Whether sshd has no session left for this connection (`MaxSessions`).
fn is_out_of_sessions(error: &openssh::Error) -> bool {
    matches!(error, openssh::Error::SshMux(e) if e.to_string().contains("Session open refused"))
}

/// Sends a program, preceded by its length.
async fn send(channel: &mut Channel, mode: ShellMode, program: &str) -> std::io::Result<()> {
    let text = match mode {
        ShellMode::Programs => &channel.functions.commands_for(program),
        ShellMode::ProgramWithInput => program,
    };
    let whole = format!("{}\n{text}", text.len());
    channel.input.write_all(whole.as_bytes()).await?;
    channel.input.flush().await
}

fn spawn_local(words: &[String]) -> Result<OpenShell, String> {
    let mut child = Command::new(&words[0])
        .args(&words[1..])
        .env("PATH", path_with_system_dirs())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        // We handle Ctrl-C ourselves.
        .process_group(0)
        .spawn()
        .map_err(|e| e.to_string())?;
    let streams = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let (Some(input), Some(output), Some(errors)) = streams else {
        return Err("no pipes".to_owned());
    };
    Ok(OpenShell {
        input: Box::pin(input),
        output: Box::pin(output),
        errors: Box::pin(errors),
        process: ShellProcess::Local(Box::new(child)),
        permit: None,
    })
}

async fn spawn_ssh(
    session: &Arc<Session>,
    words: &[String],
) -> Result<openssh::Child<Arc<Session>>, openssh::Error> {
    Arc::clone(session)
        .arc_raw_command(command_line(words))
        .stdin(openssh::Stdio::piped())
        .stdout(openssh::Stdio::piped())
        .stderr(openssh::Stdio::piped())
        .spawn()
        .await
}

/// A local shell needs `id` and `head` before its script can set `PATH`, and the operator's may lack them.
fn path_with_system_dirs() -> std::ffi::OsString {
    let own = std::env::var_os("PATH").unwrap_or_default();
    let dirs = std::env::split_paths(&own).filter(|dir| !dir.as_os_str().is_empty());
    let dirs = dirs.chain(["/usr/bin", "/bin"].map(Into::into));
    std::env::join_paths(dirs).unwrap_or(own)
}
