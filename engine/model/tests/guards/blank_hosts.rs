//! Which member gives a blank host its binaries, and what to do if none can.

use runbook_model::facts::{HostFacts, ServiceFacts};
use runbook_model::installation::binary_source::{donors, how_to_install};
use runbook_model::view::View;

use crate::support::*;

/// One member, changed like this, and the blank host 2.
fn beside(change: impl Fn(&mut HostFacts)) -> View {
    let mut view = healthy_cluster(1);
    change(facts(&mut view, 1));
    let blank = HostFacts {
        services: [("etcd".to_owned(), ServiceFacts::default())].into(),
        ..HostFacts::default()
    };
    view.hosts.insert(host(2), Ok(blank));
    view.specs.insert(host(2), spec(2));
    view
}

fn wrap(facts: &mut HostFacts, binary: Option<&str>) {
    let wrappers = &mut facts.binaries.wrappers;
    wrappers.insert("/usr/bin/etcd".to_owned(), binary.map(str::to_owned));
}

fn install_package(facts: &mut HostFacts) {
    let version = Some("3.5.16-4".to_owned());
    facts.packages.insert("etcd-server".to_owned(), version);
}

#[test]
fn a_member_gives_its_own_binaries_to_a_host_that_has_none() {
    let mut view = beside(|_| {});
    assert_eq!(donors(&view, &host(2)).len(), 1);
    facts(&mut view, 2).tools.push(tool("etcd"));
    assert!(donors(&view, &host(2)).is_empty());

    let unused_package = beside(|facts| {
        install_package(facts);
        wrap(facts, Some("/opt/etcd"));
    });
    assert_eq!(donors(&unused_package, &host(2)).len(), 1);
}

#[test]
fn what_cannot_be_copied_is_named() {
    for (view, expected) in [
        (beside(install_package), "the package etcd-server"),
        (beside(|facts| wrap(facts, None)), "is a script"),
        (beside(|facts| facts.arch = "aarch64".into()), "aarch64"),
        (beside(|facts| facts.tools.clear()), "to install etcd"),
    ] {
        assert!(donors(&view, &host(2)).is_empty(), "{expected}");
        let help = how_to_install(&view, &host(2));
        assert!(help.contains(expected), "{help}");
        assert!(help.contains("`etcd_install="), "{help}");
    }
}
