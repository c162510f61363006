//! `issue-certificates` and `install-certificates`.

pub(super) mod client;
mod comparison;
pub(super) mod continuity;
mod lifetime;
pub(super) mod named_client;
mod on_hosts;
pub(super) mod rotation;
mod wanted;

use std::path::{Path, PathBuf};

use runbook_model::action::{Action, CertificateRequest};
use runbook_model::facts::{FileKind, ProbeRequest};
use runbook_model::host::{MemberSpec, Scheme, peers_over_tls};
use runbook_model::plan::Change;
use runbook_model::units;
use runbook_pki::layout::Layout;
use runbook_pki::{CertificateAction, CertificateId, PkiError, PkiSpec};

use super::refuse;
use crate::error::{PlanErrorKind, PlanResult};
use crate::verbs::file::{PlannedUpload, upload_file};
use crate::verbs::member::constraints;
use crate::verbs::{ActionDraft, VerbCall, VerbContext, Work, changes, digest_only, unchanged};
use crate::{host_files, member};

pub(crate) use comparison::new_certificates;
pub(crate) use wanted::source_needs;
pub use wanted::{certificate_requests, has_other_certificates};

const CLIENTS_NOTE: &str = "other clients, such as API servers, keep their certificates: renew those with the tool that issued them";

/// Default validity of certificates, in days.
pub(super) const DEFAULT_DAYS: u32 = 365;

/// Which certificates a member needs.
#[derive(Clone, Copy)]
struct CertificateUses {
    server: bool,
    peer: bool,
}

impl CertificateUses {
    fn of(spec: &MemberSpec, members: &[MemberSpec]) -> Self {
        let server = spec.scheme == Scheme::Https && spec.self_signed("server.crt").is_none();
        // kubespray and kubeasz use the server's certificate for peers, too.
        let is_shared = server && spec.pki_file("peer.crt") == spec.pki_file("server.crt");
        Self {
            server,
            // Even a member that is reached over http needs a certificate to reach others.
            peer: peers_over_tls(members) && !is_shared && spec.self_signed("peer.crt").is_none(),
        }
    }

    fn any(self) -> bool {
        self.server || self.peer
    }
}

/// How to renew the certificates that etcd has made for itself. None if the member has none.
pub(crate) fn self_signed_renewal(spec: &MemberSpec) -> Option<String> {
    spec.self_signed("server.crt").or(spec.self_signed("peer.crt"))?;
    Some(format!(
        "to renew them, delete {}/fixtures on one member at a time, and restart that member at once",
        spec.data_dir
    ))
}

fn keeps_certificates() -> Work {
    Work::skipped("the members keep their certificates, which another tool issued".to_owned())
}

/// Where a run keeps the files on this machine that it replaces.
pub(super) fn backup_dir(dir: &str, run: &str) -> String {
    format!("{}.{run}", dir.trim_end_matches('/'))
}

pub(super) fn issue_needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let spec = call.member()?;
    let files = spec.certificate_files().into_iter();
    Ok(ProbeRequest {
        files: Vec::from_iter(on_hosts::possible_ca_key(spec).map(digest_only)),
        certificates: files.map(|(_, path)| path).collect(),
        ..ProbeRequest::default()
    })
}

/// `issue-certificates`: done once, on the control host. The plan lists it under the step's first
/// host.
pub(super) fn issue(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let spec = call.member()?;
    check_newcomers(context)?;
    let mut members = certificate_requests(call.run.members, context.view);
    if members.is_empty()
        && let Some(advice) = self_signed_renewal(spec)
    {
        let why = "with `auto-tls`, etcd makes its own certificates";
        return match call.seconds("renew") {
            Some(_) => refuse(format!("nothing can be renewed: {why}"), advice),
            None => Ok(Work::skipped(why.to_owned())),
        };
    }
    if members.is_empty() {
        return Ok(Work::skipped(
            "no certificates are issued: the members use plain HTTP".to_owned(),
        ));
    }
    let renew_s = call.seconds("renew");
    let layout = Layout::new(&spec.control_pki_dir);
    // If an earlier step replaces the CA, everything is reissued.
    let has_new_ca =
        is_created(context, &layout.ca().key) && !context.view.has_restored_certificates;
    let others = call.run.members.iter();
    let others = others.filter(|member| !has_new_ca && wanted::are_only_on_host(context, member));
    let (replaced_on, kept_on): (Vec<_>, Vec<_>) =
        others.partition(|member| wanted::fall_short(context, member, renew_s));
    members.retain(|request| kept_on.iter().all(|member| member.name != request.name));
    // A renewal is also for this machine's client certificate.
    if members.is_empty() && renew_s.is_none() {
        return Ok(keeps_certificates());
    }
    if context.step_hosts.first() != Some(call.host)
        || has_new_ca && rotation::signed_elsewhere(context).is_some()
    {
        return Ok(Work::default());
    }
    let lifetime = lifetime::Lifetime::of(context)?;
    let mut notes = Vec::from_iter(lifetime.note(context, spec, has_new_ca));
    let issuance = Issuance { dir: &spec.control_pki_dir, members, days: lifetime.days, renew_s };
    if has_new_ca {
        let action = issuance.with_new_ca(context, "reissue every certificate with the new CA")?;
        return Ok(Work { notes, ..vec![action].into() });
    }
    if context.view.has_restored_certificates {
        return Ok(vec![issuance.after_restored_secrets(context)?].into());
    }
    on_hosts::check_ca(context, &replaced_on, &kept_on)?;
    continuity::check_others_trust_ca(context, spec)?;
    let planned = issuance.plan(context)?;
    let creates_ca = |change: &runbook_pki::CertificateChange| {
        change.certificate == CertificateId::Ca && change.action == CertificateAction::Create
    };
    if planned.iter().all(|change| matches!(change.action, CertificateAction::Keep { .. })) {
        notes.clear();
    } else {
        notes.extend(clock_notes(context));
    }
    if planned.iter().any(creates_ca) {
        continuity::check_no_ca_in_use(context, spec)?;
        notes.extend(continuity::new_ca_note(context, spec));
    }
    if !replaced_on.is_empty() && renew_s.is_some() {
        notes.push(CLIENTS_NOTE.to_owned());
    }
    notes.extend(own_client_note(&planned).filter(|_| renew_s.is_some()));
    Ok(Work { notes, ..vec![issuance.into_draft(context, planned)].into() })
}

/// A member refuses a certificate that isn't valid yet by its own clock.
fn clock_notes(context: &VerbContext<'_>) -> Vec<String> {
    let note = |spec: &MemberSpec| {
        let offset_ms = context.observed.facts(&spec.host)?.clock_offset_ms;
        let behind = units::duration(offset_ms.unsigned_abs() / 1000 * 1000);
        (offset_ms < -runbook_pki::BACKDATE_S * 1000).then(|| {
            format!(
                "the clock of `{}` is {behind} behind the control node's, so its member will refuse \
                 new certificates until then: set the clock that is wrong first",
                spec.host
            )
        })
    };
    context.call.run.members.iter().filter_map(note).collect()
}

/// The step's first host issues the certificates of all its hosts.
fn check_newcomers(context: &VerbContext<'_>) -> PlanResult<()> {
    let members = context.call.run.members.iter();
    members
        .filter(|member| context.step_hosts.contains(&member.host))
        .try_for_each(|member| constraints::check_newcomer(context, member))
}

/// A renewal leaves the operator's own client certificate alone.
fn own_client_note(planned: &[runbook_pki::CertificateChange]) -> Option<String> {
    let client = planned.iter().find(|change| {
        change.certificate == CertificateId::Client
            && matches!(change.action, CertificateAction::Keep { own: true, .. })
    });
    client.map(ToString::to_string)
}

/// Certificates to issue on this machine. The fields are those of [`Action::IssueCertificates`].
pub(super) struct Issuance<'a> {
    pub(super) dir: &'a str,
    pub(super) members: Vec<CertificateRequest>,
    pub(super) days: u32,
    pub(super) renew_s: Option<u64>,
}

impl Issuance<'_> {
    /// Calls a function that reads the directory, and turns its error into a plan error.
    fn read<T>(
        &self,
        context: &VerbContext<'_>,
        ask: impl FnOnce(&PkiSpec<'_>) -> Result<T, PkiError>,
    ) -> PlanResult<T> {
        let run = &context.call.run;
        let answer = ask(&PkiSpec {
            dir: Path::new(self.dir),
            cluster: run.cluster,
            members: &self.members,
            days: self.days,
            renew_s: self.renew_s,
            backup_dir: Some(Path::new(&backup_dir(self.dir, run.id))),
            borrowed_key: run.files.borrowed_ca_key(),
        });
        Ok(answer.map_err(|error| PlanErrorKind::Pki {
            dir: self.dir.to_owned(),
            detail: error.to_string(),
            help: error.help().to_owned(),
        })?)
    }

    /// What happens to each certificate.
    fn plan(&self, context: &VerbContext<'_>) -> PlanResult<Vec<runbook_pki::CertificateChange>> {
        let run = &context.call.run;
        if !run.files.assumes_certificates() {
            return self.read(context, |pki| runbook_pki::plan(pki, run.now));
        }
        let leaves = self.read(context, runbook_pki::certificate_ids)?;
        let change = |certificate: CertificateId| {
            let path = certificate.pair(&Layout::new(self.dir)).cert;
            let is_renewed = self.renew_s.is_some() && certificate != CertificateId::Ca;
            let action = if run.files.exists(&path.display().to_string()) && !is_renewed {
                CertificateAction::Keep { own: false, not_after: run.now }
            } else {
                CertificateAction::Create
            };
            runbook_pki::CertificateChange { certificate, action }
        };
        let all = [CertificateId::Ca].into_iter().chain(leaves);
        Ok(all.map(change).collect())
    }

    fn into_draft(
        self,
        context: &VerbContext<'_>,
        mut issued: Vec<runbook_pki::CertificateChange>,
    ) -> ActionDraft {
        issued.retain(|change| !matches!(change.action, CertificateAction::Keep { .. }));
        let change = match issued.iter().map(ToString::to_string).collect::<Vec<_>>() {
            all if all.is_empty() => unchanged("all certificates exist"),
            all => changes(all.join(", ")),
        };
        let replaced = issued.iter().filter(|c| c.action != CertificateAction::Create);
        let replaced: Vec<_> = replaced.map(|c| c.certificate.clone()).collect();
        let issued: Vec<_> = issued.into_iter().map(|c| c.certificate).collect();
        self.action(context, change, &issued, &replaced)
    }

    /// After `rotate-ca switch`. An undo leaves no certificate of the new CA.
    pub(super) fn with_new_ca(
        self,
        context: &VerbContext<'_>,
        summary: &str,
    ) -> PlanResult<ActionDraft> {
        let all = self.read(context, runbook_pki::certificate_ids)?;
        Ok(self.action(context, changes(summary), &all, &all))
    }

    /// After `restore-secrets`. Which of the backup's certificates still fit shows only then.
    fn after_restored_secrets(self, context: &VerbContext<'_>) -> PlanResult<ActionDraft> {
        let all = self.read(context, runbook_pki::certificate_ids)?;
        let layout = Layout::new(self.dir);
        let exists = |path: &Path| context.call.run.files.exists(&path.display().to_string());
        let is_there = |path: &Path| exists(path) || is_created(context, path);
        let mut paths = all.iter().map(|id| id.pair(&layout).cert);
        let can_sign =
            is_there(&layout.ca().key) || context.call.run.files.borrowed_ca_key().is_some();
        if let Some(path) = paths.find(|path| !is_there(path) && !can_sign) {
            return self.read(context, |_| Err(PkiError::NoCaKey { path }));
        }
        let undone =
            Vec::from_iter(all.iter().filter(|id| exists(&id.pair(&layout).cert)).cloned());
        let change = changes("certificates that the backup lacks, or has for other addresses");
        Ok(self.action(context, change, &all, &undone))
    }

    fn action(
        self,
        context: &VerbContext<'_>,
        change: Change,
        issued: &[CertificateId],
        undone: &[CertificateId],
    ) -> ActionDraft {
        let dir = self.dir;
        let run = &context.call.run;
        let files = |ids: &[CertificateId]| -> Vec<PathBuf> {
            let pairs = ids.iter().map(|id| id.pair(&Layout::new(dir)));
            pairs.flat_map(|pair| [pair.key, pair.cert]).collect()
        };
        ActionDraft {
            summary: format!("issue certificates in {dir} on the control node"),
            change,
            undo: reinstate(context, dir, &files(undone)),
            action: Action::IssueCertificates {
                cluster: run.cluster.to_owned(),
                days: self.days,
                renew_s: self.renew_s,
                makes: files(issued).iter().map(|p| p.display().to_string()).collect(),
                dir: dir.to_owned(),
                aside: backup_dir(dir, run.id),
                members: self.members,
            },
        }
    }
}

/// Whether an earlier step creates a file on this machine.
pub(super) fn is_created(context: &VerbContext<'_>, path: &Path) -> bool {
    context.view.created_files.contains(&path.display().to_string())
}

/// Puts back the files that the run replaced.
pub(super) fn reinstate(context: &VerbContext<'_>, dir: &str, files: &[PathBuf]) -> Vec<Action> {
    if files.is_empty() {
        return Vec::new();
    }
    let run = &context.call.run;
    let name = |path: &PathBuf| Some(path.strip_prefix(dir).ok()?.display().to_string());
    let existed = files.iter().filter(|path| run.files.exists(&path.display().to_string()));
    vec![Action::ReinstateCertificates {
        dir: dir.to_owned(),
        aside: backup_dir(dir, run.id),
        files: files.iter().filter_map(name).collect(),
        existed: existed.filter_map(name).collect(),
    }]
}

/// The files that a member needs, without their digests. The CA file is first.
fn certificate_files(spec: &MemberSpec, uses: CertificateUses, owner: &str) -> Vec<PlannedUpload> {
    let layout = Layout::new(&spec.control_pki_dir);
    let server = layout.server(&spec.name);
    let peer = layout.peer(&spec.name);
    let file = |source: PathBuf, name: &str| {
        let secret = name.ends_with(".key");
        PlannedUpload {
            source: source.display().to_string(),
            dest: spec.pki_file(name),
            digest: None,
            access: if secret {
                host_files::user_access(0o600, owner)
            } else {
                host_files::root_access(0o644)
            },
            secret,
            may_replace: false,
        }
    };
    let mut files = vec![file(layout.ca().cert, "ca.crt")];
    if uses.server {
        files.push(file(server.cert, "server.crt"));
        files.push(file(server.key, "server.key"));
    }
    if uses.peer {
        files.push(file(peer.cert, "peer.crt"));
        files.push(file(peer.key, "peer.key"));
    }
    files
}

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let spec = call.member()?;
    let uses = CertificateUses::of(spec, call.run.members);
    if !uses.any() {
        return Ok(ProbeRequest::default());
    }
    Ok(ProbeRequest {
        dirs: vec![spec.pki_dir.clone()],
        files: certificate_files(spec, uses, &spec.user)
            .into_iter()
            .map(|file| digest_only(file.dest))
            .collect(),
        ..issue_needs(call)?
    })
}

/// A certificate that is already on this machine may have other names than the members allow.
fn check_stored_peer_certificate(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    files: &[PlannedUpload],
) -> PlanResult<()> {
    let peer = files.iter().find(|file| file.dest == spec.pki_file("peer.crt"));
    let Some(peer) = peer.filter(|file| !is_created(context, Path::new(&file.source))) else {
        return Ok(());
    };
    let pem = context.call.run.files.text(&peer.source);
    match pem.and_then(|pem| runbook_pki::inspect(&pem).ok()) {
        Some(info) => constraints::check_peer_names(context, &peer.source, &info.names()),
        None => Ok(()),
    }
}

pub(super) fn install(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let spec = call.member()?;
    let uses = CertificateUses::of(spec, call.run.members);
    if !uses.any() {
        return Ok(Work::skipped(
            "no certificates are needed: the members use plain HTTP".to_owned(),
        ));
    }
    let mut files = certificate_files(spec, uses, member::owner(spec, Some(context.facts)));
    if wanted::are_only_on_host(context, spec) {
        if !is_created(context, &Layout::new(&spec.control_pki_dir).next_key()) {
            return Ok(keeps_certificates());
        }
        // After `rotate-ca add`, only the CA file is new.
        files.truncate(1);
    }
    check_stored_peer_certificate(context, spec, &files)?;
    let mut work = Work::default();
    // Certificates issued by this CA belong to this cluster, whoever installed them.
    let is_same_ca = on_hosts::have_this_ca(context, spec);
    let has_other_ca = on_hosts::are_installed(context.observed, spec);
    for mut file in files {
        let found = context.facts.files.get(&file.dest);
        let found = found.filter(|found| found.kind == FileKind::File);
        let is_ca = file.dest == spec.pki_file("ca.crt");
        // A file that the run hasn't issued yet is compared when it is uploaded.
        let is_known = !is_created(context, Path::new(&file.source));
        if let Some(found) = found.filter(|found| !found.ours || has_other_ca) {
            if is_ca && is_known && !found.ours && on_hosts::trusts_this_ca(context, spec) {
                continue;
            }
            // Other programs may read these files, too.
            file.access = found.access();
        }
        let stored = call.run.files.digest(&file.source).ok();
        file.may_replace = found.is_some_and(|found| match &stored {
            // It may have more CAs than this machine knows.
            Some(stored) if is_ca => found.sha256.as_ref() == Some(&stored.sha256),
            _ => is_same_ca,
        });
        file.digest = stored.filter(|_| is_known);
        work.append_new(upload_file(context, file));
    }
    Ok(work)
}
