//! Two clusters on one machine. Other tests can't count on meeting a foreign member, because the
//! gate runs each in its own namespaces.

use std::fs;

use crate::local_cluster::LocalCluster;

#[runbook_test::needs(server)]
#[test]
fn a_restore_neither_uses_nor_changes_a_neighbor_with_the_same_member_name() {
    let neighbor = LocalCluster::new(1, 1);
    neighbor.etcdctl(&["put", "owner", "neighbor"]);
    let process = neighbor.pid(1).unwrap();

    let cluster = LocalCluster::new(1, 1);
    cluster.etcdctl(&["put", "owner", "us"]);
    cluster.succeeds(&["exec", "backup", "-i", "1.inv"]);
    cluster.kill(1);
    fs::remove_dir_all(cluster.sandbox.path().join("e1/data")).unwrap();

    // The only etcd that is still running is the neighbor's.
    let status = cluster.sandbox.runbook(&["status", "-i", "1.inv"]);
    assert_eq!(status.code, 3, "{}{}", status.stdout, status.stderr);
    cluster.succeeds(&["exec", "restore", "-i", "1.inv", "--yes"]);

    assert_eq!(cluster.etcdctl(&["get", "owner"]), "owner\nus\n");
    assert_eq!(neighbor.etcdctl(&["get", "owner"]), "owner\nneighbor\n");
    assert_eq!(neighbor.pid(1), Some(process));
}
