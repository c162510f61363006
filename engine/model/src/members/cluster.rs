//! What each etcd member reports.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::host::HostName;
use crate::quorum::quorum;
use crate::version::Version;

/// The quota of a member that sets none, in bytes.
pub const DEFAULT_QUOTA: u64 = 2 << 30;

/// What to ask of each member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberQuery {
    /// Ask for HashKV at this revision (0: the newest); none: don't ask.
    pub hash_at: Option<i64>,
    /// Don't ask a member with a larger database than this many bytes for its hash.
    #[serde(default)]
    pub hash_up_to: Option<u64>,
    /// Milliseconds before a member counts as silent. Hashing a large database may take longer.
    pub timeout_ms: u64,
}

/// One member's own answer, or why there is none.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum MemberProbe {
    /// It answered `status`.
    Serving(Box<MemberStatus>),
    /// It didn't.
    Silent {
        /// The cause, as far as known.
        cause: SilentCause,
        /// For people.
        detail: String,
    },
}

impl MemberProbe {
    pub fn status(&self) -> Option<&MemberStatus> {
        match self {
            MemberProbe::Serving(status) => Some(status),
            MemberProbe::Silent { .. } => None,
        }
    }

    /// Whether the member reports that it has no leader.
    pub fn has_no_leader(&self) -> bool {
        match self {
            MemberProbe::Serving(status) => status.leader == 0,
            MemberProbe::Silent { cause, .. } => *cause == SilentCause::NoLeader,
        }
    }

    /// Whether its host showed that the member is down.
    pub const fn is_down(&self) -> bool {
        matches!(self, MemberProbe::Silent { cause: SilentCause::Down, .. })
    }
}

/// Why a member gave no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SilentCause {
    /// Its host shows that it isn't running, or that it exits at each start. No connection can show
    /// this: see [`crate::view::View::explain_silence`]. Saved plans and `status` call it `refused`.
    #[serde(rename = "refused")]
    Down,
    /// The connection was refused, by a closed port or by a firewall.
    #[serde(rename = "connection-refused")]
    Refused,
    /// The host answers over SSH, but no route leads to the member's port.
    NoRoute,
    /// kubectl doesn't reach the member's pod.
    NoForward,
    /// Nothing listens there, but etcd runs on the host and listens elsewhere.
    Elsewhere,
    /// The host cannot be reached.
    HostUnreachable,
    /// It accepted the connection but didn't answer, or the network dropped the packets.
    Timeout,
    /// It needs a client certificate, and this machine has none.
    NoCertificate,
    /// It refuses this machine's client certificate.
    CertificateRefused,
    /// The client certificate of this machine, or the server certificate of the member, has
    /// expired.
    CertificateExpired,
    /// This machine doesn't trust the certificate that the member serves.
    CertificateUntrusted,
    /// It uses http where https was expected, or the other way round.
    Scheme,
    /// Authentication is on, and this machine's user isn't allowed to ask.
    Denied,
    /// It has no leader. It answers nothing else then if authentication is on, or if it hasn't had a
    /// leader since its start.
    NoLeader,
    /// The TLS handshake failed for another reason.
    Tls,
    /// It answered with an error.
    Error,
    NotAsked,
}

/// `Maintenance.Status`, `Cluster.MemberList`, alarms and HashKV, as answered by the member itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct MemberStatus {
    pub cluster_id: u64,
    pub member_id: u64,
    /// Server version, `3.5.16`.
    pub version: String,
    /// Leader's id; zero: none known.
    pub leader: u64,
    pub raft_term: u64,
    /// Raft log index committed.
    pub raft_index: u64,
    /// Raft log index applied.
    pub raft_applied_index: u64,
    /// Backend file, bytes.
    pub db_size: i64,
    /// Of those, in use.
    pub db_size_in_use: i64,
    /// Whether it is a learner.
    pub is_learner: bool,
    /// The store's revision.
    pub revision: i64,
    /// Errors that it reports of itself.
    pub errors: Vec<String>,
    /// Its own view of the membership, with or without a leader; none: it didn't answer that (a
    /// learner).
    pub members: Option<Vec<Member>>,
    /// Active alarms, as `NOSPACE` with the member's id.
    pub alarms: Vec<Alarm>,
    /// Where asked.
    pub hash: Option<HashKv>,
    /// Authentication is on, and this machine's user doesn't have the role `root`, which most calls
    /// need: what the member said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub denied: Option<String>,
    /// When the served certificate expires, seconds since the epoch. None over http.
    pub certificate_not_after: Option<i64>,
    /// Serial number of the served certificate, lower-case hex. None over http.
    #[serde(default)]
    pub certificate_serial: Option<String>,
    /// Serial number of the member's server certificate on the control host, if there is one.
    #[serde(default)]
    pub certificate_issued: Option<String>,
    /// Whether the served certificate is from a CA that runbook didn't create.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_other_ca: bool,
    /// Whether the control node has only reached the member through its host's SSH connection.
    #[serde(skip)]
    pub is_tunneled: bool,
    /// The names in `etcd_cert_names` that the served certificate lacks.
    #[serde(skip)]
    pub missing_names: Vec<String>,
    /// The subjects of the CAs that were in its `trusted-ca-file` when it started. Empty if unknown.
    #[serde(skip)]
    pub loaded_cas: Vec<String>,
    /// The version of the data on disk (3.6 and later), such as `3.6.0`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_version: Option<String>,
    /// The version that an enabled downgrade leads to, such as `3.5.0` (3.6 and later).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub downgrade_to: Option<String>,
    /// Its database quota, bytes (3.6 and later).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<u64>,
    /// Round trip of `status`, microseconds.
    pub latency_us: u64,
}

impl MemberStatus {
    /// None for a voter that knows no leader.
    pub const fn role(&self) -> Option<&'static str> {
        if self.is_learner {
            Some("learner")
        } else if self.leader == 0 {
            None
        } else if self.leader == self.member_id {
            Some("leader")
        } else {
            Some("follower")
        }
    }

    /// Whether its member list has exactly these voters and learners.
    pub fn reports_list(&self, list: &[Member]) -> bool {
        let seats = |members: &[Member]| -> BTreeMap<u64, bool> {
            members.iter().map(|member| (member.id, member.is_learner)).collect()
        };
        self.members.as_deref().is_some_and(|own| own == list || seats(own) == seats(list))
    }

    pub fn has_alarm(&self, kind: &str) -> bool {
        self.alarms.iter().any(|alarm| alarm.kind == kind)
    }
}

/// One entry of the member list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: u64,
    /// Name; empty: never started.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    /// Whether it is a learner.
    pub is_learner: bool,
}

impl Member {
    /// `snapshot restore` gives a member this URL unless it is told another one.
    pub fn has_default_peer_url(&self) -> bool {
        self.peer_urls == ["http://localhost:2380"]
    }
}

/// An alarm raised by a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    pub member_id: u64,
    /// `NOSPACE` or `CORRUPT`.
    pub kind: String,
}

/// HashKV's answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HashKv {
    /// CRC-32C.
    pub hash: u32,
    /// The revision that was hashed (for 0, the one from the response header).
    pub revision: i64,
    /// The member's compact revision; -1: none.
    pub compact_revision: i64,
}

/// All members' own answers, taken at about the same time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterView {
    /// By the inventory's host.
    pub members: BTreeMap<HostName, MemberProbe>,
}

impl ClusterView {
    /// Members that answered.
    pub fn serving(&self) -> impl Iterator<Item = (&HostName, &MemberStatus)> {
        self.members.iter().filter_map(|(host, probe)| match probe {
            MemberProbe::Serving(status) => Some((host, status.as_ref())),
            MemberProbe::Silent { .. } => None,
        })
    }

    /// A member's status, if it answered.
    pub fn status(&self, host: &HostName) -> Option<&MemberStatus> {
        self.members.get(host)?.status()
    }

    /// The most advanced answer, by term and then index. If the members belong to different
    /// clusters, it is of the one with the most members that answer.
    pub fn most_advanced(&self, fits: impl Fn(&MemberStatus) -> bool) -> Option<&MemberStatus> {
        let statuses = || self.serving().map(|(_, status)| status);
        let size = |id| statuses().filter(|s| s.cluster_id == id && !self.has_twin(s)).count();
        let is_split = self.is_split();
        statuses().filter(|s| fits(s)).max_by_key(|s| {
            let size = is_split.then(|| (size(s.cluster_id), !self.has_twin(s)));
            (!self.is_default_instance(s), size, s.raft_term, s.raft_index)
        })
    }

    /// Whether this is the etcd that a package starts by itself, beside the real cluster: alone, on
    /// `localhost`, and never written to.
    pub fn is_default_instance(&self, own: &MemberStatus) -> bool {
        let is_default = |status: &MemberStatus| {
            status.revision <= 1
                && matches!(status.members.as_deref(), Some([only]) if only.has_default_peer_url())
        };
        is_default(own) && self.serving().any(|(_, other)| !is_default(other))
    }

    /// The version of a member's data. Before 3.6, members don't report one. They then write only what
    /// the oldest member can read, because that member sets the cluster's version.
    pub fn data_version(&self, status: &MemberStatus) -> Option<Version> {
        if let Some(reported) = &status.storage_version {
            return Version::parse(reported);
        }
        let peers = self.serving().filter(|(_, other)| other.cluster_id == status.cluster_id);
        peers.filter_map(|(_, other)| Version::parse(&other.version)).min()
    }

    pub fn default_instances(&self) -> Vec<&HostName> {
        let found = self.serving().filter(|(_, status)| self.is_default_instance(status));
        found.map(|(host, _)| host).collect()
    }

    pub fn main_cluster_id(&self) -> Option<u64> {
        Some(self.most_advanced(|_| true)?.cluster_id)
    }

    /// A member that reports a leader. It disproves that quorum is lost, except for the second or
    /// two that it needs to notice the loss.
    pub fn led_member(&self) -> Option<&HostName> {
        let mut serving = self.serving();
        serving.find(|(_, s)| s.leader != 0).map(|(host, _)| host)
    }

    /// The member list of the most advanced answer that the other members don't contradict.
    pub fn membership(&self) -> Option<&[Member]> {
        self.source_of_membership()?.members.as_deref()
    }

    pub(crate) fn source_of_membership(&self) -> Option<&MemberStatus> {
        let newest = self.most_advanced(|s| s.members.is_some())?;
        if !self.has_wrong_list(newest) {
            return Some(newest);
        }
        let is_better = |s: &MemberStatus| {
            s.cluster_id == newest.cluster_id && s.members.is_some() && !self.has_wrong_list(s)
        };
        self.most_advanced(is_better).or(Some(newest))
    }

    /// Whether the members with the same leader contradict this member's list.
    pub fn has_wrong_list(&self, own: &MemberStatus) -> bool {
        let Some(list) = own.members.as_deref().filter(|_| !self.has_twin(own)) else {
            return false;
        };
        let statuses = self.serving().map(|(_, status)| status);
        let followers = statuses.filter(|other| {
            other.leader != 0 && (other.cluster_id, other.leader) == (own.cluster_id, own.leader)
        });
        let mut dissenters: Vec<_> = followers.collect();
        let seen_voters = dissenters.iter().filter(|other| !other.is_learner).count();
        dissenters.retain(|other| other.members.is_some() && !other.reports_list(list));

        dissenters.iter().any(|other| {
            // No voter ever becomes a learner again.
            let is_demoted = !other.is_learner
                && list.iter().any(|member| member.id == other.member_id && member.is_learner);

            // A majority that is behind may only be about to apply the same change.
            let theirs = other.members.as_deref().unwrap_or_default();
            let agreeing = dissenters.iter().filter(|third| {
                third.raft_applied_index >= own.raft_applied_index && third.reports_list(theirs)
            });
            let voters = theirs.iter().filter(|member| !member.is_learner).count();
            // A list that denies others their votes must not make its own majority.
            is_demoted || agreeing.count() >= quorum(voters.max(seen_voters))
        })
    }

    /// Whether the members that answered belong to different clusters: then quorum can't be
    /// counted.
    pub fn is_split(&self) -> bool {
        let mut ids = self.serving().map(|(_, status)| status.cluster_id);
        ids.next().is_some_and(|first| ids.any(|id| id != first))
            || self.serving().any(|(_, status)| self.has_twin(status))
    }

    /// Whether a member is a cluster of one, and another cluster has the same id. A restore without
    /// member flags does that, and so does `force-new-cluster`.
    pub fn has_twin(&self, own: &MemberStatus) -> bool {
        let is_single = |s: &MemberStatus| s.members.as_ref().is_some_and(|all| all.len() == 1);
        is_single(own)
            && self.serving().any(|(_, other)| {
                let has_other_leader = other.cluster_id == own.cluster_id
                    && own.leader == own.member_id
                    && ![0, own.leader].contains(&other.leader);
                has_other_leader
                    || other.member_id == own.member_id
                        && other.members.is_some()
                        && other.members != own.members
            })
    }

    /// Whether the hosts are several working clusters that know nothing of each other: then the group
    /// is wrong, and none of them is broken.
    pub fn has_separate_clusters(&self) -> bool {
        let mut owners = BTreeMap::new();
        let mut is_apart = |status: &MemberStatus| {
            let mut urls = status.members.iter().flatten().flat_map(|member| &member.peer_urls);
            status.leader != 0
                && !self.has_twin(status)
                && status.members.is_some()
                && urls.all(|url| {
                    *owners.entry(url.clone()).or_insert(status.cluster_id) == status.cluster_id
                })
        };
        self.is_split()
            && self.serving().count() == self.members.len()
            && self.serving().all(|(_, status)| is_apart(status))
    }

    /// Which cluster each member belongs to, as in "`a`, `b` to c1; `c` to c2".
    pub fn hosts_by_cluster(&self) -> String {
        let mut by_id: BTreeMap<_, Vec<String>> = BTreeMap::new();
        for (host, status) in self.serving() {
            let hosts = by_id.entry((status.cluster_id, self.has_twin(status))).or_default();
            hosts.push(format!("`{host}`"));
        }
        let each = by_id.iter().map(|((id, are_twins), hosts)| match are_twins {
            true => format!("{} each to its own, all with the id {id:x}", hosts.join(", ")),
            false => format!("{} to {id:x}", hosts.join(", ")),
        });
        each.collect::<Vec<_>>().join("; ")
    }
}
