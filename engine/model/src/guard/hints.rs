//! What to do about a violated guard or a member that doesn't answer, as far as several places say
//! the same. Which runbook repairs a cluster depends on much more than one guard sees, so no hint
//! names one: the screen of a refusal ends with a command that was planned.

use crate::cluster::{Member, SilentCause};
use crate::host::MemberSpec;

pub(super) const LAGGING: &str = "wait until it has caught up";
pub(super) const MISSING_MEMBERS: &str =
    "add them to the cluster first, or remove them from the inventory group";
pub(super) const ALREADY_MEMBER: &str = "choose a host that isn't a member yet";
pub(super) const CLUSTER_EXISTS: &str =
    "the cluster already exists, so new hosts have to join it, as with `scale-up.etcdrb`";
pub(super) const SINGLE_MEMBER: &str =
    "a single member can't stop without an outage: add more members first";
/// For members that are down, have no leader, or were never promoted.
pub const REPAIR: &str = "repair the cluster first";

/// For a member that isn't in the inventory. One that never started has no name to look for.
pub const fn foreign_member(member: &Member) -> &'static str {
    if member.name.is_empty() {
        "if its peer URL is right, add its host to those of `-i`; otherwise remove the member"
    } else {
        "if it runs on one of these hosts, set `etcd_name` there to its name; otherwise add its host to those of `-i`"
    }
}

impl SilentCause {
    /// How to get an answer from the member, if there is one clear fix.
    pub const fn help(self) -> Option<&'static str> {
        Some(match self {
            SilentCause::HostUnreachable | SilentCause::Timeout => {
                "check that the host is up and that the control node can reach `etcd_address` on `etcd_client_port`"
            }
            SilentCause::NoCertificate => {
                "set `pki_dir` to the directory on the control node with ca.crt, client.crt and client.key, or set \
                 ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY, or `etcd_client_cert` and `etcd_client_key` to files on a member's host"
            }
            SilentCause::CertificateRefused => {
                "use a client certificate that the cluster's CA issued: set `pki_dir`, or ETCDCTL_CERT and ETCDCTL_KEY"
            }
            SilentCause::CertificateExpired => {
                "renew the certificate with the tool that issued it; if that was runbook, use `rotate-certs.etcdrb`"
            }
            SilentCause::CertificateUntrusted => {
                "set `pki_dir` or ETCDCTL_CACERT to the CA that issued the members' certificates, and `etcd_address` to a \
                 name or address that they are valid for"
            }
            SilentCause::Scheme => "set `etcd_scheme` to what the member uses: `http` or `https`",
            SilentCause::Denied => {
                "log in as an etcd user with the role `root`: set `etcd_username` and `etcd_password_file`, or \
                 ETCDCTL_USER and ETCDCTL_PASSWORD; or use a client certificate whose common name is such a user"
            }

            SilentCause::NoForward => {
                "`kubectl port-forward` to the pod must work from the control node: check the context, the namespace, the pod's node, and the verbs `get` and `create` on `pods/portforward`"
            }
            SilentCause::NoRoute => {
                "let the control node reach `etcd_address` on `etcd_client_port`, allow port forwarding in the host's sshd, or install bash there"
            }
            SilentCause::Down
            | SilentCause::NoLeader
            | SilentCause::Refused
            | SilentCause::Elsewhere
            | SilentCause::Tls
            | SilentCause::Error
            | SilentCause::NotAsked => return None,
        })
    }
}

/// For an alarm of this kind.
pub(super) fn alarm(kind: &str) -> &'static str {
    match kind {
        "NOSPACE" => {
            "free space first; if you only clear the alarm, the next write raises it again"
        }
        "CORRUPT" => "don't clear it by hand: first repair the member whose data differs",
        _ => "find the cause before you clear the alarm",
    }
}

/// For a data directory that is in the way and in use.
pub(super) const DATA_DIR_IN_USE: &str =
    "etcd is using it: choose another host, or stop that etcd first if you don't need it";

/// For a data directory that is in the way.
pub(super) fn unused_data_dir(spec: &MemberSpec) -> String {
    let dir = &spec.data_dir;
    format!(
        "check what it is; if you don't need it, move it away: `mv {dir} {dir}.old` on `{}`",
        spec.host
    )
}

pub(super) fn shared_data_dir(spec: &MemberSpec) -> String {
    format!(
        "other programs may use {} on `{}`: move away only what you don't need, or set `etcd_data_dir` to a new directory",
        spec.data_dir, spec.host
    )
}
