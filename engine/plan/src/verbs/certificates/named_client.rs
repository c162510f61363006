//! `client-certificate`: a certificate of its own for a client of the cluster.

use std::path::{Path, PathBuf};

use runbook_model::action::{CertificateNames, CertificateRequest};
use runbook_model::facts::ProbeRequest;
use runbook_pki::CertificateId;
use runbook_pki::layout::Layout;

use super::lifetime::Lifetime;
use super::{Issuance, is_created};
use crate::error::PlanResult;
use crate::verbs::file::{self, PlannedUpload, upload_file};
use crate::verbs::{VerbCall, VerbContext, Work, changes, digest_only, refuse};
use crate::{host_files, paths};

const DAY_S: u64 = 86_400;

/// The paths of the CA, the key and the certificate on the host.
fn destinations(call: &VerbCall<'_>) -> PlanResult<[String; 3]> {
    let cert = call.required_text("dest")?;
    let key = Path::new(&cert).with_extension("key").display().to_string();
    let ca = format!("{}/etcd-ca.crt", paths::parent(&cert));
    let all = [call.known_text("ca")?.unwrap_or(ca), call.known_text("key")?.unwrap_or(key), cert];
    all.iter().rev().try_for_each(|path| paths::check_absolute(path))?;
    if all[0] == all[1] || all[..2].contains(&all[2]) || Path::new(&all[2]).extension().is_none() {
        return refuse(
            "the certificate, its key and the CA need three files",
            "name the certificate's file after `to`, such as \"/etc/app/etcd.crt\"",
        );
    }
    Ok(all)
}

pub(in crate::verbs) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let all = destinations(call)?;
    Ok(ProbeRequest {
        dirs: all.iter().map(|path| paths::parent(path).to_owned()).collect(),
        files: all.map(digest_only).into(),
        ..ProbeRequest::default()
    })
}

pub(in crate::verbs) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let dir = pki_dir(context)?;
    let layout = Layout::new(&dir);
    let user = call.required_text("name")?;
    let name = format!("{user}@{}", call.host).replace('/', "_");
    let stored = layout.host_client(&name);
    let days = Lifetime::of(context)?.days;
    let issuance = Issuance {
        dir: &dir,
        members: vec![CertificateRequest {
            name: name.clone(),
            client_names: Some(CertificateNames { common_name: Some(user), sans: Vec::new() }),
            ..CertificateRequest::default()
        }],
        days,
        renew_s: call.seconds("renew").or(Some((u64::from(days) * DAY_S / 3).min(30 * DAY_S))),
    };
    let mut work = Work::from(vec![if is_created(context, &layout.ca().key) {
        let id = [CertificateId::HostClient(name)];
        issuance.action(context, changes("a certificate of the new CA"), &id, &id)
    } else {
        let planned = issuance.plan(context)?;
        issuance.into_draft(context, planned)
    }]);
    let is_new = !matches!(work.actions[0].change, runbook_model::plan::Change::None { .. });
    let sources: [(PathBuf, bool); 3] =
        [(layout.ca().cert, false), (stored.key.clone(), is_new), (stored.cert, is_new)];
    for ((path, is_new), dest) in sources.into_iter().zip(destinations(call)?) {
        let source = path.display().to_string();
        let secret = path == stored.key;
        let file = PlannedUpload {
            digest: call
                .run
                .files
                .digest(&source)
                .ok()
                .filter(|_| !is_new && !is_created(context, &path)),
            access: if secret {
                file::access(call, 0o600)?
            } else {
                host_files::root_access(0o644)
            },
            may_replace: false,
            source,
            dest,
            secret,
        };
        work.append_new(upload_file(context, file));
    }
    Ok(work)
}

/// The cluster's `pki_dir`, if it can issue certificates. The runbook doesn't have to name members.
fn pki_dir(context: &VerbContext<'_>) -> PlanResult<String> {
    let run = &context.call.run;
    let scope = &context.scope;
    let of_inventory = || {
        scope.inventory.members_of(scope.member_group, scope.connection).ok()?.into_iter().next()
    };
    let Some(member) = run.members.first().cloned().or_else(of_inventory) else {
        return refuse(
            format!(
                "the inventory has no valid group `{}`, so the cluster's CA is unknown",
                scope.member_group
            ),
            "use the cluster's inventory, and add the clients to it as another group",
        );
    };
    let ca = Layout::new(&member.control_pki_dir).ca();
    let is_missing = |path: &PathBuf| {
        !run.files.exists(&path.display().to_string()) && !is_created(context, path)
    };
    match [ca.cert, ca.key].into_iter().find(is_missing) {
        Some(path) => refuse(
            format!("a client's certificate can't be issued without {}", path.display()),
            "copy the cluster's ca.crt and ca.key there, or set `pki_dir`. If only your company can sign, `upload` its certificate instead",
        ),
        None => Ok(member.control_pki_dir),
    }
}
