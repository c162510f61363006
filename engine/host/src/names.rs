//! Checks values that are used as paths and names on a host.

use crate::quote::NulByte;

/// A value that can't be used in an action. Nothing is sent to the host then.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadValue {
    #[error(transparent)]
    Nul(#[from] NulByte),
    /// Not an absolute path, or it contains `..` or control characters.
    #[error(
        "the path `{0}` cannot be used: it must be absolute, without `..` and control characters"
    )]
    Path(String),
    #[error("the {what} `{value}` cannot be used: it must be a plain name")]
    Name { what: &'static str, value: String },
    /// A service without systemd that doesn't describe its process.
    #[error("the service `{0}` has the process manager but no description of its process")]
    NoProcess(String),
}

/// Normalizes an absolute path: removes `.`, empty components and a trailing slash. Rejects `..`
/// and control characters.
pub fn normalize_path(value: &str) -> Result<String, BadValue> {
    let error = || BadValue::Path(crate::text::escape_line(value.as_bytes()));
    if !value.starts_with('/') || value.chars().any(char::is_control) {
        return Err(error());
    }
    let components: Vec<&str> = value.split('/').filter(|c| !c.is_empty() && *c != ".").collect();
    if components.contains(&"..") {
        return Err(error());
    }
    Ok(format!("/{}", components.join("/")))
}

/// Checks a name of a unit, package, user or member: letters, digits and `._:@+~\-`, not starting
/// with `-`.
pub fn check_name<'a>(what: &'static str, value: &'a str) -> Result<&'a str, BadValue> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._:@+~^\\-".contains(c);
    if value.is_empty()
        || value.starts_with('-')
        || value.len() > 255
        || !value.chars().all(is_plain)
    {
        return Err(BadValue::Name { what, value: crate::text::escape_line(value.as_bytes()) });
    }
    Ok(value)
}

/// The file of a kernel setting.
pub fn sysctl_path(name: &str) -> Result<String, BadValue> {
    let name = check_name("kernel setting", name)?;
    Ok(format!("/proc/sys/{}", name.replace('.', "/")))
}

/// Encodes any text as one path component. Plain names stay as they are, other characters are
/// written in hex. Never `.` or `..`, and never too long.
pub fn path_component(text: &str) -> String {
    use sha2::{Digest, Sha256};
    let mut out = String::new();
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'.' if at == 0 => out.push_str("%2e"),
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'_' | b'-' => {
                out.push(char::from(byte))
            }
            other => out.push_str(&format!("%{other:02x}")),
        }
    }
    // A run's name and a host's name are combined in one file name, which is limited to 255 bytes.
    if out.len() > 110 {
        out.truncate(70);
        out.push('%');
        out.push_str(&hex::encode(&Sha256::digest(text.as_bytes())[..16]));
    }
    if out.is_empty() { "%".to_owned() } else { out }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn normalizes_absolute_paths() {
        assert_eq!(normalize_path("/var/lib//etcd/./"), Ok("/var/lib/etcd".to_owned()));
        assert_eq!(normalize_path("/a'b $(x)"), Ok("/a'b $(x)".to_owned()));
        for bad in ["", "etcd", "/var/../etc", "/..", "/a\nb", "/a\0", "-rf", "~/x"] {
            assert!(normalize_path(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn checks_names() {
        for good in ["etcd", "etcd@a", "kube-apiserver", "3.5.16-4+b1", "a\\x2db"] {
            assert_eq!(check_name("unit", good), Ok(good));
        }
        for bad in ["", "-f", "a b", "a;b", "a/b", "$(id)", "a\nb"] {
            assert!(check_name("unit", bad).is_err(), "{bad:?}");
        }
    }

    proptest! {
        #[test]
        fn encodes_any_text(a in "\\PC{0,300}", b in "\\PC{0,300}") {
            let encoded = path_component(&a);
            prop_assert!(!encoded.is_empty() && encoded.len() <= 110 && !encoded.contains('/') && !encoded.starts_with('.'));
            prop_assert!(a == b || encoded != path_component(&b));
        }
    }
}
