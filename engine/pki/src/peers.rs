//! Checks a member's certificate as another member does.

use runbook_model::peer_tls::{PeerCheck, RefusedCertificate};

use crate::fault::CertificateFault;
use crate::inspect::inspect;
use crate::trust::{Trust, certificates};

/// None if the certificate is accepted, or has only expired.
pub fn peer_refusal(check: &PeerCheck<'_>, now: i64) -> Option<RefusedCertificate> {
    let fault = verify(check, now).err().filter(|fault| !fault.is_expired())?;
    Some(RefusedCertificate {
        verifier: check.verifier.clone(),
        owner: check.owner.clone(),
        file: check.file.to_owned(),
        why: fault.to_string(),
        is_unfit: matches!(
            fault,
            CertificateFault::WrongName { .. } | CertificateFault::WrongUsage { .. }
        ),
    })
}

fn verify(check: &PeerCheck<'_>, now: i64) -> Result<(), CertificateFault> {
    let chain = certificates(check.certificate)?;
    let trust = Trust::from_readable_blocks(check.trusted).ok_or_else(|| {
        CertificateFault::Refused(format!(
            "the CA file on `{}` has no certificate that etcd can read",
            check.verifier
        ))
    })?;
    trust.verify_server(&chain, &check.dialed, now)?;
    if !check.is_for_dialing {
        return Ok(());
    }
    trust.verify_client(&chain, now)?;
    let name = inspect(check.certificate)?.common_name.unwrap_or_default();
    match check.allowed_names.is_empty() || check.allowed_names.contains(&name.as_str()) {
        true => Ok(()),
        false => Err(CertificateFault::Refused(format!(
            "`peer-cert-allowed-cn` lacks its name, `{name}`"
        ))),
    }
}
