//! A verb, and what the catalogue says about it.

use super::{Argument, VERBS};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Verb {
    /// `install etcd`
    Install,
    /// `user NAME home PATH`
    User,
    /// `directory PATH mode M owner U`
    Directory,
    /// `template NAME to PATH mode M owner U`
    Template,
    /// `upload FILE to PATH mode M owner U`
    Upload,
    /// `copy PATH to PATH mode M owner U`
    Copy,
    /// `download PATH to FILE`
    Download,
    /// `link PATH to TARGET`
    Link,
    /// `file PATH absent`
    File,
    /// `line TEXT in PATH matching PATTERN`
    Line,
    /// `sysctl NAME = VALUE`
    Sysctl,
    /// `package NAME present|latest|absent version V`
    Package,
    /// `reboot within T if changed`
    Reboot,
    /// `remove-upload PATH`
    RemoveUpload,
    /// `issue-certificates days N renew WITHIN`
    IssueCertificates,
    /// `restore-secrets from PATH replace BOOL`
    RestoreSecrets,
    /// `rotate-ca add|switch|drop`
    RotateCa,
    /// `install-certificates`
    InstallCertificates,
    /// `install-client-certificates`
    InstallClientCertificates,
    /// `client-certificate NAME to PATH`
    ClientCertificate,
    /// `uninstall etcd`
    Uninstall,
    /// `configure member state new|existing`
    Configure,
    /// `setting NAME to VALUE of SERVICE`
    Setting,
    /// `serve-tls`
    ServeTls,
    /// `trust-peers`
    TrustPeers,
    /// `service NAME running|stopped|restarted`
    Service,
    /// `measure-disk`
    MeasureDisk,
    /// `trial-restore PATH`
    TrialRestore,
    /// `move data-dir to PATH`
    Move,
    /// `archive data-dir`
    Archive,
    /// `restore data-dir from PATH bump N`
    Restore,
    /// `save-snapshot to PATH`
    SaveSnapshot,
    /// `restore-keys PREFIX from PATH changed WHAT extra WHAT backup PATH`
    RestoreKeys,
    /// `delete-keys PREFIX backup PATH leases WHAT`
    DeleteKeys,
    /// `put-key KEY value TEXT | from PATH | using TEMPLATE`
    PutKey,
    /// `etcd-role NAME read PREFIX`
    EtcdRole,
    /// `etcd-user NAME password SECRET role ROLE`
    EtcdUser,
    /// `auth enabled|disabled`
    Auth,
    /// `add-member as learner|voter`
    AddMember,
    /// `promote-member lag N`
    PromoteMember,
    /// `remove-member of TARGET`
    RemoveMember,
    /// `update-member`
    UpdateMember,
    /// `move-leader`
    MoveLeader,
    /// `compact keep N`
    Compact,
    /// `defragment above BYTES`
    Defragment,
    /// `disarm nospace`
    Disarm,
    /// `check-data VERSION`
    CheckData,
    /// `enable-downgrade VERSION`
    EnableDowngrade,
    /// `cancel-downgrade`
    CancelDowngrade,
    /// `print TEXT`. The checker turns it into [`Self::Shell`].
    Print,
    /// `shell TEXT creates PATH | check TEXT | changes nothing`
    Shell,
}

/// What a verb does to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VerbEffect {
    /// Reads only.
    Reads,
    /// Changes files, packages or users on the host, but not the running member.
    ChangesHost,
    /// A voter may stop.
    StopsVoter,
    /// A member starts.
    StartsMember,
    /// The data directory is renamed to a backup name.
    ArchivesData,
    /// The data directory is replaced.
    ReplacesData,
    /// A member is added to the cluster.
    AddsMember,
    /// A learner gets a vote.
    AddsVoter,
    /// A member is removed from the cluster.
    RemovesMember,
    /// The peer URL of a member changes.
    ChangesPeerUrl,
    /// Leadership moves to another member.
    MovesLeader,
    /// Old revisions can no longer be read.
    DropsHistory,
    /// Keys are put or deleted.
    WritesKeys,
    /// Users, roles, or whether clients have to log in.
    ChangesAccess,
    /// A member doesn't answer for a while.
    PausesMember,
    /// An alarm is cleared, so the cluster accepts writes again.
    ClearsAlarm,
    /// A downgrade begins or ends.
    PreparesDowngrade,
    /// Files are written on this machine.
    WritesControlHost,
    /// Unknown effect.
    Opaque,
}

#[derive(Clone, Copy, Debug)]
pub struct VerbEntry {
    pub verb: Verb,
    pub name: &'static str,
    pub arguments: &'static [Argument],
    pub effects: &'static [VerbEffect],
    pub rules: super::VerbRules,
    /// How the verb is undone automatically. None if only the author's `undo` can do that.
    pub undo: Option<&'static str>,
    /// One-line description.
    pub doc: &'static str,
    pub example: &'static str,
}

impl Verb {
    pub fn entry(self) -> &'static VerbEntry {
        // INVARIANT: a test checks that every verb has an entry.
        VERBS.iter().find(|e| e.verb == self).unwrap_or(&VERBS[0])
    }

    pub fn rules(self) -> &'static super::VerbRules {
        &self.entry().rules
    }

    /// As written in a runbook.
    pub fn as_str(self) -> &'static str {
        self.entry().name
    }

    /// The verb of this name.
    pub fn parse(name: &str) -> Option<Self> {
        VERBS.iter().find(|e| e.name == name).map(|e| e.verb)
    }
}

impl VerbEntry {
    /// The labels and fixed words of its arguments.
    pub fn words(&self) -> impl Iterator<Item = &'static str> {
        let arguments = self.arguments.iter();
        arguments.flat_map(|a| a.ty.words().iter().copied().chain(a.label))
    }
}
