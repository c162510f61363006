//! `reboot`.

use runbook_model::action::Action;
use runbook_model::facts::{FileKind, ProbeRequest};
use runbook_model::units;

use super::{ActionDraft, VerbCall, VerbContext, Work, changes, digest_only, refuse};
use crate::error::PlanResult;

const DEFAULT_WAIT_S: u64 = 600;

/// Packages create this file if they take effect only after a reboot.
const REBOOT_REQUIRED: &str = "/run/reboot-required";

pub(super) fn needs(_: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    Ok(ProbeRequest {
        files: vec![digest_only(REBOOT_REQUIRED.to_owned())],
        ..ProbeRequest::default()
    })
}

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let required = context.facts.files.get(REBOOT_REQUIRED);
    let is_required = required.is_some_and(|file| file.kind != FileKind::Absent);
    if call.text("if")?.is_some() && !context.changed && !is_required {
        return Ok(Work::default());
    }
    check_host(context)?;
    check_member(context)?;
    let wait_s = call.seconds("within").unwrap_or(DEFAULT_WAIT_S);
    let limit = units::duration(wait_s.saturating_mul(1000));
    let mut work = Work::from(vec![ActionDraft {
        summary: "reboot".to_owned(),
        action: Action::Reboot { wait_s },
        change: changes(format!("down for up to {limit}")),
        undo: vec![Action::Reboot { wait_s }],
    }]);
    if let Some(spec) = call.member
        && context.view.is_meant_to_run(&spec.host)
    {
        work.notes = super::starting_version::check(context, spec)?;
    }
    Ok(work)
}

fn check_host(context: &VerbContext<'_>) -> PlanResult<()> {
    let host = context.call.host;
    // This finds local connections, and also SSH to this machine under any name.
    let own = context.call.run.files.text("/proc/sys/kernel/random/boot_id");
    if own.unwrap_or_default().trim() == context.facts.boot_id {
        return refuse(
            format!("`{host}` is the control node: a reboot would end the run"),
            "run it from another machine, or write `service etcd restarted` instead",
        );
    }
    if !context.facts.has_systemd {
        return refuse(
            format!("`{host}` can't be rebooted: it doesn't run systemd"),
            format!("leave it out with `--limit '!{host}'`, and reboot it by hand"),
        );
    }
    Ok(())
}

/// Every etcd on the host must count toward the run's quorum, and must start again.
fn check_member(context: &VerbContext<'_>) -> PlanResult<()> {
    let host = context.call.host;
    let member = context.call.member;
    if context.facts.etcd_processes.len() > usize::from(member.is_some()) {
        return refuse(
            format!("a reboot of `{host}` would stop an etcd whose quorum this run doesn't check"),
            "include the host in `require quorum-safe(...)`; if it has members of several clusters, stop the others first",
        );
    }
    let service = member.and_then(|member| context.facts.services.get(&member.unit));
    if service.is_some_and(|service| service.is_running() && !service.enabled) {
        return refuse(
            format!("etcd on `{host}` doesn't start at boot, so it would stay down"),
            "write `service etcd running enabled` above this line",
        );
    }
    Ok(())
}
