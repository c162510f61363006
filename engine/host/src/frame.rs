//! How a script reports a result.
//!
//! A frame begins with a newline, a nonce that only the script and this process know, and a head
//! line. Its payload is everything up to the next frame.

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

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.payload).into_owned()
    }

    /// Every program ends its output with this frame.
    pub fn is_last(&self) -> bool {
        self.head == ["end"]
    }
}
