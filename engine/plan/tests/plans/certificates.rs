//! Renewal of certificates, and rotation of the CA. Most files don't exist yet when that is
//! planned.

use std::path::Path;

use crate::support::case::{plan_shipped, three_members};
use crate::support::view;
use runbook_model::action::{Action, CertificateRequest, Rotation, ServiceState};
use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::facts::{EtcdServers, FileFacts, FileKind};
use runbook_model::host::HostName;
use runbook_model::plan::{Change, Plan};
use runbook_model::view::{Needs, View};
use runbook_pki::PkiSpec;
use runbook_plan::PlanError;
use sha2::{Digest, Sha256};

const DAY: i64 = 86_400;

/// Issues certificates as `deploy` does. `at` is the time of issue.
pub fn issue_certificates(dir: &Path, at: i64) {
    let members: Vec<_> = (1..=3)
        .map(|n| CertificateRequest {
            name: format!("etcd{n}"),
            dns: Vec::new(),
            ips: vec![format!("10.0.0.{n}")],
            server: true,
            peer: true,
            ..CertificateRequest::default()
        })
        .collect();
    let pki = PkiSpec {
        dir: &dir.join("pki"),
        cluster: "prod",
        members: &members,
        days: 365,
        renew_s: None,
        backup_dir: None,
        borrowed_key: None,
    };
    runbook_pki::ensure(&pki, at).unwrap();
}

/// A running cluster whose hosts have the certificates from `dir`.
fn running_with_certificates(dir: &Path, needs: &Needs, at: i64) -> View {
    let mut view = view::running(needs);
    for (host, spec) in &needs.members {
        let Some(Ok(facts)) = view.hosts.get_mut(host) else {
            continue;
        };
        facts.files.remove(&spec.pki_file("ca.key"));
        for name in ["ca.crt", "server.crt", "server.key", "peer.crt", "peer.key"] {
            let own = if name == "ca.crt" { String::new() } else { format!("{}/", spec.name) };
            let content = std::fs::read(dir.join(format!("pki/{own}{name}"))).unwrap();
            let key = name.ends_with(".key");
            let found = FileFacts {
                kind: FileKind::File,
                mode: if key { 0o600 } else { 0o644 },
                owner: if key { spec.user.clone() } else { "root".to_owned() },
                size: content.len() as u64,
                sha256: Some(hex::encode(Sha256::digest(&content))),
                ours: true,
                ..FileFacts::default()
            };
            facts.files.insert(format!("{}/{name}", spec.pki_dir), found);
        }
        if let Some(MemberProbe::Serving(status)) = view.cluster.members.get_mut(host) {
            status.certificate_serial = Some("0a".to_owned());
            status.certificate_issued = Some("0a".to_owned());
            status.certificate_not_after = Some(at + 365 * DAY);
        }
    }
    view
}

/// The step number and kind of each action on a host. `=`: it changes nothing, `*`: it does.
fn outline_host(plan: &Plan, host: &str) -> Vec<String> {
    let mut out = Vec::new();
    for step in plan.steps() {
        let work = step.work.iter().find(|w| w.host.as_str() == host);
        for action in work.map_or(&[][..], |w| &w.actions) {
            let idle = matches!(action.change, Change::None { .. });
            let what = match &action.action {
                Action::IssueCertificates { .. } => "issue".to_owned(),
                Action::RotateCa { to, .. } => format!("{to:?}").to_lowercase(),
                Action::Upload { dest, .. } => {
                    dest.rsplit('/').next().unwrap_or_default().to_owned()
                }
                Action::Service { state: ServiceState::Restarted, .. } => "restart".to_owned(),
                other => format!("{other:?}"),
            };
            out.push(format!("{} {}{what}", step.number, if idle { "=" } else { "*" }));
        }
    }
    out
}

fn assert_guards_hold(plan: &Plan) {
    let steps = plan.steps().filter(|s| s.skipped.is_none());
    let of_steps = steps.flat_map(|s| &s.requires);
    for guard in plan.requires.iter().chain(of_steps) {
        assert!(guard.verdict.holds(), "{}: {:?}", guard.text, guard.verdict);
    }
}

#[test]
fn renews_expiring_certificates_without_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let inventory = three_members(dir.path());
    let at = view::NOW - 340 * DAY;
    issue_certificates(dir.path(), at);
    let observe = |needs: &Needs| running_with_certificates(dir.path(), needs, at);
    let plan = plan_shipped("rotate-certs", &inventory, "r1", &[], observe).unwrap();
    assert_guards_hold(&plan);
    let files = ["3 *server.crt", "3 *server.key", "3 *peer.crt", "3 *peer.key"];
    assert_eq!(outline_host(&plan, "etcd1"), [&["1 *issue", "3 =ca.crt"][..], &files[..]].concat());
    assert_eq!(outline_host(&plan, "etcd2"), [&["3 =ca.crt"][..], &files[..]].concat());
    // Both the hosts and this machine keep the old files.
    let work = plan.steps().flat_map(|s| &s.work).flat_map(|w| &w.actions);
    for action in work {
        match (&action.action, action.undo.as_slice()) {
            (Action::Upload { dest, .. }, [Action::PutBack { path }]) => assert_eq!(dest, path),
            (Action::IssueCertificates { .. }, [Action::ReinstateCertificates { files, .. }]) => {
                assert_eq!(files.len(), 14, "{files:?}");
            }
            other => panic!("{other:?}"),
        }
    }

    // With a shorter limit, there is nothing to do; with `force`, everything is renewed.
    let with_short_limit =
        plan_shipped("rotate-certs", &inventory, "r2", &[("within", "10d")], observe).unwrap();
    assert!(with_short_limit.converged.is_some() && with_short_limit.items.is_empty());
    let arguments = [("within", "10d"), ("force", "true")];
    let forced = plan_shipped("rotate-certs", &inventory, "r3", &arguments, observe).unwrap();
    assert!(forced.has_changes() && forced.converged.is_none());
}

/// No one can connect to members with expired certificates. All get new ones in parallel. Members
/// that run aren't stopped for that, others are started.
#[test]
fn replaces_expired_certificates_in_parallel() {
    let dir = tempfile::tempdir().unwrap();
    let inventory = three_members(dir.path());
    let at = view::NOW - 400 * DAY;
    issue_certificates(dir.path(), at);
    let observe = |needs: &Needs| {
        let mut view = running_with_certificates(dir.path(), needs, at);
        for (host, spec) in &needs.members {
            let refused = MemberProbe::Silent {
                cause: SilentCause::Tls,
                detail: "the certificate that it serves expired".to_owned(),
            };
            view.cluster.members.insert(host.clone(), refused);
            let Some(Ok(facts)) = view.hosts.get_mut(host) else {
                continue;
            };
            for name in ["server", "peer"] {
                let path = format!("{}/{name}.crt", spec.pki_dir);
                facts.certificate_ends.insert(path, at + 365 * DAY);
            }
            if host.as_str() == "etcd3" {
                let service = facts.services.get_mut(&spec.unit).unwrap();
                "failed".clone_into(&mut service.active);
            }
        }
        view
    };
    let plan = plan_shipped("rotate-certs", &inventory, "r1", &[], observe).unwrap();
    assert_guards_hold(&plan);
    let files = ["4 =ca.crt", "4 *server.crt", "4 *server.key", "4 *peer.crt", "4 *peer.key"];
    let of = |host: &str| {
        let service = |action: &String| !action.contains("Service");
        let mut found = outline_host(&plan, host);
        found.retain(service);
        found
    };
    assert_eq!(of("etcd1"), [&["1 *issue"][..], &files[..]].concat());
    assert_eq!(of("etcd3"), files);
    let started = plan.steps().find(|s| s.number == 5).unwrap();
    let changed: Vec<_> = started.changing_hosts().map(HostName::as_str).collect();
    assert_eq!(changed, ["etcd3"]);
}

#[test]
fn plans_the_whole_ca_rotation() {
    let dir = tempfile::tempdir().unwrap();
    let inventory = three_members(dir.path());
    issue_certificates(dir.path(), view::NOW);
    let observe = |needs: &Needs| running_with_certificates(dir.path(), needs, view::NOW);
    let plan = plan_shipped("rotate-ca", &inventory, "r1", &[], observe).unwrap();
    assert_guards_hold(&plan);
    let own = |n: usize, sign: &str| {
        ["server.crt", "server.key", "peer.crt", "peer.key"].map(|f| format!("{n} {sign}{f}"))
    };
    let one = |text: &str| vec![text.to_owned()];
    let expected = [
        one("1 *add"),
        one("2 *ca.crt"),
        own(2, "=").to_vec(),
        one("2 *restart"),
        one("4 *switch"),
        one("4 *issue"),
        one("5 *ca.crt"),
        own(5, "*").to_vec(),
        one("7 *drop"),
        one("8 *ca.crt"),
        own(8, "*").to_vec(),
        one("8 *restart"),
    ];
    assert_eq!(outline_host(&plan, "etcd1"), expected.concat());
    let undone = |wanted: Rotation| {
        let mut actions = plan.steps().flat_map(|s| &s.work).flat_map(|w| &w.actions);
        let found =
            actions.find(|a| matches!(&a.action, Action::RotateCa { to, .. } if *to == wanted));
        found.unwrap().undo.clone()
    };
    assert_eq!(undone(Rotation::Drop), []);
    let names = |undo: &[Action]| match undo {
        [Action::ReinstateCertificates { files, .. }] => files.clone(),
        other => panic!("{other:?}"),
    };
    assert_eq!(names(&undone(Rotation::Add)), ["ca.crt", "ca.next.key", "ca.former.crt"]);
    assert_eq!(names(&undone(Rotation::Switch)), ["ca.key"]);
    // Planning writes nothing.
    assert!(!dir.path().join("pki.r1").exists() && !dir.path().join("pki/ca.next.key").exists());
    // Plans contain no keys.
    let text = serde_json::to_string(&plan).unwrap();
    assert!(!text.contains("PRIVATE KEY"));
}

/// Plans `rotate-ca` with an API server on etcd1 that has these flags. Its files are copies of this
/// machine's, which runbook didn't put there.
fn rotation_with_api_server(flags: &[(&str, &str)]) -> Result<Plan, Vec<PlanError>> {
    let dir = tempfile::tempdir().unwrap();
    let inventory = three_members(dir.path());
    issue_certificates(dir.path(), view::NOW);
    let stored = |name| std::fs::read_to_string(dir.path().join("pki").join(name)).unwrap();
    let observe = |needs: &Needs| {
        let mut view = running_with_certificates(dir.path(), needs, view::NOW);
        let host = view.hosts.get_mut(&HostName::new("etcd1")).unwrap();
        let facts = host.as_mut().unwrap();
        let files = flags.iter().map(|(flag, path)| ((*flag).to_owned(), (*path).to_owned()));
        facts.api_server = Some(EtcdServers {
            overrides: Default::default(),
            earlier_files: Vec::new(),
            source: "kube-apiserver.service".to_owned(),
            endpoints: Ok(Vec::new()),
            files: files.collect(),
        });
        let running = facts.services["etcd"].clone();
        facts.services.insert("kube-apiserver".to_owned(), running);
        facts.dirs.entry("/k8s".to_owned()).or_default().exists = true;
        let file = FileFacts {
            kind: FileKind::File,
            mode: 0o640,
            owner: "kube".to_owned(),
            ..FileFacts::default()
        };
        for path in ["/k8s/ca.pem", "/k8s/api.pem", "/k8s/api-key.pem"] {
            facts.files.insert(path.to_owned(), file.clone());
        }
        for (path, name) in [
            ("/etc/etcd/pki/ca.crt", "ca.crt"),
            ("/k8s/ca.pem", "ca.crt"),
            ("/k8s/api.pem", "client.crt"),
        ] {
            facts.certificates.insert(path.to_owned(), stored(name));
        }
        view
    };
    plan_shipped("rotate-ca", &inventory, "r1", &[], observe)
}

const ETCD_FLAGS: [(&str, &str); 3] = [
    ("etcd-cafile", "/k8s/ca.pem"),
    ("etcd-certfile", "/k8s/api.pem"),
    ("etcd-keyfile", "/k8s/api-key.pem"),
];

#[test]
fn an_api_server_trusts_the_new_ca_before_it_gets_a_new_certificate() {
    let plan = rotation_with_api_server(&ETCD_FLAGS).unwrap();
    let is_of_api_server =
        |line: &String| ["3 ", "6 ", "9 "].iter().any(|step| line.starts_with(step));
    let lines = outline_host(&plan, "etcd1").into_iter();
    let expected = [
        "3 *ca.pem",
        "3 *restart",
        "6 *ca.pem",
        "6 *issue",
        "6 *api.pem",
        "6 *api-key.pem",
        "9 *ca.pem",
        "9 *restart",
    ];
    assert_eq!(lines.filter(is_of_api_server).collect::<Vec<_>>(), expected);
    let mut actions = plan.steps().flat_map(|s| &s.work).flat_map(|w| &w.actions);
    assert!(actions.any(|planned| matches!(&planned.action,
        Action::Upload { dest, access, secret: true, .. }
            if dest == "/k8s/api-key.pem" && access.mode == 0o640 && access.owner.as_deref() == Some("kube"))));
}

#[test]
fn a_ca_is_not_replaced_if_that_would_break_an_api_server() {
    let cases = [
        (("client-ca-file", "/k8s/ca.pem"), "the API server's `--client-ca-file` uses it, too"),
        (("tls-cert-file", "/k8s/api.pem"), "the API server's `--tls-cert-file` uses it, too"),
        (("client-ca-file", "/etc/etcd/pki/ca.crt"), "isn't only for etcd"),
        (("etcd-cafile", "/only/in/the/pod"), "can't find the files"),
    ];
    for (flag, expected) in cases {
        let errors = rotation_with_api_server(&[&ETCD_FLAGS[..], &[flag]].concat()).unwrap_err();
        assert!(errors[0].to_string().contains(expected), "{errors:?}");
    }
}

#[test]
fn the_ca_of_another_cluster_is_not_rotated_into_this_one() {
    let dir = tempfile::tempdir().unwrap();
    let other = tempfile::tempdir().unwrap();
    let inventory = three_members(dir.path());
    issue_certificates(dir.path(), view::NOW);
    issue_certificates(other.path(), view::NOW);
    let observe = |needs: &Needs| {
        let mut view = running_with_certificates(other.path(), needs, view::NOW);
        let host = view.hosts.get_mut(&HostName::new("etcd2")).unwrap();
        let pem = std::fs::read_to_string(other.path().join("pki/etcd2/server.crt")).unwrap();
        let certificates = &mut host.as_mut().unwrap().certificates;
        certificates.insert("/etc/etcd/pki/server.crt".to_owned(), pem);
        view
    };
    let errors = plan_shipped("rotate-ca", &inventory, "r1", &[], observe).unwrap_err();
    assert!(errors[0].to_string().contains("issued the certificates of `etcd2`"), "{errors:?}");
}
