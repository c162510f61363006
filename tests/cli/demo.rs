//! `./demo`, in a directory and on ports of its own.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;

use crate::environment::isolated;
use crate::ports::free_port;
use crate::support::{PATH, Sandbox};

const PORTS: [&str; 6] = ["12379", "12380", "22379", "22380", "32379", "32380"];

#[runbook_test::needs(server)]
#[test]
fn the_demo_restores_its_cluster_without_an_override() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let sandbox = Sandbox::new();
    let ports = PORTS.map(|_| free_port("127.0.0.1").to_string());
    for name in ["demo", "inventories/local.inv"] {
        let text = fs::read_to_string(repository.join(name)).unwrap();
        assert!(!text.contains("--override"));
        // A free port may have the number of another of the demo's ports.
        let mut text = text.replace("{1,2,3}23{79,80}", &PORTS.join(" "));
        for old in PORTS {
            text = text.replace(old, &format!("<{old}>"));
        }
        for (old, new) in PORTS.iter().zip(&ports) {
            text = text.replace(&format!("<{old}>"), new);
        }
        sandbox.write(name, text.as_bytes());
    }

    // The test brings both binaries, so nothing has to be installed.
    sandbox.write("tests/setup/machine.sh", b"use_fetched_protoc() { :; }\n");
    sandbox.write("tests/setup/install.sh", b"#!/bin/sh\n");
    let install = sandbox.path().join("tests/setup/install.sh");
    fs::set_permissions(install, fs::Permissions::from_mode(0o755)).unwrap();

    let output = isolated("bash")
        .arg(sandbox.path().join("demo"))
        .env("PATH", PATH)
        .env("HOME", sandbox.path())
        .env("RUNBOOK", env!("CARGO_BIN_EXE_runbook"))
        .env("ETCD", "etcd")
        .stdin(Stdio::null())
        .output()
        .unwrap();

    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}");
    assert_eq!(text.matches("keys: 1000").count(), 2, "{text}");
    assert!(text.contains("key0042: value 42"), "{text}");
}
