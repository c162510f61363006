//! Finds `{{ name }}` in quoted text. It would be valid, but mean braces instead of the value.

use super::{first_name, variable};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::span::Span;

/// `text` includes the quotation marks.
pub(crate) fn jinja_in_text(
    source: &str,
    text: Span,
    is_declared: impl Fn(&str) -> bool,
) -> Vec<Diagnostic> {
    let quoted = source.get(text.bytes()).unwrap_or_default();
    let is_multiline = quoted.starts_with("\"\"\"");
    let check = |(at, _)| {
        let (before, rest): (&str, &str) = quoted.split_at(at);
        let rest = rest.strip_prefix("{{")?;
        let (inside, after) = rest.split_at(rest.find(['{', '}'])?);
        let name = inside.split('|').next()?.trim();
        let is_name = name == first_name(name) && name.starts_with(char::is_alphabetic);
        let is_known = variable(name).is_some() || is_declared(name.split('.').next()?);
        // Programs have braces of their own: `${{HOME}}`, or awk's `'{{print}}'`.
        let looks_like_jinja = is_known || (inside.starts_with(' ') && !is_multiline);
        if !is_name
            || !looks_like_jinja
            || !after.starts_with("}}")
            || before.ends_with(['$', '%', '{'])
        {
            return None;
        }
        let start = text.start + at;
        let span = Span { start, end: start + inside.len() + "{{}}".len(), ..text };
        let found = Diagnostic::new(Code::AnsibleHabit, "double braces don't insert a value", span)
            .label("Ansible's syntax");
        let ours = format!("{{{}}}", variable(name).unwrap_or(name));
        Some(if is_multiline {
            found.help("multi-line text is taken literally: write `$NAME` in the program, and `with NAME = VALUE` after it")
        } else if inside.contains('|') {
            found.help(format!("write `{ours}`; only templates have filters"))
        } else if is_known {
            found.help(format!("write `{ours}`")).replace_with(Some(&ours))
        } else {
            found.help(format!("write `{ours}`, and declare it with `param`, `let` or `for`; for literal braces, leave out the spaces"))
        })
    };
    quoted.match_indices('{').filter_map(check).collect()
}
