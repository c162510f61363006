//! Searches a host's files for a snapshot.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

use runbook_backups::{
    BackupError, BackupKeys, FileTree, MAX_TREE_FILES, PlainSnapshot, TREE_BLOCK_SIZE, TreeFile,
};
use runbook_host::{BadValue, ProgramContext};
use runbook_model::host::HostName;
use runbook_model::snapshot_name::HostPath;
use tokio::runtime::Handle;

use crate::real::disk::disk_files::Sent;
use crate::real::world::RealWorld;

impl RealWorld {
    pub fn backup_keys(&self) -> &BackupKeys {
        &self.state.settings.backup_keys
    }

    /// The host's files, with paths that start with `name` and a colon.
    pub(crate) fn host_tree(&self, host: HostName, name: &str) -> Arc<dyn FileTree> {
        Arc::new(HostTree {
            world: self.clone(),
            host,
            prefix: format!("{name}:"),
            runtime: Handle::current(),
        })
    }

    /// Fetches the snapshot at `HOST:/PATH`. Whoever has these keys can open that path afterwards.
    ///
    /// # Errors
    /// If the path can't be read, or doesn't lead to exactly one snapshot.
    pub async fn fetch_snapshot(
        self: Arc<Self>,
        host: HostName,
        path: &HostPath,
        keys: BackupKeys,
    ) -> Result<PlainSnapshot, BackupError> {
        if let Ok(access) = self.state.access(&host) {
            access.find_shell().await;
        }
        let tree = self.host_tree(host, &path.host);
        let path = path.to_string();
        tokio::task::spawn_blocking(move || PlainSnapshot::find(path.as_ref(), &tree, &keys))
            .await
            .unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
    }
}

struct HostTree {
    world: RealWorld,
    host: HostName,
    /// All paths start with this: the host as the operator named it, and a colon.
    prefix: String,
    runtime: Handle,
}

impl HostTree {
    fn ask(
        &self,
        path: &Path,
        compile: impl Fn(&ProgramContext<'_>, &str) -> Result<String, BadValue>,
    ) -> io::Result<Sent> {
        let path = path.to_string_lossy();
        let path = path.strip_prefix(&self.prefix).unwrap_or(&path);
        let sent =
            self.world.receive(&self.host, self.world.transfer(), |context| compile(context, path));
        self.runtime.block_on(sent).map_err(io::Error::other)
    }
}

impl FileTree for HostTree {
    fn list(&self, path: &Path) -> io::Result<Vec<TreeFile>> {
        let sent = self
            .ask(path, |context, path| runbook_host::list_files(context, path, MAX_TREE_FILES))?;
        let parse = |(size, rest): &(u64, String)| {
            let (modified_s, path) = rest.split_once(' ')?;
            Some(TreeFile {
                path: format!("{}{path}", self.prefix).into(),
                size: *size,
                modified_s: modified_s.parse().ok()?,
            })
        };
        sent.files.iter().map(parse).collect::<Option<_>>().ok_or_else(incomplete)
    }

    fn block(&self, path: &Path, number: u64) -> io::Result<Vec<u8>> {
        let sent = self.ask(path, |context, path| {
            runbook_host::send_block(context, path, TREE_BLOCK_SIZE, number)
        })?;
        sent.block.ok_or_else(incomplete)
    }

    fn open(&self, path: &Path) -> io::Result<File> {
        self.ask(path, runbook_host::send_upload)?.database.ok_or_else(incomplete)?.reopen()
    }
}

fn incomplete() -> io::Error {
    io::Error::other("the host's answer is incomplete")
}
