//! What a user can send with a bug report: the debug log, and the message after a panic.

use std::fs::{File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::Mutex;

use runbook_model::advice::command::{RESUME, RUNS};
use runbook_report::text::escape;
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;

use crate::version;

const ONLY_OWNER: u32 = 0o600;

/// Starts the log if `RUNBOOK_LOG` names a file. The command's work matters more than its log, so a
/// failure is only a warning.
pub fn start_log() {
    let Some(path) = std::env::var_os("RUNBOOK_LOG").filter(|path| !path.is_empty()) else {
        return;
    };
    // `RUST_LOG` takes these words.
    if ["1", "true", "info", "debug", "trace"].iter().any(|level| path == *level) {
        let path = path.to_string_lossy();
        eprintln!("warning: RUNBOOK_LOG names a file, not a level, so the log goes to `./{path}`");
    }

    let file = match open_private(Path::new(&path)) {
        Ok(file) => file,
        Err(error) => {
            let path = escape(&path.to_string_lossy());
            eprintln!("warning: cannot write the log `{path}` (RUNBOOK_LOG): {error}");
            return;
        }
    };

    let lines = tracing_subscriber::fmt::layer()
        .with_writer(Mutex::new(file))
        .with_target(false)
        .with_level(false);
    // The libraries' own events have the headers and bodies of requests.
    let own_events = Targets::new().with_target("runbook", Level::DEBUG);
    let subscriber = tracing_subscriber::registry().with(lines).with(own_events);
    // It only fails if there is a subscriber already.
    let _ = tracing::subscriber::set_global_default(subscriber);

    // The command line may have secrets after `-e`.
    tracing::debug!(version = version::SHOWN, pid = std::process::id(), "start");
}

fn open_private(path: &Path) -> io::Result<File> {
    let file = OpenOptions::new().append(true).create(true).mode(ONLY_OWNER).open(path)?;

    // The file may have been there before. A terminal or a pipe keeps its mode.
    if file.metadata()?.is_file() {
        file.set_permissions(Permissions::from_mode(ONLY_OWNER))?;
    }
    Ok(file)
}

/// Adds the version and the way to continue to Rust's own message.
pub fn explain_panics() {
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print_panic(panic);
        // The message may quote any data, so the log only gets the place.
        tracing::debug!(at = panic.location().map(ToString::to_string), "panic");
        eprintln!(
            "\nrunbook {} has crashed, which is a bug. Please report it with the lines above.\n\
             If a run was under way, {RUNS} shows its ID, and {} continues it.",
            version::SHOWN,
            RESUME.with("ID")
        );
    }));
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// A panic hook is for the whole process, so the test starts itself again to panic.
    #[test]
    fn a_panic_prints_the_version_and_how_to_resume() {
        const IS_CHILD: &str = "RUNBOOK_TEST_PANIC";
        if std::env::var_os(IS_CHILD).is_some() {
            explain_panics();
            panic!("on purpose");
        }

        let child = Command::new(std::env::current_exe().unwrap())
            .args(["a_panic_prints_the_version", "--nocapture"])
            .env(IS_CHILD, "1")
            .output()
            .unwrap();
        let text = String::from_utf8_lossy(&child.stderr);
        let crashed = format!("runbook {} has crashed", version::SHOWN);
        for part in ["on purpose", &crashed, "`runbook resume ID` continues it"] {
            assert!(text.contains(part), "{text}");
        }
    }
}
