//! Commands for many clusters. Those in `real` work on members that run on this machine.

mod input;
mod passwords;
mod real;
mod review;
mod sites;
mod waves;

use std::fs;

use crate::local_cluster::LocalCluster;
use crate::pinned_etcd;
use crate::support::{CommandOutput, Sandbox};

pub const FLEET: [&str; 2] = ["--fleet", "inventory/*"];

/// Clusters whose inventories are in the directory `inventory`.
pub struct LocalFleet {
    members: LocalCluster,
    pub names: Vec<String>,
}

impl LocalFleet {
    /// Clusters of one member each. Deploys nothing.
    pub fn prepare(names: &[&str], variables: &str) -> Self {
        Self::with_size(names, 1, variables)
    }

    /// The same for tests that never deploy, so the pinned etcd isn't fetched for them.
    pub fn without_etcd(names: &[&str], variables: &str) -> Self {
        Self::prepare(names, &format!("etcd_bin_dir=/nowhere\n{variables}"))
    }

    /// The clusters' names start with `names`, and get a random ending.
    pub fn with_size(names: &[&str], size: usize, variables: &str) -> Self {
        let members = LocalCluster::without_inventories(names.len() * size);
        let root = members.sandbox.path().display().to_string();
        fs::create_dir(members.sandbox.path().join("inventory")).unwrap();
        let mut all = Vec::new();
        for (at, (name, ports)) in names.iter().zip(members.ports.chunks(size)).enumerate() {
            let name = members.name_with(name);
            let mut text = "[etcd]\n".to_owned();
            // All clusters use the same names for their hosts, as many real inventories do.
            for (number, (client, peer)) in (1..).zip(ports) {
                let dir = format!("{root}/e{}", at * size + number);
                text += &format!(
                    "etcd{number} etcd_client_port={client} etcd_peer_port={peer} etcd_data_dir={dir}/data etcd_config={dir}/etcd.conf etcd_pki_dir={dir}/pki"
                );
                if variables.contains("etcd_install=archive") {
                    text += &format!(" etcd_bin_dir={dir}/bin");
                }
                text.push('\n');
            }
            text += "[etcd:vars]\nansible_connection=local\netcd_address=127.0.0.1\netcd_service_manager=process\n";
            text += &pinned_etcd::inventory_line(variables);
            let file = format!("inventory/{name}.inv");
            members.sandbox.write(&file, (text + variables).as_bytes());
            all.push(name);
        }
        Self { members, names: all }
    }

    pub fn new(names: &[&str], variables: &str) -> Self {
        let fleet = Self::prepare(names, variables);
        fleet.deploy();
        fleet
    }

    pub fn deploy(&self) {
        std::thread::scope(|scope| {
            for at in 0..self.names.len() {
                let words = ["exec", "deploy", "-i"];
                scope.spawn(move || self.succeeds(&[&words[..], &[&self.inventory(at)]].concat()));
            }
        });
    }

    pub fn sandbox(&self) -> &Sandbox {
        &self.members.sandbox
    }

    pub fn inventory(&self, at: usize) -> String {
        format!("inventory/{}.inv", self.names[at])
    }

    /// Runs a command for the whole fleet.
    pub fn all(&self, words: &[&str]) -> CommandOutput {
        self.sandbox().runbook(&[words, &FLEET].concat())
    }

    #[track_caller]
    pub fn succeeds(&self, words: &[&str]) -> CommandOutput {
        self.members.succeeds(words)
    }

    /// Adds to an inventory.
    pub fn append(&self, at: usize, text: &str) {
        let path = self.sandbox().path().join(self.inventory(at));
        fs::write(&path, fs::read_to_string(&path).unwrap() + text).unwrap();
    }

    pub fn kill(&self, at: usize) {
        self.members.kill(at + 1);
    }
}

impl Drop for LocalFleet {
    fn drop(&mut self) {
        for name in &self.names {
            crate::support::remove_receipts(name);
        }
    }
}

/// The line of a table that starts with this name, with single spaces.
#[track_caller]
fn row(output: &CommandOutput, name: &str) -> String {
    let mut lines = output.stdout.lines();
    let line = lines.find(|line| line.starts_with(&format!("{name} ")));
    let line = line.unwrap_or_else(|| panic!("no `{name}`: {}{}", output.stdout, output.stderr));
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}
