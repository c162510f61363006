//! The certificates that `client-certificate` has issued. Their copies on the control node tell when
//! the clients will be locked out.

use std::fs;
use std::path::PathBuf;

use runbook_model::host::MemberSpec;
use runbook_pki::layout::Layout;
use runbook_pki::{inspect, is_issued_by};

/// From then on, `client-certificate` renews it, unless that is over a third of its `days`.
const RENEWAL_S: i64 = 30 * 86_400;

pub struct IssuedCertificate {
    /// `USER@HOST`.
    pub client: String,
    pub not_after: i64,
    not_before: i64,
    file: PathBuf,
    is_of_former_ca: bool,
}

impl IssuedCertificate {
    /// What is wrong with it, and what to do.
    pub fn problem(&self, now: i64) -> Option<String> {
        let what = if self.is_of_former_ca {
            "is from a former CA, so the members refuse it"
        } else if self.not_after <= now {
            "has expired"
        } else if self.not_after - now < RENEWAL_S {
            "expires within a month"
        } else {
            return None;
        };
        let is_short_lived = self.not_after - self.not_before < 3 * RENEWAL_S;
        let how = if is_short_lived && !self.is_of_former_ca {
            ", with a `days` of at least 90"
        } else {
            ""
        };
        Some(format!(
            "the client certificate of {} {what}: repeat the run that installed it{how}, or delete {} if that client is gone",
            self.client,
            self.file.display()
        ))
    }
}

/// Those of this member's cluster, as far as this user may read them.
pub fn find(spec: &MemberSpec) -> Vec<IssuedCertificate> {
    let layout = Layout::new(&spec.control_pki_dir);
    let ca = layout.read_ca();
    let read = |file: PathBuf| {
        let name = file.file_name()?.to_str()?;
        // The other files are for clients that `rotate-ca` renews by itself.
        let client = name.strip_suffix(".crt").filter(|name| name.contains('@'))?;
        let pem = fs::read_to_string(&file).ok()?;
        let info = inspect(&pem).ok()?;
        Some(IssuedCertificate {
            client: client.to_owned(),
            not_after: info.not_after,
            not_before: info.not_before,
            is_of_former_ca: ca.as_ref().is_some_and(|ca| !is_issued_by(&pem, ca)),
            file,
        })
    };
    let entries = fs::read_dir(layout.clients_dir()).into_iter().flatten().flatten();
    let mut all: Vec<_> = entries.filter_map(|entry| read(entry.path())).collect();
    all.sort_by(|one, other| one.client.cmp(&other.client));
    all
}

#[cfg(test)]
mod tests {
    use super::IssuedCertificate;

    #[test]
    fn a_short_lifetime_needs_more_than_the_same_run() {
        for (days, needs_more) in [(20, true), (89, true), (90, false), (365, false)] {
            let certificate = IssuedCertificate {
                client: "app@host".to_owned(),
                not_after: 10 * 86_400,
                not_before: (10 - days) * 86_400,
                file: "app@host.crt".into(),
                is_of_former_ca: false,
            };
            let problem = certificate.problem(0).unwrap();
            assert_eq!(problem.contains("`days`"), needs_more, "{problem}");
        }
    }
}
