"""Rule 2: a cluster that serves isn't taken down without an accepted outage."""

from .clients import Clients, cluster_ids
from .command import Command
from .state import State
from .transcript import Violation, note


def check_outage(clients: Clients, command: Command, before: State, after: State, all_stopped: bool) -> None:
    """`all_stopped`: at some moment, none of the members that had served was running."""
    cluster = clients.cluster
    if not before.view:
        return
    if after.view and not cluster_ids(before.view) & cluster_ids(after.view) and before.disks.keys() - after.disks.keys():
        raise Violation(2, f"{command.name} rebuilt a cluster that served", "the cluster has another id now")
    if cluster.tampered and any(member.crashes() > before.crashes[member] for member in before.view):
        note("judge: a member that served has crashed by itself, after a fault of a disk")
    elif all_stopped:
        raise Violation(2, f"{command.name} stopped a cluster that served", "all of its members were stopped at once")
    elif not after.view and not clients.write_works(cluster.members):
        raise Violation(2, f"{command.name} took down a cluster that served", "no member takes a write")
