//! A pod's `preStop` hooks, and what the scripts of Bitnami's images remember on the claim.
//!
//! Bitnami's hook removes the member. While a run stops the pod, a directory therefore takes the
//! place of `member_removal.log`, which keeps the hook from running `etcdctl`. Before the pod
//! starts, that directory goes, and `member_id` and `member_removal.log` are made to match the
//! data. Otherwise, the image's scripts would delete the data. `pod_notes.sh` in `runbook_host`
//! does both.

use std::path::Path;
use std::time::Duration;

use runbook_host::POD_NOTES;
use runbook_model::facts::HostError;
use runbook_model::host::MemberSpec;
use runbook_model::pod::KubectlFault;
use serde_json::Value;

use super::container::Container;
use super::{Pod, items, text};

const IMAGES_HOOK: &str = "/opt/bitnami/scripts/etcd/prestop.sh";
/// Older charts have the same hook in a ConfigMap.
const CHARTS_HOOK: &str = "/scripts/prestop-hook.sh";

/// From the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StopHook {
    Harmless,
    /// It would remove the member, but a run can block that.
    Blockable,
    Unknown,
}

impl Container<'_> {
    /// The worst hook of the whole pod.
    pub(super) async fn stop_hook(&self, data_dir: &str) -> StopHook {
        let template = self.template();
        let has_note_on_claim = Path::new(data_dir)
            .parent()
            .is_some_and(|dir| template.claim(&dir.to_string_lossy()).is_some());
        let mut worst = StopHook::Harmless;
        let spec = &template.pod["spec"];
        // Sidecars are listed among the init containers.
        for container in items(&spec["containers"]).chain(items(&spec["initContainers"])) {
            let hook = &container["lifecycle"]["preStop"];
            let is_own = container == template.container;
            let script = match command(hook)[..] {
                [path] if is_own => self.file(path).await.ok(),
                _ => None,
            };
            worst = worst.max(match classify(hook, script.as_deref()) {
                // A member without a PVC is only stopped to be removed.
                StopHook::Blockable if is_own && template.ephemeral_mount(data_dir).is_some() => {
                    StopHook::Harmless
                }
                StopHook::Blockable if !(is_own && has_note_on_claim) => StopHook::Unknown,
                found => found,
            });
        }
        worst
    }
}

/// Without the shell that runs it.
fn command(hook: &Value) -> Vec<&str> {
    let words = items(&hook["exec"]["command"]).map(text);
    words
        .skip_while(|word| matches!(word.rsplit('/').next(), Some("sh" | "bash" | "-c" | "-ec")))
        .collect()
}

/// `script` is the text of the hook's file, if a volume has it.
fn classify(hook: &Value, script: Option<&str>) -> StopHook {
    let only_waits = |code: &str| {
        code.lines().map(str::trim).all(|line| {
            line.is_empty()
                || line.starts_with('#')
                || line
                    .trim_start_matches("/bin/")
                    .strip_prefix("sleep ")
                    .is_some_and(|seconds| seconds.parse::<f64>().is_ok())
        })
    };
    match (command(hook).join(" ").as_str(), script) {
        _ if hook.is_null() || !hook["sleep"].is_null() => StopHook::Harmless,
        (IMAGES_HOOK, None) => StopHook::Blockable,
        (CHARTS_HOOK, Some(code))
            if code.contains(r#"> "$(dirname "$ETCD_DATA_DIR")/member_removal.log""#) =>
        {
            StopHook::Blockable
        }
        (line, _) if !line.is_empty() && only_waits(script.unwrap_or(line)) => StopHook::Harmless,
        _ => StopHook::Unknown,
    }
}

impl Pod {
    /// Keeps a known hook from removing the member, until [`Self::renew_notes`]. Returns whether there
    /// is such a hook.
    pub async fn block_hook(&self, spec: &MemberSpec) -> Result<bool, HostError> {
        let blocked = async {
            let pod = match self.read(Duration::ZERO).await {
                Err(error) if error.fault == KubectlFault::NotFound => return Ok(false),
                found => found?,
            };
            let hook = Container::of(self, &pod)?.stop_hook(&spec.data_dir).await;
            if hook == StopHook::Blockable {
                self.execute(&["/bin/sh", "-c", POD_NOTES, "notes", "block", &spec.data_dir])
                    .await?;
            }
            Ok(hook == StopHook::Blockable)
        };
        Box::pin(blocked).await.map_err(|error| self.error(error))
    }

    /// `member_id` is that of the data on the claim.
    pub async fn renew_notes(
        &self,
        spec: &MemberSpec,
        member_id: Option<u64>,
    ) -> Result<(), HostError> {
        let id = member_id.map(|id| format!("{id:x}")).unwrap_or_default();
        let words = ["/bin/sh", "-c", POD_NOTES, "notes", "renew", &spec.data_dir, &id];
        Box::pin(self.execute(&words)).await.map(drop).map_err(|error| self.error(error))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::process::Command;

    use serde_json::json;

    use super::*;

    #[test]
    fn only_known_hooks_need_no_consent() {
        let kind = |words: &[&str], script| classify(&json!({"exec": {"command": words}}), script);
        assert_eq!(kind(&["/bin/sh", "-c", "sleep 5"], None), StopHook::Harmless);
        assert_eq!(kind(&["sh", "/stop"], Some("#!/bin/sh\n")), StopHook::Harmless);
        assert_eq!(kind(&[IMAGES_HOOK], None), StopHook::Blockable);
        assert_eq!(kind(&[IMAGES_HOOK], Some("leave")), StopHook::Unknown);
        assert_eq!(kind(&["sh", "-c", "sleep 5; leave"], None), StopHook::Unknown);
        assert_eq!(classify(&json!({"httpGet": {}}), None), StopHook::Unknown);
    }

    #[test]
    fn notes_follow_the_data() {
        let claim = tempfile::tempdir().unwrap();
        let data = claim.path().join("data");
        let note = claim.path().join("member_removal.log");
        let run = |verb, id| {
            let status = Command::new("sh")
                .args(["-c", POD_NOTES, "notes", verb])
                .arg(&data)
                .arg(id)
                .status();
            assert!(status.unwrap().success());
        };
        fs::create_dir(&data).unwrap();
        fs::write(data.join("member_id"), "a1").unwrap();
        fs::write(&note, "Member  a1 removed from cluster c\n").unwrap();
        // A second attempt blocks again, and a container that restarts tries to remove the note.
        run("block", "");
        run("block", "");
        let _ = fs::remove_file(&note);
        assert!(fs::write(&note, "").is_err());

        // The file may be another user's, so it must not be written to.
        let old_id = claim.path().join("old");
        fs::hard_link(data.join("member_id"), &old_id).unwrap();
        run("renew", "b2");
        assert_eq!(fs::read_to_string(old_id).unwrap(), "a1");
        assert!(note.symlink_metadata().is_err());
        assert_eq!(fs::read_to_string(data.join("member_id")).unwrap(), "b2\n");
        run("renew", "a1");
        assert!(fs::read_to_string(&note).unwrap().contains("a1 removed"));
    }
}
