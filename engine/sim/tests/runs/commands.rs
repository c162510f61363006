//! Plans and runs runbooks on a simulated cluster, like an operator's commands.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;

use runbook_dsl::checked::{CheckedRunbook, SourceText};
use runbook_dsl::{Loader, LoaderError};
use runbook_inventory::{Inventory, Overrides};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::binary_source::donors;
use runbook_model::plan::{EMBEDDED, Plan};
use runbook_model::view::View;
use runbook_plan::{
    BackupProblem, FileDigest, Files, Observer, PlanError, PlannedCluster, PlanningError,
    PreparedRequest, Request, Wanted, plan_cluster,
};
use runbook_run::world::Observe;
use runbook_run::{observe, refusal};
use runbook_sim::{ControlFile, SimWorld};
use serde_json::Value as Json;

use crate::refusals::exec::Playbooks;

pub const STORE: &str = "/backups";

/// A runbook with these lines, and the hooks in these procedures.
pub fn check_lines(lines: &str, hooks: &str, members: usize) -> Result<CheckedRunbook, String> {
    let source = |name: &str, text| SourceText { name: name.to_owned(), text };
    let own = format!("runbook own {{\nabout \"A test.\"\nedition 1\n{lines}\n}}\n");
    let hooks = (!hooks.is_empty()).then(|| source("site", format!("edition 1\n{hooks}")));
    let site =
        runbook_dsl::Site { hooks: hooks.as_slice(), has_single_member: members == 1, given: None };
    match runbook_dsl::check_for_site(source("own", own), site, &Embedded) {
        Ok((checked, _)) => Ok(checked),
        Err(problems) => Err(join(&problems)),
    }
}

/// The shipped runbooks, under the names that they have in the binary.
struct Embedded;

impl Loader for Embedded {
    fn template(&self, name: &str) -> Result<SourceText, LoaderError> {
        Playbooks.template(name)
    }

    fn import(&self, path: &str, from: &str) -> Result<SourceText, LoaderError> {
        Ok(SourceText { name: format!("{EMBEDDED}{path}"), ..Playbooks.import(path, from)? })
    }
}

fn join(problems: &[impl ToString]) -> String {
    let texts: Vec<_> = problems.iter().map(ToString::to_string).collect();
    texts.join("; ")
}

/// `runbook exec`, up to the plan.
pub struct Command<'a> {
    pub checked: &'a CheckedRunbook,
    pub inventory: &'a Inventory,
    pub arguments: BTreeMap<String, Json>,
    pub overrides: BTreeMap<String, String>,
    pub run: &'a str,
}

impl<'a> Command<'a> {
    pub const fn new(checked: &'a CheckedRunbook, inventory: &'a Inventory) -> Self {
        Self {
            checked,
            inventory,
            arguments: BTreeMap::new(),
            overrides: BTreeMap::new(),
            run: crate::plans::RUN,
        }
    }

    /// The plan, even if a guard refuses it.
    pub async fn planned(&self, world: &SimWorld) -> Result<PlannedCluster, Vec<PlanError>> {
        self.planned_through(world, Arc::new(world.clone())).await
    }

    /// The same, if `eyes` observes the hosts of `world`.
    pub async fn planned_through(
        &self,
        world: &SimWorld,
        eyes: Arc<impl Observe>,
    ) -> Result<PlannedCluster, Vec<PlanError>> {
        let request = Request {
            checked: self.checked,
            inventory: self.inventory,
            connection: &Overrides::default(),
            arguments: &self.arguments,
            limit: None,
            overrides: &self.overrides,
            run: self.run,
            tool: "0.0.0",
            files: &ControlFiles(world.model().control),
            now: 1_767_225_600,
        };
        let mut hosts = Hosts {
            world: eyes,
            declared: BTreeMap::new(),
            moves_peers: runbook_plan::moves_peers(self.checked),
            rounds: 0,
        };
        plan_cluster(&request, &mut hosts).await.map_err(|error| match error {
            PlanningError::Request(errors) | PlanningError::Plan(errors, _) => errors,
            PlanningError::Observer(never) => match never {},
        })
    }

    /// The plan, or why the run doesn't start.
    pub async fn plan(&self, world: &SimWorld) -> Result<Plan, String> {
        let PlannedCluster { plan, view } =
            self.planned(world).await.map_err(|errors| join(&errors))?;
        if refusal(&plan, &view).is_some() {
            let refusing = plan.requires.iter().filter(|guard| guard.refuses());
            let texts = refusing.map(|g| format!("{}: {}", g.text, g.verdict.headline()));
            return Err(join(&texts.collect::<Vec<_>>()));
        }
        world.edit(|model| model.declare_undos(&plan));
        Ok(plan)
    }
}

/// Finds out how etcd is installed, as on real hosts: an earlier command may have changed that.
struct Hosts<W> {
    world: Arc<W>,
    /// The members as the inventory describes them.
    declared: BTreeMap<HostName, MemberSpec>,
    moves_peers: bool,
    rounds: usize,
}

impl<W: Observe> Observer for Hosts<W> {
    type Error = Infallible;

    async fn observe(&mut self, prepared: &PreparedRequest<'_>) -> Result<View, Infallible> {
        let specs = prepared.members().iter();
        let specs: BTreeMap<_, _> = specs.map(|m| (m.host.clone(), m.clone())).collect();
        if self.declared.is_empty() {
            self.declared.clone_from(&specs);
        }
        self.rounds += 1;
        let view = observe(&self.world, prepared.needs(), &specs, 50).await;
        if specs.keys().all(|host| donors(&view, host).is_empty()) {
            return Ok(view);
        }

        // A blank host needs the digests of the members' binaries.
        let mut needs = prepared.needs().clone();
        needs.merge(prepared.needs_after(&view));
        Ok(observe(&self.world, &needs, &specs, 50).await)
    }

    async fn discover(&mut self, view: &View) -> Option<BTreeMap<HostName, MemberSpec>> {
        let mut members = view.installed_members(&self.declared);
        for (host, member) in &mut members {
            if member.switches_to_tls {
                member.switch_to_tls();
            } else if self.moves_peers {
                member.use_declared_peer_url(&self.declared[host]);
            }
        }
        (members != view.specs && self.rounds < 4).then_some(members)
    }
}

/// The simulated control host's files.
struct ControlFiles(BTreeMap<String, ControlFile>);

impl Files for ControlFiles {
    fn digest(&self, path: &str) -> Result<FileDigest, String> {
        let file = self.0.get(path).ok_or("No such file")?;
        Ok(FileDigest { size: file.size, sha256: file.sha256.clone() })
    }

    fn exists(&self, path: &str) -> bool {
        self.0.contains_key(path)
    }

    fn text(&self, _: &str) -> Option<String> {
        None
    }

    fn matching(&self, pattern: &str) -> Vec<String> {
        let paths = self.0.keys().filter(|path| path.starts_with(pattern));
        paths.cloned().collect()
    }

    fn backup(&self, wanted: &Wanted, run: &str) -> Result<String, BackupProblem> {
        match wanted {
            Wanted::New => Ok(format!("{STORE}/run={run}")),
            _ => self.matching(STORE).pop().ok_or_else(|| BackupProblem {
                why: "there is no backup".to_owned(),
                help: "take one".to_owned(),
            }),
        }
    }

    fn is_chosen_backup(&self, path: &str) -> bool {
        path.starts_with(STORE)
    }

    fn absolute(&self, path: &str) -> String {
        Path::new("/home/ops").join(path).display().to_string()
    }
}
