//! Functions select hosts, read a file, or run a program.

use super::arguments::{BYTES, PATH, PROGRAM, TEXT, VERSION, VERSIONS, positional};
use super::{Argument, ArgumentType, SimpleType, Type};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Function {
    /// `group(NAME)`
    Group,
    /// `hosts("PATTERN")`
    Hosts,
    /// `first(TARGET)`
    First,
    /// `leader(TARGET)`
    Leader,
    /// `followers(TARGET)`
    Followers,
    /// `gone(TARGET)`
    Gone,
    /// `lost(TARGET)`
    Lost,
    /// `best(TARGET)`
    Best,
    /// `furthest(TARGET)`
    Furthest,
    /// `listed(TARGET)`
    Listed,
    /// `unlisted(TARGET)`
    Unlisted,
    /// `moved(TARGET)`
    Moved,
    /// `remaining(TARGET)`
    Remaining,
    /// `blank(TARGET)`
    Blank,
    /// `unready(TARGET)`
    Unready,
    /// `writing(TARGET)`
    Writing,
    /// `limited(TARGET)`
    Limited,
    /// `api-servers(TARGET)`
    ApiServers,
    /// `unpatched(TARGET)`
    Unpatched,
    /// `client-urls(TARGET)`
    ClientUrls,
    /// `count(HOSTS)`, `count(LIST)`
    Count,
    /// `max(HOSTS, VALUE)`
    Max,
    /// `min(HOSTS, VALUE)`
    Min,
    /// `number(TEXT)`
    Number,
    /// `lookup(MAP, NAME)`
    Lookup,
    /// `key(NAME)`
    Key,
    /// `setting(NAME)`
    Setting,
    /// `with-unit(SIZE)`
    WithUnit,
    /// `version-path(TARGET, VERSION)`
    VersionPath,
    /// `newer-minors(TARGET, VERSIONS)`
    NewerMinors,
    /// `snapshot.inspect(PATH)`
    SnapshotInspect,
    /// `output("PROGRAM")`
    Output,
}

#[derive(Clone, Debug)]
pub struct FunctionEntry {
    pub function: Function,
    pub name: &'static str,
    /// All arguments are positional.
    pub arguments: &'static [Argument],
    /// Type of the result. A function, because a static can't hold a list type.
    pub result: fn() -> Type,
    /// Whether the result can be empty even if the argument isn't.
    pub may_be_empty: bool,
    /// One-line description of the result.
    pub doc: &'static str,
    pub example: &'static str,
}

const TARGET: &[Argument] = &[positional("target", ArgumentType::Target, "hosts to choose from")];

const HOSTS_AND_VALUE: &[Argument] = &[
    positional("hosts", ArgumentType::Target, "the hosts to compare"),
    positional(
        "value",
        ArgumentType::Value(&[
            SimpleType::Int,
            SimpleType::Bytes,
            SimpleType::Duration,
            SimpleType::Version,
        ]),
        "evaluated for each host, with `host` and `member` bound to it",
    ),
];

const fn of_target(
    function: Function,
    name: &'static str,
    may_be_empty: bool,
    doc: &'static str,
    example: &'static str,
) -> FunctionEntry {
    FunctionEntry {
        function,
        name,
        arguments: TARGET,
        result: || Type::Target,
        may_be_empty,
        doc,
        example,
    }
}

/// All functions, in the order of docs/reference/catalogue.md.
pub static FUNCTIONS: &[FunctionEntry] = &[
    FunctionEntry {
        function: Function::Group,
        name: "group",
        arguments: &[positional("name", ArgumentType::WordOrText, "inventory group")],
        result: || Type::Target,
        may_be_empty: false,
        doc: "the hosts of an inventory group; none if the group doesn't exist",
        example: "target members = group(etcd)",
    },
    FunctionEntry {
        function: Function::Hosts,
        name: "hosts",
        arguments: &[positional("pattern", TEXT, "Ansible host pattern")],
        result: || Type::Target,
        may_be_empty: false,
        doc: "the hosts that match an Ansible host pattern",
        example: "target canary = hosts(\"etcd:&blue:!etcd3\")",
    },
    of_target(
        Function::First,
        "first",
        false,
        "the first host, in inventory order",
        "step \"Try it on one\" on first(members) { ... }",
    ),
    of_target(
        Function::Leader,
        "leader",
        true,
        "the leader's host; none if there is no leader",
        "target boss = leader(members) expect any",
    ),
    of_target(
        Function::Followers,
        "followers",
        true,
        "the hosts of all serving members except the leader",
        "target others = followers(members) expect any",
    ),
    of_target(
        Function::Gone,
        "gone",
        true,
        "the hosts that don't respond; the run leaves them alone. A host that rejects a login, a key or sudo isn't gone",
        "target alive = members except gone(members)",
    ),
    of_target(
        Function::Lost,
        "lost",
        true,
        "the members of these hosts' cluster that the inventory lacks, and to which neither the leader nor another member is connected. It is unknown if one of them may be on a host that can't be examined. Of their fields, only `name` is known. No step can work on them, but `remove-member of` removes them, after a prompt that names them",
        "target deleted = lost(members) expect any",
    ),
    of_target(
        Function::Best,
        "best",
        false,
        "the most up-to-date serving member; the leader only if there is no other voter. In a run that saves a snapshot, never one whose data differs from the majority's",
        "step \"Save the snapshot\" on best(members) { ... }",
    ),
    of_target(
        Function::Furthest,
        "furthest",
        false,
        "the member with the newest data, leader or not. One that doesn't respond counts if the runbook requires `furthest-ahead`, which reads its disk",
        "target survivor = furthest(members)",
    ),
    of_target(
        Function::Listed,
        "listed",
        true,
        "the hosts that are members of the cluster when the run starts; all of them if no member responds",
        "target formed = listed(members) expect any",
    ),
    of_target(
        Function::Unlisted,
        "unlisted",
        true,
        "the hosts that aren't members of the cluster when the run starts; none if no member responds",
        "target newcomers = unlisted(members) expect any",
    ),
    of_target(
        Function::Moved,
        "moved",
        true,
        "the hosts that no longer have an address in their member's settings, and have another one in the inventory",
        "target renumbered = moved(members) expect any",
    ),
    of_target(
        Function::Remaining,
        "remaining",
        false,
        "the hosts that answer, or whose members do; all of them if none answers, or if the others still keep a leader in office",
        "target left = remaining(members)",
    ),
    of_target(
        Function::Blank,
        "blank",
        true,
        "the hosts where no member is set up: etcd doesn't run, and its program, unit, settings or certificates are missing",
        "target fresh = blank(members) expect any",
    ),
    of_target(
        Function::Unready,
        "unready",
        true,
        "the hosts whose member changes its files without serving: it is starting, hangs, keeps being restarted, or compacts without a leader",
        "target restarting = unready(members) expect any",
    ),
    of_target(
        Function::Writing,
        "writing",
        true,
        "the hosts whose member may still acknowledge writes, because enough members run for a quorum; but not those whose disk wouldn't have that data after a stop",
        "target busy = writing(members) expect any",
    ),
    of_target(
        Function::Limited,
        "limited",
        false,
        "the hosts within `--limit`. Steps only work on these anyway, but guards check all hosts that they name",
        "ensure version-runs(limited(members), version)",
    ),
    of_target(
        Function::ApiServers,
        "api-servers",
        true,
        "the hosts with a Kubernetes API server: the inventory group `apiserver`, plus the hosts that run one in the target, or in the group `kube_control_plane` or `kube_master`",
        "target apis = api-servers(members) expect any",
    ),
    of_target(
        Function::Unpatched,
        "unpatched",
        true,
        "the hosts on which `package \"*\" latest` has something to upgrade, or whose upgrades can't be read. If a `package` line has `refresh`, the newest package lists count",
        "target outdated = unpatched(members) expect any",
    ),
    FunctionEntry {
        function: Function::ClientUrls,
        name: "client-urls",
        arguments: &[positional("target", ArgumentType::Target, "hosts of members")],
        result: || Type::Text,
        may_be_empty: false,
        doc: "the members' client URLs, separated by commas",
        example: "let endpoints = client-urls(members)",
    },
    FunctionEntry {
        function: Function::Count,
        name: "count",
        arguments: &[positional("values", ArgumentType::Target, "hosts, a list or a map")],
        result: || Type::Int,
        may_be_empty: false,
        doc: "the number of hosts, or of values in a list or a map. In a condition, `count(HOSTS where ...)` counts again at each check",
        example: "require count(unlisted(members)) == 1",
    },
    FunctionEntry {
        function: Function::Max,
        name: "max",
        arguments: HOSTS_AND_VALUE,
        // The checker takes the type from the value.
        result: || Type::Int,
        may_be_empty: false,
        doc: "the largest of a value over hosts, with the type of that value. It is unknown if there is no host, or if the value is unknown for one of them",
        example: "let largest = max(members, member.db_size)",
    },
    FunctionEntry {
        function: Function::Min,
        name: "min",
        arguments: HOSTS_AND_VALUE,
        result: || Type::Int,
        may_be_empty: false,
        doc: "the smallest of a value over hosts; otherwise like `max`",
        example: "let oldest = min(members, member.version)",
    },
    FunctionEntry {
        function: Function::Number,
        name: "number",
        arguments: &[positional("text", TEXT, "decimal digits; spaces around them are ignored")],
        result: || Type::Int,
        may_be_empty: false,
        doc: "the whole number in a text or in a program's output",
        example: "let sessions = number(output(\"who | wc -l\"))",
    },
    FunctionEntry {
        function: Function::VersionPath,
        name: "version-path",
        arguments: &[
            positional("members", ArgumentType::Target, "the members whose version changes"),
            positional("version", VERSION, "the version to get to, up or down"),
        ],
        result: || Type::List(Box::new(Type::Version)),
        may_be_empty: false,
        doc: "the versions of etcd to install one after the other, one minor version at a time: the newest ones for which `etcd_archive` has an archive, or else the newest that this version of runbook knows",
        example: "let path = version-path(members, version)",
    },
    FunctionEntry {
        function: Function::NewerMinors,
        name: "newer-minors",
        arguments: &[
            positional("hosts", ArgumentType::Target, "the hosts of the members to compare"),
            positional("versions", VERSIONS, "versions, as `version-path` lists them"),
        ],
        result: || Type::List(Box::new(Type::Version)),
        may_be_empty: true,
        doc: "those of the versions that are a minor upgrade for at least one of the members, and not only a patch release",
        example: "let upgrades = newer-minors(members, version-path(members, version))",
    },
    FunctionEntry {
        function: Function::Lookup,
        name: "lookup",
        arguments: &[
            positional("map", ArgumentType::Value(&[SimpleType::Map]), "a parameter of type `map`"),
            positional("name", TEXT, "the name of one of its values"),
        ],
        // The checker takes the type from the map.
        result: || Type::Text,
        may_be_empty: false,
        doc: "the value of this name in a map, such as the password of one user. It has the type of the map's values. The plan refuses a name that the map lacks",
        example: "let password = lookup(passwords, \"app\")",
    },
    FunctionEntry {
        function: Function::Key,
        name: "key",
        arguments: &[positional("name", TEXT, "the key; `\\xNN` stands for any byte")],
        result: || Type::Optional(Box::new(Type::Text)),
        may_be_empty: false,
        doc: "the value of exactly this key when the plan is made, or at each check of a condition; unset if the key doesn't exist. Plans and journals show the value wherever it is used, so don't read secrets with it",
        example: "let phase = key(\"/app/state\") or \"absent\"",
    },
    FunctionEntry {
        function: Function::Setting,
        name: "setting",
        arguments: &[positional("name", TEXT, "one of etcd's flags, without `--`")],
        result: || Type::Optional(Box::new(Type::Text)),
        may_be_empty: false,
        doc: "the value that the host's member runs with when the plan is made or a condition is checked, or would start with if it is stopped; unset if the member uses etcd's default",
        example: "let heartbeat = setting(\"heartbeat-interval\") or \"100\"",
    },
    FunctionEntry {
        function: Function::WithUnit,
        name: "with-unit",
        arguments: &[positional("size", BYTES, "a size")],
        result: || Type::Text,
        may_be_empty: false,
        doc: "a size as text for people, such as `41.2 MiB`. Without this function, a size in text is a number of bytes",
        example: "let size = with-unit(member.db_size)",
    },
    FunctionEntry {
        function: Function::SnapshotInspect,
        name: "snapshot.inspect",
        arguments: &[positional("path", PATH, "snapshot file on the control node")],
        result: || Type::Snapshot,
        may_be_empty: false,
        doc: "facts about a snapshot file: size, revision, sha256, hash, total-keys",
        example: "let snap = snapshot.inspect(snapshot)",
    },
    FunctionEntry {
        function: Function::Output,
        name: "output",
        arguments: &[PROGRAM],
        result: || Type::Text,
        may_be_empty: false,
        doc: "what a program prints on each host, without the final line break. It runs while planning, even for a dry run, and at each check of a condition, so it must not change anything",
        example: "let zone = output(\"cat /etc/timezone\")",
    },
];

impl Function {
    pub fn entry(self) -> &'static FunctionEntry {
        // INVARIANT: a test checks that every function has an entry.
        FUNCTIONS.iter().find(|e| e.function == self).unwrap_or(&FUNCTIONS[0])
    }

    /// As written in a runbook.
    pub fn as_str(self) -> &'static str {
        self.entry().name
    }

    /// The function of this name.
    pub fn parse(name: &str) -> Option<Self> {
        FUNCTIONS.iter().find(|e| e.name == name).map(|e| e.function)
    }
}
