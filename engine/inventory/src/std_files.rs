//! The only module that touches the machine: reads files and runs scripts.

use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use runbook_text::limited;

use crate::files::{FileError, InventoryFiles, PathKind, ScriptOutput, is_program};

/// The files of this machine.
#[derive(Clone, Debug)]
pub struct StdFiles {
    /// A script that runs longer is killed and counts as failed.
    pub script_limit: Duration,
    /// Maximum size of a file, and of a script's output, in bytes.
    pub size_limit: u64,
}

impl Default for StdFiles {
    fn default() -> Self {
        Self { script_limit: Duration::from_secs(120), size_limit: limited::INVENTORY }
    }
}

impl InventoryFiles for StdFiles {
    fn kind(&self, path: &Path) -> Option<PathKind> {
        use std::io::ErrorKind::{InvalidFilename, InvalidInput, NotADirectory, NotFound};
        match std::fs::metadata(path).map_err(|error| error.kind()) {
            Ok(metadata) if metadata.is_dir() => Some(PathKind::Dir),
            Err(NotFound | NotADirectory | InvalidFilename | InvalidInput) => None,
            _ => Some(PathKind::File),
        }
    }

    fn read(&self, path: &Path) -> Result<Vec<u8>, FileError> {
        Ok(limited::read(path, self.size_limit)?)
    }

    fn list_dir(&self, path: &Path) -> Result<Vec<String>, FileError> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(path)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        Ok(names)
    }

    fn is_executable(&self, path: &Path) -> bool {
        std::fs::metadata(path).is_ok_and(|m| m.is_file() && m.permissions().mode() & 0o111 != 0)
    }

    fn run_script(&self, path: &Path, args: &[&str]) -> Result<ScriptOutput, FileError> {
        let mut command = Command::new(self.absolute(path));
        self.finish(piped(command.args(args)).spawn()?)
    }

    fn is_world_writable(&self, path: &Path) -> bool {
        std::fs::metadata(path).is_ok_and(|m| m.permissions().mode() & 0o002 != 0)
    }

    fn run_ansible_inventory(
        &self,
        arguments: &[String],
        environment: &[(&str, &str)],
        directory: &Path,
    ) -> Option<Result<ScriptOutput, FileError>> {
        let mut command = Command::new("ansible-inventory");
        command.args(arguments).envs(environment.iter().copied());
        match piped(command.current_dir(directory)).spawn() {
            Ok(child) => Some(self.finish(child)),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            Err(error) => Some(Err(error.into())),
        }
    }

    fn absolute(&self, path: &Path) -> PathBuf {
        std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf())
    }
}

impl StdFiles {
    /// The password for a login or for sudo, from a file or a program.
    ///
    /// # Errors
    /// There is no password, or it isn't text.
    pub fn read_login_password(&self, path: &Path) -> Result<String, FileError> {
        let text = limited::decode(&self.read_or_run(path, &[])?);
        let text = text.map_err(|error| FileError(error.to_string()))?;
        match text.trim_ascii() {
            "" => Err(empty_password()),
            password => Ok(password.to_owned()),
        }
    }

    /// A vault's password isn't decoded, because Ansible derives the key from these very bytes.
    pub(crate) fn read_vault_password(
        &self,
        path: &Path,
        arguments: &[&str],
    ) -> Result<Vec<u8>, FileError> {
        match self.read_or_run(path, arguments)?.trim_ascii() {
            [] => Err(empty_password()),
            password => Ok(password.to_vec()),
        }
    }

    /// The content of a file, or what it prints if it's a program. A program may ask for something
    /// on the terminal.
    fn read_or_run(&self, path: &Path, arguments: &[&str]) -> Result<Vec<u8>, FileError> {
        let bytes = self.read(path)?;
        if !self.is_executable(path) || !is_program(&bytes) {
            return Ok(bytes);
        }
        let mut command = Command::new(self.absolute(path));
        let output = self.finish(command.args(arguments).stdout(Stdio::piped()).spawn()?)?;
        if output.status != Some(0) {
            return Err(FileError("the program failed".to_owned()));
        }
        Ok(output.stdout)
    }

    /// Collects a program's output until it exits, up to the time limit.
    fn finish(&self, mut child: Child) -> Result<ScriptOutput, FileError> {
        let stdout = child.stdout.take();
        let stderr = child.stderr.take();
        let (sender, receiver) = std::sync::mpsc::channel();
        for (index, pipe) in [(0, stdout.map(boxed)), (1, stderr.map(boxed))] {
            let files = self.clone();
            let sender = sender.clone();
            // Detached: a grandchild that keeps the pipe open must not make us wait past the limit.
            std::thread::spawn(move || {
                let bytes = pipe.map_or(Ok(Vec::new()), |p| files.read_to_limit(p));
                let _ = sender.send((index, bytes));
            });
        }
        let deadline = Instant::now() + self.script_limit;
        let mut outputs = [Vec::new(), Vec::new()];
        for _ in 0..2 {
            match receiver.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok((index, Ok(bytes))) => outputs[index] = bytes,
                Ok((_, Err(error))) => {
                    kill(&mut child);
                    return Err(error);
                }
                Err(_) => {
                    kill(&mut child);
                    return Err(self.timed_out());
                }
            }
        }
        let status = self.wait(&mut child, deadline)?;
        let [stdout, stderr] = outputs;
        Ok(ScriptOutput { status, stdout, stderr })
    }

    fn read_to_limit(&self, from: impl Read) -> Result<Vec<u8>, FileError> {
        Ok(limited::read_from(from, self.size_limit)?)
    }

    /// Returns the exit status. The pipes are already closed, so the script should exit soon; if it
    /// doesn't, it is killed at the deadline.
    fn wait(&self, child: &mut Child, deadline: Instant) -> Result<Option<i32>, FileError> {
        loop {
            match child.try_wait()? {
                Some(status) => return Ok(status.code()),
                None if Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(1));
                }
                None => {
                    kill(child);
                    return Err(self.timed_out());
                }
            }
        }
    }

    fn timed_out(&self) -> FileError {
        FileError(format!("timed out after {} s", self.script_limit.as_secs_f32()))
    }
}

fn empty_password() -> FileError {
    FileError("the password is empty".to_owned())
}

fn piped(command: &mut Command) -> &mut Command {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped())
}

fn boxed(pipe: impl Read + Send + 'static) -> Box<dyn Read + Send> {
    Box::new(pipe)
}

fn kill(child: &mut Child) {
    let _ = child.kill();
    let _ = child.wait();
}
