//! The simulated cluster of a test, from its `given` lines.

use runbook_dsl::test_spec::TestSetup;
use runbook_inventory::{Inventory, Overrides};
use runbook_model::host::{HostName, MemberSpec};
use runbook_operations::context::{Failure, exit};
use runbook_plan::PreparedRequest;
use runbook_sim::scenario::InitialState;
use runbook_sim::{ControlFile, Model};

use super::files::SimulatedFiles;
use crate::command::simulated::files::{is_new_backup, simulated_digest};
use crate::command::simulated::given::{add_snapshots, described_model, described_state};

/// The cluster before the run.
///
/// # Errors
/// An inventory variable that is invalid for a member.
pub(super) fn initial_state(
    given: &TestSetup,
    inventory: &Inventory,
    files: &SimulatedFiles,
    prepared: &PreparedRequest<'_>,
) -> Result<Model, Failure> {
    let mut specs = member_specs(given, inventory)?;
    let fresh = specs.split_off(given.members);
    let mut state = described_state(given, specs, fresh, prepared);
    add_snapshots(&mut state, prepared, |path| files.state(path));
    add_control_files(&mut state, files, prepared);
    Ok(described_model(&state, given))
}

fn member_specs(given: &TestSetup, inventory: &Inventory) -> Result<Vec<MemberSpec>, Failure> {
    let hosts = (1..=given.members + given.fresh).map(|n| HostName::new(format!("etcd{n}")));
    let specs = hosts.map(|host| inventory.member_spec(&host, "etcd", &Overrides::default()));
    specs
        .collect::<Result<_, _>>()
        .map_err(|errors| Failure::all(exit::BAD_INPUT, errors.into_problems()))
}

/// The other files that the run reads.
fn add_control_files(
    state: &mut InitialState,
    files: &SimulatedFiles,
    prepared: &PreparedRequest<'_>,
) {
    let ca = files.ca_certificate();
    state.control.extend(ca.map(|path| (path, ControlFile::default())));
    for path in prepared.upload_sources() {
        // The run saves a new backup itself.
        if files.is_missing(&path) || is_new_backup(&path) {
            continue;
        }
        let file =
            ControlFile { sha256: simulated_digest(&path), size: 20_512, ..ControlFile::default() };
        state.control.insert(path, file);
    }
}
