//! Runs real probes on temporary files, until they have read all that those files name.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::Command;

use runbook_host::{KnownSystem, KnownTools, NamedFiles, ProbeAnswers};
use runbook_model::facts::{HostFacts, ProbeRequest, ServiceQuery};
use runbook_model::host::ServiceManager;
use tempfile::TempDir;

use crate::answers::split_frames;
use crate::binary::write_binary;
use crate::inputs::{context, member};

struct Host {
    dir: TempDir,
    tools: KnownTools,
    named: NamedFiles,
}

impl Host {
    fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            tools: KnownTools::new(),
            named: NamedFiles::default(),
        }
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// `DIR` in the text stands for the host's directory.
    fn write(&self, name: &str, text: &str) {
        let dir = self.dir.path().to_str().unwrap();
        fs::write(self.path(name), text.replace("DIR", dir)).unwrap();
    }

    /// A script that leaves the file `ran` behind.
    fn write_script(&self, name: &str, lines: &str) {
        self.write(name, &format!("#!/bin/sh\n: >DIR/ran\n{lines}\n"));
        fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// One round. The file `shown` has what `systemctl show` prints.
    fn probe_once(&mut self, request: &ProbeRequest) -> HostFacts {
        let spec = member("etcd1", "/var/lib/etcd");
        let system = KnownSystem::default();
        let script =
            runbook_host::probe(&context(&spec), request, None, &self.tools, &system, &self.named);
        let script = script.unwrap().replace("\nunits ", "\nsystemd=1\nunits ");
        let systemctl = "systemctl() { [ \"$1\" != show ] || cat shown; }";
        fs::write(self.path("probe"), format!("WHO=$(id -u)\n{systemctl}\n{script}")).unwrap();
        let mut shell = Command::new("sh");
        let output = shell.arg("probe").current_dir(&self.dir).output().unwrap();

        let mut answers = ProbeAnswers::new(request, None);
        for frame in split_frames(&String::from_utf8_lossy(&output.stdout)) {
            answers.read(&frame, &self.tools);
        }
        assert!(answers.is_complete(), "{output:?}");
        assert!(!fs::exists(self.path("ran")).unwrap(), "a script was run");
        self.named = answers.named_files(&self.named);
        let (facts, tools, _) = answers.finish(0, 0);
        self.tools = tools;
        facts
    }

    fn probe(&mut self, request: &ProbeRequest) -> HostFacts {
        loop {
            let asked = self.named.clone();
            let facts = self.probe_once(request);
            if self.named == asked {
                return facts;
            }
        }
    }

    fn probe_tools(&mut self) -> HostFacts {
        self.probe(&ProbeRequest {
            tools: true,
            etcdutl_version: true,
            bin_dirs: vec![self.path("")],
            ..ProbeRequest::default()
        })
    }
}

#[test]
fn the_binary_behind_a_script_gives_the_version() {
    let mut host = Host::new();
    host.write_script("etcd", r#"exec DIR/etcd-outer "$@""#);
    host.write_script("etcd-outer", r#"exec DIR/etcd.real "$@""#);
    host.write_script("etcdutl", r#"exec "$0.real" "$@""#);
    write_binary(host.path("etcdutl.real"), "echo 3.5.9 --initial-cluster-token");

    // The scripts stay the same while the binary changes.
    for version in ["3.5.16", "3.6.1"] {
        write_binary(host.path("etcd.real"), &format!("echo etcd Version: {version}"));
        let facts = host.probe_tools();

        let etcd = facts.tool("etcd").unwrap();
        assert_eq!((&etcd.path, &*etcd.version), (&host.path("etcd"), version));
        assert_eq!(facts.binaries.binary_of(&etcd.path), Some(&*host.path("etcd.real")));
        assert_eq!(facts.restore_tool().unwrap().path, host.path("etcdutl"));
        assert_eq!(facts.binaries.etcdutl_version.as_deref(), Some("3.5.9"));
    }
}

#[test]
fn a_tool_behind_any_other_script_is_installed_but_unknown() {
    let mut host = Host::new();
    host.write_script("etcd", r#"docker run image /usr/local/bin/etcd "$@""#);
    host.write_script("etcdctl", r#"exec DIR/etcdctl "$@""#);
    write_binary(host.path("snap"), &format!(": >{}", host.path("ran")));
    symlink(host.path("snap"), host.path("etcdutl")).unwrap();

    let facts = host.probe_tools();

    for name in ["etcd", "etcdctl", "etcdutl"] {
        let tool = facts.tool(name).unwrap();
        assert_eq!((&*tool.version, tool.can_restore), ("", false), "{name}");
        assert_eq!(facts.binaries.binary_of(&tool.path), None, "{name}");
    }
}

#[test]
fn a_configuration_file_is_only_missing_once_it_was_looked_for() {
    let request = ProbeRequest {
        services: vec![ServiceQuery {
            unit: "etcd".to_owned(),
            manager: ServiceManager::Systemd,
            run_dir: None,
        }],
        ..ProbeRequest::default()
    };
    for variables in [
        "ETCD_CONFIG_FILE=DIR/etcd.yml",
        "ARGS='--config-file DIR/etcd.yml'",
        "ARGS=--config-file=etcd.yml",
    ] {
        let mut host = Host::new();
        host.write("etcd.env", variables);
        host.write(
            "shown",
            "ExecStart={ path=/bin/sh ; argv[]=/bin/etcd $ARGS ; ignore_errors=no }\n\
             EnvironmentFiles=DIR/etcd.env (ignore_errors=no)\nWorkingDirectory=DIR\nLoadState=loaded\n",
        );
        let problem = |facts: HostFacts| facts.services["etcd"].problem.clone().unwrap();

        assert!(problem(host.probe_once(&request)).ends_with("hasn't read it"));
        assert!(problem(host.probe(&request)).ends_with("there is none"));

        host.write("etcd.yml", "name: from-yaml\n");
        let facts = host.probe(&request);
        let next = facts.services["etcd"].next_start.as_ref().unwrap();
        assert_eq!(next.settings.get("name"), Some("from-yaml"), "{variables}");
        assert_eq!(next.files, [host.path("etcd.yml")]);
    }
}
