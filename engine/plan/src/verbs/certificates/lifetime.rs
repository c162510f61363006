//! How long new certificates last. Whoever has certificates for ten years has no routine to renew
//! them after one.

use runbook_model::host::MemberSpec;
use runbook_pki::{CertificateInfo, inspect, inspect_all};

use super::{DEFAULT_DAYS, on_hosts};
use crate::error::{PlanErrorKind, PlanResult};
use crate::verbs::VerbContext;

const DAY_S: i64 = 86_400;

pub(super) struct Lifetime {
    pub days: u32,
    /// The longest lifetime of the certificates that the members have now.
    installed_days: u32,
}

/// Rounds, because CAs backdate their certificates a little.
fn days_of(info: &CertificateInfo) -> u32 {
    u32::try_from((info.not_after - info.not_before + DAY_S / 2) / DAY_S).unwrap_or(0)
}

impl Lifetime {
    /// Without `days`, new certificates get the members' lifetime, if that is longer than the default.
    pub fn of(context: &VerbContext<'_>) -> PlanResult<Self> {
        let installed = context.call.run.members.iter().flat_map(|spec| {
            ["server.crt", "peer.crt"].map(|name| on_hosts::installed(context.observed, spec, name))
        });
        let installed = installed.flatten().flat_map(|pem| inspect(pem));
        let installed_days = installed.map(|info| days_of(&info)).max().unwrap_or(0);
        let days = match context.call.int("days") {
            Some(days) => u32::try_from(days).ok().filter(|days| *days > 0),
            None => Some(installed_days.max(DEFAULT_DAYS)),
        };
        let days = days.ok_or_else(|| PlanErrorKind::Expression {
            why: "certificates must be valid for at least a day".to_owned(),
        })?;
        Ok(Self { days, installed_days })
    }

    /// For the reviewer, if the members' certificates were issued for longer than the default.
    pub fn note(
        &self,
        context: &VerbContext<'_>,
        spec: &MemberSpec,
        has_new_ca: bool,
    ) -> Option<String> {
        let Self { days, installed_days } = self;
        let cas =
            inspect_all(&on_hosts::stored_ca(context.call.run.files, spec).unwrap_or_default());
        let end = match &cas[..] {
            _ if context.view.given_ca.is_some() => String::new(),
            _ if has_new_ca => " in ten years".to_owned(),
            [ca] => format!(" on {}", runbook_pki::Rfc3339(ca.not_after)),
            _ => String::new(),
        };
        (*installed_days > DEFAULT_DAYS).then(|| format!(
            "the members' certificates were issued for {installed_days} days; new ones last {days} days, but at most until their CA expires{end}"
        ))
    }
}
