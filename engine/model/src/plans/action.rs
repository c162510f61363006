//! Actions: the smallest things that a run does to a host or a cluster, as data. The world carries
//! them out.
//!
//! An action is self-contained: absolute paths, owners and expected digests, with nothing left to
//! look up while it runs. Every action is idempotent: where the host is already in the wanted
//! state, it changes nothing and says so.

mod footprint;
mod resource;

use serde::{Deserialize, Serialize};

pub use footprint::{Footprint, RunsOn};
pub use resource::{
    CertificateChange, DataDirChange, FileState, LocalUse, Resource, ScratchUse, SystemChange,
    aside_within,
};

use crate::change::ClusterChange;
use crate::container::{Container, JoiningTwin};
use crate::data::ReplayBase;
use crate::facts::{DataDirOrigin, FileFacts, FileKind, SIGNATURE, sha256};
use crate::host::{HostName, ServiceManager};
use crate::key_coverage::PlannedKeys;
use crate::key_restore::KeyRestore;
use crate::keys::KeyName;
use crate::leases::LeaseEvidence;
use crate::package::PackageChange;
use crate::patch::FilePatch;
use crate::program_values::LateValues;
use crate::secret::SecretFile;
use crate::snapshot::SecretSources;
use crate::snapshot_name::SnapshotName;
use crate::tree::TreeChange;

/// Owner and permission bits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Access {
    /// Permission bits, as 0o644.
    pub mode: u32,
    /// Owner's name; none: the user that runbook works as.
    pub owner: Option<String>,
    /// Group's name; none: the owner's.
    pub group: Option<String>,
}

/// A change of some of the parts of an [`Access`]. The others stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AccessChange {
    pub mode: Option<u32>,
    pub owner: Option<String>,
    pub group: Option<String>,
}

impl AccessChange {
    pub fn applied_to(&self, before: &Access) -> Access {
        Access {
            mode: self.mode.unwrap_or(before.mode),
            owner: self.owner.clone().or_else(|| before.owner.clone()),
            group: self.group.clone().or_else(|| before.group.clone()),
        }
    }
}

/// What a written file is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum FileContent {
    /// A regular file with this text. Never a secret.
    Text(String),
    /// A file that doesn't count as runbook's own. Plans before version 4 have every edit this way.
    Edited { text: String },
    /// A file that keeps parts of a host's file, which may be secrets.
    Patched(Box<FilePatch>),
    /// A regular file from a template that uses secrets.
    Secret(Box<SecretFile>),
    /// A symbolic link. Its access doesn't matter.
    Link {
        /// Absolute path.
        target: String,
    },
}

impl FileContent {
    /// The whole text of a regular file, unless a template with secrets makes it. That of a patch
    /// must not be shown, and is unknown in a stored plan.
    pub fn text(&self) -> Option<&str> {
        match self {
            FileContent::Text(text) | FileContent::Edited { text } => Some(text),
            FileContent::Patched(patch) => patch.text.as_ref().map(|text| text.expose()),
            FileContent::Secret(_) | FileContent::Link { .. } => None,
        }
    }

    /// The file once it's written, except for its access.
    pub fn facts(&self) -> FileFacts {
        self.facts_with(None)
    }

    /// `lines` is the index of an edited text, which has its digest.
    pub(crate) fn facts_with(&self, lines: Option<crate::line::LineIndex>) -> FileFacts {
        let is_signed = self.text().is_some_and(|text| text.starts_with(SIGNATURE));
        let text_file = |digest: String, is_recorded: bool| FileFacts {
            kind: FileKind::File,
            ours: is_signed || is_recorded,
            edited: is_signed && !is_recorded,
            size: self.text().map_or(0, |text| text.len() as u64),
            sha256: Some(digest),
            content: self.text().map(str::to_owned),
            ..FileFacts::default()
        };
        match self {
            FileContent::Text(text) => text_file(sha256(text.as_bytes()), true),
            FileContent::Edited { text } => match lines {
                Some(index) => {
                    let file = text_file(index.sha256(), false);
                    FileFacts { lines: Some(Box::new(index)), ..file }
                }
                None => text_file(sha256(text.as_bytes()), false),
            },
            FileContent::Patched(patch) => text_file(patch.sha256.clone(), patch.is_own),
            FileContent::Secret(file) => FileFacts {
                kind: FileKind::File,
                ours: true,
                secret: true,
                sha256: file.text.as_ref().map(|text| sha256(text.expose().as_bytes())),
                ..FileFacts::default()
            },
            FileContent::Link { target } => FileFacts {
                kind: FileKind::Link,
                ours: true,
                size: target.len() as u64,
                target: Some(target.clone()),
                ..FileFacts::default()
            },
        }
    }
}

impl From<String> for FileContent {
    fn from(text: String) -> Self {
        FileContent::Text(text)
    }
}

impl From<&str> for FileContent {
    fn from(text: &str) -> Self {
        FileContent::Text(text.to_owned())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "action", rename_all = "kebab-case")]
pub enum Action {
    /// A system user and group exist.
    User {
        name: String,
        /// Home directory (not created).
        home: String,
    },
    /// A directory exists with this access (parents are made with 0755).
    Directory {
        /// Absolute path.
        path: String,
        access: Access,
    },
    /// Writes a file: under a temporary name, fsynced, then renamed.
    WriteFile {
        /// Absolute path.
        path: String,
        content: FileContent,
        access: Access,
    },
    /// A file has a line. The host edits the file as it is then; see [`crate::line::with_line`].
    Line {
        /// Absolute path.
        path: String,
        /// None: all lines that match are removed.
        line: Option<String>,
        /// Regular expression for the line to replace.
        pattern: Option<String>,
        /// For a file that doesn't exist yet.
        #[serde(default)]
        access: Access,
    },
    /// Removes a file or a symbolic link.
    RemoveFile {
        /// Absolute path.
        path: String,
        /// Otherwise, the host keeps the file for the undo.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        keeps_nothing: bool,
    },
    /// Changes the mode, owner or group of a file or a directory that exists.
    SetAccess {
        /// Absolute path.
        path: String,
        change: AccessChange,
        /// What the path has afterwards. None if it doesn't exist before the run.
        result: Option<Access>,
    },
    /// Changes a directory and everything in it.
    Tree {
        /// Absolute path.
        path: String,
        change: TreeChange,
    },
    /// Writes a file with the content of another one on the same host.
    CopyOver {
        /// Absolute path.
        source: String,
        /// Absolute path.
        dest: String,
        /// Without a mode, it gets that of the source.
        access: AccessChange,
    },
    /// A setting of the running kernel has this value.
    Sysctl { name: String, value: String },
    /// Changes packages other than etcd's.
    Package {
        /// As in the runbook: `*` is for all.
        name: String,
        change: PackageChange,
    },
    /// Reboots the host, once per step however often it is sent.
    Reboot {
        /// Seconds to wait until the host is back.
        wait_s: u64,
    },
    /// A file has a copy under another name, with its owner and mode.
    CopyFile {
        /// Absolute path.
        path: String,
        /// Absolute path of the copy; nothing is there yet.
        copy: String,
    },
    /// Copies a file from the control host: streamed, hashed on the way, renamed once the digest
    /// matches.
    Upload {
        /// Path on the control host.
        #[cfg_attr(test, schemars(with = "String"))]
        source: SnapshotName,
        /// Absolute path on the host.
        dest: String,
        /// Lower-case hex. None for files created during the run (certificates): those are compared
        /// when they are sent.
        sha256: Option<String>,
        /// Bytes; none as above.
        size: Option<u64>,
        access: Access,
        /// Content is a secret: never shown, never diffed.
        secret: bool,
        /// The file is a snapshot, and the host gets it without the leases that last up to this many
        /// seconds, and without their keys. `sha256` and `size` describe the original.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        without_leases_s: Option<u64>,
        /// Overrules `without_leases_s` for the leases that it names.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        lease_evidence: Option<Box<LeaseEvidence>>,
        /// The file is a snapshot that the run only restores, so the host may get it without its free
        /// pages. `sha256` and `size` describe the original.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        defragment: bool,
        /// The file is a snapshot, and the host gets it this many revisions further, because its tool
        /// can't bump them. `sha256` and `size` describe the original.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        bump: Option<i64>,
    },
    /// Removes a file that this run uploaded.
    RemoveUpload {
        /// Absolute path; must be under a directory that the run made.
        path: String,
    },
    /// Removes a directory that this run created, if it is empty.
    RemoveCreated {
        /// Absolute path.
        path: String,
        /// False only in plans of the first release, which removed new files this way.
        #[serde(default = "yes")]
        directory: bool,
    },
    /// Restores a file to its state before this step: the host kept a copy, or noted that there was
    /// none. Undo only.
    PutBack {
        /// Absolute path.
        path: String,
    },
    /// Installs packages of the distribution, without starting or enabling their own service.
    InstallPackages {
        /// Name and, optionally, version.
        packages: Vec<(String, Option<String>)>,
    },
    /// Unpacks the binaries of an uploaded release archive into a directory.
    InstallArchive {
        /// `.tar.gz` on the host, uploaded before.
        archive: String,
        /// Lower-case hex of the archive, checked again on the host.
        sha256: String,
        /// Directory for `etcd`, `etcdctl`, `etcdutl`.
        bin_dir: String,
        /// The release, as far as the archive's name says it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        version: Option<String>,
    },
    /// Copies one of etcd's binaries from a member's host, through the control host. It's renamed
    /// into place once its digest matches.
    CopyBinary {
        /// `etcd`, `etcdctl` or `etcdutl`.
        name: String,
        /// The hosts that have this file. The first one that can send it does.
        from: Vec<HostName>,
        /// Absolute path on those hosts, without links or scripts.
        source: String,
        /// Absolute path.
        dest: String,
        /// Lower-case hex.
        sha256: String,
        /// Bytes.
        size: u64,
        access: Access,
    },
    /// Creates the CA and certificates on the control host.
    IssueCertificates {
        /// Directory on the control host.
        dir: String,
        /// Cluster's name, for the CA's common name.
        cluster: String,
        /// Members to have server and peer certificates.
        members: Vec<CertificateRequest>,
        /// Days that leaves are valid.
        days: u32,
        /// Certificates that expire within this many seconds are reissued; none: within a day.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        renew_s: Option<u64>,
        /// Directory on the control host where replaced files are kept; files that this run already
        /// moved there stay.
        #[serde(default)]
        aside: String,
        /// Files that will be created or replaced, as far as the plan knows.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        makes: Vec<String>,
    },
    /// Writes files that a backup includes to the control host.
    RestoreSecrets {
        /// The backup.
        #[cfg_attr(test, schemars(with = "String"))]
        source: SnapshotName,
        /// Directory on the control host.
        dir: String,
        /// Directory on the control host where replaced files are kept.
        aside: String,
        /// Paths within `dir`.
        files: Vec<String>,
    },
    /// Replaces the CA on the control host, one state after the other.
    #[serde(alias = "rotate-authority")]
    RotateCa {
        /// Directory on the control host.
        dir: String,
        /// Cluster's name, for the new CA's common name.
        cluster: String,
        /// Members that must have certificates of the new CA before the old one is dropped.
        members: Vec<CertificateRequest>,
        /// The state to get to.
        to: Rotation,
        /// The directory on the control host with the new CA. Without it, a CA is created.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        from: Option<String>,
        /// The members' CA file, as PEM, if the directory has none.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        installed: Option<String>,
        /// As in `IssueCertificates`.
        aside: String,
    },
    /// Puts back the files that a run replaced on the control host, and moves away files that
    /// weren't there before. Undo only.
    ReinstateCertificates {
        /// Directory on the control host.
        dir: String,
        /// Where the former files are.
        aside: String,
        /// Their names in both.
        files: Vec<String>,
        /// Those that were there before the run. One without a copy was never replaced, and stays.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        existed: Vec<String>,
    },
    /// A service is in this state.
    Service {
        /// Unit name without `.service`, but with `.timer`, `.socket` or `.path`.
        unit: String,
        /// systemd, or runbook for a plain process.
        manager: ServiceManager,
        /// For a plain process.
        process: Option<ProcessSpec>,
        /// The state to reach.
        state: ServiceState,
        /// Whether it starts at boot; none: unchanged.
        enabled: Option<bool>,
        /// Seconds to wait for that state; zero: don't wait.
        wait_s: u64,
    },
    /// Starts, stops or restarts a static pod by moving its manifest.
    StaticPod {
        /// The pod's name, also the name of its process.
        name: String,
        /// Absolute path of the manifest in the kubelet's directory.
        manifest: String,
        /// Directory for the manifest while the pod is stopped, on the same file system.
        aside: String,
        /// The file in `aside`, if a person has moved the manifest there, perhaps under another name.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        moved_by_hand: Option<String>,
        /// The state to reach.
        state: ServiceState,
        /// Seconds to wait for it to get there. With 0, a stop only waits until its port is closed.
        wait_s: u64,
    },
    /// Starts, stops or restarts a member's container.
    Container {
        /// The member's `etcd_unit`, which stands for the member in a run.
        service: String,
        container: Container,
        /// On the host. A start waits until etcd has opened the database there.
        data_dir: String,
        /// The state to reach.
        state: ServiceState,
        /// Whether it stays stopped after a reboot. Otherwise it starts as it is defined.
        is_held: bool,
        /// Set if the member has to join the cluster first.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        join: Option<Box<JoiningTwin>>,
        /// Seconds to wait for that state; zero: a start doesn't wait.
        wait_s: u64,
    },
    /// Stops, starts or restarts a member's pod. A stopped pod is deleted, and kept by a finalizer.
    Pod {
        /// The member's `etcd_unit`, which stands for the member in a run.
        service: String,
        /// The state to reach.
        state: ServiceState,
        /// Set if the member has to join the cluster first.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        join: Option<Box<crate::pod::PodJoin>>,
        /// Seconds to wait for that state; zero: a start doesn't wait for the container.
        wait_s: u64,
    },
    /// systemd reloads its unit files.
    DaemonReload,
    /// Times small synced writes on the file system of a data directory. The times are kept in the
    /// run's state.
    MeasureDisk { data_dir: String },
    /// Restores a snapshot into a scratch directory on the host.
    TrialRestore {
        /// Tool to use: absolute path of etcdutl or etcdctl.
        tool: String,
        /// Snapshot on the host.
        snapshot: String,
        /// Scratch directory: `DATA_DIR.trial-RUN`. If the result is kept and the data directory is a
        /// mount point or a link, the host uses `DATA_DIR/.runbook-trial-RUN` instead.
        scratch: String,
        /// Member's name.
        name: String,
        /// Snapshot lacks the trailing hash and the operator allows it.
        skip_hash_check: bool,
        /// Set if the result stays for a later `RestoreDataDir`. Otherwise it's removed at once.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kept_for: Option<RestoredMember>,
    },
    /// Removes what a `TrialRestore` has kept. Undo only.
    RemoveTrial { scratch: String },
    /// Renames a data directory, on the same file system (its content, if it is a mount point).
    ArchiveDataDir {
        data_dir: String,
        /// New name.
        aside: String,
    },
    /// Undoes `ArchiveDataDir`: the current `data_dir` is renamed to `failed`, and `aside` back to
    /// `data_dir`.
    ReinstateDataDir {
        data_dir: String,
        /// Where the old data is.
        aside: String,
        /// Where to move the data that the failed run created.
        failed: String,
    },
    /// Restores a snapshot into a new directory next to the data directory, marks it, fsyncs it and
    /// renames it into place.
    RestoreDataDir {
        /// Tool: absolute path.
        tool: String,
        /// Snapshot on the host.
        snapshot: String,
        /// Data directory; must be absent or empty.
        data_dir: String,
        /// Directory for the write-ahead log, also absent or empty; none: in the data directory.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        wal_dir: Option<String>,
        /// Member's name.
        name: String,
        /// `--initial-cluster`.
        initial_cluster: String,
        /// `--initial-cluster-token`.
        token: String,
        /// `--initial-advertise-peer-urls`.
        peer_url: String,
        /// The revisions to skip, by `--bump-revision` with `--mark-compacted`.
        bump: Option<i64>,
        /// The tool has neither flag, so the `Upload` of the snapshot skips those revisions.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_bumped_by_upload: bool,
        /// Owner of the new tree, by name or number. Empty if systemd creates the user at each start.
        owner: String,
        /// As in `TrialRestore`.
        skip_hash_check: bool,
        /// Receipt to write next to the data directory.
        origin: DataDirOrigin,
        /// The `scratch` of a `TrialRestore` whose result is used, unless it has changed since.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        trial: Option<String>,
    },
    /// A copy of a member next to the running one: a separate cluster that only this host can
    /// reach.
    RehearseMember {
        /// The copy's directory, on the file system of the data directory: only these actions
        /// create, use and remove it.
        dir: String,
        /// What is done with it.
        part: Rehearsal,
    },
    /// Saves a snapshot of one member to the control host, verified, with a manifest next to it.
    SaveSnapshot {
        /// The member asked.
        member: HostName,
        /// Path on the control host; `.part` until complete.
        dest: String,
        /// Set if the data is taken from the member's disk: the absolute path of the etcd that applies
        /// the log to a temporary copy there.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        from_disk_with: Option<String>,
        /// The database that the log is applied to, if not the member's own.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        onto: Option<ReplayBase>,
        /// Set if the backup includes the cluster's secrets.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        secrets: Option<SecretSources>,
        /// What is known about the keys that the backup won't have.
        #[serde(default, skip_serializing_if = "PlannedKeys::is_empty")]
        keys: PlannedKeys,
        #[serde(default, skip_serializing_if = "BackupPurpose::is_routine")]
        purpose: BackupPurpose,
        /// What is known to be wrong before a routine backup. The action saves it, and then fails.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        faults: Vec<String>,
        /// A backup for a store stays in a private file on the control host until
        /// [`Action::StoreBackup`], so that a recovery doesn't depend on the store.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_held: bool,
    },
    /// Moves a held backup into its store. If that fails, it encrypts the private file, and only warns.
    StoreBackup {
        /// As in [`Action::SaveSnapshot`].
        dest: String,
    },
    /// Copies a stopped member's data to an empty directory, compares it, and renames the old directory.
    MoveDataDir {
        from: String,
        to: String,
        /// The new name of `from`. A number is added if it is taken.
        aside: String,
    },
    /// Writes a file on the control host, which only the operator can read.
    Download {
        source: DownloadSource,
        /// Path on the control host.
        dest: String,
    },
    /// Changes the cluster through etcd's own API.
    ChangeCluster {
        /// What is changed.
        change: ClusterChange,
        /// Hexadecimal: any other cluster refuses the change; none: unknown at plan time.
        cluster_id: Option<String>,
        /// Members to call, in this order; the first that can answers for the cluster.
        through: Vec<HostName>,
    },
    /// Writes keys through etcd's own API, each only if it's as planned.
    RestoreKeys {
        restore: Box<KeyRestore>,
        /// Puts back what the same action without `undo` wrote.
        undo: bool,
    },
    /// Runs a shell command.
    Shell {
        /// Program for `sh -c`, from the runbook's own text (never from data).
        script: String,
        /// Values that the script sees as environment variables.
        env: Vec<(String, String)>,
        /// Skipped when this path exists.
        creates: Option<String>,
        /// Skipped when this program succeeds. It sees the same variables.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        check: Option<String>,
        /// Declared to change nothing.
        read_only: bool,
        #[serde(default, skip_serializing_if = "LateValues::is_empty")]
        late: LateValues,
    },
}

impl Action {
    /// The path and the patch, if it patches a file.
    pub fn patch(&self) -> Option<(&str, &FilePatch)> {
        match self {
            Action::WriteFile { path, content: FileContent::Patched(patch), .. } => {
                Some((path, patch))
            }
            _ => None,
        }
    }

    /// Whether it's a trial restore whose result stays.
    pub const fn is_kept_trial(&self) -> bool {
        matches!(self, Action::TrialRestore { kept_for: Some(_), .. })
    }

    pub const fn is_reboot(&self) -> bool {
        matches!(self, Action::Reboot { .. })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum DownloadSource {
    /// An absolute path on the host.
    File(String),
    /// A snapshot of the host's member, without any revision of the keys with this prefix.
    SnapshotWithout(#[cfg_attr(test, schemars(with = "String"))] KeyName),
}

/// What a backup is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum BackupPurpose {
    /// Its runbook does nothing else to the cluster.
    #[default]
    Routine,
    /// Its runbook also changes the cluster.
    Precaution,
    /// The undo of `restore-keys` reads it. It has the damage that the run repairs.
    KeyUndo,
}

impl BackupPurpose {
    pub fn is_routine(&self) -> bool {
        *self == Self::Routine
    }
}

/// What a restore writes into a member's data, as in `RestoreDataDir`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RestoredMember {
    pub initial_cluster: String,
    pub token: String,
    pub peer_url: String,
    pub bump: Option<i64>,
}

impl RestoredMember {
    /// None unless the action is a `RestoreDataDir`.
    pub fn of(action: &Action) -> Option<Self> {
        match action.clone() {
            Action::RestoreDataDir {
                initial_cluster,
                token,
                peer_url,
                bump,
                is_bumped_by_upload,
                ..
            } => Some(Self {
                initial_cluster,
                token,
                peer_url,
                bump: if is_bumped_by_upload { None } else { bump },
            }),
            _ => None,
        }
    }
}

/// The steps of a CA rotation, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum Rotation {
    /// A new CA is created and trusted next to the old one, which still issues certificates.
    Add,
    /// The new CA issues certificates from now on; both are trusted.
    Switch,
    /// The old CA is no longer trusted.
    Drop,
}

/// The steps of a rehearsal with the copy of a member, in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "part", rename_all = "kebab-case")]
pub enum Rehearsal {
    /// Creates a new directory for the copy; copies that crashed rehearsals left behind are stopped
    /// and removed.
    Prepare {
        /// The user that will run it.
        user: String,
    },
    /// Starts the copy, on sockets in its own directory, and waits for a leader.
    Start {
        /// Absolute path of the binary.
        etcd: String,
        /// Absolute path of etcdctl.
        etcdctl: String,
        /// Member's name.
        name: String,
        /// The user that runs it.
        user: String,
        /// Its quota: enough for the snapshot.
        quota_bytes: u64,
        /// Seconds to wait until it answers.
        wait_s: u64,
        /// Seconds after which it stops by itself, whatever happens to the run.
        life_s: u64,
    },
    /// Checks that it is the restored cluster with the content of the snapshot.
    ReadBack {
        /// Absolute path of etcdctl.
        etcdctl: String,
        /// Cluster id as predicted from its token, decimal.
        cluster_id: String,
        /// Revision right after the restore.
        revision: i64,
        /// Live keys at that revision; none: they can't be counted without a password.
        keys: Option<u64>,
    },
    /// Stops it and removes its directory.
    Remove,
}

/// A member, or a client on a host, that needs a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CertificateRequest {
    /// Member's name: common name and file name.
    pub name: String,
    /// DNS names.
    pub dns: Vec<String>,
    /// Addresses.
    pub ips: Vec<String>,
    /// Names and addresses that only the server certificate needs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_server_names: Vec<String>,
    /// Names and addresses that only the peer certificate needs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_peer_names: Vec<String>,
    /// For clients: a server certificate.
    #[serde(default = "yes", skip_serializing_if = "is_true")]
    pub server: bool,
    /// For other members: a peer certificate.
    #[serde(default = "yes", skip_serializing_if = "is_true")]
    pub peer: bool,
    /// The names in another tool's server certificate, which the new one replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_names: Option<CertificateNames>,
    /// The same for the peer certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_names: Option<CertificateNames>,
    /// For a client on a host, such as an API server: the names in its certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_names: Option<CertificateNames>,
}

/// The names that a certificate was issued for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CertificateNames {
    pub common_name: Option<String>,
    /// DNS names and addresses, from the subject alternative names.
    pub sans: Vec<String>,
}

/// The default of fields that some releases don't write.
fn yes() -> bool {
    true
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn is_true(value: &bool) -> bool {
    *value
}

/// How to run etcd as a plain process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ProcessSpec {
    /// Absolute path of the binary.
    pub binary: String,
    /// Environment file with its settings.
    pub config: String,
    /// Directory of pid file and log.
    pub run_dir: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "lowercase")]
pub enum ServiceState {
    Running,
    Stopped,
    /// Stopped if it runs, then started.
    Restarted,
    /// Asked to read its configuration again if it runs, or else started. Only for units.
    Reloaded,
}

/// How an action ended on a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
pub enum Outcome {
    /// Done; `changed` is false if there was nothing to do.
    Done {
        /// Whether anything was changed.
        changed: bool,
    },
    /// It ran and failed.
    Failed {
        /// Exit status, where there is one.
        status: Option<i32>,
        /// What went wrong, in one sentence.
        reason: String,
        /// End of its output, escaped.
        output: String,
    },
    /// Unknown (connection lost, timeout): probe before doing anything else.
    Unknown { reason: String },
    /// Not started, because an earlier action of the same step failed.
    NotStarted,
}
