//! The real cluster of the short tier.

use std::fs;

use crate::local_cluster::LocalCluster;

#[runbook_test::needs(server, smoke)]
#[test]
fn deploys_backs_up_and_restores() {
    let cluster = LocalCluster::new(3, 3);
    cluster.etcdctl(&["put", "greeting", "hello"]);
    cluster.succeeds(&["exec", "backup", "-i", "3.inv"]);
    for n in 1..=3 {
        cluster.kill(n);
        fs::remove_dir_all(cluster.sandbox.path().join(format!("e{n}/data"))).unwrap();
    }
    cluster.succeeds(&["exec", "restore", "-i", "3.inv", "--yes"]);
    assert_eq!(cluster.etcdctl(&["get", "greeting"]), "greeting\nhello\n");
    assert_eq!(cluster.voters(), ["etcd1", "etcd2", "etcd3"]);
}
