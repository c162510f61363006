//! Calls to the members in the inventory. This is what [`crate::RealWorld`] uses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use runbook_backups::TemporaryFile;
use runbook_model::change::ClusterChange;
use runbook_model::cluster::{HashKv, MemberProbe, MemberQuery, SilentCause};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::vitals::ClientTrial;
use runbook_run::world::WriteError;
use runbook_run::{ChangeError, ChangeTarget, ClusterApi, change_cluster};

use super::cluster_api::InventoryMembers;
use super::credentials::{CredentialFiles, Credentials, CredentialsError, inventory_user};
use super::error::{CallError, ConnectError};
use super::login::{EtcdUser, LEARNER_REFUSAL, Login};
use super::probe::member_probe;
use super::route::{Forward, Routes};
use super::snapshot::{
    Destination, SaveError, SavedSnapshot, Shortcuts, TransferProgress, save_snapshot,
    temporary_snapshot,
};
use super::write_probe::{WriteProbeError, count_keys, empty_write, write_probe};

/// Routes to members, and credentials for them. Certificates are read again for each call, since a
/// run may replace them.
#[derive(Debug, Default)]
pub struct Members<F> {
    routes: Routes<F>,
    files: CredentialFiles,
    /// By cluster: credentials from members' hosts, for clusters without their own on this machine.
    from_hosts: Mutex<BTreeMap<String, Credentials>>,
    /// Logs in instead of the user that the inventory names.
    user: Option<EtcdUser>,
    /// By cluster.
    logins: Mutex<BTreeMap<String, Arc<Login>>>,
    /// In a run that turns TLS on: the members that last answered over http.
    without_tls: Mutex<BTreeSet<HostName>>,
    /// The last HashKV that each member gave.
    hashes: Mutex<BTreeMap<HostName, HashKv>>,
}

impl<F: Forward> Members<F> {
    /// Opens no connection yet.
    pub fn new(forward: F, files: CredentialFiles) -> Self {
        Self {
            routes: Routes::new(forward),
            files,
            from_hosts: Mutex::default(),
            user: None,
            logins: Mutex::default(),
            without_tls: Mutex::default(),
            hashes: Mutex::default(),
        }
    }

    /// Logs in as this user instead of the one that the inventory names.
    #[must_use]
    pub fn with_user(self, user: Option<EtcdUser>) -> Self {
        Self { user, ..self }
    }

    /// Shares what it learns about routes with the command's other connections.
    #[must_use]
    pub fn with_known_routes(mut self, known: super::KnownRoutes) -> Self {
        self.routes.known = known;
        self
    }

    /// Uses these credentials for a cluster that has none on this machine.
    pub fn use_from_host(&self, spec: &MemberSpec, credentials: Credentials) {
        let mut from_hosts = self.from_hosts.lock().unwrap_or_else(|e| e.into_inner());
        from_hosts.insert(credentials_key(spec), credentials);
    }

    pub fn routes(&self) -> &Routes<F> {
        &self.routes
    }

    fn without_tls(&self) -> MutexGuard<'_, BTreeSet<HostName>> {
        self.without_tls.lock().unwrap_or_else(|e| e.into_inner())
    }

    fn hashes(&self) -> MutexGuard<'_, BTreeMap<HostName, HashKv>> {
        self.hashes.lock().unwrap_or_else(|e| e.into_inner())
    }

    /// Loads the credentials for a member.
    pub fn credentials(&self, spec: &MemberSpec) -> Result<Arc<Credentials>, CredentialsError> {
        if spec.switches_to_tls && self.without_tls().contains(&spec.host) {
            return self.credentials(&spec.before_tls());
        }
        let credentials = match Credentials::load(spec, &self.files) {
            Ok(own)
                if !own.lacks_client_certificate() && spec.self_signed("server.crt").is_none() =>
            {
                own
            }
            own => {
                let from_hosts = self.from_hosts.lock().unwrap_or_else(|e| e.into_inner());
                from_hosts.get(&credentials_key(spec)).cloned().map_or(own, Ok)?
            }
        };
        let login = self.login(spec)?;
        Ok(Arc::new(Credentials { login, ..credentials }))
    }

    /// For an address that only a member list has. Another machine may have it by now, so only a
    /// server with a certificate of the cluster gets the password.
    pub fn credentials_for_outsider(
        &self,
        spec: &MemberSpec,
    ) -> Result<Arc<Credentials>, CredentialsError> {
        let mut credentials = Arc::unwrap_or_clone(self.credentials(spec)?);
        credentials.login = match (&credentials.tls, self.user(spec)?) {
            (Some(_), Some(user)) => Some(Arc::new(Login::new(user))),
            _ => None,
        };
        Ok(Arc::new(credentials))
    }

    /// The user to log in as, if this machine has a password.
    pub(crate) fn user(&self, spec: &MemberSpec) -> Result<Option<EtcdUser>, CredentialsError> {
        match &self.user {
            Some(user) => Ok(Some(user.clone())),
            None => inventory_user(spec),
        }
    }

    fn login(&self, spec: &MemberSpec) -> Result<Option<Arc<Login>>, CredentialsError> {
        let Some(user) = self.user(spec)? else {
            return Ok(None);
        };
        let mut logins = self.logins.lock().unwrap_or_else(|e| e.into_inner());
        if let Some(login) = logins.get(&spec.cluster)
            && login.is_for(&user)
        {
            return Ok(Some(Arc::clone(login)));
        }
        let login = Arc::new(Login::new(user));
        logins.insert(spec.cluster.clone(), Arc::clone(&login));
        Ok(Some(login))
    }

    /// Forgets all logins. Members of a restored cluster don't refuse the tokens of the old one:
    /// they wait for the log entry that would confirm them.
    pub fn log_out(&self) {
        self.logins.lock().unwrap_or_else(|e| e.into_inner()).clear();
    }

    /// Reads one member's state; see [`member_probe`].
    pub async fn probe(&self, spec: &MemberSpec, query: MemberQuery) -> MemberProbe {
        match spec.switches_to_tls {
            true => Box::pin(self.probe_by_either_scheme(spec, query)).await,
            false => self.probe_as_described(spec, query).await,
        }
    }

    /// Later calls use the scheme that has worked. A member that speaks TLS but isn't trusted is never
    /// asked over http.
    async fn probe_by_either_scheme(&self, spec: &MemberSpec, query: MemberQuery) -> MemberProbe {
        use SilentCause::{Error, NoCertificate, NoRoute, Scheme, Tls};
        let may_be_scheme = |probe: &MemberProbe| {
            matches!(
                probe,
                MemberProbe::Silent { cause: Scheme | NoCertificate | Tls | NoRoute | Error, .. }
            )
        };
        let secure = MemberSpec { switches_to_tls: false, ..spec.clone() };
        let over_https = self.probe_as_described(&secure, query).await;
        if may_be_scheme(&over_https) {
            let over_http = self.probe_as_described(&spec.before_tls(), query).await;
            if !may_be_scheme(&over_http) {
                self.without_tls().insert(spec.host.clone());
                return over_http;
            }
        }
        self.without_tls().remove(&spec.host);
        over_https
    }

    async fn probe_as_described(&self, spec: &MemberSpec, query: MemberQuery) -> MemberProbe {
        let probe = match self.credentials(spec) {
            Ok(credentials) => member_probe(&self.routes, spec, &credentials, query).await,
            Err(error) => ConnectError::new(error.cause(), error.to_string()).into(),
        };
        if let MemberProbe::Serving(status) = &probe
            && let Some(hash) = status.hash
        {
            self.hashes().insert(spec.host.clone(), hash);
        }
        probe
    }

    /// Like [`Self::probe`], but also for a learner that asks for a login. It only takes a token that
    /// a voter has issued, so the other members are asked until one of them has logged this user in.
    pub async fn probe_among(
        &self,
        specs: &BTreeMap<HostName, MemberSpec>,
        spec: &MemberSpec,
        query: MemberQuery,
    ) -> MemberProbe {
        let probe = Box::pin(self.probe(spec, query)).await;
        if !needs_token_of_voter(&probe) {
            return probe;
        }
        let brief = MemberQuery { hash_at: None, ..query };
        let mut others = FuturesUnordered::new();
        for other in specs.values() {
            if other.cluster == spec.cluster && other.host != spec.host {
                others.push(self.probe(other, brief));
            }
        }
        let mut answers = Vec::new();
        while let Some(answer) = others.next().await {
            if matches!(answer, MemberProbe::Serving(_)) {
                let probe = Box::pin(self.probe(spec, query)).await;
                if !needs_token_of_voter(&probe) {
                    return probe;
                }
            }
            answers.push(answer);
        }
        without_token(answers)
    }

    /// See [`empty_write`]. A member that asks for a login has accepted the connection and the request.
    pub async fn empty_write(&self, spec: &MemberSpec) -> Result<(), WriteError> {
        let is_plain = spec.switches_to_tls && self.without_tls().contains(&spec.host);
        let spec = &if is_plain { spec.before_tls() } else { spec.clone() };
        let credentials = self.credentials(spec);
        let credentials = credentials.map_err(|error| WriteError::Unanswered(error.to_string()))?;
        match Box::pin(empty_write(&self.routes, spec, &credentials)).await {
            Err(error) if error.is_denied() => Ok(()),
            Err(error @ CallError::Refused { .. }) if !error.is_transient() => {
                Err(WriteError::Refused(error.to_string()))
            }
            result => result.map_err(|error| WriteError::Unanswered(error.to_string())),
        }
    }

    /// Counts the keys, and tries an empty write if that is allowed.
    pub async fn try_as_client(&self, spec: &MemberSpec, may_write: bool) -> ClientTrial {
        let Ok(credentials) = self.credentials(spec) else {
            return ClientTrial::default();
        };
        let mut trial = ClientTrial {
            keys: Box::pin(count_keys(&self.routes, spec, &credentials)).await.ok(),
            takes_writes: None,
        };
        if may_write {
            trial.takes_writes = match Box::pin(empty_write(&self.routes, spec, &credentials)).await
            {
                Err(error) if error.is_denied() => None,
                result => Some(result.is_ok()),
            };
        }
        trial
    }

    /// Checks that the cluster accepts writes; see [`write_probe`].
    pub async fn write_probe(
        &self,
        specs: &[MemberSpec],
        limit: Duration,
    ) -> Result<String, WriteProbeError> {
        let members: Vec<_> = specs
            .iter()
            .map(|spec| Ok((spec.clone(), self.credentials(spec)?)))
            .collect::<Result<_, CredentialsError>>()?;
        write_probe(&self.routes, &members, &unique_id(), limit).await
    }

    /// Saves one member's snapshot; see [`save_snapshot`]. On failure, no file is left behind.
    pub async fn save_snapshot(
        &self,
        spec: &MemberSpec,
        destination: Destination<'_>,
        progress: TransferProgress<'_>,
    ) -> Result<SavedSnapshot, SaveError> {
        self.save_with(spec, destination, Shortcuts::default(), progress).await
    }

    /// The same, with shortcuts. It adds the member's last HashKV to them.
    pub async fn save_with(
        &self,
        spec: &MemberSpec,
        destination: Destination<'_>,
        shortcuts: Shortcuts,
        progress: TransferProgress<'_>,
    ) -> Result<SavedSnapshot, SaveError> {
        let credentials = self.credentials(spec)?;
        let hash = self.hashes().get(&spec.host).copied();
        save_snapshot(
            &self.routes,
            spec,
            &credentials,
            destination,
            Shortcuts { hash, ..shortcuts },
            progress,
        )
        .await
    }

    /// One member's snapshot, in a file without a name. `idle` is how long the stream may stall.
    pub async fn temporary_snapshot(
        &self,
        spec: &MemberSpec,
        idle: Duration,
        shortcuts: Shortcuts,
        progress: TransferProgress<'_>,
    ) -> Result<TemporaryFile, SaveError> {
        temporary_snapshot(&self.routes, spec, &self.credentials(spec)?, idle, shortcuts, progress)
            .await
    }

    /// Changes the cluster. Returns false if nothing had to be changed.
    pub async fn change(
        &self,
        specs: &BTreeMap<HostName, MemberSpec>,
        target: ChangeTarget<'_>,
        change: &ClusterChange,
    ) -> Result<bool, ChangeError> {
        self.change_through(&self.api(specs), target, change).await
    }

    pub(crate) const fn api<'a>(
        &'a self,
        specs: &'a BTreeMap<HostName, MemberSpec>,
    ) -> impl ClusterApi {
        InventoryMembers { members: self, specs }
    }

    pub(crate) async fn change_through(
        &self,
        api: &impl ClusterApi,
        target: ChangeTarget<'_>,
        change: &ClusterChange,
    ) -> Result<bool, ChangeError> {
        // Boxed, because it's a large future, and so is every future that awaits it.
        let changed = Box::pin(change_cluster(api, target, change)).await;
        if matches!(change, ClusterChange::Auth { .. }) && !matches!(changed, Ok(false)) {
            // A signed token is only valid for the users and roles that it was issued under.
            self.log_out();
        }
        changed
    }
}

fn needs_token_of_voter(probe: &MemberProbe) -> bool {
    matches!(probe, MemberProbe::Silent { cause: SilentCause::Denied, detail } if detail.contains(LEARNER_REFUSAL))
}

/// What to report for a learner if no other member has issued a token. Only a voter can tell that
/// the password is wrong.
fn without_token(mut others: Vec<MemberProbe>) -> MemberProbe {
    others.retain(|other| !needs_token_of_voter(other));
    let has_cause = |probe: &MemberProbe, wanted| matches!(probe, MemberProbe::Silent { cause, .. } if *cause == wanted);
    if let Some(denial) = others.iter().find(|other| has_cause(other, SilentCause::Denied)) {
        return denial.clone();
    }
    // A learner never notices by itself that its leader is gone.
    let is_out =
        |other: &MemberProbe| other.has_no_leader() || has_cause(other, SilentCause::Refused);
    let cause = match !others.is_empty() && others.iter().all(is_out) {
        true => SilentCause::NoLeader,
        false => SilentCause::Error,
    };
    ConnectError::new(
        cause,
        "it is a learner, which needs a login on a voter, and no voter can log anyone in",
    )
    .into()
}

/// Names the key of a write probe, so that concurrent probes don't share one.
fn unique_id() -> String {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("{}-{}", since.as_nanos(), std::process::id())
}

/// A cluster's members share their credentials, unless each has signed its own certificate.
fn credentials_key(spec: &MemberSpec) -> String {
    match spec.self_signed("server.crt") {
        Some(_) => format!("{} on {}", spec.cluster, spec.host),
        None => spec.cluster.clone(),
    }
}
