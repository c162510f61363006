//! Asks the hosts for the name of a cluster that releases have named differently.

use runbook_inventory::Inventory;
use runbook_model::host::{MemberSpec, Transport};
use runbook_run::History;

use super::open::{Cluster, Target};
use crate::context::{Context, Failure, exit};
use crate::inputs::inventories::{connections, remember_defaults};
use crate::inputs::request::{ConnectionOptions, InventoryRequest, MEMBER_GROUP};

/// Gives the cluster the name of its last run on the hosts. Returns whether that is another name.
pub fn adopt(
    inventory: &mut Inventory,
    request: &InventoryRequest,
    group: &str,
    options: &ConnectionOptions,
    context: &Context,
) -> Result<bool, Failure> {
    let mut defaults = inventory.defaults().clone();
    let Some(disputed) = defaults.disputed_cluster.take().filter(|_| group == MEMBER_GROUP) else {
        return Ok(false);
    };
    let members: Vec<_> = inventory.outline(group).into_iter().map(|(spec, _)| spec).collect();
    if members.iter().any(|spec| spec.origins.get("etcd_cluster").is_some()) {
        return Ok(false);
    }
    let assumed = defaults.cluster.as_deref().unwrap_or(MEMBER_GROUP);
    let runs = history(inventory, members, assumed, options, context)?.runs();
    let mut names = runs.into_iter().map(|run| run.cluster);
    let other = names
        .rfind(|name| *name == disputed || name == MEMBER_GROUP)
        .filter(|name| name != assumed);
    if let Some(name) = &other {
        context.warn_once(&format!("the hosts know this cluster as `{name}`, but it's called `{assumed}` when they aren't asked or don't respond: set `etcd_cluster={name}` in the inventory"));
        defaults.cluster = (*name == disputed).then_some(disputed);
    }
    remember_defaults(request, &defaults, context)?;
    inventory.set_defaults(defaults);
    Ok(other.is_some())
}

fn history(
    inventory: &Inventory,
    mut members: Vec<MemberSpec>,
    name: &str,
    options: &ConnectionOptions,
    context: &Context,
) -> Result<History, Failure> {
    let hosts: Vec<_> = members.iter().map(|spec| spec.host.clone()).collect();
    let connections = connections(inventory, &hosts, options)?;
    // A host tells its members' records apart by their data directories, and the default may be wrong.
    members.retain(|spec| {
        spec.origins.get("etcd_data_dir").is_some()
            || connections.get(&spec.host).is_some_and(|c| c.transport != Transport::Ssh)
    });
    // No member is queried, so no one has to enter its password.
    let without_login =
        |spec: MemberSpec| (spec.host.clone(), MemberSpec { username: None, ..spec });
    let target = Target {
        members: members.into_iter().map(without_login).collect(),
        needs_login: false,
        ..Target::hosts(inventory, &hosts)
    };
    let world = Cluster::open(target, options, context)?.world;
    let ask = async move { Ok(History::of_cluster(&world, &hosts, name).await) };
    // Inventories are read both inside and outside of a runtime, so this has a thread of its own.
    let answer = std::thread::scope(|scope| scope.spawn(|| context.block_on(ask)).join());
    answer.map_err(|_| {
        Failure::with_message(exit::INTERNAL, "reading the hosts' history failed", None)
    })?
}
