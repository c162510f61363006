//! Why a backup can't be stored, found or removed.

use std::io;
use std::path::{Path, PathBuf};

use runbook_model::format::Newer;
use runbook_model::units::bytes;
use runbook_text::command::{BACKUPS, KEYS, STATUS};

use crate::backup::{Doubt, Unusable};
use crate::protection::Unread;
use crate::revisions::MissingRevision;
use crate::search::SearchError;
use crate::silence::Silence;
use crate::temporary_file::temporary_dir;

#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error("cannot {doing} `{}`: {source}", path.display())]
    File { doing: &'static str, path: PathBuf, source: io::Error },
    #[error("cannot unpack `{}` in `{}`: {source}", path.display(), dir.display())]
    Unpack { path: PathBuf, dir: PathBuf, source: io::Error },
    #[error(transparent)]
    Search(#[from] SearchError),
    #[error("cannot read `{}`: {source}", path.display())]
    Source { path: PathBuf, source: io::Error },
    #[error("`{}` names a file on a host, and there is no inventory to reach it with", .0.display())]
    OnHost(PathBuf),
    /// A bucket's server refused something, or can't be reached.
    #[error("cannot {doing} `{}`: {why}", url.display())]
    Bucket {
        doing: &'static str,
        url: PathBuf,
        why: String,
        help: &'static str,
        /// The server's code for the error, if it has answered.
        code: Option<String>,
    },
    #[error(transparent)]
    Silent(#[from] Silence),
    #[error("the server of `{}` {what} conditional writes (`{header}`), which keep a backup from being overwritten", url.display())]
    NoConditions { url: PathBuf, what: &'static str, header: &'static str },
    #[error("the value of {setting} is invalid")]
    InvalidSetting { setting: &'static str, help: &'static str },
    #[error("{risk}; `{setting}` may be set in {vault}")]
    UnreadSetting { setting: &'static str, risk: String, vault: String },
    #[error("the backup wouldn't be encrypted: `{0}` is set, but `backup_recipients` isn't")]
    MisspelledRecipients(String),
    #[error("no signature would be checked: `{0}` is set, but `backup_signers` isn't")]
    MisspelledSigners(String),
    #[error("the last backup is {protection}, but this one wouldn't be: `{setting}` isn't set")]
    LessProtection { setting: &'static str, protection: &'static str },
    #[error("line {line} of `{}` is neither `[profile]` nor `name = value`", path.display())]
    InvalidProfile { path: PathBuf, line: usize },
    #[error("AWS' files have no profile `{0}`")]
    NoProfile(String),
    #[error("the AWS profile `{profile}` logs in with `{setting}`, but {why}")]
    ProfileLogin { profile: String, setting: String, why: String },
    #[error("`{}` has {} free, but the snapshot needs {}", dir.display(), bytes(*free), bytes(*needed))]
    NoRoom { dir: PathBuf, needed: u64, free: u64 },
    #[error("`{}` isn't a snapshot: its content goes on after {}, which is far more than its start declares", path.display(), bytes(*limit))]
    TooLarge { path: PathBuf, limit: u64 },
    #[error("there are no credentials for `{}`", url.display())]
    NoCredentials { url: PathBuf, help: &'static str },
    #[error("`{}` isn't the URL of a bucket or an object", .0.display())]
    InvalidUrl(PathBuf),
    #[error("key {number} in `backup_recipients` isn't a public age or SSH key")]
    InvalidRecipient { number: usize },
    #[error("`{}` is encrypted, and there is no key for it", .0.display())]
    Encrypted(PathBuf),
    #[error("`{}` isn't encrypted for the key in `{}`", path.display(), identity.display())]
    OtherKey { path: PathBuf, identity: PathBuf },
    #[error("`{}` has no private key that can be used: {why}", path.display())]
    NoPrivateKey { path: PathBuf, why: &'static str },
    #[error("`{}` is protected by a passphrase, and there is no terminal to ask on", .0.display())]
    NoPassphrase(PathBuf),
    #[error("wrong passphrase for `{}`", .0.display())]
    WrongPassphrase(PathBuf),
    #[error("new backups aren't encrypted for the key in `{}`", .0.display())]
    NotARecipient(PathBuf),
    #[error("`{id}` isn't a missing backup")]
    NotMissing { id: String },
    #[error(
        "the snapshot lacks the Job that has taken it, so the member `{member}` is behind its cluster; no backup was saved"
    )]
    LaggingMember { member: String },
    #[error("line {line} of `{}` isn't an allowed signer: {why}", path.display())]
    InvalidSigner { path: PathBuf, line: usize, why: &'static str },
    #[error("`{}` allows the key in `{}` only at other times, so a backup from now would be refused", signers.display(), key.display())]
    ExpiredSigner { key: PathBuf, signers: PathBuf },
    #[error("`{}` requires signed backups, and there is no key to sign with", .0.display())]
    NotSigned(PathBuf),
    #[error("the key in `{}` isn't allowed in `{}`, so its backups would be refused", key.display(), signers.display())]
    UnknownSigner { key: PathBuf, signers: PathBuf },
    #[error("cannot write a temporary file in `{}`: {source}", dir.display())]
    Temporary { dir: PathBuf, source: io::Error },
    /// The backup itself is damaged. Another one may be used instead.
    #[error("{} can't be restored: {}", .0.id, .0.why)]
    Unusable(Unusable),
    #[error("there is no backup store `{}`", .0.display())]
    NoStore(PathBuf),
    #[error("`{}` would be on the wrong disk: `{}` lists `{}`, but nothing is mounted there", dir.display(), defined_in.display(), point.display())]
    NotMounted { dir: PathBuf, point: PathBuf, defined_in: PathBuf },
    #[error("the latest backup is suspect: {why}")]
    Suspect { why: String, choices: [String; 2] },
    #[error("there is no {which} in `{}`", store.display())]
    NotFound { which: String, store: PathBuf },
    #[error(transparent)]
    MissingRevision(Box<MissingRevision>),
    #[error("no {which} in `{}` can be restored: {}", store.display(), reasons.join("; "))]
    AllUnusable { which: String, store: PathBuf, reasons: Vec<String> },
    #[error("`{}` has backups of another cluster: `{id}` is of {other}, not of {wanted}", store.display())]
    OtherCluster { store: PathBuf, id: String, other: String, wanted: String },
    #[error("`{}` has backups of several clusters, and nothing shows which one this is; their last backups are {}", store.display(), choices.join(" and "))]
    SeveralClusters { store: PathBuf, choices: Vec<String> },
    #[error("there is no timeline `{0}`")]
    NoTimeline(String),
    #[error("timeline `{0}` has this cluster's latest backup")]
    CurrentTimeline(String),
    #[error("backups aren't pruned because of `{}`: {}", .0.id, .0.why)]
    NewerInStore(Unusable),
    #[error("the newest backup, `{id}`, is from the future")]
    FromFuture { id: String },
}

impl BackupError {
    pub(crate) fn file(doing: &'static str, path: &Path, source: io::Error) -> Self {
        Self::File { doing, path: path.to_owned(), source }
    }

    pub(crate) fn source(path: &Path, source: io::Error) -> Self {
        let path = path.to_owned();
        Self::Source { path, source }
    }

    pub(crate) fn unpack(path: &Path, error: io::Error) -> Self {
        let path = path.to_owned();
        let dir = temporary_dir();
        Self::within(error, |source| Self::Unpack { path, dir, source })
    }

    pub(crate) fn is_missing_object(&self) -> bool {
        matches!(self, Self::Bucket { code: Some(code), .. } if code == "NoSuchKey" || code == "BlobNotFound")
    }

    pub(crate) fn unusable(id: &str, why: String) -> Self {
        Self::Unusable(Unusable::new(id, why))
    }

    /// The error of a stream that has this one inside, or else what `otherwise` makes of it.
    pub(crate) fn within(error: io::Error, otherwise: impl FnOnce(io::Error) -> Self) -> Self {
        error.downcast().unwrap_or_else(otherwise)
    }

    /// The same as a problem of one backup, whose part `what` couldn't be read. None if it concerns
    /// the whole store, such as a server that is down.
    pub(crate) fn about_backup(&self, id: &str, what: &str) -> Option<Self> {
        let (why, doubt) = match self {
            Self::File { source, .. } => (format!("{what} can't be read: {source}"), None),
            Self::Bucket { code: Some(code), why, .. } => match code.as_str() {
                "InvalidObjectState" | "BlobArchived" => {
                    ("it is archived".to_owned(), Some(Doubt::Archived))
                }
                "NoSuchBucket" | "ContainerNotFound" => return None,
                _ => (format!("{what} can't be read: {why}"), Some(Doubt::Refused)),
            },
            _ => return None,
        };
        let id = id.to_owned();
        Some(Self::Unusable(Unusable { id, why, doubt }))
    }

    /// Whether another object already has the name.
    pub(crate) fn is_taken(&self) -> bool {
        matches!(self, Self::File { source, .. } if source.kind() == io::ErrorKind::AlreadyExists)
    }

    /// How to fix it.
    #[allow(clippy::too_many_lines, reason = "a table with one arm for each error")]
    pub fn help(&self) -> String {
        match self {
            Self::File { source, .. } if source.kind() == io::ErrorKind::InvalidData => {
                "check the file's content; a text file must be saved as UTF-8"
            }
            Self::File { doing: "read", .. } => "check the path and its permissions",
            Self::File { .. } => {
                "check that the directory exists, is writable and has enough free space"
            }
            Self::Bucket { help, .. }
            | Self::NoCredentials { help, .. }
            | Self::InvalidSetting { help, .. } => help,
            Self::MissingRevision(missing) => missing.help(),
            Self::Silent(silence) => return silence.help.clone(),
            Self::Search(error) => error.help(),
            Self::Source { .. } => {
                "check the path and its permissions; on a host, `--become` reads it as root"
            }
            Self::OnHost(_) => {
                return format!(
                    "copy it to the control node, or use it with `-i` in {KEYS} or as `-e snapshot=` of a restore"
                )
            }
            Self::InvalidUrl(_) => {
                "write it as `s3://bucket/path`, `gs://bucket/path` or `az://container/path`"
            }
            Self::NoPassphrase(_) => {
                "run this on a terminal, or set `backup_passphrase_file` in the inventory"
            }
            Self::WrongPassphrase(_) => {
                "try again; if the inventory sets `backup_passphrase_file`, check that file"
            }
            Self::NotARecipient(_) => {
                "add its public key to `backup_recipients`, or change `backup_identity`"
            }
            Self::LaggingMember { .. } => return format!("on a control node, {STATUS} shows why"),
            Self::NotMissing { .. } => return format!("{BACKUPS} lists the ones that are"),
            Self::InvalidRecipient { .. } => {
                "write keys such as `age1...` or `ssh-ed25519 ...`, separated by commas"
            }
            Self::Encrypted(_) => {
                "set `backup_identity` in the inventory to the file with a recipient's private key"
            }
            Self::OtherKey { .. } => {
                return format!(
                    "{backups} lists the keys that can decrypt it: set `backup_identity` to the file with one of them",
                    backups = BACKUPS.with("--format json")
                )
            }
            Self::NoPrivateKey { .. } => "use a file that `age-keygen` or `ssh-keygen` wrote",
            Self::InvalidSigner { .. } => {
                "write lines such as `ops@example.com ssh-ed25519 AAAA...`; `man ssh-keygen` explains the format"
            }
            Self::NotSigned(_) => {
                "set `backup_signing_key` in the inventory to the file with a private SSH key"
            }
            Self::UnknownSigner { .. } => {
                "add its public key to that file, or change `backup_signing_key` in the inventory"
            }
            Self::Temporary { .. } | Self::NoRoom { .. } => {
                "free some space; TMPDIR chooses another directory"
            }
            Self::Unpack { source, .. } if source.kind() == io::ErrorKind::Unsupported => {
                "unpack it with `unzip FILE` or `7z x FILE`, and name the file that comes out"
            }
            Self::Unpack { .. } => {
                "the file is corrupt, or there is too little space; TMPDIR chooses another directory"
            }
            Self::NotMounted { .. } => "mount it on the control node, or choose another directory",
            Self::NoStore(_) => {
                "create the directory or mount its file system, or change `backup_store` in the inventory"
            }
            Self::Unusable(Unusable {
                doubt: Some(doubt), ..
            }) => return doubt.help(),
            Self::NewerInStore(_) => Newer::HELP,
            Self::NoConditions { .. } => {
                "if only one machine saves this cluster's backups, set `backup_conditional_writes=false` in the inventory"
            }
            Self::UnreadSetting { .. } => Unread::HELP,
            Self::MisspelledSigners(_) => "correct the name",
            Self::MisspelledRecipients(_) => {
                "correct the name. If it is another tool's variable, set `backup_recipients` to an empty value"
            }
            Self::LessProtection { setting, .. } => {
                return format!(
                    "set it in the inventory, or run the command in the directory with your `group_vars`. To do without it from now on, add `-e {setting}=` once"
                )
            }
            Self::InvalidProfile { .. } => "correct the line, or start it with `#`",
            Self::NoProfile(_) => "correct `AWS_PROFILE`, or add the profile to `~/.aws/config`",
            Self::ProfileLogin { .. } => {
                "`aws configure export-credentials` has to work with this profile, and may need `aws sso login` first; or set `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`"
            }
            Self::TooLarge { .. } => "check that it's the right file",
            Self::ExpiredSigner { .. } => {
                "check `valid-after` and `valid-before` in that file and the control node's clock, or change `backup_signing_key`"
            }
            Self::Unusable(_) => {
                return format!("{BACKUPS} lists the others; `-e snapshot=FILE` restores any snapshot file")
            }
            Self::Suspect { choices: [earlier, latest], .. } => {
                return format!(
                    "name the one that you want; for a restore, that is `-e snapshot={earlier}`, or `-e snapshot={latest}`"
                );
            }
            Self::NotFound { .. } => {
                return format!(
                    "{BACKUPS} lists them, and `backup.etcdrb` takes one. If they are elsewhere, set `backup_store` in the inventory; `restore.etcdrb` restores any snapshot file with `-e snapshot=FILE`"
                )
            }
            Self::AllUnusable { .. } => {
                return format!(
                    "{backups} checks all of them; `-e snapshot=FILE` restores any snapshot file",
                    backups = BACKUPS.with("verify --all")
                )
            }
            Self::OtherCluster { .. } => {
                "set `backup_store` in the inventory to a place that only this cluster uses; `-e snapshot=FILE` restores any snapshot file"
            }
            Self::SeveralClusters { .. } => {
                return format!(
                    "{BACKUPS} lists their timelines; to restore one of the backups, add `-e snapshot=NAME`"
                )
            }
            Self::NoTimeline(_) | Self::CurrentTimeline(_) => {
                return format!("name another one from {BACKUPS}; nothing was removed")
            }
            Self::FromFuture { .. } => "check the clock of the control node; nothing was removed",
        }.to_owned()
    }
}

impl Doubt {
    fn help(self) -> String {
        match self {
            Self::Newer => Newer::HELP,
            Self::Archived => {
                return format!(
                    "have the provider bring its files back from the archive, or name another backup from {BACKUPS}"
                )
            }
            Self::Refused => {
                return format!(
                    "check what these credentials may read, or name another backup from {BACKUPS}"
                )
            }
        }.to_owned()
    }
}
