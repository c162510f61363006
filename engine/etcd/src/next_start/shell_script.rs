//! The script of a unit that starts etcd with `sh -c`. This reads only as much of the shell's
//! language as such one-line scripts use, and says so where it can't tell what etcd will get.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use crate::command_line::{assignment, etcd_position};

/// Variables that the shell or systemd sets without the unit naming them.
pub(super) const IMPLICIT: [&str; 8] = [
    "HOSTNAME",
    "HOME",
    "USER",
    "PWD",
    "STATE_DIRECTORY",
    "CREDENTIALS_DIRECTORY",
    "CONFIGURATION_DIRECTORY",
    "RUNTIME_DIRECTORY",
];
/// Stands in a word for a part that is known only when the script runs.
pub(crate) const UNKNOWN: char = '\0';

/// How a command or a script calls etcd.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct EtcdCall {
    /// None if it is known only when the script runs.
    pub(crate) program: Option<String>,
    pub(crate) arguments: Vec<String>,
    /// Variables that it adds to etcd's environment.
    pub(crate) variables: BTreeMap<String, String>,
}

impl EtcdCall {
    /// None if the words don't start etcd.
    pub(crate) fn of_command(words: &[String]) -> Option<Self> {
        let (before, call) = words.split_at(etcd_position(words)?);
        let variables = before.iter().filter_map(|word| assignment(word));
        Some(Self {
            program: Some(call[0].clone()).filter(|path| !path.contains(UNKNOWN)),
            arguments: call[1..].to_vec(),
            variables: variables.map(|(k, v)| (k.to_owned(), v.to_owned())).collect(),
        })
    }

    /// None if the script doesn't start etcd itself.
    ///
    /// # Errors
    /// Why it's unknown how the script starts etcd.
    pub(crate) fn of_script(
        script: &str,
        mut environment: BTreeMap<String, String>,
    ) -> Result<Option<Self>, String> {
        let mut chars = script.chars().peekable();
        let mut exported = BTreeMap::new();
        let mut hidden = None;
        while chars.peek().is_some() {
            let words = next_command(&mut chars, &environment);
            if let Some(mut call) = Self::of_command(&words) {
                exported.append(&mut call.variables);
                call.variables = exported;
                return hidden.or_else(|| call.unknown_part()).map_or(Ok(Some(call)), Err);
            }
            let program = words.first().map_or("", String::as_str);
            if matches!(program, "." | "source" | "eval" | "set" | "read" | "unset")
                && words.get(1).is_none_or(|w| !is_harmless_option(w))
            {
                hidden.get_or_insert(format!(
                    "its script runs `{program}`, which may change etcd's settings"
                ));
            }
            let is_export = program == "export";
            let assigned = words.iter().skip(usize::from(is_export));
            for (name, value) in assigned.map_while(|word| assignment(word)) {
                let was_set = environment.insert(name.to_owned(), value.to_owned()).is_some();
                if is_export || was_set {
                    exported.insert(name.to_owned(), value.to_owned());
                }
            }
        }
        Ok(None)
    }

    fn unknown_part(&self) -> Option<String> {
        let own = self.variables.iter().filter(|(name, _)| name.starts_with("ETCD_"));
        let own = own.map(|(name, value)| format!("{name}={value}"));
        let mut all = self.arguments.iter().cloned().chain(own);
        let word = all.find(|word| word.contains(UNKNOWN))?.replace(UNKNOWN, "...");
        let word = crate::redaction::LogFilter::default().redact(&word);
        Some(format!("its script computes `{word}` at each start"))
    }
}

/// Options of `set` that only decide when the script ends, or what it prints.
fn is_harmless_option(word: &str) -> bool {
    word.strip_prefix('-')
        .is_some_and(|letters| !letters.is_empty() && letters.chars().all(|c| "euxo".contains(c)))
}

/// The words of a command, collected character by character.
#[derive(Default)]
struct Words {
    done: Vec<String>,
    current: Option<String>,
}

impl Words {
    fn push(&mut self, text: &str) {
        self.current.get_or_insert_default().push_str(text);
    }

    fn end_word(&mut self) {
        self.done.extend(self.current.take());
    }

    /// Adds the value of a variable that isn't in quotes.
    fn push_split(&mut self, value: &str) {
        if self.current.as_deref().and_then(assignment).is_some() {
            return self.push(value);
        }
        for c in value.chars() {
            if c.is_whitespace() { self.end_word() } else { self.push(c.encode_utf8(&mut [0; 4])) }
        }
    }
}

/// Without lines of comments, and with continued lines joined by `separator`.
pub(crate) fn code_of(text: &str, separator: &str) -> String {
    let lines = text.split_inclusive('\n');
    let code: String = lines.filter(|line| !line.trim_start().starts_with(['#', ';'])).collect();
    code.replace("\\\n", separator)
}

/// Reads up to the next `;`, `&` or `|`. Redirections are left out.
pub(crate) fn next_command(
    chars: &mut Peekable<Chars<'_>>,
    environment: &BTreeMap<String, String>,
) -> Vec<String> {
    let mut words = Words::default();
    let mut quote = None;
    let mut redirections = Vec::new();
    while let Some(c) = chars.next() {
        match (c, quote) {
            (c, Some(open)) if c == open => quote = None,
            ('$' | '`', Some('"')) => words.push(&expansion(c, chars, environment)),
            ('$' | '`', None) => words.push_split(&expansion(c, chars, environment)),
            ('\\', None | Some('"')) => {
                let escaped = chars.next_if(|next| quote.is_none() || "\"\\$`".contains(*next));
                words.push(&escaped.unwrap_or(c).to_string());
            }
            ('"' | '\'', None) => {
                quote = Some(c);
                words.push("");
            }
            (';' | '&' | '|' | '\n', None) => break,
            ('<' | '>', None) => {
                // The number of a descriptor in front of it, and the word after it, aren't arguments.
                words.current.take_if(|word| word.parse::<u8>().is_ok());
                words.end_word();
                while chars.next_if(|next| "<>&".contains(*next)).is_some() {}
                redirections.push(words.done.len());
            }
            (c, None) if c.is_whitespace() => words.end_word(),
            (c, _) => words.push(c.encode_utf8(&mut [0; 4])),
        }
    }
    words.end_word();
    let all = words.done.into_iter().enumerate();
    all.filter(|(at, _)| !redirections.contains(at)).map(|(_, word)| word).collect()
}

/// The value of what follows a `$` or a backtick.
fn expansion(
    start: char,
    chars: &mut Peekable<Chars<'_>>,
    environment: &BTreeMap<String, String>,
) -> String {
    let is_name = |c: &char| c.is_ascii_alphanumeric() || *c == '_';
    let name: String = if start == '`' {
        chars.find(|c| *c == '`');
        return UNKNOWN.to_string();
    } else if chars.next_if_eq(&'(').is_some() {
        let mut depth = 1;
        while depth > 0
            && let Some(c) = chars.next()
        {
            depth += i32::from(c == '(') - i32::from(c == ')');
        }
        return UNKNOWN.to_string();
    } else if chars.next_if_eq(&'{').is_some() {
        chars.take_while(|c| *c != '}').collect()
    } else {
        std::iter::from_fn(|| chars.next_if(is_name)).collect()
    };
    let is_plain =
        name.chars().all(|c| is_name(&c)) && name.starts_with(|c: char| !c.is_ascii_digit());
    match environment.get(&name) {
        Some(value) => value.clone(),
        None if is_plain && !IMPLICIT.contains(&name.as_str()) => String::new(),
        None => UNKNOWN.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(script: &str) -> Result<Option<EtcdCall>, String> {
        let environment = [("NAME", "a b"), ("ARGS", "--x 1")];
        EtcdCall::of_script(script, environment.map(|(k, v)| (k.to_owned(), v.to_owned())).into())
    }

    #[test]
    fn finds_the_arguments_of_etcd() {
        for (script, expected) in [
            ("GOMAXPROCS=$(nproc) /usr/bin/etcd --log-level=info", &["--log-level=info"][..]),
            (r#"exec etcd --name="${NAME}" $ARGS $NONE '$x'"#, &["--name=a b", "--x", "1", "$x"]),
            ("set -e; mkdir -p /var/lib/etcd && exec nice -n -5 etcd --y", &["--y"]),
            ("etcd --y >>/var/log/etcd 2>&1 --z | tee", &["--y", "--z"]),
            ("D=/srv; etcd --data-dir $D/etcd", &["--data-dir", "/srv/etcd"]),
        ] {
            assert_eq!(call(script).unwrap().unwrap().arguments, expected, "{script}");
        }
        assert_eq!(call("chown etcd /var/lib/etcd; exec start"), Ok(None));
    }

    #[test]
    fn finds_the_variables_that_reach_etcd() {
        let found = call("export ETCD_A=1; ETCD_B=2; ETCD_C=$NAME etcd").unwrap().unwrap();
        let found: Vec<_> = found.variables.iter().map(|(k, v)| format!("{k}={v}")).collect();
        assert_eq!(found, ["ETCD_A=1", "ETCD_C=a b"]);
    }

    #[test]
    fn says_what_is_known_only_at_the_start() {
        for (script, expected) in [
            ("etcd --name=$(hostname -s)", "`--name=...`"),
            ("etcd --name=$HOSTNAME", "`--name=...`"),
            ("N=`hostname`; ETCD_NAME=$N etcd", "`ETCD_NAME=...`"),
            ("etcd --name=${N:-a}", "`--name=...`"),
            (". /etc/etcd.sh; exec etcd", "runs `.`"),
        ] {
            let why = call(script).unwrap_err();
            assert!(why.contains(expected), "{script}: {why}");
        }
    }
}
