//! The shipped inventories are valid.

#![allow(clippy::unwrap_used)]

use runbook_inventory::{Inventory, InventorySpec, Overrides, StdFiles, load};
use runbook_model::host::{Install, MemberSpec, Scheme, ServiceManager};

fn load_shipped(name: &str) -> (Inventory, Vec<MemberSpec>) {
    let path = format!("{}/../../inventories/{name}", env!("CARGO_MANIFEST_DIR"));
    let inventory = load(&[InventorySpec::new(path)], &StdFiles::default())
        .unwrap_or_else(|e| panic!("{:?}", miette::Report::new(e)));
    assert_eq!(
        inventory.warnings_for(inventory.hosts(), &Default::default()),
        [],
        "{name} has warnings"
    );
    let members = inventory
        .members_of("etcd", &Overrides::default())
        .unwrap_or_else(|e| panic!("{:?}", miette::Report::new(e)));
    assert_eq!(members.len(), 3);
    (inventory, members)
}

#[test]
fn local_inventory_is_valid() {
    let (_, members) = load_shipped("local.inv");
    for (i, m) in members.iter().enumerate() {
        let n = i + 1;
        assert_eq!(
            (m.scheme, m.manager, m.cluster.as_str()),
            (Scheme::Https, ServiceManager::Process, "demo")
        );
        assert_eq!(m.client_url(), format!("https://127.0.0.1:{n}2379"));
        assert_eq!(m.peer_url(), format!("https://127.0.0.1:{n}2380"));
        assert!(
            m.data_dir.ends_with(&format!("/.demo/etcd{n}/data")) && !m.data_dir.contains(".."),
            "{}",
            m.data_dir
        );
        assert!(m.control_pki_dir.ends_with("/.demo/pki"), "{}", m.control_pki_dir);
    }
}

#[test]
fn production_inventories_are_equal_in_ini_and_yaml() {
    let (ini, from_ini) = load_shipped("prod.inv");
    let (yaml, from_yaml) = load_shipped("prod.yml");
    assert_eq!(from_ini, from_yaml);
    assert_eq!(from_ini[0].install, Install::Package { version: None });
    for host in ini.hosts() {
        let overrides = Overrides::default();
        assert_eq!(
            ini.connection(host, &overrides).unwrap(),
            yaml.connection(host, &overrides).unwrap()
        );
        assert!(ini.connection(host, &overrides).unwrap().r#become.is_some());
    }
}
