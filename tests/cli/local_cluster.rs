//! A cluster of real members, as processes on this machine.

use std::fmt::Write as _;
use std::fs;
use std::process::{Command, Output};
use std::time::{Duration, Instant};

use crate::pinned_etcd;
use crate::ports::free_port;
use crate::support::{CommandOutput, Sandbox, remove_receipts};

/// A cluster on unused ports. Its processes are killed when this is dropped.
pub struct LocalCluster {
    pub sandbox: Sandbox,
    /// Client and peer port of each member.
    pub ports: Vec<(u16, u16)>,
}

impl LocalCluster {
    /// Writes inventories `1.inv` to `{max}.inv`, each of that many hosts, and deploys the first
    /// `deployed` ones.
    pub fn new(max: usize, deployed: usize) -> Self {
        let cluster = Self::prepare(max, "");
        cluster.succeeds(&["exec", "deploy", "-i", &format!("{deployed}.inv"), "--yes"]);
        cluster
    }

    /// The same, with more variables for all members. Deploys nothing.
    pub fn prepare(max: usize, variables: &str) -> Self {
        let cluster = Self::without_inventories(max);
        for count in 1..=max {
            let hosts: Vec<_> = (1..=count).collect();
            cluster.write_inventory(&format!("{count}.inv"), &hosts, variables);
        }
        cluster
    }

    pub fn without_inventories(hosts: usize) -> Self {
        let sandbox = Sandbox::new();
        let ports = (0..hosts).map(|_| (free_port("127.0.0.1"), free_port("127.0.0.1"))).collect();
        Self { sandbox, ports }
    }

    pub fn write_inventory(&self, name: &str, hosts: &[usize], variables: &str) {
        let mut text = "[etcd]\n".to_owned();
        for n in hosts {
            let (client, peer) = self.ports[n - 1];
            let _ = write!(
                text,
                "etcd{n} etcd_client_port={client} etcd_peer_port={peer} etcd_data_dir=e{n}/data etcd_config=e{n}/etcd.conf etcd_pki_dir=e{n}/pki"
            );
            if variables.contains("etcd_install=archive") {
                let _ = write!(text, " etcd_bin_dir=e{n}/bin");
            }
            text.push('\n');
        }
        let _ = write!(text, "\n[etcd:vars]\netcd_cluster={}\n", self.name());
        text += &pinned_etcd::inventory_line(variables);
        text += variables;
        text += "ansible_connection=local\netcd_address=127.0.0.1\netcd_service_manager=process\npki_dir=pki\n";
        self.sandbox.write(name, text.as_bytes());
    }

    pub fn name(&self) -> String {
        self.name_with("scale")
    }

    /// A cluster name that ends with random letters of the sandbox's name. Root's locks are stored
    /// outside of the sandbox, and outlive a test that is killed, so no name may be used again.
    pub fn name_with(&self, prefix: &str) -> String {
        let dir = self.sandbox.path().to_str().unwrap();
        format!("{prefix}-{}", dir[dir.len() - 5..].to_lowercase())
    }

    #[track_caller]
    pub fn succeeds(&self, words: &[&str]) -> CommandOutput {
        let output = self.sandbox.runbook(words);
        // The end says why it failed. A plan before it can be long.
        let lines: Vec<_> = output.stdout.lines().collect();
        let end = lines[lines.len().saturating_sub(40)..].join("\n");
        assert_eq!(output.code, 0, "{words:?}: {}\n{end}", output.stderr);
        output
    }

    /// Runs etcdctl on the first member. For five seconds after a start, etcd refuses to change the
    /// membership, so this tries again.
    pub fn etcdctl(&self, words: &[&str]) -> String {
        let deadline = Instant::now() + Duration::from_secs(20);
        loop {
            let out = self.etcdctl_once(words);
            let text = String::from_utf8_lossy(&out.stderr);
            if text.contains("unhealthy cluster") && Instant::now() < deadline {
                std::thread::sleep(Duration::from_millis(250));
                continue;
            }
            assert!(out.status.success(), "{words:?}: {text}");
            return String::from_utf8(out.stdout).unwrap();
        }
    }

    /// Waits until the first member answers a linearizable read. Until then, it may still follow a
    /// leader that was killed, and etcd drops a write that is forwarded there.
    pub fn wait_for_leader(&self) {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            let out = self.etcdctl_once(&["get", "leader"]);
            if out.status.success() {
                return;
            }
            assert!(Instant::now() < deadline, "{out:?}");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Writes values that can't be compressed.
    pub fn put_random_megabytes(&self, count: usize) {
        for n in 0..count {
            let output = self.put_random_megabyte(&format!("random{n}"));
            assert!(output.status.success(), "{output:?}");
        }
    }

    pub fn put_random_megabyte(&self, key: &str) -> Output {
        let mut value = vec![0; 1_000_000];
        let mut random = std::fs::File::open("/dev/urandom").unwrap();
        std::io::Read::read_exact(&mut random, &mut value).unwrap();
        self.sandbox.write("value", &value);
        let value = std::fs::File::open(self.sandbox.path().join("value")).unwrap();
        let mut put = self.etcdctl_command(&["put", key]);
        put.stdin(value).output().unwrap()
    }

    fn etcdctl_once(&self, words: &[&str]) -> Output {
        self.etcdctl_command(words).output().unwrap()
    }

    fn etcdctl_command(&self, words: &[&str]) -> Command {
        let pki = self.sandbox.path().join("pki");
        let mut command = pinned_etcd::etcdctl();
        command
            .env("ETCDCTL_API", "3")
            .arg(format!("--endpoints=https://127.0.0.1:{}", self.ports[0].0))
            .arg(format!("--cacert={}", pki.join("ca.crt").display()))
            .arg(format!("--cert={}", pki.join("client.crt").display()))
            .arg(format!("--key={}", pki.join("client.key").display()))
            .args(words);
        command
    }

    /// Makes another member the leader.
    pub fn move_leader(&self) {
        let urls = self.ports.iter().map(|(port, _)| format!("https://127.0.0.1:{port}"));
        let all = format!("--endpoints={}", urls.collect::<Vec<_>>().join(","));
        let statuses = self.etcdctl(&[&all, "endpoint", "status", "-w", "json"]);
        let statuses: Vec<serde_json::Value> = serde_json::from_str(&statuses).unwrap();
        let leader = &statuses[0]["Status"]["leader"];
        let mut ids = statuses.iter().map(|one| &one["Status"]["header"]["member_id"]);
        let follower = ids.find(|id| *id != leader).unwrap().as_u64().unwrap();
        self.etcdctl(&[&all, "move-leader", &format!("{follower:x}")]);
    }

    /// The names of all started voters.
    pub fn voters(&self) -> Vec<String> {
        let listed = self.etcdctl(&["member", "list"]);
        let mut names: Vec<_> = listed
            .lines()
            .filter(|line| line.contains(", started, ") && line.ends_with("false"))
            .filter_map(|line| line.split(", ").nth(2).map(str::to_owned))
            .collect();
        names.sort();
        names
    }

    /// Asserts that a command is refused with these messages, and that neither the membership nor
    /// the files of members have changed.
    #[track_caller]
    pub fn assert_refuses(&self, code: i32, words: &[&str], messages: &[&str]) {
        let state = || {
            let is_own = |path: &str| path.ends_with(".conf") || path.ends_with("data/");
            (self.sandbox.tree_where(is_own), self.etcdctl(&["member", "list"]))
        };
        let before = state();
        let output = self.sandbox.runbook(words);
        let all = format!("{}{}", output.stdout, output.stderr);
        let flat = all.split_whitespace().filter(|w| *w != "│");
        let flat = flat.collect::<Vec<_>>().join(" ");
        assert_eq!(output.code, code, "{all}");
        for text in messages {
            assert!(flat.contains(text), "`{text}` is not in: {all}");
        }
        assert_eq!(state(), before, "{words:?} changed something");
    }

    /// Kills a member's process.
    pub fn kill(&self, n: usize) {
        let pid = self.pid(n).unwrap();
        let ended = Command::new("kill").args(["-KILL", &pid]).status();
        assert!(ended.unwrap().success());
        // A process keeps its ports until its last thread has ended.
        let threads = || fs::read_dir(format!("/proc/{pid}/task")).map_or(0, Iterator::count);
        while self.pid(n).is_some() || threads() > 1 {
            std::thread::yield_now();
        }
    }

    pub fn pid(&self, n: usize) -> Option<String> {
        let text = fs::read_to_string(self.sandbox.path().join(format!("e{n}/etcd.pid"))).ok()?;
        let pid = text.split_whitespace().next()?.to_owned();
        // By now, another process may have this ID.
        let environment = fs::read(format!("/proc/{pid}/environ")).ok()?;
        let dir = self.sandbox.path().display().to_string();
        String::from_utf8_lossy(&environment).contains(&dir).then_some(pid)
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        for pid in (1..=self.ports.len()).filter_map(|n| self.pid(n)) {
            let _ = Command::new("kill").args(["-KILL", &pid]).status();
        }
        remove_receipts(&self.name());
    }
}
