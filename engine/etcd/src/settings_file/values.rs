//! The values that etcd accepts for its flags. With a value of the wrong type, it doesn't start.

use super::config_keys::KeyType;

/// The flags that take one of a few words.
const WORDS: [(&str, &[&str]); 4] = [
    ("auto-compaction-mode", &["periodic", "revision"]),
    ("log-format", &["json", "console"]),
    ("log-level", &["debug", "info", "warn", "error", "panic", "fatal"]),
    ("metrics", &["basic", "extensive"]),
];

/// The nanoseconds in a duration as Go writes it, such as `1m30s`.
fn nanoseconds(mut text: &str) -> Option<u64> {
    const UNITS: [(&str, f64); 6] =
        [("ns", 1.0), ("us", 1e3), ("ms", 1e6), ("s", 1e9), ("m", 6e10), ("h", 3.6e12)];
    let mut sum = 0.0;
    loop {
        let (number, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let (unit, factor) = UNITS.iter().find(|(unit, _)| rest.starts_with(unit))?;
        sum += number.parse::<f64>().ok()? * factor;
        text = rest.strip_prefix(unit)?;
        if text.is_empty() {
            return Some(sum as u64);
        }
    }
}

/// A value as etcd reads it. Some flags take a duration as a plain number, and so does every key of
/// a configuration file.
pub fn value_text(flag: &str, value: &str, in_config_file: bool) -> String {
    let unit = match flag {
        "election-timeout" | "heartbeat-interval" => 1_000_000,
        "auth-token-ttl" => 1_000_000_000,
        _ if in_config_file && KeyType::of(flag) == KeyType::Duration => 1,
        _ => return value.to_owned(),
    };
    nanoseconds(value).map_or_else(|| value.to_owned(), |ns| (ns / unit).to_string())
}

/// # Errors
/// What the flag takes instead, on a command line.
pub fn check_value(flag: &str, value: &str) -> Result<(), String> {
    if let Some((_, words)) =
        WORDS.iter().find(|(known, words)| *known == flag && !words.contains(&value))
    {
        return Err(format!("one of {}", words.join(", ")));
    }
    let is_signed = flag == "quota-backend-bytes";
    let expected = match KeyType::of(flag) {
        KeyType::Boolean if !matches!(value, "true" | "false") => "`true` or `false`",
        KeyType::Number if !value.parse::<i64>().is_ok_and(|n| n >= 0 || is_signed) => {
            "a whole number"
        }
        KeyType::Duration if value != "0" && nanoseconds(value).is_none() => {
            "a duration with a unit, such as 5s"
        }
        _ => return Ok(()),
    };
    Err(expected.to_owned())
}
