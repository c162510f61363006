//! Known faults of etcd's versions, and what an upgrade requires.
//!
//! Sources: etcd's changelogs, security advisories and upgrade guides, and tests with the real
//! versions. As of January 2027.

use crate::version::Version;

/// The newest version of each supported minor version.
const NEWEST: [Version; 3] =
    [Version::new(3, 5, 37), Version::new(3, 6, 18), Version::new(3, 7, 5)];

/// Minor versions without support, and since when.
const UNSUPPORTED: [((u32, u32), &str); 1] = [((3, 4), "June 2026")];

/// What a fault means for the choice of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Members damage data or don't start: never install this version.
    Unsafe,
    /// A vulnerability.
    Security,
    /// It can be avoided: `what` says how.
    Avoidable,
}

/// A known fault.
#[derive(Debug)]
pub struct Fault {
    pub severity: Severity,
    /// What happens.
    pub what: &'static str,
    /// The first version that has it.
    since: Version,
    /// The versions that fix it, in order. An older minor version without one never got the fix; minor versions after the last one don't have the fault.
    fixed: &'static [Version],
}

const FAULTS: &[Fault] = &[
    Fault {
        severity: Severity::Unsafe,
        what: "after a crash, members may hold different data",
        since: Version::new(3, 5, 0),
        fixed: &[Version::new(3, 5, 6)],
    },
    Fault {
        severity: Severity::Unsafe,
        what: "members may not start after a learner was promoted",
        since: Version::new(3, 6, 0),
        fixed: &[Version::new(3, 6, 5)],
    },
    Fault {
        severity: Severity::Unsafe,
        what: "members that were upgraded from 3.5 may not start",
        since: Version::new(3, 7, 0),
        fixed: &[Version::new(3, 7, 4)],
    },
    Fault {
        severity: Severity::Avoidable,
        what: "defragmenting a member that is catching up can corrupt its data",
        since: Version::new(3, 0, 0),
        fixed: &[Version::new(3, 4, 38), Version::new(3, 5, 23), Version::new(3, 6, 5)],
    },
    Fault {
        severity: Severity::Security,
        what: "unfinished TLS handshakes can exhaust a member (CVE-2026-73500, high)",
        since: Version::new(3, 0, 0),
        fixed: &[Version::new(3, 5, 33), Version::new(3, 6, 14), Version::new(3, 7, 1)],
    },
    Fault {
        severity: Severity::Security,
        what: "some calls need no permission (CVE-2026-33413 and others)",
        since: Version::new(3, 0, 0),
        fixed: &[Version::new(3, 4, 42), Version::new(3, 5, 28), Version::new(3, 6, 9)],
    },
    Fault {
        severity: Severity::Security,
        what: "a client can bypass RBAC",
        since: Version::new(3, 5, 0),
        fixed: &[Version::new(3, 5, 37), Version::new(3, 6, 18), Version::new(3, 7, 5)],
    },
];

impl Fault {
    /// The version that fixes it for members that run `version`; none if they don't have it.
    pub fn fixed_in(&self, version: Version) -> Option<Version> {
        let next_fix = self.fixed.iter().find(|f| f.series() >= version.series());
        let fix = next_fix.filter(|fix| version < **fix)?;
        (version >= self.since).then_some(*fix)
    }
}

/// The known faults of a version, each with the version that fixes it.
pub fn faults(version: Version) -> impl Iterator<Item = (&'static Fault, Version)> {
    let fix = move |fault: &'static Fault| Some((fault, fault.fixed_in(version)?));
    FAULTS.iter().filter_map(fix)
}

/// Why a version must not be installed.
pub fn unsafe_to_install(version: Version) -> Option<&'static Fault> {
    let mut faults = faults(version).map(|(fault, _)| fault);
    faults.find(|fault| fault.severity == Severity::Unsafe)
}

/// The newest known version of the same minor version, or `version` if that is newer.
pub fn newest(version: Version) -> Version {
    let same_minor = |newest: &&Version| newest.series() == version.series();
    let newest = NEWEST.iter().find(same_minor);
    newest.map_or(version, |newest| version.max(*newest))
}

/// The newest minor version that is known here. Nothing is known about the faults, settings and
/// data of later ones.
pub const fn newest_known_series() -> (u32, u32) {
    let newest = NEWEST[NEWEST.len() - 1];
    (newest.major, newest.minor)
}

/// Whether the minor version is later than [`newest_known_series`].
pub fn is_unknown(version: Version) -> bool {
    version.series() > newest_known_series()
}

/// Says what [`is_unknown`] means.
pub fn describe_unknown(version: Version) -> String {
    let (major, minor) = newest_known_series();
    format!(
        "etcd {version} is newer than {major}.{minor}, the newest version that this runbook knows"
    )
}

/// Data never moves to or from an unknown minor version. That version may need a minimum release
/// first, drop settings or convert the data, and none of that could be checked. Returns the unknown
/// one of the two, if this is such a move.
pub fn unknown_move(from: Version, to: Version) -> Option<Version> {
    let newer = from.max(to);
    (from.series() != to.series() && is_unknown(newer)).then_some(newer)
}

/// Since when a minor version has had no support, and the version to use instead.
pub fn end_of_support(version: Version) -> Option<(&'static str, Version)> {
    let (_, since) = UNSUPPORTED.iter().find(|(series, _)| *series == version.series())?;
    let next = NEWEST.iter().find(|v| v.series() > version.series())?;
    Some((since, *next))
}

/// The versions to install one after the other, so that members that run `oldest` to `newest` get to
/// `to`: etcd changes by one minor version at a time. For those in between, chooses the newest
/// suitable version `at_hand`, or else the newest known one.
pub fn path(oldest: Version, newest: Version, to: Version, at_hand: &[Version]) -> Vec<Version> {
    let best = |minor: u32| {
        let series = (to.major, minor);
        let is_suitable = |v: &&Version| {
            v.series() == series
                && unsafe_to_install(**v).is_none()
                && missed_minimum(**v).is_none()
        };
        let known = NEWEST.iter().find(|v| v.series() == series);
        at_hand.iter().filter(is_suitable).max().or(known).copied()
    };
    let mut path: Vec<Version> = if to.series() < newest.series() {
        (to.minor + 1..newest.minor).rev().filter_map(best).collect()
    } else {
        let same = oldest.series() == newest.series() && oldest.series() < to.series();
        let first = missed_minimum(oldest).filter(|_| same);
        let first = first.and_then(|_| best(oldest.minor));
        let between = (oldest.minor + 1..to.minor).filter_map(best);
        first.into_iter().chain(between).collect()
    };
    path.push(to);
    path
}

/// What all members must run before an upgrade to the next minor version.
#[derive(Debug)]
pub struct Minimum {
    pub version: Version,
    /// What may happen otherwise.
    pub why: &'static str,
}

const MINIMUMS: &[Minimum] = &[
    Minimum { version: Version::new(3, 5, 32), why: "older ones can bring back removed members" },
    Minimum { version: Version::new(3, 6, 11), why: "older ones may not work together with 3.7" },
];

/// The requirement that a member running `version` doesn't meet before it can be upgraded to the
/// next minor version.
pub fn missed_minimum(version: Version) -> Option<&'static Minimum> {
    let missed = |m: &&Minimum| m.version.series() == version.series() && version < m.version;
    MINIMUMS.iter().find(missed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str) -> Version {
        Version::parse(text).unwrap()
    }

    #[test]
    fn unsafe_versions_end_where_they_were_fixed() {
        for (last_unsafe, fixed) in [("3.5.5", "3.5.6"), ("3.6.4", "3.6.5"), ("3.7.3", "3.7.4")] {
            let last_unsafe = version(last_unsafe);
            let fixed = version(fixed);
            let fault = unsafe_to_install(last_unsafe).unwrap();
            assert_eq!(fault.fixed_in(last_unsafe), Some(fixed));
            assert!(unsafe_to_install(fixed).is_none(), "{fixed}");
        }
        assert!(unsafe_to_install(version("3.4.23")).is_none());
    }

    #[test]
    fn newest_versions_have_no_known_faults() {
        for newest in &NEWEST {
            assert_eq!(faults(*newest).count(), 0, "{newest}");
            assert!(missed_minimum(*newest).is_none(), "{newest}");
        }
    }

    #[test]
    fn version_without_a_fix_needs_the_next_minor_version() {
        let handshakes = |v: &str| {
            let found = faults(version(v)).find(|(f, _)| f.what.contains("CVE-2026-73500"));
            found.map(|(_, fix)| fix.to_string())
        };
        assert_eq!(handshakes("3.4.42").as_deref(), Some("3.5.33"));
        assert_eq!(handshakes("3.5.32").as_deref(), Some("3.5.33"));
        assert_eq!(handshakes("3.7.0").as_deref(), Some("3.7.1"));
        assert_eq!(handshakes("3.7.1"), None);
        assert_eq!(handshakes("3.8.0"), None);
    }

    #[test]
    fn path_has_every_minor_version_in_between() {
        let versions = |text: &str| text.split_whitespace().map(version).collect::<Vec<_>>();
        let at_hand = versions("3.5.4 3.5.16 3.5.33 3.5.34 3.6.13 3.7.4");
        let cases = [
            ("3.4.23 3.4.23", "3.7.4", "3.5.34 3.6.13 3.7.4"),
            ("3.5.16 3.5.16", "3.6.17", "3.5.34 3.6.17"),
            ("3.5.32 3.5.33", "3.6.17", "3.6.17"),
            ("3.5.16 3.5.16", "3.5.33", "3.5.33"),
            // An interrupted upgrade continues.
            ("3.5.34 3.6.13", "3.7.4", "3.6.13 3.7.4"),
            ("3.7.4 3.7.4", "3.5.33", "3.6.13 3.5.33"),
            ("3.6.13 3.7.4", "3.5.33", "3.6.13 3.5.33"),
            ("3.6.13 3.7.4", "3.6.13", "3.6.13"),
        ];
        for (running, to, expected) in cases {
            let running = versions(running);
            let found = path(running[0], running[1], version(to), &at_hand);
            assert_eq!(found, versions(expected), "{running:?} to {to}");
        }
        let known = path(at_hand[2], at_hand[2], version("3.8.1"), &[]);
        assert_eq!(known, versions("3.6.18 3.7.5 3.8.1"));
    }

    #[test]
    fn unsupported_version_names_its_successor() {
        assert_eq!(end_of_support(version("3.4.23")), Some(("June 2026", version("3.5.37"))));
        assert_eq!(end_of_support(version("3.5.16")), None);
    }
}
