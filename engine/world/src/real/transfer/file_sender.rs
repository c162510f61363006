//! Sends a file into a pipe. On Linux, it isn't copied through this process.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
#[cfg(target_os = "linux")]
use rustix::pipe::{SpliceFlags, splice};

use crate::transport::enlarge_pipe;

const CHUNK_SIZE: usize = 256 * 1024;
/// How often a blocked sender checks whether it was cancelled.
const POLL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 200_000_000 };

/// Sends a part of a file into a non-blocking pipe, and reports the position after each chunk. The
/// kernel moves the data; copying it through this process would make sending about 10% slower.
/// Stops soon after the future is dropped.
///
/// Fails if the file ends early, or if no one reads the pipe any more.
pub(crate) async fn send_file(
    file: File,
    range: Range<u64>,
    pipe: OwnedFd,
    report: impl FnMut(u64) + Send + 'static,
) -> io::Result<()> {
    enlarge_pipe(&pipe);
    let cancel = CancelOnDrop::default();
    let cancelled = Arc::clone(&cancel.0);
    let sender = FileSender { file, pipe, cancelled };
    tokio::task::spawn_blocking(move || sender.run(range, true, report)).await?
}

#[derive(Default)]
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

struct FileSender {
    file: File,
    /// Non-blocking.
    pipe: OwnedFd,
    cancelled: Arc<AtomicBool>,
}

impl FileSender {
    fn run(
        &self,
        range: Range<u64>,
        mut in_kernel: bool,
        mut report: impl FnMut(u64),
    ) -> io::Result<()> {
        let mut at = range.start;
        while at < range.end && !self.cancelled.load(Ordering::Relaxed) {
            let len = usize::try_from(range.end - at).unwrap_or(CHUNK_SIZE).min(CHUNK_SIZE);
            let moved = if in_kernel { self.splice(at, len) } else { self.copy(at, len) };
            match moved {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(moved) => {
                    at += moved as u64;
                    report(at);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    poll(&mut [PollFd::new(&self.pipe, PollFlags::OUT)], Some(&POLL_INTERVAL))?;
                }
                // Some file systems don't support splicing.
                Err(error) if in_kernel && error.kind() == io::ErrorKind::InvalidInput => {
                    in_kernel = false;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Answers as Linux does for a file that it can't splice.
    #[cfg(not(target_os = "linux"))]
    fn splice(&self, _at: u64, _len: usize) -> io::Result<usize> {
        Err(io::ErrorKind::InvalidInput.into())
    }

    #[cfg(target_os = "linux")]
    fn splice(&self, mut at: u64, len: usize) -> io::Result<usize> {
        let flags = SpliceFlags::NONBLOCK;
        Ok(splice(&self.file, Some(&mut at), &self.pipe, None, len, flags)?)
    }

    fn copy(&self, at: u64, len: usize) -> io::Result<usize> {
        let mut chunk = vec![0; len];
        let read = self.file.read_at(&mut chunk, at)?;
        Ok(rustix::io::write(&self.pipe, &chunk[..read])?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::ChannelInput;
    use std::io::Read as _;
    use std::process::{Command, Stdio};

    /// A program that reads its input from a pipe, as on a host.
    fn reader() -> (tokio::process::Child, ChannelInput) {
        let mut child = tokio::process::Command::from(Command::new("sha256sum"))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let input: ChannelInput = Box::pin(child.stdin.take().unwrap());
        (child, input)
    }

    fn random_file() -> (tempfile::NamedTempFile, Vec<u8>) {
        let mut bytes = vec![0; 3_000_001];
        File::open("/dev/urandom").unwrap().read_exact(&mut bytes).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), &bytes).unwrap();
        (file, bytes)
    }

    #[tokio::test]
    async fn sends_the_same_bytes_with_and_without_splice() {
        use sha2::Digest as _;
        let (file, bytes) = random_file();
        for (start, end) in [(0, bytes.len()), (1_234_567, bytes.len()), (7, 7), (5, 70_000)] {
            let expected = hex::encode(sha2::Sha256::digest(&bytes[start..end]));
            let range = start as u64..end as u64;
            for kernel in [true, false] {
                let (child, input) = reader();
                let sender = FileSender {
                    file: file.reopen().unwrap(),
                    pipe: input.as_fd().try_clone_to_owned().unwrap(),
                    cancelled: Arc::new(AtomicBool::new(false)),
                };
                let part = range.clone();
                let run = move || {
                    let mut last = part.start;
                    sender.run(part, kernel, |at| last = at).map(|()| last)
                };
                let last = tokio::task::spawn_blocking(run).await.unwrap().unwrap();
                drop(input);
                let digest = child.wait_with_output().await.unwrap().stdout;
                assert_eq!(String::from_utf8_lossy(&digest[..64]), expected);
                assert_eq!(last, range.end);
            }
        }
    }

    #[tokio::test]
    async fn fails_without_a_reader_and_on_a_truncated_file() {
        let (file, bytes) = random_file();
        let (mut child, input) = reader();
        child.kill().await.unwrap();
        let sent = send_file(
            file.reopen().unwrap(),
            0..bytes.len() as u64,
            input.as_fd().try_clone_to_owned().unwrap(),
            |_| {},
        )
        .await;
        assert_eq!(sent.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
        let (_child, input) = reader();
        let longer = 0..bytes.len() as u64 + 9;
        let sent = send_file(
            file.reopen().unwrap(),
            longer,
            input.as_fd().try_clone_to_owned().unwrap(),
            |_| {},
        );
        assert_eq!(sent.await.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}
