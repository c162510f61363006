//! Queries one member.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::{HashKvResponse, MemberListResponse, StatusResponse};
use runbook_model::cluster::{
    Alarm, HashKv, Member, MemberProbe, MemberQuery, MemberStatus, SilentCause,
};
use runbook_model::host::MemberSpec;
use runbook_pki::layout::Layout;
use runbook_pki::{inspect, missing_names};
use tokio::time::Instant;

use super::connection::MemberConnection;
use super::credentials::Credentials;
use super::endpoint::ClientEndpoint;
use super::error::{CallError, ConnectError, ShortDuration, one_line};
use super::route::{Forward, Route, Routes};

/// etcdctl's own default.
const DEFAULT_LIMIT: Duration = Duration::from_secs(5);
/// A revision that no member has, so that none has to hash anything.
const NO_REVISION: i64 = i64::MAX;
/// Bytes of a database, on a slow disk.
const HASHED_PER_SECOND: u64 = 20 << 20;

/// Reads status, member list, alarms and, if asked, HashKV from one member alone: nothing here goes
/// through raft. Once its host is reached, returns within the query's limit and the time for hashing,
/// whatever the member does.
pub async fn member_probe<F: Forward>(
    routes: &Routes<F>,
    spec: &MemberSpec,
    credentials: &Arc<Credentials>,
    query: MemberQuery,
) -> MemberProbe {
    let limit = match query.timeout_ms {
        0 => DEFAULT_LIMIT,
        ms => Duration::from_millis(ms),
    };
    let read = |connection: MemberConnection| async move {
        let lacking =
            connection.certificate().map(|served| missing_names(&served.sans, &spec.cert_names));
        Ok(MemberStatus {
            missing_names: lacking.unwrap_or_default(),
            ..read_member(connection, query).await?
        })
    };
    match routes.reusing(spec, credentials, limit, read).await {
        Ok(mut status) => {
            status.certificate_issued = issued_serial(spec);
            MemberProbe::Serving(Box::new(status))
        }
        Err(CallError::Timeout { .. }) => {
            let endpoint = ClientEndpoint::new(spec, Route::Direct);
            let limit = ShortDuration(limit);
            let detail =
                format!("{endpoint} accepted the request but didn't respond within {limit}");
            ConnectError::new(SilentCause::Timeout, detail).into()
        }
        Err(error) => error.into_connect_error().into(),
    }
}

/// Serial number of the server certificate that the control host has for a member.
fn issued_serial(spec: &MemberSpec) -> Option<String> {
    let pair = Layout::new(&spec.control_pki_dir).server(&spec.name);
    let pem = std::fs::read_to_string(pair.cert).ok()?;
    Some(inspect(&pem).ok()?.serial)
}

async fn read_member(
    connection: MemberConnection,
    query: MemberQuery,
) -> Result<MemberStatus, CallError> {
    // Calls that are sent together would each log in.
    let asks_at_once = query.hash_at.is_none() && connection.credentials().login.is_none();
    let early = async {
        Ok(match asks_at_once {
            true => Some(ask_details(&connection, None, 0).await),
            false => None,
        })
    };
    let (mut status, early) = tokio::try_join!(ask_status(&connection), early)?;
    let size = status.db_size.unsigned_abs();
    let wanted = query.hash_at.filter(|_| query.hash_up_to.is_none_or(|limit| size <= limit));
    // The hashes show who is corrupt. etcd's alarm may blame a sound member, or none.
    let wanted = wanted.or(status.has_alarm("CORRUPT").then_some(0));
    let details = match early.filter(|_| wanted.is_none()) {
        Some(details) => details,
        None => ask_details(&connection, wanted, size).await,
    };
    status.members = details.members;
    status.hash = details.hash;
    status.denied = details.denied;
    Ok(status)
}

fn time_left(connection: &MemberConnection) -> Duration {
    let deadline = connection.deadline();
    deadline.saturating_duration_since(Instant::now())
}

async fn ask_status(connection: &MemberConnection) -> Result<MemberStatus, CallError> {
    let started = Instant::now();
    let answer = connection
        .call("status", time_left(connection), |mut client| async move { client.status().await })
        .await;
    let answer = match answer {
        Err(error)
            if error.is_denied() && connection.reports_no_leader(time_left(connection)).await =>
        {
            return Err(ConnectError::no_leader().into());
        }
        answer => answer?,
    };
    let latency = started.elapsed();
    let mut status = read_status(&answer);
    status.latency_us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
    status.certificate_not_after = connection.certificate().map(|c| c.not_after);
    status.certificate_serial = connection.certificate().map(|c| c.serial.clone());
    status.is_tunneled = matches!(connection.route(), Route::Forwarded | Route::Piped);
    status.loaded_cas.clone_from(&connection.loaded_cas);
    status.has_other_ca = connection.certificate().is_some_and(|c| c.has_other_ca);
    Ok(status)
}

/// What a member may refuse to tell although it is up.
struct Details {
    members: Option<Vec<Member>>,
    hash: Option<HashKv>,
    denied: Option<String>,
}

/// Asks for the member list, and for the hash of a database of `size` bytes at a revision.
async fn ask_details(connection: &MemberConnection, hash_at: Option<i64>, size: u64) -> Details {
    let limit = time_left(connection);
    let members = connection
        .call("member list", limit, |mut client| async move { client.member_list().await });
    // Without the role `root`, etcd refuses this before it looks at the revision.
    let revision = hash_at.unwrap_or(NO_REVISION);
    let hashing = Duration::from_secs(hash_at.map_or(0, |_| size / HASHED_PER_SECOND));
    let hash = connection.call("hashkv", limit + hashing, |mut client| async move {
        client.hash_kv(revision).await
    });
    let (members, hash) = tokio::join!(members, hash);
    let denied = hash.as_ref().err().filter(|error| error.is_denied());
    Details {
        denied: denied.map(|error| error.clone().into_connect_error().detail),
        members: members.ok().map(|answer| read_members(&answer)),
        hash: hash.ok().map(|answer| read_hash(&answer, revision)),
    }
}

fn read_status(answer: &StatusResponse) -> MemberStatus {
    let header = answer.header();
    let (alarms, errors) = answer
        .errors()
        .iter()
        .map(|text| read_alarm(text).ok_or_else(|| one_line(text)))
        .fold((Vec::new(), Vec::new()), |(mut yes, mut no), item| {
            match item {
                Ok(alarm) => yes.push(alarm),
                Err(text) => no.push(text),
            }
            (yes, no)
        });
    MemberStatus {
        cluster_id: header.map_or(0, |h| h.cluster_id()),
        member_id: header.map_or(0, |h| h.member_id()),
        version: one_line(answer.version()),
        leader: answer.leader(),
        raft_term: answer.raft_term(),
        raft_index: answer.raft_index(),
        raft_applied_index: answer.raft_applied_index(),
        db_size: answer.db_size(),
        db_size_in_use: answer.raft_used_db_size(),
        is_learner: answer.is_learner(),
        revision: header.map_or(0, |h| h.revision()),
        errors,
        alarms,
        storage_version: Some(one_line(answer.storage_version())).filter(|v| !v.is_empty()),
        downgrade_to: answer
            .downgrade_info()
            .filter(|info| info.enabled())
            .map(|info| one_line(info.target_version())),
        quota: u64::try_from(answer.db_size_quota()).ok().filter(|quota| *quota > 0),
        ..MemberStatus::default()
    }
}

/// Parses an active alarm, which the status lists among its errors as protobuf text:
/// `memberID:10501334649042878790 alarm:NOSPACE `. The alarm call isn't used because it goes
/// through raft: it writes to the log, and hangs without quorum.
fn read_alarm(text: &str) -> Option<Alarm> {
    let (member, kind) = text.split_once("alarm:")?;
    Some(Alarm {
        member_id: match member.trim() {
            // The periodic check of etcd 3.5 blames no member, and protobuf leaves out a zero.
            "" => 0,
            member => member.strip_prefix("memberID:")?.trim().parse().ok()?,
        },
        kind: kind.trim().to_owned(),
    })
}

fn read_members(answer: &MemberListResponse) -> Vec<Member> {
    let listed = answer.members().iter();
    listed
        .map(|m| Member {
            id: m.id(),
            name: m.name().to_owned(),
            peer_urls: m.peer_urls().to_vec(),
            client_urls: m.client_urls().to_vec(),
            is_learner: m.is_learner(),
        })
        .collect()
}

pub(super) fn read_hash(answer: &HashKvResponse, requested_revision: i64) -> HashKv {
    HashKv {
        hash: answer.hash(),
        revision: match requested_revision {
            0 => answer.header().map_or(0, |h| h.revision()),
            revision => revision,
        },
        compact_revision: answer.compact_version(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_alarms_in_status_errors() {
        let alarm = read_alarm("memberID:10501334649042878790 alarm:NOSPACE ").unwrap();
        assert_eq!(alarm.member_id, 10_501_334_649_042_878_790);
        assert_eq!(alarm.kind, "NOSPACE");
        assert_eq!(read_alarm("alarm:CORRUPT ").unwrap().member_id, 0);
        assert_eq!(read_alarm("etcdserver: no leader"), None);
        assert_eq!(read_alarm("memberID:x alarm:NOSPACE"), None);
    }
}
