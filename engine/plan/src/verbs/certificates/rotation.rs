//! `rotate-ca`: done once, on the control host.

use std::path::{Path, PathBuf};

use runbook_model::action::{Action, Rotation};
use runbook_model::advice::{Job, Offer};
use runbook_model::facts::ProbeRequest;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::Installer;
use runbook_model::plan::Change;
use runbook_pki::layout::Layout;
use runbook_pki::{CertificateInfo, GivenCa, inspect_all, plan_rotation};

use super::on_hosts::{check_cipher_suites, first_of_unknown_ca, installed, stored_ca};
use super::{
    DEFAULT_DAYS, Issuance, backup_dir, certificate_requests, is_created, issue_needs, reinstate,
};
use crate::error::PlanResult;
use crate::error::{refuse_with_offer, replace_files};
use crate::verbs::member::configure::CERTIFICATES;
use crate::verbs::{
    ActionDraft, VerbCall, VerbContext, Work, changes, refuse, unchanged, with_content,
};

const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";

pub(in crate::verbs) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    Ok(ProbeRequest { files: vec![with_content(KUBELET_CONFIG.to_owned())], ..issue_needs(call)? })
}

pub(in crate::verbs) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let spec = call.member()?;
    let members = certificate_requests(call.run.members, context.view);
    if members.is_empty() {
        return Ok(Work::skipped("there is no CA: the members use plain HTTP".to_owned()));
    }
    if context.step_hosts.first() != Some(call.host) {
        return Ok(Work::default());
    }
    let to = match call.required_text("to")?.as_str() {
        "add" => Rotation::Add,
        "switch" => Rotation::Switch,
        _ => Rotation::Drop,
    };

    let dir = &spec.control_pki_dir;
    let layout = Layout::new(dir);
    let mut notes = Vec::new();
    let mut installed = None;
    if to == Rotation::Add {
        notes = check_rotation(context, spec)?;
        installed = ca_to_import(context, spec);
    }
    let (what, mut replaced) = match to {
        Rotation::Add => {
            ("add a CA", vec![layout.ca().cert, layout.next_key(), layout.former_ca()])
        }
        Rotation::Switch => ("switch to the new CA", vec![layout.ca().key]),
        Rotation::Drop => ("drop the old CA", Vec::new()),
    };
    let issuance = Issuance { dir, members, days: DEFAULT_DAYS, renew_s: None };
    let named = call.known_text("from")?.and_then(|dir| std::path::absolute(dir).ok());
    let from = named
        .map(|dir| dir.display().to_string())
        .or_else(|| context.view.given_ca.clone().filter(|_| to != Rotation::Add));
    let change = match &from {
        Some(from) => given_change(context, &issuance, from, to, &mut replaced)?,
        None if installed.is_some() => {
            changes(format!("a new CA next to the one that `{}` trusts", spec.host))
        }
        None => own_change(context, &issuance, to)?,
    };
    let undo = match change {
        Change::None { .. } => Vec::new(),
        _ => reinstate(context, dir, &replaced),
    };
    let actions = vec![ActionDraft {
        summary: format!("{what} in {dir} on the control node"),
        change,
        undo,
        action: Action::RotateCa {
            dir: dir.clone(),
            cluster: call.run.cluster.to_owned(),
            members: issuance.members,
            to,
            from,
            installed: installed.cloned(),
            aside: backup_dir(dir, call.run.id),
        },
    }];
    Ok(Work { notes, ..actions.into() })
}

/// For a CA that the run creates.
fn own_change(
    context: &VerbContext<'_>,
    issuance: &Issuance<'_>,
    to: Rotation,
) -> PlanResult<Change> {
    let ca = Layout::new(issuance.dir).ca();
    Ok(match to {
        Rotation::Switch if is_created(context, &ca.cert) => {
            changes("the new CA issues certificates from now on")
        }
        Rotation::Drop if is_created(context, &ca.key) => changes("only the new CA is trusted"),
        Rotation::Add if context.call.run.files.assumes_certificates() => {
            changes("a new CA next to the current one")
        }
        Rotation::Add | Rotation::Switch | Rotation::Drop => {
            let planned =
                issuance.read(context, |pki| plan_rotation(pki, to, context.call.run.now))?;
            planned.map_or_else(|| unchanged("already the case"), changes)
        }
    })
}

/// For the CA in the directory `from`. Its switch may replace more files.
fn given_change(
    context: &VerbContext<'_>,
    issuance: &Issuance<'_>,
    from: &str,
    to: Rotation,
    replaced: &mut Vec<PathBuf>,
) -> PlanResult<Change> {
    let (pem, files) = issuance.read(context, |pki| {
        let given = GivenCa::read(Path::new(from), pki, context.call.run.now)?;
        Ok((given.pem(), given.replaced_files(pki)?))
    })?;
    let cas = inspect_all(&pem);
    let names: Vec<_> =
        cas.iter().map(|ca| format!("`{}` (SHA-256 {:.16})", ca.subject, ca.fingerprint)).collect();
    let names = names.join(" and ");
    let has_only_these = |spec| {
        installed(context.observed, spec, "ca.crt").is_some_and(|pem| inspect_all(pem) == cas)
    };
    Ok(changes(match to {
        Rotation::Add if context.call.run.members.iter().all(has_only_these) => {
            return refuse_with_offer(
                format!("the members already have the CA in {from}"),
                "name another CA, or only renew the members' certificates",
                Offer::Job(Job::RotateAllCerts),
            );
        }
        Rotation::Add => format!("{names} is trusted, too"),
        Rotation::Switch => {
            *replaced = files.into_iter().map(|(file, _)| file).collect();
            let copied =
                if replaced.len() == 1 { "its key is" } else { "the signed certificates are" };
            format!("{copied} copied from {from}")
        }
        Rotation::Drop => "the old CA is no longer trusted".to_owned(),
    }))
}

/// The directory with the certificates of the new CA, if the run can't issue them.
pub(super) fn signed_elsewhere(context: &VerbContext<'_>) -> Option<Layout> {
    let layout = Layout::new(context.view.given_ca.as_ref()?);
    (!context.call.run.files.exists(&layout.ca().key.display().to_string())).then_some(layout)
}

/// Whether there are CAs, and runbook created none of them.
fn are_foreign(cas: &[CertificateInfo]) -> bool {
    !cas.is_empty() && cas.iter().all(|ca| ca.has_other_ca)
}

/// The CA file on the member's host, if this machine has none.
fn ca_to_import<'a>(context: &VerbContext<'a>, spec: &MemberSpec) -> Option<&'a String> {
    installed(context.observed, spec, "ca.crt").filter(|pem| {
        stored_ca(context.call.run.files, spec).is_none() && !inspect_all(pem).is_empty()
    })
}

/// Refuses to replace a CA that runbook didn't create, unless the members would keep working and the
/// operator allows it. Returns notes for the reviewer.
fn check_rotation(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<Vec<String>> {
    let ca =
        stored_ca(context.call.run.files, spec).or_else(|| ca_to_import(context, spec).cloned());
    let cas = inspect_all(&ca.unwrap_or_default());
    let key = Layout::new(&spec.control_pki_dir).ca().key.display().to_string();
    let is_key_lost = !cas.is_empty() && !context.call.run.files.exists(&key);
    if !are_foreign(&cas) && is_key_lost {
        for member in context.call.run.members {
            check_ca_file(context, member, &cas)?;
        }
        return Ok(vec![format!(
            "there is no {key}, so the CA is replaced without its key: certificates on other machines stop working when it is dropped"
        )]);
    }
    if !are_foreign(&cas) {
        // The CA on this machine may belong to another cluster.
        let mut members = context.call.run.members.iter();
        return match members.find(|member| first_of_unknown_ca(context, member).is_some()) {
            Some(member) if !cas.is_empty() => refuse(
                format!(
                    "no CA in {}/ca.crt issued the certificates of `{}`",
                    spec.control_pki_dir, member.host
                ),
                "set `pki_dir` to this cluster's directory, or to a new one",
            ),
            _ => Ok(Vec::new()),
        };
    }
    for member in context.call.run.members {
        check_ca_file(context, member, &cas)?;
        check_cipher_suites(context, member)?;
    }
    let names: Vec<_> = cas.iter().map(|ca| format!("`{}`", ca.subject)).collect();
    let names = names.join(" and ");
    if !context.call.run.replaces_files {
        return refuse_with_offer(
            format!("runbook didn't create the CA {names}, and would replace it"),
            "`rotate-certs.etcdrb` renews the members' certificates and keeps the CA",
            replace_files(),
        );
    }
    let installation = context.observed.installation_on_host(&spec.host);
    let installer = installation.and_then(|installation| installation.tool());
    let advice = installer.and_then(Installer::ca_advice).map(str::to_owned);
    let note = format!(
        "a CA on the control node replaces {names}: you have to update any clients that aren't in this plan"
    );
    Ok([note].into_iter().chain(advice).collect())
}

/// Checks that the member trusts only these CAs, in one file that the kubelet doesn't use.
fn check_ca_file(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    cas: &[CertificateInfo],
) -> PlanResult<()> {
    let host = &spec.host;
    let path = spec.pki_file("ca.crt");
    let trusted = installed(context.observed, spec, "ca.crt").map(|pem| inspect_all(pem));
    if let Some(other) = trusted.iter().flatten().find(|ca| !cas.contains(ca)) {
        return refuse(
            format!("`{host}` trusts `{}`, which isn't on the control node", other.subject),
            format!("copy its {path} to {}/ca.crt", spec.control_pki_dir),
        );
    }
    let replaced = CERTIFICATES.map(|name| spec.pki_file(name));
    let settings = context.observed.member_process(host).map(|process| &process.settings);
    for (flag, setting) in settings.into_iter().flat_map(|settings| settings.iter()) {
        let is_tls_file = flag.ends_with("ca-file") || flag.ends_with("cert-file");
        let is_left =
            is_tls_file && !setting.value.is_empty() && !replaced.contains(&setting.value);
        if is_left || flag.ends_with("auto-tls") && setting.value == "true" {
            return refuse(
                format!(
                    "`{host}` has `{flag}={}`, which `rotate-ca` doesn't support",
                    setting.value
                ),
                "it replaces only one CA file, one server certificate and one peer certificate per member: replace this CA by hand",
            );
        }
    }
    let kubelet = context.observed.facts(host).and_then(|facts| facts.files.get(KUBELET_CONFIG));
    match kubelet.and_then(|file| file.content.as_ref()) {
        Some(config) if config.contains(&path) => refuse_shared(host, &path, "the kubelet"),
        _ => Ok(()),
    }
}

/// Refuses to replace a file that `user` needs for something other than etcd.
pub(super) fn refuse_shared<T>(host: &HostName, path: &str, user: &str) -> PlanResult<T> {
    refuse(
        format!("{path} on `{host}` isn't only for etcd: {user} uses it, too"),
        "replace Kubernetes' CA with the tool that created it, such as with kubeasz's `ezctl kca-renew`; or give etcd its own files first",
    )
}
