//! Why a member doesn't answer. This is the only place that concludes that a member is down.
//!
//! A connection that fails proves nothing: a firewall or an sshd that forbids forwarding looks just
//! like a closed port. So the member's host decides:
//!
//! | the host shows | cause |
//! |---|---|
//! | no etcd process of the member, nothing on its ports, and no lock on its database | [`SilentCause::Down`] |
//! | that the last starts ended with an error | [`SilentCause::Down`], even if a process exists |
//! | a pod whose container doesn't run, or has failed to start etcd | [`SilentCause::Down`] |
//! | an etcd that logs that it has no leader | [`SilentCause::NoLeader`] |
//! | an etcd that listens on another address | [`SilentCause::Elsewhere`] |
//! | anything else, or nothing | the connection's own cause: the member's state is unknown |

use crate::cluster::{MemberProbe, SilentCause};
use crate::facts::{EtcdProcess, HostFacts, Launcher, Listener, ProbeRequest};
use crate::guard::running_probe;
use crate::host::{HostName, MemberSpec, Scheme};
use crate::installation::differences::address_difference;
use crate::installation::{Installation, Runtime, own_process, several_etcds};
use crate::pod::PodFacts;
use crate::quorum::Quorum;
use crate::view::View;

const WAITS_FOR_LEADER: &str = "etcd is running, and reports that it waits for a leader";
/// An etcd with corrupt data or a wrong setting usually exits within this time.
const EARLY_CRASH_MS: i64 = 5_000;

impl MemberSpec {
    /// What to ask the host while the member takes long to answer.
    pub fn leaderless_probe(&self) -> ProbeRequest {
        ProbeRequest {
            ports: vec![self.client_port],
            log_of: Some(self.unit.clone()),
            ..ProbeRequest::default()
        }
    }

    /// A member that started without quorum accepts connections, and answers nothing. If its host
    /// shows that, there is no need to wait any longer.
    pub fn if_leaderless(&self, facts: &HostFacts) -> Option<MemberProbe> {
        let listener = facts.ports.get(&self.client_port)?.as_ref()?;
        facts.log.leaderless.contains(&listener.pid).then(|| MemberProbe::Silent {
            cause: SilentCause::NoLeader,
            detail: WAITS_FOR_LEADER.to_owned(),
        })
    }
}

impl SilentCause {
    /// Whether a program has answered on the member's port, or was seen on its host.
    pub const fn shows_server(self) -> bool {
        match self {
            Self::Elsewhere
            | Self::CertificateRefused
            | Self::CertificateUntrusted
            | Self::Scheme
            | Self::Denied
            | Self::NoLeader
            | Self::Tls
            | Self::Error => true,
            // The control node notices a missing or expired client certificate before it connects.
            Self::NoCertificate
            | Self::CertificateExpired
            | Self::Down
            | Self::Refused
            | Self::NoRoute
            | Self::NoForward
            | Self::HostUnreachable
            | Self::Timeout
            | Self::NotAsked => false,
        }
    }

    /// Otherwise this machine lacks a route, a certificate or a login, and the member may well serve.
    pub const fn is_about_member(self) -> bool {
        matches!(self, Self::Down | Self::NoLeader | Self::Timeout | Self::Refused | Self::Error)
    }
}

impl View {
    /// Whether hosts were asked, and neither they nor their members gave any sign of life. The fault
    /// is then more likely on the control node's side.
    pub fn is_out_of_reach(&self) -> bool {
        let has_answered = |probe: &MemberProbe| match probe {
            MemberProbe::Serving(_) => true,
            MemberProbe::Silent { cause, .. } => cause.shows_server(),
        };
        !self.hosts.is_empty()
            && self.hosts.values().all(Result::is_err)
            && !self.cluster.members.values().any(has_answered)
    }

    /// Replaces the cause of a member's silence with what its host shows. `answer` is the host's
    /// answer to [`question_for_host`]; without one, the view's own facts are used.
    pub fn explain_silence(&mut self, host: &HostName, answer: Option<&HostFacts>) {
        let explained = || {
            let (cause, detail) = unexplained(self, host)?;
            let spec = self.specs.get(host)?;
            let facts = answer.or(self.facts(host))?;
            explain(cause, detail, spec, facts, self)
        };
        if let Some((cause, detail)) = explained() {
            let silent = MemberProbe::Silent { cause, detail };
            if let Some(MemberProbe::Silent { cause: SilentCause::NoCertificate, detail }) =
                self.cluster.members.insert(host.clone(), silent)
            {
                self.unusable_certificates = Some(detail);
            }
        }
    }
}

/// What to ask the host of a member that didn't answer. None if the view already shows that the
/// member is down, or if its host has nothing to add.
pub fn question_for_host(view: &View, host: &HostName) -> Option<ProbeRequest> {
    let spec = view.specs.get(host)?;
    let (cause, _) = unexplained(view, host)?;
    let is_worth_asking = match view.hosts.get(host) {
        Some(Ok(facts)) => absence(spec, facts, view).is_none(),
        Some(Err(_)) => false,
        // After a timeout the host is probably gone, and waiting for SSH would delay each guard.
        None => !matches!(cause, SilentCause::HostUnreachable | SilentCause::Timeout),
    };
    let mut request = ProbeRequest { log_of: Some(spec.unit.clone()), ..running_probe(spec) };
    // The process that held the lock may have crashed since.
    if view.data_dir(host).is_some_and(|dir| dir.is_locked) {
        request.data_dirs = spec.data_dirs();
    }
    is_worth_asking.then_some(request)
}

/// Whether a kubelet has started the member so recently that its host should be asked again. Unlike
/// a unit's log, `answer` doesn't show whether a static pod's earlier starts failed.
pub fn may_crash_soon(view: &View, host: &HostName, answer: &HostFacts) -> bool {
    let Some(spec) = view.specs.get(host) else {
        return false;
    };
    let service = answer.services.get(&spec.unit);
    let is_static_pod = service.is_some_and(|found| found.runtime().is_started_by_kubelet());
    let age_ms =
        own_process(spec, answer, view).and_then(|own| answer.process_ages_ms.get(&own.pid));
    is_static_pod && age_ms.is_some_and(|ms| *ms < EARLY_CRASH_MS)
}

/// The quorum if the hosts show that no member runs, even if no member was asked.
pub fn quorum_if_all_down(view: &View) -> Option<Quorum> {
    let is_down = |(host, spec)| {
        let facts = view.facts(host);
        facts.is_some_and(|facts| absence(spec, facts, view).is_some())
    };
    (!view.specs.is_empty() && view.specs.iter().all(is_down)).then_some(Quorum {
        voters: view.specs.len(),
        healthy: 0,
        unknown: 0,
    })
}

/// Why this machine lacks the certificates to ask a member, now or once the member runs again.
pub fn lacks_certificates(view: &View, host: &HostName) -> Option<String> {
    let MemberProbe::Silent { cause, detail } = view.cluster.members.get(host)? else {
        return None;
    };
    let demanded = || {
        let installation = view.installation_on_host(host)?;
        let settings = installation.current_settings()?;
        let is_demanded = installation.spec.scheme == Scheme::Https
            && (settings.is_on("client-cert-auth") || settings.is_on("trusted-ca-file"));
        (is_demanded && view.client_not_after.is_none())
            .then(|| "the control node has no client certificate".to_owned())
    };
    match cause {
        SilentCause::NoCertificate => Some(detail.clone()),
        // etcd makes a certificate at its start.
        SilentCause::Down if view.specs.get(host)?.self_signed("server.crt").is_some() => None,
        SilentCause::Down => view.unusable_certificates.clone().or_else(demanded),
        _ => None,
    }
}

/// The cause and the text of a silence that leaves open whether the member runs.
fn unexplained<'v>(view: &'v View, host: &HostName) -> Option<(SilentCause, &'v str)> {
    use SilentCause::{Denied, Down, Elsewhere, NoLeader};
    match view.cluster.members.get(host)? {
        MemberProbe::Serving(_)
        | MemberProbe::Silent { cause: Down | Elsewhere | NoLeader | Denied, .. } => None,
        MemberProbe::Silent { cause, detail } => Some((*cause, detail)),
    }
}

fn explain(
    cause: SilentCause,
    detail: &str,
    spec: &MemberSpec,
    facts: &HostFacts,
    view: &View,
) -> Option<(SilentCause, String)> {
    match Installation::new(spec, facts, view).runtime {
        Runtime::Pod(pod) => return explain_in_pod(cause, spec, pod, facts, view),
        Runtime::Unit
        | Runtime::Process
        | Runtime::StaticPod(_)
        | Runtime::Container(_)
        | Runtime::Unmanaged(_)
        | Runtime::Embedded(_) => {}
    }
    if let Some(why) = absence(spec, facts, view) {
        return Some((SilentCause::Down, why));
    }
    // With any other cause, a member that serves would be just as silent.
    let was_reached = matches!(
        cause,
        SilentCause::Refused
            | SilentCause::Timeout
            | SilentCause::Scheme
            | SilentCause::Tls
            | SilentCause::Error
    );
    let listener = facts.ports.get(&spec.client_port).and_then(Option::as_ref);
    if let Some(how) = facts.log.crash_loop()
        && (was_reached || listener.is_none())
        && !runs_outside_unit(spec, facts, listener, view)
    {
        let why = format!("etcd exits each time it starts ({how})");
        return Some((SilentCause::Down, why));
    }
    let is_closed = matches!(cause, SilentCause::Refused | SilentCause::NoRoute);
    let Some(process) = own_process(spec, facts, view) else {
        let several = several_etcds(spec, facts, view).filter(|_| is_closed);
        let dir = &spec.data_dir;
        let locked = is_locked(spec, facts, view).then(|| {
            format!(
                "a process holds the lock on the database in {dir}: etcd may run in a container"
            )
        });
        return several.or(locked.filter(|_| is_closed)).map(|why| (SilentCause::Elsewhere, why));
    };
    if let Some(why) = listens_elsewhere(spec, process).filter(|_| is_closed) {
        return Some((SilentCause::Elsewhere, why));
    }
    // Wrong certificates or a wrong scheme are still to be fixed once it has a leader.
    if facts.log.leaderless.contains(&process.pid) && (is_closed || cause == SilentCause::Timeout) {
        return Some((SilentCause::NoLeader, WAITS_FOR_LEADER.to_owned()));
    }
    let pid = process.pid;
    let port = spec.client_port;
    let seen = match listener {
        Some(_) => {
            format!("etcd (process {pid}) listens on port {port}")
        }
        None => format!("etcd (process {pid}) is running: it may be starting or stopping"),
    };
    (cause == SilentCause::Refused).then(|| (cause, format!("{detail}, but {seen}")))
}

fn explain_in_pod(
    cause: SilentCause,
    spec: &MemberSpec,
    pod: &PodFacts,
    facts: &HostFacts,
    view: &View,
) -> Option<(SilentCause, String)> {
    let elsewhere = pod.listens_elsewhere(spec);
    if pod.is_down(cause, &facts.log, view) && (elsewhere.is_none() || pod.started_s.is_none()) {
        return Some((
            SilentCause::Down,
            format!("etcd isn't running, and its pod's state is {}", pod.state),
        ));
    }
    match cause {
        SilentCause::Refused => Some((SilentCause::Elsewhere, elsewhere?)),
        SilentCause::Timeout if !facts.log.leaderless.is_empty() => {
            Some((SilentCause::NoLeader, WAITS_FOR_LEADER.to_owned()))
        }
        _ => None,
    }
}

fn is_locked(spec: &MemberSpec, facts: &HostFacts, view: &View) -> bool {
    let newest = facts.data_dirs.get(&spec.data_dir);
    newest.or(view.data_dir(&spec.host)).is_some_and(|dir| dir.is_locked)
}

/// Whether the member may be another user's etcd, whose data directory can't be seen. A plain
/// process of the connection's user is never hidden from that user.
fn may_be_hidden(spec: &MemberSpec, facts: &HostFacts) -> bool {
    let is_own_process =
        spec.manager.is_runbook() && (spec.user.is_empty() || spec.user == facts.user);
    !is_own_process && facts.etcd_processes.iter().any(|p| p.data_dir.is_none())
}

/// How the host shows that the member isn't running, if it does.
fn absence(spec: &MemberSpec, facts: &HostFacts, view: &View) -> Option<String> {
    // A unit may run etcd under another name, or in a container with a network of its own.
    let service = facts.services.get(&spec.unit)?;
    // A distribution keeps running while its etcd fails.
    let unit_runs_etcd = service.is_running() && service.pid != 0 && !spec.shares_unit();
    let may_run = unit_runs_etcd
        || own_process(spec, facts, view).is_some()
        || several_etcds(spec, facts, view).is_some()
        || facts.unknown_container().is_some()
        || may_be_hidden(spec, facts)
        || is_locked(spec, facts, view);
    if may_run {
        return None;
    }
    if facts.container.as_ref().is_some_and(|found| !found.network.is_hosts) {
        return Some("it has no process".to_owned());
    }
    let listener = |port| Some(facts.ports.get(&port)?.as_ref().map(|found| (port, found)));
    match (listener(spec.client_port)?, listener(spec.peer_port)?) {
        (None, None) => {
            let url = spec.client_url();
            let address = url.split_once("://").map_or(&url[..], |(_, rest)| rest);
            Some(format!("nothing is listening on `{address}`"))
        }
        (Some((port, other)), None) | (None, Some((port, other))) if is_other_program(other) => {
            let Listener { command, pid } = other;
            Some(format!("`{command}` (process {pid}) listens on port {port} instead of etcd"))
        }
        // A program on both ports may be the proxy of a container.
        _ => None,
    }
}

/// Whether the member may be an etcd that its unit didn't start. The unit of a package often fails at
/// each start just because a pod or a container already has the ports.
fn runs_outside_unit(
    spec: &MemberSpec,
    facts: &HostFacts,
    listener: Option<&Listener>,
    view: &View,
) -> bool {
    let service = facts.services.get(&spec.unit);
    let Some(unit) = service.filter(|service| !service.runtime().is_started_by_kubelet()) else {
        return true;
    };
    let is_other =
        |p: &&EtcdProcess| p.pid != unit.pid && p.launcher != Launcher::Unit(spec.unit.clone());
    let own = own_process(spec, facts, view);
    let may_be_member = |p: &EtcdProcess| {
        own == Some(p) || p.data_dir.is_none() || listener.is_some_and(|found| found.pid == p.pid)
    };
    facts.etcd_processes.iter().filter(is_other).any(may_be_member)
        || listener.is_some_and(is_other_program)
}

fn is_other_program(listener: &Listener) -> bool {
    let command = &listener.command;
    !command.is_empty() && !command.contains("etcd") && !command.starts_with("k3s")
}

fn listens_elsewhere(spec: &MemberSpec, process: &EtcdProcess) -> Option<String> {
    let difference = address_difference(spec, &process.settings)?;
    process.shows("listen-client-urls").then(|| {
        format!(
            "etcd is running, but not on {}: it listens on {}; check `{}`",
            spec.client_url(),
            process.settings.value("listen-client-urls"),
            difference.variable.unwrap_or("etcd_address"),
        )
    })
}
