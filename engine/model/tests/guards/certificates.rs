//! Guards about certificates: those in files, those served, and this machine's own.

use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::guard::{Guard, certificates, expiry};
use runbook_model::view::View;

use crate::support::{all, cut_off, expect, facts, healthy_cluster, silence, stop, three};

const DAY: i64 = 86_400;

/// Sets when a member's certificate file expires, in days from now.
fn set_expiry(view: &mut View, n: usize, name: &str, days: i64) {
    let end = view.now + days * DAY;
    let path = format!("/etc/etcd/pki/{name}.crt");
    facts(view, n).certificate_ends.insert(path, end);
}

/// All server and peer certificates have expired, so no member can be queried.
fn expire_all(view: &mut View) {
    for n in 1..=3 {
        set_expiry(view, n, "server", -7);
        set_expiry(view, n, "peer", -7);
        silence(view, n, SilentCause::Tls);
    }
}

#[test]
fn certs_valid() {
    let guard = |days: u64| Guard::CertsValid { members: all(3), within_s: days * 86_400 };
    expect(&guard(30), &healthy_cluster(3), "holds", "the first certificate expires on 1970-04-12");
    let soon = "server certificates of `etcd1`, `etcd2`, `etcd3` expire on 1970-04-12";
    expect(&guard(91), &healthy_cluster(3), "violated", soon);

    // A certificate that isn't served to clients, and this machine's own.
    let peer = three(|v| set_expiry(v, 2, "peer", -1));
    expect(&guard(0), &peer, "violated", "peer certificate of `etcd2` expired on 1970-01-11");
    let client = three(|v| v.client_not_after = Some(v.now - DAY));
    expect(
        &guard(0),
        &client,
        "violated",
        "client certificate of the control node expired on 1970-01-11",
    );
    // CAs don't count: another runbook rotates them.
    expect(&guard(30), &three(|v| set_expiry(v, 1, "ca", 3)), "holds", "first");

    // If a member doesn't answer, its files count. If its host doesn't answer, nothing is known.
    let down = three(|v| {
        stop(v, 1);
        set_expiry(v, 1, "server", 90);
    });
    expect(&guard(30), &down, "holds", "first");
    expect(&guard(30), &three(|v| stop(v, 1)), "violated", "`etcd1` is down");
    expect(&guard(30), &three(|v| cut_off(v, 1)), "unknown", "no route to host");
}

#[test]
fn certs_renewable() {
    let guard = Guard::CertsRenewable { members: all(3) };
    expect(&guard, &healthy_cluster(3), "holds", "3 of 3 members healthy");
    expect(&guard, &three(|v| stop(v, 3)), "violated", "`etcd3` is down");
    expect(&guard, &three(expire_all), "holds", "`etcd1`, `etcd2`, `etcd3` expired on 1970-01-05");
    let all_down = three(|v| {
        (1..=3).for_each(|n| stop(v, n));
        set_expiry(v, 2, "peer", -1);
    });
    expect(&guard, &all_down, "holds", "peer certificate of `etcd2` expired");
    // The members that answer show another problem.
    let foreign = three(|v| {
        set_expiry(v, 3, "server", -7);
        silence(v, 3, SilentCause::Tls);
        v.specs.remove(&crate::support::host(3));
    });
    expect(&guard, &foreign, "violated", "is on none of the given hosts");
    expect(&guard, &three(|v| (1..=3).for_each(|n| cut_off(v, n))), "unknown", "no member reports");
}

#[test]
fn certificates_served() {
    let guard = Guard::CertificatesServed { members: all(3) };
    let with = |served: Option<&str>, issued: Option<&str>| {
        three(|v| {
            for probe in v.cluster.members.values_mut() {
                if let MemberProbe::Serving(status) = probe {
                    status.certificate_serial = served.map(str::to_owned);
                    status.certificate_issued = issued.map(str::to_owned);
                }
            }
        })
    };
    expect(&guard, &with(Some("0a"), Some("0a")), "holds", "3 of 3");
    let other = with(Some("0a"), Some("0b"));
    expect(&guard, &other, "violated", "serves the certificate 0a, not 0b");
    expect(&guard, &with(Some("0a"), None), "unknown", "no certificate of");
    expect(&guard, &with(None, Some("0a")), "unknown", "serves is unknown");
    expect(&guard, &three(|v| cut_off(v, 1)), "unknown", "couldn't be queried");
}

#[test]
fn groups_certificates_that_expire_on_the_same_day() {
    let view = three(|v| {
        expire_all(v);
        set_expiry(v, 1, "ca", -7);
        v.client_not_after = Some(v.now + 5 * DAY);
    });
    let members = all(3);
    let found = certificates(&members, &view);
    assert_eq!(
        expiry(&found, view.now),
        [
            "server, peer and CA certificates of `etcd1` expired on 1970-01-05",
            "server and peer certificates of `etcd2`, `etcd3` expired on 1970-01-05",
            "client certificate of the control node expires on 1970-01-17",
        ]
    );
}
