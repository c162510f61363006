//! Passwords in URLs, as in `https://user:password@host`. They are secrets, whatever holds the URL.

use std::ops::Range;

/// What is shown instead of a password.
const MASK: &str = "********";

/// Whether the text has a URL with a password.
pub fn has_password(text: &str) -> bool {
    passwords(text).next().is_some()
}

/// The text with the password of each URL masked.
pub fn mask_passwords(text: &str) -> String {
    let mut masked = String::new();
    let mut copied = 0;
    for password in passwords(text) {
        // A password may contain what looks like another URL.
        if password.start >= copied {
            masked += &text[copied..password.start];
            masked += MASK;
        }
        copied = copied.max(password.end);
    }
    masked + &text[copied..]
}

fn passwords(text: &str) -> impl Iterator<Item = Range<usize>> {
    text.match_indices(":/").filter_map(|(at, _)| {
        // A URL that was taken for a relative path has lost a slash, as in `/home/ann/https:/host`.
        let is_in_path = ["/http", "/https"].iter().any(|end| text[..at].ends_with(end));
        let start = if text[at..].starts_with("://") {
            at + "://".len()
        } else if is_in_path {
            at + ":/".len()
        } else {
            return None;
        };
        let is_http = text[..at].ends_with("http") || text[..at].ends_with("https");
        let password = password_after_scheme(&text[start..], is_http)?;
        Some(start + password.start..start + password.end)
    })
}

/// Longer than any login. It keeps the search linear in a text with many URLs.
const LONGEST_LOGIN: usize = 4096;

fn password_after_scheme(rest: &str, is_http: bool) -> Option<Range<usize>> {
    let mut chars = rest.char_indices();
    let end = chars.find(|(at, c)| *at >= LONGEST_LOGIN || c.is_whitespace() || *c == '"');
    let url = &rest[..end.map_or(rest.len(), |(at, _)| at)];
    let (user, after_user) = url.split_once(':')?;
    if user.contains(['/', '?', '#', '[']) {
        return None;
    }

    // People paste passwords without encoding them, so one may contain `@`, `?` or `#`.
    let before_path = after_user.split('/').next().unwrap_or_default();
    // In HTTP, only a port may follow the host, so a word there begins a password with a slash.
    let is_word = before_path.chars().all(|c| c.is_ascii_alphanumeric() || c == '+')
        && before_path.contains(|c: char| c.is_ascii_alphabetic());
    let length = match before_path.rfind('@') {
        Some(length) => length,
        None if is_http && is_word => after_user.find('@')?,
        None => secret_key_length(user, after_user)?,
    };
    let password = &after_user[..length];

    // In `host:8080?to=a@b` and `host:2379,a@b`, a port follows the colon.
    let after_digits = password.trim_start_matches(|c: char| c.is_ascii_digit());
    let is_port = after_digits.len() < length && after_digits.starts_with(['?', ',']);
    let start = user.len() + 1;
    (length > 0 && !is_port).then_some(start..start + length)
}

/// The secret key of a bucket may have slashes. Only the lengths tell it from `tenant:bucket/a@b`.
fn secret_key_length(user: &str, after_user: &str) -> Option<usize> {
    let length = after_user.find('@')?;
    let is_access_key = user.len() >= 16 && user.chars().all(|c| c.is_ascii_alphanumeric());
    (is_access_key && length >= 32).then_some(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masks_only_the_password() {
        let key = format!("s3://{}:{}@bucket/a", "A".repeat(20), "k/".repeat(20));
        for (text, masked) in [
            ("https://ann:pw@host/a@b", "https://ann:********@host/a@b"),
            ("https://ann:S3c/r+t@host/a", "https://ann:********@host/a"),
            ("redis://:p@s#s:w@host:1", "redis://:********@host:1"),
            ("http://a@b.org:123@[::1]", "http://a@b.org:********@[::1]"),
            (
                "-e 'x=http://a:1@h,http://b:2@h' é",
                "-e 'x=http://a:********@h,http://b:********@h' é",
            ),
            ("/srv/https:/a:pw@h", "/srv/https:/a:********@h"),
            (&key, "s3://AAAAAAAAAAAAAAAAAAAA:********@bucket/a"),
        ] {
            assert!(has_password(text), "{text}");
            assert_eq!(mask_passwords(text), masked);
        }
    }

    #[test]
    fn leaves_other_urls_alone() {
        for text in [
            "https://host:2379",
            "ssh://git@host:22/repo",
            "https://ann:@host",
            "https://[::1]:2379/a@b",
            "https://host:8080?to=a@b.org",
            "https://host:8080 ann@example.org",
            r#"{"a":"http://host:1","b":"a@b"}"#,
            "https://host:8080/a@b",
            "http://$HOST:$PORT/a@b",
            "s3://tenant:bucket/a@b",
            "oci://registry:5000/etcd@sha256:ab",
            "etcd1:/12:00@b.db",
        ] {
            assert!(!has_password(text), "{text}");
            assert_eq!(mask_passwords(text), text);
        }
    }
}
