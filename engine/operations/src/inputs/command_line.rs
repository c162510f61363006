//! The operator's options, for the commands that messages suggest.

use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::CheckedRunbook;
use runbook_inventory::{inline_pairs, is_secret_name};
use runbook_model::advice::command::{Command, EXEC, PLAN};
use runbook_model::later_run::value_text;
use runbook_model::plan::Plan;
use runbook_model::saved_plan::PlanRequest;
use runbook_model::secret::MASK;
use runbook_report::review::Footer;
use runbook_text::url::mask_passwords;
use serde_json::Value as Json;

use super::library::EMBEDDED;
use super::request::{
    ClusterRequest, ConnectionOptions, InventoryRequest, MEMBER_GROUP, RunHosts, RunbookRequest,
    VariableOptions,
};
use super::secret_variables;
use crate::context::Context;

pub use runbook_model::shell::quote as quoted;

/// The footer of a plan.
pub fn footer(request: &RunbookRequest, plan: &Plan, context: &Context) -> Footer {
    Footer {
        command: with_runbook(EXEC.on(""), request, plan, context).to_string(),
        digest: None,
        origin: Vec::new(),
    }
}

/// The command with everything that goes into the plan, except for secrets.
pub fn with_runbook(
    command: Command,
    request: &RunbookRequest,
    plan: &Plan,
    context: &Context,
) -> Command {
    with_request(command, request, &|name| is_secret(name, plan), context)
}

/// The same for a request that has no plan.
pub fn request_command(
    command: Command,
    request: &RunbookRequest,
    runbook: &CheckedRunbook,
    context: &Context,
) -> Command {
    let is_secret = |name: &str| {
        let mut parameters = runbook.settable_parameters().into_iter();
        parameters.any(|p| p.name.value == name && *p.ty.item() == Type::Secret)
    };
    with_request(command, request, &is_secret, context)
}

pub(crate) fn with_request(
    command: Command,
    request: &RunbookRequest,
    is_secret: &dyn Fn(&str) -> bool,
    context: &Context,
) -> Command {
    let InventoryRequest { inventory, limit, variables } = &request.inventory;
    let mut options = connection_flags(inventory, variables, &request.connection);
    for (flag, value) in [("--group", &request.group), ("-l", limit)] {
        options.extend(value.iter().map(|value| format!(" {flag} {}", quoted(value))));
    }
    let is_secret = |name: &str| is_secret(name) || variables.inherited_secrets.contains(name);
    let values = variables.printed_extra().map(|given| without_secrets(given, is_secret, context));
    Command { options, reason: request.reason.clone(), ..command }
        .operand(&request.runbook)
        .variables(values)
        .overrides(&request.overrides)
}

/// The `-e` options as given, without secrets.
fn extra_flags(variables: &VariableOptions, context: &Context) -> String {
    let is_secret = |name: &str| variables.inherited_secrets.contains(name);
    let flag =
        |given: &String| format!(" -e {}", quoted(&without_secrets(given, is_secret, context)));
    variables.printed_extra().map(flag).collect()
}

/// A value of `-e`, masked from its first secret on: a secret may look like further pairs. A file
/// (`@FILE`) is named, not read.
fn without_secrets(given: &str, is_secret: impl Fn(&str) -> bool, context: &Context) -> String {
    let is_secret = |name: &str| {
        is_secret(name)
            || secret_variables::is_masked(name, context)
            || name.starts_with("ansible_") && is_secret_name(name)
    };
    let given = &mask_passwords(given);
    let pairs = inline_pairs(given);
    let Some((first, _)) = pairs.iter().find(|(name, _)| is_secret(name)) else {
        return given.to_owned();
    };
    if !given.trim_start().starts_with('{') {
        let before = given.find(&format!("{first}=")).unwrap_or(0);
        return format!("{}{first}={MASK}", &given[..before]);
    }
    let mask = |(name, value): (String, Json)| {
        (name.clone(), if is_secret(&name) { MASK.into() } else { value })
    };
    Json::from_iter(pairs.into_iter().map(mask)).to_string()
}

/// Whether the plan masks this parameter.
pub fn is_secret(name: &str, plan: &Plan) -> bool {
    let mut all = plan.parameters.iter();
    let mut of_later_runs = plan.then.iter().flat_map(|later| &later.secrets);
    all.any(|p| p.name == name.trim() && p.value.starts_with(MASK))
        || of_later_runs.any(|secret| secret == name.trim())
}

/// Flags that make another command work on the same cluster.
pub fn cluster_flags(
    inventory: &InventoryRequest,
    connection: &ConnectionOptions,
    group: &str,
) -> String {
    let flags = connection_flags(&inventory.inventory, &inventory.variables, connection);
    match group {
        MEMBER_GROUP => flags,
        group => format!("{flags} --group {}", quoted(group)),
    }
}

/// Flags that make another command reach the same hosts in the same way, quoted for a shell.
pub fn connection_flags(
    inventory: &[String],
    variables: &VariableOptions,
    connection: &ConnectionOptions,
) -> String {
    let mut words: Vec<String> = Vec::new();
    match &variables.stateful_set {
        Some(set) => words.push(set.flags.clone()),
        None => words.extend(inventory.iter().map(|name| format!("-i {}", quoted(name)))),
    }
    for (flag, value) in [
        ("-u", &connection.user),
        ("--private-key", &connection.private_key),
        ("-c", &connection.transport),
        ("--become-user", &connection.become_user),
        ("-T", &connection.timeout.map(|seconds| seconds.to_string())),
    ] {
        if let Some(value) = value {
            words.extend([flag.to_owned(), quoted(value)]);
        }
    }
    words.extend(connection.r#become.then(|| "-b".to_owned()));
    words.extend(connection.ask_become_pass.then(|| "-K".to_owned()));
    let words = words.iter().map(|word| format!(" {word}"));
    words.chain([unstored_flags(variables, connection)]).collect()
}

/// The flags that journals and saved plans don't keep, and that have to be passed again.
pub fn unstored_flags(variables: &VariableOptions, connection: &ConnectionOptions) -> String {
    let path = |file: &Option<std::path::PathBuf>| {
        Vec::from_iter(file.iter().map(|f| f.display().to_string()))
    };
    let text = |value: &Option<String>| Vec::from_iter(value.clone());
    let with_values = [
        ("--ssh-common-args", text(&connection.ssh_common_args)),
        ("--ssh-extra-args", text(&connection.ssh_extra_args)),
        ("--connection-password-file", path(&connection.connection_password_file)),
        ("--become-password-file", path(&connection.become_password_file)),
        ("--vault-password-file", variables.vault_password_file.clone()),
        ("--vault-id", variables.vault_id.clone()),
        ("--playbook-dir", text(&variables.playbook_dir)),
    ];
    let mut flags = String::new();
    for (flag, values) in with_values {
        flags.extend(
            values.iter().map(|value| format!(" {flag} {}", quoted(&mask_passwords(value)))),
        );
    }
    flags.extend(connection.ask_pass.then_some(" -k"));
    flags.extend(variables.ask_vault_pass.then_some(" -J"));
    flags
}

/// The flags of the commands that continue a run. `reach` are those that reach its hosts. A journal
/// keeps no secret, so the files that may have had one are named again.
pub fn continuation_flags(
    reach: String,
    variables: &VariableOptions,
    plan: &Plan,
    context: &Context,
) -> String {
    let has_secrets = plan.parameters.iter().any(|one| is_secret(&one.name, plan))
        || !secret_variables::flags(context).is_empty();
    let files = variables.extra.iter().filter(|given| has_secrets && given.starts_with('@'));
    files.fold(reach, |flags, file| format!("{flags} -e {}", quoted(file)))
}

/// The command that makes the plan again.
pub fn plan_again(asked: &PlanRequest, file: &str, context: &Context) -> String {
    let runbook = asked.runbook.strip_prefix(EMBEDDED).unwrap_or(&asked.runbook);
    let mut words = vec![PLAN.on("").operand(runbook).to_string()];
    let mut flag = |name: &str, value: &str| words.extend([name.to_owned(), quoted(value)]);
    for inventory in &asked.inventory {
        flag("-i", inventory);
    }
    for (name, value) in &asked.arguments {
        flag("-e", &format!("{name}={}", value_text(value)));
    }
    if !asked.variables.is_empty() {
        flag("-e", &Json::from_iter(asked.variables.clone()).to_string());
    }
    for name in &asked.secrets {
        flag("-e", &format!("{name}=SECRET"));
    }
    if let Some(limit) = &asked.limit {
        flag("-l", limit);
    }
    if let Some(group) = &asked.group {
        flag("--group", group);
    }
    for name in asked.overrides.keys() {
        flag("--override", name);
    }
    // One `--reason` is for all of them.
    if let Some(reason) = asked.overrides.values().next() {
        flag("--reason", reason);
    }
    for (name, value) in [
        ("-u", &asked.login.user),
        ("--private-key", &asked.login.private_key),
        ("-c", &asked.login.transport),
        ("--become-user", &asked.login.become_user),
    ] {
        if let Some(value) = value {
            flag(name, value);
        }
    }
    words.extend(asked.login.r#become.then(|| "-b".to_owned()));
    words.extend(asked.login.ask_become_pass.then(|| "-K".to_owned()));
    words.extend(["-o".to_owned(), quoted(file)]);
    words.join(" ") + &secret_variables::flags(context)
}

/// `runbook exec FILE ...` for a saved plan. Secrets have to be passed again.
pub fn exec_saved(
    file: &str,
    digest: &str,
    secrets: &[String],
    request: &RunbookRequest,
    context: &Context,
) -> String {
    let mut command = EXEC.on("").operand(file).option("--digest", digest).to_string();
    for name in secrets {
        command += &format!(" -e {name}=SECRET");
    }
    command += &secret_variables::flags(context);
    if request.connection.ask_become_pass {
        command += " -K";
    }
    command + &unstored_flags(&request.inventory.variables, &request.connection)
}

impl RunHosts {
    /// The flags that make another command ask the same hosts.
    pub fn flags(&self) -> String {
        let group = self.group.as_deref().unwrap_or(MEMBER_GROUP);
        cluster_flags(&self.inventory_or_default(), &self.connection, group)
    }
}

impl ClusterRequest {
    /// The flags that make another command work on the same cluster.
    pub fn flags(&self, context: &Context) -> String {
        let flags = cluster_flags(&self.inventory, &self.connection, &self.group);
        flags + &extra_flags(&self.inventory.variables, context)
    }
}
