//! Compares what is known about flags with real etcd versions.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::process::Command;

use runbook_etcd::version::Version;
use runbook_etcd::{FlagClass, Format, SettingsFile, flags, variable_of};

/// The newest version first.
const VERSIONS: [&str; 4] = ["3.7.4", "3.6.17", "3.5.36", "3.4.23"];

fn run(program: &str, arguments: &[&str]) -> String {
    let out = Command::new(program).args(arguments).output().unwrap();
    // etcd 3.4 prints its help to the standard error.
    String::from_utf8_lossy(&out.stdout).into_owned() + &String::from_utf8_lossy(&out.stderr)
}

fn etcd(version: &str) -> String {
    let versions = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/lab/etcd-versions");
    let dir = run(versions, &["path", version]);
    format!("{}/bin/etcd", dir.lines().last().unwrap())
}

fn flags_of(version: &str) -> BTreeSet<&'static str> {
    flags::of(Version::parse(version).unwrap()).collect()
}

/// The flags in `etcd --help`: `  --name 'default'`.
fn flags_in_help(etcd: &str) -> BTreeSet<String> {
    let help = run(etcd, &["--help"]);
    let flags = help.lines().filter_map(|line| {
        let flag = line.strip_prefix("  ")?.trim_start().strip_prefix("--")?;
        let end = flag.find(|c: char| !c.is_ascii_alphanumeric() && c != '-');
        Some(flag[..end.unwrap_or(flag.len())].to_owned())
    });
    flags.collect()
}

#[runbook_test::needs(server, etcd_3_4)]
#[test]
fn table_matches_each_minor_version() {
    for version in VERSIONS {
        let etcd = etcd(version);
        let help = flags_in_help(&etcd);
        assert!(help.len() > 70, "the help of {version} can't be read");
        let table: BTreeSet<_> = flags_of(version).into_iter().map(str::to_owned).collect();
        // The help leaves some flags out, and that of 3.7 has two that are gone. The flag's own
        // error decides.
        for flag in table.symmetric_difference(&help) {
            let answer = run(&etcd, &[&format!("--{flag}=0"), "--version"]);
            let is_known = !answer.contains("flag provided but not defined");
            assert_eq!(table.contains(flag), is_known, "{version} --{flag}");
        }
        let help = run(&etcd, &["--help"]);
        for flag in table {
            assert_ne!(FlagClass::of(&flag), FlagClass::Unknown, "{version} --{flag}");
            if let Some(default) = flags::default_of(&flag) {
                let line = format!("--{flag} '{default}'");
                assert!(help.contains(&line), "{version}: {line}");
            }
        }
    }
}

/// etcd ignores keys that it doesn't know, and refuses known ones with a value of the wrong type.
#[runbook_test::needs(server, etcd_3_4)]
#[test]
fn configuration_file_has_the_keys_and_types_that_etcd_expects() {
    // etcd always stops at this file, so it never starts.
    let file = SettingsFile::new("", Format::ConfigFile, "initial-cluster-state: none\n");
    let dir = tempfile::tempdir().unwrap();
    let mut seen = BTreeSet::new();
    for version in VERSIONS {
        let etcd = etcd(version);
        for flag in flags_of(version).into_iter().filter(|flag| seen.insert(*flag)) {
            let edited = file.set(flag, "5").or_else(|_| file.set(flag, "true"));
            let text = match &edited {
                Ok(edited) => edited.text.trim_end(),
                Err(_) => &format!("{}{flag}: x", file.text),
            };
            let (key, value) = text.rsplit_once(": ").unwrap();
            let path = dir.path().join("etcd.yml");
            std::fs::write(&path, format!("{key}: {{x: 1}}\n")).unwrap();
            let answer = run(&etcd, &["--config-file", path.to_str().unwrap()]);
            let found = answer.split_once(" of type ").map(|(_, found)| found);
            assert_eq!(found.is_some(), edited.is_ok(), "{version} {flag}: {answer}");
            let expected = match found.map(|found| found.split(['"', ' ']).next().unwrap()) {
                None => continue,
                Some("[]string" | "[]string.") => "[\"5\"]",
                Some("string" | "string." | "config.V2DeprecationEnum") => "\"5\"",
                Some("bool" | "bool.") => "true",
                Some(_) => "5",
            };
            assert_eq!(value, expected, "{version} {flag}: {found:?}");
            if found.unwrap().starts_with("time.Duration") {
                let error = file.set(flag, "5s").unwrap_err();
                assert!(error.reason.contains("nanoseconds"), "{flag}: {error}");
            }
        }
    }
}

/// That's why a setting is always changed where it is.
#[runbook_test::needs(server, etcd_3_4)]
#[test]
fn a_flag_and_its_variable_together_stop_etcd() {
    for version in VERSIONS {
        let mut command = Command::new(etcd(version));
        // Without this member in the initial cluster, etcd never starts.
        command.args(["--max-wals=4", "--initial-cluster=other=http://localhost:1"]);
        command.env(variable_of("max-wals"), "");
        let out = command.output().unwrap();
        let answer = String::from_utf8_lossy(&out.stderr);
        assert!(answer.contains("conflicting environment variable"), "{version}: {answer}");
    }
}

/// YAML has many ways to read a plain word. etcd repeats this value in its error message.
#[runbook_test::needs(server, etcd_3_4)]
#[test]
fn etcd_reads_the_values_that_were_written_to_its_configuration_file() {
    const VALUES: [&str; 30] = [
        "plain",
        "5",
        "true",
        "True",
        "yes",
        "No",
        "on",
        "y",
        "null",
        "~",
        "017",
        "0o17",
        "0x1f",
        "0b1",
        "1_000",
        "+1",
        "1e3",
        "1.0",
        ".5",
        ".inf",
        ".NaN",
        "1:30",
        "2001-12-14",
        "<<",
        "=",
        "a: b",
        "- a",
        "a #b",
        "é 'q' \"d\" \\n {}[],",
        " a ",
    ];
    let etcd = etcd("3.7.4");
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("etcd.yml");
    for text in ["name: a\n", "{name: a}"] {
        for value in VALUES {
            let file = SettingsFile::new("", Format::ConfigFile, text);
            // Without this member in the initial cluster, etcd never starts.
            let file = file.set("initial-cluster", "other=http://localhost:1").unwrap();
            let edited = file.set("initial-cluster-state", value).unwrap();
            std::fs::write(&path, &edited.text).unwrap();
            let answer = run(&etcd, &["--config-file", path.to_str().unwrap()]);
            let mut errors = answer.lines().filter_map(|line| {
                let line: serde_json::Value = serde_json::from_str(line).ok()?;
                let error = line.get("error")?.as_str()?.to_owned();
                serde_json::from_str::<String>(error.strip_prefix("unexpected clusterState ")?).ok()
            });
            assert_eq!(errors.next_back().as_deref(), Some(value), "{}{answer}", edited.text);
        }
    }
}
