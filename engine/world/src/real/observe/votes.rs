//! Reads Raft's configuration, which etcd's API doesn't show. [`runbook_model::votes`] says why.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use runbook_host::DatabasePart;
use runbook_model::advice::command::STATUS;
use runbook_model::cluster::{ClusterView, MemberStatus};
use runbook_model::host::MemberSpec;
use runbook_model::stored::PROBE_PREFIX;
use runbook_model::version::Version;
use runbook_model::votes::{VoteReading, Votes, update_keeps_learner};
use runbook_snapshot::ids::id_of_founders;
use runbook_snapshot::{KeyHistory, Membership, RaftConfig};
use serde::{Deserialize, Serialize};

use crate::real::disk::disk_blocks::BLOCK_BYTES;
use crate::real::disk::disk_files::text;
use crate::real::world::RealWorld;

const QUICK_SNAPSHOT_BYTES: u64 = 64 << 20;
/// Time for a promotion to reach the database and the log. etcd commits every 100 ms.
const WRITE_DELAY: Duration = Duration::from_secs(1);

/// Whether each listed voter has a vote, by member ID. The answer for an ID never changes: a voter
/// can't be demoted, and a learner that is listed as a voter can't be promoted. Clones share their
/// state.
#[derive(Clone, Debug, Default)]
pub struct KnownVotes(Arc<Mutex<BTreeMap<u64, bool>>>);

impl KnownVotes {
    fn by_id(&self) -> MutexGuard<'_, BTreeMap<u64, bool>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add_voters(&self, ids: impl IntoIterator<Item = u64>) {
        self.by_id().extend(ids.into_iter().map(|id| (id, true)));
    }

    fn knows_all(&self, ids: &BTreeSet<u64>) -> bool {
        let known = self.by_id();
        ids.iter().all(|id| known.contains_key(id))
    }
}

/// The votes that an earlier command has read.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct KnownConfig {
    cluster_id: u64,
    /// Another version may apply the same WAL differently.
    version: String,
    config: RaftConfig,
}

#[derive(Clone, Copy)]
enum Source {
    /// A few pages of the database on the member's disk.
    Database,
    PodLog,
    /// The Raft snapshot and the WAL. etcd 3.4 stores the configuration nowhere else.
    RaftFiles,
    /// The whole database, through etcd's API.
    Snapshot,
}

const CHEAPEST_FIRST: [Source; 4] =
    [Source::Database, Source::PodLog, Source::RaftFiles, Source::Snapshot];

impl RealWorld {
    pub(crate) async fn read_votes(&self, cluster: &ClusterView, reading: VoteReading) -> Votes {
        let Some(newest) = cluster.most_advanced(|status| status.members.is_some()) else {
            return Votes::default();
        };
        let listed = listed_voters(newest);
        // A cluster's founders were never learners, and a cluster has at least one voter.
        if id_of_founders(&listed) == newest.cluster_id || listed.len() == 1 {
            self.state.votes.add_voters(listed.iter().copied());
        }
        let mut votes = Votes::default();
        if reading != VoteReading::Cached && !self.state.votes.knows_all(&listed) {
            votes.unchecked = self.try_sources(cluster, &listed, reading).await.err();
        }
        let known = self.state.votes.by_id();
        votes.voteless.extend(listed.iter().filter(|id| known.get(id) == Some(&false)));
        votes
    }

    /// Reads until all of the `listed` voters are known. The error says why that wasn't possible.
    async fn try_sources(
        &self,
        cluster: &ClusterView,
        listed: &BTreeSet<u64>,
        reading: VoteReading,
    ) -> Result<(), String> {
        // A member with another list may not have applied a promotion yet.
        let members: Vec<_> = cluster
            .serving()
            .filter(|(_, status)| listed_voters(status) == *listed)
            .filter_map(|(host, status)| Some((self.specs.get(host)?, status)))
            .collect();
        for (spec, status) in &members {
            if let Some(known) = self.state.raft_configs.get(&spec.host)
                && (known.cluster_id, &known.version) == (status.cluster_id, &status.version)
            {
                self.remember(known.config, listed);
            }
        }
        if self.state.votes.knows_all(listed) {
            return Ok(());
        }

        let mut why =
            "no log or data directory that can be read shows Raft's configuration".to_owned();
        for source in CHEAPEST_FIRST {
            for (spec, status) in &members {
                let read = || Box::pin(self.read_config(source, spec, status, reading));
                let mut config = read().await;
                // A promotion may only reach the database file with the next write, so that file can show a vote,
                // but not the lack of one.
                if let (Source::Database, Ok(config)) = (source, &mut config) {
                    config.learners.clear();
                }
                if config.as_ref().is_ok_and(|config| !config.learners.is_disjoint(listed)) {
                    tokio::time::sleep(WRITE_DELAY).await;
                    config = read().await;
                }
                match config {
                    Ok(config) => self.remember(config, listed),
                    Err(error) => why = error,
                }
                if self.state.votes.knows_all(listed) {
                    self.keep_for_later_commands(spec, status);
                    return Ok(());
                }
            }
        }
        Err(why)
    }

    fn keep_for_later_commands(&self, spec: &MemberSpec, status: &MemberStatus) {
        let votes = self.state.votes.by_id();
        let listed = listed_voters(status).into_iter();
        let (voters, learners) = listed.partition(|id| votes.get(id) == Some(&true));
        let known = KnownConfig {
            cluster_id: status.cluster_id,
            version: status.version.clone(),
            config: RaftConfig { voters, learners },
        };
        self.state.raft_configs.set(&spec.host, known);
    }

    fn remember(&self, config: RaftConfig, listed: &BTreeSet<u64>) {
        self.state.votes.add_voters(config.voters);
        for id in config.learners.intersection(listed) {
            self.state.votes.by_id().entry(*id).or_insert(false);
        }
    }

    /// Empty if the member lacks this source.
    async fn read_config(
        &self,
        source: Source,
        spec: &MemberSpec,
        status: &MemberStatus,
        reading: VoteReading,
    ) -> Result<RaftConfig, String> {
        let has_shell = self.state.link(&spec.host).is_ok();
        let written_by = status.storage_version.as_ref().unwrap_or(&status.version);
        let is_in_database = Version::parse(written_by).map(Version::series) >= Some((3, 5));
        match source {
            Source::Database if has_shell && is_in_database => self.config_in_database(spec).await,
            Source::RaftFiles if has_shell => self.config_in_raft_files(spec, status).await,
            Source::PodLog => match self.state.access(&spec.host) {
                Ok(access) => access.logged_raft_config(status.member_id).await.map_err(text),
                Err(_) => Ok(RaftConfig::default()),
            },
            Source::Snapshot if is_in_database => {
                if reading == VoteReading::Quick
                    && status.db_size.unsigned_abs() > QUICK_SNAPSHOT_BYTES
                {
                    return Err(format!(
                        "{status} takes a snapshot to find out",
                        status = STATUS.with("--deep")
                    ));
                }
                let file = self.temporary_snapshot(spec).await.map_err(text)?;
                stored_config(KeyHistory::open(&file.path()).map_err(text))
            }
            Source::Database | Source::RaftFiles | Source::Snapshot => Ok(RaftConfig::default()),
        }
    }

    async fn config_in_database(&self, spec: &MemberSpec) -> Result<RaftConfig, String> {
        let header = DatabasePart::Block(BLOCK_BYTES, 0);
        let sent = self.fetch_part(spec, header).await.map_err(text)?;
        if sent.stamp.is_none() {
            return Ok(RaftConfig::default());
        }
        self.read_in_blocks(spec, sent.size, sent.block, stored_config).await.map_err(text)?
    }

    /// Only has the members whose role is settled. The WAL may have hundreds of megabytes, so it is only
    /// fetched if nothing else decides.
    async fn config_in_raft_files(
        &self,
        spec: &MemberSpec,
        status: &MemberStatus,
    ) -> Result<RaftConfig, String> {
        let (mut membership, index) = self.read_raft_snapshot(spec).await?;
        let mut config = membership.settled();
        let open = &(&listed_voters(status) - &config.voters) - &config.learners;
        // Only an update makes etcd list a learner as a voter.
        if open.is_empty() || self.lacks_updates(spec, index, &open).await? {
            config.voters.extend(open);
        } else {
            let sent = self.fetch_log(spec, index).await;
            let wal = sent.map_err(text)?.wal;
            if let Some(wal) = wal.filter(|wal| wal.damage.is_none() && wal.base_index <= index) {
                let keeps_learners =
                    Version::parse(&status.version).is_some_and(update_keeps_learner);
                membership.follow(&wal, index, !keeps_learners);
                config = membership.settled();
            }
        }
        Ok(config)
    }

    /// Also returns the index of its last entry. A young cluster has no snapshot yet.
    pub(crate) async fn read_raft_snapshot(
        &self,
        spec: &MemberSpec,
    ) -> Result<(Membership, u64), String> {
        let sent = self
            .receive_briefly(&spec.host, |context| runbook_host::send_raft_snapshot(context, spec));
        match sent.await.map_err(text)?.database {
            Some(file) => Membership::from_snap_file(&std::fs::read(file.path()).map_err(text)?)
                .ok_or_else(|| format!("the Raft snapshot on {} is corrupt", spec.host)),
            None => Ok((Membership::default(), 0)),
        }
    }

    /// Whether the host has searched all entries after `index`, and has found no update of these members.
    async fn lacks_updates(
        &self,
        spec: &MemberSpec,
        index: u64,
        ids: &BTreeSet<u64>,
    ) -> Result<bool, String> {
        // A client's value may match, too. That only costs the transfer.
        let ids: Vec<_> = ids.iter().map(u64::to_string).collect();
        let update = format!(r#"[{{]"id":({}),"peerURLs":[[]("[^"]*",?)*][}}]"#, ids.join("|"));
        let sent = self.receive(&spec.host, self.transfer(), |context| {
            runbook_host::search_log(context, spec, index, &update)
        });
        Ok(sent.await.map_err(text)?.has_no_match)
    }
}

fn listed_voters(status: &MemberStatus) -> BTreeSet<u64> {
    let members = status.members.iter().flatten();
    members.filter(|member| !member.is_learner).map(|member| member.id).collect()
}

fn stored_config(database: Result<KeyHistory, String>) -> Result<RaftConfig, String> {
    let tail = database?.tail(PROBE_PREFIX.as_bytes()).map_err(text)?;
    Ok(tail.raft)
}
