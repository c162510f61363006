//! The database file of a running member, for a snapshot over a slow link.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use runbook_backups::TemporaryFile;
use runbook_host::text::escape_line;
use runbook_model::facts::V2Query;
use runbook_model::host::{HostName, MemberSpec};
use runbook_run::world::{Progress, async_trait};
use runbook_snapshot::StreamDigest;

use crate::etcd::DatabaseFile;
use crate::real::disk::disk_error::DiskError;
use crate::real::host_access::HostAccess;
use crate::real::transfer::meter::tell_order;
use crate::real::transfer::remote_file::RemoteFile;
use crate::real::world::RealWorld;

struct MemberFile {
    world: RealWorld,
    host: HostName,
    path: String,
}

impl RealWorld {
    /// None unless the host is known to respond over SSH. A snapshot doesn't need the host, so it must
    /// not wait for a login that fails.
    pub(crate) fn member_file(&self, spec: &MemberSpec) -> Option<Arc<dyn DatabaseFile>> {
        let HostAccess::Shell(link) = self.state.access(&spec.host).ok()? else {
            return None;
        };
        if link.is_local() || !self.state.seen_members.contains(&spec.host) {
            return None;
        }
        Some(Arc::new(MemberFile {
            world: self.clone(),
            host: spec.host.clone(),
            path: format!("{}/db", V2Query::of(spec).snap_dir),
        }))
    }
}

impl fmt::Debug for MemberFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.path)
    }
}

#[async_trait]
impl DatabaseFile for MemberFile {
    async fn block(&self, size: u64, number: u64) -> Result<Vec<u8>, String> {
        let sent = self.world.receive_briefly(&self.host, |context| {
            runbook_host::send_block(context, &self.path, size, number)
        });
        let block = sent.await.and_then(|sent| sent.block.ok_or(DiskError::NotSent("block")));
        block.map_err(|error| error.to_string())
    }

    async fn fetch(&self, range: Range<u64>, copy: &TemporaryFile) -> Result<StreamDigest, String> {
        let file = RemoteFile {
            world: &self.world,
            host: &self.host,
            path: &self.path,
            size: range.end,
            // One core outruns a slow link, and the member needs the others.
            cores: 1,
        };
        let fetched = file.fetch_compressed(range.start, copy).await;
        fetched.map_err(|error| error.to_string())
    }

    fn report_unused(&self, why: &str) {
        let why = escape_line(why.as_bytes());
        tracing::debug!(host = %self.host, why, "uncompressed snapshot");
        tell_order(Progress::Line(format!("the snapshot travels uncompressed: {why}")));
    }
}
