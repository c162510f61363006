//! Renews certificates before they expire.

use super::*;

#[test]
fn renews_once_per_run_and_keeps_backups() {
    let root = tempfile::tempdir().expect("temp dir");
    let dir = root.path().join("pki");
    let backup_dir = root.path().join("pki.r1");
    let members = members();
    let base = spec(&dir, &members);
    ensure(&base, NOW).expect("ensure");
    let layout = Layout::new(&dir);
    let before = snapshot(&dir);
    let renewal = PkiSpec { renew_s: Some(400 * 86_400), backup_dir: Some(&backup_dir), ..base };
    let planned = plan(&renewal, NOW).expect("plan");
    assert_eq!(ensure(&renewal, NOW).expect("ensure"), planned[1..].to_vec());
    assert!(planned[1..].iter().all(|c| matches!(c.action, CertificateAction::Renew { .. })));
    let renewed = snapshot(&dir);
    // Every key and certificate is new, except for the CA's.
    let same: Vec<_> =
        before.iter().filter(|f| renewed.contains(f)).map(|(name, _)| name.clone()).collect();
    assert_eq!(same.len(), 2, "{same:?}");
    assert_eq!(snapshot(&backup_dir).len(), before.len() - 2);
    for (name, content) in &before {
        let kept = backup_dir.join(Path::new(name).strip_prefix(&dir).unwrap_or(Path::new(name)));
        assert!(!kept.exists() || fs::read(&kept).expect("read") == *content);
    }
    assert_eq!(mode(&backup_dir), 0o700);
    assert_eq!(mode(&backup_dir.join("e1/peer.key")), 0o600);
    // The same run doesn't renew them again.
    assert_eq!(ensure(&renewal, NOW).expect("again"), Vec::new());
    assert_eq!(snapshot(&dir), renewed);
    // Interrupted between key and certificate.
    fs::copy(backup_dir.join("e1/server.crt"), layout.server("e1").cert).expect("copy");
    let repaired = ensure(&renewal, NOW).expect("repaired");
    assert_eq!(repaired.len(), 1);
    assert!(matches!(
        repaired[0].action,
        CertificateAction::Reissue { why: CertificateFault::KeyMismatch }
    ));

    let names = ["e1/server.key", "e1/server.crt"].map(str::to_owned);
    assert!(reinstate(&dir, &backup_dir, &names, &names).expect("back"));
    assert_eq!(read(&layout.server("e1").cert), read(&backup_dir.join("e1/server.crt")));
    assert_eq!(mode(&layout.server("e1").key), 0o600);
    assert!(!reinstate(&dir, &backup_dir, &names, &names).expect("nothing to do"));
    // A run may be killed before it has replaced a file.
    let untouched = ["ca.key".to_owned()];
    assert!(!reinstate(&dir, &backup_dir, &untouched, &untouched).expect("stays"));
    assert!(layout.ca().key.exists());
}

/// No certificate outlives its CA, so every run would renew it again, and gain nothing.
#[test]
fn refuses_to_renew_certificates_that_expire_with_the_ca() {
    let dir = tempfile::tempdir().expect("temp dir");
    let members = members();
    let base = spec(dir.path(), &members);
    ensure(&base, NOW).expect("ensure");
    // Ten years later, two weeks before the CA expires.
    let now = NOW + 3640 * DAY;
    ensure(&base, now).expect("leaves expired long ago");
    let layout = Layout::new(dir.path());
    let end = |path: &Path| inspect(&read(path)).expect("pem").not_after;
    assert_eq!(end(&layout.client().cert), end(&layout.ca().cert));
    let within = |s| PkiSpec { renew_s: Some(s), ..base };
    let before = snapshot(dir.path());
    let error = ensure(&within(30 * 86_400), now).expect_err("nothing to gain");
    assert!(matches!(error, PkiError::CaExpiresSoon { .. }), "{error}");
    assert_eq!(
        error.to_string(),
        format!(
            "`{}` expires on 2037-01-15T08:00:00Z, and its certificates can't be valid any longer than that",
            layout.ca().cert.display()
        ),
    );
    assert!(error.help().contains("rotate-ca.etcdrb"));
    assert_eq!(snapshot(dir.path()), before);
    // Without a renewal that is due, this doesn't matter, and new keys are still possible.
    assert_eq!(ensure(&within(86_400), now).expect("not due"), Vec::new());
    assert_eq!(ensure(&base, now).expect("no renewal requested"), Vec::new());
    let all = ensure(&within(36_500 * 86_400), now).expect("new keys");
    assert_eq!(all.len(), 5);
}
