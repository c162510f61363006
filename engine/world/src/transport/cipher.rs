//! Chooses a fast cipher for ssh, unless the user or the system has configured one.

use std::fs;
use std::path::Path;

/// As strong as ssh's first choice, and several times faster on processors with AES instructions.
/// The `^` puts it before ssh's default ciphers, which all stay available (since OpenSSH 8.1).
const PREFERRED: &str = "^aes128-gcm@openssh.com";

/// The value for ssh's `Ciphers` option. None if the ssh configuration mentions ciphers or includes
/// files that might, or if this processor has no AES instructions.
pub fn preferred_cipher(home: &Path) -> Option<&'static str> {
    let processor = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let has_aes = |line: &str| {
        (line.starts_with("flags") || line.starts_with("Features"))
            && line.split_whitespace().any(|word| word == "aes")
    };
    if !processor.lines().any(has_aes) {
        return None;
    }
    let mut configs = vec![
        fs::read_to_string(home.join(".ssh/config")).unwrap_or_default(),
        fs::read_to_string("/etc/ssh/ssh_config").unwrap_or_default(),
    ];
    for entry in fs::read_dir("/etc/ssh/ssh_config.d").into_iter().flatten() {
        let path = entry.ok()?.path();
        configs.push(fs::read_to_string(path).unwrap_or_default());
    }
    configs.iter().all(|config| allows_default(config)).then_some(PREFERRED)
}

/// Whether a configuration doesn't mention ciphers, and includes only files that are checked
/// anyway.
fn allows_default(config: &str) -> bool {
    config.lines().all(|line| {
        let mut words = line.split(|c: char| c.is_whitespace() || c == '=');
        let mut words = words.by_ref().filter(|word| !word.is_empty());
        match words.next().map(str::to_ascii_lowercase).as_deref() {
            Some("ciphers") => false,
            Some("include") => words.all(|file| file == "/etc/ssh/ssh_config.d/*.conf"),
            _ => true,
        }
    })
}

/// Whether ssh arguments choose a cipher, or a configuration file that may do so.
pub fn chooses_cipher(arguments: &[String]) -> bool {
    arguments.iter().any(|argument| {
        let lower = argument.to_ascii_lowercase();
        argument.starts_with("-c") || argument.starts_with("-F") || lower.contains("ciphers")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn respects_configured_ciphers() {
        for config in [
            "",
            "Host *\n  User ops\n",
            "# Ciphers aes256-ctr\nInclude /etc/ssh/ssh_config.d/*.conf\n",
        ] {
            assert!(allows_default(config), "{config}");
        }
        for config in [
            "Ciphers aes256-ctr\n",
            "Host x\n\tciphers=aes256-ctr\n",
            "  CIPHERS = +3des-cbc\n",
            "Include config.d/*\n",
            "Include /etc/crypto-policies/back-ends/openssh.config\n",
        ] {
            assert!(!allows_default(config), "{config}");
        }
        let words = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        assert!(!chooses_cipher(&words("-o StrictHostKeyChecking=yes -J bastion")));
        for arguments in [
            "-c aes256-ctr",
            "-caes256-ctr",
            "-F my_config",
            "-o Ciphers=aes256-ctr",
            "-oCiphers aes256-ctr",
        ] {
            assert!(chooses_cipher(&words(arguments)), "{arguments}");
        }
    }
}
