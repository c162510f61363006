//! Real etcd members as processes on loopback. Tests include this file with `#[path]`.
//!
//! Each cluster has its own loopback address and temporary directory. Its processes are killed when
//! it's dropped, or when the thread that started them ends.

#![allow(dead_code)]
#![allow(clippy::unwrap_used, clippy::expect_used)]

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use runbook_model::action::CertificateRequest;
use runbook_model::host::{HostName, Install, MemberSpec, Scheme, ServiceManager};
use runbook_pki::PkiSpec;

#[path = "ports.rs"]
mod ports;
pub use ports::free_port;

/// Long enough for a busy machine, short enough for a test that hangs.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// The versions to test with, unless RUNBOOK_TEST_ETCD lists others, such as `3.5.1 sid`.
pub fn versions() -> Vec<String> {
    let named = std::env::var("RUNBOOK_TEST_ETCD").unwrap_or_else(|_| "3.5.36 3.7.4".to_owned());
    named.split_whitespace().map(str::to_owned).collect()
}

/// The directory with `etcd` and `etcdctl` of a version that `tests/lab/etcd-versions` knows.
pub fn bin_dir(version: &str) -> PathBuf {
    if version == "3.4.23" && version_of(Path::new("/usr/bin")).as_deref() == Some(version) {
        return PathBuf::from("/usr/bin");
    }
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/lab/etcd-versions");
    let out = Command::new(script)
        .args(["path", version])
        .output()
        .expect("tests/lab/etcd-versions runs");
    assert!(
        out.status.success(),
        "cannot fetch etcd {version}: {}",
        String::from_utf8_lossy(&out.stderr)
    );
    PathBuf::from(String::from_utf8(out.stdout).unwrap().trim()).join("bin")
}

fn version_of(dir: &Path) -> Option<String> {
    let out = Command::new(dir.join("etcd")).arg("--version").output().ok()?;
    let text = String::from_utf8(out.stdout).ok()?;
    let first = text.lines().next()?;
    Some(first.strip_prefix("etcd Version: ")?.to_owned())
}

/// Seconds since the epoch.
pub fn now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    i64::try_from(since.as_secs()).unwrap()
}

pub struct ClusterOptions<'a> {
    /// A version that `tests/lab/etcd-versions` knows.
    pub version: &'a str,
    pub members: usize,
    pub scheme: Scheme,
    /// Additional flags for every member.
    pub flags: &'a [&'a str],
}

impl Default for ClusterOptions<'_> {
    fn default() -> Self {
        Self { version: "3.5.36", members: 1, scheme: Scheme::Https, flags: &[] }
    }
}

pub struct TestMember {
    pub spec: MemberSpec,
    pub metrics_port: u16,
    /// None if it isn't running.
    pub process: Option<Child>,
    /// Number of times that it was started.
    starts: usize,
}

pub struct TestCluster {
    pub members: Vec<TestMember>,
    pub dir: tempfile::TempDir,
    pub bin: PathBuf,
    flags: Vec<String>,
}

impl TestCluster {
    /// Starts a cluster and waits until every member is healthy.
    pub fn start(options: &ClusterOptions<'_>) -> Self {
        let mut cluster = Self::prepare(options);
        if options.scheme == Scheme::Https {
            cluster.issue_certificates(now());
        }
        for i in 0..cluster.members.len() {
            cluster.start_member(i, "new");
        }
        cluster.wait_healthy();
        cluster
    }

    /// Chooses addresses, ports and directories. Starts nothing, and creates no certificates.
    pub fn prepare(options: &ClusterOptions<'_>) -> Self {
        let dir = tempfile::Builder::new().prefix("runbook-etcd-").tempdir().unwrap();
        let address = unique_address();
        let members = (1..=options.members)
            .map(|n| member(&format!("e{n}"), &address, options.scheme, dir.path()))
            .collect();
        Self {
            members,
            bin: bin_dir(options.version),
            flags: options.flags.iter().map(|f| (*f).to_owned()).collect(),
            dir,
        }
    }

    /// The directory of the cluster's certificates, as on a control host.
    pub fn pki(&self) -> PathBuf {
        self.dir.path().join("pki")
    }

    /// Creates certificates as of `now`, in seconds since the epoch.
    pub fn issue_certificates(&self, now: i64) {
        let requests: Vec<_> = self
            .members
            .iter()
            .map(|m| CertificateRequest {
                name: m.spec.name.clone(),
                dns: vec![m.spec.name.clone()],
                ips: vec![m.spec.address.clone()],
                server: true,
                peer: true,
                ..CertificateRequest::default()
            })
            .collect();
        let dir = self.pki();
        let wanted = PkiSpec {
            dir: &dir,
            cluster: "test",
            members: &requests,
            days: 30,
            renew_s: None,
            backup_dir: None,
            borrowed_key: None,
        };
        runbook_pki::ensure(&wanted, now).unwrap();
    }

    pub fn specs(&self) -> Vec<MemberSpec> {
        self.members.iter().map(|m| m.spec.clone()).collect()
    }

    /// Prepares another member, without adding it to the cluster or starting it. Returns its index.
    pub fn prepare_member(&mut self) -> usize {
        let first = self.members[0].spec.clone();
        let name = format!("e{}", self.members.len() + 1);
        let new = member(&name, &first.address, first.scheme, self.dir.path());
        self.members.push(new);
        if first.scheme == Scheme::Https {
            self.issue_certificates(now());
        }
        self.members.len() - 1
    }

    /// Starts a member's process. `state` is `new` or `existing`.
    pub fn start_member(&mut self, i: usize, state: &str) {
        let initial: Vec<_> =
            self.members.iter().map(|m| format!("{}={}", m.spec.name, m.spec.peer_url())).collect();
        self.start_member_with(i, state, &initial.join(","), "test");
    }

    /// The same, with this initial cluster and token.
    pub fn start_member_with(&mut self, i: usize, state: &str, initial: &str, token: &str) {
        let log = fs::File::options()
            .append(true)
            .create(true)
            .open(self.dir.path().join(format!("{}.log", self.members[i].spec.name)))
            .unwrap();
        let member = &self.members[i];
        let spec = &member.spec;
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL", "--"])
            .arg(self.bin.join("etcd"))
            .args(["--name", &spec.name, "--data-dir", &spec.data_dir])
            .args(["--listen-client-urls", &spec.client_url()])
            .args(["--advertise-client-urls", &spec.client_url()])
            .args(["--listen-peer-urls", &spec.peer_url()])
            .args(["--initial-advertise-peer-urls", &spec.peer_url()])
            .args(["--initial-cluster", initial])
            .args(["--initial-cluster-token", token])
            .args(["--initial-cluster-state", state])
            .arg("--listen-metrics-urls")
            .arg(format!("http://{}:{}", spec.address, member.metrics_port))
            // Elections take longer on a busy machine.
            .args(["--heartbeat-interval", "100", "--election-timeout", "1000"])
            .args(&self.flags);
        if spec.scheme == Scheme::Https {
            let file = |name: &str| self.pki().join(name);
            let own = |name: &str| self.pki().join(&spec.name).join(name);
            command
                .args(["--client-cert-auth", "--peer-client-cert-auth"])
                .arg("--trusted-ca-file")
                .arg(file("ca.crt"))
                .arg("--cert-file")
                .arg(own("server.crt"))
                .arg("--key-file")
                .arg(own("server.key"))
                .arg("--peer-trusted-ca-file")
                .arg(file("ca.crt"))
                .arg("--peer-cert-file")
                .arg(own("peer.crt"))
                .arg("--peer-key-file")
                .arg(own("peer.key"));
        }
        let child = command
            .env_clear()
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .expect("setpriv starts etcd");
        self.members[i].process = Some(child);
        self.members[i].starts += 1;
    }

    /// Waits until every running member is healthy.
    pub fn wait_healthy(&self) {
        for i in 0..self.members.len() {
            if self.members[i].process.is_some() {
                self.wait_for(i, "/health", |body| body.contains(r#""health":"true""#));
                self.wait_serving(i);
            }
        }
    }

    /// Waits for the client port. The metrics port, which reports the health, is served earlier.
    fn wait_serving(&self, i: usize) {
        let member = &self.members[i];
        let log = self.dir.path().join(format!("{}.log", member.spec.name));
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let text = fs::read_to_string(&log).unwrap_or_default();
            // The messages of 3.5 and 3.4.
            let is_serving =
                |l: &&str| l.contains("serving client traffic") || l.contains("client requests on");
            if text.lines().filter(is_serving).count() >= member.starts {
                return;
            }
            assert!(
                Instant::now() < deadline && !self.has_exited(i),
                "{} serves no clients\n{}",
                member.spec.name,
                self.log(i)
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits until a member's response to a path on its metrics port matches.
    pub fn wait_for(&self, i: usize, path: &str, matches: impl Fn(&str) -> bool) {
        let member = &self.members[i];
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let answer = get(&member.spec.address, member.metrics_port, path);
            if answer.as_deref().is_some_and(&matches) {
                return;
            }
            assert!(
                Instant::now() < deadline && !self.has_exited(i),
                "{} never gave the expected answer: {answer:?}\n{}",
                member.spec.name,
                self.log(i)
            );
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Whether a member's process has exited.
    pub fn has_exited(&self, i: usize) -> bool {
        let Some(child) = &self.members[i].process else {
            return true;
        };
        let stat = fs::read_to_string(format!("/proc/{}/stat", child.id())).unwrap_or_default();
        stat.rsplit_once(") ").is_none_or(|(_, rest)| rest.starts_with('Z'))
    }

    /// The last lines of a member's log, without those about health checks.
    pub fn log(&self, i: usize) -> String {
        let name = &self.members[i].spec.name;
        let all =
            fs::read_to_string(self.dir.path().join(format!("{name}.log"))).unwrap_or_default();
        let lines: Vec<_> = all.lines().filter(|l| !l.contains("/health")).collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }

    /// Kills a member's process.
    pub fn kill(&mut self, i: usize) {
        if let Some(mut child) = self.members[i].process.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Stops a member as systemd does, and waits until it has exited.
    pub fn shut_down(&mut self, i: usize) {
        self.signal(i, "TERM");
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while !self.has_exited(i) {
            assert!(Instant::now() < deadline, "still runs: {}", self.log(i));
            std::thread::sleep(Duration::from_millis(20));
        }
        self.kill(i);
    }

    /// Sends a signal, such as `STOP` or `CONT`.
    pub fn signal(&self, i: usize, signal: &str) {
        let pid = self.members[i].process.as_ref().expect("runs").id();
        let sent =
            Command::new("kill").args([&format!("-{signal}"), &pid.to_string()]).status().unwrap();
        assert!(sent.success());
        let deadline = Instant::now() + WAIT_TIMEOUT;
        // The threads of a process don't all stop at the same time.
        while signal == "STOP" && !all_stopped(pid) {
            assert!(Instant::now() < deadline, "{pid} does not stop");
            std::thread::yield_now();
        }
    }

    /// Runs etcdctl on one member, and returns its standard output.
    pub fn etcdctl(&self, i: usize, arguments: &[&str]) -> String {
        let spec = &self.members[i].spec;
        let mut command = Command::new(self.bin.join("etcdctl"));
        command.env("ETCDCTL_API", "3").args(["--endpoints", &spec.client_url()]);
        if spec.scheme == Scheme::Https {
            let pki = self.pki();
            command
                .arg("--cacert")
                .arg(pki.join("ca.crt"))
                .arg("--cert")
                .arg(pki.join("client.crt"))
                .arg("--key")
                .arg(pki.join("client.key"));
        }
        let out = command.args(arguments).output().unwrap();
        assert!(
            out.status.success(),
            "etcdctl {arguments:?}: {}",
            String::from_utf8_lossy(&out.stderr)
        );
        String::from_utf8(out.stdout).unwrap()
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        for i in 0..self.members.len() {
            self.kill(i);
        }
    }
}

/// An address in 127.0.0.0/8 that no other test uses.
pub fn unique_address() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(1);
    let n = NEXT.fetch_add(1, Ordering::Relaxed);
    let pid = std::process::id();
    format!("127.{}.{}.{}", 1 + (pid >> 8) % 250, pid % 256, 1 + n % 250)
}

fn member(name: &str, address: &str, scheme: Scheme, dir: &Path) -> TestMember {
    let at = |part: &str| dir.join(part).display().to_string();
    TestMember {
        spec: MemberSpec {
            host: HostName::new(name),
            name: name.to_owned(),
            cluster: "test".to_owned(),
            address: address.to_owned(),
            scheme,
            peer_scheme: None,
            client_port: free_port(address),
            peer_port: free_port(address),
            data_dir: at(&format!("{name}.etcd")),
            pki_dir: at(&format!("pki/{name}")),
            config: at(&format!("{name}.conf")),
            unit: format!("etcd-{name}"),
            manager: ServiceManager::Process,
            bin_dir: None,
            user: "root".to_owned(),
            install: Install::Present,
            quota_bytes: None,
            extra: Vec::new(),
            control_pki_dir: at("pki"),
            ..MemberSpec::default()
        },
        metrics_port: free_port(address),
        process: None,
        starts: 0,
    }
}

/// Whether every thread of a process is stopped.
fn all_stopped(pid: u32) -> bool {
    fs::read_dir(format!("/proc/{pid}/task"))
        .unwrap()
        .filter_map(|task| fs::read_to_string(task.ok()?.path().join("stat")).ok())
        .all(|stat| {
            let state = stat.rsplit_once(") ").map_or("", |(_, rest)| rest);
            state.starts_with('T')
        })
}

/// The body of an HTTP response.
fn get(address: &str, port: u16, path: &str) -> Option<String> {
    let mut stream = TcpStream::connect((address, port)).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
    write!(stream, "GET {path} HTTP/1.0\r\n\r\n").ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    text.split_once("\r\n\r\n").map(|(_, body)| body.to_owned())
}
