//! A temporary directory, and the `runbook` command run in it without the caller's environment.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::environment::isolated;

pub struct CommandOutput {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl CommandOutput {
    /// Asserts the exit code, and that standard error contains these texts, ignoring line breaks.
    #[track_caller]
    pub fn assert_stderr(&self, code: i32, texts: &[&str]) {
        let flat =
            self.stderr.split_whitespace().filter(|w| *w != "│").collect::<Vec<_>>().join(" ");
        assert_eq!(self.code, code, "{}{}", self.stdout, self.stderr);
        for text in texts {
            assert!(flat.contains(text), "`{text}` is not in: {}", self.stderr);
        }
    }
}

/// `./test` links the tools that it found into the last directory, wherever they are installed.
pub const PATH: &str = concat!(
    "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:",
    env!("CARGO_TARGET_TMPDIR"),
    "/tools"
);

/// A command that runs on a terminal of its own.
pub struct Terminal {
    child: Child,
    controller: fs::File,
    /// Output that `wait_for` hasn't returned yet.
    unread: String,
}

impl Terminal {
    fn start(command: &mut Command) -> Self {
        use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
        let controller: OwnedFd = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        grantpt(&controller).unwrap();
        unlockpt(&controller).unwrap();
        let name = ptsname(&controller, Vec::new()).unwrap().into_string().unwrap();
        let terminal = || {
            let opened = fs::File::options().read(true).write(true).open(&name);
            Stdio::from(opened.unwrap())
        };
        let child =
            command.stdin(terminal()).stdout(terminal()).stderr(terminal()).spawn().unwrap();
        Self { child, controller: controller.into(), unread: String::new() }
    }

    /// Reads until this text appears, and returns the output up to it.
    #[track_caller]
    pub fn wait_for(&mut self, text: &str) -> String {
        let mut buffer = [0; 4096];
        loop {
            if let Some(at) = self.unread.find(text) {
                let rest = self.unread.split_off(at + text.len());
                return std::mem::replace(&mut self.unread, rest);
            }
            match self.controller.read(&mut buffer) {
                Ok(count) if count > 0 => {
                    self.unread += &String::from_utf8_lossy(&buffer[..count]);
                }
                _ => panic!("the command ended without `{text}`: {}", self.unread),
            }
        }
    }

    pub fn type_line(&mut self, line: &str) {
        writeln!(self.controller, "{line}").unwrap();
    }

    /// Sends SIGINT, as Ctrl-C does.
    pub fn interrupt(&self) {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
    }

    pub fn kill(mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Waits for the command to end, and returns its exit code and the remaining output.
    pub fn wait(mut self) -> (i32, String) {
        let mut buffer = [0; 4096];
        // A terminal whose other end is closed reads as an error.
        while let Ok(count) = self.controller.read(&mut buffer) {
            if count == 0 {
                break;
            }
            self.unread += &String::from_utf8_lossy(&buffer[..count]);
        }
        (self.child.wait().unwrap().code().unwrap(), self.unread)
    }
}

/// A sandbox with a runbook whose name is unique: if tests run as root, receipts are stored under
/// it, outside of the sandbox.
pub struct Fixture {
    pub sandbox: Sandbox,
    pub name: String,
}

impl Fixture {
    /// Writes the runbook to `own.etcdrb`, with its name in place of `NAME`, and the inventory to
    /// `web.inv`.
    pub fn new(kind: &str, runbook: &str, inventory: &str) -> Self {
        let sandbox = Sandbox::new();
        let name = sandbox.unique_name(kind);
        sandbox.write("own.etcdrb", runbook.replace("NAME", &name).as_bytes());
        sandbox.write("web.inv", inventory.as_bytes());
        Self { sandbox, name }
    }

    /// A runbook with these lines for the local hosts `h1` and `h2`, the target `web`. The parameter
    /// `dir` is the sandbox.
    pub fn with_lines(kind: &str, lines: &str) -> Self {
        let head = "about \"A test.\"\nedition 1\nparam dir: path = \".\"\ntarget web = group(web)";
        let hosts = "[web]\nh1\nh2\n[web:vars]\nansible_connection=local\n";
        let fixture = Self::new(kind, &format!("runbook NAME {{\n{head}\n{lines}\n}}\n"), hosts);
        fs::create_dir(fixture.sandbox.path().join("templates")).unwrap();
        fixture
    }

    /// Runs a command on its runbook and inventory.
    pub fn own(&self, command: &str, args: &[&str]) -> CommandOutput {
        self.sandbox.runbook(&[&[command, "own.etcdrb", "-i", "web.inv"], args].concat())
    }

    pub fn text_of(&self, name: &str) -> String {
        fs::read_to_string(self.sandbox.path().join(name)).unwrap()
    }

    pub fn has_file(&self, name: &str) -> bool {
        self.sandbox.path().join(name).exists()
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        remove_receipts(&self.name);
    }
}

/// Removes the receipts that root's runs leave. Those of other users are in the sandbox.
pub fn remove_receipts(name: &str) {
    let _ = fs::remove_dir_all(PathBuf::from("/var/lib/runbook").join(name));
}

/// A fake sudo: asks for a password, and runs what follows `--`.
const SUDO: &str = "\
#!/bin/sh
while [ \"$1\" != -- ]; do
  case $1 in -p) printf %s \"$2\" >&2; asked=1; shift ;; esac
  shift
done
shift
if [ -n \"$asked\" ]; then read -r said; [ \"$said\" = canary-5d1 ] || exit 1; fi
exec \"$@\"
";

/// Installs the fake sudo in a sandbox, and returns a PATH that finds it first.
pub fn install_fake_sudo(sandbox: &Sandbox) -> String {
    let bin = sandbox.path().join("bin");
    fs::create_dir_all(&bin).unwrap();
    sandbox.write("bin/sudo", SUDO.as_bytes());
    fs::set_permissions(bin.join("sudo"), fs::Permissions::from_mode(0o755)).unwrap();
    format!("{}:{PATH}", bin.display())
}

/// A temporary directory with an inventory of three local members, `local.inv`.
pub struct Sandbox(TempDir);

/// Its ports are below the range of `free_port`, so no other test listens there.
pub const INVENTORY: &str = "\
[etcd]
etcd1 etcd_client_port=9179 etcd_peer_port=9180 etcd_data_dir=one/data etcd_config=one/etcd.conf etcd_pki_dir=one/pki
etcd2 etcd_client_port=9279 etcd_peer_port=9280 etcd_data_dir=two/data etcd_config=two/etcd.conf etcd_pki_dir=two/pki
etcd3 etcd_client_port=9379 etcd_peer_port=9380 etcd_data_dir=three/data etcd_config=three/etcd.conf etcd_pki_dir=three/pki

[etcd:vars]
ansible_connection=local
etcd_address=127.0.0.1
etcd_service_manager=process
pki_dir=pki
";

impl Sandbox {
    pub fn new() -> Self {
        let sandbox = Self(tempfile::tempdir().unwrap());
        sandbox.write("local.inv", INVENTORY.as_bytes());
        sandbox
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// A name for a runbook or cluster that no other test uses.
    pub fn unique_name(&self, kind: &str) -> String {
        let dir = self.path().file_name().unwrap().to_str().unwrap();
        let letters: String = dir.chars().filter(char::is_ascii_alphanumeric).collect();
        format!("{kind}_{letters}")
    }

    pub fn write(&self, name: &str, bytes: &[u8]) {
        let path = self.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }

    /// Runs `runbook` here.
    pub fn runbook(&self, args: &[&str]) -> CommandOutput {
        self.runbook_in(".", args)
    }

    /// Runs `runbook` in a subdirectory.
    pub fn runbook_in(&self, dir: &str, args: &[&str]) -> CommandOutput {
        self.run(dir, &[], args)
    }

    /// Runs `runbook` here with additional environment variables.
    pub fn runbook_with(&self, environment: &[(&str, &str)], args: &[&str]) -> CommandOutput {
        self.run(".", environment, args)
    }

    pub fn command(&self, dir: &str, environment: &[(&str, &str)], args: &[&str]) -> Command {
        let mut command = isolated(env!("CARGO_BIN_EXE_runbook"));
        command
            .args(args)
            .current_dir(self.path().join(dir))
            .env("PATH", PATH)
            .env("HOME", self.path())
            .env("TMPDIR", self.path())
            .env("RUNBOOK_STATE_DIR", self.path().join("state"))
            .envs(environment.iter().copied());
        command
    }

    fn run(&self, dir: &str, environment: &[(&str, &str)], args: &[&str]) -> CommandOutput {
        let mut command = self.command(dir, environment, args);
        let output = command.stdin(Stdio::null()).output().unwrap();
        CommandOutput {
            code: output.status.code().unwrap(),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }

    /// Starts `runbook` here on a terminal.
    pub fn on_terminal(&self, environment: &[(&str, &str)], args: &[&str]) -> Terminal {
        Terminal::start(&mut self.command(".", environment, args))
    }

    /// The content of every file, by path. Paths of directories end with `/`.
    pub fn tree(&self) -> BTreeMap<String, Vec<u8>> {
        self.tree_where(|_| true)
    }

    /// A part of [`Self::tree`]. Each member's log has 128 MB, which most tests needn't read.
    pub fn tree_where(&self, is_wanted: impl Fn(&str) -> bool) -> BTreeMap<String, Vec<u8>> {
        let mut files = BTreeMap::new();
        let mut dirs = vec![self.path().to_owned()];
        while let Some(dir) = dirs.pop() {
            for entry in fs::read_dir(dir).unwrap() {
                let path = entry.unwrap().path();
                let mut name = path.display().to_string();
                if path.is_dir() {
                    name.push('/');
                    dirs.push(path.clone());
                }
                if is_wanted(&name) {
                    files.insert(name, fs::read(&path).unwrap_or_default());
                }
            }
        }
        files
    }

    /// Writes a snapshot that etcd 3.5.16 took, and returns its content.
    pub fn write_snapshot(&self, name: &str) -> Vec<u8> {
        let packed = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../tests/fixtures/snapshots/3.5.16/before.db.gz"
        );
        let unpacked = Command::new("gzip").args(["-dc", packed]).output().unwrap();
        assert!(unpacked.status.success());
        self.write(name, &unpacked.stdout);
        unpacked.stdout
    }
}
