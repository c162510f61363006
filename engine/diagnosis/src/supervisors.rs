//! What systemd, the kubelet and the kernel say about a member.

use std::path::Path;

use runbook_model::facts::{HostFacts, LogLine, Speaker, StartEnd};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::Runtime;
use runbook_model::kubernetes_keys::how_to_set_up_nodes;
use runbook_model::sight::{Sight, has_data, shows_any_data};
use runbook_model::view::View;

use crate::clues::{distinct, quote};
use crate::finding::is_plain_path;
use crate::log::{RECENT_S, recent_signals};
use crate::performance::few_files;
use crate::{Cause, Finding, KUBELET};

/// The kubelet repeats a complaint within this many seconds while its cause lasts.
const REPEATED_S: i64 = 120;
/// systemd says these if etcd's own process never ran.
const UNIT_FAILURES: [&str; 7] = [
    "Failed at step",
    "Dependency failed",
    "ontrol process exited",
    "Failed to load environment",
    "Failed to run 'start",
    "condition check",
    "Condition check",
];
/// The processor raises these, so nobody has sent them. A corrupt database causes SIGBUS and SIGSEGV, too,
/// but Go then prints a panic, and exits by itself.
const CRASH_SIGNALS: [&str; 3] = ["/ILL", "/SEGV", "/BUS"];
const BACKOFF: &str = "CrashLoopBackOff";

/// Whether the member's last starts have failed, whatever etcd has printed.
pub(crate) fn keeps_failing(host: &HostName, view: &View) -> bool {
    view.specs.get(host).zip(view.facts(host)).is_some_and(|(spec, facts)| {
        facts.log.crash_loop().is_some() || Supervisors { spec, facts }.is_backing_off()
    })
}

/// Whether at least its last start has failed. A signal isn't a failure of the member.
pub(crate) fn has_failed(host: &HostName, view: &View) -> bool {
    let last = view.facts(host).and_then(|facts| facts.log.starts.last());
    keeps_failing(host, view)
        || last.is_some_and(
            |start| matches!(&start.end, StartEnd::Failed(how) if how.contains("code=exited")),
        )
}

/// The members that are down after a failure, and whose start is worth testing.
pub fn failed_members(view: &View) -> Vec<HostName> {
    let down = view
        .cluster
        .members
        .iter()
        .filter(|(host, probe)| probe.is_down() && has_failed(host, view));
    down.map(|(host, _)| host.clone()).collect()
}

/// `unit` is the kubelet or the container runtime. systemd still calls it active.
fn paused(unit: &str) -> Finding {
    let unit = runbook_model::shell::quote(unit);
    let summary = format!("the process of `{unit}` is paused, so nothing starts or stops its pod");
    Finding::new(Cause::KubeletStopped, summary)
        .with_task(format!(
            "let it continue with `systemctl kill -s CONT {unit}`, or `systemctl thaw {unit}` if it is frozen"
        ))
        .done_by(format!(
            r#"sh -c "systemctl thaw {unit}; systemctl kill -s CONT {unit}""#
        ))
}

pub(crate) struct Supervisors<'a> {
    pub spec: &'a MemberSpec,
    pub facts: &'a HostFacts,
}

impl<'a> Supervisors<'a> {
    /// The newest first.
    fn lines(
        &self,
        speaker: Speaker,
        within_s: i64,
    ) -> impl Iterator<Item = &'a LogLine> + use<'a> {
        self.facts
            .log
            .lines
            .iter()
            .rev()
            .filter(move |line| line.speaker == speaker && line.age_s <= within_s)
    }

    /// systemd's complaints since it last started or stopped the unit as it was told.
    pub fn unit_complaints(&self) -> impl Iterator<Item = &'a LogLine> + use<'a> {
        let is_orderly = |line: &&LogLine| {
            line.text.starts_with("Started ") || line.text.starts_with("Stopping ")
        };
        let telling = ["process exited", "timed out", "OOM", "oom", "repeated too quickly"];
        self.lines(Speaker::Systemd, i64::MAX).take_while(move |line| !is_orderly(line)).filter(
            move |line| telling.iter().chain(&UNIT_FAILURES).any(|text| line.text.contains(text)),
        )
    }

    /// systemd's line with the exit status or signal, unless someone has stopped the unit since.
    pub fn last_exit(&self) -> Option<String> {
        let mut complaints = self.unit_complaints();
        complaints.find(|line| line.text.contains("process exited")).map(quote)
    }

    /// Whether the member has a systemd unit that won't start it after a reboot.
    pub fn is_disabled(&self) -> bool {
        let unit = self.facts.services.get(&self.spec.unit);
        self.facts.has_systemd
            && Runtime::of_service(self.facts, &self.spec.unit) == Runtime::Unit
            && unit.is_some_and(|unit| !unit.sources.is_empty() && !unit.enabled)
    }

    /// Whether the member is a static pod that no run has stopped.
    fn is_wanted_pod(&self) -> bool {
        match Runtime::of_service(self.facts, &self.spec.unit) {
            Runtime::StaticPod(pod) => pod.moved_to.is_none(),
            Runtime::Unit
            | Runtime::Process
            | Runtime::Container(_)
            | Runtime::Pod(_)
            | Runtime::Unmanaged(_)
            | Runtime::Embedded(_) => false,
        }
    }

    fn is_backing_off(&self) -> bool {
        self.is_wanted_pod()
            && self.lines(Speaker::Kubelet, REPEATED_S).any(|line| line.text.contains(BACKOFF))
    }

    pub fn kubelet(&self, view: &View) -> Option<Finding> {
        if !Runtime::of_service(self.facts, &self.spec.unit).is_started_by_kubelet() {
            return None;
        }
        let kubelet = self.facts.services.get(KUBELET).filter(|kubelet| kubelet.exists)?;
        if let Some(unit) = &self.facts.log.paused_supervisor {
            return Some(paused(unit));
        }
        let exits = || {
            self.lines(Speaker::KubeletExit, REPEATED_S)
                .filter(|line| line.text.contains("process exited"))
        };
        // Between two failures, it runs for a moment.
        let is_looping = kubelet.restarts > 0
            && (kubelet.pid == 0 || exits().count() > 1 && exits().any(|line| line.age_s <= 15));
        let summary = match kubelet.is_running() {
            false => "the kubelet doesn't run, so nothing starts its pod",
            true if is_looping => "the kubelet keeps failing, so nothing starts its pod",
            true => return None,
        };
        let finding = Finding::new(Cause::KubeletStopped, summary)
            .shown_by([format!("the service `{KUBELET}` is {}", kubelet.active)])
            .shown_by(distinct(self.lines(Speaker::KubeletExit, RECENT_S), 2));
        let start = format!("systemctl start {KUBELET}");
        let Some(manifest) = self.manifest_of_empty_cluster(view) else {
            return Some(
                finding
                    .with_task("start the kubelet; if it fails, `journalctl -u kubelet` shows why")
                    .done_by((!is_looping).then_some(start)),
            );
        };

        let outside = Path::new(manifest).ancestors().nth(2).and_then(Path::to_str);
        let outside = outside.filter(|_| !is_looping && is_plain_path(manifest));
        let guide = how_to_set_up_nodes(view).map(|task| format!("; {task}"));
        Some(
            finding
                .with_task(format!(
                    "move {manifest} one directory up before the kubelet runs, because no host has data, and etcd would start an empty cluster; a restore moves it back{}",
                    guide.unwrap_or_default()
                ))
                .done_by(outside.map(|dir| format!("mv {manifest} {dir} && {start}"))),
        )
    }

    /// The member's manifest, if the kubelet would start a new cluster from it where a restore is due.
    fn manifest_of_empty_cluster(&self, view: &View) -> Option<&'a str> {
        let Runtime::StaticPod(pod) = Runtime::of_service(self.facts, &self.spec.unit) else {
            return None;
        };
        let is_empty = has_data(view, &self.spec.host) == Sight::No && !shows_any_data(view);
        (is_empty && self.is_wanted_pod()).then_some(pod.manifest.as_str())
    }

    /// For a member that is still down long after its manifest was put in place.
    pub fn idle_kubelet(&self) -> Option<Finding> {
        let is_silent = self.lines(Speaker::Kubelet, REPEATED_S).next().is_none();
        (self.is_wanted_pod() && is_silent && !self.facts.log.lacks_journal).then(|| {
            Finding::new(
                Cause::PodFails,
                "its pod doesn't run, and the kubelet reports no error for it",
            )
            .with_task("if that lasts for over a minute, and the kubelet isn't pulling the image, restart it; `journalctl -u kubelet` shows what it does")
        })
    }

    /// Why a member that is down doesn't get as far as running etcd.
    pub fn obstacle(&self, view: &View) -> Option<Finding> {
        if self.is_wanted_pod() {
            let line = self.lines(Speaker::Kubelet, REPEATED_S).next().filter(|line| {
                // A start is canceled if the manifest was moved away meanwhile.
                let harmless = [BACKOFF, "Probe failed", "context canceled"];
                !harmless.iter().any(|text| line.text.contains(text))
            })?;
            let lacks_image = ["ErrImage", "ImagePull", "InvalidImageName"]
                .iter()
                .any(|text| line.text.contains(text));
            let (summary, task) = match lacks_image {
                true => (
                    "can't run: the kubelet lacks its image",
                    "pull the image on this host, or correct it in the manifest",
                ),
                false => (
                    "can't run: the kubelet can't start its pod",
                    "fix what the kubelet names; it then starts the pod by itself",
                ),
            };
            return Some(
                Finding::new(Cause::PodFails, summary).shown_by([quote(line)]).with_task(task),
            );
        }
        // Without quorum, every start of a unit that waits for readiness times out.
        let can_get_ready = view.quorum().holds() || view.quorum().voters == 1;
        let is_failure = |line: &LogLine| {
            UNIT_FAILURES.iter().any(|text| line.text.contains(text))
                || can_get_ready && line.text.contains("start operation timed out")
        };
        let task =
            format!("fix what systemd names; `systemctl status {}` shows more", self.spec.unit);
        // An earlier attempt may have had another problem.
        self.unit_complaints().take(3).any(is_failure).then(|| {
            Finding::new(Cause::UnitFails, "can't run: systemd can't start it").with_task(task)
        })
    }

    /// For a member that is down, and whose own log doesn't say why.
    pub fn killer(&self, now: i64) -> Option<Finding> {
        let signal = self.facts.log.crash_loop().filter(|how| how.contains("code=killed"));
        if !self.is_backing_off() && signal.is_none() {
            return None;
        }
        if let Some(line) = self.out_of_memory() {
            return Some(
                Finding::new(Cause::LowMemory, "can't run: it is killed for lack of memory")
                    .shown_by([quote(line)])
                    .with_task(
                        "raise the memory limit of its unit or pod, or give the host more memory",
                    ),
            );
        }
        let (summary, task) = match signal {
            Some(how) => (
                format!("can't run: it is killed at each start ({how})"),
                if CRASH_SIGNALS.iter().any(|signal| how.contains(signal)) {
                    "install etcd's binary again, which loses no data; it crashes, so it may be corrupt, or built for another processor"
                } else {
                    "find what sends the signal: a limit on memory, a watchdog, or a script"
                },
            ),
            None if recent_signals(&self.facts.log, now) > 0 => (
                "it is told to stop after each start, and the kubelet waits to start it again"
                    .to_owned(),
                "if the cluster has quorum, check the probes in its manifest: the kubelet stops a pod that fails them",
            ),
            None => return None,
        };
        Some(Finding::new(Cause::Killed, summary).with_task(task))
    }

    fn out_of_memory(&self) -> Option<&'a LogLine> {
        let mut of_kernel = self.lines(Speaker::Kernel, RECENT_S);
        let mut of_systemd = self.lines(Speaker::Systemd, RECENT_S);
        of_kernel
            .find(|line| line.text.contains("Killed process") && line.text.contains("(etcd)"))
            .or_else(|| {
                of_systemd
                    .find(|line| line.text.contains("OOM killer") || line.text.contains("oom-kill"))
            })
    }

    /// Why a member that runs doesn't answer.
    pub fn hang(&self, view: &View) -> Option<Finding> {
        let pid = view.member_process(&self.spec.host)?.pid;
        let process = self.facts.log.processes.iter().find(|process| process.pid == pid)?;
        if process.is_paused {
            let task = format!(
                "let it continue with `kill -CONT {pid}`, or `systemctl thaw` if its unit is frozen"
            );
            return Some(Finding::new(Cause::Paused, "its process is paused").with_task(task));
        }
        few_files(process.open_files as f64, process.max_files as f64)
    }

    /// For a member that runs now. Restarts that someone has asked for don't count.
    pub fn restarts(&self) -> Option<Finding> {
        let service = self.facts.services.get(&self.spec.unit)?;
        if self.facts.container.as_ref().is_some_and(|found| found.is_held) && !service.enabled {
            let summary = "someone has started its container after a run had stopped it, so it won't start at boot";
            return Some(
                Finding::new(Cause::Restarted, summary)
                    .with_task("finish or roll back that run, or else run `start.etcdrb`"),
            );
        }
        let is_automatic = service.restarts > 0;
        let exits = self
            .lines(Speaker::Systemd, RECENT_S)
            .filter(|line| is_automatic && line.text.contains("ain process exited"));
        let exits: Vec<_> = exits.collect();
        let last = exits.first().copied().or_else(|| {
            self.lines(Speaker::Kubelet, RECENT_S).find(|line| line.text.contains(BACKOFF))
        })?;
        let times = match exits.len() {
            0 | 1 => String::new(),
            count => format!(" {count} times"),
        };
        let summary = format!(
            "it has failed{times} in the last {} minutes, and was started again",
            RECENT_S / 60
        );
        Some(
            Finding::new(Cause::Restarted, summary)
                .shown_by([last].into_iter().chain(self.out_of_memory()).map(quote)),
        )
    }
}
