"""What the judge notes before and after a command."""

from dataclasses import dataclass
from pathlib import Path

from . import leases
from .clients import Clients, View, served
from .cluster import backups
from .files import Image
from .member import Member
from .system import HOME


@dataclass
class Disk:
    member: Member
    image: Image


@dataclass
class State:
    confirmed: set[str]
    view: View
    # The members' data, by the inode of its directory. That identifies it after a run has moved it.
    disks: dict[int, Disk]
    backups: dict[str, bytes]
    # The backups of the second cluster.
    other_backups: set[str]
    # The keys with leases, if a member serves.
    leased: set[str] | None
    paused: set[Member]
    pids: dict[Member, list[int]]
    crashes: dict[Member, int]
    journals: dict[Path, int]

    @property
    def served(self) -> set[str]:
        return served(self.view)

    @property
    def agreed(self) -> set[str]:
        """The confirmed writes that all serving members have."""
        return (self.served & self.confirmed).intersection(*(contents.keys for contents in self.view.values()))


def data_directories() -> dict[int, Path]:
    """All data directories, including those that were moved away."""
    return {path.stat().st_ino: path.parent for path in HOME.glob("etcd?/data*/member")}


def observe(clients: Clients) -> State:
    members = clients.cluster.members
    confirmed, view, directories = clients.confirmed(), clients.look(), data_directories()
    return State(
        confirmed=confirmed,
        view=view,
        disks={inode: Disk(member, member.image(path)) for inode, path in directories.items() for member in members if path == member.data},
        backups=backups(),
        other_backups=set(backups(of_neighbor=True)),
        leased=leases.served(view),
        paused={member for member in members if member.is_paused()},
        pids={member: member.pids() for member in members},
        crashes={member: member.crashes() for member in members},
        journals={path: path.stat().st_size for path in HOME.glob("*/runs/*/journal.jsonl")},
    )
