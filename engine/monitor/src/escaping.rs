//! Quotes and escapes values for PromQL and for Prometheus' templates.

/// A string literal in PromQL, in double quotes.
pub(crate) fn promql_string(value: &str) -> String {
    let mut out = String::from('"');
    for c in value.chars() {
        match c {
            '"' => out += "\\\"",
            '\\' => out += "\\\\",
            '\n' => out += "\\n",
            c if c.is_control() => out += &format!("\\u{:04x}", u32::from(c)),
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

/// Escapes text for Prometheus' templates: a path may contain `{{`.
pub(crate) fn escape_template(value: &str) -> String {
    value.replace("{{", "{{ \"{{\" }}")
}

#[cfg(test)]
mod tests {
    use super::{escape_template, promql_string};

    #[test]
    fn escapes_promql_strings() {
        assert_eq!(promql_string("etcd"), "\"etcd\"");
        assert_eq!(promql_string("a\"} or up{\\\n\u{1}"), "\"a\\\"} or up{\\\\\\n\\u0001\"");
    }

    #[test]
    fn escapes_template_braces() {
        assert_eq!(escape_template("prod.inv"), "prod.inv");
        assert_eq!(escape_template("{{{ x }}"), "{{ \"{{\" }}{ x }}");
    }
}
