//! Gives the simulated members the files and binaries that `deploy` would have installed.

use std::collections::BTreeMap;

use runbook_etcd::{Format, SettingsFile, flag_of};
use runbook_model::action::Action;
use runbook_model::host::{Install, MemberSpec};
use runbook_model::plan::Plan;
use runbook_model::version::Version;
use runbook_operations::plan::observation::plan_simulated;
use runbook_plan::{Files as _, Request};
use runbook_sim::scenario::InitialState;
use runbook_sim::{Model, SimWorld};

use super::cluster::Simulator;
use super::files::AssumedFiles;
use super::states::{Flaw, State, wanted_versions};

const DEFAULT_PEER_PORT: u16 = 2380;
const OTHER_PEER_PORT: u16 = 12380;

impl Simulator<'_> {
    /// Otherwise each plan would rewrite the members' files, and restart them.
    pub fn install_like_deploy(
        &self,
        model: &mut Model,
        spec: &MemberSpec,
        state: &State,
        files: &AssumedFiles,
    ) {
        let mut deployments = self.deployments.borrow_mut();
        let deployment =
            deployments.entry(state.version).or_insert_with(|| self.plan_deploy(state));
        let work = deployment.iter().flat_map(Plan::steps).flat_map(|step| &step.work);
        let own = work.filter(|work| work.host == spec.host);
        let writes_files = state.flaw != Some(Flaw::InstalledByHand);
        for planned in own.flat_map(|work| &work.actions) {
            let Some(host) = model.hosts.get_mut(&spec.host) else {
                return;
            };
            match &planned.action {
                Action::WriteFile { path, content, access } if writes_files => {
                    let old = host.files.get(path).and_then(|file| file.content.as_deref());
                    let text = match content.text() {
                        Some(text) if *path == spec.config => {
                            let port = as_it_runs(spec, state.flaw).peer_port;
                            let text =
                                text.replace(&format!(":{}", spec.peer_port), &format!(":{port}"));
                            running_settings(&text, old.unwrap_or_default(), spec, state.flaw)
                        }
                        text => text.map(str::to_owned),
                    };
                    if let Some(text) = text {
                        model.replace_file(spec, path, &text, access);
                    }
                }
                Action::InstallArchive { bin_dir, .. } if writes_files => {
                    model.install_binaries(&spec.host, bin_dir, &state.version.to_string());
                }
                Action::InstallPackages { packages } => {
                    for (name, _) in packages {
                        host.packages.insert(name.clone(), state.version.to_string());
                    }
                }
                Action::Upload { source, dest, .. } => {
                    if let Some((file, digest)) =
                        host.files.get_mut(dest).zip(files.digest(source).ok())
                    {
                        file.sha256 = digest.sha256;
                        file.size = digest.size;
                    }
                }
                _ => {}
            }
        }
    }

    /// The version that the run asks for, if it can't install that itself.
    pub fn replaced_version(&self) -> Option<Version> {
        let mut specs = self.specs.iter();
        if specs.any(|spec| spec.install != Install::Present) {
            return None;
        }
        wanted_versions(self).first().copied()
    }

    pub fn install_programs(&self, model: &mut Model, state: &State) {
        // Even if etcd is already there, its user may not be.
        for name in &state.blank {
            model.hosts.entry(name.clone()).or_default().users.clear();
        }
        let version = self.replaced_version().unwrap_or(state.version);
        for tool in model.hosts.values_mut().flat_map(|host| &mut host.tools) {
            tool.version = version.to_string();
            tool.restore_bump &= version >= Version::new(3, 5, 10)
                || (Version::new(3, 4, 27)..Version::new(3, 5, 0)).contains(&version);
        }
    }

    fn plan_deploy(&self, state: &State) -> Option<Plan> {
        let files = AssumedFiles::new(&[], &self.specs, &[state.version]);
        let specs = self.specs.iter().map(|spec| (spec.host.clone(), spec.clone()));
        let blank = InitialState {
            fresh: specs.collect(),
            version: Some(state.version.to_string()),
            ..InitialState::default()
        };
        let request = Request {
            checked: &self.deploy,
            arguments: &BTreeMap::new(),
            overrides: &BTreeMap::new(),
            limit: None,
            ..self.inputs.request(&files)
        };
        let planned = runbook_sim::run(async {
            plan_simulated(&request, &SimWorld::new(blank.model()), |_, _| {}).await
        });
        Some(planned.ok()?.plan)
    }
}

/// The member with the settings that it still has, if they differ from the inventory's.
pub fn as_it_runs(spec: &MemberSpec, flaw: Option<Flaw>) -> MemberSpec {
    let mut spec = spec.clone();
    if matches!(flaw, Some(Flaw::DefaultSettings | Flaw::InstalledByHand)) {
        spec.quota_bytes = None;
    }
    if flaw == Some(Flaw::OtherPeerPort) {
        spec.peer_port =
            if spec.peer_port == DEFAULT_PEER_PORT { OTHER_PEER_PORT } else { DEFAULT_PEER_PORT };
    }
    spec
}

/// The settings of `deploy`, for the members that the simulated cluster has.
fn running_settings(
    deployed: &str,
    simulated: &str,
    spec: &MemberSpec,
    flaw: Option<Flaw>,
) -> Option<String> {
    let file = |text| SettingsFile::new("", Format::Environment, text);
    let mut deployed = file(deployed);
    let simulated = file(simulated).settings().ok()?;
    let members = simulated.get("initial-cluster")?;
    deployed = deployed.set("initial-cluster", members).ok()?;
    deployed = deployed.set("initial-cluster-token", "unknown").ok()?;
    if flaw == Some(Flaw::DefaultSettings) {
        let extra = spec.extra.iter().filter_map(|(name, _)| flag_of(name));
        for flag in extra.chain(["quota-backend-bytes".to_owned()]) {
            deployed = deployed.remove(&flag).ok()?;
        }
    }
    Some(deployed.text)
}
