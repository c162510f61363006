//! Why a member doesn't run.

use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::facts::HostFacts;
use runbook_model::guard::listed_member;
use runbook_model::host::MemberSpec;
use runbook_model::inspection::Subject;
use runbook_model::sight::{Blindness, Sight, is_set_up};
use runbook_model::view::View;

use super::{Member, quote};
use crate::clues::distinct;
use crate::last_error::LastError;
use crate::log::{last_line, newest_error};
use crate::supervisors::has_failed;
use crate::{Cause, Finding};

const FIND_CAUSE: &str =
    "if no run helps, fix what etcd names in the journal or in its container's output";
const END_OTHER_PROCESS: &str = "if another process has the member's data open, such as a second etcd or a backup, end it; `lslocks` on the machine with the disk shows it";

impl Member<'_> {
    pub(super) fn down(&self, facts: &HostFacts) -> Finding {
        if self.has_data() == Sight::No {
            let moved = self
                .view
                .data_dir(&self.spec.host)
                .and_then(|dir| dir.aside.first())
                .filter(|dir| self.view.directory_copy(&self.spec.host, dir).is_none());
            let summary = format!("down: it has no data in {}", self.spec.data_dir);
            let host = &self.spec.host;
            let hint = moved.map(|dir| {
                format!(
                    "an earlier run has moved its data away; `-e snapshot={host}:{dir}` uses it"
                )
            });
            return Finding::new(Cause::NoData, summary).clearly_shown_by(hint);
        }
        self.failed_start(facts)
    }

    /// Why it doesn't start, apart from the lack of data.
    pub(super) fn failed_start(&self, facts: &HostFacts) -> Finding {
        let error = LastError::from_log(self.spec, self.view);
        let logged = error.as_ref().and_then(LastError::cause);
        let known = logged.filter(|cause| *cause != Cause::Crashes);

        // The host outranks the log, and a known error outranks an unknown one.
        let finding = (self.damage())
            .or_else(|| self.moved())
            .or_else(|| self.obstacle(facts))
            .or_else(|| self.not_set_up())
            .or_else(|| self.supervisors(facts).obstacle(self.view))
            .or_else(|| known.map(from_log))
            .or_else(|| self.failed_test())
            .or_else(|| Some(from_log(logged?).with_hint(error.as_ref()?.hint())))
            .or_else(|| self.supervisors(facts).killer(self.view.now))
            .or_else(|| error.as_ref().map(LastError::outdated))
            .unwrap_or_else(|| self.unexplained(facts));
        let finding = match &error {
            Some(error) => error.support(finding),
            None => finding,
        };
        let data = self.data_left(finding.cause);
        finding.shown_by(data)
    }

    /// Adds why the member is down, to a finding that says something else about it. The finding keeps
    /// its cause, so this changes no advice.
    pub(super) fn with_last_start(&self, finding: Finding, probe: &MemberProbe) -> Finding {
        let Some(facts) = self.view.facts(&self.spec.host) else {
            return finding;
        };
        if matches!(probe, MemberProbe::Serving(_)) {
            return finding;
        }
        let error =
            LastError::from_log(self.spec, self.view).map(|error| match newest_error(&facts.log) {
                Some(newest) if newest != error.complaint.text => quote(&newest),
                Some(_) | None => error.evidence(),
            });
        let has_failed = has_failed(&self.spec.host, self.view);
        let last_words = || {
            let line = last_line(&facts.log)?;
            has_failed.then(|| quote(&line))
        };
        let damage = self.damage().filter(|damage| damage.cause != Cause::NoData);
        finding
            .highlight(damage.map(|damage| damage.summary))
            .highlight(error.or_else(last_words))
            .highlight(crate::container::state(facts))
    }

    /// Without knowing what starts etcd, any other finding would rest on runbook's own defaults.
    pub(super) fn unknown_installation(&self, probe: &MemberProbe) -> Option<Finding> {
        let host = &self.spec.host;
        let why =
            (is_set_up(self.view, host).blindness()).or_else(|| self.has_data().blindness())?;
        let is_about_setup = match why {
            Blindness::NoSystemd
            | Blindness::OtherUnit(_)
            | Blindness::UnitOfPeers(_)
            | Blindness::UnknownStarter
            | Blindness::UnknownSettings(_) => true,
            Blindness::NoLogin(_)
            | Blindness::NotPermitted(_)
            | Blindness::PodDisk
            | Blindness::Failed(_)
            | Blindness::NotRead => false,
        };
        // Corrupt data is worth naming, whatever starts etcd. So is a host that isn't a member, unless
        // adding it would put a second unit beside the one that it has.
        let is_unlisted = self.view.cluster.membership().is_some_and(|members| {
            let is_here = |member| self.view.is_on_host(member, self.spec);
            listed_member(host, self.view).is_none() && !members.iter().any(is_here)
        });
        let is_outsider = is_unlisted && !matches!(why, Blindness::UnitOfPeers(_));
        if !is_about_setup || !probe.is_down() || is_outsider || self.damage().is_some() {
            return None;
        }
        let finding = Finding::new(Cause::NoAnswer, format!("no etcd runs here, and {why}"));
        Some(Finding { task: why.task(), ..finding.shown_by(self.data_left(Cause::NoAnswer)) })
    }

    /// What a test of its start shows, whatever etcd has printed.
    fn failed_test(&self) -> Option<Finding> {
        let mut defects = self.view.inspection.as_ref()?.defects();
        let defect = defects
            .find(|defect| *defect.host == self.spec.host && defect.subject.peer().is_none())?;
        let (cause, task) = if *defect.subject == Subject::StartFiles {
            (Cause::NoPermission, "put that file in place, and let etcd's user read it")
        } else {
            (Cause::BadSetting, "correct that file or setting")
        };
        Some(Finding::new(cause, format!("can't start: {}", defect.what)).with_task(task))
    }

    /// As after a new operating system, next to the old data disk.
    fn not_set_up(&self) -> Option<Finding> {
        let installation = self.view.installation_on_host(&self.spec.host)?;
        let summary = "down: its host has data, but etcd isn't set up there";
        // A unit may start a binary that isn't on the path. If it can't, its start says so.
        let has_unit = installation.service().is_some_and(|unit| unit.exists);
        let may_only_lack_binary = has_unit && installation.facts.tool("etcd").is_none();
        let is_blank = installation.is_blank()
            && installation.start_settings().is_empty()
            && !may_only_lack_binary;
        (is_blank || installation.trace().is_some()).then(|| Finding::new(Cause::NotSetUp, summary))
    }

    /// A member that is between two starts, as the kubelet's often are.
    pub(super) fn crashing(&self, cause: SilentCause, facts: &HostFacts) -> Option<Finding> {
        let may_be_starting = matches!(cause, SilentCause::Refused | SilentCause::Timeout);
        let logged = LastError::from_log(self.spec, self.view).and_then(|error| error.cause());
        let is_explained = self.damage().is_some() || logged.is_some_and(Cause::needs_new_data);
        (may_be_starting && is_explained).then(|| self.down(facts))
    }

    pub(super) fn moved(&self) -> Option<Finding> {
        let former = self.spec.former_addresses.first()?;
        let summary = format!(
            "its address has changed: etcd is set up for {former}, which the host no longer has; it is now at {}",
            self.spec.address
        );
        Some(Finding::new(Cause::AddressChanged, summary))
    }

    /// What keeps it from starting now, whatever its log says.
    fn obstacle(&self, facts: &HostFacts) -> Option<Finding> {
        if let Some(file) = &facts.log.foreign_file {
            let summary = format!("down: its data doesn't belong to the user {}", self.spec.user);
            return Some(Finding::new(Cause::WrongOwner, summary).shown_by([file.clone()]));
        }
        if let Some(finding) = self.taken_port(facts) {
            return Some(finding);
        }
        let service = facts.services.get(&self.spec.unit)?;
        if let Some(problem) = &service.problem {
            let finding = Finding::new(Cause::BadSetting, format!("can't start: {problem}"));
            return Some(finding.with_task("put back what is missing, or correct the unit"));
        }
        self.full_disk(facts)
    }

    fn unexplained(&self, facts: &HostFacts) -> Finding {
        if !has_failed(&self.spec.host, self.view) {
            let unread = facts
                .log
                .tail
                .is_empty()
                .then(|| "the journal has nothing from etcd, or can't be read".to_owned());
            let stopped = Finding::new(Cause::Stopped, "stopped")
                .shown_by(unread)
                .shown_by(distinct(self.supervisors(facts).unit_complaints(), 2))
                .highlight(self.supervisors(facts).last_exit())
                .highlight(crate::container::state(facts));
            return match self.supervisors(facts).idle_kubelet() {
                Some(idle) => {
                    Finding { task: idle.task, ..stopped.clearly_shown_by([idle.summary]) }
                }
                None => stopped,
            };
        }
        let evidence = last_line(&facts.log).map(|line| quote(&line));
        cannot_start(Cause::Crashes)
            .shown_by([evidence.unwrap_or_else(|| {
                "etcd doesn't say why, or the journal can't be read".to_owned()
            })])
            .with_task(FIND_CAUSE)
    }
}

/// For a cause that only the log shows.
fn from_log(cause: Cause) -> Finding {
    let task = match cause {
        Cause::DiskFull => "free space or inodes on the disks of its data and its WAL",
        Cause::DiskFault => {
            "repair or replace the disk or its file system, and mount it for writing; `dmesg` shows the kernel's errors"
        }
        Cause::NoPermission => "let etcd's user use the file that etcd names",
        Cause::AddressChanged => {
            "give the host the address that etcd names again, or set `etcd_address` to one that it has"
        }
        Cause::PortTaken => "stop the program on the port that etcd names; `ss -ltnp` shows it",
        Cause::DataLocked => END_OTHER_PROCESS,
        Cause::BadSetting => "correct the setting that etcd names",
        Cause::OldBinary => {
            "install the newer version of etcd again, and start the member; `downgrade.etcdrb` can then downgrade the cluster safely"
        }
        Cause::Crashes => FIND_CAUSE,
        _ => return cannot_start(cause),
    };
    cannot_start(cause).with_task(task)
}

/// For a member that runs, and doesn't respond. etcd's message leaves open which of the two it is.
pub(crate) fn waits_for_lock(spec: &MemberSpec, view: &View) -> Option<Finding> {
    let error = LastError::from_log(spec, view)?;
    if error.cause() != Some(Cause::DataLocked) || view.member_process(&spec.host).is_none() {
        return None;
    }
    let summary =
        "it waits for its database, which another process has locked, or which is slow to open";
    let finding = error.support(Finding::new(Cause::DataLocked, summary));
    Some(finding.with_task(END_OTHER_PROCESS))
}

pub(crate) fn cannot_start(cause: Cause) -> Finding {
    let why = match cause {
        Cause::DamagedLog => "its WAL is corrupt",
        Cause::DamagedDatabase => "its database file is corrupt",
        Cause::OutdatedData => {
            "it lacks writes that it had acknowledged, so its data was lost or replaced"
        }
        Cause::NoData => "it has lost its data",
        Cause::DataDiffers => "its data differs from the other members'",
        Cause::Removed => "it was removed from the cluster",
        Cause::OtherCluster => "its data belongs to another cluster",
        Cause::DiskFull => "its disk is full",
        Cause::DiskFault => "its disk or file system has failed, or is read-only",
        Cause::NoPermission => "it has no permission for a file",
        Cause::AddressChanged => "the host doesn't have the address that it listens on",
        Cause::PortTaken => "one of its ports is in use",
        Cause::DataLocked => "another process has locked its data",
        Cause::BadSetting => "etcd refuses its settings",
        Cause::OldBinary => "its etcd is older than the version that wrote its data",
        _ => "the cause is unknown",
    };
    Finding::new(cause, format!("can't run: {why}"))
}
