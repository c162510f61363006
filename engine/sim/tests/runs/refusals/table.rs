//! The cases: runbooks, cluster states and expected messages.

use super::cluster_states::ClusterState::{self, *};

type Arguments = &'static [(&'static str, &'static str)];

/// A shipped runbook with arguments, on a cluster in some state.
pub struct RefusalCase {
    pub runbook: &'static str,
    pub arguments: Arguments,
    pub state: ClusterState,
    /// Exit code.
    pub code: u8,
    /// Texts that must be printed.
    pub expected_text: &'static [&'static str],
}

const fn row(
    (runbook, arguments): (&'static str, Arguments),
    state: ClusterState,
    code: u8,
    expected_text: &'static [&'static str],
) -> RefusalCase {
    RefusalCase { runbook, arguments, state, code, expected_text }
}

const BACKUP: (&str, Arguments) = ("backup", &[("to", "m.db")]);
const DEPLOY: (&str, Arguments) = ("deploy", &[]);
const MAINTAIN: (&str, Arguments) = ("maintain", &[("to", "m.db")]);
const MEMBER_UPDATE: (&str, Arguments) = ("member-update", &[]);
const PREFLIGHT: (&str, Arguments) = ("preflight", &[]);
const RECOVER_MAJORITY: (&str, Arguments) = ("recover-majority", &[("to", "m.db")]);
const RECOVER_NOSPACE: (&str, Arguments) = ("recover-nospace", &[("to", "m.db")]);
const REPLACE: (&str, Arguments) = ("replace", &[("member", "etcd3"), ("with", "etcd3")]);
const RESTORE: (&str, Arguments) = ("restore", &[("snapshot", "backup.db")]);
const ROLLING_RESTART: (&str, Arguments) = ("rolling-restart", &[]);
const ROTATE_CA: (&str, Arguments) = ("rotate-ca", &[]);
const ROTATE_CERTS: (&str, Arguments) = ("rotate-certs", &[]);
const SCALE_DOWN: (&str, Arguments) = ("scale-down", &[("member", "etcd3")]);
const SCALE_UP: (&str, Arguments) = ("scale-up", &[]);
const SET_QUOTA: (&str, Arguments) = ("set-quota", &[]);
const UPGRADE: (&str, Arguments) = ("upgrade", &[("version", "3.5.17"), ("to", "m.db")]);

/// All shipped runbooks, with arguments that make sense if the third member has a problem.
pub const RUNBOOKS: &[(&str, Arguments)] = &[
    BACKUP,
    DEPLOY,
    MAINTAIN,
    MEMBER_UPDATE,
    PREFLIGHT,
    RECOVER_MAJORITY,
    RECOVER_NOSPACE,
    REPLACE,
    RESTORE,
    ROLLING_RESTART,
    ROTATE_CA,
    ROTATE_CERTS,
    SCALE_DOWN,
    SCALE_UP,
    SET_QUOTA,
    UPGRADE,
];

/// These only print a warning, such as for an even number of members.
#[rustfmt::skip] // a row a line
pub const WARNED: &[RefusalCase] = &[
    row(("scale-down", &[("member", "etcd4")]), Formed(3, 4), 0, &["`etcd4` isn't a member of the cluster: nothing to remove"]),
    row(("replace", &[("member", "etcd4"), ("with", "etcd4")]), Formed(3, 4), 0, &["`etcd4` isn't a member of the cluster: nothing to remove"]),
    row(SCALE_UP, Formed(3, 4), 0, &["4 members afterwards tolerate the loss of 1, as 3 would", "members 3 -> 4: quorum 2 -> 3, may fail 1 -> 1"]),
    row(SCALE_UP, Formed(3, 5), 0, &["members 3 -> 5: quorum 2 -> 3, may fail 1 -> 2"]),
    row(SCALE_UP, Formed(7, 8), 0, &["8 members afterwards: every write waits for 5 of them; 7 are enough", "members 7 -> 8: quorum 4 -> 5, may fail 3 -> 3"]),
    row(SCALE_DOWN, Formed(3, 3), 0, &["2 members afterwards tolerate the loss of 0, as 1 would", "members 3 -> 2: quorum 2 -> 2, may fail 1 -> 0"]),
    row(("scale-down", &[("member", "etcd2")]), MixedVersions, 0, &["an upgrade is unfinished"]),
    row(SCALE_UP, MixedNewcomer, 0, &["an upgrade is unfinished", "`etcd3` 3.6.1"]),
    row(("replace", &[("member", "etcd2"), ("with", "etcd2")]), MixedVersions, 0, &["an upgrade is unfinished", "`etcd3` 3.6.1"]),
    row(MAINTAIN, DeadNewcomer, 0, &[]),
    // Other hosts don't matter when a member is removed.
    row(SCALE_DOWN, DirtyNewcomer, 0, &[]),
    row(SCALE_DOWN, DeadNewcomer, 0, &[]),
    row(REPLACE, Formed(3, 4), 0, &[]),
    row(MAINTAIN, Formed(3, 4), 0, &[]),
    // A member with loopback URLs has to move before the new host can join.
    row(MEMBER_UPDATE, Formed(3, 4), 0, &["Update on etcd1, etcd2, etcd3;"]),
    row(("scale-down", &[("member", "etcd4")]), Learner, 0, &[]),
    row(("scale-down", &[("member", "etcd4,etcd5")]), TwoDead, 0, &[]),
    // The alarm disappears with its member.
    row(("replace", &[("member", "etcd2"), ("with", "etcd2")]), AlarmOfDown, 0, &[]),
    row(("scale-down", &[("member", "etcd2")]), AlarmOfDown, 0, &[]),
    // The first of two runs names both failed members.
    row(("replace", &[("member", "etcd4"), ("with", "etcd4"), ("also", "etcd5")]), OneOfTwoIsBack, 0, &["members 5 -> 4: quorum 3 -> 3, may fail 2 -> 1"]),
];

/// These are refused, and change nothing.
#[rustfmt::skip] // a row a line
pub const REFUSED: &[RefusalCase] = &[
    row(ROLLING_RESTART, Formed(3, 4), 3, &["not in the cluster: `etcd4`", "add them to the cluster first"]),
    row(ROTATE_CA, Formed(3, 4), 3, &["not in the cluster: `etcd4`", "add them to the cluster first"]),
    row(ROTATE_CERTS, Formed(3, 4), 3, &["not in the cluster: `etcd4`", "add them to the cluster first"]),
    row(SET_QUOTA, Formed(3, 4), 3, &["not in the cluster: `etcd4`", "add them to the cluster first"]),
    row(UPGRADE, Formed(3, 4), 3, &["not in the cluster: `etcd4`", "add them to the cluster first"]),
    row(DEPLOY, Formed(3, 5), 3, &["the cluster already exists", "`scale-up.etcdrb`"]),
    row(ROLLING_RESTART, Formed(7, 8), 3, &["not in the cluster: `etcd8`", "add them to the cluster first"]),
    row(DEPLOY, Formed(4, 3), 3, &["a member `etcd4` that is on none of the given hosts", "set `etcd_name` there to its name"]),
    row(MAINTAIN, Formed(4, 3), 3, &["a member `etcd4` that is on none of the given hosts", "set `etcd_name` there to its name"]),
    row(MEMBER_UPDATE, Formed(4, 3), 3, &["a member `etcd4` that is on none of the given hosts", "set `etcd_name` there to its name"]),
    row(REPLACE, Formed(4, 3), 3, &["a member `etcd4` that is on none of the given hosts", "set `etcd_name` there to its name"]),
    row(ROLLING_RESTART, Formed(4, 3), 3, &["a member `etcd4` that is on none of the given hosts", "set `etcd_name` there to its name"]),
    row(ROTATE_CA, Formed(4, 3), 3, &["a member `etcd4` that is on none of the given hosts", "set `etcd_name` there to its name"]),
    row(SCALE_DOWN, Formed(4, 3), 3, &["a member `etcd4` that is on none of the given hosts", "set `etcd_name` there to its name"]),
    row(SCALE_UP, Formed(4, 3), 3, &["a member `etcd4` that is on none of the given hosts", "set `etcd_name` there to its name"]),
    row(SET_QUOTA, Formed(4, 3), 3, &["a member `etcd4` that is on none of the given hosts", "set `etcd_name` there to its name"]),
    row(UPGRADE, Formed(4, 3), 3, &["a member `etcd4` that is on none of the given hosts", "set `etcd_name` there to its name"]),
    row(DEPLOY, Formed(3, 4), 3, &["the cluster already exists", "`scale-up.etcdrb`"]),
    row(DEPLOY, Formed(7, 8), 3, &["the cluster already exists", "`scale-up.etcdrb`"]),
    row(RESTORE, Formed(3, 4), 3, &["The cluster still has quorum"]),
    row(RESTORE, Formed(7, 8), 3, &["The cluster still has quorum"]),
    row(RECOVER_MAJORITY, Formed(3, 4), 3, &["The cluster still has quorum"]),
    row(RECOVER_MAJORITY, Formed(7, 8), 3, &["The cluster still has quorum"]),
    row(SCALE_UP, DirtyNewcomer, 3, &["`/var/lib/etcd` on `etcd4` holds", "`mv /var/lib/etcd /var/lib/etcd.old` on `etcd4`"]),
    row(("replace", &[("member", "etcd3"), ("with", "etcd4")]), DirtyNewcomer, 3, &["`/var/lib/etcd` on `etcd4` holds", "`mv /var/lib/etcd /var/lib/etcd.old` on `etcd4`"]),
    row(SCALE_UP, DeadNewcomer, 4, &["`etcd4` is unreachable"]),
    row(PREFLIGHT, DeadNewcomer, 4, &["`etcd4` is unreachable"]),
    row(SET_QUOTA, DeadNewcomer, 4, &["`etcd4` is unreachable"]),
    row(UPGRADE, DeadNewcomer, 4, &["`etcd4` is unreachable"]),
    row(("replace", &[("member", "etcd3"), ("with", "etcd4")]), DeadNewcomer, 4, &["`etcd4` is unreachable", "fix it, or name another one"]),
    row(MEMBER_UPDATE, MixedVersions, 3, &["an upgrade is unfinished", "`etcd3` 3.6.1", "finish the upgrade first", "`upgrade.etcdrb -e version=3.6.1`"]),
    row(DEPLOY, Alarm, 3, &["alarm NOSPACE is active on `etcd2`", "free space first"]),
    row(MAINTAIN, Alarm, 3, &["alarm NOSPACE is active on `etcd2`", "free space first"]),
    row(MEMBER_UPDATE, Alarm, 3, &["alarm NOSPACE is active on `etcd2`", "free space first"]),
    row(REPLACE, Alarm, 3, &["alarm NOSPACE is active on `etcd2`", "free space first"]),
    row(ROLLING_RESTART, Alarm, 3, &["alarm NOSPACE is active on `etcd2`", "free space first"]),
    row(ROTATE_CA, Alarm, 3, &["alarm NOSPACE is active on `etcd2`", "free space first"]),
    row(SCALE_DOWN, Alarm, 3, &["alarm NOSPACE is active on `etcd2`", "free space first"]),
    row(UPGRADE, Alarm, 3, &["alarm NOSPACE is active on `etcd2`", "free space first"]),
    row(SCALE_DOWN, AlarmAndDeadHost, 3, &["alarm NOSPACE is active on `etcd2`", "free space first"]),
    row(MAINTAIN, Learner, 3, &["`etcd4` (https://10.0.0.4:2380) is a learner that was never promoted", "repair the cluster first"]),
    row(MEMBER_UPDATE, Learner, 3, &["`etcd4` (https://10.0.0.4:2380) is a learner that was never promoted", "repair the cluster first"]),
    row(REPLACE, Learner, 3, &["`etcd4` (https://10.0.0.4:2380) is a learner that was never promoted", "repair the cluster first"]),
    row(ROLLING_RESTART, Learner, 3, &["`etcd4` (https://10.0.0.4:2380) is a learner that was never promoted", "repair the cluster first"]),
    row(ROTATE_CA, Learner, 3, &["`etcd4` (https://10.0.0.4:2380) is a learner that was never promoted", "repair the cluster first"]),
    row(ROTATE_CERTS, Learner, 3, &["`etcd4` (https://10.0.0.4:2380) is a learner that was never promoted", "repair the cluster first"]),
    row(SCALE_DOWN, Learner, 3, &["`etcd4` (https://10.0.0.4:2380) is a learner that was never promoted", "repair the cluster first"]),
    row(SCALE_UP, Learner, 3, &["`etcd4` (https://10.0.0.4:2380) is a learner that was never promoted", "repair the cluster first"]),
    row(SET_QUOTA, Learner, 3, &["`etcd4` (https://10.0.0.4:2380) is a learner that was never promoted", "repair the cluster first"]),
    row(UPGRADE, Learner, 3, &["`etcd4` (https://10.0.0.4:2380) is a learner that was never promoted", "repair the cluster first"]),
    row(DEPLOY, UnknownLearner, 3, &["(https://10.0.0.4:2380) that is on none of the given hosts", "if its peer URL is right, add its host"]),
    row(MAINTAIN, UnknownLearner, 3, &["(https://10.0.0.4:2380) that is on none of the given hosts", "if its peer URL is right, add its host"]),
    row(MEMBER_UPDATE, UnknownLearner, 3, &["(https://10.0.0.4:2380) that is on none of the given hosts", "if its peer URL is right, add its host"]),
    row(REPLACE, UnknownLearner, 3, &["(https://10.0.0.4:2380) that is on none of the given hosts", "if its peer URL is right, add its host"]),
    row(ROLLING_RESTART, UnknownLearner, 3, &["(https://10.0.0.4:2380) that is on none of the given hosts", "if its peer URL is right, add its host"]),
    row(ROTATE_CA, UnknownLearner, 3, &["(https://10.0.0.4:2380) that is on none of the given hosts", "if its peer URL is right, add its host"]),
    row(SCALE_DOWN, UnknownLearner, 3, &["(https://10.0.0.4:2380) that is on none of the given hosts", "if its peer URL is right, add its host"]),
    row(SCALE_UP, UnknownLearner, 3, &["(https://10.0.0.4:2380) that is on none of the given hosts", "if its peer URL is right, add its host"]),
    row(SET_QUOTA, UnknownLearner, 3, &["(https://10.0.0.4:2380) that is on none of the given hosts", "if its peer URL is right, add its host"]),
    row(UPGRADE, UnknownLearner, 3, &["(https://10.0.0.4:2380) that is on none of the given hosts", "if its peer URL is right, add its host"]),
    row(DEPLOY, DeadHost, 4, &["`etcd3` is unreachable"]),
    row(MAINTAIN, DeadHost, 4, &["`etcd3` is unreachable"]),
    row(MEMBER_UPDATE, DeadHost, 4, &["`etcd3` is unreachable"]),
    row(PREFLIGHT, DeadHost, 4, &["`etcd3` is unreachable"]),
    row(RESTORE, DeadHost, 4, &["`etcd3` is unreachable"]),
    row(ROLLING_RESTART, DeadHost, 4, &["`etcd3` is unreachable"]),
    row(ROTATE_CA, DeadHost, 4, &["`etcd3` is unreachable"]),
    row(ROTATE_CERTS, DeadHost, 4, &["`etcd3` is unreachable"]),
    row(SET_QUOTA, DeadHost, 4, &["`etcd3` is unreachable"]),
    row(UPGRADE, DeadHost, 4, &["`etcd3` is unreachable"]),
    row(REPLACE, DeadHost, 4, &["`etcd3` is unreachable", "fix it, or name another one"]),
    row(MAINTAIN, DownMember, 3, &["`etcd3` is down", "repair the cluster first"]),
    row(MEMBER_UPDATE, DownMember, 3, &["`etcd3` is down", "repair the cluster first"]),
    row(ROLLING_RESTART, DownMember, 3, &["`etcd3` is down", "repair the cluster first"]),
    row(ROTATE_CA, DownMember, 3, &["`etcd3` is down", "repair the cluster first"]),
    row(ROTATE_CERTS, DownMember, 3, &["`etcd3` is down", "repair the cluster first"]),
    row(SET_QUOTA, DownMember, 3, &["`etcd3` is down", "repair the cluster first"]),
    row(UPGRADE, DownMember, 3, &["`etcd3` is down", "repair the cluster first"]),
    row(("scale-down", &[("member", "etcd1")]), DownMember, 3, &["without `etcd1`, 1 of 2 voters are healthy", "remove fewer healthy members"]),
    row(("replace", &[("member", "etcd1"), ("with", "etcd1")]), DownMember, 3, &["without `etcd1`, 1 of 2 voters are healthy", "remove fewer healthy members"]),
    row(SCALE_DOWN, TwoDead, 4, &["`etcd4` is unreachable", "Remove the other failed members in the same run"]),
    row(REPLACE, TwoDead, 4, &["`etcd5` is unreachable", "Remove the other failed members in the same run: `-e also=HOST`"]),
    row(("replace", &[("member", "etcd4"), ("with", "etcd4")]), OneOfTwoIsBack, 4, &["`etcd5` is unreachable", "Remove the other failed members in the same run: `-e also=HOST`"]),
    row(REPLACE, DownMajority, 3, &["repair the cluster first"]),
    row(SCALE_DOWN, DownMajority, 3, &["repair the cluster first"]),
    row(SET_QUOTA, DownMajority, 3, &["repair the cluster first"]),
    row(MEMBER_UPDATE, DownMajority, 3, &["repair the cluster first"]),
    row(UPGRADE, DownMajority, 3, &["repair the cluster first"]),
    row(RECOVER_MAJORITY, Formed(3, 3), 3, &["The cluster still has quorum"]),
    row(RECOVER_MAJORITY, DownMember, 3, &["The cluster still has quorum"]),
    row(RESTORE, Formed(3, 3), 3, &["The cluster still has quorum"]),
    row(RESTORE, DownMember, 3, &["The cluster still has quorum"]),
    row(RECOVER_MAJORITY, DeadMajority, 4, &["`etcd2`, `etcd3` may still be running (partitioned or hung)", "--override attested-dead"]),
    row(RECOVER_MAJORITY, DeadHost, 3, &["The cluster still has quorum. Repairing its failed members"]),
    row(RECOVER_MAJORITY, Fresh, 10, &["no member has data that can be read", "the cluster needs a backup"]),
    row(BACKUP, Fresh, 3, &["No member responds"]),
    row(("scale-down", &[("member", "etcd9")]), Formed(3, 3), 10, &["the inventory has no host `etcd9`", "it has etcd1, etcd2, etcd3"]),
    row(("scale-down", &[("member", "etcd1,etcd2,etcd3")]), Formed(3, 3), 10, &["is empty", "choose other hosts, or fewer"]),
    row(("scale-down", &[("member", "")]), Formed(3, 3), 10, &["is not a list of hosts of the group `etcd`"]),
    row(("scale-down", &[]), Formed(3, 3), 10, &["the parameter `member` has no value", "-e member=HOST"]),
    row(("replace", &[("member", "etcd9"), ("with", "etcd3")]), Formed(3, 3), 10, &["the inventory has no host `etcd9`", "it has etcd1, etcd2, etcd3"]),
    row(("replace", &[("member", "etcd3"), ("with", "etcd9")]), Formed(3, 3), 10, &["the inventory has no host `etcd9`"]),
    row(("replace", &[("member", "etcd3"), ("with", "etcd1")]), Formed(3, 3), 3, &["`etcd1` is already a member of the cluster", "choose a host that isn't a member yet"]),
    row(("member-update", &[("port", "2380")]), Formed(3, 3), 10, &["the runbook `member-update` has no parameter `port`"]),
    row(("upgrade", &[("version", "3.7.4"), ("to", "m.db")]), Formed(3, 3), 3, &["the inventory installs nothing (etcd_install=present)", "install etcd 3.5.37 there first"]),
    row(("upgrade", &[("version", "3.9.0"), ("to", "m.db")]), Formed(3, 3), 3, &["etcd 3.9.0 is newer than 3.7"]),
    row(("downgrade", &[("version", "3.4.23"), ("to", "m.db")]), Formed(3, 3), 3, &["3.4.23 can't read their data", "restore a backup"]),
    row(UPGRADE, Formed(3, 3), 3, &["the inventory installs nothing (etcd_install=present)", "install etcd 3.5.17 there first"]),
];
