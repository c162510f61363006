//! Whether members and clients will still trust each other after a run issues certificates.

use runbook_model::guard::certificates;
use runbook_model::host::MemberSpec;
use runbook_model::view::View;
use runbook_pki::inspect_all;
use runbook_pki::layout::Layout;

use super::{is_created, on_hosts};
use crate::error::{PlanErrorKind, PlanResult};
use crate::verbs::{VerbContext, secrets};

const WHAT_BREAKS: &str = "clients that have the old CA or its certificates, such as API servers, can't connect until they get new ones";

fn fingerprints(pem: &str) -> Vec<String> {
    inspect_all(pem).into_iter().map(|ca| ca.fingerprint).collect()
}

fn are_disjoint(own: &[String], others: &[String]) -> bool {
    !own.is_empty() && own.iter().all(|ca| !others.contains(ca))
}

/// Whether a member that is set up trusts some CA, but none with these fingerprints.
pub(in crate::verbs) fn trusts_none(view: &View, spec: &MemberSpec, cas: &[String]) -> bool {
    let is_set_up = view.installation_on_host(&spec.host).is_some_and(|found| !found.is_blank());
    is_set_up
        && on_hosts::installed(view, spec, "ca.crt")
            .is_some_and(|pem| are_disjoint(&fingerprints(pem), cas))
}

/// In a restore, the members that keep their certificates have to trust the CA of the new certificates.
pub(super) fn check_others_trust_ca(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
) -> PlanResult<()> {
    let layout = Layout::new(&spec.control_pki_dir);
    if !context.call.run.checked.restores_data() || is_created(context, &layout.ca().cert) {
        return Ok(());
    }
    let cas = fingerprints(&on_hosts::stored_ca(context.call.run.files, spec).unwrap_or_default());
    let mut others =
        context.call.run.members.iter().filter(|m| !context.step_hosts.contains(&m.host));
    match others.find(|member| trusts_none(context.observed, member, &cas)) {
        Some(member) => missing_ca(
            spec,
            member,
            "set `pki_dir` to the directory with that CA's ca.crt and ca.key. If they are lost, `restore.etcdrb` with `-e replace_ca=true` gives all members new certificates",
        ),
        None => Ok(()),
    }
}

/// Members wouldn't accept certificates of a second CA, and this machine would no longer accept
/// theirs. No one can use an expired CA any more.
pub(super) fn check_no_ca_in_use(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<()> {
    let view = context.observed;
    let now = context.call.run.now;
    let trusts_one = |member: &&MemberSpec| {
        let is_member = view.cluster.status(&member.host).is_some()
            || view.data_dir(&member.host).is_some_and(|dir| dir.has_member);
        let mut found = certificates([&member.host], view).into_iter();
        is_member && found.any(|found| found.kind == "CA" && found.not_after > now)
    };
    match context.call.run.members.iter().find(trusts_one) {
        Some(member) if !context.call.is_true("anew") => missing_ca(
            spec,
            member,
            "set `pki_dir` to the directory that the cluster was deployed with, or copy its ca.crt and ca.key into this one. If they are lost, `rotate-ca.etcdrb` replaces the CA, and so does `restore.etcdrb` with `-e replace_ca=true`",
        ),
        _ => Ok(()),
    }
}

fn missing_ca(spec: &MemberSpec, member: &MemberSpec, help: &'static str) -> PlanResult<()> {
    Err(PlanErrorKind::Pki {
        dir: spec.control_pki_dir.clone(),
        detail: format!(
            "`{}` trusts the CA in its {}, which isn't here",
            member.host,
            member.pki_file("ca.crt")
        ),
        help: help.to_owned(),
    }
    .into())
}

/// For a run that creates a CA, if the cluster has existed before.
pub(super) fn new_ca_note(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<String> {
    let cas = match context.observed.snapshots.values().next() {
        Some(found) => found.source.as_ref().map(|source| source.cas.clone()).unwrap_or_default(),
        None => context.call.run.files.latest_backup().ok()??.cas,
    };
    let old = match cas.first() {
        Some(ca) => {
            format!("the backup's cluster had another one, with the SHA-256 fingerprint {ca:.16}")
        }
        None => "the backup doesn't say which one its cluster had".to_owned(),
    };
    Some(format!(
        "this run creates a new CA, and {old}: {WHAT_BREAKS}. To keep the old CA, copy its ca.crt and ca.key to {} first",
        spec.control_pki_dir
    ))
}

/// For a restore onto members whose CA isn't the backup's. `afterwards` is the state after the run.
pub(crate) fn other_ca_warning(view: &View, afterwards: &View) -> Option<String> {
    let found = view.snapshots.values().next()?;
    let cas = &found.source.as_ref()?.cas;
    let old = cas.first()?;
    let spec = view.specs.values().next()?;
    let layout = Layout::new(&spec.control_pki_dir);
    if afterwards.created_files.contains(&layout.ca().cert.display().to_string()) {
        return None;
    }
    let differs = match layout.read_ca() {
        Some(pem) => are_disjoint(&fingerprints(&pem), cas),
        None => view.specs.values().any(|member| trusts_none(view, member, cas)),
    };
    let first = match secrets::saved(found).is_some_and(|saved| saved.files.contains_key("ca.key"))
    {
        true => "",
        false => "stop the members, put only its ca.crt and ca.key into `pki_dir`, and ",
    };
    differs.then(|| format!("the backup's cluster had another CA, with the SHA-256 fingerprint {old:.16}: {WHAT_BREAKS}. To go back to that CA, {first}restore with `-e replace_ca=true`"))
}
