//! Certificates in `runbook status`.

use runbook_model::guard::{certificates, expiry};
use runbook_model::host::HostName;
use runbook_model::view::View;

use crate::review::Tone;
use crate::screen::Entry;
use crate::text::escape;

/// Report certificates that expire within this time. `rotate-certs` renews the same ones.
pub(crate) const SOON_S: i64 = 30 * 86_400;

/// The table cell: days until the member's first certificate expires.
pub(super) fn cell(host: &HostName, view: &View) -> String {
    let certificates = certificates([host], view).into_iter();
    let first = certificates.filter(|c| c.host.is_some()).map(|c| c.not_after).min();
    match first.map(|end| end - view.now) {
        None => "-".to_owned(),
        Some(..=0) => "expired".to_owned(),
        Some(left) => format!("{} d", left / 86_400),
    }
}

/// Certificates that will soon expire, and the runbook that renews them. Those that have expired are
/// a finding.
pub(super) fn explanations(view: &View) -> Vec<Entry> {
    let mut due = certificates(view.cluster.members.keys(), view);
    due.retain(|c| c.not_after > view.now && c.not_after <= view.now + SOON_S);
    // Certificates expire with their CA.
    let help = match due.iter().any(|c| c.kind == "CA") {
        _ if view.platform().is_orchestrated() => "renew with the tool that issued it",
        true => "renew with rotate-ca.etcdrb",
        false => "renew with rotate-certs.etcdrb",
    };
    let texts = expiry(&due, view.now).into_iter();
    texts.map(|text| Entry::new(Tone::Bad, format!("{}; {help}", escape(&text)))).collect()
}
