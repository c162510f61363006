//! Keeps a host's secrets out of the lines that are quoted from its logs.
//!
//! It hides the values after `NAME=` and `--name=`, except for known etcd settings, and the values
//! of the member's environment wherever else they appear, unless they are paths, addresses, numbers
//! or very short. It misses a secret that a script reads from elsewhere and logs without a name. Of
//! a StatefulSet's variables, it only knows those that start with `ETCD_` and don't come from a
//! Secret.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::{
    MASK, SECRET_FLAGS, assignments, first_word, has_login, is_public, is_public_variable,
    is_variable,
};
use crate::{Settings, environment_file};

/// A shorter value is too likely to be an ordinary word of a log.
const SHORTEST_VALUE: usize = 8;

/// After these words, a program quotes its settings or its environment.
const QUOTES_FOLLOW: [&str; 12] = [
    // systemd
    "invalid environment assignment ",
    ", ignoring: ",
    "Failed to resolve specifiers in ",
    "Failed to resolve unit specifiers in ",
    "unknown escape sequences: ",
    "Unbalanced quoting",
    // the kubelet
    "Command:[",
    "EnvVar{",
    // etcd
    "\"discovery-url\":\"",
    "\"discovery-token\":\"",
    "\"discovery-user\":\"",
    "\"discovery-password\":\"",
];

/// Masks the values that a line assigns, and those that the host's environments are known to have.
#[derive(Clone, Default)]
pub struct LogFilter {
    values: BTreeSet<String>,
    public: BTreeSet<String>,
}

impl LogFilter {
    /// Notes the variables in an environment file, a unit, a manifest or a container's definition.
    pub fn learn(&mut self, text: &str) {
        for variable in environment_file::variables(text).filter(|v| is_variable(v.name)) {
            self.add(variable.name, &variable.value);
        }
        for (name, at) in assignments(text).filter(|(name, _)| is_variable(name)) {
            self.add(name, first_word(text[at..].trim_start_matches(['"', '\''])));
        }
        for (at, key) in text.match_indices(" value: ") {
            let value = text[at + key.len()..].lines().next().unwrap_or_default();
            self.add("", value.trim_matches([' ', '"', '\'', '}']));
        }
    }

    /// Notes the values of etcd's settings, public or not.
    pub fn learn_settings(&mut self, settings: &Settings) {
        for (flag, setting) in settings.iter() {
            self.add(&crate::variable_of(flag), &setting.value);
        }
    }

    /// Notes a text of which no part is a secret, even if a variable has that value.
    pub fn allow(&mut self, text: &str) {
        self.public.insert(text.to_owned());
    }

    /// Adds what another filter has learned.
    pub fn merge(&mut self, other: Self) {
        self.values.extend(other.values);
        self.public.extend(other.public);
    }

    fn add(&mut self, name: &str, value: &str) {
        if is_public_variable(name, value) {
            return self.allow(value);
        }
        // A diagnosis needs the paths, addresses and numbers in a log.
        let is_number = value.chars().all(|c| c.is_ascii_digit() || ".:".contains(c));
        let is_endpoint = value.contains("://") && value.matches('/').count() == 2;
        if is_number || value.starts_with('/') || is_endpoint && !has_login(value) {
            return;
        }
        let login = value.rsplit_once('@').map_or(value, |(login, _)| login);
        let password = login.rsplit(':').next();
        let parts = value.lines().chain(password);
        let parts = parts.filter(|part| part.len() >= SHORTEST_VALUE);
        self.values.extend(parts.map(str::to_owned));
    }

    /// The line without secrets. JSON stays valid.
    pub fn redact(&self, line: &str) -> String {
        let mut line = without_logins(&without_assigned_values(line));
        let found = self.values.iter().filter(|value| line.contains(*value));
        let mut found: Vec<_> =
            found.filter(|value| !self.public.iter().any(|text| text.contains(*value))).collect();
        // One value may contain another.
        found.sort_by_key(|value| Reverse(value.len()));
        for value in found {
            line = line.replace(value, MASK);
        }
        line
    }
}

/// A value may have spaces, so it is masked up to the end of its line, or of its string in JSON.
fn without_assigned_values(line: &str) -> String {
    let json_start = line.find("{\"").unwrap_or(line.len());
    let mut redacted = String::new();
    let mut at = 0;
    for start in value_starts(line) {
        if start < at {
            continue;
        }
        let rest = &line[start..];
        let length = if start > json_start { string_length(rest) } else { rest.len() };
        if length > 0 {
            redacted.extend([&line[at..start], MASK]);
            at = start + length;
        }
    }
    redacted + &line[at..]
}

/// Where the values start that aren't known to be public.
fn value_starts(line: &str) -> BTreeSet<usize> {
    let after = |words: &str| -> Vec<usize> {
        let found = line.match_indices(words);
        found.map(|(at, _)| at + words.len()).collect()
    };
    let assigned = assignments(line).filter(|(name, at)| {
        let value = first_word(&line[*at..]);
        if name.starts_with('-') {
            !is_public(name.trim_start_matches('-'), value)
        } else {
            (is_variable(name) || name.starts_with("ETCD_")) && !is_public_variable(name, value)
        }
    });
    let mut starts: BTreeSet<_> = assigned.map(|(_, at)| at).collect();
    starts.extend(QUOTES_FOLLOW.into_iter().flat_map(after));
    // etcdctl takes a password after either of the last two.
    for flag in SECRET_FLAGS.into_iter().chain(["user", "password"]) {
        starts.extend(after(&format!("--{flag} ")));
        starts.extend(after(&format!("-{flag}\",\"")));
    }
    let names = after("\"variable-name\":\"");
    let name = names.first().map_or("", |at| first_word(&line[*at..]));
    let values = after("\"variable-value\":\"").into_iter();
    starts.extend(values.filter(|at| !is_public_variable(name, first_word(&line[*at..]))));
    starts
}

/// The bytes before the quote that ends a JSON string.
fn string_length(rest: &str) -> usize {
    let mut is_escaped = false;
    let end = rest.bytes().position(|byte| {
        let is_end = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    });
    end.unwrap_or(rest.len())
}

fn without_logins(line: &str) -> String {
    let mut parts = line.split("://");
    let mut redacted = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match first_word(part).rfind('@') {
            Some(at) => redacted.extend(["://", MASK, &part[at..]]),
            None => redacted.extend(["://", part]),
        }
    }
    redacted
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What must be hidden is between `<` and `>`.
    fn check(filter: &LogFilter, marked: &str) {
        let shown: Vec<_> = marked.split(['<', '>']).step_by(2).collect();
        assert_eq!(filter.redact(&marked.replace(['<', '>'], "")), shown.join(MASK));
    }

    #[test]
    fn masks_assigned_values_that_it_has_never_seen() {
        for line in [
            r#"{"msg":"unrecognized","environment-variable":"ETCD_SITE=<a \"b\\>","x":1}"#,
            r#"{"msg":"unrecognized","environment-variable":"ETCD_SITE=<cut of>"#,
            r#"{"variable-name":"ETCD_DISCOVERY_PASSWORD","variable-value":"<a>"}"#,
            r#"{"variable-name":"ETCD_NAME","variable-value":"a","discovery-url":""}"#,
            r#"{"args":["etcd","--name=a","--discovery-token","<b>","--site=<c>"]}"#,
            r#"W | pkg/flags: unrecognized environment variable ETCD_SITE=<{"a": "b c"}>"#,
            "etcd.service: Ignoring invalid environment assignment <'export site=a': /etc/e>",
            "etcd.service:3: Invalid environment assignment, ignoring: <second-word>",
            "+ etcdctl --user <root:a member list>",
            "proxy http://<ann:a@b>@proxy:3128 refuses http://10.0.0.1:2380",
            "Main process exited, code=exited, status=1/FAILURE",
            "--initial-cluster has a=http://h:1 but ETCD_NAME=b",
        ] {
            check(&LogFilter::default(), line);
        }
    }

    #[test]
    fn masks_the_values_of_the_hosts_variables_anywhere() {
        let mut filter = LogFilter::default();
        filter.learn("A='plum tree 1'\nB=root:plum-tree-2\nNODE=member-one\nETCD_NAME=member-one\nIP=10.0.0.12\nD=/var/lib/etcd");
        filter.learn(r#"{"Env": ["C=plum-tree-3"]}"#);
        filter.learn("- name: E\n  value: \"plum-tree-4\"\n");
        check(&filter, "<plum tree 1>, <plum-tree-2>, <plum-tree-3> or <plum-tree-4> is wrong");
        check(&filter, "member-one at 10.0.0.12 can't open /var/lib/etcd");
    }
}
