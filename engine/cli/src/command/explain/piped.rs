//! Decides whether standard input is a log, although no argument says so.
//!
//! In a script, it may just as well be the list that a loop reads, or the rest of the script itself.
//! So its start is inspected without being consumed.

use std::fs::File;
use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Seek as _};
use std::net::TcpStream;
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::{FileExt as _, FileTypeExt as _};
use std::time::{Duration, Instant};

use runbook_diagnosis::explain::LogReader;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::encoding::decode;
use crate::ui::output::write_stderr;

/// A script may call `explain` with a pipe that nothing ever writes to.
const FIRST_BYTE: Timespec = Timespec { tv_sec: 10, tv_nsec: 0 };
/// How long a log may take to follow other text, such as a banner of ssh.
const AFTER_PREAMBLE: Duration = Duration::from_secs(2);
const START_BYTES: usize = 4 << 20;
/// A line that starts with one of these words is part of a script, whatever message it quotes.
const SHELL_WORDS: [&str; 12] =
    ["echo", "printf", "cat", "grep", "if", "fi", "case", "esac", "set", "export", "cd", "test"];

pub fn is_log() -> bool {
    !io::stdin().is_terminal() && inspect().unwrap_or(false)
}

fn inspect() -> io::Result<bool> {
    let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let kind = input.metadata()?.file_type();
    let reader = LogReader::default();
    let mut first_byte = None;
    loop {
        let mut polled = [PollFd::new(&input, PollFlags::IN)];
        if poll(&mut polled, Some(&FIRST_BYTE))? == 0 {
            write_stderr(
                "no log has arrived on standard input; `runbook explain -` waits for it\n",
            );
            return Ok(false);
        }
        let may_grow =
            (kind.is_fifo() || kind.is_socket()) && !polled[0].revents().contains(PollFlags::HUP);
        let Ok(start) = peek(&input) else {
            // The bytes stay in the buffer, but other processes no longer get them.
            return Ok(classify(io::stdin().lock().fill_buf()?, &reader) == Some(true));
        };
        if let Some(is_log) = classify(&start, &reader) {
            return Ok(is_log);
        }
        let waited = first_byte.get_or_insert_with(Instant::now).elapsed();
        if start.is_empty() || !may_grow || waited > AFTER_PREAMBLE {
            return Ok(false);
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// The bytes that the next read would return. Fails if only a read can get them.
fn peek(mut input: &File) -> io::Result<Vec<u8>> {
    let kind = input.metadata()?.file_type();
    let mut bytes = vec![0; START_BYTES];
    let count = if kind.is_fifo() {
        peek_pipe(input, &mut bytes)?
    } else if kind.is_socket() {
        // This is `recv` with `MSG_PEEK`, which works on any socket.
        TcpStream::from(OwnedFd::from(input.try_clone()?)).peek(&mut bytes)?
    } else {
        let position = input.stream_position()?;
        input.read_at(&mut bytes, position)?
    };
    bytes.truncate(count);
    Ok(bytes)
}

#[cfg(target_os = "linux")]
fn peek_pipe(input: &File, bytes: &mut [u8]) -> io::Result<usize> {
    use rustix::pipe::{SpliceFlags, pipe, tee};

    let (copy, writer) = pipe()?;
    let count = tee(input, &writer, bytes.len(), SpliceFlags::NONBLOCK)?;
    File::from(copy).read_exact(&mut bytes[..count])?;
    Ok(count)
}

#[cfg(not(target_os = "linux"))]
fn peek_pipe(_: &File, _: &mut [u8]) -> io::Result<usize> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Whether this is the start of a log, by the first line that shows it. None if no line does.
fn classify(start: &[u8], reader: &LogReader) -> Option<bool> {
    let mut text = Vec::new();
    // A compressed stream is cut off here, so an error is expected.
    let _ = decode(start).ok()?.take(START_BYTES as u64).read_to_end(&mut text);
    let text = String::from_utf8_lossy(&text);
    // These are comments, or the commands in a pasted terminal session.
    let mut lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.starts_with('#') && !line.starts_with("$ "));
    lines.find_map(|line| {
        let mut words = line.split_whitespace();
        if SHELL_WORDS.contains(&words.next()?) {
            Some(false)
        } else if has_time(line) {
            Some(true)
        } else if words.any(|word| word == "explain") {
            Some(false)
        } else if line.contains("| grep ") {
            None
        } else {
            reader.recognizes(line).then_some(true)
        }
    })
}

/// Whether there is a time of day near the line's start. MAC and IPv6 addresses have more colons.
fn has_time(line: &str) -> bool {
    let head: String = line.chars().take(48).collect();
    head.split(|c: char| !c.is_ascii_hexdigit() && c != ':')
        .any(|part| part.replace(|c: char| c.is_ascii_digit(), "0") == "00:00:00")
}
