//! The keys that clients store in etcd.

use std::fmt::{self, Write as _};
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// Names the running cluster where a backup is expected.
pub const LIVE: &str = "live";

/// A key, which may have any bytes. As text, it has `\xNN` for each byte that isn't printable, and
/// `\\` for a backslash. That text is safe for a terminal, and can be read back.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyName(pub Vec<u8>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a backslash in a key must start `\\\\` or a byte such as `\\x00`")]
pub struct InvalidKeyName;

impl fmt::Display for KeyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let escape = |f: &mut fmt::Formatter<'_>, bytes: &[u8]| {
            bytes.iter().try_for_each(|byte| write!(f, "\\x{byte:02x}"))
        };
        for chunk in self.0.utf8_chunks() {
            for c in chunk.valid().chars() {
                match c {
                    '\\' => f.write_str("\\\\")?,
                    ' '..='~' => f.write_char(c)?,
                    // Rust escapes what is invisible, or changes how its neighbors look.
                    _ if c.escape_debug().len() == 1 => f.write_char(c)?,
                    _ => escape(f, c.encode_utf8(&mut [0; 4]).as_bytes())?,
                }
            }
            escape(f, chunk.invalid())?;
        }
        Ok(())
    }
}

impl FromStr for KeyName {
    type Err = InvalidKeyName;

    fn from_str(text: &str) -> Result<Self, InvalidKeyName> {
        let mut key = Vec::new();
        let mut rest = text.as_bytes();
        loop {
            let (byte, after) = match rest {
                [] => return Ok(Self(key)),
                [b'\\', b'\\', after @ ..] => (b'\\', after),
                [b'\\', b'x', high, low, after @ ..] => {
                    let decoded = hex::decode([*high, *low]).map_err(|_| InvalidKeyName)?;
                    (decoded[0], after)
                }
                [b'\\', ..] => return Err(InvalidKeyName),
                [byte, after @ ..] => (*byte, after),
            };
            key.push(byte);
            rest = after;
        }
    }
}

impl Serialize for KeyName {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for KeyName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::{InvalidKeyName, KeyName};

    #[test]
    fn escapes_only_what_is_not_printable() {
        let key = KeyName([&b"/a b'\\\n\x1b\xff"[..], "日本\u{202e}".as_bytes()].concat());
        assert_eq!(key.to_string(), r"/a b'\\\x0a\x1b\xff日本\xe2\x80\xae");
        for text in [r"a\", r"\n", r"\x0", r"\xzz"] {
            assert_eq!(text.parse::<KeyName>(), Err(InvalidKeyName));
        }
    }

    proptest::proptest! {
        #[test]
        fn reads_back_what_it_prints(bytes: Vec<u8>) {
            let text = KeyName(bytes.clone()).to_string();
            assert!(!text.chars().any(char::is_control));
            assert_eq!(text.parse(), Ok(KeyName(bytes)));
        }
    }
}
