//! The certificates that members have on their hosts, and whether this machine has their CA.

use runbook_model::action::CertificateNames;
use runbook_model::advice::command::CSR;
use runbook_model::facts::FileKind;
use runbook_model::guard::certificates;
use runbook_model::host::MemberSpec;
use runbook_model::installation::{Installer, SettingsOwner};
use runbook_model::view::View;
use runbook_pki::layout::Layout;
use runbook_pki::{inspect, is_issued_by};

use crate::error::{PlanErrorKind, PlanResult};
use crate::request::Files;
use crate::verbs::{VerbContext, refuse};

/// The text of `server.crt`, `peer.crt` or `ca.crt` on the member's host.
pub(super) fn installed<'a>(view: &'a View, spec: &MemberSpec, name: &str) -> Option<&'a String> {
    view.facts(&spec.host)?.certificates.get(&spec.pki_file(name))
}

/// The names in `server.crt` or `peer.crt` on the member's host, unless runbook chose them.
pub(super) fn names(view: &View, spec: &MemberSpec, name: &str) -> Option<CertificateNames> {
    let info = inspect(installed(view, spec, name)?).ok()?;
    // A leftover of another cluster says nothing about this member.
    let data = view.facts(&spec.host)?.data_dirs.get(&spec.data_dir);
    let is_member = !SettingsOwner::of(spec).is_ours() || data.is_some_and(|data| data.has_member);
    (info.has_other_names && is_member).then(|| info.names())
}

/// Whether the member's host has another tool's certificate, or one with its names.
pub(super) fn are_installed(view: &View, spec: &MemberSpec) -> bool {
    names(view, spec, "server.crt").or_else(|| names(view, spec, "peer.crt")).is_some()
}

/// The text of `ca.crt` on this machine, once the run has borrowed the CA's key, if it does.
pub(super) fn stored_ca(files: &dyn Files, spec: &MemberSpec) -> Option<String> {
    let imported = || Some(files.borrowed_ca_key()?.ca_to_import()?.to_owned());
    Layout::new(&spec.control_pki_dir).read_ca().or_else(imported)
}

/// The first of the member's certificates that no CA on this machine issued.
pub(super) fn first_of_unknown_ca(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
) -> Option<&'static str> {
    let view = context.observed;
    let ca = stored_ca(context.call.run.files, spec).unwrap_or_default();
    let is_unknown =
        |name: &&str| installed(view, spec, name).is_some_and(|pem| !is_issued_by(pem, &ca));
    ["server.crt", "peer.crt"].into_iter().find(is_unknown)
}

/// Whether the member's host trusts the CA on this machine, and has only certificates from it.
pub(super) fn have_this_ca(context: &VerbContext<'_>, spec: &MemberSpec) -> bool {
    trusts_this_ca(context, spec) && first_of_unknown_ca(context, spec).is_none()
}

/// Whether the CA file on the member's host has every CA that this machine has.
pub(super) fn trusts_this_ca(context: &VerbContext<'_>, spec: &MemberSpec) -> bool {
    let parse = |pem: &String| runbook_pki::certificates(pem).ok();
    let theirs = installed(context.observed, spec, "ca.crt").and_then(parse);
    let ours = stored_ca(context.call.run.files, spec).as_ref().and_then(parse);
    theirs.zip(ours).is_some_and(|(theirs, ours)| ours.iter().all(|ca| theirs.contains(ca)))
}

/// Refuses certificates that members wouldn't accept. `replaced` and `kept` are the members with
/// another tool's certificates.
pub(super) fn check_ca<'a>(
    context: &VerbContext<'_>,
    replaced: &[&'a MemberSpec],
    kept: &[&'a MemberSpec],
) -> PlanResult<()> {
    let is_unreadable = |spec: &&MemberSpec| {
        let path = Layout::new(&spec.control_pki_dir).ca().cert;
        stored_ca(context.call.run.files, spec).is_none()
            && context.call.run.files.exists(&path.display().to_string())
    };
    // `runbook_pki::plan` reports that error.
    if replaced.iter().chain(kept).any(is_unreadable) {
        return Ok(());
    }
    let unknown = |spec: &&'a MemberSpec| Some((*spec, first_of_unknown_ca(context, spec)?));
    let without_ca = kept.first().filter(|spec| stored_ca(context.call.run.files, spec).is_none());
    // No one can use an expired CA any more, so a new one is allowed.
    let has_valid_ca = |spec: &&&MemberSpec| {
        let mut found = certificates([&spec.host], context.observed).into_iter();
        !found.any(|c| c.kind == "CA" && c.not_after <= context.call.run.now)
    };
    let found = replaced.iter().filter(has_valid_ca).find_map(unknown);
    let Some((spec, name)) = found.or(without_ca.map(|spec| (*spec, "server.crt"))) else {
        return replaced.iter().try_for_each(|spec| check_cipher_suites(context, spec));
    };
    Err(PlanErrorKind::Pki {
        dir: spec.control_pki_dir.clone(),
        detail: format!(
            "another tool's CA signed the certificate of `{}`, {}, and it isn't here",
            spec.host,
            spec.pki_file(name)
        ),
        help: missing_ca_help(context, spec),
    }
    .into())
}

/// Where another tool may keep its CA's key on the member's host.
pub(super) fn possible_ca_key(spec: &MemberSpec) -> Option<String> {
    let is_theirs = !SettingsOwner::of(spec).is_ours() || !spec.pki_files.is_empty();
    if !is_theirs || spec.certificate_files().is_empty() {
        return None;
    }
    spec.ca_key_file()
}

/// The ways to get certificates from the CA of the tool that installed this member.
fn missing_ca_help(context: &VerbContext<'_>, spec: &MemberSpec) -> String {
    let view = context.observed;
    let tool = view.installation_on_host(&spec.host).and_then(|found| found.tool());
    let on_host = context.call.run.members.iter().find_map(|member| {
        let host = &member.host;
        let key = possible_ca_key(member)?;
        let ca = member.pki_file("ca.crt");
        let names = match ca.ends_with("/ca.crt") || ca.ends_with("/ca.pem") {
            true => "",
            false => ", as ca.crt and ca.key",
        };
        (view.facts(host)?.files.get(&key)?.kind != FileKind::Absent).then(|| {
            format!("the CA's key is on `{host}`, and `exec` borrows it if you agree or pass `--yes`; or copy {ca} and {key} from there into this directory{names}")
        })
    });
    let copy = on_host.unwrap_or_else(|| {
        match tool {
            Some(Installer::Kubeasz) => {
                "copy ca.pem and ca-key.pem from kubeasz's clusters/NAME/ssl into this directory"
            }
            _ => {
                "copy the CA's ca.crt and ca.key, or its ca.pem and ca-key.pem, into this directory"
            }
        }
        .to_owned()
    });
    let lacking = super::wanted::lacking_names(context, spec);
    let (by_tool, csr) = match context.call.seconds("renew") {
        None if !lacking.is_empty() => {
            return format!(
                "the member needs certificates for {}: let that tool issue them; or {copy}; or copy only the CA's certificate, and have the requests signed that {csr} writes",
                lacking.join(" and "),
                csr = CSR.with("--renew")
            );
        }
        Some(_) => (tool.map_or("let that tool renew it", Installer::renewal), CSR.with("--renew")),
        None => (tool.map_or("let that tool add the host", Installer::joining), CSR.to_string()),
    };
    format!(
        "{copy}; or {by_tool}; or copy only the CA's certificate, and have the requests signed that {csr} writes"
    )
}

/// runbook's keys are ECDSA keys. With TLS 1.2, a member that allows only RSA can't use them.
pub(super) fn check_cipher_suites(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<()> {
    let process = context.observed.member_process(&spec.host);
    match process.and_then(|process| process.settings.get("cipher-suites")) {
        Some(suites) if suites.contains("_RSA_") && !suites.contains("_ECDSA_") => refuse(
            format!(
                "the `cipher-suites` of `{}` allow only RSA keys, and runbook creates ECDSA keys",
                spec.host
            ),
            "add TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 to them, or put certificates with RSA keys into `pki_dir`",
        ),
        _ => Ok(()),
    }
}
