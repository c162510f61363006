//! Whether a pod that doesn't serve may still be starting.
//!
//! Exit codes and readiness play no part. A removed member exits with 0, a pod without a probe is
//! always ready, and an image's script may run for minutes before or after etcd does.

use super::PodFacts;
use crate::facts::LogFacts;

/// Seconds that a container gets to open etcd's client port. etcd opens it before it loads any data.
pub const START_TIME_S: i64 = 120;
/// The kubelet forgets earlier failures once a container has run for this many seconds.
const STABLE_S: i64 = 600;
/// Seconds in which a kubelet reports that it has removed a pod, or has begun to start one.
const REPLACEMENT_S: i64 = 15;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodStart {
    /// The kubelet doesn't run its container: the pod lacks a node or an image, or is being deleted.
    NotAttempted,
    InProgress,
    /// It has had its time. Only the data on its PVC can show what would help.
    Failed,
}

impl PodFacts {
    /// For a pod whose member doesn't respond.
    pub fn start(&self, log: &LogFacts, now: i64) -> PodStart {
        let Some(since) = self.last_attempt_s() else {
            return PodStart::NotAttempted;
        };
        if self.is_in_crash_loop(now) || log.ends_with_crash || now - since >= START_TIME_S {
            PodStart::Failed
        } else {
            PodStart::InProgress
        }
    }

    /// Whether its StatefulSet is replacing it right now, as after a change of the template.
    pub fn is_being_replaced(&self, now: i64) -> bool {
        self.held_by.is_none()
            && matches!(self.state.as_str(), "Terminating" | "Pending")
            && self.due_s.is_some_and(|due_s| now < due_s + REPLACEMENT_S)
    }

    /// When the container started or, if it waits for a restart, when it ended.
    fn last_attempt_s(&self) -> Option<i64> {
        if self.state == "Terminating" {
            return None;
        }
        if self.started_s.is_some() {
            return self.started_s;
        }
        let exit = self.last_exit.as_ref()?;
        if self.state == "CrashLoopBackOff" || self.state == exit.reason { exit.at_s } else { None }
    }

    /// The answer is the same while the container runs and while it waits for its next start.
    pub(super) fn is_in_crash_loop(&self, now: i64) -> bool {
        let was_brief = self.last_exit.as_ref().is_some_and(|exit| exit.ran_s < STABLE_S);
        let is_stable = self.started_s.is_some_and(|since| now - since >= STABLE_S);
        self.exits() >= 2 && was_brief && !is_stable
    }

    /// How often its container has ended.
    pub fn exits(&self) -> u64 {
        self.restarts + u64::from(self.started_s.is_none() && self.last_exit.is_some())
    }

    /// Whether its container has been started. One that exits at once may never be seen running.
    pub fn has_run(&self) -> bool {
        self.started_s.is_some() || self.exits() > 0
    }
}

#[cfg(test)]
mod tests {
    use super::PodStart::{Failed, InProgress, NotAttempted};
    use super::*;
    use crate::pod::ContainerExit;

    #[test]
    fn a_container_that_was_never_seen_running_may_have_run() {
        let waiting = PodFacts::default();
        let crashing = PodFacts { restarts: 1, ..PodFacts::default() };
        let running = PodFacts { started_s: Some(0), ..PodFacts::default() };
        assert!(!waiting.has_run());
        assert!(crashing.has_run() && running.has_run());
    }

    #[test]
    fn a_replacement_takes_seconds() {
        let pod = |state: &str| PodFacts {
            state: state.to_owned(),
            due_s: Some(100),
            ..PodFacts::default()
        };
        for state in ["Terminating", "Pending"] {
            assert!(pod(state).is_being_replaced(101) && !pod(state).is_being_replaced(160));
        }
        assert!(!pod("Unschedulable").is_being_replaced(101));
        let held = PodFacts { held_by: Some("a run".to_owned()), ..pod("Terminating") };
        assert!(!held.is_being_replaced(101));
    }

    #[test]
    fn neither_exit_code_nor_readiness_decides() {
        // Situation, state, seconds in that state, restarts, seconds of the last run, result.
        let cases = [
            ("a first start", "Running", 30, 0, None, InProgress),
            ("a script without etcd", "Running", 130, 0, None, Failed),
            ("one failure", "Running", 5, 1, Some(2), InProgress),
            ("a crash after a day", "Error", 1, 7, Some(86_400), InProgress),
            ("between two starts", "CrashLoopBackOff", 1, 1, Some(2), Failed),
            ("a moment later", "Running", 1, 2, Some(2), Failed),
            ("no image", "ImagePullBackOff", 900, 3, Some(2), NotAttempted),
        ];
        for (situation, state, age_s, restarts, ran_s, expected) in cases {
            for (code, is_ready) in [(0, true), (1, false)] {
                let exit = |ran_s| ContainerExit {
                    code,
                    reason: "Error".to_owned(),
                    at_s: Some(0),
                    ran_s,
                };
                let pod = PodFacts {
                    state: state.to_owned(),
                    started_s: (state == "Running").then_some(0),
                    last_exit: ran_s.map(exit),
                    restarts,
                    is_ready,
                    ..PodFacts::default()
                };
                assert_eq!(pod.start(&LogFacts::default(), age_s), expected, "{situation}");
            }
        }
    }
}
