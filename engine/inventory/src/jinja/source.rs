//! Prepares a template's text for the parser.

/// Within `{{ ... }}`, Ansible takes backslashes literally, so that `'\1'` needs no second one.
pub fn keep_backslashes(text: &str) -> String {
    let mut out = String::new();
    let mut rest = text;
    let mut is_raw = false;
    while let Some(start) = rest.find('{') {
        out.push_str(&rest[..start]);
        rest = &rest[start..];
        let statement = rest.strip_prefix("{%");
        let word = statement.map(|tag| tag.trim_start_matches(['-', '+']).trim_start());
        is_raw &= !word.is_some_and(|word| word.starts_with("endraw"));
        let end = match rest.get(..2).filter(|_| !is_raw) {
            Some("{{") => copy_tag(rest, "}}", &mut out),
            Some("{%") => copy_tag(rest, "%}", &mut out),
            start => {
                let end = match start {
                    Some("{#") => rest.find("#}").unwrap_or(rest.len()),
                    _ => 1,
                };
                out.push_str(&rest[..end]);
                end
            }
        };
        is_raw |= word.is_some_and(|word| word.starts_with("raw"));
        rest = &rest[end..];
    }
    out + rest
}

/// Copies the tag that the text starts with, up to its `end`. Returns how many bytes it has read.
fn copy_tag(text: &str, end: &str, out: &mut String) -> usize {
    let mut quote = None;
    let mut is_escaped = false;
    let mut braces = 0_usize;
    out.push_str(&text[..2]);
    for (at, c) in text.char_indices().skip(2) {
        if end == "}}" && quote.is_some() && (c == '\\' || is_escaped && quote == Some(c)) {
            out.push('\\');
        }
        match (quote, c) {
            (Some(open), c) if c == open && !is_escaped => quote = None,
            (None, _) if braces == 0 && text[at..].starts_with(end) => return at,
            (None, '"' | '\'') => quote = Some(c),
            (None, '{') => braces += 1,
            (None, '}') => braces = braces.saturating_sub(1),
            _ => {}
        }
        is_escaped = c == '\\' && !is_escaped;
        out.push(c);
    }
    text.len()
}
