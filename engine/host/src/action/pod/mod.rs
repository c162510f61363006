//! What runs in a StatefulSet's maintenance pod. Stopping and starting its member takes no script.

use runbook_model::pod::{JoinMethod, PodJoin};

use super::call;
use crate::names::{BadValue, normalize_path};

pub(super) const POD: &str = include_str!("pod.sh");
/// These two are whole scripts, for `sh -c`.
pub const PREPARE_POD: &str = include_str!("prepare_pod.sh");
pub const POD_NOTES: &str = include_str!("pod_notes.sh");

pub(super) fn join(join: Option<&PodJoin>) -> Result<String, BadValue> {
    let Some(PodJoin { data_dir, flags, method }) = join else {
        return Ok(":".to_owned());
    };
    let until = if *method == JoinMethod::PromoteFirst { "promoted" } else { "joined" };
    let arguments = [normalize_path(data_dir)?, until.to_owned()].into_iter();
    call("join_from_pod", arguments.chain(flags.iter().cloned()))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// The polls at which etcd is restarted, if its log has the snapshot from poll `applied` on.
    fn restarts(applied: u32) -> String {
        let script = format!(
            r#"{POD}
            kill() {{ :; }}
            wait() {{ :; }}
            grep() {{ [ "$poll" -ge {applied} ] && [ -z "$restarted" ]; }}
            start_joining() {{ printf '%s ' "$poll"; restarted=1 polls=0 stalled=0; }}
            polls=0 stalled=0
            for poll in $(seq 40); do restart_if_stalled; done"#
        );
        let output = Command::new("/bin/sh").args(["-c", &script]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[test]
    fn restarts_a_join_only_if_it_stalls_after_a_quick_snapshot() {
        assert_eq!(restarts(2), "4 ");
        assert_eq!(restarts(20), "");
        assert_eq!(restarts(100), "");
    }
}
