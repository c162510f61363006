//! Quotes values for shell programs. No other code in this crate puts data into a program.

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a value contains a NUL byte, which isn't allowed in a command line or file name")]
pub struct NulByte;

/// Quotes a value as one POSIX shell word that expands to exactly the same bytes.
pub fn word(value: &str) -> Result<String, NulByte> {
    if value.contains('\0') {
        return Err(NulByte);
    }
    Ok(format!("'{}'", escape(value)))
}

/// The text for between single quotes, where every POSIX shell takes each other byte literally.
pub(crate) fn escape(value: &str) -> String {
    value.replace('\'', "'\\''")
}

/// Quotes values and joins them with spaces.
pub fn words<S: AsRef<str>>(values: impl IntoIterator<Item = S>) -> Result<String, NulByte> {
    let mut text = String::new();
    for value in values {
        if !text.is_empty() {
            text.push(' ');
        }
        text.push_str(&word(value.as_ref())?);
    }
    Ok(text)
}

/// Commands on one line that export these variables.
pub fn exports(env: &[(String, String)]) -> Result<String, NulByte> {
    let mut text = String::new();
    for (name, value) in env {
        text.push_str(&format!("export {}; ", word(&format!("{name}={value}"))?));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::process::Command;

    /// The words as a host's shell expands them, each followed by a NUL. Quoted twice, as in a real
    /// program.
    fn echo(values: &[String]) -> Vec<u8> {
        let program = format!("printf '%s\\0' {}", words(values).unwrap());
        let sent = format!("eval {}", word(&program).unwrap());
        let out = Command::new("/bin/sh").arg("-c").arg(sent).output().unwrap();
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
        out.stdout
    }

    fn expected(values: &[String]) -> Vec<u8> {
        values.iter().flat_map(|v| v.bytes().chain([0])).collect()
    }

    #[test]
    fn quotes_hostile_words() {
        let values: Vec<String> = [
            "",
            "x; rm -rf /",
            "$(touch /tmp/x)",
            "`id`",
            "'; rm -rf /; '",
            "\"",
            "\\",
            "\\'",
            "-n",
            "--",
            "-oProxyCommand=id",
            "a\nb\n",
            "\n",
            "*",
            "~root",
            "$HOME",
            "!!",
            "a\tb",
            "é€𝄞",
            "\u{81}\u{88}",
            "\r",
            "\u{7f}\u{1b}[31m",
            "{a,b}",
            "#x",
            "&",
        ]
        .iter()
        .map(|s| (*s).to_owned())
        .collect();
        assert_eq!(echo(&values), expected(&values));
    }

    #[test]
    fn quotes_100_kb() {
        let values = vec!["'$x\n".repeat(12_500)];
        let program = format!("printf '%s\\0' {}", words(&values).unwrap());
        let mut sh = Command::new("/bin/sh")
            .stdin(std::process::Stdio::piped())
            .stdout(std::process::Stdio::piped())
            .spawn()
            .unwrap();
        std::io::Write::write_all(&mut sh.stdin.take().unwrap(), program.as_bytes()).unwrap();
        assert_eq!(sh.wait_with_output().unwrap().stdout, expected(&values));
    }

    #[test]
    fn rejects_nul() {
        assert_eq!(word("a\0b"), Err(NulByte));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn quotes_any_words(values in proptest::collection::vec("[^\0]{0,40}", 1..8)) {
            prop_assert_eq!(echo(&values), expected(&values));
        }

        #[test]
        fn quotes_shell_syntax(values in proptest::collection::vec("[-'\"$`\\\\(){}\n;&|<>*?~#! a]{0,30}", 1..8)) {
            prop_assert_eq!(echo(&values), expected(&values));
        }
    }
}
