//! Escapes untrusted text in Markdown. It can't leave its cell, code span or line, and can't become
//! markup, a link or a mention.

use crate::text::escape_lines;

/// Approximate maximum length of a value, in bytes.
const MAX_LENGTH: usize = 700;

/// Escapes only the start of the text, which may have megabytes.
fn escaped_start(text: &str) -> String {
    let end = text.char_indices().nth(2 * MAX_LENGTH);
    let end = end.map_or(text.len(), |(at, _)| at);
    escape_lines(&text[..end])
}

const TRUNCATED: &str = "… (cut)";

/// Text outside code.
pub(super) fn prose(text: &str) -> String {
    let text = escaped_start(text);
    let text = text.trim();
    let mut out = String::new();
    for (at, c) in text.char_indices() {
        if out.len() > MAX_LENGTH {
            return out + TRUNCATED;
        }
        let before = &text[..at];
        match c {
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '&' => out.push_str("&amp;"),
            '\n' => out.push(' '),
            // Prevent automatic links, mentions and issue references.
            ':' if text[at..].starts_with("://") => out.push_str("&#58;"),
            '.' if before.to_ascii_lowercase().ends_with("www") => out.push_str("&#46;"),
            '@' => out.push_str("@\u{200b}"),
            '#' => out.push_str("\\#\u{200b}"),
            c if "*_`|[]\\~$".contains(c) => {
                out.push('\\');
                out.push(c);
            }
            c => out.push(c),
        }
    }
    out
}

/// Text at the start of a line, where it could become a list or a heading.
pub(super) fn paragraph(text: &str) -> String {
    let text = prose(text);
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    match text.as_bytes().get(digits) {
        Some(b'-' | b'+' | b'=') if digits == 0 => format!("\\{text}"),
        Some(b'.' | b')') if digits > 0 => format!("{}\\{}", &text[..digits], &text[digits..]),
        _ => text,
    }
}

/// Text as a code span.
pub(super) fn code(text: &str) -> String {
    code_span(&escaped_start(text).replace('\n', " "))
}

/// A code span in a table, where `|` would end the cell.
pub(super) fn table_cell(text: &str) -> String {
    code_span(&escaped_start(text).replace('\n', " ")).replace('|', "\\|")
}

/// Uses more backticks than the text has in a row.
fn code_span(text: &str) -> String {
    let text = match text.char_indices().find(|(at, _)| *at > MAX_LENGTH) {
        Some((at, _)) => format!("{}{TRUNCATED}", &text[..at]),
        None => text.to_owned(),
    };
    if text.trim().is_empty() {
        return "(empty)".to_owned();
    }
    let fence = "`".repeat(longest_run(&text) + 1);
    let space = if text.starts_with(['`', ' ']) || text.ends_with(['`', ' ']) { " " } else { "" };
    format!("{fence}{space}{text}{space}{fence}")
}

/// Text inside HTML tags, where some renderers still interpret Markdown.
pub(super) fn html(text: &str) -> String {
    let mut out = String::new();
    for c in escaped_start(text).trim().chars() {
        if out.len() > MAX_LENGTH {
            return out + TRUNCATED;
        }
        match c {
            '\n' => out.push(' '),
            '@' => out.push_str("@\u{200b}"),
            c if c.is_ascii_alphanumeric() || !c.is_ascii() || " ,.-+/()".contains(c) => {
                out.push(c)
            }
            c => out += &format!("&#{};", u32::from(c)),
        }
    }
    out.replace("www.", "www&#46;")
}

/// Its fence has more backticks than the text has in a row.
pub(super) fn code_block(language: &str, text: &str, indentation: &str) -> String {
    let fence = "`".repeat(longest_run(text).max(2) + 1);
    let body = crate::text::indent(&escape_lines(text), indentation);
    format!("{indentation}{fence}{language}\n{body}{indentation}{fence}\n")
}

fn longest_run(text: &str) -> usize {
    text.split(|c| c != '`').map(str::len).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::{code, code_block, html, paragraph, prose, table_cell};

    #[test]
    fn prose_has_no_markup() {
        assert_eq!(prose("<img src=x> & *b*"), "&lt;img src=x&gt; &amp; \\*b\\*");
        assert_eq!(prose("[x](https://evil)"), "\\[x\\](https&#58;//evil)");
        assert_eq!(prose("www.evil.example"), "www&#46;evil.example");
        assert_eq!(prose("ask @all of #1"), "ask @\u{200b}all of \\#\u{200b}1");
        assert_eq!(paragraph("- a\n- b"), "\\- a - b");
        assert_eq!(paragraph("1. a"), "1\\. a");
        assert_eq!(paragraph("a. b"), "a. b");
        assert_eq!(prose("now. then"), "now. then");
        assert_eq!(paragraph("===\n"), "\\===");
        assert_eq!(prose("a\u{202e}b"), "a\\\\u{202e}b");
    }

    #[test]
    fn escapes_text_in_tags() {
        assert_eq!(html("a<b> [x](y) etcd-1.prod"), "a&#60;b&#62; &#91;x&#93;(y) etcd-1.prod");
        assert_eq!(html("www.x"), "www&#46;x");
    }

    #[test]
    fn text_cannot_end_its_code_span() {
        assert_eq!(code("plain"), "`plain`");
        assert_eq!(code("a`b"), "``a`b``");
        assert_eq!(code("``"), "``` `` ```");
        assert_eq!(code("two\nlines"), "`two lines`");
        assert_eq!(code(""), "(empty)");
        assert_eq!(table_cell("a|b"), "`a\\|b`");
    }

    #[test]
    fn text_cannot_end_its_code_block() {
        let text = code_block("diff", "a\n````\nb", "  ");
        assert_eq!(text, "  `````diff\n  a\n  ````\n  b\n  `````\n");
    }

    #[test]
    fn marks_truncated_values() {
        let long = "<".repeat(10_000);
        assert!(prose(&long).len() < 800 && prose(&long).ends_with("(cut)"));
        assert!(code(&long).len() < 800 && code(&long).contains("(cut)"));
    }
}
