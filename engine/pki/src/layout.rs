//! File layout of a cluster's certificates on the control host.

use std::path::{Path, PathBuf};

/// A directory with `ca.crt`, `ca.key`, `client.crt`, `client.key`, and for each member
/// `NAME/server.{crt,key}` and `NAME/peer.{crt,key}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    dir: PathBuf,
}

/// A certificate and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    /// PEM certificate.
    pub cert: PathBuf,
    /// PEM private key, with mode 0600.
    pub key: PathBuf,
}

impl Layout {
    pub fn new(dir: impl AsRef<Path>) -> Self {
        Self { dir: dir.as_ref().to_owned() }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// A CA that was copied from cfssl, kubespray or kubeasz can keep the names that it has there.
    pub fn ca(&self) -> Pair {
        let choose = |usual: PathBuf, other: &str| {
            let other = self.dir.join(other);
            match usual.symlink_metadata().is_err() && other.exists() {
                true => other,
                false => usual,
            }
        };
        let Pair { cert, key } = pair(&self.dir, "ca");
        Pair { cert: choose(cert, "ca.pem"), key: choose(key, "ca-key.pem") }
    }

    /// The file with this usual name, such as `ca.key`.
    pub fn file(&self, name: &str) -> PathBuf {
        match name {
            "ca.crt" => self.ca().cert,
            "ca.key" => self.ca().key,
            _ => self.dir.join(name),
        }
    }

    /// The text of `ca.crt`, if it can be read.
    pub fn read_ca(&self) -> Option<String> {
        std::fs::read_to_string(self.ca().cert).ok()
    }

    /// The key of the new CA during a rotation.
    pub fn next_key(&self) -> PathBuf {
        self.dir.join("ca.next.key")
    }

    /// While a CA that wasn't created here is being replaced: the former content of `ca.crt`.
    pub fn former_ca(&self) -> PathBuf {
        self.dir.join("ca.former.crt")
    }

    /// The certificate of a client on a host.
    pub fn host_client(&self, name: &str) -> Pair {
        pair(&self.clients_dir(), name)
    }

    pub fn clients_dir(&self) -> PathBuf {
        self.dir.join("clients")
    }

    /// The client certificate of the control host.
    pub fn client(&self) -> Pair {
        pair(&self.dir, "client")
    }

    /// A member's server certificate.
    pub fn server(&self, member: &str) -> Pair {
        pair(&self.dir.join(member), "server")
    }

    /// A member's peer certificate.
    pub fn peer(&self, member: &str) -> Pair {
        pair(&self.dir.join(member), "peer")
    }
}

fn pair(dir: &Path, stem: &str) -> Pair {
    Pair { cert: dir.join(format!("{stem}.crt")), key: dir.join(format!("{stem}.key")) }
}
