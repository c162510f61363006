//! Guards about the members' data: whether it is there, whose is the newest, and whether it fits.

use super::Verdict;
use super::check::{
    CheckResult, combine, holds, list, unknown_help, violated, violated_help, why_unknown,
};
use super::members::{serving, silent};
use crate::cluster::DEFAULT_QUOTA;
use crate::data::copies::{newest_data, newest_to_recover};
use crate::data::loss::gaps;
use crate::data::reading::uncompared;
use crate::data::{DataCopy, Gap};
use crate::facts::HostFacts;
use crate::host::{HostName, MemberSpec};
use crate::installation::{BECOME_HELP, Platform};
use crate::units::bytes;
use crate::view::View;

pub(super) fn present(spec: &MemberSpec, facts: &HostFacts) -> CheckResult {
    let host = &spec.host;
    let dir = &spec.data_dir;
    match facts.data_dirs.get(dir) {
        Some(found) if found.has_member => CheckResult::Passed,
        Some(found)
            if found.is_unreadable && facts.user != "root" && !spec.platform().is_isolated() =>
        {
            CheckResult::unknown(format!(
                "`{}` can't read {dir} on `{host}`; {BECOME_HELP}",
                facts.user
            ))
        }
        Some(_) => CheckResult::Failed(match facts.container_doubt() {
            // The directory is then only a default.
            Some(doubt) => format!("the data of `{host}` wasn't found: {}", doubt.what),
            None => format!("`{host}` has no data in {dir}"),
        }),
        None => CheckResult::unknown(format!("{dir} on `{host}` wasn't checked")),
    }
}

pub(super) fn readable(members: &[HostName], view: &View) -> Verdict {
    if members.is_empty() {
        return violated("no member responds or has an intact database");
    }
    let results = members.iter().map(|host| check_readable(host, view));
    combine(results.collect(), "members have readable data")
}

fn check_readable(host: &HostName, view: &View) -> CheckResult {
    if let Some(path) = view.specs.get(host).and_then(|spec| spec.data_copy.as_ref())
        && view.facts(host).is_some()
        && view.recovery_data(host).is_none()
    {
        return CheckResult::Failed(format!(
            "`etcd_data_copy` names {path}, but `{host}` has no usable data there"
        ));
    }
    match view.stored.get(host) {
        _ if view.recovery_data(host).is_some() => CheckResult::Passed,
        Some(Ok(stored)) => CheckResult::Failed(match &stored.database {
            Some(Err(damage)) => format!("the database of `{host}` is corrupt: {damage}"),
            _ => format!("`{host}` has no database"),
        }),
        Some(Err(why)) => CheckResult::unknown(format!("`{host}`: {why}")),
        None if view.hosts.get(host).is_some_and(Result::is_err) => {
            CheckResult::unknown(why_unknown(host, view))
        }
        None => silent(host, view),
    }
}

/// Writes that only another member has would be lost.
pub(super) fn furthest_ahead(members: &[HostName], chosen: &[HostName], view: &View) -> Verdict {
    let ranked = newest_to_recover(view, chosen);
    let Some(own) = ranked.first() else {
        return readable(chosen, view);
    };
    let others = members.iter().filter(|host| own.host() != Some(host));
    let gaps = gaps(view, std::slice::from_ref(own), others);
    match verdict_on_gaps(&gaps) {
        Verdict::Holds { .. } => {
            let others = match view.stored.is_empty() && own.directory().is_none() {
                true => "all that respond",
                false => "all that could be read",
            };
            let mut text =
                format!("{} is at {}, the newest of {others}", own.source, own.position());
            for other in uncompared(view, own) {
                text +=
                    &format!("; its older keys couldn't be compared with the keys of `{other}`");
            }
            holds(text)
        }
        Verdict::Violated { observed, help } => {
            let is_complete =
                |data: &DataCopy<'_>| view.held_copies().all(|other| data.replaces(&other));
            let better = newest_data(view, members).into_iter().find(is_complete);
            let help = better.map(|data| format!("choose {}", data.source)).or(help);
            Verdict::Violated { observed, help }
        }
        unknown @ Verdict::Unknown { .. } => unknown,
    }
}

/// The verdict of `data-kept`.
pub fn verdict_on_gaps(gaps: &[Gap]) -> Verdict {
    const HELP: &str = "decide which data stays";
    let mut gaps = gaps.iter().filter(|gap| gap.needs_consent);
    let mut texts: Vec<_> = gaps.clone().map(Gap::risk).collect();
    texts.dedup();
    if texts.is_empty() {
        holds("the data that stays has every write")
    } else if gaps.all(Gap::is_unknown) {
        unknown_help(list(&texts), Some("make the data readable first"))
    } else {
        violated_help(list(&texts), HELP)
    }
}

/// The size at which less than a tenth of a member's quota is left.
pub fn full_size(host: &HostName, view: &View) -> u64 {
    let quota = view.quota(host).unwrap_or(DEFAULT_QUOTA);
    quota - quota / 10
}

/// A member's database size and its quota, if less than a tenth of that is left.
pub fn quota_use(host: &HostName, view: &View) -> Option<String> {
    let size = serving(host, view)?.db_size.unsigned_abs();
    let quota = view.quota(host).unwrap_or(DEFAULT_QUOTA);
    (size > full_size(host, view))
        .then(|| format!("{} of its quota of {}", bytes(size), bytes(quota)))
}

pub(super) fn below_quota(members: &[HostName], view: &View) -> Verdict {
    let check = |host: &HostName| match (serving(host, view), quota_use(host, view)) {
        (None, _) => silent(host, view),
        (_, Some(used)) => CheckResult::Failed(format!("`{host}` uses {used}")),
        (_, None) => CheckResult::Passed,
    };
    let is_any_full = members.iter().any(|host| quota_use(host, view).is_some());
    match combine(members.iter().map(check).collect(), "members have room") {
        verdict if !is_any_full => verdict,
        Verdict::Violated { observed, .. } => {
            let help = match view.platform() {
                Platform::Pod => {
                    "delete keys that you don't need, or raise `quota-backend-bytes` in the StatefulSet"
                }
                Platform::Host | Platform::Container => {
                    "delete keys that you don't need, or raise `etcd_quota_bytes`"
                }
            };
            violated_help(observed, help)
        }
        other => other,
    }
}
