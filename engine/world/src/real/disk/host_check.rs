//! Checks the database of a stopped member on its host, with etcd's own tool.
//!
//! The tool finds corrupt pages, but few flipped bits in keys and values. So it can show that etcd may
//! write into a file, but can't replace our verification of data that a recovery keeps.

use std::time::Duration;

use runbook_model::facts::HostFacts;
use runbook_model::host::MemberSpec;

use super::disk_error::DiskError;
use super::disk_files::Transfer;
use crate::real::world::RealWorld;

/// The tool waits forever for a database that etcd has opened meanwhile.
const LEAST_SECONDS: u64 = 20;
const SLOWEST_BYTES_PER_SECOND: u64 = 20 << 20;

impl RealWorld {
    /// Returns a hash of all records.
    ///
    /// # Errors
    /// If the host has no such tool, or the tool doesn't accept the database.
    pub async fn check_on_host(
        &self,
        spec: &MemberSpec,
        facts: &HostFacts,
    ) -> Result<String, DiskError> {
        // A script may do more than run the tool.
        let tool = facts.restore_tool();
        let tool = tool.and_then(|tool| facts.binaries.binary_of(&tool.path));
        let tool = tool.ok_or(DiskError::NoRestoreTool)?;
        let dir = facts.data_dirs.get(&spec.data_dir);
        let bytes = dir.and_then(|dir| dir.database_bytes).unwrap_or(0);
        let limit_s = LEAST_SECONDS + bytes / SLOWEST_BYTES_PER_SECOND;

        let usual = self.transfer();
        let transfer = Transfer { idle: usual.idle + Duration::from_secs(limit_s), ..usual };
        let sent = self.receive(&spec.host, transfer, |context| {
            runbook_host::check_database(context, spec, tool, limit_s)
        });
        sent.await?.checked.ok_or(DiskError::NotSent("hash"))
    }
}
