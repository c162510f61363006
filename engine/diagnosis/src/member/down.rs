//! Why a member doesn't run.

use runbook_model::cluster::SilentCause;
use runbook_model::facts::HostFacts;
use runbook_model::inspection::Subject;

use super::{Member, quote};
use crate::clues::distinct;
use crate::log::last_line;
use crate::supervisors::has_failed;
use crate::{Cause, Finding};

const FIND_CAUSE: &str =
    "if no run helps, fix what etcd names in the journal or in its container's output";

impl Member<'_> {
    pub(super) fn down(&self, facts: &HostFacts) -> Finding {
        if self.has_data() == Some(false) {
            let moved = self
                .view
                .data_dir(&self.spec.host)
                .and_then(|dir| dir.aside.first())
                .filter(|dir| self.view.directory_copy(&self.spec.host, dir).is_none());
            let summary = format!("down: it has no data in {}", self.spec.data_dir);
            return Finding::new(Cause::NoData, summary).shown_by(
                moved.map(|dir| format!("{dir} may hold earlier data; to use it, move it back")),
            );
        }
        self.failed_start(facts)
    }

    /// Why it doesn't start, apart from the lack of data.
    pub(super) fn failed_start(&self, facts: &HostFacts) -> Finding {
        let logged = self.complaint(facts);
        let quoted = logged.as_ref().map(|(_, text)| quote(text));
        let cause = logged.as_ref().map(|(cause, _)| *cause);
        let finding = self.damage().or_else(|| self.moved());
        let finding = finding.or_else(|| self.obstacle(facts));
        let finding = finding.or_else(|| self.not_set_up());
        let finding = finding.or_else(|| self.supervisors(facts).obstacle(self.view));
        let known = cause.filter(|cause| *cause != Cause::Crashes);
        let finding = finding.or_else(|| self.of_log(known?, facts));
        let finding = finding.or_else(|| self.failed_test());
        let finding = finding.or_else(|| self.of_log(cause?, facts));
        let finding = finding.or_else(|| self.supervisors(facts).killer(self.view.now));
        let finding = finding.unwrap_or_else(|| self.unexplained(facts));
        finding.shown_by(quoted).shown_by(self.data_left())
    }

    /// What a test of its start shows, whatever etcd has printed.
    fn failed_test(&self) -> Option<Finding> {
        let mut defects = self.view.inspection.as_ref()?.defects();
        let defect = defects
            .find(|defect| *defect.host == self.spec.host && defect.subject.peer().is_none())?;
        let (cause, task) = if *defect.subject == Subject::StartFiles {
            (
                Cause::NoPermission,
                "put that file in place, and let etcd's user read it",
            )
        } else {
            (Cause::BadSetting, "correct that file or setting")
        };
        Some(Finding::new(cause, format!("can't start: {}", defect.what)).with_task(task))
    }

    /// As after a new operating system, next to the old data disk.
    fn not_set_up(&self) -> Option<Finding> {
        let installation = self.view.installation_on_host(&self.spec.host)?;
        let summary = "down: its host has data, but etcd isn't set up there";
        (installation.is_blank() && installation.start_settings().is_empty()
            || installation.trace().is_some())
        .then(|| Finding::new(Cause::NotSetUp, summary))
    }

    /// A member that is between two starts, as the kubelet's often are.
    pub(super) fn crashing(&self, cause: SilentCause, facts: &HostFacts) -> Option<Finding> {
        let may_be_starting = matches!(cause, SilentCause::Refused | SilentCause::Timeout);
        let is_explained = self.damage().is_some()
            || self
                .complaint(facts)
                .is_some_and(|(cause, _)| cause.needs_new_data());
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
            let summary = format!(
                "down: its data doesn't belong to the user {}",
                self.spec.user
            );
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

    /// None if the host shows that this cause is gone, or has never been.
    fn of_log(&self, cause: Cause, facts: &HostFacts) -> Option<Finding> {
        let task = match cause {
            Cause::PortTaken => return None,
            Cause::DiskFull
                if facts.disks.contains_key(&self.spec.data_dir) && !is_crash_loop(facts) =>
            {
                return None;
            }
            Cause::DiskFull => "free space or inodes on the disks of its data and its WAL",
            Cause::DiskFault => {
                "repair or replace the disk, and mount it for writing; `dmesg` shows the kernel's errors"
            }
            Cause::NoPermission => "let etcd's user use the file that etcd names",
            Cause::AddressChanged => {
                "give the host the address that etcd names again, or set `etcd_address` to one that it has"
            }
            Cause::BadSetting => "correct the setting that etcd names",
            Cause::OldBinary => {
                "install the newer version of etcd again, and start the member; `downgrade.etcdrb` can then downgrade the cluster safely"
            }
            Cause::Crashes => FIND_CAUSE,
            _ => return Some(cannot_start(cause)),
        };
        Some(cannot_start(cause).with_task(task))
    }

    fn unexplained(&self, facts: &HostFacts) -> Finding {
        if !has_failed(&self.spec.host, self.view) {
            let unread = facts
                .log
                .tail
                .is_empty()
                .then(|| "the journal has nothing from etcd, or can't be read".to_owned());
            return Finding::new(Cause::Stopped, "stopped")
                .shown_by(unread)
                .shown_by(distinct(self.supervisors(facts).unit_complaints(), 2));
        }
        let evidence = last_line(&facts.log).map(|line| quote(&line));
        cannot_start(Cause::Crashes)
            .shown_by([evidence.unwrap_or_else(|| {
                "etcd doesn't say why, or the journal can't be read".to_owned()
            })])
            .with_task(FIND_CAUSE)
    }
}

fn is_crash_loop(facts: &HostFacts) -> bool {
    facts.log.crash_loop().is_some()
}

pub(crate) fn cannot_start(cause: Cause) -> Finding {
    let why = match cause {
        Cause::DamagedLog => "its WAL is corrupt",
        Cause::DamagedDatabase => "its database file is corrupt",
        Cause::OutdatedData => {
            "it lacks writes that it had acknowledged, as after a return to an old disk image"
        }
        Cause::NoData => "it has lost its data",
        Cause::DataDiffers => "its data differs from the other members'",
        Cause::Removed => "it was removed from the cluster",
        Cause::OtherCluster => "its data belongs to another cluster",
        Cause::DiskFull => "its disk is full",
        Cause::DiskFault => "its disk has failed, or is read-only",
        Cause::NoPermission => "it has no permission for a file",
        Cause::AddressChanged => "the host doesn't have the address that it listens on",
        Cause::BadSetting => "etcd refuses its settings",
        Cause::OldBinary => "its etcd is older than the version that wrote its data",
        _ => "the cause is unknown",
    };
    Finding::new(cause, format!("can't run: {why}"))
}
