//! One shell on a host.

use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openssh::Session;
use runbook_host::KeptFunctions;
use runbook_host::text::HeadTail;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;
use tokio::time::timeout;

pub trait InputPipe: AsyncWrite + AsFd + Send {}
impl<T: AsyncWrite + AsFd + Send> InputPipe for T {}

pub trait OutputPipe: AsyncRead + AsFd + Send {}
impl<T: AsyncRead + AsFd + Send> OutputPipe for T {}

/// The standard input of a program on a host.
pub type ChannelInput = Pin<Box<dyn InputPipe>>;
/// The standard output of a program on a host.
pub type ChannelOutput = Pin<Box<dyn OutputPipe>>;

/// Lets ssh go on with a large file while this process uses the disk. A pipe that stays small is only
/// slower.
#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
pub fn enlarge_pipe(pipe: impl AsFd) {
    // The maximum for an unprivileged process.
    #[cfg(target_os = "linux")]
    let _ = rustix::pipe::fcntl_setpipe_size(pipe, 1 << 20);
}

/// Bytes of error output to keep at each end.
const STDERR_LIMIT: usize = 4096;

/// A shell that runs on a host. Dropping it closes its streams, but doesn't end a detached program.
pub struct Channel {
    pub input: ChannelInput,
    pub output: ChannelOutput,
    /// Its standard error: always drained, and kept at both ends.
    pub(super) errors: DrainedStream,
    pub(super) process: ShellProcess,
    pub(super) has_run_program: bool,
    pub(super) functions: KeptFunctions,
    /// Counts against the number of sessions per connection.
    pub(super) _permit: Option<OwnedSemaphorePermit>,
}

/// The process behind a channel.
#[allow(dead_code, reason = "held only for its drop")]
pub(super) enum ShellProcess {
    Ssh(Box<openssh::Child<Arc<Session>>>),
    Local(Box<tokio::process::Child>),
    Kubectl(Option<Box<tokio::process::Child>>),
}

impl Channel {
    /// Whether the first program certainly never started, because the shell itself exited, and not
    /// just the connection. Always false for a shell that has run a program before: its error may
    /// have arrived late.
    pub async fn never_started(self) -> bool {
        let Channel { input, output, process, has_run_program, .. } = self;
        if has_run_program {
            return false;
        }
        drop((input, output));
        let wait = async {
            match process {
                ShellProcess::Local(mut child) => child.wait().await.is_ok(),
                // kubectl also exits when its connection is lost.
                ShellProcess::Kubectl(_) => false,
                ShellProcess::Ssh(child) => match child.wait().await {
                    Ok(_) => true,
                    // How openssh reports status 127.
                    Err(openssh::Error::Remote(e)) => e.kind() == std::io::ErrorKind::NotFound,
                    Err(_) => false,
                },
            }
        };
        timeout(Duration::from_secs(2), wait).await.unwrap_or(false)
    }

    /// Whether the shell is ready for its next program: the previous one sends no more output, and
    /// the connection is up as far as we know.
    pub(super) async fn is_ready(&mut self) -> bool {
        let mut byte = [0; 1];
        timeout(Duration::ZERO, self.output.read(&mut byte)).await.is_err()
    }

    /// Discards the error output of earlier programs.
    pub(super) fn reset(&mut self) {
        self.has_run_program = true;
        match self.errors.text.lock() {
            Ok(mut text) => *text = HeadTail::new(STDERR_LIMIT),
            Err(poisoned) => *poisoned.into_inner() = HeadTail::new(STDERR_LIMIT),
        }
    }

    /// The error output of a program that has ended.
    pub async fn error_text(&mut self) -> String {
        // It comes on a separate stream, and may arrive a little later.
        let _ = timeout(Duration::from_millis(500), &mut self.errors.task).await;
        match self.errors.text.lock() {
            Ok(text) => text.escaped(),
            Err(poisoned) => poisoned.into_inner().escaped(),
        }
    }
}

pub(super) struct DrainedStream {
    text: Arc<Mutex<HeadTail>>,
    task: JoinHandle<()>,
}

/// Reads a stream to its end, and keeps only a bounded part.
pub(super) fn drain(mut stream: impl AsyncRead + Unpin + Send + 'static) -> DrainedStream {
    let text = Arc::new(Mutex::new(HeadTail::new(STDERR_LIMIT)));
    let shared = Arc::clone(&text);
    let task = tokio::spawn(async move {
        let mut chunk = vec![0; 16 * 1024];
        while let Ok(n @ 1..) = stream.read(&mut chunk).await {
            if let Ok(mut text) = shared.lock() {
                text.push(&chunk[..n]);
            }
        }
    });
    DrainedStream { text, task }
}
