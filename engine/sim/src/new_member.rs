//! How a member without data starts: it bootstraps a cluster, or joins an existing one.

use runbook_etcd::Settings;
use runbook_model::host::HostName;
use runbook_snapshot::ids;

use crate::cluster::{LogPosition, MemberData};
use crate::data::parse_initial_cluster;
use crate::model::Model;
use crate::store::Store;

/// A new member receives an empty database in this time, in milliseconds, and this many bytes in
/// each further millisecond.
const SYNC_BASE_MS: u64 = 120;
const SYNC_BYTES_PER_MS: u64 = 100_000;

fn value<'a>(settings: &'a Settings, flag: &str) -> &'a str {
    settings.get(flag).unwrap_or_default()
}

impl Model {
    /// The initial data of a member whose data directory is empty, or the error message with which
    /// it exits.
    pub(crate) fn create_member_data(
        &mut self,
        host: &HostName,
        settings: &Settings,
    ) -> Result<MemberData, String> {
        if value(settings, "initial-cluster-state") == "existing" {
            self.join(host, settings)
        } else {
            let new = self.bootstrap(host, settings)?;
            self.record_second_cluster(&new);
            Ok(new)
        }
    }

    /// A running member at one of the other peer URLs in the initial cluster.
    fn find_peer(&self, host: &HostName, settings: &Settings) -> Option<&MemberData> {
        if self.hosts.get(host)?.isolated {
            return None;
        }
        let own = value(settings, "name");
        let configured = value(settings, "initial-cluster").split(',');
        let others: Vec<&str> = configured
            .filter_map(|pair| pair.split_once('='))
            .filter(|(name, _)| *name != own)
            .map(|(_, url)| url)
            .collect();
        let connected = self.hosts.iter().filter(|(_, h)| !h.isolated);
        connected.filter_map(|(name, _)| self.running_member(name)).find(|m| {
            let listed = m.listed(&m.members);
            listed.is_some_and(|l| l.peer_urls.iter().any(|u| others.contains(&u.as_str())))
        })
    }

    fn bootstrap(&self, host: &HostName, settings: &Settings) -> Result<MemberData, String> {
        let initial = value(settings, "initial-cluster");
        let token = value(settings, "initial-cluster-token");
        let peer_url = value(settings, "initial-advertise-peer-urls");
        let name = value(settings, "name");
        let members = parse_initial_cluster(initial, token)?;
        let own = members
            .iter()
            .find(|m| m.name == name && m.peer_urls.iter().any(|u| u == peer_url))
            .ok_or("error validating initial cluster: own name or peer URL is not in it")?;
        let known = self.find_peer(host, settings).map(|m| &m.members);
        let known = known.and_then(|list| list.iter().find(|m| m.id == own.id));
        if known.is_some_and(|m| !m.client_urls.is_empty()) {
            return Err(format!("member {:x} has already been bootstrapped", own.id));
        }
        Ok(MemberData {
            cluster_id: ids::cluster_id(token, initial).map_err(|e| e.to_string())?,
            member_id: own.id,
            members: members.clone(),
            store: Store::empty(),
            ..MemberData::default()
        })
    }

    /// Records a member that was started with `state new` although a running cluster lists it: it
    /// would serve alone, and look healthy.
    fn record_second_cluster(&mut self, new: &MemberData) {
        let own = new.listed(&new.members);
        let url = own.and_then(|m| m.peer_urls.first());
        let known = |m: &MemberData| {
            let mut listed = m.members.iter().flat_map(|l| &l.peer_urls);
            m.cluster_id != new.cluster_id && listed.any(|u| Some(u) == url)
        };
        let mut running = self.hosts.keys().filter_map(|h| self.running_member(h));
        if running.any(known) {
            self.second_clusters.push(format!(
                "cluster {:x} was bootstrapped beside a running one that knows `{}`",
                new.cluster_id,
                url.map_or("", String::as_str)
            ));
        }
    }

    /// Any running member reports the member list, with or without quorum. The new member must have
    /// been configured with exactly that list.
    fn join(&mut self, host: &HostName, settings: &Settings) -> Result<MemberData, String> {
        let configured = parse_initial_cluster(value(settings, "initial-cluster"), "")?;
        let peer_url = value(settings, "initial-advertise-peer-urls");
        let peer = self.find_peer(host, settings).ok_or(
            "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs",
        )?;
        if configured.len() != peer.members.len() {
            return Err("error validating peerURLs: member count is unequal".to_owned());
        }
        let listed = |url: &String| peer.members.iter().find(|m| m.peer_urls.contains(url));
        let mut urls = configured.iter().flat_map(|m| &m.peer_urls);
        let own = listed(&peer_url.to_owned());
        let own = own.filter(|_| urls.all(|url| listed(url).is_some()));
        let own =
            own.ok_or("error validating peerURLs: unmatched member while checking PeerURLs")?;
        let new = MemberData {
            cluster_id: peer.cluster_id,
            member_id: own.id,
            members: peer.members.clone(),
            store: Store::empty(),
            ..MemberData::default()
        };
        let sync_ms = SYNC_BASE_MS + peer.in_use() / SYNC_BYTES_PER_MS;
        let until = self.now_ms.saturating_add_unsigned(sync_ms);
        self.syncing.insert(new.key(), until);
        let nothing = LogPosition { term: 0, index: 0 };
        self.raft.insert(new.key(), nothing);
        Ok(new)
    }

    /// A removed member can't start with its old data, as long as another member can tell it that
    /// it was removed.
    pub(crate) fn check_not_removed(
        &self,
        host: &HostName,
        dir: &MemberData,
    ) -> Result<(), String> {
        let isolated = self.hosts.get(host).is_none_or(|h| h.isolated);
        let up = self.connected(dir.cluster_id);
        let configured = self.authoritative_member(&up).filter(|_| !isolated);
        let unlisted = configured.is_some_and(|m| dir.listed(&m.members).is_none());
        if unlisted && self.removed.contains(&dir.key()) {
            return Err("the member has been permanently removed from the cluster".to_owned());
        }
        Ok(())
    }
}
