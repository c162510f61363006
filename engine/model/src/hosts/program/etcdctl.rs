//! `member.etcdctl`: how a runbook's own command reaches the member on its host.
//!
//! The plan gives such a command a few variables that describe the member. On the host, they become
//! etcdctl's own `ETCDCTL_*` variables, so they also apply after `xargs` or `timeout`. No other
//! command gets them, because etcdctl refuses a flag that a variable also sets.
//!
//! The credentials aren't part of the plan. They are added when the command is sent, so that `resume`
//! and `rollback` use those of their own process.

use std::net::{Ipv4Addr, SocketAddr};

use runbook_etcd::{CertificateFiles, Settings, client_certificates};
use runbook_text::shell::invocations;

use crate::action::Action;
use crate::host::{MemberSpec, Scheme};
use crate::program_values::SecretVariable;
use crate::secret::{SecretText, SecretUse};

/// What `member.etcdctl` stands for in a command.
pub const COMMAND: &str = "etcdctl";

const ENDPOINT: &str = "RUNBOOK_ETCDCTL_ENDPOINT";
const BIN_DIR: &str = "RUNBOOK_ETCDCTL_DIR";
const CA: &str = "RUNBOOK_ETCDCTL_CA";
/// Certificates to choose from, each on a line that is followed by one with its key.
const CERTIFICATES: &str = "RUNBOOK_ETCDCTL_CERTS";
pub const USER: &str = "RUNBOOK_ETCDCTL_USER";
pub const PASSWORD: &str = "RUNBOOK_ETCDCTL_PASSWORD";

/// The etcd user that runbook logs in as.
#[derive(Clone, Debug)]
pub struct Login {
    pub user: String,
    pub password: SecretText,
}

impl Login {
    /// Adds the credentials to a shell command that uses `member.etcdctl`.
    pub fn add_to(&self, action: &mut Action) {
        if let Action::Shell { env, late, .. } = action
            && endpoint(env).is_some()
        {
            env.push((USER.to_owned(), self.user.clone()));
            late.secrets.push(SecretVariable {
                variable: PASSWORD.to_owned(),
                // No parameter can have this name.
                secret: SecretUse {
                    parameter: "etcd password".to_owned(),
                    fingerprint: String::new(),
                },
                text: Some(self.password.clone()),
            });
        }
    }
}

/// The variables of a command that uses `member.etcdctl` on this member's host.
pub fn variables(spec: &MemberSpec) -> Vec<(String, String)> {
    let mut all = vec![(ENDPOINT, url_on_own_host(spec))];
    if !spec.platform().is_isolated() {
        all.extend(spec.bin_dir.clone().map(|dir| (BIN_DIR, dir)));
    }
    match (spec.scheme, spec.self_signed("server.crt")) {
        (Scheme::Http, _) => {}
        // With `auto-tls`, a member has no CA that could have signed a client's certificate.
        (Scheme::Https, Some(own)) => all.push((CA, own.clone())),
        (Scheme::Https, None) => {
            let pairs = certificates(spec).into_iter();
            let lines: Vec<_> = pairs.flat_map(|pair| [pair.cert, pair.key]).collect();
            all.push((CA, spec.pki_file("ca.crt")));
            all.push((CERTIFICATES, lines.join("\n")));
        }
    }
    let named = all.into_iter();
    named.map(|(name, value)| (name.to_owned(), value)).collect()
}

/// The member's URL, if these are the variables of a command that uses `member.etcdctl`.
pub fn endpoint(env: &[(String, String)]) -> Option<&str> {
    let (_, url) = env.iter().find(|(name, _)| name == ENDPOINT)?;
    Some(url)
}

/// A host behind NAT may not reach its own advertised address.
fn url_on_own_host(spec: &MemberSpec) -> String {
    if spec.listen_address.is_none() {
        return spec.client_url();
    }
    // The server certificate doesn't name the private address.
    let private = spec.private_address();
    let address = match (spec.scheme, private) {
        (Scheme::Http, Some(address)) => address,
        (Scheme::Http, None) | (Scheme::Https, _) => Ipv4Addr::LOCALHOST.into(),
    };
    let socket = SocketAddr::new(address, spec.client_port);
    format!("{}://{socket}", spec.scheme)
}

/// The inventory's client certificate, or else those that the host may have, the best one first.
fn certificates(spec: &MemberSpec) -> Vec<CertificateFiles> {
    let is_declared = spec.is_declared("etcd_client_cert");
    if let (true, Some(cert), Some(key)) = (is_declared, &spec.client_cert, &spec.client_key) {
        let cert = cert.clone();
        let key = key.clone();
        return vec![CertificateFiles { cert, key }];
    }
    let flags = [
        ("cert-file", "server.crt"),
        ("key-file", "server.key"),
        ("peer-cert-file", "peer.crt"),
        ("peer-key-file", "peer.key"),
    ];
    let flags = flags.map(|(flag, file)| format!("--{flag}={}", spec.pki_file(file)));
    client_certificates(&Settings::from_flags(flags.iter().map(String::as_str), ""))
}

/// What to do about a command that has failed with these messages, if etcdctl lacked something that
/// runbook can supply.
pub fn advice(
    script: &str,
    env: &[(String, String)],
    messages: &str,
    has_login: bool,
) -> Option<&'static str> {
    const DENIED: [&str; 3] = [
        "etcdserver: permission denied",
        "etcdserver: user name is empty",
        "etcdserver: user name not found",
    ];
    const UNREACHED: [&str; 2] = ["context deadline exceeded", "unhealthy cluster"];
    let says = |texts: &[&str]| texts.iter().any(|text| messages.contains(text));

    if endpoint(env).is_some() {
        return (says(&DENIED) && !has_login).then_some(
            "`member.etcdctl` has no password to log in with: set `etcd_username` and `etcd_password_file` in the inventory",
        );
    }
    let is_bare = |words: &Vec<String>| {
        words[0] == COMMAND && !words.iter().any(|word| word.starts_with("--cacert"))
    };
    let has_failed = says(&DENIED) || says(&UNREACHED);
    (has_failed && invocations(script, env).iter().any(is_bare)).then_some(
        "to reach the host's member with its endpoint, certificates and password, write `{member.etcdctl}` instead of `etcdctl`",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member() -> MemberSpec {
        MemberSpec {
            address: "10.0.0.1".to_owned(),
            client_port: 2379,
            pki_dir: "/pki".to_owned(),
            ..MemberSpec::default()
        }
    }

    #[test]
    fn offers_clients_certificates_before_the_members_own() {
        let offered: Vec<_> = certificates(&member()).into_iter().map(|pair| pair.cert).collect();
        assert_eq!(
            offered[..3],
            ["/pki/healthcheck-client.crt", "/pki/server.crt", "/pki/peer.crt"]
        );
    }

    #[test]
    fn needs_no_files_without_tls() {
        let spec = MemberSpec { scheme: Scheme::Http, ..member() };
        let expected = [(ENDPOINT.to_owned(), "http://10.0.0.1:2379".to_owned())];
        assert_eq!(variables(&spec), expected);
    }

    #[test]
    fn stays_on_the_host_behind_nat() {
        let spec = MemberSpec { listen_address: "192.168.0.1".parse().ok(), ..member() };
        assert_eq!(endpoint(&variables(&spec)), Some("https://127.0.0.1:2379"));
    }

    #[test]
    fn advises_only_what_is_missing() {
        let own = variables(&member());
        let denied = "Error: etcdserver: permission denied";
        let late = "context deadline exceeded";
        let says = |script, env, messages, has_login, word| {
            advice(script, env, messages, has_login).is_some_and(|text| text.contains(word))
        };
        assert!(says("etcdctl get a", &own[..], denied, false, "etcd_username"));
        assert!(says("etcdctl get a", &[], late, false, "{member.etcdctl}"));
        assert_eq!(advice("etcdctl get a", &own, denied, true), None);
        assert_eq!(advice("etcdctl get a", &own, late, false), None);
        assert_eq!(advice("etcdctl --cacert=b get a", &[], late, false), None);
        assert_eq!(advice("kubectl get pods", &[], late, false), None);
    }
}
