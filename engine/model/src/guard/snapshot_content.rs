//! Whether a cluster will work with what a snapshot brings back: its alarms, its size and its users.
//! Without these guards, a run would find out only after it has started the restored members.

use std::collections::BTreeMap;

use super::Verdict;
use super::check::{holds, list, unknown, violated_help};
use crate::advice::command::BACKUPS;
use crate::host::HostName;
use crate::snapshot::{RestoredSnapshot, SnapshotUsers};
use crate::units::bytes;
use crate::view::View;

/// What a database may grow by while it's restored, started and checked.
const GROWTH_BYTES: u64 = 128 << 10;

pub(super) fn uncorrupted(snapshot: &RestoredSnapshot, view: &View) -> Verdict {
    let Some((_, alarms)) = snapshot.size_and_alarms(view) else {
        return unknown(format!("the alarms in {snapshot} are unknown"));
    };
    if !alarms.iter().any(|alarm| alarm.kind == "CORRUPT") {
        return holds("it has no CORRUPT alarm");
    }
    match snapshot {
        RestoredSnapshot::File { path } => violated_help(
            format!(
                "`{path}` was taken during a CORRUPT alarm: the members' data differed, and this may be the corrupt data"
            ),
            format!(
                "choose a backup from before the alarm with `-e snapshot=NAME`: {BACKUPS} lists them"
            ),
        ),
        RestoredSnapshot::Member { host } => violated_help(
            format!(
                "`{host}` reports a CORRUPT alarm: the members' data differed, and it may have the corrupt data"
            ),
            "restore a backup from before the alarm with `restore.etcdrb`",
        ),
    }
}

pub(super) fn within_quota(
    snapshot: &RestoredSnapshot,
    quotas: &BTreeMap<HostName, u64>,
    view: &View,
) -> Verdict {
    let Some((size, _)) = snapshot.size_and_alarms(view) else {
        return unknown(format!("the size of {snapshot} is unknown"));
    };
    let needed = size.saturating_add(GROWTH_BYTES);
    let too_small = quotas.iter().filter(|(_, quota)| **quota <= needed);
    let too_small: Vec<_> =
        too_small.map(|(host, quota)| format!("{} on `{host}`", bytes(*quota))).collect();
    if too_small.is_empty() {
        return holds(format!("{} fit into every member's quota", bytes(size)));
    }
    let advised_mib = needed.saturating_add(needed / 4).div_ceil(1 << 20);
    violated_help(
        format!(
            "the snapshot has {}, so the restored cluster would refuse writes: the quota is {}",
            bytes(size),
            list(&too_small)
        ),
        format!(
            "set `etcd_quota_bytes={}MiB` or more, and remove any quota from `etcd_extra`; this run then applies it",
            advised_mib.next_power_of_two()
        ),
    )
}

/// etcd takes the user from the client certificate first. If that user is denied, runbook logs in
/// with its password.
pub(super) fn grants_access(path: &str, accepts_certificates: bool, view: &View) -> Verdict {
    let Some(found) = view.snapshots.get(path) else {
        return unknown(format!("`{path}` was not read"));
    };
    let Some(users) = &found.users else {
        return holds("it has authentication off");
    };
    let mut problems = Vec::new();
    match (&view.client_name, accepts_certificates) {
        (Some(name), true) => match user_problem(users, name) {
            None => return holds(format!("the client certificate is for its user `{name}`")),
            Some(why) => problems.push(format!("the client certificate is for {why}")),
        },
        (Some(_), false) => problems.push(
            "without `client-cert-auth`, the members take no user from the client certificate"
                .to_owned(),
        ),
        (None, _) => {}
    }
    match &users.login {
        None => problems.push("the control node has no password".to_owned()),
        Some(login) => {
            let name = &login.user;
            match user_problem(users, name) {
                Some(why) => problems.push(format!("the password is for {why}")),
                None if !login.password_fits && users.is_root.contains_key(name) => problems
                    .push(format!("`{name}` had another password when the snapshot was taken")),
                None => return holds(format!("the control node logs in as its user `{name}`")),
            }
        }
    }
    let roots = users.is_root.iter().filter(|(_, is_root)| **is_root);
    let roots: Vec<_> = roots.map(|(name, _)| format!("`{name}`")).collect();
    if roots.is_empty() && !users.is_partial {
        return violated_help(
            "the snapshot has authentication on, but no user with the role `root`, so nobody could administer the restored cluster",
            "write a snapshot that needs no login with `runbook snapshot salvage FILE -o NEW --disable-auth`, restore that one, and create the users again",
        );
    }
    violated_help(
        format!(
            "the snapshot has authentication on, and the control node couldn't log in after the restore: {}",
            problems.join("; ")
        ),
        format!(
            "add `-e etcd_username=USER -e etcd_password_file=FILE`, for a user of the snapshot with the role `root` ({}) and its password \
             at that time, or set both in the inventory; stop members first that still run with another password",
            list(&roots)
        ),
    )
}

/// Why a user can't make a run's calls. A user that may be among the unlisted ones isn't refused.
fn user_problem(users: &SnapshotUsers, name: &str) -> Option<String> {
    match users.is_root.get(name) {
        Some(true) => None,
        Some(false) => Some(format!("`{name}`, who lacks the role `root` in the snapshot")),
        None if users.is_partial => None,
        None => Some(format!("`{name}`, who isn't a user in the snapshot")),
    }
}
