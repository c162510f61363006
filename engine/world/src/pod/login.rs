//! Lets kubectl's login plugin talk to the operator.
//!
//! All other calls of kubectl run in the background, without a terminal. They rely on the token that
//! the plugin has cached.

use std::io::Read as _;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::kubectl::{DEFAULT_LIMIT_S, KubectlError, is_log_line};

/// Time for the operator to finish a login.
const ATTENDED_LIMIT: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_millis(50);
/// kubectl starts its own errors with these words.
const OWN_ERRORS: [&str; 4] = [
    "error: ",
    "Error from server",
    "The connection to the server",
    "Unable to connect to the server",
];
const PLUGIN_FAILED: &str = "getting credentials";

/// Whoever has started the command.
pub struct LoginOperator<'a> {
    /// Whether a plugin may read standard input.
    pub has_terminal: bool,
    /// Held during a login.
    pub turn: &'a Mutex<()>,
    /// Shows what a plugin prints, which may be a question without a line break.
    pub show: &'a dyn Fn(&str),
}

/// Makes a request in the foreground. Only the plugin's failure is an error: later calls report
/// whatever else is wrong.
pub(super) fn log_in(
    mut kubectl: Command,
    operator: &LoginOperator<'_>,
) -> Result<(), KubectlError> {
    let _turn = operator.turn.lock().unwrap_or_else(PoisonError::into_inner);
    let input = if operator.has_terminal { Stdio::inherit() } else { Stdio::null() };
    let mut child = kubectl
        .args(["get", "--raw=/version"])
        .stdin(input)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;
    let started = Instant::now();
    let output = read_errors(&mut child);
    let mut is_attended = operator.has_terminal;
    let mut has_exited = false;
    let mut errors = String::new();
    loop {
        match output.recv_timeout(POLL) {
            Ok(text) => {
                let (own, plugins) = split_output(&text);
                errors += &own;
                is_attended |= !plugins.is_empty();
                (operator.show)(&plugins);
            }
            // A browser that the plugin has opened may keep the pipe open.
            Err(RecvTimeoutError::Timeout) if !has_exited => {
                has_exited = child.try_wait()?.is_some()
            }
            Err(_) => break,
        }
        let limit =
            if is_attended { ATTENDED_LIMIT } else { Duration::from_secs(DEFAULT_LIMIT_S.into()) };
        if started.elapsed() > limit {
            child.kill()?;
            child.wait()?;
            let why = format!("kubectl's login didn't finish within {} s", limit.as_secs());
            return Err(KubectlError::failed(why));
        }
    }
    child.wait()?;
    if errors.contains(PLUGIN_FAILED) {
        return Err(KubectlError::parse(&errors));
    }
    Ok(())
}

fn read_errors(child: &mut Child) -> Receiver<String> {
    let (sender, receiver) = channel();
    if let Some(mut stderr) = child.stderr.take() {
        std::thread::spawn(move || {
            let mut chunk = vec![0; 64 << 10];
            while let Ok(length @ 1..) = stderr.read(&mut chunk) {
                let text = String::from_utf8_lossy(&chunk[..length]).into_owned();
                if sender.send(text).is_err() {
                    break;
                }
            }
        });
    }
    receiver
}

/// kubectl's own messages, and the plugin's. kubectl's error is the last thing that is printed.
fn split_output(text: &str) -> (String, String) {
    let lines: Vec<_> = text.split_inclusive('\n').filter(|line| !is_log_line(line)).collect();
    let is_own = |line: &&str| OWN_ERRORS.iter().any(|start| line.starts_with(start));
    let (plugins, own) = lines.split_at(lines.iter().rposition(is_own).unwrap_or(lines.len()));
    (own.concat(), plugins.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the operator sees of a `kubectl` that runs this script, and how the login ends.
    fn login(script: &str) -> (String, Result<(), KubectlError>) {
        let shown = Mutex::new(String::new());
        let operator = LoginOperator {
            has_terminal: false,
            turn: &Mutex::default(),
            show: &|text| shown.lock().unwrap().push_str(text),
        };
        let mut kubectl = Command::new("/bin/sh");
        kubectl.args(["-c", &format!("exec >&2; {script}")]);
        let result = log_in(kubectl, &operator);
        (shown.into_inner().unwrap(), result)
    }

    #[test]
    fn shows_only_what_the_plugin_prints() {
        let (shown, result) = login(
            "printf 'Code: '; sleep 0.1; echo 'The connection to the server was refused'; exit 1",
        );
        assert_eq!((shown.as_str(), result), ("Code: ", Ok(())));
        let (shown, result) = login(
            "echo expired; echo 'Unable to connect to the server: getting credentials: exit code 1'; exit 1",
        );
        assert_eq!(shown, "expired\n");
        assert!(result.unwrap_err().detail.ends_with("getting credentials: exit code 1"));
    }
}
