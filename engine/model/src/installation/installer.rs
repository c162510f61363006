//! Tools that install etcd, and write its settings again when they next run.

use std::fmt;

use runbook_etcd::Settings;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Installer {
    Kubeadm,
    Kubespray,
    Kubeasz,
}

impl Installer {
    /// Recognizes the tool by the name that it gives a member's certificate.
    pub(super) fn of(settings: &Settings) -> Option<Self> {
        match settings.get("cert-file")? {
            "/etc/kubernetes/pki/etcd/server.crt" => Some(Self::Kubeadm),
            "/etc/kubernetes/ssl/etcd.pem" => Some(Self::Kubeasz),
            path if path.starts_with("/etc/ssl/etcd/ssl/member-") => Some(Self::Kubespray),
            _ => None,
        }
    }

    pub(super) fn is_trace_of_kubeadm(path: &str) -> bool {
        let places = ["/etc/kubernetes/pki/", "/etc/kubernetes/tmp/", "/var/log/pods/"];
        places.iter().any(|place| path.starts_with(place))
    }

    /// How to let the tool renew the members' certificates.
    pub fn renewal(self) -> &'static str {
        match self {
            Self::Kubeadm => "run `kubeadm certs renew all` on each control plane",
            Self::Kubespray => {
                "run kubespray's `cluster.yml` with `-e force_etcd_cert_refresh=true`"
            }
            Self::Kubeasz => "let kubeasz renew it",
        }
    }

    /// How to let the tool add a member.
    pub fn joining(self) -> &'static str {
        match self {
            Self::Kubeadm => {
                "add the host with `kubeadm join --control-plane`, as docs/guides/kubernetes.md shows"
            }
            Self::Kubespray => "add the host with kubespray's `cluster.yml`",
            Self::Kubeasz => "add the host with kubeasz's `ezctl add-etcd`",
        }
    }

    /// What else depends on a CA that it created.
    pub fn ca_advice(self) -> Option<&'static str> {
        match self {
            Self::Kubeadm => None,
            Self::Kubespray => Some(
                "kubespray copies certificates from the first etcd host, which still has old ones for other hosts: before it runs again, remove them from /etc/ssl/etcd/ssl there",
            ),
            Self::Kubeasz => Some(
                "kubeasz uses this CA for all of Kubernetes: if API servers use this cluster, replace it with `ezctl kca-renew` instead",
            ),
        }
    }

    /// Which of its commands undoes a change of settings, and how to prevent that.
    pub const fn advice(self) -> &'static str {
        match self {
            Self::Kubeadm => {
                "`kubeadm upgrade` writes the manifest again: make the same change in `etcd.local.extraArgs`, in the ConfigMap kubeadm-config"
            }
            Self::Kubespray => {
                "kubespray's `cluster.yml` writes the settings again: make the same change in `etcd_extra_vars`, in its inventory"
            }
            Self::Kubeasz => {
                "kubeasz's `ezctl setup` writes the unit again: make the same change in its `etcd.service.j2`"
            }
        }
    }

    /// The same for one flag. The usual place is wrong for two kinds: a tool mounts or creates only the
    /// data directory that it knows of, and it gives its extra settings to all members alike.
    pub fn advice_for(self, flag: &str) -> &'static str {
        const OF_ONE_MEMBER: [&str; 5] = [
            "name",
            "advertise-client-urls",
            "initial-advertise-peer-urls",
            "listen-client-urls",
            "listen-peer-urls",
        ];
        match self {
            Self::Kubeadm if flag == "data-dir" => {
                "before the next `kubeadm upgrade`, set `etcd.local.dataDir` in the ConfigMap kubeadm-config to the new directory; otherwise, the member starts without its data"
            }
            Self::Kubespray if flag == "data-dir" => {
                "before kubespray runs again, set `etcd_data_dir` in its inventory to the new directory; otherwise, the member starts without its data"
            }
            Self::Kubeadm if OF_ONE_MEMBER.contains(&flag) => {
                "`kubeadm upgrade` writes the manifest again, with its default ports on the node's API address: to keep other URLs, give it a patch of each node's manifest with `--patches`"
            }
            Self::Kubespray if OF_ONE_MEMBER.contains(&flag) => {
                "kubespray's `cluster.yml` writes the settings again: put each member's new URLs into that host's own `etcd_extra_vars`"
            }
            Self::Kubeadm | Self::Kubespray | Self::Kubeasz => self.advice(),
        }
    }
}

impl fmt::Display for Installer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Kubeadm => "kubeadm",
            Self::Kubespray => "kubespray",
            Self::Kubeasz => "kubeasz",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Installer::Kubeadm;

    #[test]
    fn only_shared_settings_go_into_kubeadms_extra_arguments() {
        let flags = ["quota-backend-bytes", "data-dir", "listen-peer-urls"];
        let is_extra = flags.map(|flag| Kubeadm.advice_for(flag).contains("extraArgs"));
        assert_eq!(is_extra, [true, false, false]);
    }
}
