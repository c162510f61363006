//! No input makes a parser panic, and values are read as they were written.

#![allow(clippy::unwrap_used)]

use crate::any_text::exercise;
use crate::support;

use proptest::prelude::*;
use runbook_inventory::{Secrets, list_json};
use support::read;

/// Parts of inventories in any order.
fn fragments() -> impl Strategy<Value = String> {
    let fragment = prop_oneof![
        Just("[".to_owned()),
        Just("]".into()),
        Just(":".into()),
        Just("=".into()),
        Just("\n".into()),
        Just("  ".into()),
        Just("'".into()),
        Just("\"".into()),
        Just("\\".into()),
        Just("#".into()),
        Just("etcd".into()),
        Just("all".into()),
        Just("[etcd]\n".into()),
        Just("[a:children]\n".into()),
        Just("[a:vars]\n".into()),
        Just("h[1:3]".into()),
        Just("hosts:".into()),
        Just("children:".into()),
        Just("vars:".into()),
        Just("- ".into()),
        Just("&x ".into()),
        Just("*x".into()),
        Just("<<: ".into()),
        Just("{".into()),
        Just("}".into()),
        Just("ansible_password=".into()),
        Just("etcd_data_dir=".into()),
        Just("etcd_extra: ".into()),
        Just("\u{202e}é日".into()),
        Just("\r".into()),
        "[ -~]{0,4}",
    ];
    prop::collection::vec(fragment, 0..40).prop_map(|v| v.concat())
}

proptest! {
    #[test]
    fn any_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
        for name in ["hosts", "hosts.ini", "hosts.yml"] {
            exercise(name, &bytes);
        }
    }

    #[test]
    fn any_fragments_never_panic(text in fragments()) {
        for name in ["hosts", "hosts.ini", "hosts.yml"] {
            exercise(name, text.as_bytes());
        }
    }

    #[test]
    fn patterns_match_only_known_hosts(pattern in "[a-z0-9:,!&~*?@\\[\\]().-]{0,20}") {
        let inventory = read("hosts.ini", b"[etcd]\netcd[1:3]\n[a:children]\netcd\n").unwrap();
        if let Ok(hosts) = inventory.hosts_matching(&pattern) {
            let known = hosts.iter().all(|h| inventory.has_host(h));
            prop_assert!(known);
        }
    }

    /// Quoted values are read unchanged, whatever they contain.
    #[test]
    fn quoted_values_are_unchanged(value in "[^'\"\\\\\\p{C}\u{2028}\u{2029}]{0,200}") {
        prop_assume!(!value.is_empty());
        let text = format!("h v='\"{value}\"'\n");
        let inventory = read("hosts.ini", text.as_bytes()).unwrap();
        let host = inventory.hosts()[0].clone();
        prop_assert_eq!(&inventory.var(&host, "v").unwrap().value, &serde_json::Value::String(value));
    }

    /// A range expands to one host per step.
    #[test]
    fn ranges_expand_to_each_host_once(first in 0_u32..200, count in 1_u32..200, step in 1_u32..9, padded: bool) {
        let last = first + count;
        let (a, b) = if padded { (format!("{first:05}"), format!("{last:05}")) } else { (first.to_string(), last.to_string()) };
        let inventory = read("hosts.ini", format!("h[{a}:{b}:{step}]\n").as_bytes()).unwrap();
        let names: Vec<String> = inventory.hosts().iter().map(ToString::to_string).collect();
        let width = if padded { 5 } else { 0 };
        let want: Vec<String> = (first..=last).step_by(step as usize).map(|i| format!("h{i:0width$}")).collect();
        prop_assert_eq!(names, want);
    }

    /// Variables of a YAML inventory are listed unchanged.
    #[test]
    fn listing_keeps_variables(vars in prop::collection::btree_map("[a-z]{1,6}", "[ -~é日\\n]{0,30}", 0..8), hosts in prop::collection::btree_set("[a-z]{1,8}", 1..6)) {
        let body: serde_json::Map<String, serde_json::Value> = hosts.iter().map(|h| (format!("{h}-1"), serde_json::json!(vars))).collect();
        let text = serde_json::json!({"etcd": {"hosts": body}}).to_string();
        let inventory = read("hosts.json", text.as_bytes()).unwrap();
        let listed = list_json(&inventory, None, Secrets::Masked);
        for host in &hosts {
            let got = listed["_meta"]["hostvars"].get(format!("{host}-1")).cloned().unwrap_or(serde_json::json!({}));
            prop_assert_eq!(got, serde_json::json!(vars));
        }
    }
}

#[test]
fn huge_and_deep_input_never_panics() {
    exercise("hosts.ini", format!("h a={}\n", "x".repeat(100_000)).as_bytes());
    exercise("hosts.ini", format!("{}\n", "[".repeat(100_000)).as_bytes());
    exercise("hosts.ini", format!("h a={}\n", "(".repeat(100_000)).as_bytes());
    exercise("hosts.yml", "{".repeat(100_000).as_bytes());
    exercise("hosts.yml", format!("a: {}\n", "- ".repeat(10_000)).as_bytes());
    exercise("hosts.ini", b"h\0ost a=\0\n\x1b[2J\n");
    let chain: String = (0..500).map(|i| format!("[g{i}:children]\ng{}\n", i + 1)).collect();
    exercise("hosts.ini", format!("{chain}[g500]\nh etcd_cluster=x\n").as_bytes());
}
