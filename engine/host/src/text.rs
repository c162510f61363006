//! Makes untrusted output safe to print: limited in size, and without terminal control characters.

use std::collections::VecDeque;

use runbook_text::invisible::is_invisible;

/// Maximum length of a line in characters.
pub const LINE_LIMIT: usize = 200;

/// Converts bytes to text that is safe to print: control characters, escape sequences and bidi
/// overrides are spelled out, newlines are kept.
pub fn escape(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            escape_char(c, &mut out);
        }
        for byte in chunk.invalid() {
            out.push_str(&format!("\\x{byte:02x}"));
        }
    }
    out
}

fn escape_char(c: char, out: &mut String) {
    match c {
        '\n' => out.push('\n'),
        '\t' => out.push_str("    "),
        '\r' => out.push_str("\\r"),
        c if c.is_control() => out.push_str(&format!("\\x{:02x}", u32::from(c))),
        c if is_invisible(c) => out.push_str(&format!("\\u{{{:x}}}", u32::from(c))),
        c => out.push(c),
    }
}

/// Escapes a line and truncates it to [`LINE_LIMIT`] characters.
pub fn escape_line(bytes: &[u8]) -> String {
    truncate(escape(bytes).trim_end_matches('\n'), LINE_LIMIT).replace('\n', "\\n")
}

/// Cuts a text to `limit` characters, with an ellipsis if something was cut.
pub fn truncate(text: &str, limit: usize) -> String {
    match text.char_indices().nth(limit) {
        None => text.to_owned(),
        Some((at, _)) => format!("{}…", &text[..at]),
    }
}

/// Keeps the beginning and the end of a stream.
#[derive(Debug)]
pub struct HeadTail {
    head: Vec<u8>,
    tail: VecDeque<u8>,
    limit: usize,
    total: u64,
}

impl HeadTail {
    /// Keeps up to `limit` bytes at each end.
    pub fn new(limit: usize) -> Self {
        Self { head: Vec::new(), tail: VecDeque::new(), limit, total: 0 }
    }

    pub fn push(&mut self, bytes: &[u8]) {
        self.total += bytes.len() as u64;
        let room = (self.limit - self.head.len()).min(bytes.len());
        self.head.extend_from_slice(&bytes[..room]);
        let rest = &bytes[room..];
        let rest = &rest[rest.len().saturating_sub(self.limit)..];
        let excess = (self.tail.len() + rest.len()).saturating_sub(self.limit);
        self.tail.drain(..excess);
        self.tail.extend(rest);
    }

    /// The escaped text, with a note if bytes between the ends were omitted.
    pub fn escaped(&self) -> String {
        let tail: Vec<u8> = self.tail.iter().copied().collect();
        let omitted = self.total - (self.head.len() + tail.len()) as u64;
        if omitted == 0 {
            return escape(&[&self.head[..], &tail].concat());
        }
        format!("{}\n… {omitted} bytes omitted …\n{}", escape(&self.head), escape(&tail))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_control_characters() {
        let hostile = b"\x1b]0;title\x07\x1b[2Jover\rwrite \xff\xfe \xe2\x80\xae bidi\tx\n";
        assert_eq!(
            escape(hostile),
            "\\x1b]0;title\\x07\\x1b[2Jover\\rwrite \\xff\\xfe \\u{202e} bidi    x\n"
        );
        let all: Vec<u8> = (0..=255).collect();
        assert!(escape(&all).chars().all(|c| c == '\n' || !c.is_control()));
    }

    #[test]
    fn keeps_both_ends_and_counts_the_rest() {
        let mut kept = HeadTail::new(4);
        for chunk in [&b"ab"[..], b"cdef", b"", b"ghijklmnop"] {
            kept.push(chunk);
        }
        assert_eq!(kept.escaped(), "abcd\n… 8 bytes omitted …\nmnop");
    }

    #[test]
    fn truncates_long_lines() {
        assert_eq!(escape_line("é".repeat(300).as_bytes()).chars().count(), LINE_LIMIT + 1);
    }
}
