//! Changes of the member list.

use std::time::Duration;

use runbook_model::cluster::{Member, MemberStatus};
use runbook_model::host::HostName;
use tokio::time::{Instant, sleep};

use super::{
    ApiCall, CatchUp, ChangeError, ClusterApi, ClusterChanger, FailedCall, HealthyVoter, PAUSE,
    UNHEALTHY,
};

/// Time to find out the outcome of a change that got no answer.
const READ_BACK_LIMIT: Duration = Duration::from_secs(10);
/// Time for the write after a change of the voters, which may have to wait for an election.
const PERSIST_LIMIT: Duration = Duration::from_secs(10);
/// Time for one attempt. A write that was passed on to a removed leader gets no answer.
const WRITE_LIMIT: Duration = Duration::from_secs(2);

impl<A: ClusterApi> ClusterChanger<'_, A> {
    /// Makes a call that changes the member list. If it fails or gets no answer, finds out from the
    /// list whether it took effect.
    async fn change_members(
        &self,
        host: &HostName,
        call: ApiCall<'_>,
        took_effect: impl Fn(&[Member]) -> bool,
    ) -> Result<bool, ChangeError> {
        match self.call(host, call).await {
            Ok(()) => Ok(true),
            Err(error) => self.read_back(call, error, took_effect).await,
        }
    }

    async fn read_back(
        &self,
        call: ApiCall<'_>,
        error: FailedCall,
        took_effect: impl Fn(&[Member]) -> bool,
    ) -> Result<bool, ChangeError> {
        // It may have been refused because an earlier attempt, whose answer was lost, took effect.
        let limit = match error {
            FailedCall::Refused(_) => Duration::ZERO,
            FailedCall::NoAnswer(_) => READ_BACK_LIMIT,
        };
        let deadline = Instant::now() + limit;
        loop {
            match self.find_voter().await {
                Ok(voter) if took_effect(&voter.members) => return Ok(true),
                Err(error @ ChangeError::OtherCluster { .. }) => return Err(error),
                _ if Instant::now() + PAUSE >= deadline => {
                    return Err(ChangeError::new(call, error));
                }
                _ => sleep(PAUSE).await,
            }
        }
    }

    /// etcd stores that an entry is committed only with the next entry. A member that is killed
    /// before that comes back with the old voters, and may wait for a removed one forever. (A new
    /// voter needs no such write: it adds an entry itself when it starts.)
    ///
    /// The change has taken effect even if no write succeeds, so that doesn't fail it.
    pub(super) async fn persist_voters(&self) {
        let deadline = Instant::now() + PERSIST_LIMIT;
        while Instant::now() < deadline {
            if let Ok(voter) = self.find_voter().await {
                let written = self.api.call(voter.host, ApiCall::EmptyWrite, WRITE_LIMIT).await;
                // Under a CORRUPT alarm, etcd refuses the write only after it's in the log.
                if written.err().is_none_or(|error| error.to_string().contains("corrupt")) {
                    return;
                }
            }
            sleep(PAUSE).await;
        }
    }

    pub(super) async fn add(
        &self,
        peer_urls: &[String],
        learner: bool,
    ) -> Result<bool, ChangeError> {
        let is_listed = |list: &[Member]| find_by_peer_url(list, peer_urls).is_some();
        let voter = self.find_voter().await?;
        if is_listed(&voter.members) {
            return Ok(false);
        }
        let call = ApiCall::AddMember { peer_urls, learner };
        match self.change_members(voter.host, call, is_listed).await {
            // etcd also says this for a few seconds after any change, but those have passed by now.
            Err(ChangeError::Refused { source, .. })
                if source.to_string().contains(UNHEALTHY)
                    && let Some(name) = self.silent_voter(&voter.members).await? =>
            {
                Err(ChangeError::VoterDown { name })
            }
            result => result,
        }
    }

    async fn silent_voter(&self, members: &[Member]) -> Result<Option<String>, ChangeError> {
        for host in self.target.through {
            let name = self.name(host);
            let votes = members.iter().any(|member| member.name == name && !member.is_learner);
            if votes && self.status(host).await?.is_err() {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    pub(super) async fn promote(
        &self,
        host: &HostName,
        peer_urls: &[String],
        catch_up: CatchUp,
    ) -> Result<bool, ChangeError> {
        let promoted =
            |list: &[Member]| find_by_peer_url(list, peer_urls).is_some_and(|m| !m.is_learner);
        loop {
            let voter = self.find_voter().await?;
            let listed = find_by_peer_url(&voter.members, peer_urls);
            let member = listed.ok_or_else(|| ChangeError::NotListed { name: self.name(host) })?;
            if !member.is_learner {
                self.check_vote(host, member.id, voter.host).await?;
                return Ok(false);
            }
            let blocker = match catch_up {
                CatchUp::Joined if member.name.is_empty() => Some("it hasn't joined".to_owned()),
                CatchUp::Joined => None,
                CatchUp::Within(lag) => match self.status(host).await? {
                    Ok(status) => promotion_blocker(&status, &voter.status, lag),
                    Err(detail) => Some(detail),
                },
            };
            let Some(why) = blocker else {
                let call = ApiCall::PromoteMember { id: member.id };
                let leader = self.leader_host(&voter).await?;
                if let Err(error) = self.call(leader, call).await {
                    self.read_back(call, error, promoted).await?;
                    self.check_vote(host, member.id, leader).await?;
                }
                return Ok(true);
            };
            if self.time_left() <= PAUSE {
                let name = self.name(host);
                return Err(ChangeError::Behind { name, why });
            }
            sleep(PAUSE).await;
        }
    }

    /// The member list alone doesn't prove a promotion: see [`runbook_model::votes`].
    async fn check_vote(
        &self,
        host: &HostName,
        id: u64,
        voter: &HostName,
    ) -> Result<(), ChangeError> {
        let votes = self.votes(&[voter, host]).await?;
        let name = self.name(host);
        if votes.voteless.contains(&id) {
            return Err(ChangeError::NoVote { name });
        }
        match votes.unchecked {
            Some(why) => Err(ChangeError::UncheckedVote { name, why }),
            None => Ok(()),
        }
    }

    /// The leader, or this voter if the leader isn't in the inventory. Other members pass a
    /// promotion on to the leader, but not who asks for it: with authentication enabled, the leader
    /// refuses that.
    async fn leader_host<'h>(
        &'h self,
        voter: &HealthyVoter<'h>,
    ) -> Result<&'h HostName, ChangeError> {
        for host in self.target.through {
            if let Ok(status) = self.status(host).await?
                && status.member_id == voter.status.leader
            {
                return Ok(host);
            }
        }
        Ok(voter.host)
    }

    pub(super) async fn remove(
        &self,
        id: Option<&str>,
        peer_urls: &[String],
    ) -> Result<bool, ChangeError> {
        let is_target = |m: &&Member| match id {
            Some(id) => format!("{:x}", m.id) == id,
            None => m.peer_urls == peer_urls,
        };
        let voter = self.find_voter().await?;
        let member = voter.members.iter().find(is_target);
        let planned_id = id.and_then(|id| u64::from_str_radix(id, 16).ok());
        let member_id = member.map(|m| m.id).or(planned_id);
        let removed = match member {
            None => false,
            Some(member) => {
                let gone = |list: &[Member]| !list.iter().any(|m| is_target(&m));
                let call = ApiCall::RemoveMember { id: member.id };
                self.change_members(voter.host, call, gone).await?
            }
        };
        // Alarms outlive their member, and until they are cleared the other members refuse writes.
        let alarms = voter.status.alarms.iter();
        for alarm in alarms.filter(|alarm| Some(alarm.member_id) == member_id) {
            let call = ApiCall::DisarmAlarm(alarm);
            let disarmed = self.call(voter.host, call).await;
            disarmed.map_err(|error| ChangeError::new(call, error))?;
        }
        Ok(removed)
    }

    pub(super) async fn update(
        &self,
        name: &str,
        id: &str,
        peer_urls: &[String],
    ) -> Result<bool, ChangeError> {
        let is_target = |m: &&Member| format!("{:x}", m.id) == id;
        let updated = |list: &[Member]| {
            let member = list.iter().find(is_target);
            member.is_some_and(|m| m.peer_urls == peer_urls)
        };
        let voter = self.find_voter().await?;
        let member = voter.members.iter().find(is_target);
        let member = member.ok_or_else(|| ChangeError::NotListed { name: name.to_owned() })?;
        if member.is_learner {
            return Err(ChangeError::Learner {
                name: name.to_owned(),
                why: "if its URLs change, etcd up to 3.5.30 and 3.6.11 lists it as a voter, but it has no vote. Remove it and add it again",
            });
        }
        if member.peer_urls == peer_urls {
            return Ok(false);
        }
        let id = member.id;
        let call = ApiCall::UpdateMember { id, peer_urls };
        self.change_members(voter.host, call, updated).await
    }
}

fn find_by_peer_url<'a>(members: &'a [Member], peer_urls: &[String]) -> Option<&'a Member> {
    members.iter().find(|m| m.peer_urls.iter().any(|url| peer_urls.contains(url)))
}

/// Why a learner can't be promoted yet; none if it has caught up.
fn promotion_blocker(learner: &MemberStatus, voter: &MemberStatus, lag: u64) -> Option<String> {
    if learner.leader == 0 {
        return Some("it has no leader".to_owned());
    }
    let behind = voter.raft_index.saturating_sub(learner.raft_applied_index);
    (behind > lag).then(|| format!("{behind} entries behind, at most {lag} allowed"))
}
