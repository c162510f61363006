//! A simulated world that hides a part of its answers, as real hosts do.

use runbook_etcd::{NextStart, Settings};
use runbook_model::auth::{AuthFacts, Logins};
use runbook_model::cluster::{MemberProbe, MemberQuery, SilentCause};
use runbook_model::data::KeyEvidence;
use runbook_model::facts::{
    DataDirFacts, HostError, HostFacts, Listener, LogFacts, ProbeRequest, ServiceFacts, StartEnd,
    UnitStart,
};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::hostless::PeerReport;
use runbook_model::key_restore::{ComparedKeys, KeyQuery, KeysProblem};
use runbook_model::snapshot_name::SnapshotName;
use runbook_model::stored::{DiskQuery, Found, Search, StoredData, StoredDatabase};
use runbook_model::view::SnapshotFacts;
use runbook_run::world::{DatabasePair, KeptRun, Observe, SearchPlace, async_trait};
use runbook_sim::{SimWorld, member_spec};

use super::proxy;
use crate::refusals::cluster_states::host;

/// The second name of a host, in an inventory that has the host twice.
pub const ALIAS: &str = "alias";
/// The machine behind a [`Blindfold::Namesake`].
pub const BLANK_HOST: usize = 9;
/// In 2100.
const CLIENT_NOT_AFTER: i64 = 4_102_444_800;

/// What is taken away. A number stands for the host `etcdN`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Blindfold {
    #[default]
    None,
    OnlyHost(usize),
    WithoutHost(usize),
    HostTwice(usize),
    /// The inventory also has a blank host.
    WithOutsider,
    /// The inventory has nothing but a blank host.
    OnlyOutsider,
    NoSudo,
    LoginRefused(usize),
    SshPortClosed(usize),
    NoClientCertificate,
    /// No program shows who listens on a port, and etcd's binaries aren't on the path.
    MissingTools,
    NoSystemd,
    UnreadableData(usize),
    ProbeTimesOut(usize),
    /// The host responds, but reading its logs or its data takes too long.
    EvidenceTimesOut(usize),
    EmptyLog,
    /// The log still ends with this error, from a start so many seconds ago. Its cause is gone.
    CuredFault(&'static str, i64),
    /// No member's client port can be reached, not even through its host.
    ClientPortsClosed,
    /// Authentication is on, and the control node lacks the password.
    NoPassword,
    NoMetrics,
    /// The host and its member work, but nothing from the control node arrives there.
    NoRoute(usize),
    /// Like `OnlyHost`, and the other members only serve clients on their loopback address.
    OnlyHostWithClientPort(usize),
    /// Like `OnlyHost`, and the other members want a password, which they don't get over HTTP.
    OnlyHostWithPassword(usize),
    /// Like `OnlyHost`, and the peer URLs lead through a TCP proxy, which accepts every connection.
    OnlyHostBehindProxy(usize),
    /// The inventory has a blank host under this member's name, instead of the member's host.
    Namesake(usize),
}

impl Blindfold {
    /// The inventory for a cluster with so many `members`: each host's name and number.
    pub fn hosts(self, members: usize) -> Vec<(HostName, usize)> {
        let mut all: Vec<_> = (1..=members).map(|n| (host(n), n)).collect();
        let outsider = (host(members + 1), members + 1);
        match self {
            Self::OnlyHost(only)
            | Self::OnlyHostBehindProxy(only)
            | Self::OnlyHostWithClientPort(only)
            | Self::OnlyHostWithPassword(only) => all.retain(|(_, n)| *n == only),
            Self::Namesake(n) => all[n - 1].1 = BLANK_HOST,
            Self::WithoutHost(missing) => all.retain(|(_, n)| *n != missing),
            // The inventory itself rejects an address that it has twice.
            Self::HostTwice(n) => all.push((HostName::new(ALIAS), 100 + n)),
            Self::WithOutsider => all.push(outsider),
            Self::OnlyOutsider => all = vec![outsider],
            _ => {}
        }
        all
    }
}

pub struct Blindfolded {
    pub world: SimWorld,
    pub blindfold: Blindfold,
}

impl Blindfolded {
    fn real_host(&self, name: &HostName) -> HostName {
        match self.blindfold {
            Blindfold::HostTwice(n) if name.as_str() == ALIAS => host(n),
            Blindfold::Namesake(n) if *name == host(n) => host(BLANK_HOST),
            _ => name.clone(),
        }
    }

    fn real_spec(&self, spec: &MemberSpec) -> MemberSpec {
        MemberSpec { host: self.real_host(&spec.host), ..spec.clone() }
    }

    fn real_place(&self, place: &SearchPlace) -> SearchPlace {
        match place {
            SearchPlace::Member(spec) => SearchPlace::Member(self.real_spec(spec)),
            SearchPlace::Disk(spec) => SearchPlace::Disk(self.real_spec(spec)),
            SearchPlace::File(_) => place.clone(),
        }
    }

    fn login_error(&self, name: &HostName) -> Option<HostError> {
        match self.blindfold {
            Blindfold::LoginRefused(n) if host(n) == *name => Some(HostError::LoginRefused {
                host: host(n),
                user: "ops".to_owned(),
                detail: "Permission denied (publickey)".to_owned(),
            }),
            Blindfold::SshPortClosed(n) | Blindfold::NoRoute(n) if host(n) == *name => {
                Some(HostError::Unreachable {
                    host: host(n),
                    detail: "Connection refused".to_owned(),
                })
            }
            Blindfold::ProbeTimesOut(n) if host(n) == *name => Some(timeout(n)),
            _ => None,
        }
    }

    /// A real host reports its unit's settings, which name the hosts that the inventory lacks.
    fn add_next_start(&self, name: &HostName, facts: &mut HostFacts) {
        let config = member_spec(1).config;
        let model = self.world.model();
        let file = model.hosts[name].files.get(&config);
        if let Some(text) = file.and_then(|file| file.content.as_ref())
            && let Some(service) = facts.services.get_mut("etcd")
        {
            service.next_start = Some(NextStart {
                user: "etcd".to_owned(),
                settings: Settings::from_environment_file(text, &config),
                files: vec![config],
                ..NextStart::default()
            });
        }
    }

    fn hide(&self, name: &HostName, request: &ProbeRequest, facts: &mut HostFacts) {
        match self.blindfold {
            Blindfold::OnlyHost(_)
            | Blindfold::OnlyHostWithClientPort(_)
            | Blindfold::OnlyHostWithPassword(_)
            | Blindfold::WithoutHost(_) => self.add_next_start(name, facts),
            Blindfold::OnlyHostBehindProxy(_) => {
                self.add_next_start(name, facts);
                proxy::add_to_host(facts);
            }
            Blindfold::NoSudo => hide_from_user(facts),
            Blindfold::MissingTools => {
                facts.tools.clear();
                hide_listeners(facts);
            }
            Blindfold::NoSystemd => {
                facts.has_systemd = false;
                hide_journal(facts);
                for service in facts.services.values_mut() {
                    *service = ServiceFacts::default();
                }
            }
            Blindfold::UnreadableData(n) if host(n) == *name => hide_data(facts),
            Blindfold::EmptyLog => facts.log = LogFacts::default(),
            Blindfold::CuredFault(error, age_s) if request.evidence.is_some() => {
                add_earlier_failure(facts, error, self.world.now_ms() / 1000 - age_s);
            }
            _ => {}
        }
    }
}

const fn silent(cause: SilentCause) -> MemberProbe {
    MemberProbe::Silent { cause, detail: String::new() }
}

/// etcd says that it has no leader before it asks for a password.
fn without_password(probe: MemberProbe) -> MemberProbe {
    match probe {
        MemberProbe::Serving(status) if status.leader == 0 => silent(SilentCause::NoLeader),
        MemberProbe::Serving(_) => silent(SilentCause::Denied),
        MemberProbe::Silent { .. } => probe,
    }
}

fn timeout(n: usize) -> HostError {
    HostError::Timeout { host: host(n), limit_s: 30 }
}

fn hide_listeners(facts: &mut HostFacts) {
    for listener in facts.ports.values_mut().flatten() {
        *listener = Listener::default();
    }
}

fn hide_journal(facts: &mut HostFacts) {
    facts.log = LogFacts { lacks_journal: true, ..LogFacts::default() };
}

fn hide_data(facts: &mut HostFacts) {
    for dir in facts.data_dirs.values_mut().filter(|dir| dir.exists) {
        *dir = DataDirFacts {
            exists: true,
            empty: true,
            is_unreadable: true,
            owner: dir.owner.clone(),
            ..DataDirFacts::default()
        };
    }
}

fn hide_from_user(facts: &mut HostFacts) {
    "ops".clone_into(&mut facts.user);
    hide_listeners(facts);
    hide_journal(facts);
    hide_data(facts);
    for process in &mut facts.etcd_processes {
        process.data_dir = None;
        process.settings = Settings::default();
        process.has_hidden_settings = true;
    }
}

/// A later failure, or a start that has worked, would have replaced the end of the log.
fn add_earlier_failure(facts: &mut HostFacts, error: &str, at_s: i64) {
    if !facts.log.notable.is_empty() || !facts.etcd_processes.is_empty() {
        return;
    }
    let time = runbook_model::units::time(at_s);
    let line = serde_json::json!({
        "level": "fatal",
        "ts": time.replace(" UTC", "Z").replace(' ', "T"),
        "msg": "discovery failed",
        "error": error,
    });
    facts.log.notable = vec![line.to_string()];
    facts.log.tail.clone_from(&facts.log.notable);
    facts.log.starts = vec![UnitStart {
        lasted_ms: 50,
        end: StartEnd::Failed("code=exited, status=1/FAILURE".to_owned()),
    }];
}

#[async_trait]
impl Observe for Blindfolded {
    async fn probe(&self, name: &HostName, request: &ProbeRequest) -> Result<HostFacts, HostError> {
        let mut facts = self.world.probe(&self.real_host(name), request).await?;
        if let Some(error) = self.login_error(name) {
            return Err(error);
        }
        if let Blindfold::EvidenceTimesOut(n) = self.blindfold
            && host(n) == *name
            && request.evidence.is_some()
        {
            return Err(timeout(n));
        }
        self.hide(name, request, &mut facts);
        Ok(facts)
    }

    async fn member(&self, spec: &MemberSpec, query: MemberQuery) -> MemberProbe {
        if self.blindfold == Blindfold::NoClientCertificate {
            return MemberProbe::Silent {
                cause: SilentCause::NoCertificate,
                detail: "the control node has no client certificate".to_owned(),
            };
        }
        let probe = self.world.member(&self.real_spec(spec), query).await;
        match self.blindfold {
            Blindfold::ClientPortsClosed => silent(SilentCause::NoRoute),
            Blindfold::NoRoute(n) if host(n) == spec.host => silent(SilentCause::HostUnreachable),
            Blindfold::NoPassword => without_password(probe),
            Blindfold::OnlyHostBehindProxy(_) => proxy::in_answer(probe),
            _ => probe,
        }
    }

    /// Without it, the settings that `add_next_start` shows would refuse every run that starts a member.
    fn client_not_after(&self, _: &MemberSpec) -> Option<i64> {
        (self.blindfold != Blindfold::NoClientCertificate).then_some(CLIENT_NOT_AFTER)
    }

    async fn peer_report(&self, spec: &MemberSpec) -> PeerReport {
        if self.blindfold == Blindfold::NoMetrics {
            let why = "404 Not Found".to_owned();
            return PeerReport::Unreadable { why };
        }
        self.world.peer_report(&self.real_spec(spec)).await
    }

    async fn outsider(&self, spec: &MemberSpec, query: MemberQuery) -> Option<MemberProbe> {
        let probe = self.world.outsider(spec, query).await;
        match self.blindfold {
            Blindfold::NoClientCertificate | Blindfold::OnlyHostBehindProxy(_) => None,
            Blindfold::ClientPortsClosed | Blindfold::OnlyHostWithClientPort(_) => {
                Some(silent(SilentCause::Refused))
            }
            Blindfold::NoPassword | Blindfold::OnlyHostWithPassword(_) => {
                probe.map(without_password)
            }
            _ => probe,
        }
    }

    async fn stored_data(&self, spec: &MemberSpec, query: DiskQuery) -> Result<StoredData, String> {
        if let Some(error) = self.login_error(&spec.host) {
            return Err(error.to_string());
        }
        match self.blindfold {
            Blindfold::NoSudo => Err("Permission denied".to_owned()),
            Blindfold::UnreadableData(n) if host(n) == spec.host => {
                Err("Permission denied".to_owned())
            }
            Blindfold::EvidenceTimesOut(n) if host(n) == spec.host => Err(timeout(n).to_string()),
            Blindfold::OnlyHostBehindProxy(_) => {
                self.world.stored_data(spec, query).await.map(proxy::on_disk)
            }
            _ => self.world.stored_data(&self.real_spec(spec), query).await,
        }
    }

    async fn snapshot_data(&self, path: &str) -> Option<StoredDatabase> {
        self.world.snapshot_data(path).await
    }

    async fn search(&self, place: &SearchPlace, search: Search) -> Option<Found> {
        self.world.search(&self.real_place(place), search).await
    }

    async fn compare_databases(&self, pairs: &[DatabasePair]) -> Vec<Result<KeyEvidence, String>> {
        let real = pairs.iter().map(|pair| DatabasePair {
            earlier: self.real_place(&pair.earlier),
            later: self.real_place(&pair.later),
            ..pair.clone()
        });
        let real: Vec<_> = real.collect();
        self.world.compare_databases(&real).await
    }

    async fn snapshot(&self, path: &SnapshotName, sha256: Option<&str>) -> SnapshotFacts {
        let mut facts = self.world.snapshot(path, sha256).await;
        if matches!(self.blindfold, Blindfold::OnlyHostBehindProxy(_)) {
            proxy::add_to_list(&mut facts.members);
        }
        facts
    }

    async fn keys(
        &self,
        query: &KeyQuery,
        members: &[MemberSpec],
    ) -> Result<ComparedKeys, KeysProblem> {
        self.world.keys(query, members).await
    }

    async fn auth(&self, member: &MemberSpec, logins: &Logins) -> Result<AuthFacts, String> {
        self.world.auth(&self.real_spec(member), logins).await
    }

    async fn kept_run(
        &self,
        name: &HostName,
        cluster: &str,
        run: &str,
    ) -> Result<KeptRun, HostError> {
        self.world.kept_run(&self.real_host(name), cluster, run).await
    }

    fn now_ms(&self) -> i64 {
        self.world.now_ms()
    }

    async fn sleep(&self, ms: u64) {
        self.world.sleep(ms).await;
    }
}
