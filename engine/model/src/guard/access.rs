//! Whether etcd and the hosts let this machine do what runs need.

use super::Verdict;
use super::check::{holds, unknown, violated_help, why_unknown};
use crate::cluster::{MemberProbe, SilentCause};
use crate::host::HostName;
use crate::installation::BECOME_HELP;
use crate::view::View;

/// Members that don't answer for other reasons aren't checked: other guards report them.
pub(super) fn granted(members: &[HostName], view: &View) -> Verdict {
    let denial = |host| match view.cluster.members.get(host)? {
        MemberProbe::Serving(status) => status.denied.as_ref(),
        MemberProbe::Silent { cause: SilentCause::Denied, detail } => Some(detail),
        MemberProbe::Silent { .. } => None,
    };
    let mut denials = members.iter().filter_map(|h| Some((h, denial(h)?)));
    match denials.next() {
        Some((host, why)) => violated_help(
            format!("`{host}`: {why}"),
            SilentCause::Denied.help().unwrap_or_default(),
        ),
        None => holds("no member denies access"),
    }
}

pub(super) fn runs_as_root(hosts: &[HostName], problem: &str, view: &View) -> Verdict {
    let mut unprivileged = Vec::new();
    for host in hosts {
        match view.facts(host) {
            None => return unknown(why_unknown(host, view)),
            Some(facts) if facts.user != "root" => unprivileged.push((host, &facts.user)),
            Some(_) => {}
        }
    }
    let Some(((host, user), others)) = unprivileged.split_first() else {
        return holds("the run works as root");
    };
    let others: Vec<_> = others.iter().map(|(host, _)| format!("`{host}`")).collect();
    let elsewhere = if others.is_empty() {
        String::new()
    } else {
        format!("; the run needs sudo on {}, too", others.join(", "))
    };
    violated_help(
        format!("without sudo, `{user}` can't {problem} on `{host}`{elsewhere}"),
        BECOME_HELP,
    )
}
