//! The result of `runbook status` as metrics.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_model::action::CertificateRequest;
use runbook_model::cluster::{Alarm, Member, MemberProbe, MemberStatus, SilentCause};
use runbook_model::facts::HostFacts;
use runbook_model::host::{HostName, MemberSpec, Scheme};
use runbook_model::view::View;
use runbook_monitor::status_metrics;
use runbook_pki::layout::Layout;
use runbook_pki::{PkiSpec, ensure, inspect};

use crate::support::{member, promtool_check_metrics, three_members};

const NOW: i64 = 1_795_415_962;
const DAY: i64 = 86_400;

fn serving(id: u64) -> MemberStatus {
    MemberStatus {
        cluster_id: 7,
        member_id: id,
        leader: 1,
        db_size: 20_480,
        db_size_in_use: 16_384,
        certificate_not_after: Some(NOW + 90 * DAY),
        members: Some((1..=3).map(listed).collect()),
        ..MemberStatus::default()
    }
}

fn listed(id: u64) -> Member {
    Member {
        id,
        name: format!("etcd{id}"),
        peer_urls: Vec::new(),
        client_urls: Vec::new(),
        is_learner: false,
    }
}

/// A view in which all members serve, with each status changed by `change`.
fn serving_view(specs: Vec<MemberSpec>, change: impl Fn(u64, &mut MemberStatus)) -> View {
    let mut view = View { now: NOW, ..View::default() };
    for (id, spec) in (1..).zip(specs) {
        let mut status = serving(id);
        change(id, &mut status);
        let probe = MemberProbe::Serving(Box::new(status));
        view.cluster.members.insert(spec.host.clone(), probe);
        view.specs.insert(spec.host.clone(), spec);
    }
    view
}

fn silence(view: &mut View, host: &str) {
    let probe = MemberProbe::Silent {
        cause: SilentCause::Tls,
        detail: "its certificate expired".to_owned(),
    };
    view.cluster.members.insert(HostName::new(host), probe);
}

/// Issues certificates in a directory, and returns the facts of hosts that have them.
fn issue_certificates(
    dir: &Path,
    specs: &[MemberSpec],
    days: u32,
) -> BTreeMap<HostName, HostFacts> {
    let request = |spec: &MemberSpec| CertificateRequest {
        name: spec.name.clone(),
        dns: Vec::new(),
        ips: vec![spec.address.clone()],
        server: true,
        peer: true,
        ..CertificateRequest::default()
    };
    let members: Vec<_> = specs.iter().map(request).collect();
    let pki = PkiSpec {
        dir,
        cluster: "etcd",
        members: &members,
        days,
        renew_s: None,
        backup_dir: None,
        borrowed_key: None,
    };
    ensure(&pki, NOW).unwrap();
    let layout = Layout::new(dir);
    let facts = |spec: &MemberSpec| {
        let server = layout.server(&spec.name).cert;
        let peer = layout.peer(&spec.name).cert;
        let files: Vec<_> = spec.certificate_files().into_iter().map(|(_, path)| path).collect();
        let texts = [server, peer, layout.ca().cert];
        let texts = texts.map(|path| std::fs::read_to_string(path).unwrap());
        let facts = HostFacts {
            certificates: files.into_iter().zip(texts).collect(),
            ..HostFacts::default()
        };
        (spec.host.clone(), facts)
    };
    specs.iter().map(facts).collect()
}

/// The metrics without client certificates.
fn metrics(view: &View) -> String {
    status_metrics(view, &BTreeMap::new(), &BTreeMap::new())
}

#[track_caller]
fn assert_lines(text: &str, lines: &[&str]) {
    for line in lines {
        assert!(text.lines().any(|l| l == *line), "no `{line}` in:\n{text}");
    }
}

#[runbook_test::needs(tools)]
#[test]
fn reports_healthy_cluster() {
    let mut specs = three_members();
    specs[0].quota_bytes = Some(4 << 30);
    let text = metrics(&serving_view(specs, |_, _| {}));
    promtool_check_metrics(&text);
    assert_lines(
        &text,
        &[
            "# TYPE runbook_etcd_status_timestamp_seconds gauge",
            "runbook_etcd_status_timestamp_seconds{cluster=\"etcd\"} 1795415962",
            "runbook_etcd_member_up{cluster=\"etcd\",member=\"etcd2\"} 1",
            "runbook_etcd_voters{cluster=\"etcd\"} 3",
            "runbook_etcd_healthy_voters{cluster=\"etcd\"} 3",
            "runbook_etcd_quorum{cluster=\"etcd\"} 2",
            "runbook_etcd_has_quorum{cluster=\"etcd\"} 1",
            "runbook_etcd_alarm{cluster=\"etcd\",member=\"etcd3\",alarm=\"NOSPACE\"} 0",
            "runbook_etcd_db_size_bytes{cluster=\"etcd\",member=\"etcd1\"} 20480",
            "runbook_etcd_db_size_in_use_bytes{cluster=\"etcd\",member=\"etcd1\"} 16384",
            "runbook_etcd_quota_bytes{cluster=\"etcd\",member=\"etcd1\"} 4294967296",
            "runbook_etcd_certificate_not_after_timestamp_seconds{cluster=\"etcd\",member=\"etcd1\",certificate=\"server\"} 1803191962",
        ],
    );
    assert_eq!(text.matches("quota_bytes{").count(), 1);
    assert!(!text.contains("certificate=\"peer\""), "its expiry is unknown");
}

/// No connection to a member succeeds once its certificate has expired, but the alert must stay.
#[runbook_test::needs(tools)]
#[test]
fn reads_certificates_of_silent_members_from_files() {
    let dir = tempfile::tempdir().unwrap();
    let specs = three_members();
    let mut view = serving_view(specs.clone(), |_, _| {});
    for (host, facts) in issue_certificates(dir.path(), &specs, 20) {
        view.hosts.insert(host, Ok(facts));
    }
    silence(&mut view, "etcd1");
    let layout = Layout::new(dir.path());
    let client = std::fs::read_to_string(layout.client().cert).unwrap();
    let ca = std::fs::read_to_string(layout.ca().cert).unwrap();
    let clients = BTreeMap::from([("etcd".to_owned(), client)]);
    let status = runbook_monitor::BackupStatus {
        unreadable: None,
        unusable: None,
        newest_at: Some(NOW - DAY),
        last_attempt: runbook_monitor::LastAttempt::FailedAt(NOW),
        proven_at: Some(1000),
        restore_ms: Some(2100),
        ..Default::default()
    };
    let backups = BTreeMap::from([("etcd".to_owned(), status)]);
    let text = status_metrics(&view, &clients, &backups);
    promtool_check_metrics(&text);
    let expiry = |member: &str, certificate: &str, at: i64| {
        format!(
            "runbook_etcd_certificate_not_after_timestamp_seconds{{cluster=\"etcd\",{member}certificate=\"{certificate}\"}} {at}"
        )
    };
    let one = "member=\"etcd1\",";
    let two = "member=\"etcd2\",";
    let lines = [
        expiry(one, "server", NOW + 20 * DAY),
        expiry(one, "peer", NOW + 20 * DAY),
        expiry(one, "ca", inspect(&ca).unwrap().not_after),
        // The served certificate takes precedence over the file.
        expiry(two, "server", NOW + 90 * DAY),
        expiry("", "client", NOW + 20 * DAY),
        format!("runbook_etcd_backup_timestamp_seconds{{cluster=\"etcd\"}} {}", NOW - DAY),
        "runbook_etcd_backup_failed{cluster=\"etcd\"} 1".to_owned(),
        "runbook_etcd_backup_proven_timestamp_seconds{cluster=\"etcd\"} 1000".to_owned(),
        "runbook_etcd_restore_estimate_seconds{cluster=\"etcd\"} 3".to_owned(),
        "runbook_etcd_member_up{cluster=\"etcd\",member=\"etcd1\"} 0".to_owned(),
        "runbook_etcd_healthy_voters{cluster=\"etcd\"} 2".to_owned(),
    ];
    assert_lines(&text, &lines.each_ref().map(String::as_str));
}

/// An old CA in the same file would raise an alert forever.
#[test]
fn reports_the_ca_that_issued_the_certificates() {
    let dir = tempfile::tempdir().unwrap();
    let old = tempfile::tempdir().unwrap();
    let specs = three_members();
    let mut view = serving_view(specs.clone(), |_, _| {});
    let pki = PkiSpec {
        dir: old.path(),
        cluster: "old",
        members: &[],
        days: 1,
        renew_s: None,
        backup_dir: None,
        borrowed_key: None,
    };
    ensure(&pki, NOW - 3660 * DAY).unwrap();
    let other = std::fs::read_to_string(Layout::new(old.path()).ca().cert).unwrap();
    assert!(inspect(&other).unwrap().not_after < NOW);
    let mut own = 0;
    for (host, mut facts) in issue_certificates(dir.path(), &specs, 20) {
        let ca = facts.certificates.get_mut("/etc/etcd/pki/ca.crt").unwrap();
        own = inspect(ca).unwrap().not_after;
        *ca = format!("{other}{ca}");
        view.hosts.insert(host, Ok(facts));
    }
    let text = metrics(&view);
    let line = format!("member=\"etcd1\",certificate=\"ca\"}} {own}");
    assert!(text.contains(&line), "{text}");
}

#[runbook_test::needs(tools)]
#[test]
fn reports_alarms_by_the_member_that_raised_them() {
    let alarm = |member_id, kind: &str| Alarm { member_id, kind: kind.to_owned() };
    // Every member reports all alarms. The third member is down, and one alarm is of an unlisted
    // member.
    let mut view = serving_view(three_members(), |_, status| {
        status.alarms = vec![alarm(2, "NOSPACE"), alarm(3, "CORRUPT"), alarm(0xabc, "NOSPACE")];
    });
    silence(&mut view, "etcd3");
    let text = metrics(&view);
    promtool_check_metrics(&text);
    assert_lines(
        &text,
        &[
            "runbook_etcd_alarm{cluster=\"etcd\",member=\"etcd2\",alarm=\"NOSPACE\"} 1",
            "runbook_etcd_alarm{cluster=\"etcd\",member=\"etcd2\",alarm=\"CORRUPT\"} 0",
            "runbook_etcd_alarm{cluster=\"etcd\",member=\"etcd3\",alarm=\"CORRUPT\"} 1",
            "runbook_etcd_alarm{cluster=\"etcd\",member=\"abc\",alarm=\"NOSPACE\"} 1",
        ],
    );
}

#[runbook_test::needs(tools)]
#[test]
fn reports_cluster_that_does_not_answer() {
    let mut view = serving_view(three_members(), |_, _| {});
    for host in ["etcd1", "etcd2", "etcd3"] {
        silence(&mut view, host);
    }
    let text = metrics(&view);
    promtool_check_metrics(&text);
    assert_lines(
        &text,
        &[
            "runbook_etcd_voters{cluster=\"etcd\"} 3",
            "runbook_etcd_healthy_voters{cluster=\"etcd\"} 0",
            "runbook_etcd_member_up{cluster=\"etcd\",member=\"etcd3\"} 0",
        ],
    );
}

/// Two clusters in one group have quorum each. Members of different clusters under one name don't.
#[runbook_test::needs(tools)]
#[test]
fn separates_clusters() {
    let mut specs = three_members();
    specs[2] = member("ev1", "events", "2001:db8::1");
    specs[2].scheme = Scheme::Http;
    assert!(specs[2].certificate_files().is_empty());
    let alone = |id, status: &mut MemberStatus| {
        if id == 3 {
            status.cluster_id = 8;
            status.leader = 3;
            status.certificate_not_after = None;
            status.members = Some(vec![listed(3)]);
        } else {
            status.members = Some(vec![listed(1), listed(2)]);
        }
    };
    let text = metrics(&serving_view(specs, alone));
    promtool_check_metrics(&text);
    assert_lines(
        &text,
        &[
            "runbook_etcd_voters{cluster=\"etcd\"} 2",
            "runbook_etcd_voters{cluster=\"events\"} 1",
            "runbook_etcd_has_quorum{cluster=\"etcd\"} 1",
            "runbook_etcd_has_quorum{cluster=\"events\"} 1",
        ],
    );
    let split = |id, status: &mut MemberStatus| status.cluster_id = id;
    let text = metrics(&serving_view(three_members(), split));
    assert_lines(&text, &["runbook_etcd_has_quorum{cluster=\"etcd\"} 0"]);
}

#[runbook_test::needs(tools)]
#[test]
fn escapes_hostile_names() {
    for word in
        ["a\"} 1\nup 1 #", "b\\\"c\\n\\", "\u{1b}[31m\r\u{85}\u{2028}é日本", "", "{{ .Value }}"]
    {
        let mut specs = three_members();
        for (n, spec) in specs.iter_mut().enumerate() {
            spec.cluster = word.to_owned();
            spec.name = format!("{word}{n}");
        }
        let hostile = |_, status: &mut MemberStatus| {
            status.alarms = vec![Alarm { member_id: 1, kind: word.to_owned() }];
        };
        let text = metrics(&serving_view(specs, hostile));
        promtool_check_metrics(&text);
        let ours = |line: &str| line.starts_with("runbook_etcd_") || line.starts_with("# ");
        assert!(text.split('\n').all(|l| l.is_empty() || ours(l)), "{text}");
    }
}
