//! Which crate may depend on which. `docs/architecture.md` gives the reasons.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use serde_json::Value;

use crate::advice::files;

/// Each crate and the crates of the workspace that it uses, other than in tests. The command
/// itself may use every crate.
const ALLOWED: [(&str, &[&str]); 22] = [
    ("text", &[]),
    ("etcd", &[]),
    ("snapshot", &[]),
    ("dsl", &["text"]),
    ("kubernetes", &["text"]),
    ("model", &["etcd", "text"]),
    ("backups", &["model", "snapshot", "text"]),
    ("capacity", &["model", "snapshot"]),
    ("diagnosis", &["etcd", "model", "text"]),
    ("fleet", &["model"]),
    ("host", &["etcd", "model", "pki", "text"]),
    ("inventory", &["model", "text"]),
    ("keys", &["kubernetes", "snapshot"]),
    ("lsp", &["dsl", "model", "text"]),
    (
        "operations",
        &[
            "backups",
            "diagnosis",
            "dsl",
            "etcd",
            "fleet",
            "inventory",
            "model",
            "monitor",
            "pki",
            "plan",
            "report",
            "run",
            "sim",
            "snapshot",
            "text",
            "world",
        ],
    ),
    ("pki", &["model", "text"]),
    ("report", &["diagnosis", "etcd", "fleet", "model", "text"]),
    ("run", &["model"]),
    ("monitor", &["diagnosis", "model", "pki"]),
    ("plan", &["dsl", "etcd", "inventory", "model", "pki", "snapshot", "text"]),
    ("sim", &["etcd", "model", "run", "snapshot"]),
    (
        "world",
        &["backups", "etcd", "host", "kubernetes", "model", "pki", "run", "snapshot", "text"],
    ),
];

/// Libraries that reach the network or the terminal, and the only crates that may use them.
const RESTRICTED: [(&str, &[&str]); 7] = [
    ("clap", &["runbook"]),
    ("etcd-client", &["world"]),
    ("object_store", &["backups"]),
    ("openssh", &["world"]),
    ("reqwest", &["backups"]),
    ("tokio", &["backups", "operations", "run", "sim", "world"]),
    ("tonic", &["world"]),
];

/// The direct dependencies of each crate, without the prefix `runbook-`.
fn dependencies() -> BTreeMap<String, BTreeSet<String>> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version=1", "--no-deps", "--offline"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();
    let name = |item: &Value| {
        let name = item["name"].as_str().unwrap();
        name.trim_start_matches("runbook-").to_owned()
    };
    let packages = metadata["packages"].as_array().unwrap().iter();
    let packages = packages.filter(|package| package["name"] != "runbook-test");
    let packages = packages.map(|package| {
        let used = package["dependencies"].as_array().unwrap().iter();
        let used = used.filter(|dependency| dependency["kind"] != "dev");
        (name(package), used.map(name).collect())
    });
    packages.collect()
}

#[test]
fn crates_use_only_the_allowed_crates() {
    let all = dependencies();
    let libraries = all.iter().filter(|(name, _)| *name != "runbook");
    let found = libraries.map(|(name, used)| {
        let own = used.iter().filter(|other| all.contains_key(*other));
        (name.as_str(), own.map(String::as_str).collect())
    });
    let found: BTreeMap<_, Vec<_>> = found.collect();
    let allowed = ALLOWED.map(|(name, used)| (name, used.to_vec()));
    assert_eq!(found, BTreeMap::from(allowed));
}

#[test]
fn only_the_outer_crates_reach_the_network() {
    let all = dependencies();
    for (library, allowed) in RESTRICTED {
        let users = all.iter().filter(|(_, used)| used.contains(library));
        let users: Vec<_> = users.map(|(name, _)| name.as_str()).collect();
        assert_eq!(users, allowed, "the crates that use {library}");
    }
}

#[test]
fn the_evaluator_imports_no_verbs() {
    let sources = files("engine/plan/src", "rs");
    let mut open = vec!["eval".to_owned(), "template".to_owned()];
    let mut seen = BTreeSet::new();
    while let Some(module) = open.pop() {
        let mut paths = ["", "expressions/", "inputs/", "files/"].iter();
        let found = paths.find_map(|dir| sources.get(&format!("engine/plan/src/{dir}{module}.rs")));
        let Some(text) = found else {
            panic!("the evaluator uses `{module}`, through some of {seen:?}");
        };
        for path in text.split("crate::").skip(1) {
            // `crate::a::...` or `crate::{a, b}`.
            let names = match path.strip_prefix('{') {
                Some(list) => list.split('}').next(),
                None => path.split([':', ';']).next(),
            };
            let names = names.unwrap().split(',').map(|name| name.trim().to_owned());
            open.extend(names.filter(|name| !name.is_empty() && seen.insert(name.clone())));
        }
    }
    assert!(seen.contains("hosts") && !seen.contains("verbs"), "{seen:?}");
}

/// The source files of `engine/operations`, by their paths in `src`.
fn operations() -> Vec<(String, String)> {
    let all = files("engine/operations/src", "rs").into_iter();
    let all: Vec<_> =
        all.map(|(file, text)| (file.rsplit("/src/").next().unwrap().to_owned(), text)).collect();
    assert!(all.len() > 20, "the sources weren't found");
    all
}

#[test]
fn each_folder_of_operations_uses_only_lower_ones() {
    let lowest_first = ["context", "inputs", "cluster", "plan", "health", "run", "fleet", "lib.rs"];
    let level = |path: &str| {
        let found = lowest_first.iter().position(|folder| path.starts_with(folder));
        found.unwrap_or_else(|| panic!("`{path:.30}` is in no known folder"))
    };
    for (file, text) in operations() {
        for path in text.split("crate::").skip(1) {
            assert!(level(path) <= level(&file), "{file} uses {path:.30}");
        }
    }
}

/// All clusters of a fleet would share a static. clippy forbids printing.
#[test]
fn operations_have_no_statics() {
    for (file, text) in operations() {
        let mut code = text.lines().filter(|line| !line.trim().starts_with("//"));
        let found = code.find(|line| {
            line.split(' ').any(|word| word == "static")
                && line.contains(": ")
                && !line.contains('"')
        });
        assert_eq!(found, None, "{file}: keep it in `Context`");
    }
}
