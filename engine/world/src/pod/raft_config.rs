//! Raft's configuration in a pod's log. etcd logs it at its start, and after each change.

use std::collections::BTreeSet;

use http::Method;
use runbook_model::facts::HostError;
use runbook_snapshot::RaftConfig;
use serde_json::Value;

use super::container::Container;
use super::kubectl::Kind;
use super::{MAX_AGE, Pod};

impl Pod {
    /// Empty if the log doesn't have it, as after a rotation.
    pub async fn logged_raft_config(&self, member_id: u64) -> Result<RaftConfig, HostError> {
        let read = async {
            let object = self.read(MAX_AGE).await?;
            let container = Container::of(self, &object)?.name();
            let path =
                format!("{}/log?container={container}", self.kubectl.path(Kind::Pod, &self.name));
            self.kubectl.send(&self.host, Method::GET, &path, &Value::Null).await
        };
        let log = read.await.map_err(|error| self.error(error))?;
        Ok(last_config(&log, member_id).unwrap_or_default())
    }
}

fn last_config(log: &str, member_id: u64) -> Option<RaftConfig> {
    let start = format!("{member_id:x} switched to configuration voters=(");
    log.lines().rev().filter(|line| line.contains(&start)).find_map(|line| {
        let message = message(line)?;
        let (voters, rest) = message.strip_prefix(&start)?.split_once(')')?;
        let learners = match rest {
            "" => "",
            rest => rest.strip_prefix(" learners=(")?.strip_suffix(')')?,
        };
        Some(RaftConfig { voters: ids(voters)?, learners: ids(learners)? })
    })
}

/// Only the message itself counts: etcd also logs the keys of slow requests, which clients choose.
fn message(line: &str) -> Option<String> {
    if line.starts_with("raft") {
        return Some(line.split_once(" INFO: ")?.1.to_owned());
    }
    let entry: Value = serde_json::from_str(line).ok()?;
    Some(entry["msg"].as_str()?.to_owned())
}

fn ids(list: &str) -> Option<BTreeSet<u64>> {
    list.split_whitespace().map(|id| id.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn takes_the_last_configuration_that_raft_has_logged() {
        let old = "raft2026/01/01 06:58:03 INFO: a switched to configuration voters=(10)";
        let new = r#"{"msg":"a switched to configuration voters=(10 11) learners=(12)"}"#;
        let key = r#"{"msg":"slow","request":"a switched to configuration voters=(10 11 12)"}"#;
        assert_eq!(last_config(old, 10).unwrap().voters, [10].into());
        let found = last_config(&[old, new, key].join("\n"), 10).unwrap();
        assert_eq!((found.voters, found.learners), ([10, 11].into(), [12].into()));
        assert_eq!(last_config(new, 11), None);
    }
}
