//! Makes a planned change of the cluster: finds a suitable member, makes the change, and reads it
//! back.
//!
//! Changes are idempotent, so they can be repeated if an answer is lost. If the result can't be
//! read back, the outcome is unknown.

mod maintenance;
mod members;

use std::future::Future;
use std::time::Duration;

use runbook_model::action::Outcome;
use runbook_model::advice::command::REPAIR;
use runbook_model::auth::{AuthChange, AuthState};
use runbook_model::change::ClusterChange;
use runbook_model::cluster::{Alarm, ClusterView, Member, MemberProbe, MemberQuery, MemberStatus};
use runbook_model::host::HostName;
use runbook_model::votes::Votes;
use tokio::time::{Instant, sleep};

/// Time for one member to report its state.
const STATUS_LIMIT_MS: u64 = 3_000;
/// Pause between two attempts, and between two checks of a learner.
const PAUSE: Duration = Duration::from_millis(250);
/// Time for one attempt to change the members or their alarms. etcd itself gives up on a request
/// after seven seconds.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(12);

/// etcd refuses a change with this while it isn't connected to enough voters.
const UNHEALTHY: &str = "unhealthy cluster";

/// etcd's API, as far as planned changes need it. Members are named by their hosts.
pub trait ClusterApi: Sync {
    /// The member's name, for messages.
    fn name<'a>(&'a self, host: &'a HostName) -> &'a str {
        host.as_str()
    }

    /// Reads one member's state, from that member alone.
    fn status(
        &self,
        host: &HostName,
        query: MemberQuery,
    ) -> impl Future<Output = MemberProbe> + Send;

    /// Compares the members' list with Raft's configuration, which etcd's own API doesn't show.
    fn votes(&self, _: &ClusterView) -> impl Future<Output = Votes> + Send {
        async { Votes::default() }
    }

    /// Reads, through one member, what decides whether a change is still needed. Other users and roles
    /// may be left out.
    fn auth_state(
        &self,
        host: &HostName,
        change: &AuthChange,
    ) -> impl Future<Output = Result<AuthState, FailedCall>> + Send;

    /// Sends a call to one member, once.
    fn call(
        &self,
        host: &HostName,
        call: ApiCall<'_>,
        limit: Duration,
    ) -> impl Future<Output = Result<(), FailedCall>> + Send;
}

/// A call that changes the cluster, or the member that gets it.
#[derive(Clone, Copy, Debug)]
pub enum ApiCall<'a> {
    AddMember {
        peer_urls: &'a [String],
        learner: bool,
    },
    PromoteMember {
        id: u64,
    },
    RemoveMember {
        id: u64,
    },
    /// Never for learners: up to 3.5.30 and 3.6.11, etcd then lists the learner as a voter, though
    /// it has no vote and can no longer be promoted.
    UpdateMember {
        id: u64,
        peer_urls: &'a [String],
    },
    /// Only the leader accepts it.
    MoveLeader {
        to: u64,
    },
    /// Drops the history before a revision, and waits until the space can be reused.
    Compact {
        revision: i64,
    },
    /// The member doesn't answer other calls meanwhile, and continues after a timeout.
    Defragment,
    DisarmAlarm(&'a Alarm),
    /// Refused unless the version is of the minor version before the cluster's.
    EnableDowngrade {
        version: &'a str,
    },
    /// Refused if no downgrade is enabled.
    CancelDowngrade,
    /// Deletes a key that doesn't exist. That adds an entry to the log but changes no revision, and
    /// works under a NOSPACE alarm.
    EmptyWrite,
    Auth(&'a AuthChange),
}

impl ApiCall<'_> {
    /// As etcdctl calls it.
    pub fn name(self) -> &'static str {
        match self {
            ApiCall::AddMember { .. } => "member add",
            ApiCall::PromoteMember { .. } => "member promote",
            ApiCall::RemoveMember { .. } => "member remove",
            ApiCall::UpdateMember { .. } => "member update",
            ApiCall::MoveLeader { .. } => "move-leader",
            ApiCall::Compact { .. } => "compaction",
            ApiCall::Defragment => "defrag",
            ApiCall::DisarmAlarm(_) => "alarm disarm",
            ApiCall::EnableDowngrade { .. } => "downgrade enable",
            ApiCall::CancelDowngrade => "downgrade cancel",
            ApiCall::EmptyWrite => "del",
            ApiCall::Auth(_) => "auth",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FailedCall {
    /// The member refused the call, with this message, or can't be reached.
    #[error("{0}")]
    Refused(String),
    /// No answer. The call may have taken effect, or still will.
    #[error("{0}")]
    NoAnswer(String),
}

impl FailedCall {
    fn is_transient(&self) -> bool {
        matches!(self, FailedCall::Refused(message) if is_transient(message))
    }
}

/// Whether etcd refuses a call with this message only temporarily, after a change of members or
/// leader, so that a retry is worthwhile.
pub fn is_transient(message: &str) -> bool {
    const TRANSIENT: [&str; 8] = [
        UNHEALTHY,
        "no leader",
        "leader changed",
        "not leader",
        "request timed out",
        "context deadline exceeded",
        "in sync with leader",
        "too many requests",
    ];
    TRANSIENT.iter().any(|t| message.contains(t))
}

/// The cluster to change, and how to reach it.
#[derive(Clone, Copy, Debug)]
pub struct ChangeTarget<'a> {
    /// The expected cluster id in hexadecimal. Any other cluster is left alone.
    pub id: Option<&'a str>,
    /// Members to ask, in this order.
    pub through: &'a [HostName],
    pub deadline: Instant,
}

/// Why a change failed, or its outcome is unknown.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// No member can report the cluster's state.
    #[error("no member gave usable information about the cluster: {}", why.join("; "))]
    NoAnswer { why: Vec<String> },
    /// The members belong to a different cluster than the plan's.
    #[error("`{member}` belongs to cluster {found}, but the plan was made for {expected}")]
    OtherCluster {
        member: String,
        /// Hexadecimal.
        found: String,
        /// Hexadecimal.
        expected: String,
    },
    #[error("the cluster has no member `{name}`")]
    NotListed { name: String },
    /// The member is a learner, but must be a voter.
    #[error("`{name}` is a learner: {why}")]
    Learner {
        name: String,
        /// What would go wrong.
        why: &'static str,
    },
    #[error(
        "`{name}` is listed as a voter, but has no vote: something ran `etcdctl member update` while it was a learner. {REPAIR} replaces it"
    )]
    NoVote { name: String },
    #[error("`{name}` is already listed as a voter, but its vote can't be checked: {why}")]
    UncheckedVote { name: String, why: String },
    #[error("etcd accepts no new member while the voter `{name}` doesn't respond")]
    VoterDown { name: String },
    /// The learner didn't catch up in time.
    #[error("`{name}` can't be promoted yet: {why}")]
    Behind {
        name: String,
        /// Why, as reported by it or the leader.
        why: String,
    },
    #[error("the CORRUPT alarm stays: {why}")]
    StillCorrupt { why: String },
    /// No other voter can become the leader.
    #[error("no other voting member can become the leader")]
    NoSuccessor,
    /// None of the members that the runbook has named can become the leader.
    #[error("no voter among {names} has caught up with the leader")]
    NoCandidate { names: String },
    /// The members follow a leader that isn't among those that can be asked.
    #[error("the leader doesn't respond, so it can't hand over")]
    NoLeader,
    /// Nothing was sent.
    #[error("the step's time limit ended before this change; give the step a longer `timeout`")]
    OutOfTime,
    #[error("{call}: {source}")]
    Refused {
        /// As `member add`.
        call: &'static str,
        source: FailedCall,
    },
    /// It's unknown whether the change took effect.
    #[error("{call}: {source}; it's unknown whether it took effect")]
    Unknown {
        /// As `member remove`.
        call: &'static str,
        /// What happened instead of an answer.
        source: FailedCall,
    },
}

impl ChangeError {
    fn is_temporary(&self) -> bool {
        match self {
            Self::Refused { source, .. } => source.is_transient(),
            other => matches!(other, Self::Unknown { .. }),
        }
    }

    fn new(call: ApiCall<'_>, source: FailedCall) -> Self {
        let call = call.name();
        match source {
            FailedCall::Refused(_) => ChangeError::Refused { call, source },
            FailedCall::NoAnswer(_) => ChangeError::Unknown { call, source },
        }
    }
}

impl From<ChangeError> for Outcome {
    fn from(error: ChangeError) -> Self {
        let reason = error.to_string();
        match error {
            ChangeError::Unknown { .. } => Outcome::Unknown { reason },
            _ => Outcome::Failed { status: None, reason, output: String::new() },
        }
    }
}

/// Changes a cluster. Returns false if nothing had to be changed.
pub async fn change_cluster(
    api: &impl ClusterApi,
    target: ChangeTarget<'_>,
    change: &ClusterChange,
) -> Result<bool, ChangeError> {
    let is_brief = !matches!(
        change,
        ClusterChange::MoveLeader { .. }
            | ClusterChange::MoveLeaderTo { .. }
            | ClusterChange::Compact { .. }
            | ClusterChange::Defragment { .. }
    );
    let changer = ClusterChanger { api, target, is_brief };
    let mut retried = false;
    loop {
        match changer.apply(change).await {
            // raft silently drops a membership change that is proposed while another is in
            // progress. Retry it, after checking whether it took effect.
            Err(ChangeError::Unknown { .. }) if is_brief && changer.time_left() > ATTEMPT_LIMIT => {
                retried = true;
            }
            // After each join, etcd refuses the next change for a while.
            Err(ChangeError::Refused { source, .. })
                if source.is_transient() && changer.time_left() > ATTEMPT_LIMIT =>
            {
                sleep(PAUSE).await;
            }
            Ok(changed) => {
                // Even without a change: an earlier process may have been killed right after it.
                if matches!(
                    change,
                    ClusterChange::PromoteMember { .. } | ClusterChange::RemoveMember { .. }
                ) {
                    changer.persist_voters().await;
                }
                // An earlier attempt may have taken effect in the meantime.
                return Ok(changed || retried);
            }
            refused => return refused,
        }
    }
}

/// Promotes a learner that no client can reach, as soon as it has joined and the leader accepts it.
///
/// # Errors
/// If the learner isn't promoted by the deadline.
pub async fn promote_unreachable(
    api: &impl ClusterApi,
    target: ChangeTarget<'_>,
    host: &HostName,
    peer_urls: &[String],
) -> Result<(), ChangeError> {
    let changer = ClusterChanger { api, target, is_brief: true };
    loop {
        match changer.promote(host, peer_urls, CatchUp::Joined).await {
            Ok(_) => break,
            Err(error) if error.is_temporary() && changer.time_left() > ATTEMPT_LIMIT => {
                sleep(PAUSE).await
            }
            Err(error) => return Err(error),
        }
    }
    changer.persist_voters().await;
    Ok(())
}

/// What shows that a learner can be promoted.
#[derive(Clone, Copy)]
enum CatchUp {
    /// It reports that it is at most this many entries behind.
    Within(u64),
    /// It has published its name. The leader still refuses a learner that lacks a tenth of the entries.
    Joined,
}

/// A voter that has a leader, and what it reported.
struct HealthyVoter<'a> {
    host: &'a HostName,
    status: MemberStatus,
    members: Vec<Member>,
}

struct ClusterChanger<'a, A> {
    api: &'a A,
    target: ChangeTarget<'a>,
    /// etcd answers within seconds, and the calls can be repeated.
    is_brief: bool,
}

impl<A: ClusterApi> ClusterChanger<'_, A> {
    async fn apply(&self, change: &ClusterChange) -> Result<bool, ChangeError> {
        match change {
            ClusterChange::AddMember { peer_urls, learner, .. } => {
                self.add(peer_urls, *learner).await
            }
            ClusterChange::PromoteMember { member, peer_urls, lag } => {
                self.promote(member, peer_urls, CatchUp::Within(*lag)).await
            }
            ClusterChange::RemoveMember { id, peer_urls, .. } => {
                self.remove(id.as_deref(), peer_urls).await
            }
            ClusterChange::UpdateMember { name, id, peer_urls } => {
                self.update(name, id, peer_urls).await
            }
            ClusterChange::MoveLeader { from } => self.move_leader(from).await,
            ClusterChange::MoveLeaderTo { members } => self.move_leader_to(members).await,
            ClusterChange::Compact { keep, all_above } => match all_above {
                Some(limit) => self.compact_to_fit(*keep, *limit).await,
                None => self.compact(*keep).await,
            },
            ClusterChange::Defragment { member, above } => self.defragment(member, *above).await,
            ClusterChange::DisarmNospace { member } => self.disarm_nospace(member).await,
            ClusterChange::DisarmCorrupt => self.disarm_corrupt().await,
            ClusterChange::DisarmRestored { member, ids } => {
                self.disarm_restored(member, ids).await
            }
            ClusterChange::EnableDowngrade { version } => self.enable_downgrade(version).await,
            ClusterChange::CancelDowngrade => self.cancel_downgrade().await,
            ClusterChange::Auth { auth } => self.change_auth(auth).await,
        }
    }

    async fn change_auth(&self, change: &AuthChange) -> Result<bool, ChangeError> {
        let host = self.find_voter().await?.host;
        let call = ApiCall::Auth(change);
        let failed = |error| ChangeError::new(call, error);
        let mut found = self.api.auth_state(host, change).await.map_err(failed)?;
        if !found.apply(change) {
            return Ok(false);
        }
        if self.time_left().is_zero() {
            return Err(ChangeError::OutOfTime);
        }
        // A step with many changes may reach its time limit during any of them. That call still gets
        // its answer, so that the outcome is known.
        let target = ChangeTarget { deadline: Instant::now() + ATTEMPT_LIMIT, ..self.target };
        let changer = Self { target, ..*self };
        changer.call(host, call).await.map_err(failed)?;
        Ok(true)
    }

    fn time_left(&self) -> Duration {
        let now = Instant::now();
        self.target.deadline.saturating_duration_since(now)
    }

    fn name(&self, host: &HostName) -> String {
        self.api.name(host).to_owned()
    }

    /// A member's status, or why it has none. Fails if the member belongs to another cluster.
    async fn status(&self, host: &HostName) -> Result<Result<MemberStatus, String>, ChangeError> {
        let query = MemberQuery { hash_at: None, hash_up_to: None, timeout_ms: STATUS_LIMIT_MS };
        let status = match self.api.status(host, query).await {
            MemberProbe::Serving(status) => *status,
            MemberProbe::Silent { detail, .. } => return Ok(Err(detail)),
        };
        let found = format!("{:x}", status.cluster_id);
        match self.target.id {
            Some(expected) if found != expected => Err(ChangeError::OtherCluster {
                member: self.name(host),
                found,
                expected: expected.to_owned(),
            }),
            _ => Ok(Ok(status)),
        }
    }

    /// The status of a member that has to answer.
    async fn require_status(&self, host: &HostName) -> Result<MemberStatus, ChangeError> {
        let status = self.status(host).await?;
        status.map_err(|detail| ChangeError::NoAnswer {
            why: vec![format!("`{}`: {detail}", self.api.name(host))],
        })
    }

    /// Checks the listed voters, with what these members have stored or logged.
    async fn votes(&self, hosts: &[&HostName]) -> Result<Votes, ChangeError> {
        let mut cluster = ClusterView::default();
        for host in hosts {
            if let Ok(status) = self.status(host).await? {
                cluster.members.insert((*host).clone(), MemberProbe::Serving(Box::new(status)));
            }
        }
        if cluster.membership().is_none() {
            let unchecked = Some("no member reports the member list".to_owned());
            return Ok(Votes { unchecked, ..Votes::default() });
        }
        Ok(Box::pin(self.api.votes(&cluster)).await)
    }

    /// Finds a voter that has a leader, and takes the member list from it.
    async fn find_voter(&self) -> Result<HealthyVoter<'_>, ChangeError> {
        let mut why = Vec::new();
        for host in self.target.through {
            let name = self.api.name(host);
            let mut status = match self.status(host).await? {
                Ok(status) if status.leader == 0 => {
                    why.push(format!("`{name}` has no leader"));
                    continue;
                }
                Ok(status) => status,
                Err(detail) => {
                    why.push(format!("`{name}`: {detail}"));
                    continue;
                }
            };
            match status.members.take() {
                Some(members) if !status.is_learner => {
                    return Ok(HealthyVoter { host, status, members });
                }
                _ => why.push(format!("`{name}` doesn't report the member list")),
            }
        }
        Err(ChangeError::NoAnswer { why })
    }

    /// Sends a call to a member. Brief calls are repeated while the member refuses them only
    /// temporarily: for five seconds after each join, etcd reports `unhealthy cluster`.
    async fn call(&self, host: &HostName, call: ApiCall<'_>) -> Result<(), FailedCall> {
        if !self.is_brief {
            return self.api.call(host, call, self.time_left()).await;
        }
        let deadline = Instant::now() + self.time_left().min(ATTEMPT_LIMIT);
        loop {
            let limit = deadline.saturating_duration_since(Instant::now());
            match self.api.call(host, call, limit).await {
                Err(error) if error.is_transient() && Instant::now() + PAUSE < deadline => {
                    sleep(PAUSE).await;
                }
                result => return result,
            }
        }
    }
}
