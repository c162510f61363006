//! Reads a script's [`Frame`]s from an untrusted byte stream. Everything before the first frame is
//! noise, such as greetings and the output of startup files.

use std::io;

use runbook_host::Frame;
use runbook_host::text::HeadTail;
use tokio::io::{AsyncRead, AsyncReadExt};

/// 128 bits in hex.
pub const NONCE_LEN: usize = 32;
/// Maximum length of a head line in bytes.
const HEAD_LIMIT: usize = 4096;
/// Maximum size of a payload in bytes.
const PAYLOAD_LIMIT: usize = 8 * 1024 * 1024;
const READ_SIZE: usize = 64 * 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FramePiece {
    /// A frame begins: its tag and arguments.
    Head(Vec<String>),
    /// Part of the frame's payload, or noise before the first frame.
    Data(Vec<u8>),
}

/// Splits a stream into [`FramePiece`]s. Buffers at most one read's worth of data.
#[derive(Debug)]
pub struct FramePieces<R> {
    source: R,
    nonces: Vec<String>,
    /// Bytes not returned yet. Starts with a newline, so that the stream may begin with a nonce.
    buffer: Vec<u8>,
    /// The buffer still contains that newline, which isn't part of the stream.
    virtual_newline: bool,
    at_end: bool,
}

impl<R: AsyncRead + Unpin> FramePieces<R> {
    pub fn new(source: R, nonce: &str) -> Self {
        assert_eq!(nonce.len(), NONCE_LEN);
        Self {
            source,
            nonces: vec![nonce.to_owned()],
            buffer: vec![b'\n'],
            virtual_newline: true,
            at_end: false,
        }
    }

    /// Also accepts frames with this nonce.
    pub fn accept(&mut self, nonce: &str) {
        if nonce.len() == NONCE_LEN && !self.nonces.iter().any(|n| n == nonce) {
            self.nonces.push(nonce.to_owned());
        }
    }

    /// The next piece; none at the end of the stream.
    pub async fn next(&mut self) -> io::Result<Option<FramePiece>> {
        loop {
            if let Some(piece) = self.take() {
                return Ok(Some(piece));
            }
            if self.at_end {
                return Ok(None);
            }
            let mut chunk = vec![0; READ_SIZE];
            let n = self.source.read(&mut chunk).await?;
            self.at_end = n == 0;
            self.buffer.extend_from_slice(&chunk[..n]);
        }
    }

    /// The next piece, if the buffer already determines it.
    fn take(&mut self) -> Option<FramePiece> {
        let mut from = 0;
        while let Some(newline) = find(&self.buffer[from..], b'\n').map(|i| i + from) {
            match self.head_at(newline) {
                HeadMatch::No => from = newline + 1,
                HeadMatch::Maybe if self.at_end => from = newline + 1,
                HeadMatch::Maybe => return self.data(newline),
                HeadMatch::Yes(end) if newline == 0 => {
                    let head =
                        String::from_utf8_lossy(&self.buffer[1 + NONCE_LEN + 1..end]).into_owned();
                    self.buffer.drain(..=end);
                    self.virtual_newline = false;
                    return Some(FramePiece::Head(head.split(' ').map(str::to_owned).collect()));
                }
                HeadMatch::Yes(_) => return self.data(newline),
            }
        }
        self.data(self.buffer.len())
    }

    /// Takes the first `end` bytes as data, if there are any.
    fn data(&mut self, end: usize) -> Option<FramePiece> {
        if end == 0 {
            return None;
        }
        let mut data: Vec<u8> = self.buffer.drain(..end).collect();
        if std::mem::take(&mut self.virtual_newline) {
            data.remove(0);
        }
        if data.is_empty() { self.take() } else { Some(FramePiece::Data(data)) }
    }

    /// Whether a frame begins at this newline.
    fn head_at(&self, newline: usize) -> HeadMatch {
        let rest = &self.buffer[newline + 1..];
        let seen = rest.len().min(NONCE_LEN);
        if !self.nonces.iter().any(|n| n.as_bytes()[..seen] == rest[..seen]) {
            return HeadMatch::No;
        }
        if rest.len() <= NONCE_LEN {
            return HeadMatch::Maybe;
        }
        if rest[NONCE_LEN] != b' ' {
            return HeadMatch::No;
        }
        match find(rest, b'\n') {
            Some(end) => HeadMatch::Yes(newline + 1 + end),
            None if rest.len() > HEAD_LIMIT => HeadMatch::No,
            None => HeadMatch::Maybe,
        }
    }
}

enum HeadMatch {
    No,
    Maybe,
    /// The index of the newline that ends the head line.
    Yes(usize),
}

fn find(bytes: &[u8], byte: u8) -> Option<usize> {
    bytes.iter().position(|b| *b == byte)
}

/// Reads complete frames.
#[derive(Debug)]
pub struct FrameReader<R> {
    pieces: FramePieces<R>,
    /// The frame whose payload is being read.
    current: Option<Frame>,
    noise: HeadTail,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub fn new(source: R, nonce: &str) -> Self {
        Self { pieces: FramePieces::new(source, nonce), current: None, noise: HeadTail::new(512) }
    }

    /// Output before the first frame, escaped.
    pub fn noise(&self) -> String {
        self.noise.escaped()
    }

    /// The next frame; none if the stream ends first.
    pub async fn next(&mut self) -> Option<Frame> {
        if self.current.as_ref().is_some_and(Frame::is_last) {
            return self.current.take();
        }
        loop {
            match self.pieces.next().await {
                Ok(Some(FramePiece::Head(head))) => {
                    let complete = self.current.replace(Frame { head, payload: Vec::new() });
                    if complete.is_some() {
                        return complete;
                    }
                    // No other frame follows the last one, so don't wait for it.
                    if self.current.as_ref().is_some_and(Frame::is_last) {
                        return self.current.take();
                    }
                }
                Ok(Some(FramePiece::Data(data))) => match self.current.as_mut() {
                    Some(frame) => {
                        let room =
                            PAYLOAD_LIMIT.saturating_sub(frame.payload.len()).min(data.len());
                        frame.payload.extend_from_slice(&data[..room]);
                    }
                    None => self.noise.push(&data),
                },
                Ok(None) | Err(_) => return self.current.take().filter(Frame::is_last),
            }
        }
    }
}

/// Creates a random nonce.
pub fn nonce() -> io::Result<String> {
    use std::io::Read as _;
    let mut bytes = [0_u8; NONCE_LEN / 2];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(hex::encode(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const N: &str = "0123456789abcdef0123456789abcdef";
    const M: &str = "fedcba9876543210fedcba9876543210";

    fn pieces(stream: &[u8], step: usize, nonces: &[&str]) -> Vec<FramePiece> {
        let (mut tx, rx) = tokio::io::duplex(step);
        let stream = stream.to_vec();
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async move {
            let send =
                async move { tokio::io::AsyncWriteExt::write_all(&mut tx, &stream).await.unwrap() };
            let read = async move {
                let mut pieces = FramePieces::new(rx, nonces[0]);
                nonces[1..].iter().for_each(|n| pieces.accept(n));
                let mut all: Vec<FramePiece> = Vec::new();
                while let Some(piece) = pieces.next().await.unwrap() {
                    match (all.last_mut(), piece) {
                        (Some(FramePiece::Data(old)), FramePiece::Data(new)) => old.extend(new),
                        (_, piece) => all.push(piece),
                    }
                }
                all
            };
            tokio::join!(send, read).1
        })
    }

    fn head(words: &[&str]) -> FramePiece {
        FramePiece::Head(words.iter().map(|w| (*w).to_owned()).collect())
    }

    #[test]
    fn separates_noise_frames_and_forgeries() {
        let stream = format!(
            "Welcome!\n{N} \n\n{N} a 1\n\n{M} forged\n{N}x\n\n{N} b\n\n{N} c\npay\nload\n{N}"
        );
        for step in [1, 2, 7, 31, 32, 33, 34, 1000] {
            assert_eq!(
                pieces(stream.as_bytes(), step, &[N]),
                [
                    FramePiece::Data(b"Welcome!".to_vec()),
                    head(&[""]),
                    head(&["a", "1"]),
                    FramePiece::Data(format!("\n{M} forged\n{N}x\n").into_bytes()),
                    head(&["b"]),
                    head(&["c"]),
                    FramePiece::Data(format!("pay\nload\n{N}").into_bytes()),
                ],
                "step {step}"
            );
        }
    }

    #[test]
    fn accepts_a_second_nonce() {
        assert_eq!(
            pieces(format!("{N} a\n\n{M} b\n").as_bytes(), 9, &[N, M]),
            [head(&["a"]), head(&["b"])]
        );
    }

    proptest! {
        #[test]
        fn preserves_payloads(payload in proptest::collection::vec(any::<u8>(), 0..300), step in 1_usize..50) {
            let mut stream = format!("{N} x\n").into_bytes();
            stream.extend(&payload);
            stream.extend(format!("\n{N} end\n").as_bytes());
            let got = pieces(&stream, step, &[N]);
            let mut want = vec![head(&["x"])];
            if !payload.is_empty() { want.push(FramePiece::Data(payload)); }
            want.push(head(&["end"]));
            prop_assert_eq!(got, want);
        }
    }
}
