//! Compiles the actions of a rehearsal, which starts a copy of a member.
//!
//! The copy runs on a production host, so it must not disturb the member there:
//!
//! - It is a cluster of one with its own token, and listens without TLS on Unix sockets that only
//!   its user and root can open. Its cluster ID proves that the data read back isn't a real
//!   member's.
//! - It has the lowest CPU and disk priority, and the kernel kills it first if memory runs out.
//! - It is killed at its time limit, even if `runbook` has died.
//! - The cleanup deletes only directories that a rehearsal has marked as its own.

use runbook_model::action::Rehearsal;

use super::container::tool_word;
use crate::names::{BadValue, check_name, normalize_path};
use crate::quote::words;

pub(crate) const REHEARSE: &str = include_str!("rehearse.sh");

pub(super) fn compile(dir: &str, part: &Rehearsal) -> Result<String, BadValue> {
    let dir = normalize_path(dir)?;
    let (function, arguments) = match part {
        Rehearsal::Prepare { user } => {
            ("prepare_copy", vec![dir, check_name("user", user)?.to_owned()])
        }
        Rehearsal::Start { etcd, etcdctl, name: member, user, quota_bytes, wait_s, life_s } => (
            "start_copy",
            vec![
                dir,
                tool_word(etcd)?,
                tool_word(etcdctl)?,
                member.clone(),
                check_name("user", user)?.to_owned(),
                quota_bytes.to_string(),
                wait_s.to_string(),
                life_s.to_string(),
            ],
        ),
        Rehearsal::ReadBack { etcdctl, cluster_id, revision, keys } => (
            "read_copy",
            vec![
                dir,
                tool_word(etcdctl)?,
                check_name("cluster id", cluster_id)?.to_owned(),
                revision.to_string(),
                keys.map_or_else(String::new, |n| n.to_string()),
            ],
        ),
        Rehearsal::Remove => ("remove_copy", vec![dir]),
    };
    Ok(format!("{function} {}", words(arguments)?))
}
