//! Text for messages: untrusted input made safe to show, and suggestions for typos.

/// Shortens the text and replaces control characters, so that it fits into a one-line message. The
/// passwords of URLs are masked.
pub fn printable(text: &str) -> String {
    const MAX_CHARS: usize = 80;
    let text = runbook_text::url::mask_passwords(text);
    let mut out: String =
        text.chars().take(MAX_CHARS).map(|c| if c.is_control() { '\u{FFFD}' } else { c }).collect();
    if text.chars().nth(MAX_CHARS).is_some() {
        out.push('…');
    }
    out
}

/// The name that was probably meant by `word`, if one is close enough to be a typo.
pub fn nearest<'a>(word: &str, names: impl IntoIterator<Item = &'a str>) -> Option<String> {
    runbook_text::suggest::mistyped(word, names).map(str::to_owned)
}
