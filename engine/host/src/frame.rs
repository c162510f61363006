//! How a script reports a result.
//!
//! A frame begins with a newline, a nonce that only the script and this process know, and a head
//! line. Its payload is everything up to the next frame.

use std::str::FromStr;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// Tag and arguments.
    pub head: Vec<String>,
    /// The reader cuts off what exceeds its limit.
    pub payload: Vec<u8>,
}

impl Frame {
    pub fn tag(&self) -> &str {
        self.head.first().map_or("", String::as_str)
    }

    /// An argument, counted from 0, as a number.
    pub fn number(&self, index: usize) -> Option<usize> {
        self.head.get(index + 1)?.parse().ok()
    }

    /// The first arguments, so that a parser can name them: `let [index, pid] = frame.arguments()`.
    pub(crate) fn arguments<const N: usize>(&self) -> [Argument<'_>; N] {
        std::array::from_fn(|at| Argument(self.head.get(at + 1).map(String::as_str)))
    }

    /// What the frame is about, if its first argument is an index into this list of the request.
    pub(crate) fn subject<'a, T>(&self, asked: &'a [T]) -> Option<&'a T> {
        asked.get(self.number(0)?)
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.payload).into_owned()
    }

    /// Every program ends its output with this frame.
    pub fn is_last(&self) -> bool {
        self.head == ["end"]
    }
}

/// A word of a frame's head. It may be missing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Argument<'a>(Option<&'a str>);

impl<'a> Argument<'a> {
    pub fn word(self) -> Option<&'a str> {
        self.0
    }

    pub fn number<T: FromStr>(self) -> Option<T> {
        self.0?.parse().ok()
    }

    /// Scripts print 1 for yes.
    pub fn is_set(self) -> bool {
        self.0 == Some("1")
    }

    /// The host's clock, which it prints in nanoseconds since the epoch.
    pub fn clock_ms(self) -> Option<i64> {
        Some(self.number::<i64>()? / 1_000_000)
    }
}
