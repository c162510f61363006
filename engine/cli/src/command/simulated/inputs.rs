//! Reads the runbook, the inventory and `--given`. Nothing else has to exist.

use std::collections::BTreeMap;

use runbook_dsl::Given;
use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::CheckedRunbook;
use runbook_dsl::test_spec::TestSetup;
use runbook_inventory::{Inventory, Overrides};
use runbook_model::host::HostName;
use runbook_operations::context::{Context, Failure};
use runbook_operations::inputs::inventories;
use runbook_operations::inputs::request::RunbookRequest;
use runbook_operations::inputs::runbooks::{read_with_given, read_with_hooks};
use runbook_plan::{Files, PlanErrorKind, Request, prepare};
use runbook_report::plan::DRY_RUN;
use serde_json::Value as Json;

use super::files::{AssumedFiles, placeholder};
use super::given::literal_json;

pub struct SimulationInputs {
    /// With the values of `--given`.
    pub command_line: RunbookRequest,
    pub run: String,
    pub checked: CheckedRunbook,
    pub inventory: Inventory,
    pub arguments: BTreeMap<String, Json>,
    overrides: BTreeMap<String, String>,
    pub connection: Overrides,
    limit: Option<String>,
    now: i64,
    /// The lines of `--given`, as the plan shows them.
    pub given_lines: Vec<String>,
    pub given: TestSetup,
}

impl SimulationInputs {
    pub fn read(
        request: &RunbookRequest,
        lines: &[String],
        context: &Context,
    ) -> Result<Self, Failure> {
        let checked = read_with_hooks(request, context)?;
        let (mut inventory, mut extra) = inventories::read_for_runbook(request, &checked, context)?;
        check_size(member_group(&inventory).len())?;
        let mut given = TestSetup::default();
        let mut command_line = request.clone();
        if !lines.is_empty() {
            given = check_given(request, lines, &inventory, context)?;
            if !(given.variables.is_empty() && given.parameters.is_empty()) {
                command_line = with_given_values(request, &given)?;
                (inventory, extra) =
                    inventories::read_for_runbook(&command_line, &checked, context)?;
            }
        }
        let reason = request.reason.as_deref().unwrap_or("given");
        let overrides = request.overrides.iter().chain(&given.overrides);
        let mut inputs = Self {
            command_line,
            run: DRY_RUN.to_owned(),
            overrides: overrides.map(|name| (name.clone(), reason.to_owned())).collect(),
            checked,
            inventory,
            arguments: extra.parameters,
            connection: inventories::overrides(&request.connection),
            limit: request.inventory.limit.clone(),
            now: (context.environment.dry_run_time_s)
                .unwrap_or_else(|| jiff::Timestamp::now().as_second()),
            given_lines: Given::without_values(lines),
            given,
        };
        inputs.fill_missing_parameters();
        Ok(inputs)
    }

    /// The inputs of the run with this number, which follows this one. `--given` still applies.
    pub fn read_later(
        self,
        request: &RunbookRequest,
        number: usize,
        context: &Context,
    ) -> Result<Self, Failure> {
        Ok(Self {
            // The simulated hosts keep the receipts of earlier runs.
            run: format!("{DRY_RUN}-{number}"),
            given_lines: self.given_lines,
            given: self.given,
            ..Self::read(request, &[], context)?
        })
    }

    /// A reviewer has neither the run's files nor its secrets, and the plan doesn't depend on them.
    fn fill_missing_parameters(&mut self) {
        let errors = prepare(&self.request(&AssumedFiles::default())).err().unwrap_or_default();
        for parameter in self.checked.settable_parameters() {
            let name = &parameter.name.value;
            let is_missing = errors.iter().any(|error| {
                matches!(error.kind(), PlanErrorKind::MissingParameter { name: other, .. } if other == name)
            });
            if is_missing && matches!(parameter.ty, Type::Path | Type::Backup | Type::Secret) {
                self.arguments.insert(name.clone(), placeholder(name).into());
            }
        }
    }

    pub fn request<'a>(&'a self, files: &'a dyn Files) -> Request<'a> {
        Request {
            checked: &self.checked,
            inventory: &self.inventory,
            connection: &self.connection,
            arguments: &self.arguments,
            limit: self.limit.as_deref(),
            overrides: &self.overrides,
            run: &self.run,
            tool: crate::version::TOOL,
            files,
            now: self.now,
        }
    }
}

/// The simulated hosts are set up as `deploy` would, and each member's settings depend on all others.
pub(super) fn check_size(count: usize) -> Result<(), Failure> {
    const MAX_MEMBERS: usize = 30;
    if count > MAX_MEMBERS {
        return Err(Failure::input(
            format!("at most {MAX_MEMBERS} members can be simulated, and the group has {count}"),
            "if these are several clusters, choose one with `--group`".to_owned(),
        ));
    }
    Ok(())
}

pub fn member_group(inventory: &Inventory) -> Vec<HostName> {
    let hosts = inventory.hosts_of(inventory.resolve_group("etcd"));
    hosts.unwrap_or_default()
}

fn check_given(
    request: &RunbookRequest,
    lines: &[String],
    inventory: &Inventory,
    context: &Context,
) -> Result<TestSetup, Failure> {
    let group = member_group(inventory);
    let members: Vec<_> = group.iter().map(ToString::to_string).collect();
    let others = inventory.hosts().iter().filter(|host| !group.contains(host));
    let given = Given {
        lines,
        members: &members,
        other_hosts: &others.map(ToString::to_string).collect::<Vec<_>>(),
    };
    let checked = read_with_given(request, Some(given), context)?;
    let setup = checked.tests().first().map(|test| test.given.clone());
    let setup = setup.unwrap_or_default();
    if !setup.missing_hosts.is_empty() {
        return Err(Failure::input(
            "`--offline` can't simulate a member that the inventory lacks",
            "put `given inventory without HOST` into a test of the runbook, and run `runbook test`"
                .to_owned(),
        ));
    }
    if !setup.groups.is_empty() || setup.members.max(setup.fresh) > group.len() {
        return Err(Failure::input(
            "`--given` can't say how many hosts there are: the inventory does",
            format!("change the inventory instead; its members' group has {}", members.join(", ")),
        ));
    }
    Ok(setup)
}

/// `given param` and `given var` mean the same as `-e`.
fn with_given_values(
    request: &RunbookRequest,
    given: &TestSetup,
) -> Result<RunbookRequest, Failure> {
    let mut values = serde_json::Map::new();
    for (name, value) in &given.parameters {
        values.insert(name.clone(), literal_json(value));
    }
    for ((host, name), value) in &given.variables {
        let value = literal_json(value);
        let is_for_all = given.named_hosts.iter().all(|other| {
            let own = given.variables.get(&(Some(other.clone()), name.clone()));
            own.is_some_and(|own| literal_json(own) == value)
        });
        if host.is_some() && !is_for_all {
            return Err(Failure::input(
                format!("`--given` can only set `{name}` for all hosts"),
                "set it for a single host in a second inventory, and pass both with `-i`"
                    .to_owned(),
            ));
        }
        values.insert(name.clone(), value);
    }
    let mut request = request.clone();
    let extra = &mut request.inventory.variables.extra;
    extra.push(Json::Object(values).to_string());
    Ok(request)
}
