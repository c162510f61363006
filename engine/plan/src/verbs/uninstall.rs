//! `uninstall etcd`: removes what `deploy` has put on a host, except the data and its owner.

use runbook_model::facts::{FileKind, ProbeRequest};
use runbook_model::host::{Install, MemberSpec};

use super::member::configure::CERTIFICATES;
use super::{VerbCall, VerbContext, Work, digest_only, file, refuse};
use crate::error::PlanResult;
use crate::etcd_packages;
use crate::member;

fn own_files(spec: &MemberSpec) -> Vec<String> {
    let mut all = vec![spec.unit_file(), spec.config.clone()];
    all.extend(CERTIFICATES.map(|name| spec.pki_file(name)));
    all
}

fn programs(spec: &MemberSpec) -> Vec<String> {
    match spec.install {
        Install::Archive { .. } => ["etcd", "etcdctl", "etcdutl"]
            .map(|name| format!("{}/{name}", member::archive_bin_dir(spec)))
            .into(),
        Install::Present | Install::Package { .. } => Vec::new(),
    }
}

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let spec = call.member()?;
    let paths = own_files(spec).into_iter().chain(programs(spec));
    Ok(ProbeRequest { files: paths.map(digest_only).collect(), ..ProbeRequest::default() })
}

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    let installation = context.installation(spec);
    if installation.service().is_some_and(|service| service.is_running()) {
        return refuse(
            format!("etcd still runs on `{}`", spec.host),
            "write `service etcd stopped disabled` before this line",
        );
    }
    if !installation.settings.is_ours() {
        return Ok(Work::left_undone("another tool installed etcd, so its files stay".to_owned()));
    }
    let found =
        |path: &String| context.facts.files.get(path).filter(|file| file.kind == FileKind::File);
    let mut paths = own_files(spec);
    paths.retain(|path| found(path).is_some_and(|file| file.ours));
    let mut work = Work::default();
    if !context.facts.etcd_processes.is_empty() {
        paths.retain(|path| !path.starts_with(&spec.pki_dir));
        work.notes.push(
            "the programs and certificates stay, because another etcd on the host may use them"
                .to_owned(),
        );
    } else if matches!(spec.install, Install::Package { .. }) {
        let note = if etcd_packages::uses_rpm(context.facts) {
            "etcd's packages stay"
        } else {
            "etcd's packages stay: remove them without `--purge`, which may delete the data"
        };
        work.notes.push(note.to_owned());
    } else {
        paths.extend(programs(spec).into_iter().filter(|path| found(path).is_some()));
    }
    for path in paths {
        work.append(file::remove_file(context, &path)?);
    }
    Ok(work)
}
