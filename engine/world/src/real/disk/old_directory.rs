//! Makes a snapshot of a data directory that no member uses.

use std::path::Path;
use std::time::Duration;

use runbook_backups::PlainSnapshot;
use runbook_model::host::{HostName, MemberSpec};

use super::disk_error::DiskError;
use super::replay::Recovery;
use super::replayer::Replayer;
use crate::frame;
use crate::real::world::RealWorld;

/// As long as the shipped runbooks allow for saving a snapshot.
const REPLAY_LIMIT: Duration = Duration::from_secs(30 * 60);

impl RealWorld {
    /// False if the host can't be asked. Whatever reads the path next reports that.
    pub async fn is_data_directory(&self, host: &HostName, path: &str) -> bool {
        if let Ok(access) = self.state.access(host) {
            access.find_shell().await;
        }
        let database = Path::new(path).join("member/snap/db");
        let listed = self.receive_briefly(host, |context| {
            runbook_host::list_files(context, &database.to_string_lossy(), 1)
        });
        // A path may continue into an archive, which is then listed instead.
        let is_database = |(_, file): &(u64, String)| file.ends_with("/member/snap/db");
        (listed.await).is_ok_and(|sent| sent.files.iter().any(is_database))
    }

    /// The verified database of `member`, with every write in its WAL. Only if the database lacks some,
    /// the host's `etcd` applies them to a temporary copy.
    ///
    /// # Errors
    /// If the directory can't be read, is corrupt, or its WAL can't be replayed.
    pub async fn snapshot_of_directory(
        &self,
        member: &MemberSpec,
        etcd: &str,
    ) -> Result<PlainSnapshot, DiskError> {
        // There is no run yet, and two operators may plan at once.
        let run = frame::nonce()?;
        let recovered = Box::pin(self.recover(Recovery {
            spec: member,
            etcd: Replayer::Member(etcd),
            onto: None,
            run: &run,
            limit: REPLAY_LIMIT,
        }));
        Ok(recovered.await?.0.plain)
    }
}
