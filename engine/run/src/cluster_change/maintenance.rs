//! Changes that leave the member list as it is: leadership, history, free space, alarms and downgrades.

use std::time::Duration;

use runbook_model::cluster::{Alarm, MemberStatus};
use runbook_model::host::HostName;
use runbook_model::quorum::quorum;
use runbook_model::version::Version;
use tokio::time::{Instant, sleep};

use super::{ApiCall, ChangeError, ClusterApi, ClusterChanger, FailedCall, PAUSE};

/// How long `move-leader to` waits for a member that can take over.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(30);

impl<A: ClusterApi> ClusterChanger<'_, A> {
    pub(super) async fn move_leader(&self, from: &HostName) -> Result<bool, ChangeError> {
        let leads = |s: &MemberStatus| s.leader != 0 && s.leader == s.member_id;
        // A member that doesn't answer isn't the leader.
        let Ok(status) = self.status(from).await? else {
            return Ok(false);
        };
        let voters = status.members.iter().flatten().filter(|m| !m.is_learner);
        // A single voter can't hand over leadership.
        if !leads(&status) || voters.count() == 1 {
            return Ok(false);
        }
        let to = self.successor(from, &status).await?;
        let call = ApiCall::MoveLeader { to };
        let Err(error) = self.call(from, call).await else {
            return Ok(true);
        };
        // It may have lost leadership in the meantime.
        match self.status(from).await? {
            Ok(status) if !leads(&status) => Ok(true),
            _ => Err(ChangeError::new(call, error)),
        }
    }

    pub(super) async fn move_leader_to(&self, wanted: &[HostName]) -> Result<bool, ChangeError> {
        let mut has_moved = false;
        // A member that has just restarted needs a moment to catch up, and so does an election.
        let patience = Instant::now() + self.time_left().min(CATCH_UP_LIMIT);
        loop {
            let mut statuses = Vec::new();
            for host in self.target.through {
                statuses.extend(self.status(host).await?.ok().map(|status| (host, status)));
            }
            let leaders = statuses.iter().filter(|(_, s)| s.leader != 0 && s.leader == s.member_id);
            let problem = match leaders.max_by_key(|(_, status)| status.raft_term) {
                Some((host, _)) if wanted.contains(host) => return Ok(has_moved),
                Some((from, leader)) => {
                    let votes = self.votes(&[from]).await?;
                    let candidates = statuses.iter().filter(|(host, _)| wanted.contains(host));
                    match votes.successor(leader, candidates.map(|(_, status)| status)) {
                        Some(next) => {
                            let call = ApiCall::MoveLeader { to: next.member_id };
                            // If the answer is lost, the next round shows whether it has worked.
                            has_moved = true;
                            match self.call(from, call).await {
                                Ok(()) => return Ok(true),
                                Err(error) => ChangeError::new(call, error),
                            }
                        }
                        None => {
                            let names = wanted.iter().map(|host| format!("`{}`", self.name(host)));
                            let names = names.collect::<Vec<_>>().join(", ");
                            ChangeError::NoCandidate { names }
                        }
                    }
                }
                None => ChangeError::NoLeader,
            };
            if Instant::now() + PAUSE >= patience {
                return Err(problem);
            }
            sleep(PAUSE).await;
        }
    }

    /// Of the voters that follow this leader, the one with the highest applied index.
    async fn successor(&self, from: &HostName, leader: &MemberStatus) -> Result<u64, ChangeError> {
        let votes = self.votes(&[from]).await?;
        let mut best: Option<MemberStatus> = None;
        for host in self.target.through.iter().filter(|h| *h != from) {
            let Ok(status) = self.status(host).await? else {
                continue;
            };
            let is_follower = votes.has_vote(&status) && status.leader == leader.member_id;
            let is_ahead =
                best.as_ref().is_none_or(|b| status.raft_applied_index > b.raft_applied_index);
            if is_follower && is_ahead {
                best = Some(status);
            }
        }
        best.map(|s| s.member_id).ok_or(ChangeError::NoSuccessor)
    }

    pub(super) async fn compact(&self, keep: u64) -> Result<bool, ChangeError> {
        let voter = self.find_voter().await?;
        let revision = voter.status.revision.checked_sub_unsigned(keep);
        let Some(revision) = revision.filter(|revision| *revision > 1) else {
            return Ok(false);
        };
        let call = ApiCall::Compact { revision };
        match self.call(voter.host, call).await {
            Ok(()) => Ok(true),
            Err(FailedCall::Refused(message)) if message.contains("has been compacted") => {
                Ok(false)
            }
            Err(error) => Err(ChangeError::new(call, error)),
        }
    }

    /// Keeps `keep` revisions, unless the database then still uses more than `limit` bytes.
    pub(super) async fn compact_to_fit(&self, keep: u64, limit: u64) -> Result<bool, ChangeError> {
        // etcd reports the space that a compaction has freed only after later commits. During an
        // alarm, only another compaction makes any.
        let mut has_changed = self.compact(keep + 1).await?;
        has_changed |= self.compact(keep).await?;
        if self.find_voter().await?.status.db_size_in_use.unsigned_abs() > limit {
            has_changed |= self.compact(0).await?;
        }
        Ok(has_changed)
    }

    /// A follower reports the space that a compaction has freed only after its next write. All members
    /// have the same data, so one that uses far less has the newer figure.
    async fn freshest_in_use(&self, own: &MemberStatus) -> Result<i64, ChangeError> {
        for host in self.target.through {
            if let Ok(other) = self.status(host).await?
                && other.revision >= own.revision
                && other.db_size_in_use < own.db_size_in_use / 4 * 3
            {
                return Ok(other.db_size_in_use);
            }
        }
        Ok(own.db_size_in_use)
    }

    pub(super) async fn defragment(
        &self,
        host: &HostName,
        above: u64,
    ) -> Result<bool, ChangeError> {
        let status = self.require_status(host).await?;
        if status.is_learner {
            return Err(ChangeError::Learner {
                name: self.name(host),
                why: "defragmenting it while it still receives data can corrupt it",
            });
        }
        let is_worth_it = |in_use: i64| {
            let free = u64::try_from(status.db_size - in_use).unwrap_or(0);
            free > 0 && free >= above
        };
        // During the alarm, no write updates the figure, so it may not show the last compaction.
        let may_be_stale = above == 0 && status.alarms.iter().any(|alarm| alarm.kind == "NOSPACE");
        if !may_be_stale
            && !is_worth_it(status.db_size_in_use)
            && !is_worth_it(self.freshest_in_use(&status).await?)
        {
            return Ok(false);
        }
        // The whole cluster accepts no writes while the leader defragments.
        self.move_leader(host).await?;
        let call = ApiCall::Defragment;
        let defragmented = self.call(host, call).await;
        defragmented.map_err(|error| ChangeError::new(call, error))?;
        Ok(true)
    }

    pub(super) async fn enable_downgrade(&self, version: &str) -> Result<bool, ChangeError> {
        let wanted = Version::parse(version).map(Version::series);
        let is_enabled = |status: &MemberStatus| {
            let target = status.downgrade_to.as_deref().and_then(Version::parse);
            target.is_some() && target.map(Version::series) == wanted
        };
        let voter = self.find_voter().await?;
        // Members of that version, which etcd can't go below, may be part of the cluster already.
        // Before 3.6, a member reports no version of its data, and has nothing to convert.
        let storage = voter.status.storage_version.as_deref().unwrap_or(&voter.status.version);
        let storage = Version::parse(storage).map(Version::series);
        if is_enabled(&voter.status) || (storage.is_some() && storage <= wanted.max(Some((3, 5)))) {
            return Ok(false);
        }
        let call = ApiCall::EnableDowngrade { version };
        let Err(error) = self.call(voter.host, call).await else {
            return Ok(true);
        };
        // An earlier attempt, whose answer was lost, may have taken effect.
        match self.require_status(voter.host).await {
            Ok(status) if is_enabled(&status) => Ok(true),
            _ => Err(ChangeError::new(call, error)),
        }
    }

    pub(super) async fn cancel_downgrade(&self) -> Result<bool, ChangeError> {
        let voter = self.find_voter().await?;
        let storage = voter.status.storage_version;
        let target = voter.status.downgrade_to;
        if storage.is_some() && target.is_none() {
            return Ok(false);
        }
        let call = ApiCall::CancelDowngrade;
        match self.call(voter.host, call).await {
            Ok(()) => Ok(true),
            // 3.5 doesn't report whether one is enabled, but refuses if not.
            Err(FailedCall::Refused(message)) if message.contains("no inflight downgrade") => {
                Ok(false)
            }
            Err(error) => Err(ChangeError::new(call, error)),
        }
    }

    /// Clears the alarms of all members, as `etcdctl` does: any one of them blocks all writes.
    pub(super) async fn disarm_nospace(&self, host: &HostName) -> Result<bool, ChangeError> {
        let own = self.require_status(host).await?;
        // A learner neither lists alarms nor clears them.
        let (through, status) = if own.is_learner {
            let voter = self.find_voter().await?;
            (voter.host, voter.status)
        } else {
            (host, own)
        };
        let alarms = status.alarms.iter().filter(|alarm| alarm.kind == "NOSPACE");
        self.disarm(through, &alarms.collect::<Vec<_>>()).await
    }

    pub(super) async fn disarm_corrupt(&self) -> Result<bool, ChangeError> {
        let voter = self.find_voter().await?;
        let alarms = voter.status.alarms.iter();
        let alarms: Vec<_> = alarms.filter(|alarm| alarm.kind == "CORRUPT").collect();
        if alarms.is_empty() {
            return Ok(false);
        }
        // A member with this alarm always reports its hash, and accepts no writes.
        let mut hashes = Vec::new();
        for host in self.target.through {
            if let Ok(Ok(status)) = self.status(host).await
                && voter.members.iter().any(|m| m.id == status.member_id)
            {
                hashes.extend(status.hash);
            }
        }
        let voters = voter.members.iter().filter(|m| !m.is_learner).count();
        let why = if hashes.len() < quorum(voters) {
            format!("only {} of {voters} members report a hash", hashes.len())
        } else if hashes.windows(2).any(|pair| pair[0] != pair[1]) {
            "the members' data still differs".to_owned()
        } else {
            return self.disarm(voter.host, &alarms).await;
        };
        Err(ChangeError::StillCorrupt { why })
    }

    /// The member was only just started, so this waits until it has a leader.
    pub(super) async fn disarm_restored(
        &self,
        host: &HostName,
        ids: &[String],
    ) -> Result<bool, ChangeError> {
        let status = loop {
            let why = match self.status(host).await? {
                Ok(status) if status.leader != 0 => break status,
                Ok(_) => "it has no leader".to_owned(),
                Err(detail) => detail,
            };
            if self.time_left() <= PAUSE {
                let why = vec![format!("`{}`: {why}", self.name(host))];
                return Err(ChangeError::NoAnswer { why });
            }
            sleep(PAUSE).await;
        };
        let alarms = status.alarms.iter();
        let restored = alarms.filter(|alarm| ids.contains(&format!("{:x}", alarm.member_id)));
        self.disarm(host, &restored.collect::<Vec<_>>()).await
    }

    async fn disarm(&self, host: &HostName, alarms: &[&Alarm]) -> Result<bool, ChangeError> {
        for alarm in alarms {
            let call = ApiCall::DisarmAlarm(alarm);
            match self.call(host, call).await {
                Ok(()) => {}
                Err(error @ FailedCall::Refused(_)) => return Err(ChangeError::new(call, error)),
                // The call may have taken effect, although its answer was lost.
                Err(error) => match self.require_status(host).await {
                    Ok(status) if !status.alarms.contains(alarm) => {}
                    _ => return Err(ChangeError::new(call, error)),
                },
            }
        }
        Ok(!alarms.is_empty())
    }
}
