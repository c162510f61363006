//! What is wrong with members in pods.

pub(crate) mod rollout;

use runbook_model::advice::command::{KEYS, REPAIR};
use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::facts::LogFacts;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::pod::{END_OWN_RECOVERY, FINALIZER, PodFacts, PodStart, PodWork, START_TIME_S};
use runbook_model::sight::{Sight, has_data};
use runbook_model::units::age;
use runbook_model::view::View;

use crate::clues::distinct;
use crate::last_error::LastError;
use crate::log::RECENT_S;
use crate::member::{cannot_start, waits_for_lock};
use crate::peers::refusal;
use crate::{Cause, Finding};

const HAS_FINALIZER: &str = "its pod has runbook's finalizer";
const RESTORES_ITSELF: &str = "with `ETCD_DISASTER_RECOVERY`, its image restores one of the chart's snapshots at each start, and so undoes any repair";
/// What Bitnami's script logs then.
const OWN_RESTORE: &str = "Restoring etcd cluster from snapshot";
/// How many distinct lines are shown of a log without a known error.
const LAST_LINES: usize = 3;

/// `of_api` is the finding that etcd's own answers support, and `of_claim` the damage of its data.
pub(crate) fn findings(
    spec: &MemberSpec,
    view: &View,
    of_api: Option<Finding>,
    of_claim: Option<Finding>,
) -> Vec<Finding> {
    let silence = match view.cluster.members.get(&spec.host) {
        Some(MemberProbe::Silent { cause, detail }) if *cause != SilentCause::NoLeader => {
            Some((*cause, detail))
        }
        _ => None,
    };
    let mut all = Vec::from_iter(silence.map(|(cause, detail)| silent(spec, cause, detail, view)));
    let is_about_membership = |found: &Finding| {
        matches!(
            found.cause,
            Cause::NotAMember | Cause::UnfinishedJoin | Cause::Removed | Cause::OtherCluster
        )
    };
    // If the pod couldn't be read, the member's name is only a default.
    let is_known = view.pod(&spec.host).is_some();
    all.extend(of_api.filter(|found| silence.is_none() || is_known && is_about_membership(found)));
    if all.iter().any(|found| found.cause == Cause::Stopped) {
        all.splice(..0, of_claim.or_else(|| failure_before_hold(spec, view)));
    }
    if silence.is_some() && restores_itself(&spec.host, view) {
        all = vec![Finding::new(Cause::PodFails, RESTORES_ITSELF).with_task(END_OWN_RECOVERY)];
    }
    let pod = view.pod(&spec.host).filter(|pod| !pod.is_stopped());
    all.extend(pod.and_then(|pod| held(pod, Cause::PodFails, HAS_FINALIZER)));
    all.extend(refusal(spec, view).filter(|_| !view.is_led(&spec.host)));
    all.into_iter().map(|found| found.on(&spec.host)).collect()
}

fn silent(spec: &MemberSpec, cause: SilentCause, detail: &str, view: &View) -> Finding {
    let finding = Finding::new(Cause::NoAnswer, detail);
    let (pod, log) = match (view.pod(&spec.host), view.hosts.get(&spec.host)) {
        (Some(pod), Some(Ok(facts))) => (pod, &facts.log),
        (_, Some(Err(error))) => return finding.with_task(error.help()),
        _ => return finding,
    };
    // Kubernetes keeps reporting the last known state of a pod whose node has died.
    if let Some(node) = pod.obstacles.iter().find(|found| found.is_about_node) {
        return finding.clearly_shown_by([node.what.clone()]).with_task(&node.help);
    }
    if cause.is_about_member()
        && let Some(locked) = waits_for_lock(spec, view)
    {
        return locked;
    }

    let error = LastError::from_log(spec, view);
    let settings = &pod.etcd.settings;
    let is_self_signed = settings.is_on("auto-tls") && !settings.is_on("cert-file");
    let finding = match cause {
        SilentCause::Down if pod.is_stopped() => {
            let finding = stopped(spec, pod, view).unwrap_or(finding);
            return match &error {
                Some(error) => error.support(finding).with_hint(error.hint()),
                None => finding,
            };
        }
        _ if is_starting(&spec.host, view) => Finding::new(
            Cause::NoAnswer,
            "it doesn't respond yet, and its pod may still be starting",
        )
        .with_task(format!(
            "wait two minutes, or run {REPAIR} without `-C`, which waits for the pod"
        )),
        SilentCause::Down => {
            let finding = down(pod, log, error.as_ref(), view.now);
            rollout::blame(finding, &spec.host, view)
        }
        SilentCause::Timeout | SilentCause::Refused | SilentCause::Error => {
            finding.with_task(format!("if this lasts, {}", describe(pod)))
        }
        SilentCause::NoCertificate | SilentCause::CertificateUntrusted if is_self_signed => {
            return finding.with_task(
                "with `auto-tls`, no client can verify the member: give it a certificate from a CA",
            );
        }
        _ => {
            return Finding { task: cause.help().map(str::to_owned), ..finding };
        }
    };
    let finding = finding
        .clearly_shown_by(pod.message.iter().map(|text| format!("Kubernetes says \"{text}\"")))
        .shown_by(last_exit(pod, view.now));
    match &error {
        Some(error) => error.support(finding).highlight([error.evidence()]),
        None => finding
            .highlight(last_exit(pod, view.now))
            .shown_by(distinct(log.lines.iter().rev(), LAST_LINES))
            .highlight(distinct(log.lines.iter().rev(), 1)),
    }
}

/// What was wrong with the data of a pod that a run has stopped since, if only etcd could tell.
fn failure_before_hold(spec: &MemberSpec, view: &View) -> Option<Finding> {
    let cause = LastError::from_log(spec, view)?.cause()?;
    cause.needs_new_data().then(|| cannot_start(cause))
}

fn stopped(spec: &MemberSpec, pod: &PodFacts, view: &View) -> Option<Finding> {
    if has_data(view, &spec.host) == Sight::No {
        held(pod, Cause::NoData, "down: a run has stopped its pod, and it has no data")
    } else {
        held(pod, Cause::Stopped, "down: a run has stopped its pod")
    }
}

/// None if the pod doesn't have the finalizer.
fn held(pod: &PodFacts, cause: Cause, summary: &str) -> Option<Finding> {
    let evidence = [
        format!(
            "run {} has added the finalizer `{FINALIZER}`, so the StatefulSet can't create the pod again",
            pod.held_by.as_ref()?
        ),
        format!("without runbook, this releases it: {}", pod.release_command()),
    ];
    Some(Finding { is_caused_by_run: true, ..Finding::new(cause, summary).shown_by(evidence) })
}

/// Whether a pod's member doesn't respond, and waiting may be all that it needs.
pub fn is_starting(host: &HostName, view: &View) -> bool {
    let (Some(facts), Some(pod)) = (view.facts(host), view.pod(host)) else {
        return false;
    };
    let Some(MemberProbe::Silent { cause, .. }) = view.cluster.members.get(host) else {
        return false;
    };
    match cause {
        _ if pod.is_being_replaced(view.now) => true,
        SilentCause::Down => {
            pod.state == "ContainerCreating"
                || pod.start(&facts.log, view.now) == PodStart::InProgress
        }
        SilentCause::Refused | SilentCause::Timeout | SilentCause::Error => {
            pod.started_s.is_some_and(|since| view.now - since < START_TIME_S)
        }
        _ => false,
    }
}

fn down(pod: &PodFacts, log: &LogFacts, error: Option<&LastError>, now: i64) -> Finding {
    if pod.start(log, now) == PodStart::NotAttempted {
        let summary = format!("down: its pod's state is {}", pod.state);
        return Finding::new(Cause::PodFails, summary).with_task(describe(pod));
    }
    let recent_exit = pod.last_exit.as_ref().filter(|exit| exit.at_s >= Some(now - RECENT_S));
    if recent_exit.is_some_and(|exit| exit.reason == "OOMKilled") {
        return Finding::new(Cause::LowMemory, "down: it was killed for lack of memory")
            .with_task("raise the memory limit in the StatefulSet");
    }
    match error.and_then(LastError::cause) {
        Some(cause) if cause.needs_new_data() => cannot_start(cause),
        Some(cause @ Cause::DiskFull) => {
            cannot_start(cause).with_task("enlarge its PersistentVolumeClaim")
        }
        Some(cause) => cannot_start(cause)
            .with_task("correct what etcd names, in the StatefulSet or on its volume"),
        None => Finding::new(Cause::Crashes, "down: its container fails to start etcd")
            .with_task(describe(pod)),
    }
    .with_hint(error.and_then(LastError::hint))
}

fn describe(pod: &PodFacts) -> String {
    format!("look at the events in `kubectl describe pod {} -n {}`", pod.name, pod.namespace)
}

fn last_exit(pod: &PodFacts, now: i64) -> Option<String> {
    let exit = pod.last_exit.as_ref()?;
    let when = exit.at_s.map(|at_s| format!(" {} ago", age((now - at_s).max(0))));
    Some(format!(
        "its container exited with code {} ({}){}",
        exit.code,
        exit.reason,
        when.unwrap_or_default()
    ))
}

/// For a member that runs now.
pub(crate) fn restarts(pod: &PodFacts, now: i64) -> Option<Finding> {
    pod.last_exit.as_ref()?.at_s.filter(|at_s| now - at_s <= RECENT_S)?;
    Some(
        Finding::new(Cause::Restarted, "the kubelet has started its container again")
            .shown_by(last_exit(pod, now)),
    )
}

/// Bitnami's script leaves a file on the shared volume once it has seen no quorum. While that file is
/// there, each pod that starts deletes its data. A held pod's obstacles show whether it still is.
fn restores_itself(host: &HostName, view: &View) -> bool {
    let Some((pod, facts)) = view.pod(host).zip(view.facts(host)) else {
        return false;
    };
    let has_logged_it = facts.log.tail.iter().any(|line| line.contains(OWN_RESTORE));
    let mut obstacles = pod.obstacles.iter();
    view.quorum().holds()
        && (obstacles.any(|found| found.prevents == PodWork::Start)
            || (has_logged_it && !pod.is_stopped()))
}

fn lacks_certificate(finding: &Finding, view: &View) -> bool {
    let probe = finding.host.as_ref().and_then(|host| view.cluster.members.get(host));
    matches!(probe, Some(MemberProbe::Silent { cause: SilentCause::NoCertificate, .. }))
}

/// Replaces a task that is meant for hosts, and gives one to findings that a run would repair there.
pub(crate) fn adapt_task(mut finding: Finding, view: &View) -> Finding {
    let task = match finding.cause {
        _ if !view.has_pods() => return finding,
        Cause::NearQuota => &format!(
            "if compaction and defragmentation free too little, delete keys or raise `quota-backend-bytes` in the StatefulSet; {keys} shows the largest prefixes",
            keys = KEYS.with("top --from live")
        ),
        Cause::FewFiles => {
            "etcd accepts no more clients once 150 are left: find the client that leaks connections"
        }
        Cause::NoAnswer if lacks_certificate(&finding, view) => {
            "name a client certificate in a Secret, with `etcd_client_cert=secret:NAME/tls.crt` and `etcd_client_key=secret:NAME/tls.key`, or set `pki_dir` to a directory with ca.crt, client.crt and client.key"
        }
        Cause::CertificateExpired => "renew the certificates with the tool that issued them",
        Cause::AddressChanged => {
            "remove `etcd_peer_address`, `etcd_peer_port` and `etcd_peer_scheme` from the inventory"
        }
        Cause::PeerRefused => {
            "check the members' peer URLs and certificates, the headless Service, and any NetworkPolicy"
        }
        Cause::DataDiffers if finding.host.is_none() => {
            "compare their keys with `etcdctl get --consistency=s`, and decide whose data is right"
        }
        _ => return finding,
    };
    finding.task = Some(task.to_owned());
    finding
}

/// What couldn't be read from the host's pod, each with the reason.
pub(crate) fn not_checked<'a>(host: &HostName, view: &'a View) -> Vec<(&'a str, &'a str)> {
    let Some(pod) = view.pod(host) else {
        return Vec::new();
    };
    let unread = pod.unread.iter();
    let mut all: Vec<_> = unread.map(|(what, why)| (*what, why.as_str())).collect();
    if pod.etcd.has_hidden_settings && view.is_led(host) && view.quota(host).is_none() {
        all.push((
            "the quota",
            "its pod doesn't show all settings; set `etcd_quota_bytes` to the member's quota",
        ));
    }
    all
}
