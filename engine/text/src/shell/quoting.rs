//! Values as a person would type them.

use super::Quoting;

/// Quotes a word for a shell, unless it needs no quotes.
pub fn quote(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./,:@%+=".contains(c);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", in_single_quotes(word))
    }
}

fn in_single_quotes(text: &str) -> String {
    text.replace('\'', "'\\''")
}

/// The program with a value in place of each [`Quoting::reference`] to it. The result is only for
/// people: hosts get values as variables.
pub fn with_literal(program: &str, variable: &str, value: &str) -> String {
    let escape = |text: String, c: char| text.replace(c, &format!("\\{c}"));
    let in_double_quotes = "\\\"$`".chars().fold(value.to_owned(), escape);
    [
        (Quoting::Single, in_single_quotes(value)),
        (Quoting::Bare, quote(value)),
        (Quoting::Double, in_double_quotes),
    ]
    .into_iter()
    .map(|(quoting, literal)| (quoting.reference(variable), literal))
    .find(|(reference, _)| program.contains(reference))
    .map_or_else(
        || program.to_owned(),
        |(reference, literal)| program.replace(&reference, &literal),
    )
}

#[cfg(test)]
mod tests {
    use super::with_literal;

    #[test]
    fn a_value_never_looks_like_code() {
        for (program, shown) in [
            (r#"ls "${V}""#, r"ls 'a'\''s; $b'"),
            (r#"ls "/${V}/""#, r#"ls "/a's; \$b/""#),
            (r#"ls '/'"${V}"'/'"#, r"ls '/a'\''s; $b/'"),
        ] {
            assert_eq!(with_literal(program, "V", "a's; $b"), shown);
        }
    }
}
