//! Answers ssh's questions for passwords and passphrases.
//!
//! ssh starts the program in SSH_ASKPASS for each question. That program is runbook itself, which
//! passes the question to the first process through a socket. So no secret is ever in an argument,
//! the environment or a file.

use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};

use runbook_model::secret::SecretText;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::process::Command;

/// Names the socket, and tells runbook that ssh has started it.
pub const ASKPASS_VARIABLE: &str = "RUNBOOK_ASKPASS_SOCKET";
/// Bytes that are read of a question.
const QUESTION_LIMIT: u64 = 4096;

/// Gets the answer to one of ssh's questions from the process that started ssh.
///
/// # Errors
/// That process is gone, or has no answer.
pub fn relay_question(socket: &Path, question: &str) -> std::io::Result<Vec<u8>> {
    let mut stream = std::os::unix::net::UnixStream::connect(socket)?;
    let asker = std::os::unix::process::parent_id();
    writeln!(stream, "{asker} {}", question.replace('\n', " "))?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer)?;
    match answer.is_empty() {
        true => Err(std::io::ErrorKind::UnexpectedEof.into()),
        false => Ok(answer),
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    Passphrase {
        key: String,
    },
    /// Whether to trust a host's key.
    Trust,
    /// A password, a PIN or a one-time code.
    Password,
}

pub struct Question {
    pub wanted: Wanted,
    /// The process that asks: the master, or the ssh for a jump host.
    pub asker: Option<u32>,
    pub text: String,
    stream: UnixStream,
}

impl Question {
    pub async fn answer(mut self, answer: &SecretText) {
        let line = format!("{}\n", answer.expose());
        // If ssh is gone, its log says why.
        let _ = self.stream.write_all(line.as_bytes()).await;
    }
}

pub struct Questions {
    listener: UnixListener,
    socket: PathBuf,
}

impl Questions {
    /// `socket` must be in a directory that only this user can enter.
    pub fn listen(socket: PathBuf, program: &Path, ssh: &mut Command) -> std::io::Result<Self> {
        let _ = std::fs::remove_file(&socket);
        let listener = UnixListener::bind(&socket)?;
        ssh.env("SSH_ASKPASS", program)
            .env("SSH_ASKPASS_REQUIRE", "force")
            .env(ASKPASS_VARIABLE, &socket);
        // Before OpenSSH 8.4, SSH_ASKPASS is only used with a display.
        if std::env::var_os("DISPLAY").is_none() {
            ssh.env("DISPLAY", "none");
        }
        Ok(Self { listener, socket })
    }

    pub async fn next(&self) -> std::io::Result<Question> {
        let (mut stream, _) = self.listener.accept().await?;
        let mut line = String::new();
        let mut reader = BufReader::new((&mut stream).take(QUESTION_LIMIT));
        reader.read_line(&mut line).await?;
        let (asker, text) = line.split_once(' ').unwrap_or_default();
        Ok(Question {
            wanted: wanted(text),
            asker: asker.parse().ok(),
            text: runbook_host::text::escape_line(text.trim().as_bytes()),
            stream,
        })
    }
}

impl Drop for Questions {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.socket);
    }
}

/// A host can word its own questions, but ssh puts `(USER@HOST)` before those.
fn wanted(question: &str) -> Wanted {
    match question.strip_prefix("Enter passphrase for key '") {
        Some(rest) => Wanted::Passphrase { key: rest.trim_end().trim_end_matches("':").to_owned() },
        None if question.contains("(yes/no") => Wanted::Trust,
        None => Wanted::Password,
    }
}
