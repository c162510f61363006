//! Types of parameters and values.

use std::fmt;

/// The type of a parameter or a `let`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Type {
    Bool,
    /// 64-bit signed.
    Int,
    /// `0644`.
    Mode,
    /// Such as `200MiB`.
    Bytes,
    /// `5m`.
    Duration,
    Text,
    /// Path on this machine.
    Path,
    /// A snapshot file, or a backup in the cluster's store.
    Backup,
    /// An earlier revision of the backup in this parameter.
    RevisionOf(String),
    /// `https://...`.
    Url,
    /// A host of the inventory.
    Host,
    /// A host of this inventory group.
    HostOf(String),
    /// `3.5.16`.
    Version,
    /// 64 hex digits.
    Sha256,
    /// One of these words.
    Enum(Vec<String>),
    List(Box<Type>),
    /// Values by name.
    Map(Box<Type>),
    /// Never shown.
    Secret,
    /// May be unset.
    Optional(Box<Type>),
    Target,
    /// The result of `snapshot.inspect`, with the fields size, revision, sha256, hash, total-keys.
    Snapshot,
}

impl Type {
    /// The type `leases`.
    pub fn leases() -> Self {
        Self::Enum(["expire", "keep", "drop"].map(str::to_owned).into())
    }

    /// Inventories use the names `revision` and `leases` for other things, and would change a restore.
    pub fn ignores_inventory(&self) -> bool {
        matches!(self.item(), Self::RevisionOf(_)) || *self.item() == Self::leases()
    }

    /// The type of a single value: without `?`, `list` and `map`.
    pub fn item(&self) -> &Type {
        match self {
            Type::Optional(of) | Type::List(of) | Type::Map(of) => of.item(),
            other => other,
        }
    }
}

/// Documents a type, for `explain` and docs/reference/catalogue.md.
#[derive(Clone, Copy, Debug)]
pub struct TypeEntry {
    /// As written after `param NAME:`.
    pub name: &'static str,
    /// One-line description.
    pub doc: &'static str,
    pub example: &'static str,
}

/// All types that a parameter can have.
pub static TYPES: &[TypeEntry] = &[
    TypeEntry { name: "bool", doc: "`true` or `false`", example: "param force: bool = false" },
    TypeEntry {
        name: "int",
        doc: "a 64-bit integer; `_` is allowed between digits",
        example: "param bump: int = 1_000_000_000",
    },
    TypeEntry {
        name: "mode",
        doc: "permission bits, in octal with a leading 0",
        example: "param access: mode = 0640",
    },
    TypeEntry {
        name: "bytes",
        doc: "a size: a number with a unit, B, KB, MB, GB, TB (powers of 1000) or KiB, MiB, GiB, TiB (powers of 1024)",
        example: "param room: bytes = 256MiB",
    },
    TypeEntry {
        name: "duration",
        doc: "a duration: numbers with the units d, h, m, s, ms, largest first",
        example: "param patience: duration = 1m30s",
    },
    TypeEntry { name: "string", doc: "text", example: "param note: string = \"planned\"" },
    TypeEntry { name: "path", doc: "a path on the control node", example: "param snapshot: path" },
    TypeEntry {
        name: "backup",
        doc: "a snapshot file on the control node, or a backup in the cluster's store: `new` for one that the run saves, `latest`, a time such as 2026-12-17T10:00Z for the last one until then, or a name from `runbook backups`",
        example: "param to: backup = new",
    },
    TypeEntry {
        name: "revision",
        doc: "a revision of the `backup` parameter in parentheses. If it's set, that parameter means the backup as it was at this revision. Only `-e` sets it, never the inventory",
        example: "param revision: revision(snapshot)?",
    },
    TypeEntry {
        name: "leases",
        doc: "`expire`, `keep` or `drop`, for `upload`. Only `-e` sets it, never the inventory",
        example: "param leases: leases = expire",
    },
    TypeEntry { name: "url", doc: "an http or https URL", example: "param peer_url: url" },
    TypeEntry {
        name: "host",
        doc: "the name of a host in the inventory; `host(GROUP)` accepts only hosts of that group",
        example: "param member: host(etcd)",
    },
    TypeEntry {
        name: "member",
        doc: "like `host(etcd)`, but also takes a member's name or ID. A member that is on none of the hosts counts as gone",
        example: "param leaving: list(member)",
    },
    TypeEntry { name: "version", doc: "a version, such as 3.5.16", example: "param to: version" },
    TypeEntry { name: "sha256", doc: "64 hexadecimal digits", example: "param sha256: sha256?" },
    TypeEntry {
        name: "enum",
        doc: "one of the listed words",
        example: "param size: enum(small, medium, large) = small",
    },
    TypeEntry {
        name: "list",
        doc: "several values of one type; comma-separated on the command line",
        example: "param new: list(host(etcd))?",
    },
    TypeEntry {
        name: "map",
        doc: "values of one type by name, from a mapping in the inventory or in `-e @FILE`. A loop goes through the names, and `lookup` gives a value",
        example: "param passwords: map(secret)",
    },
    TypeEntry {
        name: "secret",
        doc: "text that never appears in plans, logs, command lines or the journal",
        example: "param password: secret",
    },
];

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Bool => f.write_str("bool"),
            Type::Int => f.write_str("int"),
            Type::Mode => f.write_str("mode"),
            Type::Bytes => f.write_str("bytes"),
            Type::Duration => f.write_str("duration"),
            Type::Text => f.write_str("string"),
            Type::Path => f.write_str("path"),
            Type::Backup => f.write_str("backup"),
            Type::RevisionOf(backup) => write!(f, "revision({backup})"),
            Type::Url => f.write_str("url"),
            Type::Host => f.write_str("host"),
            Type::HostOf(group) => write!(f, "host({group})"),
            Type::Version => f.write_str("version"),
            Type::Sha256 => f.write_str("sha256"),
            Type::Enum(words) => write!(f, "enum({})", words.join(", ")),
            Type::List(of) => write!(f, "list({of})"),
            Type::Map(of) => write!(f, "map({of})"),
            Type::Secret => f.write_str("secret"),
            Type::Optional(of) => write!(f, "{of}?"),
            Type::Target => f.write_str("target"),
            Type::Snapshot => f.write_str("snapshot"),
        }
    }
}
