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
    text.lines().map(|line| format!("{indentation}{line}\n")).collect()
}

/// Stands for a space where no line may break. Unicode reserves it for such internal uses.
const JOINING_SPACE: &str = "\u{fdd0}";

/// How a command starts that ends its sentence, after a colon.
const FINAL_COMMANDS: [&str; 2] = [": kubectl -n ", ": runbook "];

/// Keeps a line from breaking inside a command, so that the command can be copied. [`split_commands`]
/// reverts this.
pub(crate) fn join_commands(text: &str) -> String {
    let lines: Vec<_> = text.split('\n').map(join_commands_in_line).collect();
    lines.join("\n")
}

fn join_commands_in_line(line: &str) -> String {
    let join = |command: &str| command.replace(' ', JOINING_SPACE);
    for (at, _) in FINAL_COMMANDS.iter().flat_map(|start| line.match_indices(start)) {
        // A sentence about runbook has neither options nor the name of a file.
        let (sentence, command) = line.split_at(at + ": ".len());
        if (command.contains(" -") || command.contains(".etcdrb")) && !command.contains('`') {
            return format!("{sentence}{}", join(command));
        }
    }

    let mut parts: Vec<_> = line.split('`').map(str::to_owned).collect();
    let closed = parts.len() - 1;
    for quoted in parts[..closed].iter_mut().skip(1).step_by(2) {
        if quoted.starts_with("runbook ") {
            *quoted = join(quoted);
        }
    }
    parts.join("`")
}

pub(crate) fn split_commands(text: &str) -> String {
    text.replace(JOINING_SPACE, " ")
}

/// Wraps at spaces to `width` columns. Colors don't count. Lines after the first start with
/// `indentation`. A command stays on one line, even if it's too long.
pub fn wrap(text: &str, width: usize, indentation: &str) -> String {
    let mut out = String::new();
    let mut used = 0;
    for (index, word) in join_commands(text).split(' ').enumerate() {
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
    split_commands(&out)
}

/// Wraps each line that is too long. The rest of an indented line is indented further.
pub fn wrap_lines(text: &str, width: usize) -> String {
    let wrapped = text.split('\n').map(|line| {
        let margin = line.len() - line.trim_start_matches(' ').len();
        let hanging = if margin == 0 { 0 } else { margin + 2 };
        wrap(line, width, &" ".repeat(hanging))
    });
    wrapped.collect::<Vec<_>>().join("\n")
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
    use super::{escape, escape_lines, one_line, wrap, wrap_lines};

    #[test]
    fn wraps_each_line_below_its_own_margin() {
        assert_eq!(
            wrap_lines("one two three\n\n  four five six\n", 11),
            "one two\nthree\n\n  four five\n    six\n"
        );
    }

    #[test]
    fn wraps_at_spaces_by_columns() {
        assert_eq!(wrap("  ~ write 日本 abc", 12, "    "), "  ~ write\n    日本 abc");
        assert_eq!(wrap("averyverylongword b", 5, "  "), "averyverylongword\n  b");
        assert_eq!(wrap("short", 80, "  "), "short");
        assert_eq!(wrap("run: kubectl -n a get pods", 9, " "), "run:\n kubectl -n a get pods");
    }

    #[test]
    fn never_wraps_a_command() {
        for (text, wrapped) in [
            ("plan again: runbook plan a -o b", "plan again:\nrunbook plan a -o b"),
            ("see `runbook status -i a` first", "see\n`runbook status -i a`\nfirst"),
            ("sorry: runbook can't do that", "sorry:\nrunbook can't\ndo that"),
            ("an odd `runbook has no end", "an odd\n`runbook has\nno end"),
        ] {
            assert_eq!(wrap(text, 13, ""), wrapped);
        }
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
