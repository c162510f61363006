//! Compares the members' certificates before and after a run, for its summary.

use runbook_model::action::Action;
use runbook_model::forecast::NewCertificates;
use runbook_model::host::MemberSpec;
use runbook_model::plan::Plan;
use runbook_model::view::View;
use runbook_pki::{inspect, inspect_all, missing_names};

use super::on_hosts;
use crate::request::Request;

const DAY_S: i64 = 86_400;

struct Certificate {
    until_s: i64,
    names: Vec<String>,
}

/// None if the run installs no member's certificate, or one that can't be known yet.
pub(crate) fn new_certificates(
    plan: &Plan,
    view: &View,
    request: &Request<'_>,
) -> Option<NewCertificates> {
    let mut pairs = Vec::new();
    for work in plan.steps().flat_map(|step| &step.work) {
        let Some(spec) = plan.members.get(&work.host) else {
            continue;
        };
        for planned in work.actions.iter().filter(|planned| planned.may_change()) {
            let Action::Upload { source, dest, .. } = &planned.action else {
                continue;
            };
            let mut names = ["server.crt", "peer.crt"].into_iter();
            let Some(name) = names.find(|name| *dest == spec.pki_file(name)) else {
                continue;
            };
            let old = on_hosts::installed(view, spec, name).and_then(|pem| read(pem));
            let new = issued(plan, spec, source, request)
                .or_else(|| read(&request.files.text(source)?))?;
            pairs.push((spec, old, new));
        }
    }

    let mut compared = NewCertificates {
        until_s: pairs.iter().map(|(.., new)| new.until_s).min()?,
        ..NewCertificates::default()
    };
    for (spec, old, new) in pairs {
        let Some(old) = old else {
            // A member's own addresses go without saying.
            compared.new_names.extend(spec.cert_names.iter().cloned());
            continue;
        };
        let gained = missing_names(&old.names, &new.names);
        compared.new_names.extend(gained);
        compared.old_until_s = compared.old_until_s.into_iter().chain([old.until_s]).min();
    }
    Some(compared)
}

fn read(pem: &str) -> Option<Certificate> {
    let info = inspect(pem).ok()?;
    Some(Certificate { until_s: info.not_after, names: info.sans })
}

/// The certificate that the run itself writes to this path on the control node.
fn issued(plan: &Plan, spec: &MemberSpec, path: &str, run: &Request<'_>) -> Option<Certificate> {
    let (request, days) = plan.actions().find_map(|planned| match &planned.action {
        Action::IssueCertificates { members, days, makes, .. }
            if makes.iter().any(|made| made == path) =>
        {
            Some((members.iter().find(|one| one.name == spec.name)?, *days))
        }
        _ => None,
    })?;
    let more = if path.ends_with("/peer.crt") {
        &request.more_peer_names
    } else {
        &request.more_server_names
    };
    let names = request.dns.iter().chain(&request.ips).chain(more);

    // No certificate outlasts its CA. A new CA lasts longer than the old one.
    let mut actions = plan.actions();
    let has_new_ca = actions.any(|planned| matches!(planned.action, Action::RotateCa { .. }));
    let ca = on_hosts::stored_ca(run.files, spec);
    let ca_ends = match ca {
        Some(pem) if !has_new_ca => inspect_all(&pem).iter().map(|ca| ca.not_after).max(),
        Some(_) | None => None,
    };
    Some(Certificate {
        until_s: (run.now + i64::from(days) * DAY_S).min(ca_ends.unwrap_or(i64::MAX)),
        names: names.cloned().collect(),
    })
}
