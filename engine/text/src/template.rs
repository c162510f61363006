//! What the checker and the planner both know about Jinja templates: the names that they can call,
//! and their limits. The compiler calls itself for each operator and each `elif`, so a long chain of
//! either would overflow the stack.

/// The filter that quotes a value for systemd's environment files.
pub const ENV_FILTER: &str = "env";

/// The filters of Ansible and Jinja that a runbook's template has besides minijinja's.
pub const ANSIBLE_FILTERS: &str = "b64decode b64encode basename checksum combine comment \
    dict2items difference dirname extract flatten from_json from_yaml hash intersect items2dict \
    mandatory md5 path_join product quote regex_escape regex_findall regex_replace regex_search \
    sha1 ternary to_json to_nice_json to_nice_yaml to_yaml tojson union";

/// The same for tests, as in `name is match("etcd")`.
pub const ANSIBLE_TESTS: &str = "contains falsy match regex search truthy version version_compare";

/// Python's methods of texts, lists and mappings, except for those that change their owner.
pub const PYTHON_METHODS: &str = "capitalize center count endswith find format get index isalnum \
    isalpha isascii isdecimal isdigit islower isnumeric isspace isupper items join keys ljust \
    lower lstrip partition removeprefix removesuffix replace rfind rindex rjust rpartition rsplit \
    rstrip split splitlines startswith strip title upper values zfill";

/// How deeply lists and mappings may be nested in a value.
pub const MAX_VALUE_DEPTH: usize = 128;
pub const TOO_DEEP: &str = "its value contains itself, or is nested too deeply";

/// Operators, dots and brackets in one tag.
const MAX_OPERATORS: usize = 300;
/// Branches of one `if`.
const MAX_BRANCHES: usize = 100;

/// # Errors
/// Says which limit the template exceeds.
pub fn check_size(text: &str) -> Result<(), String> {
    // The branches of each `if` that is still open.
    let mut branches = Vec::new();
    let mut rest = text;
    while let Some(tag) = next_tag(&mut rest) {
        match tag
            .trim_start_matches(['-', '+'])
            .split(|c: char| !c.is_alphabetic())
            .find(|w| !w.is_empty())
        {
            Some("if") => branches.push(1),
            Some("elif") => *branches.last_mut().unwrap_or(&mut 0) += 1,
            Some("endif") => drop(branches.pop()),
            _ => {}
        }
        if branches.iter().sum::<usize>() > MAX_BRANCHES {
            return Err(format!("an `if` has more than {MAX_BRANCHES} branches"));
        }
        if operators(&tag) > MAX_OPERATORS {
            return Err(format!("an expression has more than {MAX_OPERATORS} operators"));
        }
    }
    Ok(())
}

/// The text of the next `{{ ... }}` or `{% ... %}`, without its strings. Advances `rest`.
fn next_tag(rest: &mut &str) -> Option<String> {
    let start = rest.as_bytes().windows(2).position(|pair| matches!(pair, b"{{" | b"{%"))?;
    let end = if rest[start..].starts_with("{{") { "}}" } else { "%}" };
    let inside = &rest[start + 2..];
    let mut tag = String::new();
    let mut quote = None;
    let mut braces = 0_usize;
    let mut chars = inside.char_indices();
    *rest = "";
    while let Some((at, c)) = chars.next() {
        match (quote, c) {
            (Some(_), '\\') => drop(chars.next()),
            (Some(open), c) if c == open => quote = None,
            (Some(_), _) => {}
            (None, '"' | '\'') => quote = Some(c),
            (None, _) if braces == 0 && inside[at..].starts_with(end) => {
                *rest = &inside[at + 2..];
                break;
            }
            (None, c) => {
                braces = (braces + usize::from(c == '{')).saturating_sub(usize::from(c == '}'));
                tag.push(c);
            }
        }
    }
    Some(tag)
}

fn operators(tag: &str) -> usize {
    let words = tag.split(|c: char| !c.is_alphanumeric() && c != '_');
    let words = words.filter(|word| ["and", "or", "not", "if", "is", "in"].contains(word));
    words.count() + tag.matches(|c| "+-*/%~|.([<>=".contains(c)).count()
}

#[cfg(test)]
mod tests {
    use super::check_size;

    #[test]
    fn refuses_only_long_chains() {
        let chain = |link: &str| format!("{{{{ a{} }}}}", link.repeat(400));
        for link in ["+1", ".b", "|lower", "[0]", " or b", " if b else c", "~'}}'"] {
            assert!(check_size(&chain(link)).is_err(), "{link}");
        }
        let branches = format!("{{% if a %}}{}", "{%- elif b %}".repeat(200));
        assert!(check_size(&branches).is_err());
        let many = "{% if a %}{{ a.b + 1 }}{% elif b %}-{% endif %}".repeat(1000);
        assert_eq!(check_size(&many), Ok(()));
        assert_eq!(check_size(&format!("{{{{ '{}' }}}}", "+".repeat(999))), Ok(()));
    }
}
