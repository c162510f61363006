//! What the control node remembers of its user's backups, in the state directory.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use runbook_backups::{Backups, Cluster};
use runbook_text::file::{dir_of, replace};
use sha2::{Digest as _, Sha256};

use crate::context::Context;

/// Its files have the place of a store.
const ENCRYPTED: &str = "encrypted-backups";

/// Without its `group_vars`, an inventory may name another store, which shows no earlier backup.
pub(crate) fn record_encryption(backups: &Backups, context: &Context) -> io::Result<()> {
    let file = encryption_file(backups.cluster(), context);
    if backups.keys().recipients.is_empty() {
        return fs::remove_file(file);
    }
    fs::create_dir_all(dir_of(&file))?;
    replace(&file, backups.store().place().as_os_str().as_bytes(), 0o600)
}

/// The store of this user's last routine backup of the cluster, if that was encrypted.
pub(super) fn last_encrypted_store(cluster: &Cluster, context: &Context) -> Option<PathBuf> {
    let store = fs::read(encryption_file(cluster, context)).ok()?;
    Some(OsStr::from_bytes(&store).into())
}

/// The cluster's name may be in `group_vars`, too, so it isn't part of the file's name.
fn encryption_file(cluster: &Cluster, context: &Context) -> PathBuf {
    let inventory = cluster.inventory.as_deref().unwrap_or_default();
    let identity = format!("{inventory} {}", cluster.hosts.join(" "));
    record_file(ENCRYPTED, identity.as_ref(), context)
}

pub(crate) fn record_file(kind: &str, store: &Path, context: &Context) -> PathBuf {
    let name = hex::encode(Sha256::digest(store.as_os_str().as_bytes()));
    context.environment.state_dir.join(kind).join(name)
}
