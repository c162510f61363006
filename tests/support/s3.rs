//! A real S3 server on loopback. Tests include this file with `#[path]`, next to `ports.rs`.

#![allow(dead_code)]

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::ports::free_port;

pub const ACCESS_KEY: &str = "labkey";
pub const SECRET_KEY: &str = "canary-s3-secret";

/// versitygw: each bucket is a directory. Killed when it's dropped.
pub struct S3Server {
    dir: TempDir,
    pub port: u16,
    process: Option<Child>,
    /// Refuses changes the next time it runs.
    pub is_read_only: bool,
    /// Serves https from the next run on, with the files `server.crt` and `server.key` here.
    pub certificates: Option<PathBuf>,
    /// Object Lock needs versions.
    has_versions: bool,
    /// The size of its own disk in MiB.
    disk: Option<u32>,
}

impl S3Server {
    /// Starts a server with these buckets.
    pub fn start(buckets: &[&str]) -> Self {
        Self::start_on(None, buckets)
    }

    /// With the bucket `lab`, whose objects no one can remove for a day.
    pub fn with_object_lock() -> Self {
        let mut server = Self::start_on(None, &[]);
        server.kill();
        server.has_versions = true;
        server.run();
        let lock = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
        server.call("PUT", "lab", "", &["x-amz-bucket-object-lock-enabled: true"]).unwrap();
        server.call("PUT", "lab?object-lock=", lock, &[]).unwrap();
        server
    }

    /// Adds a user with [`SECRET_KEY`], who may only do these things in the bucket `lab`.
    pub fn add_user(&self, name: &str, actions: &[&str]) {
        let account = format!(
            "<Account><Access>{name}</Access><Secret>{SECRET_KEY}</Secret><Role>user</Role></Account>"
        );
        self.call("PATCH", "create-user", &account, &[]).unwrap();
        let policy = format!(
            r#"{{"Statement":[{{"Effect":"Allow","Principal":["{name}"],"Action":{actions:?},"Resource":["arn:aws:s3:::lab","arn:aws:s3:::lab/*"]}}]}}"#
        );
        self.call("PUT", "lab?policy=", &policy, &[]).unwrap();
    }

    /// Sends a request as the administrator. Returns the answer, with its headers.
    pub fn call(
        &self,
        method: &str,
        path: &str,
        body: &str,
        headers: &[&str],
    ) -> Result<String, String> {
        let script = r#"body=$1; shift
            curl --silent --include --fail-with-body --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 \
              -H "x-amz-content-sha256: $(printf %s "$body" | sha256sum | cut -c-64)" \
              -H "Content-MD5: $(printf %s "$body" | openssl md5 -binary | base64)" \
              -H 'Content-Type: application/xml' --data-binary "$body" "$@""#;
        let output = Command::new("sh")
            .args(["-c", script, "sh", body, "-X", method])
            .args(["--user", &format!("{ACCESS_KEY}:{SECRET_KEY}")])
            .args(headers.iter().flat_map(|header| ["-H", header]))
            .arg(format!("http://127.0.0.1:{}/{path}", self.port))
            .output()
            .unwrap();
        let answer = String::from_utf8_lossy(&output.stdout).into_owned();
        match output.status.success() {
            true => Ok(answer),
            false => Err(answer),
        }
    }

    /// The same, on a disk of this size in MiB. The buckets aren't visible from outside.
    pub fn with_small_disk(size: u32, buckets: &[&str]) -> Self {
        Self::start_on(Some(size), buckets)
    }

    fn start_on(disk: Option<u32>, buckets: &[&str]) -> Self {
        let dir = tempfile::Builder::new().prefix("runbook-s3-").tempdir_in("/var/tmp").unwrap();
        let mut server = Self {
            dir,
            port: free_port("127.0.0.1"),
            process: None,
            is_read_only: false,
            certificates: None,
            has_versions: false,
            disk,
        };
        for bucket in buckets {
            fs::create_dir_all(server.bucket(bucket)).unwrap();
        }
        for dir in ["data", "users", "versions"] {
            fs::create_dir_all(server.dir.path().join(dir)).unwrap();
        }
        server.run();
        server
    }

    /// Starts the process again after [`Self::kill`].
    pub fn run(&mut self) {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/lab/s3-server");
        let program = Command::new(script).output().unwrap();
        assert!(program.status.success(), "{program:?}");
        let log = fs::File::create(self.dir.path().join("log")).unwrap();
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL", "--"]);
        if let Some(size) = self.disk {
            let script = format!(
                "buckets=$(ls data) && mount -t tmpfs -o size={size}m none data && (cd data && mkdir $buckets) && exec \"$@\""
            );
            let unshare = ["unshare", "--map-root-user", "--mount", "sh", "-c"];
            command.args(unshare).args([&script, "sh"]);
        }
        let process = command
            .arg(String::from_utf8(program.stdout).unwrap().trim())
            .args(["--access", ACCESS_KEY, "--secret", SECRET_KEY])
            .args(["--port", &format!("127.0.0.1:{}", self.port)])
            .args(self.is_read_only.then_some("--readonly"))
            .args(self.certificates.iter().flat_map(|dir| {
                let file = |name| dir.join(name).into_os_string();
                ["--cert".into(), file("server.crt"), "--key".into(), file("server.key")]
            }))
            .arg("--iam-dir")
            .arg(self.dir.path().join("users"))
            .arg("posix")
            .args(self.has_versions.then_some("--versioning-dir"))
            .args(self.has_versions.then(|| self.dir.path().join("versions")))
            .arg(self.dir.path().join("data"))
            .current_dir(self.dir.path())
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn();
        self.process = Some(process.unwrap());
        let deadline = Instant::now() + Duration::from_secs(30);
        while TcpStream::connect(("127.0.0.1", self.port)).is_err() {
            let log = || fs::read_to_string(self.dir.path().join("log"));
            assert!(Instant::now() < deadline, "{:?}", log());
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    /// The bucket's directory.
    pub fn bucket(&self, name: &str) -> PathBuf {
        self.dir.path().join("data").join(name)
    }

    /// A file for `AWS_CONFIG_FILE` or `~/.aws/config`.
    pub fn write_config(&self, path: &Path) {
        let scheme = match self.certificates {
            Some(_) => "https",
            None => "http",
        };
        let text = format!(
            "[default]\nregion = us-east-1\nendpoint_url = {scheme}://127.0.0.1:{}\naws_access_key_id = {ACCESS_KEY}\naws_secret_access_key = {SECRET_KEY}\n",
            self.port
        );
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        self.kill();
    }
}
