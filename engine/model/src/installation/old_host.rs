//! The oldest hosts that runbook changes.

use crate::facts::HostFacts;
use crate::host::{MemberSpec, ServiceManager};

/// The versions of RHEL 7 and Amazon Linux 2.
const OLDEST_SYSTEMD: u32 = 219;
const OLDEST_COREUTILS: (u32, u32) = (8, 22);

/// Why a member's host can't be changed. Versions that weren't asked for are no reason.
pub(crate) fn too_old(spec: &MemberSpec, facts: &HostFacts) -> Option<String> {
    let (major, minor) = OLDEST_COREUTILS;
    let coreutils = facts.coreutils.as_deref().filter(|line| !is_usable(line));
    let coreutils = coreutils.map(|line| match line.strip_prefix("stat (GNU coreutils) ") {
        Some(version) => {
            format!("has coreutils {version}, which is too old: install {major}.{minor} or later")
        }
        None => "has no coreutils: install those of GNU or uutils".to_owned(),
    });
    let systemd = facts.systemd_version.filter(|version| *version < OLDEST_SYSTEMD);
    let systemd = systemd.filter(|_| spec.manager == ServiceManager::Systemd).map(|version| {
        format!(
            "has systemd {version}, which is too old: upgrade the host to {OLDEST_SYSTEMD} or later"
        )
    });
    Some(format!("`{}` {}", spec.host, coreutils.or(systemd)?))
}

/// `line` is the first one of `stat --version`.
fn is_usable(line: &str) -> bool {
    let Some(version) = line.strip_prefix("stat (GNU coreutils) ") else {
        // uutils prints `stat (uutils coreutils) 0.2.2`, and `stat 0.0.30` before that.
        return line.starts_with("stat ");
    };
    let mut numbers = version.split(|c: char| !c.is_ascii_digit());
    let mut number = || numbers.next().and_then(|n| n.parse().ok()).unwrap_or(0);
    (number(), number()) >= OLDEST_COREUTILS
}
