//! Formats and escapes text.

use runbook_text::invisible::is_invisible;

use crate::style::Style;

/// Escapes untrusted text that belongs on one line, so that it can't pose as a line of ours.
pub fn escape(text: &str) -> String {
    escape_lines(text).replace('\n', "\\n")
}

/// Text from hosts stays on its line.
pub(crate) fn paragraph(start: &str, text: &str, style: Style) -> String {
    let indentation = " ".repeat(start.len() - start.trim_start().len() + 2);
    let text = escape_lines(text).replace('\n', " ");
    wrap(&format!("{start}{text}"), style.width, &indentation)
}

/// Escapes untrusted text for terminals and reports. Control characters, escape sequences and
/// direction marks become visible. Newlines stay, so the result has to be indented or fenced.
pub fn escape_lines(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\n' => out.push('\n'),
            '\t' => out.push_str("    "),
            c if c.is_control() || is_invisible(c) => out.extend(c.escape_unicode()),
            c => out.push(c),
        }
    }
    out
}

/// The first `width` columns as one escaped line, cut with `…`.
pub fn one_line(text: &str, width: usize) -> String {
    let line = text.lines().next().unwrap_or_default();
    console::truncate_str(&escape(line), width, "…").into_owned()
}

/// Pads to `width` terminal columns, not characters.
pub fn pad(text: &str, width: usize) -> String {
    console::pad_str(text, width, console::Alignment::Left, None).into_owned()
}

/// Starts every line with `indentation`.
pub fn indent(text: &str, indentation: &str) -> String {
    text.lines()
        .map(|line| format!("{indentation}{line}\n"))
        .collect()
}

/// Wraps at spaces to `width` columns. Colors don't count. Lines after the first start with
/// `indentation`. A `kubectl` command after a colon gets one line, so that it can be copied.
pub fn wrap(text: &str, width: usize, indentation: &str) -> String {
    if let Some((sentence, arguments)) = text.split_once(": kubectl -n ") {
        let start = wrap(&format!("{sentence}:"), width, indentation);
        return format!("{start}\n{indentation}kubectl -n {arguments}");
    }
    let mut out = String::new();
    let mut used = 0;
    for (index, word) in text.split(' ').enumerate() {
        let word_width = console::measure_text_width(word);
        let is_full = used + 1 + word_width > width && used > indentation.len();
        if index > 0 && word_width > 0 && is_full {
            out.truncate(out.trim_end().len());
            out.push('\n');
            out.push_str(indentation);
            used = indentation.len();
        } else if index > 0 {
            out.push(' ');
            used += 1;
        }
        out.push_str(word);
        used += word_width;
    }
    out
}

/// Replaces a name wherever it isn't part of a longer word.
pub(crate) fn replace_word(text: &str, name: &str, new: &str) -> String {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    let mut before = None;
    while let Some((head, tail)) = rest.split_once(name) {
        let left = head.chars().next_back().or(before);
        let right = tail.chars().next();
        let is_whole_word = !left.is_some_and(is_word) && !right.is_some_and(is_word);
        out.push_str(head);
        out.push_str(if is_whole_word { new } else { name });
        before = name.chars().next_back();
        rest = tail;
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use super::{escape, escape_lines, one_line, wrap};

    #[test]
    fn wraps_at_spaces_by_columns() {
        assert_eq!(
            wrap("  ~ write 日本 abc", 12, "    "),
            "  ~ write\n    日本 abc"
        );
        assert_eq!(
            wrap("averyverylongword b", 5, "  "),
            "averyverylongword\n  b"
        );
        assert_eq!(wrap("short", 80, "  "), "short");
        assert_eq!(
            wrap("run: kubectl -n a get pods", 9, " "),
            "run:\n kubectl -n a get pods"
        );
    }

    #[test]
    fn escapes_control_characters() {
        assert_eq!(
            escape("a\u{1b}]0;owned\u{7}b\r\u{202e}c"),
            "a\\u{1b}]0;owned\\u{7}b\\u{d}\\u{202e}c"
        );
        assert_eq!(escape("日本\nx"), "日本\\nx");
        assert_eq!(escape_lines("日本\nx"), "日本\nx");
    }

    #[test]
    fn truncates_by_columns() {
        assert_eq!(one_line("日本語テキスト\nmore", 7), "日本語…");
    }
}
