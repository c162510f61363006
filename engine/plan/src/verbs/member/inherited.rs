//! The settings that a member with runbook's own file gets from the other members.

use std::collections::BTreeSet;

use runbook_etcd::redaction::is_public_variable;
use runbook_etcd::{FlagClass, environment_file, spelling, variable_of};
use runbook_model::host::MemberSpec;
use runbook_model::installation::{SettingsOwner, next_settings};

use super::configure::{QUOTA, has_no_data};
use crate::template;
use crate::verbs::VerbContext;

/// As variables. If members differ, the first one that has a setting counts.
///
/// Members with runbook's own files count only for a new member, if `from_own` allows it and the
/// inventory doesn't have their settings.
pub(super) fn settings(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    from_own: bool,
) -> Vec<(String, String)> {
    let mut all = shared(context, spec, from_own);
    all.retain(|(name, value)| is_public_variable(name, value));
    all
}

/// Names the variables that a new member's file, `text`, lacks because they may be secrets.
pub(super) fn note(context: &VerbContext<'_>, spec: &MemberSpec, text: &str) -> Option<String> {
    let all = shared(context, spec, true).into_iter();
    let names = not_copied(all, text).filter(|_| has_no_data(context, spec))?;
    Some(format!(
        "a new member doesn't get {names} from the others, because an unknown variable may hold a secret: \
         set what it needs in `etcd_extra`"
    ))
}

/// The names of the variables that aren't public and that `text` lacks, if there are any.
pub(super) fn not_copied(
    variables: impl Iterator<Item = (String, String)>,
    text: &str,
) -> Option<String> {
    let names: BTreeSet<_> = variables
        .filter(|(name, value)| !is_public_variable(name, value))
        .filter(|(name, _)| environment_file::variables(text).all(|set| set.name != name))
        .map(|(name, _)| name)
        .collect();
    names.into_iter().reduce(|all, name| format!("{all}, {name}"))
}

fn shared(context: &VerbContext<'_>, spec: &MemberSpec, from_own: bool) -> Vec<(String, String)> {
    let from_own = from_own && has_no_data(context, spec) && spec.keeps_extra_settings();
    let others = context.call.run.members.iter().filter(|other| {
        !SettingsOwner::of(other).is_ours() || from_own && other.keeps_extra_settings()
    });
    let mut found = Vec::new();
    for other in others {
        let Some(facts) = context.view.facts(&other.host) else {
            continue;
        };
        let is_ours = SettingsOwner::of(other).is_ours();
        for (flag, setting) in next_settings(facts, other).iter() {
            let variable = variable_of(flag);
            let is_added = template::sets_variable(&variable)
                || spelling::is_corruption_check(flag, &setting.value);
            if !(is_ours && is_added || flag == QUOTA && spec.quota_bytes.is_some()) {
                let value = value_for(spec, other, flag, &setting.value);
                found.extend(value.map(|value| (variable, value)));
            }
        }
    }
    found
}

/// The value for `spec` of a setting that `other` has; none if it shouldn't get the setting.
fn value_for(spec: &MemberSpec, other: &MemberSpec, flag: &str, value: &str) -> Option<String> {
    let is_shared = match FlagClass::of(flag) {
        // A log file's directory and rotation are its host's. The new member logs to the journal.
        _ if flag == "log-outputs" => {
            !value.split(',').any(|output| output.trim().starts_with('/'))
        }
        FlagClass::Shared | FlagClass::Contents => true,
        // It gets certificates with these names, and uses the member list instead of discovery.
        FlagClass::Constraint => flag.contains("-allowed-"),
        FlagClass::PerMember if flag == "listen-metrics-urls" => {
            return derived_urls(spec, other, value);
        }
        FlagClass::PerMember | FlagClass::Dangerous => false,
        // Paths and URLs are most likely the member's own.
        FlagClass::Unknown => !["-file", "-dir", "-urls"].iter().any(|end| flag.ends_with(end)),
    };
    (is_shared && !value.contains(&other.address)).then(|| value.to_owned())
}

/// The URLs of `other`, with the address of `spec`. Members on one machine can't share a port, and
/// etcd can't listen on a name.
fn derived_urls(spec: &MemberSpec, other: &MemberSpec, urls: &str) -> Option<String> {
    let host = |member: &MemberSpec| match member.interface_address().parse().ok()? {
        std::net::IpAddr::V4(address) => Some(format!("//{address}:")),
        std::net::IpAddr::V6(address) => Some(format!("//[{address}]:")),
    };
    let old = host(other)?;
    let new = host(spec)?;
    let is_usable = |url: &&str| {
        [new.as_str(), "//0.0.0.0:", "//127.0.0.1:", "//localhost:", "//[::]:", "//[::1]:"]
            .iter()
            .any(|host| url.contains(host))
    };
    let urls = urls.replace(&old, &new);
    let urls: Vec<_> = urls.split(',').filter(is_usable).collect();
    (old != new && !urls.is_empty()).then(|| urls.join(","))
}
