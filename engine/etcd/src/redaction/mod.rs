//! What may be shown or stored of a host's files, environments and logs.
//!
//! A name says nothing about whether its value is a secret. So only the values of etcd's known
//! settings are public, and every other value stays on its host.

mod file;
mod log;

pub use file::{configures_service, hidden_ranges, is_self_contained, redact_file};
pub use log::LogFilter;

use crate::{CONFIG_FILE, flag_of, flags};

/// What is shown instead of a secret.
pub const MASK: &str = "********";

/// Whoever has these can log in to the discovery service, or join a cluster that is forming.
const SECRET_FLAGS: [&str; 4] =
    ["discovery", "discovery-password", "discovery-token", "discovery-user"];

/// Whether a setting's value may leave its host.
pub fn is_public(flag: &str, value: &str) -> bool {
    // `ETCD_UNSUPPORTED_ARCH` has no flag, but etcd 3.4 needs it on ARM.
    let is_known = flags::is_known(flag) || [CONFIG_FILE, "unsupported-arch"].contains(&flag);
    is_known && !SECRET_FLAGS.contains(&flag) && !has_login(value)
}

/// The same for an environment variable.
pub fn is_public_variable(name: &str, value: &str) -> bool {
    flag_of(name).is_some_and(|flag| is_public(&flag, value))
}

/// As in `https://user:password@host`.
fn has_login(value: &str) -> bool {
    let before = value.rsplit_once('@');
    before.is_some_and(|(login, _)| login.contains(':'))
}

const fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '-')
}

/// Whether a name is written like an environment variable's.
fn is_variable(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_uppercase() || c == '_')
        && name.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_')
}

/// The name before each `=` in a text, and the offset after that `=`.
fn assignments(text: &str) -> impl Iterator<Item = (&str, usize)> {
    text.match_indices('=').map(|(at, _)| {
        let start = text[..at].trim_end_matches(is_name_char).len();
        (&text[start..at], at + 1)
    })
}

/// The start of a text, up to a space or a quote.
fn first_word(text: &str) -> &str {
    let mut words = text.split(|c: char| c.is_whitespace() || matches!(c, '"' | '\''));
    words.next().unwrap_or_default()
}
