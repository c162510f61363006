//! `runbook adopt`.

mod containers;
mod ini_text;
mod pod_inventory;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::Args;
use miette::Diagnostic;
use runbook_model::cluster::MemberProbe;
use runbook_model::facts::HostError;
use runbook_model::pod::KubectlFault;
use runbook_operations::cluster::observe::denied_access;
use runbook_text::limited;

use runbook_model::installation::BECOME_HELP;
use runbook_model::view::View;
use runbook_operations::cluster::observe::observe_cluster;
use runbook_operations::context::{Context, Failure, exit};
use runbook_operations::health::examination::{Depth, examine};
use runbook_operations::health::shipped_runbooks::{Readiness, plan_all};
use runbook_operations::inputs::ansible;
use runbook_operations::inputs::request::{ClusterRequest, InventoryRequest};
use runbook_report::text::escape;
use runbook_text::file::replace;

use self::containers::Containers;
use super::status::StatusFormat;
use super::{CommandResult, status};
use crate::args::stateful_set::{Pods, StatefulSetArgs};
use crate::args::{ConnectionArgs, VariableArgs};
use crate::ui::output::print;

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Examples:
  runbook adopt 10.0.0.11 -o prod.inv
  runbook adopt 10.0.0.11 -u ops --become -o prod.inv
  runbook adopt localhost -c local -o app.inv    # containers on the control node
  runbook adopt -i hosts.ini -o etcd.inv         # only what hosts.ini lacks
  runbook adopt --statefulset etcd -n milvus -o milvus.inv

Finds out how etcd is installed on the members' hosts, and writes an inventory that says the same.
Then it shows the cluster's health, and which shipped runbooks would work now. Changes nothing on
any host. If FILE exists, it isn't replaced: the differences are shown.")]
pub struct AdoptArgs {
    /// Address of a member's host; the other members are found
    #[arg(value_name = "ADDRESS", conflicts_with = "statefulset")]
    pub addresses: Vec<String>,
    // Not InventoryArgs: RUNBOOK_INVENTORY must not change what ADDRESS means.
    /// Your inventory; only what it lacks is written
    #[arg(short, long, value_name = "INV", conflicts_with = "addresses")]
    pub inventory: Vec<String>,
    /// Inventory group of the members
    #[arg(long, value_name = "GROUP", default_value = "etcd")]
    pub group: String,
    /// Inventory to write; without it, the inventory is printed
    #[arg(short, long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    pub stateful_set: StatefulSetArgs,
    #[command(flatten)]
    pub connection: ConnectionArgs,
    #[command(flatten)]
    pub variables: VariableArgs,
    /// Use a client certificate from a member's host without asking
    #[arg(short, long)]
    pub yes: bool,
}

impl AdoptArgs {
    fn cluster(&self, inventory: Vec<String>) -> ClusterRequest {
        ClusterRequest {
            inventory: InventoryRequest::new(inventory, &self.variables.options()),
            connection: self.connection.options(),
            group: self.group.clone(),
        }
    }
}

/// Exits like `runbook status` with the new inventory, or with 3 if an existing one differs.
pub fn run(args: &AdoptArgs, context: &Context) -> CommandResult {
    if args.yes {
        context.allow_host_certificate();
    }
    let pods = Pods::find(&args.stateful_set, &args.cluster(Vec::new()), context)?;
    let own = &match pods {
        Some(_) => Vec::new(),
        None => own_inventory(args, context)?,
    };
    let mut known = match &pods {
        Some(pods) => pods.request(&args.cluster(Vec::new())),
        None if own.is_empty() => args.cluster(vec![format!("{},", args.addresses.join(","))]),
        None => args.cluster(own.clone()),
    };
    let mut view = observe_cluster(&known, context)?;
    let containers = if own.is_empty() { Containers::find(&view)? } else { None };
    if let Some(containers) = &containers {
        known = containers.request(&known);
        view = observe_cluster(&known, context)?;
    }
    check_found(&view, &known, context)?;
    if pods.is_none() && own.is_empty() && !view.platform().has_own_host() {
        return Err(Failure::usage("pods have no address to adopt", "pass `--statefulset NAME`"));
    }
    let address = containers.as_ref().map(|containers| &containers.host);
    let text = match &pods {
        Some(pods) => pod_inventory::inventory(pods, &view, &args.group),
        None if own.is_empty() => ini_text::whole_inventory(&view, &known, address),
        None => ini_text::missing_parts(&view, &known),
    };
    let Some(out) = &args.out else {
        print(&text)?;
        return Ok(exit::OK);
    };
    let mut inventory = own.clone();
    if text.is_empty() {
        eprintln!("{}: lacks nothing, so nothing was written\n", own.join(", "));
    } else {
        if let Some(existing) = read_existing(out)? {
            return compare(&existing, &text, out);
        }
        write(out, &text)?;
        inventory.push(out.display().to_string());
        eprintln!("{}: written\n", out.display());
    }
    // Shows that the inventory is enough.
    let mut cluster = args.cluster(inventory);
    if containers.is_some() {
        cluster.inventory.variables.take(&["etcd_container"]);
    }
    let examined = examine(&cluster, Depth::Quick, context)?;
    // Without this line, the name depends on which files are next to the inventory.
    if let Some(member) =
        examined.view.specs.values().next().filter(|_| own.is_empty() && !text.contains(CLUSTER))
    {
        write(out, &format!("{text}{CLUSTER}{}\n", member.cluster))?;
    }
    let code = status::show(&examined, StatusFormat::Table, context)?;
    // In an outage, the last line is the advice.
    if code == exit::OK {
        show_runbooks(&cluster, &view, context)?;
    }
    Ok(code)
}

const CLUSTER: &str = "etcd_cluster=";

/// An inventory without the cluster's name, which the hosts don't decide.
fn read_existing(path: &Path) -> Result<Option<String>, Failure> {
    match limited::read_text(path, limited::INVENTORY) {
        Ok(text) => {
            Ok(Some(text.split_inclusive('\n').filter(|line| !line.starts_with(CLUSTER)).collect()))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => {
            Err(Failure::input(format!("cannot read `{}`: {error}", path.display()), None))
        }
    }
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    replace(path, text.as_bytes(), 0o644).map_err(|error| {
        Failure::input(format!("cannot write `{}`: {error}", path.display()), None)
    })
}

/// Fails if the hosts don't show enough for an inventory.
fn check_found(view: &View, cluster: &ClusterRequest, context: &Context) -> Result<(), Failure> {
    // An inventory of pods has none of etcd's settings, so it needs no member that runs.
    let is_out_of_order = |(host, probe): (_, &MemberProbe)| {
        matches!(probe, MemberProbe::Silent { cause, .. } if cause.is_about_member())
            || matches!(
                view.hosts.get(host),
                Some(Err(HostError::Kubectl { fault: KubectlFault::NotFound, .. }))
            )
    };
    if view.platform().is_orchestrated() && view.cluster.members.iter().all(is_out_of_order) {
        return Ok(());
    }
    check_readable(view)?;
    check_whole(view, cluster)?;
    let Some((code, why)) = obstacle(view) else {
        return Ok(());
    };
    if view.member_list().is_none() && context.lacks_host_certificate() {
        return Err(Failure::with_message(
            code,
            "the members can't be queried without a client certificate, so there is nothing to write",
            "add `--yes` to use the certificate that is named above".to_owned(),
        ));
    }
    show_status(cluster, context)?;
    Err(Failure::with_message(
        code,
        format!("{why}, so there is nothing to write"),
        "fix what is shown above, then run the same command again".to_owned(),
    ))
}

fn show_status(cluster: &ClusterRequest, context: &Context) -> CommandResult {
    let examined = examine(cluster, Depth::Quick, context)?;
    status::show(&examined, StatusFormat::Table, context)
}

fn show_runbooks(cluster: &ClusterRequest, view: &View, context: &Context) -> Result<(), Failure> {
    if let Some(denial) = denied_access(cluster, context)? {
        print("\nNo runbook works yet, because etcd refuses this login:\n")?;
        context.warn_about([&denial as &dyn Diagnostic]);
        return Ok(());
    }
    print(&format!("\n{}", runbook_table(&plan_all(cluster, view, context)?)))?;
    let mut hosts = view.specs.keys();
    if let Some(tool) = hosts.find_map(|host| view.installation_on_host(host)?.tool()) {
        print(&format!(
            "It looks as if {tool} built this cluster. Keep using it for the CA and client certificates.\n  {}\n",
            tool.advice()
        ))?;
    }
    Ok(())
}

/// Without a member's settings, the inventory would describe it with defaults.
fn check_readable(view: &View) -> Result<(), Failure> {
    let mut installations = view.specs.keys().filter_map(|host| view.installation_on_host(host));
    match installations.any(|found| found.unreadable_settings().is_some()) {
        true => Err(Failure::with_message(
            exit::UNREACHABLE,
            "a member's settings can't be read, so there is nothing to write",
            BECOME_HELP.to_owned(),
        )),
        false => Ok(()),
    }
}

/// An inventory of one host would hide that the member may have peers.
fn check_whole(view: &View, cluster: &ClusterRequest) -> Result<(), Failure> {
    let Some(other) = view.other_cluster.as_ref().filter(|other| !other.is_proven()) else {
        return Ok(());
    };
    let all = format!("{} {}", other.outsider, other.addresses.join(" "));
    let name_all = format!("if they are one cluster, name all of its hosts: `{all}`");
    let help = if cluster.connection.r#become {
        name_all
    } else {
        format!("{BECOME_HELP}; or, {name_all}")
    };
    Err(Failure::with_message(
        exit::UNREACHABLE,
        "the cluster's other members can't be confirmed, so there is nothing to write",
        help,
    ))
}

/// Why no inventory can be written, with the exit code.
fn obstacle(view: &View) -> Option<(u8, &'static str)> {
    let shows_settings = |host| {
        view.installation_on_host(host).is_some_and(|found| found.current_settings().is_some())
    };
    if view.member_list().is_none() && !view.specs.keys().any(shows_settings) {
        return Some((
            exit::UNREACHABLE,
            "no member reports the member list, and no host has etcd's data or settings",
        ));
    }
    view.cluster
        .has_separate_clusters()
        .then_some((exit::REFUSED, "the hosts belong to different clusters"))
}

/// Empty if addresses are given. Without those and `-i`, it's the inventory of Ansible's settings.
fn own_inventory(args: &AdoptArgs, context: &Context) -> Result<Vec<String>, Failure> {
    if !args.inventory.is_empty() || !args.addresses.is_empty() {
        return Ok(args.inventory.clone());
    }
    let settings = ansible::read_settings(&args.variables.options(), context)?;
    Some(ansible::default_inventories(&settings)).filter(|found| !found.is_empty()).ok_or_else(
        || {
            let help = "pass the ADDRESS of a member's host, or your inventory with `-i INV`";
            Failure::with_message(exit::USAGE, "no cluster given", help.to_owned())
        },
    )
}

fn compare(existing: &str, found: &str, file: &Path) -> CommandResult {
    let file = file.display();
    if existing == found {
        eprintln!("{file}: still describes the cluster");
        return Ok(exit::OK);
    }
    let diff =
        runbook_plan::unified_diff((&file.to_string(), existing), ("the cluster now", found));
    print(&diff)?;
    eprintln!("{file}: not changed; choose another name with -o, or edit it");
    Ok(exit::REFUSED)
}

/// Longest reason that is shown, in characters.
const REASON_LENGTH: usize = 120;

fn runbook_table(started: &BTreeMap<&str, Readiness>) -> String {
    let mut now = Vec::new();
    let mut later = Vec::new();
    let mut refused = String::new();
    let mut unplanned = Vec::new();
    let cells = |(name, start): (&&str, &Readiness)| {
        let why = match start {
            Readiness::Refused(why) => escape(why),
            Readiness::Now | Readiness::OnceQuorumIsLost | Readiness::NeedsParameters(_) => {
                String::new()
            }
        };
        [(*name).to_owned(), console::truncate_str(&why, REASON_LENGTH, "...").into_owned()]
    };
    let rows: Vec<_> = started.iter().map(cells).collect();
    for ((name, start), line) in started.iter().zip(runbook_text::table::lines(&rows)) {
        match start {
            Readiness::Now => now.push(*name),
            Readiness::OnceQuorumIsLost => later.push(*name),
            Readiness::NeedsParameters(names) => {
                unplanned.push(format!("{name} (`{}`)", names.join("`, `")));
            }
            Readiness::Refused(_) => {
                let _ = writeln!(refused, "  {line}");
            }
        }
    }
    let mut text = format!("These runbooks work now:\n  {}\n", now.join(", "));
    if !later.is_empty() {
        let _ = writeln!(text, "These work once quorum is lost:\n  {}", later.join(", "));
    }
    if !unplanned.is_empty() {
        let _ = writeln!(
            text,
            "These weren't checked, because they need a parameter:\n  {}",
            unplanned.join(", ")
        );
    }
    if !refused.is_empty() {
        let _ = write!(text, "These don't:\n{refused}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{Readiness, runbook_table};

    #[test]
    fn a_runbook_that_needs_a_parameter_is_not_listed_as_refused() {
        let needs = Readiness::NeedsParameters(vec!["to".to_owned()]);
        let text = runbook_table(&[("backup", Readiness::Now), ("move-data", needs)].into());
        assert!(text.ends_with("a parameter:\n  move-data (`to`)\n"), "{text}");
    }
}
