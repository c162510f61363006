//! Checks the directory, and decides what to do with each certificate. Writes nothing.

use std::net::IpAddr;

use super::change::{CertificateAction, CertificateChange, CertificateId};
use super::error::PkiError;
use super::{BorrowedKey, PkiSpec, backup, borrowed, files};
use crate::ca::{CA_DAYS, CertificateAuthority, CertificateUsage, DAY_S, Leaf, ORGANIZATION};
use crate::fault::CertificateFault;
use crate::inspect::{CertificateInfo, inspect, is_issued_by, missing_names};
use crate::key::PrivateKey;
use crate::layout::{Layout, Pair};
use crate::trust::{Trust, certificates, key_of};

/// Certificates issued here are renewed if they have less time left than this: they could expire
/// during the run.
const RENEW_S: i64 = DAY_S;

/// Common name of the client certificate. If etcd's authentication is on (a restored snapshot can
/// turn it on), this is the etcd user, and only `root` may run maintenance.
pub const CLIENT: &str = "root";

/// What was found for one certificate.
pub(super) struct Finding {
    pub(super) change: CertificateChange,
    pub(super) pair: Pair,
    /// `None` for the CA.
    pub(super) leaf: Option<Leaf>,
}

/// The state of the whole directory.
pub(super) struct Survey {
    /// The CA first.
    pub(super) findings: Vec<Finding>,
    /// `None` if it doesn't exist yet, or its key isn't here.
    pub(super) ca: Option<CertificateAuthority>,
}

impl Survey {
    pub(super) fn take(spec: &PkiSpec<'_>, now: i64) -> Result<Self, PkiError> {
        let layout = Layout::new(spec.dir);
        let (finding, state) = check_ca(spec, now)?;
        let checker = LeafChecker {
            spec,
            can_issue: !matches!(state, CaState::WithoutKey(_)),
            trust: match &state {
                CaState::Absent => None,
                CaState::WithKey(_, trust)
                | CaState::WithUnreadKey(trust)
                | CaState::WithoutKey(trust) => Some(trust),
            },
            issuer: match &state {
                CaState::WithKey(ca, _) => Some(ca.trust()),
                _ => None,
            },
            former_ca: files::read(&layout.former_ca())?,
            now,
        };
        let mut findings = vec![finding];
        for (certificate, leaf) in leaves(spec)? {
            let pair = certificate.pair(&layout);
            let action = checker.action(&pair, &leaf)?;
            findings.push(Finding {
                change: CertificateChange { certificate, action },
                pair,
                leaf: Some(leaf),
            });
        }
        let ca = match state {
            CaState::WithKey(ca, _) => Some(*ca),
            _ => None,
        };
        Ok(Self { findings, ca })
    }

    /// Issues and verifies the certificates that are due, in memory. Only that shows whether the CA's
    /// constraints allow their names and usages.
    pub(super) fn try_issuing(&self, spec: &PkiSpec<'_>, now: i64) -> Result<(), PkiError> {
        let is_due =
            |finding: &&Finding| !matches!(finding.change.action, CertificateAction::Keep { .. });
        for finding in self.findings.iter().filter(is_due) {
            let Some(leaf) = &finding.leaf else {
                continue;
            };
            let trial = |ca: &CertificateAuthority| {
                let pem = ca.issue(leaf, &PrivateKey::generate()?, spec.days, now)?;
                check_leaf(ca.trust(), &pem, leaf, now)
            };
            let result = match &self.ca {
                Some(ca) => trial(ca),
                None => PrivateKey::generate()
                    .and_then(|key| trial(&CertificateAuthority::create(spec.cluster, key, now)?)),
            };
            result.map_err(|fault| PkiError::FailedTrial {
                path: Layout::new(spec.dir).ca().cert,
                name: leaf.common_name.clone(),
                fault,
            })?;
        }
        Ok(())
    }

    pub(super) fn changes(self) -> Vec<CertificateChange> {
        self.findings.into_iter().map(|f| f.change).collect()
    }
}

enum CaState {
    /// There is no CA, or only a key without a certificate.
    Absent,
    WithoutKey(Trust),
    /// The run will borrow the key.
    WithUnreadKey(Trust),
    /// The issuer, and everything in `ca.crt`: several CAs during a rotation.
    WithKey(Box<CertificateAuthority>, Trust),
}

fn check_ca(spec: &PkiSpec<'_>, now: i64) -> Result<(Finding, CaState), PkiError> {
    let pair = Layout::new(spec.dir).ca();
    let invalid = |fault| PkiError::invalid(&pair.cert, fault);
    let unread = spec.borrowed_key.and_then(BorrowedKey::ca_to_import);
    let cert = files::read(&pair.cert)?.or(unread.map(str::to_owned));
    let (action, state) = match (cert, borrowed::ca_key(spec)?) {
        (None, key) => {
            check_lone_key(&pair, key.as_deref())?;
            (CertificateAction::Create, CaState::Absent)
        }
        (Some(cert), key) => {
            let trust = Trust::from_pem(&cert).map_err(invalid)?;
            // A self-signed certificate may stand for itself.
            let mut all = trust.ca_certificates().iter();
            if !all.any(|ca| ca.is_ca || ca.subject == ca.issuer) {
                return Err(invalid(CertificateFault::NotACa));
            }
            trust.check_validity(now).map_err(|fault| match fault {
                CertificateFault::Expired { not_after } => {
                    PkiError::CaExpired { path: pair.cert.clone(), not_after }
                }
                other => invalid(other),
            })?;
            let info = inspect(&cert).map_err(invalid)?;
            let state = match key {
                None if unread.is_some() => CaState::WithUnreadKey(trust),
                None => CaState::WithoutKey(trust),
                Some(key) => {
                    let ca = CertificateAuthority::load(&cert, &key);
                    let ca = ca.map_err(|fault| invalid_pair(&pair, fault))?;
                    CaState::WithKey(Box::new(ca), trust)
                }
            };
            (keep(&info), state)
        }
    };
    let finding = Finding {
        change: CertificateChange { certificate: CertificateId::Ca, action },
        pair,
        leaf: None,
    };
    Ok((finding, state))
}

/// All certificates that the CA must issue.
pub(super) fn leaves(spec: &PkiSpec<'_>) -> Result<Vec<(CertificateId, Leaf)>, PkiError> {
    let client = || Leaf {
        usage: CertificateUsage::Client,
        common_name: CLIENT.to_owned(),
        sans: Vec::new(),
        extra_sans: Vec::new(),
        inherits: false,
    };
    let mut all = Vec::new();
    // If no member has a server certificate, none asks its clients for one.
    let needs_client = spec.members.is_empty() || spec.members.iter().any(|m| m.server);
    if needs_client {
        all.push((CertificateId::Client, client(), None));
    }
    for member in spec.members {
        let name = &member.name;
        if !is_safe_name(name) {
            return Err(PkiError::BadName { name: name.clone() });
        }
        let mut sans: Vec<String> = member.dns.iter().chain(&member.ips).cloned().collect();
        // etcd checks that a peer's source address is in its certificate. Connections to any
        // loopback address come from this one.
        if member.ips.iter().any(|ip| is_loopback(ip)) && !sans.iter().any(|s| s == "127.0.0.1") {
            sans.push("127.0.0.1".to_owned());
        }
        let peer = Leaf {
            usage: CertificateUsage::Peer,
            common_name: name.clone(),
            sans: [&sans[..], &missing_names(&sans, &member.more_peer_names)].concat(),
            ..client()
        };
        sans.extend(missing_names(&sans, &member.more_server_names));
        let local = ["localhost", "127.0.0.1", "::1"].into_iter();
        let local = local.filter(|name| !sans.iter().any(|san| san == name));
        let server = Leaf {
            usage: CertificateUsage::Server,
            common_name: name.clone(),
            extra_sans: local.map(str::to_owned).collect(),
            sans,
            inherits: false,
        };
        if let Some(names) = &member.client_names {
            let id = CertificateId::HostClient(name.clone());
            all.push((id, client(), Some(names.clone())));
        }
        if member.server {
            all.push((CertificateId::Server(name.clone()), server, member.server_names.clone()));
        }
        if member.peer {
            all.push((CertificateId::Peer(name.clone()), peer, member.peer_names.clone()));
        }
    }
    let layout = Layout::new(spec.dir);
    let mut leaves = Vec::new();
    for (certificate, mut leaf, names) in all {
        let stored = files::read(&certificate.pair(&layout).cert)?;
        let stored = stored.and_then(|pem| inspect(&pem).ok());
        // If runbook chose the names, the inventory alone decides them.
        let stored = stored.filter(|info| info.has_other_names).map(CertificateInfo::names);
        if let Some(names) = stored.or(names) {
            leaf.inherit(names);
        }
        leaves.push((certificate, leaf));
    }
    Ok(leaves)
}

fn is_loopback(address: &str) -> bool {
    address.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Whether a member's name can be a directory name: it must not lead outside.
fn is_safe_name(name: &str) -> bool {
    !name.is_empty()
        && !name.starts_with('.')
        && name.len() <= 128
        && name.chars().all(|c| !c.is_control() && !matches!(c, '/' | '\\'))
}

/// Decides what to do with certificates that the CA issues.
struct LeafChecker<'a> {
    spec: &'a PkiSpec<'a>,
    can_issue: bool,
    /// All trusted CAs.
    trust: Option<&'a Trust>,
    /// The CA that issues certificates.
    issuer: Option<&'a Trust>,
    /// The CAs that a rotation replaces, as PEM, if they weren't created here.
    former_ca: Option<String>,
    now: i64,
}

impl LeafChecker<'_> {
    fn action(&self, pair: &Pair, leaf: &Leaf) -> Result<CertificateAction, PkiError> {
        let path = || pair.cert.clone();
        let Some(cert) = files::read(&pair.cert)? else {
            if !self.can_issue {
                return Err(PkiError::NoCaKey { path: path() });
            }
            check_lone_key(pair, files::read(&pair.key)?.as_deref())?;
            return Ok(CertificateAction::Create);
        };
        let trust = self.trust.ok_or_else(|| PkiError::NoCa { path: path() })?;
        let info = inspect(&cert).map_err(|fault| PkiError::invalid(&pair.cert, fault))?;
        let mut former_ca = self.former_ca.iter();
        let is_rotated = former_ca.any(|ca| is_issued_by(&cert, ca));
        let can_replace = (is_ours(&info) || is_rotated) && self.can_issue;
        // Certificates issued here must be from the current issuer; the user's own may be from any
        // trusted CA.
        let trust = self.issuer.filter(|_| can_replace).unwrap_or(trust);
        let result = match files::read(&pair.key)? {
            None if can_replace => Err(CertificateFault::NoKey),
            None => return Err(PkiError::NoKey { path: path() }),
            Some(key) => key_of(&cert, &key).and_then(|_| check_leaf(trust, &cert, leaf, self.now)),
        };
        match result {
            Ok(()) if self.expires_soon(pair, &cert, &info)? => {
                self.renew(pair, &info, can_replace)
            }
            Ok(()) => Ok(keep(&info)),
            Err(why) if can_replace => Ok(CertificateAction::Reissue { why }),
            Err(fault) => Err(invalid_pair(pair, fault)),
        }
    }

    /// Whether a certificate is due for renewal, and wasn't renewed by this run.
    fn expires_soon(
        &self,
        pair: &Pair,
        cert: &str,
        info: &CertificateInfo,
    ) -> Result<bool, PkiError> {
        let requested = self.spec.renew_s.and_then(|s| i64::try_from(s).ok());
        let within = requested.unwrap_or(RENEW_S).max(RENEW_S);
        let is_due = info.not_after.saturating_sub(self.now) < within;
        Ok(is_due && !backup::is_replaced(self.spec, &pair.cert, cert)?)
    }

    fn renew(
        &self,
        pair: &Pair,
        info: &CertificateInfo,
        can_replace: bool,
    ) -> Result<CertificateAction, PkiError> {
        let not_after = info.not_after;
        match (can_replace, self.spec.renew_s) {
            (true, Some(_)) if self.gains_nothing(info) => Err(PkiError::CaExpiresSoon {
                path: Layout::new(self.spec.dir).ca().cert,
                not_after,
            }),
            (true, _) => Ok(CertificateAction::Renew { not_after }),
            (false, None) => Ok(keep(info)),
            // It's the operator's login, not one of the cluster's certificates.
            (false, Some(_))
                if self.renews_all() && *pair == Layout::new(self.spec.dir).client() =>
            {
                Ok(keep(info))
            }
            (false, Some(_)) => Err(PkiError::CannotRenew {
                path: pair.cert.clone(),
                own: !is_ours(info),
                not_after,
            }),
        }
    }

    /// Whether a certificate already expires with its CA, so that renewing it gains nothing. If all
    /// certificates are renewed regardless of their age, the purpose is new keys.
    fn gains_nothing(&self, info: &CertificateInfo) -> bool {
        let issuer = self.issuer.and_then(|trust| trust.ca_certificates().first());
        !self.renews_all() && issuer.is_some_and(|ca| info.not_after >= ca.not_after)
    }

    fn renews_all(&self) -> bool {
        let within = self.spec.renew_s.and_then(|s| i64::try_from(s).ok());
        within.is_none_or(|s| s >= CA_DAYS * DAY_S)
    }
}

/// Checks that all certificates were issued here: a rotation reissues all of them.
pub(super) fn check_all_ours(layout: &Layout, spec: &PkiSpec<'_>) -> Result<(), PkiError> {
    for (certificate, _) in leaves(spec)? {
        let path = certificate.pair(layout).cert;
        let Some(cert) = files::read(&path)? else {
            continue;
        };
        let info = inspect(&cert).map_err(|fault| PkiError::invalid(&path, fault))?;
        if !is_ours(&info) {
            return Err(PkiError::OwnLeaf { path });
        }
    }
    Ok(())
}

/// Checks that all certificates are valid if only these CAs are trusted.
pub(super) fn check_all_trusted(
    layout: &Layout,
    spec: &PkiSpec<'_>,
    trust: &Trust,
    now: i64,
) -> Result<(), PkiError> {
    for (certificate, leaf) in leaves(spec)? {
        let path = certificate.pair(layout).cert;
        let result = match files::read(&path)? {
            Some(cert) => check_leaf(trust, &cert, &leaf, now),
            None => Err(CertificateFault::NoCertificate),
        };
        result.map_err(|fault| PkiError::OldCaInUse { path, fault })?;
    }

    // The directory keeps a copy of each certificate that runbook has given to a client. One that
    // has expired doesn't work anyway.
    let mut paths = files::list(&layout.clients_dir())?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "crt"));
    paths.sort();
    for path in paths {
        let pem = files::read(&path)?.unwrap_or_default();
        let is_current = inspect(&pem).is_ok_and(|info| info.not_after > now);
        if is_current
            && certificates(&pem).and_then(|chain| trust.verify_client(&chain, now)).is_err()
        {
            return Err(PkiError::OldClient { path });
        }
    }
    Ok(())
}

/// Attributes a fault to the file of the pair that has it.
fn invalid_pair(pair: &Pair, fault: CertificateFault) -> PkiError {
    let path = match fault {
        CertificateFault::NoKey
        | CertificateFault::EncryptedKey
        | CertificateFault::UnusableKey => &pair.key,
        _ => &pair.cert,
    };
    PkiError::invalid(path, fault)
}

/// Checks a key that has no certificate yet: it will get one, so its type must be supported.
fn check_lone_key(pair: &Pair, key: Option<&str>) -> Result<(), PkiError> {
    match key.map(PrivateKey::from_pem) {
        Some(Err(fault)) => Err(PkiError::invalid(&pair.key, fault)),
        _ => Ok(()),
    }
}

/// Checks that a certificate is valid now, for its use and under these CAs.
pub(super) fn check_leaf(
    trust: &Trust,
    pem: &str,
    leaf: &Leaf,
    now: i64,
) -> Result<(), CertificateFault> {
    let chain = certificates(pem)?;
    let info = inspect(pem)?;
    // All of them are also client certificates: peers connect to peers, and etcd's gateway to its
    // member.
    trust.verify_client(&chain, now)?;
    if !leaf.usage.is_server() {
        return Ok(());
    }
    let missing = missing_names(&info.sans, &leaf.sans);
    if !missing.is_empty() {
        return Err(CertificateFault::WrongName { missing, present: info.sans });
    }
    match leaf.sans.first() {
        Some(name) => trust.verify_server(&chain, name, now),
        None => Ok(()),
    }
}

fn keep(info: &CertificateInfo) -> CertificateAction {
    CertificateAction::Keep { own: !is_ours(info), not_after: info.not_after }
}

/// Whether a certificate was issued here.
pub(super) fn is_ours(info: &CertificateInfo) -> bool {
    info.organization.as_deref() == Some(ORGANIZATION)
}
