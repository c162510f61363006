//! A saved plan is used only once: a marker file with its digest is created before anything is
//! sent.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::runs_dir::{RunsDir, make_dir};

const PLANS: &str = ".plans";

/// The run that used a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanUse {
    pub run: String,
    /// `user@host` of the operator.
    pub operator: String,
    /// Seconds since the epoch.
    pub at_s: i64,
}

/// Why a plan can't be marked as used.
#[derive(Debug, thiserror::Error)]
pub enum PlanUseError {
    /// It was already used.
    #[error("the plan was already used, by run `{}` of {}", .0.run, .0.operator)]
    AlreadyUsed(PlanUse),
    /// The marker can't be read or created: then nothing may be sent.
    #[error("cannot record in `{path}` that the plan was used: {source}")]
    Io {
        /// The marker.
        path: PathBuf,
        source: io::Error,
    },
}

impl RunsDir {
    /// The run that used the plan with this digest from this machine, if any.
    ///
    /// # Errors
    /// The marker can't be read.
    pub fn plan_use(&self, digest: &str) -> Result<Option<PlanUse>, PlanUseError> {
        let path = self.marker(digest);
        match fs::read(&path) {
            // An incomplete marker after a crash still counts.
            Ok(text) => Ok(Some(serde_json::from_slice(&text).unwrap_or_else(|_| PlanUse {
                run: "?".to_owned(),
                operator: "unknown".to_owned(),
                at_s: 0,
            }))),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(PlanUseError::Io { path, source }),
        }
    }

    /// Marks the plan with this digest as used; on disk when this returns. If two processes try at
    /// once, one succeeds.
    ///
    /// # Errors
    /// It was already used, or the marker can't be created.
    pub fn mark_plan_used(&self, digest: &str, by: &PlanUse) -> Result<(), PlanUseError> {
        let path = self.marker(digest);
        let io_error = |source| PlanUseError::Io { path: path.clone(), source };
        let dir = self.dir.join(PLANS);
        make_dir(&dir).map_err(io_error)?;
        let opened = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
        let mut file = match opened {
            Ok(file) => file,
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {
                let before = self.plan_use(digest)?.unwrap_or_default();
                return Err(PlanUseError::AlreadyUsed(before));
            }
            Err(source) => return Err(io_error(source)),
        };
        let text = serde_json::to_string(by).map_err(|e| io_error(e.into()))?;
        file.write_all(text.as_bytes())
            .and_then(|()| file.sync_all())
            .and_then(|()| File::open(&dir)?.sync_all())
            .map_err(io_error)
    }

    /// INVARIANT: a digest is hex, so it is a valid file name.
    fn marker(&self, digest: &str) -> PathBuf {
        let plain: String = digest.chars().filter(char::is_ascii_hexdigit).collect();
        self.dir.join(PLANS).join(plain)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_plan_can_be_used_only_once() {
        let dir = tempfile::tempdir().unwrap();
        let runs = RunsDir::new(dir.path().join("runs"));
        let digest = "ab".repeat(32);
        let by = PlanUse { run: "r1".to_owned(), operator: "ann@ops1".to_owned(), at_s: 7 };
        assert_eq!(runs.plan_use(&digest).unwrap(), None);
        runs.mark_plan_used(&digest, &by).unwrap();
        assert_eq!(runs.plan_use(&digest).unwrap(), Some(by.clone()));
        let again = runs.mark_plan_used(&digest, &by).unwrap_err();
        assert!(matches!(again, PlanUseError::AlreadyUsed(before) if before == by));
        assert_eq!(runs.plan_use(&"cd".repeat(32)).unwrap(), None);
        assert!(runs.list().unwrap().is_empty(), "a marker is not a run");
    }

    #[test]
    fn an_incomplete_marker_counts() {
        let dir = tempfile::tempdir().unwrap();
        let runs = RunsDir::new(dir.path());
        let digest = "ab".repeat(32);
        runs.mark_plan_used(&digest, &PlanUse::default()).unwrap();
        fs::write(runs.marker(&digest), "{\"run\":").unwrap();
        assert!(runs.plan_use(&digest).unwrap().is_some());
        assert!(runs.mark_plan_used(&digest, &PlanUse::default()).is_err());
    }
}
