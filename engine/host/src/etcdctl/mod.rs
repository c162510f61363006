//! Sets up the variables of a runbook's own command. If it uses `member.etcdctl`, they connect etcdctl
//! to the host's member.

use runbook_model::program::etcdctl::endpoint;

use crate::quote::{NulByte, exports, word};

const CONNECT: &str = include_str!("connect.sh");

/// The host's own values may be for another cluster, or for the v2 API.
const FORGET: &str = "unset ETCDCTL_API ETCDCTL_ENDPOINTS ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY ETCDCTL_USER ETCDCTL_PASSWORD; ";

/// Quotes a runbook's script, which then begins by setting its variables. They aren't set in the shell
/// around it, where they could replace that shell's own. `secrets` are commands that export more.
pub(crate) fn script_with(
    env: &[(String, String)],
    secrets: &str,
    script: &str,
) -> Result<String, NulByte> {
    let variables = exports(env)? + secrets;
    if endpoint(env).is_none() {
        return word(&(variables + script));
    }
    let lines = CONNECT.lines().map(str::trim);
    let lines: Vec<_> = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    word(&format!("{FORGET}{variables}{} {script}", lines.join(" ")))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;
    use std::path::Path;
    use std::process::Command;

    use runbook_model::host::MemberSpec;
    use runbook_model::program::etcdctl::variables;

    use super::script_with;

    /// The exit status and the output of a command, on a host that only has the files in `dir`.
    fn run(dir: &Path, own: &[(&str, &str)]) -> (Option<i32>, String) {
        let mut env = variables(&MemberSpec {
            address: "10.0.0.1".to_owned(),
            client_port: 2379,
            pki_dir: dir.display().to_string(),
            bin_dir: Some(dir.display().to_string()),
            ..MemberSpec::default()
        });
        env.extend(own.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        let script = script_with(&env, "", "etcdctl").unwrap();
        let output = Command::new("/bin/sh")
            .args(["-c", &format!("eval {script} 2>&1")])
            .envs([("PATH", "/nowhere"), ("ETCDCTL_USER", "stranger")])
            .output()
            .unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        (output.status.code(), text.replace(dir.to_str().unwrap(), ""))
    }

    #[test]
    fn says_what_the_host_lacks_and_then_connects() {
        let dir = tempfile::Builder::new().prefix("a *").tempdir().unwrap();
        let etcdctl =
            "#!/bin/sh\necho \"$ETCDCTL_ENDPOINTS $ETCDCTL_CERT $ETCDCTL_KEY $ETCDCTL_USER\"\n";
        for (message, files) in [
            ("no etcdctl", &["etcdctl"][..]),
            ("CA certificate /ca.crt", &["ca.crt", "server.crt"]),
            ("no client certificate", &["peer.crt", "peer.key"]),
        ] {
            let (status, text) = run(dir.path(), &[]);
            assert!(status == Some(127) && text.contains(message), "{text}");
            for file in files.iter().map(|name| dir.path().join(name)) {
                std::fs::write(&file, etcdctl).unwrap();
                std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o700)).unwrap();
            }
        }
        let (_, text) = run(dir.path(), &[]);
        assert_eq!(text, "https://10.0.0.1:2379 /peer.crt /peer.key \n");
        let own = [("ETCDCTL_ENDPOINTS", "b"), ("ETCDCTL_CERT", "c"), ("ETCDCTL_USER", "u")];
        assert_eq!(run(dir.path(), &own).1, "b c  u\n");
    }
}
