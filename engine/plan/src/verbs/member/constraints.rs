//! Settings that limit which members a run may create.

use runbook_etcd::{BOOTSTRAP_FLAGS, Settings, variable_of};
use runbook_model::action::CertificateNames;
use runbook_model::guard::listed_member;
use runbook_model::host::MemberSpec;
use runbook_model::view::View;

use crate::error::PlanResult;
use crate::verbs::{VerbContext, refuse};

const ALLOWED_NAME: &str = "peer-cert-allowed-cn";
const ALLOWED_HOSTNAME: &str = "peer-cert-allowed-hostname";

/// runbook's own files can't do what these settings do: they need a file that runbook doesn't have, or
/// no certificates at all.
const NOT_COPIED: [&str; 4] = ["auto-tls", "peer-auto-tls", "client-crl-file", "peer-crl-file"];

/// The first member that has a setting turned on, with its settings.
fn first_with<'a>(
    view: &'a View,
    members: &'a [MemberSpec],
    flag: &str,
) -> Option<(&'a MemberSpec, &'a Settings)> {
    members.iter().find_map(|member| {
        let settings = view.installation_on_host(&member.host)?.current_settings()?;
        settings.is_on(flag).then_some((member, settings))
    })
}

/// Where a member has a setting: in a file if that is known, or else in its process.
fn place(view: &View, member: &MemberSpec, flag: &str) -> String {
    let installation = view.installation_on_host(&member.host);
    let settings = installation.map(|found| found.start_settings());
    let source = settings.as_ref().and_then(|settings| settings.source(flag));
    let source = source.map(|source| format!(" ({source})")).unwrap_or_default();
    format!("`{}` has `{flag}`{source}", member.host)
}

/// Refuses a member without data whose settings wouldn't let it join.
pub(super) fn check_first_start(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<()> {
    if context.view.cluster.membership().is_none() {
        return Ok(());
    }
    if context.writes_own_files(spec) {
        return check_like_others(context, spec);
    }
    let settings = context.installation(spec).start_settings();
    let discovery = BOOTSTRAP_FLAGS.iter().filter(|flag| flag.starts_with("discovery"));
    match discovery.chain(&["proxy"]).find(|flag| settings.is_on(flag)) {
        Some(flag) => refuse(
            format!(
                "{}, but a member without data can only join with the current member list",
                place(context.view, spec, flag)
            ),
            format!(
                "remove `{flag}` from that file: a member that has data doesn't use it, and the run sets `initial-cluster`"
            ),
        ),
        None => Ok(()),
    }
}

/// Refuses to prepare a new host for runbook's own files, if the cluster needs other ones.
pub(in crate::verbs) fn check_newcomer(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
) -> PlanResult<()> {
    let is_new = context.view.cluster.membership().is_some()
        && listed_member(&spec.host, context.view).is_none();
    match is_new && context.writes_own_files(spec) {
        true => check_like_others(context, spec),
        false => Ok(()),
    }
}

fn check_like_others(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<()> {
    for flag in NOT_COPIED {
        let variable = variable_of(flag);
        let Some((other, settings)) = first_with(context.at_start, context.call.run.members, flag)
        else {
            continue;
        };
        // etcd ignores `auto-tls` if it has a certificate.
        let certificate = flag.strip_suffix("auto-tls").map(|end| format!("{end}cert-file"));
        let help = match certificate {
            Some(certificate) if settings.is_on(&certificate) => continue,
            Some(_)
                if spec
                    .self_signed(if flag == "auto-tls" { "server.crt" } else { "peer.crt" })
                    .is_some() =>
            {
                continue;
            }
            Some(_) => format!(
                "set up etcd on `{}` with the same unit and files as on `{}`, without starting it: the run keeps them",
                spec.host, other.host
            ),
            None if spec.extra.iter().any(|(name, _)| *name == variable) => continue,
            None => {
                format!("copy that list to `{}`, and set {variable} in its `etcd_extra`", spec.host)
            }
        };
        let place = place(context.at_start, other, flag);
        return refuse(
            format!("{place}, which the new member on `{}` wouldn't get", spec.host),
            help,
        );
    }
    Ok(())
}

/// The values that members allow for a flag. Empty if they allow any.
fn allowed(view: &View, members: &[MemberSpec], flag: &str) -> Vec<String> {
    let variable = variable_of(flag);
    let mut extra = members.iter().flat_map(|member| &member.extra);
    let declared = extra.find(|(name, _)| *name == variable).map(|(_, value)| value.as_str());
    let found = || first_with(view, members, flag)?.1.get(flag);
    let values = declared.or_else(found).unwrap_or_default().split(',');
    values.filter(|value| !value.is_empty()).map(str::to_owned).collect()
}

/// The names that a new peer certificate needs besides the usual ones, so that members accept it.
pub(in crate::verbs) fn required_peer_names(
    view: &View,
    members: &[MemberSpec],
    spec: &MemberSpec,
) -> Option<CertificateNames> {
    let missing = |flag, usual: &[&str]| {
        let allowed = allowed(view, members, flag);
        let is_allowed = allowed.iter().any(|name| usual.contains(&name.as_str()));
        allowed.into_iter().next().filter(|_| !is_allowed)
    };
    let names = CertificateNames {
        common_name: missing(ALLOWED_NAME, &[&spec.name]),
        sans: missing(ALLOWED_HOSTNAME, &[&spec.address]).into_iter().collect(),
    };
    (names != CertificateNames::default()).then_some(names)
}

/// Refuses to install the peer certificate at `path`, if members don't allow its names.
pub(in crate::verbs) fn check_peer_names(
    context: &VerbContext<'_>,
    path: &str,
    names: &CertificateNames,
) -> PlanResult<()> {
    let members = context.call.run.members;
    let common_name: Vec<_> = names.common_name.iter().cloned().collect();
    for (flag, found) in [(ALLOWED_NAME, &common_name), (ALLOWED_HOSTNAME, &names.sans)] {
        let allowed = allowed(context.at_start, members, flag);
        let matches = |name: &String| match name.strip_prefix("*.") {
            Some(domain) => {
                allowed.iter().any(|a| a.split_once('.').is_some_and(|(_, rest)| rest == domain))
            }
            None => allowed.contains(name),
        };
        if !allowed.is_empty() && !found.iter().any(matches) {
            return refuse(
                format!("{path} isn't for {}, which `{flag}` demands", allowed.join(" or ")),
                "replace that certificate, or remove it and its key so that runbook issues one with an allowed name",
            );
        }
    }
    Ok(())
}
