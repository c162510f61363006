//! The shipped upgrade, as the planner plans it.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_inventory::Overrides;
use runbook_model::plan::Plan;
use runbook_plan::{FileDigest, Files, Request, plan, prepare};
use runbook_run::{observe, refusal};
use runbook_sim::{ControlFile, Model, SimWorld, run};

use crate::plans::RUN;
use crate::refusals::cluster_states::{case, inventory_with};
use crate::refusals::exec::check_shipped;

const ARCHIVE: &str = "/releases/etcd-v3.5.36-linux-amd64.tar.gz";
const SIZE: u64 = 20_512;

fn sha256() -> String {
    "ab".repeat(32)
}

struct OnlyArchive;

impl Files for OnlyArchive {
    fn digest(&self, path: &str) -> Result<FileDigest, String> {
        let size = SIZE;
        let sha256 = sha256();
        let digest = self.exists(path).then_some(FileDigest { size, sha256 });
        digest.ok_or_else(|| "No such file".to_owned())
    }
    fn exists(&self, path: &str) -> bool {
        path == ARCHIVE
    }
    fn text(&self, _: &str) -> Option<String> {
        None
    }
    fn matching(&self, pattern: &str) -> Vec<String> {
        vec![pattern.to_owned()]
    }
    fn absolute(&self, path: &str) -> String {
        path.to_owned()
    }
}

/// A cluster of three, and the plan that upgrades it.
pub fn planned() -> (Model, Plan) {
    let mut cluster = case(3, 3, |_| {});
    let archive = ControlFile { sha256: sha256(), size: SIZE, ..ControlFile::default() };
    cluster.model.control.insert(ARCHIVE.to_owned(), archive);
    let variables = format!(
        "etcd_bin_dir=/usr/bin\netcd_install=archive\netcd_archive={ARCHIVE}\netcd_archive_sha256={}\n",
        sha256()
    );
    let inventory = inventory_with(3, &variables);
    let members = inventory.members_of("etcd", &Overrides::default()).unwrap();
    cluster.specs = members.into_iter().map(|m| (m.host.clone(), m)).collect();
    let arguments = [("version", "3.5.36"), ("to", "/backups/before.db")];
    let request = Request {
        checked: &check_shipped("upgrade"),
        inventory: &inventory,
        connection: &Overrides::default(),
        arguments: &arguments.map(|(name, value)| (name.to_owned(), value.into())).into(),
        limit: None,
        overrides: &BTreeMap::new(),
        run: RUN,
        tool: "0.0.0",
        files: &OnlyArchive,
        now: 1_767_225_600,
    };
    run(async {
        let world = Arc::new(SimWorld::new(cluster.model.clone()));
        let prepared = prepare(&request).unwrap();
        let view = observe(&world, prepared.needs(), &cluster.specs, 50).await;
        let plan = plan(&prepared, &view).unwrap();
        assert_eq!(refusal(&plan, &view), None);
        (world.model(), plan)
    })
}
