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
    pub fn of(settings: &Settings) -> Option<Self> {
        match settings.get("cert-file")? {
            "/etc/kubernetes/pki/etcd/server.crt" => Some(Self::Kubeadm),
            "/etc/kubernetes/ssl/etcd.pem" => Some(Self::Kubeasz),
            path if path.starts_with("/etc/ssl/etcd/ssl/member-") => Some(Self::Kubespray),
            _ => None,
        }
    }

    /// Which of its commands undoes a change of settings, and how to prevent that.
    pub fn advice(self) -> &'static str {
        match self {
            Self::Kubeadm => {
                "`kubeadm upgrade` writes the manifest again: put changed settings into `etcd.local.extraArgs`, too"
            }
            Self::Kubespray => {
                "kubespray's `cluster.yml` writes the settings again: put changed ones into its inventory, too"
            }
            Self::Kubeasz => {
                "kubeasz's `ezctl setup` writes the unit again: put changed settings into its `etcd.service.j2`, too"
            }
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
