//! The error of a plan that lacks a host.

use runbook_model::advice::command::PLAN;
use runbook_model::facts::HostError;
use runbook_model::view::View;
use runbook_report::plan::host_list;

use crate::context::{Failure, exit};

/// Ansible's default.
const FEW_FORKS: usize = 5;

pub(super) fn offline_hint() -> String {
    format!("to see a plan without any host or backup, use {PLAN} with `--offline`")
}

pub fn unreachable_failure(view: &View) -> Failure {
    let errors: Vec<&HostError> = view.hosts.values().filter_map(|r| r.as_ref().err()).collect();
    let mut help = errors.first().map(|error| error.help().to_owned());
    // A restore has to be possible without a lost control plane. A host that refuses a login is
    // still up, so it must not be skipped.
    let failed = view.hosts.iter().filter(|(_, facts)| facts.is_err());
    let failed: Vec<_> = failed.map(|(host, _)| host).collect();
    if let Some(help) = &mut help
        && !view.specs.is_empty()
        && errors.iter().all(|error| error.is_unreachable())
        && failed.iter().all(|host| !view.specs.contains_key(*host))
    {
        let pattern: Vec<_> = failed.iter().map(|host| format!("!{host}")).collect();
        *help += &format!(
            "; to skip hosts that are permanently down, add `--limit '{}'`",
            pattern.join(",")
        );
    }
    if let Some(help) = &mut help
        && !view.snapshots.is_empty()
        && view.specs.keys().all(|host| failed.contains(&host))
        && errors.iter().all(|error| error.is_unreachable())
    {
        *help += "; if all hosts are gone for good, put new machines into the inventory: `restore.etcdrb` sets them up";
    }
    if let Some(help) = &mut help
        && may_be_overloaded(&errors)
    {
        *help += &format!(
            "; if the control node is busy, `-f {FEW_FORKS}` connects to fewer hosts at once"
        );
    }
    let text = if view.is_out_of_reach() {
        help = help.map(|help| format!("{help}\n{}", offline_hint()));
        no_host_responds(view)
    } else {
        let texts: Vec<_> = errors.iter().map(ToString::to_string).collect();
        texts.join("\n")
    };
    Failure::with_message(exit::UNREACHABLE, format!("{text}; nothing was changed"), help)
}

/// Logins that share a busy processor all take too long together.
fn may_be_overloaded(errors: &[&HostError]) -> bool {
    let is_timeout = |error: &HostError| match error {
        HostError::Unreachable { detail, .. } => detail.contains("timed out"),
        other => matches!(other, HostError::Timeout { .. }),
    };
    errors.iter().filter(|error| is_timeout(error)).count() > FEW_FORKS
}

/// Each reason is given once, for the first host that has it.
fn no_host_responds(view: &View) -> String {
    let hosts: Vec<_> = view.hosts.keys().collect();
    let mut text = format!("no host can be used ({})", host_list(&hosts));
    let mut reasons = Vec::new();
    for error in view.hosts.values().filter_map(|facts| facts.as_ref().err()) {
        // ssh ends its message with the reason, after the address.
        let message = error.to_string();
        let reason = message.rsplit_once(": ").map(|(_, end)| end.to_owned());
        let reason = (std::mem::discriminant(error), reason);
        if !reasons.contains(&reason) {
            reasons.push(reason);
            text += &format!("\n{message}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use runbook_model::host::HostName;

    use super::*;

    fn help_for(count: usize, detail: &str) -> String {
        let mut view = View::default();
        for n in 0..count {
            let host = HostName::new(format!("h{n}"));
            let error = HostError::Unreachable { host: host.clone(), detail: detail.to_owned() };
            view.hosts.insert(host, Err(error));
        }
        let failure = unreachable_failure(&view);
        failure.reports[0].help().unwrap().to_string()
    }

    #[test]
    fn only_many_timeouts_suggest_fewer_forks() {
        let timeout = "Connection timed out during banner exchange";
        assert!(help_for(40, timeout).contains("`-f 5`"));
        assert!(!help_for(3, timeout).contains("`-f 5`"));
        assert!(!help_for(40, "Connection refused").contains("`-f 5`"));
    }
}
