//! Reads and writes keys on real members.

use std::collections::BTreeMap;
use std::time::Duration;

use etcd_client::{
    Client, Compare, CompareOp, GetOptions, KeyValue, KvClient, Txn, TxnOp, TxnOpResponse,
};
use runbook_model::auth::KeyRange;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::key_restore::{KeyQuery, StoredKey};
use runbook_model::keys::KeyName;
use runbook_run::{FailedCall, GuardedWrite, KeyApi};
use runbook_snapshot::put_digest;
use tokio::sync::Mutex;

use super::cluster_api::{InventoryMembers, failed_call};
use super::connection::MemberConnection;
use super::members::Members;
use super::route::Forward;

/// etcd itself gives up on a write after seven seconds.
const CALL_LIMIT: Duration = Duration::from_secs(15);
/// Keys in one answer to a range. Each may have 1.5 MiB.
const PAGE_SIZE: i64 = 256;

pub(crate) struct MemberKeys<'a, F> {
    members: InventoryMembers<'a, F>,
    /// The last connection, unless its last call failed.
    connection: Mutex<Option<(HostName, MemberConnection)>>,
}

pub(crate) enum RangeError<E> {
    Call(FailedCall),
    /// The revision isn't among these, which the member has.
    Revision {
        oldest: i64,
        last: i64,
    },
    Visitor(E),
}

impl<'a, F: Forward> MemberKeys<'a, F> {
    pub(crate) fn new(members: &'a Members<F>, specs: &'a BTreeMap<HostName, MemberSpec>) -> Self {
        Self { members: InventoryMembers { members, specs }, connection: Mutex::default() }
    }

    async fn call<T, A>(
        &self,
        host: &HostName,
        name: &'static str,
        call: impl Fn(KvClient) -> A,
    ) -> Result<T, FailedCall>
    where
        A: Future<Output = Result<T, etcd_client::Error>>,
    {
        let mut kept = self.connection.lock().await;
        let connection = match kept.take().filter(|(last, _)| last == host) {
            Some((_, connection)) => connection,
            None => Box::pin(self.members.connect(host)).await.map_err(FailedCall::Refused)?,
        };
        // The default limit of 4 MiB is less than three of the largest values.
        let call = |client: Client| call(client.kv_client().max_decoding_message_size(usize::MAX));
        let answer = connection.call(name, CALL_LIMIT, call).await.map_err(failed_call)?;
        *kept = Some((host.clone(), connection));
        Ok(answer)
    }

    /// Passes the keys of a query to `visit`, all as of one revision: this one, or the current.
    pub(crate) async fn range<E>(
        &self,
        host: &HostName,
        query: &KeyQuery,
        mut revision: Option<i64>,
        mut visit: impl FnMut(KeyName, &StoredKey) -> Result<(), E>,
    ) -> Result<(), RangeError<E>> {
        let prefix = &query.prefix;
        let mut first = prefix.0.clone();
        let wanted = revision;
        let end = if query.is_exact {
            [&prefix.0[..], b"\0"].concat()
        } else {
            KeyRange::of_prefix(&prefix.0).end.0
        };
        loop {
            let options = GetOptions::new().with_range(end.clone()).with_limit(PAGE_SIZE);
            let options = options.with_revision(revision.unwrap_or(0));
            let get = |mut client: KvClient| {
                let first = first.clone();
                let options = options.clone();
                async move { client.get(first, Some(options)).await }
            };
            let page = match self.call(host, "get", get).await {
                Err(error) if wanted.is_some() && lacks_revision(&error) => {
                    let (oldest, last) =
                        self.revisions(host, prefix).await.map_err(RangeError::Call)?;
                    return Err(RangeError::Revision { oldest, last });
                }
                page => page.map_err(RangeError::Call)?,
            };
            revision = revision.or(page.header().map(|header| header.revision()));
            for found in page.kvs() {
                visit(KeyName(found.key().to_vec()), &stored(found))
                    .map_err(RangeError::Visitor)?;
            }
            match page.kvs().last() {
                Some(last) if page.more() => first = [last.key(), b"\0"].concat(),
                _ => return Ok(()),
            }
        }
    }

    /// How many keys a member has, and at which revision. Without quorum, it answers for itself.
    pub(crate) async fn count(
        &self,
        host: &HostName,
        has_quorum: bool,
    ) -> Result<(u64, i64), FailedCall> {
        let get = |mut client: KvClient| async move {
            let mut options = GetOptions::new().with_all_keys().with_count_only();
            if !has_quorum {
                options = options.with_serializable();
            }
            client.get([0], Some(options)).await
        };
        let answer = self.call(host, "get", get).await?;
        let revision = answer.header().map_or(0, |header| header.revision());
        Ok((answer.count().unsigned_abs(), revision))
    }

    /// All keys as of a revision, each with the revision of its last write. Values are only sent
    /// `with_values`, and only their digests are kept.
    pub(crate) async fn mod_revisions(
        &self,
        host: &HostName,
        revision: i64,
        page_size: i64,
        with_values: bool,
    ) -> Result<BTreeMap<Vec<u8>, (i64, Option<u32>)>, FailedCall> {
        let mut options = GetOptions::new().with_from_key().with_serializable();
        if !with_values {
            options = options.with_keys_only();
        }
        let digest = |found: &KeyValue| with_values.then(|| put_digest(found.key(), found.value()));
        let options = options.with_revision(revision).with_limit(page_size);
        let mut all = BTreeMap::new();
        let mut first = vec![0];
        loop {
            let get = |mut client: KvClient| {
                let first = first.clone();
                let options = options.clone();
                async move { client.get(first, Some(options)).await }
            };
            let page = self.call(host, "get", get).await?;
            all.extend(
                page.kvs()
                    .iter()
                    .map(|found| (found.key().to_vec(), (found.mod_revision(), digest(found)))),
            );
            match page.kvs().last() {
                Some(last) if page.more() => first = [last.key(), b"\0"].concat(),
                _ => return Ok(all),
            }
        }
    }

    /// The oldest and the last revision. etcd doesn't say which is the oldest, so it's searched.
    async fn revisions(&self, host: &HostName, key: &KeyName) -> Result<(i64, i64), FailedCall> {
        let read_at = |revision| {
            self.call(host, "get", move |mut client: KvClient| async move {
                let options = GetOptions::new().with_count_only().with_revision(revision);
                client.get(key.0.clone(), Some(options)).await
            })
        };
        let last = read_at(0).await?.header().map_or(1, |header| header.revision());
        let mut low = 1;
        let mut high = last;
        while low < high {
            let middle = low.midpoint(high);
            match read_at(middle).await {
                Ok(_) => high = middle,
                Err(error) if lacks_revision(&error) => low = middle + 1,
                Err(error) => return Err(error),
            }
        }
        Ok((low, last))
    }
}

/// Whether the revision was compacted, or is in the future.
fn lacks_revision(error: &FailedCall) -> bool {
    error.to_string().contains("mvcc: required revision")
}

fn stored(found: &KeyValue) -> StoredKey {
    StoredKey {
        value: found.value().to_vec(),
        create_revision: found.create_revision(),
        mod_revision: found.mod_revision(),
        version: found.version(),
        has_lease: found.lease() != 0,
    }
}

impl<F: Forward> KeyApi for MemberKeys<'_, F> {
    async fn read(
        &self,
        host: &HostName,
        keys: &[&KeyName],
    ) -> Result<(u64, Vec<Option<StoredKey>>), FailedCall> {
        let read = |mut client: KvClient| async move {
            let gets: Vec<_> = keys.iter().map(|key| TxnOp::get(key.0.clone(), None)).collect();
            client.txn(Txn::new().and_then(gets)).await
        };
        let answer = self.call(host, "txn", read).await?;
        let found = answer.op_responses().into_iter().map(|answer| match answer {
            TxnOpResponse::Get(found) => found.kvs().first().map(stored),
            _ => None,
        });
        Ok((answer.header().map_or(0, |header| header.cluster_id()), found.collect()))
    }

    async fn read_at(
        &self,
        host: &HostName,
        key: &KeyName,
        revision: i64,
    ) -> Result<Option<StoredKey>, FailedCall> {
        let get = |mut client: KvClient| async move {
            client.get(key.0.clone(), Some(GetOptions::new().with_revision(revision))).await
        };
        Ok(self.call(host, "get", get).await?.kvs().first().map(stored))
    }

    async fn write(
        &self,
        host: &HostName,
        writes: &[GuardedWrite<'_>],
    ) -> Result<Option<Vec<i64>>, FailedCall> {
        let write = |mut client: KvClient| async move {
            let mut guards = Vec::new();
            let mut changes = Vec::new();
            for GuardedWrite { key, expected, value } in writes {
                guards.push(Compare::mod_revision(key.0.clone(), CompareOp::Equal, *expected));
                changes.push(match value {
                    Some(value) => TxnOp::put(key.0.clone(), value.clone(), None),
                    None => TxnOp::delete(key.0.clone(), None),
                });
            }
            client.txn(Txn::new().when(guards).and_then(changes)).await
        };
        let answer = self.call(host, "txn", write).await?;
        let revisions = answer.header().map(|header| vec![header.revision(); writes.len()]);
        Ok(answer.succeeded().then(|| revisions.unwrap_or_default()))
    }
}
