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
use tokio::io::AsyncReadExt;
use tokio::process::Command;
use tokio::time::{Instant, timeout};

use super::cipher::chooses_cipher;
use super::command::BadConnection;
use super::connection_event::{ConnectionEvent, mask_secrets};
use super::ssh_failure::{SshFailure, classify, classify_proxy, proxy_failed};
use crate::settings::WorldSettings;

/// How often to retry a connection that is dropped before authentication.
const DROPPED_RETRIES: u32 = 8;
/// Unanswered keepalives after which ssh gives up.
const ALIVE_COUNT: u32 = 3;
/// Bytes that are read of the messages of a jump host.
const MESSAGES_LIMIT: u64 = 64 * 1024;

/// The files of one master on the control host.
#[derive(Clone, Debug)]
pub struct MasterFiles {
    pub socket: PathBuf,
    log: PathBuf,
    lock: PathBuf,
}

impl MasterFiles {
    /// The name is a hash of everything that determines where and as whom we connect, so all
    /// commands of one operator use the same master.
    pub fn of(dir: &Path, connection: &Connection) -> Self {
        let Connection {
            transport,
            address,
            port,
            user,
            private_key_file,
            ssh_args,
            connect_timeout_s: _,
            r#become: _,
        } = connection;
        let mut hash = Sha256::new();
        hash.update(format!(
            "{transport:?}{address:?}{port:?}{user:?}{private_key_file:?}{ssh_args:?}"
        ));
        let name = hex::encode(&hash.finalize()[..8]);
        Self {
            socket: dir.join(&name),
            log: dir.join(format!("{name}.log")),
            lock: dir.join(format!("{name}.lock")),
        }
    }
}

/// Creates the directory for control sockets with mode 0700. Fails if others can access it, or if
/// its path is too long for a socket.
pub fn prepare_socket_dir(dir: &Path) -> Result<(), BadConnection> {
    let error = |detail: String| BadConnection::StateDir {
        path: dir.display().to_string(),
        detail,
    };
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .map_err(|e| error(e.to_string()))?;
    let found = fs::metadata(dir).map_err(|e| error(e.to_string()))?;
    if found.mode() & 0o077 != 0 {
        return Err(error(format!(
            "other users can access it (mode {:o})",
            found.mode() & 0o777
        )));
    }
    // While creating a socket, ssh adds a suffix of 17 bytes to its path, and a socket path is
    // limited to 108 bytes.
    if dir.as_os_str().len() > 64 {
        return Err(error("its path is longer than 64 bytes".to_owned()));
    }
    Ok(())
}

/// Returns a session on a running master; starts one if necessary.
pub async fn attach(
    host: &HostName,
    connection: &Connection,
    settings: &WorldSettings,
) -> Result<Session, HostError> {
    let files = MasterFiles::of(&settings.control_state_dir, connection);
    let unreachable = |detail: String| HostError::Unreachable {
        host: host.clone(),
        detail,
    };
    prepare_socket_dir(&settings.control_state_dir).map_err(|e| unreachable(e.to_string()))?;
    let reused = || ConnectionEvent::Reused {
        socket: files.socket.display().to_string(),
    };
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
    start_master(host, connection, settings, &files).await?;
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
    matches!(
        timeout(Duration::from_secs(2), session.check()).await,
        Ok(Ok(()))
    )
    .then_some(session)
}

async fn start_master(
    host: &HostName,
    connection: &Connection,
    settings: &WorldSettings,
    files: &MasterFiles,
) -> Result<(), HostError> {
    let limit = u64::from(
        connection
            .connect_timeout_s
            .unwrap_or(settings.connect_timeout_s)
            .max(1),
    );
    for attempt in 0.. {
        let _ = fs::remove_file(&files.socket);
        let _ = fs::remove_file(&files.log);
        let started = Instant::now();
        let mut command = ssh_command(connection, settings, files, limit);
        settings.log_connection(host, || ConnectionEvent::Starting {
            words: masked_command_line(&command),
            attempt: attempt + 1,
        });
        let mut ssh = command.spawn().map_err(|e| HostError::Unreachable {
            host: host.clone(),
            detail: format!("can't start `ssh`: {e}"),
        })?;
        // ConnectTimeout covers the connection and the banner, but not a jump host or a key
        // exchange that hangs.
        let status = match timeout(Duration::from_secs(limit + 10), ssh.wait()).await {
            Ok(status) => status,
            Err(_) => {
                terminate(&mut ssh).await;
                return Err(HostError::Timeout {
                    host: host.clone(),
                    limit_s: limit + 10,
                });
            }
        };
        if matches!(status, Ok(s) if s.success()) {
            settings.log_connection(host, || ConnectionEvent::Connected {
                took_ms: u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX),
            });
            return Ok(());
        }
        let log = fs::read(&files.log)
            .map(|b| String::from_utf8_lossy(&b).into_owned())
            .unwrap_or_default();
        let user = connection
            .user
            .as_deref()
            .unwrap_or("the ssh configuration's user");
        if attempt == 0
            && proxy_failed(&log)
            && let Some(error) = proxy_error(host, connection, settings, limit).await
        {
            return Err(error);
        }
        match classify(host, user, &log, known_fingerprint) {
            SshFailure::Dropped if attempt < DROPPED_RETRIES => {
                tokio::time::sleep(backoff(attempt)).await
            }
            SshFailure::Dropped => {
                return Err(HostError::Unreachable {
                    host: host.clone(),
                    detail: crate::text::escape_line(log.as_bytes()),
                });
            }
            SshFailure::Final(error) if timed_out(&log) => {
                let HostError::Unreachable { .. } = error else {
                    return Err(error);
                };
                return Err(HostError::Timeout {
                    host: host.clone(),
                    limit_s: limit,
                });
            }
            SshFailure::Final(error) => return Err(error),
        }
    }
    Ok(())
}

/// Why a jump host or a proxy command failed; none if another attempt is worthwhile. A master
/// discards their messages, so this connects once more without one.
async fn proxy_error(
    host: &HostName,
    connection: &Connection,
    settings: &WorldSettings,
    limit_s: u64,
) -> Option<HostError> {
    let mut ssh = Command::new("ssh");
    ssh.args(["-T", "-S", "none", "-o", "ControlPersist=no"]);
    add_connection(&mut ssh, connection, settings, limit_s);
    let mut ssh = ssh.arg("true").stderr(Stdio::piped()).spawn().ok()?;
    let mut errors = ssh.stderr.take()?.take(MESSAGES_LIMIT);
    let mut log = Vec::new();
    let read = timeout(Duration::from_secs(limit_s), errors.read_to_end(&mut log));
    let _ = read.await;
    terminate(&mut ssh).await;
    classify_proxy(host, &String::from_utf8_lossy(&log), known_fingerprint)
}

fn timed_out(log: &str) -> bool {
    log.contains("Connection timed out") || log.contains("timed out during banner exchange")
}

fn ssh_command(
    connection: &Connection,
    settings: &WorldSettings,
    files: &MasterFiles,
    limit_s: u64,
) -> Command {
    let mut ssh = Command::new("ssh");
    ssh.args(["-M", "-f", "-N", "-T", "-S"])
        .arg(&files.socket)
        .arg("-E")
        .arg(&files.log)
        .args(["-o", &format!("ControlPersist={}", settings.keep_alive_s)]);
    add_connection(&mut ssh, connection, settings, limit_s);
    ssh
}

/// Adds the options and the destination of a connection.
fn add_connection(
    ssh: &mut Command,
    connection: &Connection,
    settings: &WorldSettings,
    limit_s: u64,
) {
    for option in [
        "BatchMode=yes".to_owned(),
        "LogLevel=INFO".to_owned(),
        "RemoteCommand=none".to_owned(),
        "ClearAllForwardings=yes".to_owned(),
        format!("ServerAliveInterval={}", settings.alive_interval_s.max(1)),
        format!("ServerAliveCountMax={ALIVE_COUNT}"),
        format!("ConnectTimeout={limit_s}"),
    ] {
        ssh.args(["-o", &option]);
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
    ssh.args(&connection.ssh_args)
        .arg("--")
        .arg(&connection.address);
    // In its own process group, so that Ctrl-C doesn't reach it, and its proxy command can be ended
    // with it.
    ssh.stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .kill_on_drop(true);
}

fn masked_command_line(command: &Command) -> Vec<String> {
    let command = command.as_std();
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    mask_secrets(words.map(|word| word.to_string_lossy().into_owned()))
}

/// Ends an ssh process that hasn't connected, and its proxy command.
async fn terminate(ssh: &mut tokio::process::Child) {
    if let Some(group) = ssh
        .id()
        .and_then(|id| i32::try_from(id).ok())
        .and_then(rustix::process::Pid::from_raw)
    {
        let _ = rustix::process::kill_process_group(group, rustix::process::Signal::TERM);
        if timeout(Duration::from_secs(2), ssh.wait()).await.is_ok() {
            return;
        }
        let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
    }
    let _ = ssh.kill().await;
}

/// A random delay of up to 0.1 s at first and 1.6 s later, so that connections that were dropped
/// together don't come back together.
fn backoff(attempt: u32) -> Duration {
    let limit_ms = 100_u64 << attempt.min(4);
    let random = crate::frame::nonce()
        .ok()
        .and_then(|n| u64::from_str_radix(&n[..8], 16).ok())
        .unwrap_or(0);
    Duration::from_millis(20 + random % limit_ms)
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
    let (_, kind, key) = (words.next()?, words.next()?, words.next()?);
    let mut keygen = std::process::Command::new("ssh-keygen")
        .args(["-l", "-f", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .ok()?;
    std::io::Write::write_all(
        &mut keygen.stdin.take()?,
        format!("{kind} {key}\n").as_bytes(),
    )
    .ok()?;
    let out = keygen.wait_with_output().ok()?;
    String::from_utf8_lossy(&out.stdout)
        .split_whitespace()
        .find(|w| w.starts_with("SHA256:"))
        .map(str::to_owned)
}
