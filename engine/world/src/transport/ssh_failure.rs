//! Finds out from the log of an ssh master why it couldn't connect.

use runbook_model::facts::HostError;
use runbook_model::host::HostName;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SshFailure {
    /// The server dropped the connection before authentication: too many connections at once
    /// (`MaxStartups`), or a restart. Worth a retry.
    Dropped,
    TimedOut,
    Final(HostError),
}

/// What `ssh -v` wrote.
pub struct SshLogs {
    /// The master's messages.
    own: String,
    /// Those of its jump host or proxy command.
    proxy: String,
    /// The master's lines for debugging.
    debug: Vec<String>,
    /// A proxy command that runs ssh has ended without a word, as with `-q`.
    has_quiet_proxy: bool,
}

impl SshLogs {
    pub fn new(own: &str, proxy: &str) -> Self {
        let is_debug = |line: &&str| VERBOSE.iter().any(|start| line.starts_with(start));
        let messages =
            |log: &str| Vec::from_iter(log.lines().filter(|line| !is_debug(line))).join("\n");
        let debug: Vec<String> = own.lines().filter(is_debug).map(str::to_owned).collect();
        let runs_ssh =
            |line: &String| line.contains("Executing proxy command") && line.contains("ssh ");
        Self {
            own: messages(own),
            has_quiet_proxy: proxy.is_empty() && debug.iter().any(runs_ssh),
            proxy: messages(proxy),
            debug,
        }
    }

    /// `known_fingerprint` returns the fingerprint of the key on a line of a known_hosts file.
    pub fn classify(
        &self,
        host: &HostName,
        user: &str,
        known_fingerprint: impl Fn(&str, usize) -> Option<String> + Copy,
    ) -> SshFailure {
        let all = format!("{}\n{}", self.proxy, self.own);
        if self.has_quiet_proxy && proxy_failed(&all) {
            let detail =
                "its proxy command ended without a message; without `-q`, it says why".to_owned();
            return SshFailure::Final(HostError::Unreachable { host: host.clone(), detail });
        }
        if let Some(error) = classify_proxy(host, &all, known_fingerprint) {
            return SshFailure::Final(error);
        }
        // ssh complains about its arguments before it opens its log.
        let log = if self.own.is_empty() { &self.proxy } else { &self.own };
        let has_timed_out = log.contains("Connection timed out")
            || log.contains("timed out during banner exchange");
        match classify(host, user, log, known_fingerprint) {
            SshFailure::Final(HostError::Unreachable { .. }) if has_timed_out => {
                SshFailure::TimedOut
            }
            failure => failure,
        }
    }

    pub fn last_lines(&self) -> String {
        last_lines(&self.own)
    }

    /// A key that the host would accept, but that ssh couldn't use without a passphrase.
    pub fn locked_key(&self) -> Option<String> {
        if self.own.contains("partial success") {
            return None;
        }
        let lines = self.debug.iter().filter_map(|line| {
            let (_, rest) = line
                .split_once("Server accepts key: ")
                .or_else(|| line.split_once("Trying private key: "))?;
            rest.split_whitespace().next()
        });
        let locked = lines.into_iter().find(|key| is_encrypted(key));
        locked.map(|key| runbook_host::text::escape_line(key.as_bytes()))
    }
}

/// How the lines start that only `-v` adds.
const VERBOSE: [&str; 7] = [
    "debug",
    "OpenSSH_",
    "Authenticated to ",
    "Transferred: ",
    "Bytes per second",
    "Killed by signal",
    "Warning: Permanently added",
];

fn is_encrypted(key_file: &str) -> bool {
    // How a key in OpenSSH's format starts if its cipher is `none`.
    const PLAIN: &str = "b3BlbnNzaC1rZXktdjEAAAAABG5vbmU";
    // A relative path may start elsewhere. The host has accepted that key, so it exists.
    let Ok(text) = std::fs::read_to_string(key_file) else {
        return !key_file.starts_with('/') && key_file.contains('/');
    };
    text.contains("ENCRYPTED")
        || text.contains("BEGIN OPENSSH PRIVATE KEY") && !text.contains(PLAIN)
}

fn classify(
    host: &HostName,
    user: &str,
    log: &str,
    known_fingerprint: impl Fn(&str, usize) -> Option<String>,
) -> SshFailure {
    let detail = last_lines(log);
    let lower = log.to_ascii_lowercase();
    if lower.contains("remote host identification has changed")
        || lower.contains("host key verification failed")
    {
        return SshFailure::Final(HostError::HostKey {
            host: host.clone(),
            detail: host_key_detail(log, known_fingerprint),
        });
    }
    if lower.contains("permission denied") || lower.contains("too many authentication failures") {
        return SshFailure::Final(HostError::LoginRefused {
            host: host.clone(),
            user: user.to_owned(),
            detail,
        });
    }
    let reset =
        ["connection reset by", "connection closed by", "closed by remote host", "broken pipe"];
    if lower.contains("kex_exchange_identification") && reset.iter().any(|r| lower.contains(r)) {
        return SshFailure::Dropped;
    }
    SshFailure::Final(HostError::Unreachable { host: host.clone(), detail })
}

/// Whether the connection ended in a jump host or a proxy command. ssh has no address for those.
fn proxy_failed(log: &str) -> bool {
    log.contains("by UNKNOWN port 65535")
}

/// The failure that a jump host or a proxy command reported in ssh's error output, unless it only
/// dropped the connection.
fn classify_proxy(
    host: &HostName,
    errors: &str,
    known_fingerprint: impl Fn(&str, usize) -> Option<String>,
) -> Option<HostError> {
    if !proxy_failed(errors) {
        return None;
    }
    // The outer ssh adds only that the connection was closed.
    let own: Vec<_> = errors
        .lines()
        .filter(|line| {
            !line.is_empty()
                && !proxy_failed(line)
                && !line.starts_with("kex_exchange_identification")
        })
        .collect();
    let is_dropped = |line: &&str| {
        line.starts_with("Connection closed by") || line.starts_with("Connection reset by")
    };
    if own.iter().all(is_dropped) {
        return None;
    }
    // As in `ops@bastion: Permission denied (publickey).`
    let user = own.iter().find_map(|line| {
        let (login, _) = line.split_once(": Permission denied")?;
        Some(runbook_host::text::escape_line(login.rsplit_once('@')?.0.as_bytes()))
    });
    let user = user.as_deref().unwrap_or("the ssh configuration's user");
    let SshFailure::Final(mut error) = classify(host, user, &own.join("\n"), known_fingerprint)
    else {
        return None;
    };
    if let HostError::Unreachable { detail, .. }
    | HostError::HostKey { detail, .. }
    | HostError::LoginRefused { detail, .. } = &mut error
    {
        *detail = format!("at its jump host or proxy: {detail}");
    }
    Some(error)
}

/// ssh's last lines, without its banners.
fn last_lines(log: &str) -> String {
    let lines: Vec<&str> =
        log.lines().map(str::trim).filter(|l| !l.is_empty() && !l.starts_with('@')).collect();
    let text = lines[lines.len().saturating_sub(3)..].join("; ");
    if text.is_empty() {
        "ssh exited without an error message".to_owned()
    } else {
        runbook_host::text::truncate(&runbook_host::text::escape(text.as_bytes()), 400)
    }
}

fn host_key_detail(log: &str, known_fingerprint: impl Fn(&str, usize) -> Option<String>) -> String {
    let offered = log
        .split_whitespace()
        .find(|w| w.starts_with("SHA256:"))
        .map(|w| w.trim_end_matches('.').to_owned());
    let offending = log.lines().find_map(|l| {
        let (_, place) = l.trim().strip_prefix("Offending ")?.split_once(" in ")?;
        let (file, line) = place.trim_end_matches('.').rsplit_once(':')?;
        Some((file.to_owned(), line.trim().parse::<usize>().ok()?))
    });
    match (offered, offending) {
        (Some(offered), Some((file, line))) => {
            let expected =
                known_fingerprint(&file, line).unwrap_or_else(|| "another key".to_owned());
            format!("its host key is {offered}, but {file} line {line} has {expected}")
        }
        (Some(offered), None) => format!("its host key {offered} is not in known_hosts"),
        // ssh can't ask whether to trust it.
        (None, None) => "its host key is not in known_hosts yet".to_owned(),
        (None, Some(_)) => last_lines(log),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failure(log: &str) -> SshFailure {
        classify(&HostName::new("e1"), "ops", log, |_, _| Some("SHA256:old".to_owned()))
    }

    #[test]
    fn reports_both_fingerprints_of_a_changed_key() {
        let log = "@@@@@@@@\r\n@    WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED!     @\r\n@@@@\r\nIT IS POSSIBLE THAT SOMEONE IS DOING \
            SOMETHING NASTY!\r\nThe fingerprint for the ED25519 key sent by the remote host is\nSHA256:new.\r\nPlease contact your system \
            administrator.\r\nOffending ED25519 key in /root/.ssh/known_hosts:12\r\nHost key verification failed.\r\n";
        let SshFailure::Final(HostError::HostKey { detail, .. }) = failure(log) else {
            panic!("{:?}", failure(log))
        };
        assert_eq!(
            detail,
            "its host key is SHA256:new, but /root/.ssh/known_hosts line 12 has SHA256:old"
        );
    }

    #[test]
    fn classifies_failures() {
        let unknown = "No ED25519 host key is known for 127.0.0.1 and you have requested strict checking.\nHost key verification failed.\n";
        for log in [unknown, "Host key verification failed.\n"] {
            let SshFailure::Final(error @ HostError::HostKey { .. }) = failure(log) else {
                panic!("{log}")
            };
            let expected = "`e1` isn't trusted: its host key is not in known_hosts yet";
            assert_eq!(error.to_string(), expected);
        }
        assert!(matches!(
            failure("ops@10.0.0.1: Permission denied (publickey,password).\r\n"),
            SshFailure::Final(HostError::LoginRefused { user, .. }) if user == "ops"
        ));
        for log in [
            "kex_exchange_identification: Connection closed by remote host\r\nConnection closed by 127.0.0.1 port 2222\r\n",
            "kex_exchange_identification: read: Connection reset by peer\r\nConnection reset by 127.0.0.1 port 2222\r\n",
        ] {
            assert_eq!(failure(log), SshFailure::Dropped);
        }
        for log in [
            "ssh: connect to host 127.0.0.1 port 1: Connection refused\r\n",
            "ssh: Could not resolve hostname x: No such host\r\n",
            "",
        ] {
            assert!(
                matches!(failure(log), SshFailure::Final(HostError::Unreachable { .. })),
                "{log}"
            );
        }
    }

    #[test]
    fn reports_what_a_jump_host_said() {
        let closed = "kex_exchange_identification: Connection closed by remote host\r\nConnection closed by UNKNOWN port 65535\r\n";
        let said = |own: &str| {
            let error =
                classify_proxy(&HostName::new("e1"), &format!("{own}{closed}"), |_, _| None);
            error.map(|error| error.to_string())
        };
        assert_eq!(
            said("ann@bastion: Permission denied (publickey).\r\n").unwrap(),
            "`e1` refused the login of `ann`: at its jump host or proxy: ann@bastion: Permission denied (publickey)."
        );
        let prohibited = "channel 0: open failed: administratively prohibited: open failed\r\n";
        assert!(said(prohibited).unwrap().contains("prohibited"));
        assert_eq!(said(""), None);
        assert_eq!(said("Connection closed by 127.0.0.1 port 22\r\n"), None);
    }

    #[test]
    fn a_quiet_jump_host_is_not_tried_again() {
        let log = |proxy: &str| {
            format!(
                "debug1: Executing proxy command: exec {proxy}\nkex_exchange_identification: Connection closed by remote host\nConnection closed by UNKNOWN port 65535\n"
            )
        };
        let failure = |own: &str, proxy| {
            SshLogs::new(own, proxy).classify(&HostName::new("e1"), "ops", |_, _| None)
        };
        assert!(matches!(failure(&log("ssh -q -W e1:22 jump"), ""), SshFailure::Final(_)));
        assert_eq!(failure(&log("nc e1 22"), ""), SshFailure::Dropped);
        let logged_in = "Authenticated to jump ([::1]:22) using \"publickey\".\n";
        assert_eq!(failure(&log("ssh -v -W e1:22 jump"), logged_in), SshFailure::Dropped);
    }

    #[test]
    fn escapes_host_output() {
        let SshFailure::Final(HostError::Unreachable { detail, .. }) = failure("\u{1b}[2Jboo\n")
        else {
            panic!()
        };
        assert_eq!(detail, "\\x1b[2Jboo");
    }
}
