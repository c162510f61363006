//! Host patterns. The expected values come from `ansible --list-hosts` (core 2.19).

#![allow(clippy::unwrap_used)]

use crate::support;

use runbook_inventory::{Inventory, PatternError};
use support::read;

fn inventory() -> Inventory {
    let text = b"lone\n[etcd]\netcd[1:3]\n[web]\nweb[1:2].example.com\netcd3\nfe80::1\n[prod:children]\netcd\n[none]\n";
    read("hosts.ini", text).unwrap()
}

fn hosts(pattern: &str) -> String {
    let hosts = inventory().hosts_matching(pattern).unwrap_or_else(|e| panic!("{pattern}: {e}"));
    hosts.iter().map(|h| h.as_str()).collect::<Vec<_>>().join(" ")
}

fn error_of(pattern: &str) -> PatternError {
    inventory().hosts_matching(pattern).unwrap_err()
}

#[test]
fn matches_names_groups_and_sets() {
    assert_eq!(hosts("etcd"), "etcd1 etcd2 etcd3");
    assert_eq!(hosts("prod"), "etcd1 etcd2 etcd3");
    assert_eq!(hosts("etcd2"), "etcd2");
    assert_eq!(hosts("fe80::1"), "fe80::1");
    assert_eq!(hosts("etcd1:web"), "etcd1 web1.example.com web2.example.com etcd3 fe80::1");
    assert_eq!(hosts("lone,etcd2"), "lone etcd2");
    assert_eq!(hosts(" lone , etcd2 "), "lone etcd2");
    assert_eq!(hosts("etcd:&web"), "etcd3");
    assert_eq!(hosts("etcd:!web"), "etcd1 etcd2");
    assert_eq!(hosts("!web"), "lone etcd1 etcd2");
    assert_eq!(hosts("!web:!lone"), "etcd1 etcd2");
    assert_eq!(hosts("&web:etcd"), "etcd3");
    assert_eq!(hosts("none"), "");
    assert_eq!(hosts("ungrouped"), "lone");
}

#[test]
fn matches_globs_and_regular_expressions() {
    assert_eq!(hosts("e*"), "etcd1 etcd2 etcd3");
    assert_eq!(hosts("*.example.com"), "web1.example.com web2.example.com");
    assert_eq!(hosts("etcd?"), "etcd1 etcd2 etcd3");
    assert_eq!(hosts("etcd[!2]*"), "etcd1 etcd3");
    assert_eq!(hosts("etcd[12]*"), "etcd1 etcd2");
    assert_eq!(hosts("~etcd[13]$"), "etcd1 etcd3");
    assert_eq!(hosts("~(lone|web1)"), "lone web1.example.com");
    assert_eq!(hosts("~we"), "web1.example.com web2.example.com etcd3 fe80::1");
}

#[test]
fn selects_by_subscript() {
    assert_eq!(hosts("etcd[0]"), "etcd1");
    assert_eq!(hosts("etcd[-1]"), "etcd3");
    assert_eq!(hosts("etcd[0:1]"), "etcd1 etcd2");
    assert_eq!(hosts("etcd[1:]"), "etcd2 etcd3");
    assert_eq!(hosts("etcd[1:3]:lone"), "etcd2 etcd3 lone");
    assert_eq!(hosts("all:!etcd[0]:!web"), "lone etcd2");
    assert_eq!(hosts("none[0]"), "");
    assert!(matches!(error_of("etcd[3]"), PatternError::Subscript { count: 3, .. }));
    assert!(matches!(error_of("etcd[-4]"), PatternError::Subscript { .. }));
    assert!(matches!(error_of("etcd[2:1]"), PatternError::Subscript { .. }));
}

#[test]
fn refuses_patterns_that_match_nothing() {
    for pattern in ["", " ", ",", ":", ", ,"] {
        assert!(matches!(error_of(pattern), PatternError::Empty(_)), "{pattern:?}");
    }
    for pattern in ["etdc", "etcd:nowhere", "all:!nowhere", "all:&nowhere", "x*", "localhost"] {
        assert!(matches!(error_of(pattern), PatternError::Unknown { .. }), "{pattern:?}");
    }
    let PatternError::Unknown { help, .. } = error_of("all:!etdc") else { panic!() };
    assert_eq!(help.as_deref(), Some("did you mean `etcd`?"));
    assert!(matches!(error_of("~etcd(?!1)"), PatternError::Regex { .. }));
    let PatternError::Unknown { help, .. } = error_of("@site.retry") else { panic!() };
    assert!(help.unwrap().contains("paste -sd, site.retry"));
}

#[test]
fn matches_many_stars_quickly() {
    // A backtracking matcher would never finish.
    let name = "a".repeat(5000);
    let inventory = read("hosts.ini", name.as_bytes()).unwrap();
    assert!(inventory.hosts_matching(&format!("{}b", "a*".repeat(500))).is_err());
}
