//! The setup scripts and the binary, on machines that aren't Debian with root.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::Stdio;

use crate::environment::isolated;
use crate::ports::free_port;
use crate::support::{CommandOutput, PATH, Sandbox};

/// A PATH with the basic programs and stand-ins for the compilers. It has no package manager.
struct Machine(Sandbox);

impl Machine {
    fn new(uid: u32) -> Self {
        let machine = Self(Sandbox::new());
        machine.add("id", &format!("echo {uid}"));
        machine.add("cc", "");
        machine.add("cargo", "[ \"$1\" = --version ] && echo cargo 1.999.0");
        for name in ["bash", "cp", "dirname", "env", "grep", "sed", "sort", "uname"] {
            let mut paths = std::env::split_paths(PATH).map(|dir| dir.join(name));
            let found = paths.find(|path| path.exists()).unwrap();
            symlink(found, machine.0.path().join("bin").join(name)).unwrap();
        }
        machine
    }

    fn add(&self, program: &str, script: &str) {
        let name = format!("bin/{program}");
        self.0.write(&name, format!("#!/bin/sh\n{script}\n").as_bytes());
        fs::set_permissions(self.0.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn run(&self, line: &str) -> CommandOutput {
        let output = isolated("/bin/sh")
            .args(["-c", line])
            .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
            .env("PATH", self.0.path().join("bin"))
            .env("HOME", self.0.path())
            .stdin(Stdio::null())
            .output()
            .unwrap();
        CommandOutput {
            code: output.status.code().unwrap(),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }
}

const SETUP: &str = "tests/setup/install.sh build";

#[test]
fn the_setup_asks_for_tools_and_not_for_packages() {
    let machine = Machine::new(1000);
    machine.run(SETUP).assert_stderr(1, &["missing: protoc"]);
    machine.add("dnf", "exit 1");
    machine.run(SETUP).assert_stderr(1, &["as root: dnf install protobuf-compiler protobuf-devel"]);
    machine.add("protoc", "");
    machine.run(SETUP).assert_stderr(0, &[]);
    machine.add("cargo", "echo cargo 1.75.0");
    machine.run(SETUP).assert_stderr(1, &["Rust 1.", "or later"]);
}

#[test]
fn the_setup_installs_with_dnf_or_brew_and_checks_the_result() {
    for (manager, uid, called) in [
        ("dnf", 0, "install -y protobuf-compiler protobuf-devel"),
        ("brew", 501, "install protobuf"),
    ] {
        let machine = Machine::new(uid);
        machine.add(manager, "");
        machine.run(SETUP).assert_stderr(1, &["still missing: protoc"]);
        machine.add(manager, "echo \"$*\"; cp ~/bin/cc ~/bin/protoc");
        machine.run(SETUP).assert_stderr(0, &[called]);
    }
}

#[test]
fn the_demo_and_the_tests_name_missing_tools_before_they_build() {
    let machine = Machine::new(1000);
    machine.run("./demo").assert_stderr(1, &["missing:", "python3", "setsid"]);
    machine.run("RUNBOOK=/nonexistent ./demo").assert_stderr(1, &["/nonexistent"]);
    let short = machine.run("./test");
    short.assert_stderr(1, &["left out: linters", "missing:", "python3"]);
    for tool in ["protoc", "go.", "prometheus", "nvim", "root"] {
        assert!(!short.stderr.contains(tool), "{}", short.stderr);
    }
    let tests = machine.run("./test gate");
    tests
        .assert_stderr(1, &["left out: lab-gate (needs root)", "missing:", "protoc", "shellcheck"]);
}

#[test]
fn ci_and_named_parts_leave_nothing_out() {
    let machine = Machine::new(0);
    machine.add("python3", "");
    for (unshare, need) in [("exit 1", "needs namespaces"), ("", "needs Debian")] {
        machine.add("unshare", unshare);
        for line in [".ci/run", "./test lab-1"] {
            machine.run(line).assert_stderr(1, &["can't run", need]);
        }
    }
}

#[test]
fn a_long_tmpdir_does_not_keep_ssh_from_connecting() {
    let sandbox = Sandbox::new();
    let long = sandbox.path().join("t".repeat(100));
    fs::create_dir(&long).unwrap();
    let port = free_port("127.0.0.1");
    let host = format!("one ansible_host=127.0.0.1 ansible_port={port} etcd_client_port={port}");
    sandbox.write("one.inv", format!("[etcd]\n{host}\n").as_bytes());
    let output =
        sandbox.runbook_with(&[("TMPDIR", long.to_str().unwrap())], &["status", "-i", "one.inv"]);
    output.assert_stderr(4, &[]);
    assert!(output.stdout.contains("refused"), "{}", output.stdout);
}

#[test]
fn the_name_of_a_job_leads_to_its_line_and_its_command() {
    let sandbox = Sandbox::new();
    let check = |line: &str| {
        let runbook = format!("runbook own {{\nabout \"A test.\"\nedition 1\n{line}\n}}\n");
        sandbox.write("own.etcdrb", runbook.as_bytes());
        sandbox.runbook(&["check", "own.etcdrb"])
    };
    #[rustfmt::skip]
    let cases = [
        ("deploy",                                      "run \"deploy.etcdrb\""),
        ("replace etcd2",                               "run \"replace.etcdrb\" with member = \"etcd2\""),
        ("restore night.db",                            "run \"restore.etcdrb\" with snapshot = \"night.db\""),
        ("backup to night.db",                          "run \"backup.etcdrb\" with to = \"night.db\""),
        ("scale down a b",                              "run \"scale-down.etcdrb\" with member = [\"a\", \"b\"]"),
        ("step \"A\" on group(etcd) { scale-up etcd4 }", "run \"scale-up.etcdrb\" with new = [\"etcd4\"]"),
    ];
    for (written, advised) in cases {
        check(written).assert_stderr(10, &[advised]);
        check(advised).assert_stderr(0, &[]);
    }

    let explained = sandbox.runbook(&["explain", "replace"]).stdout;
    assert!(explained.contains("runbook exec replace.etcdrb -i INV -e member="), "{explained}");
    let scale = sandbox.runbook(&["scale"]);
    scale.assert_stderr(64, &["exec scale-up.etcdrb", "exec scale-down.etcdrb"]);
}
