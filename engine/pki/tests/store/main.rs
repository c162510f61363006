//! Creates, renews, repairs and rotates the certificates in a directory.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod borrowed;
mod issue;
mod other_names;
mod own_certificates;
mod peers;
mod renewal;
mod rotation;

use runbook_model::action::{CertificateRequest, Rotation};
use runbook_pki::layout::Layout;
use runbook_pki::{
    CertificateAction, CertificateAuthority, CertificateFault, CertificateId, CertificateUsage,
    Leaf, PkiError, PkiSpec, PrivateKey, ensure, inspect, plan, plan_rotation, reinstate, rotate,
};
use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const NOW: i64 = 1_800_000_000;

const DAY: i64 = 86_400;

fn members() -> Vec<CertificateRequest> {
    ["e1", "e2"]
        .iter()
        .enumerate()
        .map(|(i, name)| CertificateRequest {
            name: (*name).to_owned(),
            dns: vec![format!("{name}.example")],
            ips: vec![format!("198.18.0.{}", i + 1), format!("fd00::{}", i + 1)],
            server: true,
            peer: true,
            ..CertificateRequest::default()
        })
        .collect()
}

fn spec<'a>(dir: &'a Path, members: &'a [CertificateRequest]) -> PkiSpec<'a> {
    PkiSpec {
        dir,
        cluster: "blue",
        members,
        days: 365,
        renew_s: None,
        backup_dir: None,
        borrowed_key: None,
    }
}

fn openssl_verify(dir: &Path, purpose: &str, cert: &Path) {
    let out = Command::new("openssl")
        .args(["verify", "-x509_strict", "-attime", &NOW.to_string()])
        .args(["-purpose", purpose, "-CAfile"])
        .arg(dir.join("ca.crt"))
        .arg(cert)
        .output()
        .expect("openssl");
    assert!(out.status.success(), "{}: {}", cert.display(), String::from_utf8_lossy(&out.stderr));
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("metadata").permissions().mode() & 0o7777
}

fn snapshot(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let mut all = Vec::new();
    for entry in fs::read_dir(dir).expect("dir") {
        let path = entry.expect("entry").path();
        if path.is_dir() {
            all.extend(snapshot(&path));
        } else {
            all.push((path.display().to_string(), fs::read(&path).expect("read")));
        }
    }
    all.sort();
    all
}

fn sh(dir: &Path, script: &str) {
    let out = Command::new("sh").args(["-ec", script]).current_dir(dir).output().expect("sh");
    assert!(out.status.success(), "{script}: {}", String::from_utf8_lossy(&out.stderr));
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).expect("read")
}
