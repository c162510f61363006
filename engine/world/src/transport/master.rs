//! Starts the ssh master process for a host's connection, or reuses the one of an earlier command.

use std::fs;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use openssh::Session;
use runbook_model::facts::HostError;
use runbook_model::host::{Connection, HostName};
use sha2::{Digest, Sha256};
use tokio::process::Command;
use tokio::time::{Instant, timeout};

use super::command::BadConnection;
use super::connection_event::ConnectionEvent;
use super::login::{Login, LoginEnd, needs_passphrase};
use super::login_queue::in_turn;
use super::ssh_failure::SshFailure;
use crate::settings::WorldSettings;

/// How often to retry a connection that is dropped before authentication.
const DROPPED_RETRIES: u32 = 8;

/// The files of one master on the control host.
#[derive(Clone, Debug)]
pub struct MasterFiles {
    pub socket: PathBuf,
    pub log: PathBuf,
    /// What a jump host or a proxy command prints.
    pub proxy_log: PathBuf,
    /// The socket for ssh's questions.
    pub questions: PathBuf,
    lock: PathBuf,
}

impl MasterFiles {
    /// The name is a hash of everything that determines where and as whom we connect, so all
    /// commands of one operator use the same master.
    pub fn of(settings: &WorldSettings, connection: &Connection) -> Self {
        let Connection {
            is_container: _,
            kubectl: _,
            transport,
            address,
            port,
            user,
            private_key_file,
            ssh_args,
            connect_timeout_s: _,
            r#become: _,
            ssh_program,
            secrets: _,
        } = connection;
        let mut hash = Sha256::new();
        hash.update(format!(
            "{transport:?}{address:?}{port:?}{user:?}{private_key_file:?}{ssh_args:?}"
        ));
        // Two repositories may mean different hosts by `-F ssh.cfg node1`.
        if ssh_program.is_some() || ssh_args.iter().any(|word| word.contains("-F")) {
            let dir = settings.ssh_dir.clone().or_else(|| std::env::current_dir().ok());
            hash.update(format!("{ssh_program:?}{dir:?}"));
        }
        let dir = &settings.control_state_dir;
        let name = hex::encode(&hash.finalize()[..8]);
        Self {
            socket: dir.join(&name),
            log: dir.join(format!("{name}.log")),
            proxy_log: dir.join(format!("{name}.proxy")),
            questions: dir.join(format!("{name}.ask")),
            lock: dir.join(format!("{name}.lock")),
        }
    }
}

/// A socket's path is limited to 108 bytes on Linux and 104 on macOS. Its name takes 17, and ssh
/// adds 17 more while it creates the socket.
pub const MAX_SOCKET_DIR_BYTES: usize = 64;

/// Creates the directory for control sockets with mode 0700. Fails if others can access it, or if
/// its path is too long for a socket.
pub fn prepare_socket_dir(dir: &Path) -> Result<(), BadConnection> {
    let error =
        |detail: String| BadConnection::StateDir { path: dir.display().to_string(), detail };
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .map_err(|e| error(e.to_string()))?;
    let found = fs::metadata(dir).map_err(|e| error(e.to_string()))?;
    if found.mode() & 0o077 != 0 {
        return Err(error(format!("other users can access it (mode {:o})", found.mode() & 0o777)));
    }
    if dir.as_os_str().len() > MAX_SOCKET_DIR_BYTES {
        return Err(error(format!("its path is longer than {MAX_SOCKET_DIR_BYTES} bytes")));
    }
    Ok(())
}

/// Returns a session on a running master; starts one if necessary.
pub async fn attach(
    host: &HostName,
    connection: &Connection,
    settings: &WorldSettings,
) -> Result<Session, HostError> {
    let files = MasterFiles::of(settings, connection);
    let unreachable = |detail: String| HostError::Unreachable { host: host.clone(), detail };
    prepare_socket_dir(&settings.control_state_dir).map_err(|e| unreachable(e.to_string()))?;
    let reused = || ConnectionEvent::Reused { socket: files.socket.display().to_string() };
    if let Some(session) = connect_to_master(&files.socket).await {
        settings.log_connection(host, reused);
        return Ok(session);
    }
    // If two commands start at once, one starts the master and the other waits for it. A second
    // master on the same socket would never exit.
    let lock = files.lock.clone();
    let _lock = tokio::task::spawn_blocking(move || {
        let file = fs::File::create(lock)?;
        file.lock()?;
        Ok::<_, std::io::Error>(file)
    })
    .await
    .map_err(|e| unreachable(e.to_string()))?
    .map_err(|e| unreachable(e.to_string()))?;
    if let Some(session) = connect_to_master(&files.socket).await {
        settings.log_connection(host, reused);
        return Ok(session);
    }
    let started = start_master(host, connection, settings, &files).await;
    started.map_err(|error| explain(error, host, connection, settings))?;
    connect_to_master(&files.socket)
        .await
        .ok_or_else(|| unreachable("the connection closed right after it was opened".to_owned()))
}

/// A session on the master behind the socket, if it answers.
async fn connect_to_master(socket: &Path) -> Option<Session> {
    if !socket.exists() {
        return None;
    }
    // `resume_mux` rather than `new_native_mux`, so that dropping the session doesn't end the
    // master.
    let session = Session::resume_mux(socket.into(), None);
    matches!(timeout(Duration::from_secs(2), session.check()).await, Ok(Ok(()))).then_some(session)
}

async fn start_master(
    host: &HostName,
    connection: &Connection,
    settings: &WorldSettings,
    files: &MasterFiles,
) -> Result<(), HostError> {
    let passwords = settings.passwords.get(host);
    let can_answer = settings.askpass_program.is_some();
    let mut login = Login {
        host,
        connection,
        settings,
        files,
        is_interactive: can_answer
            && passwords.is_some_and(|p| p.login.is_some() || p.passphrase.is_some()),
        answered: Vec::new(),
    };
    for attempt in 0.. {
        let started = Instant::now();
        let LoginEnd::Failed(logs) = in_turn(Box::pin(login.attempt(attempt))).await? else {
            settings.log_connection(host, || ConnectionEvent::Connected {
                took_ms: u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX),
            });
            break;
        };
        match logs.classify(host, login.user(), known_fingerprint) {
            SshFailure::Dropped if attempt < DROPPED_RETRIES => {
                tokio::time::sleep(backoff(attempt)).await
            }
            SshFailure::Dropped => {
                let host = host.clone();
                let detail = logs.last_lines();
                return Err(HostError::Unreachable { host, detail });
            }
            // The connection's time ran out while someone was typing for the jump host.
            SshFailure::TimedOut if attempt == 0 && !login.answered.is_empty() => {}
            SshFailure::TimedOut => {
                let host = host.clone();
                let limit_s = login.limit_s();
                return Err(HostError::Timeout { host, limit_s });
            }
            SshFailure::Final(HostError::LoginRefused { host, user, .. })
                if !login.is_interactive && logs.locked_key().is_some() =>
            {
                login.is_interactive = can_answer && settings.ask_operator.is_some();
                if !login.is_interactive {
                    let detail = needs_passphrase(&logs.locked_key().unwrap_or_default());
                    return Err(HostError::LoginRefused { host, user, detail });
                }
            }
            SshFailure::Final(error) => return Err(error),
        }
    }
    Ok(())
}

/// Hides what comes from a vault, and adds what the inventory couldn't give.
fn explain(
    mut error: HostError,
    host: &HostName,
    connection: &Connection,
    settings: &WorldSettings,
) -> HostError {
    if let HostError::Unreachable { detail, .. }
    | HostError::HostKey { detail, .. }
    | HostError::LoginRefused { detail, .. } = &mut error
    {
        *detail = connection.mask(detail);
    }
    if let HostError::LoginRefused { user, detail, .. } = &mut error {
        *user = connection.mask(user);
        if let Some(missing) = settings.missing_secrets(host) {
            *detail += &format!(" ({missing})");
        }
    }
    error
}

/// A random delay of up to 0.1 s at first and 1.6 s later, so that connections that were dropped
/// together don't come back together. It is at least half of that, or all retries could end at once.
fn backoff(attempt: u32) -> Duration {
    let limit_ms = 100_u64 << attempt.min(4);
    let random =
        crate::frame::nonce().ok().and_then(|n| u64::from_str_radix(&n[..8], 16).ok()).unwrap_or(0);
    Duration::from_millis(limit_ms - random % (limit_ms / 2))
}

/// Asks the master to exit. It accepts no new sessions, and exits after the last one.
pub async fn stop(files: &MasterFiles) {
    if let Some(session) = connect_to_master(&files.socket).await {
        let _ = Command::new("ssh")
            .args(["-O", "exit", "-S"])
            .arg(&files.socket)
            .args(["--", "none"])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
            .await;
        drop(session);
        // It answers before it has exited, and the next command must not find it while it exits.
        for _ in 0..100 {
            if !files.socket.exists() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// The fingerprint of the key on a line of a known_hosts file, as ssh prints it.
fn known_fingerprint(file: &str, line: usize) -> Option<String> {
    let text = fs::read_to_string(file).ok()?;
    let mut words = text
        .lines()
        .nth(line.checked_sub(1)?)?
        .split_whitespace()
        .skip_while(|w| w.starts_with('@'));
    let _ = words.next()?;
    let kind = words.next()?;
    let key = words.next()?;
    let mut keygen = std::process::Command::new("ssh-keygen")
        .args(["-l", "-f", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .ok()?;
    std::io::Write::write_all(&mut keygen.stdin.take()?, format!("{kind} {key}\n").as_bytes())
        .ok()?;
    let out = keygen.wait_with_output().ok()?;
    String::from_utf8_lossy(&out.stdout)
        .split_whitespace()
        .find(|w| w.starts_with("SHA256:"))
        .map(str::to_owned)
}
