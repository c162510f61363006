//! Hosts that are too old to be changed.

use runbook_model::guard::Guard;

use crate::support::*;

#[test]
fn refuses_hosts_older_than_rhel_7() {
    let guard = Guard::InstallationMatches { members: all(3), installs: vec![] };
    for (systemd, coreutils, verdict, text) in [
        (219, "stat (GNU coreutils) 8.22", "holds", "3 of 3"),
        (257, "stat (GNU coreutils) 9.1", "holds", "3 of 3"),
        (257, "stat (uutils coreutils) 0.2.2", "holds", "3 of 3"),
        (215, "stat (GNU coreutils) 8.23", "violated", "`etcd2` has systemd 215, which is too old"),
        (
            219,
            "stat (GNU coreutils) 8.4",
            "violated",
            "`etcd2` has coreutils 8.4, which is too old",
        ),
        (252, "", "violated", "`etcd2` has no coreutils"),
    ] {
        let view = three(|view| {
            facts(view, 2).systemd_version = Some(systemd);
            facts(view, 2).coreutils = Some(coreutils.to_owned());
        });
        expect(&guard, &view, verdict, text);
    }
}
