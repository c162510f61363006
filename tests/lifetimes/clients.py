"""Clients that write unique keys to every member, and note which writes were confirmed."""

import itertools
import threading
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from .cluster import Cluster
from .endpoint import PREFIX, Contents, Keys
from .member import Member
from .system import wait_until

# What each member that serves has.
View = dict[Member, Contents]


class Clients:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.ledger: Keys = {}
        self.numbers = itertools.count(1)
        self.voters = len(cluster.members)
        self.settled: list[list[int]] = []
        self.serving: set[Member] = set()
        # The ids of all clusters that have ever served.
        self.cluster_ids: set[int] = set()

    def start(self) -> None:
        for member in self.cluster.members:
            threading.Thread(target=self.keep_writing, args=[member], daemon=True).start()

    def keep_writing(self, member: Member) -> None:
        setup = self.cluster.setup
        # Few of the writes of applications create a key that stays.
        pause = len(self.cluster.members) / setup.writes_per_second * (30 if setup.applications else 1)
        while True:
            time.sleep(pause)
            self.write(member)

    def confirmed(self) -> set[str]:
        return set(self.ledger.copy())

    def write(self, member: Member) -> bool:
        key = f"{PREFIX}{next(self.numbers):06}"
        with suppress(OSError):
            self.ledger[key] = member.endpoint.put(key, timeout=3)
        return key in self.ledger

    def write_works(self, members: Iterable[Member]) -> bool:
        """Whether one of these members takes a write, given all the time that a busy machine needs."""
        return wait_until(lambda: any(self.write(member) for member in members))

    def look(self) -> View:
        """Reads from all members. If processes have come or gone, they first get time for an election."""
        view: View = {}

        def is_complete() -> bool:
            running = self.cluster.running()
            with ThreadPoolExecutor() as pool:
                answers = dict(zip(running, pool.map(self.read, running), strict=True))
            view.clear()
            view.update({member: contents for member, contents in answers.items() if contents})
            if self.settled == [member.pids() for member in running]:
                return self.serving <= view.keys()
            return len(view) == len(running) or 2 * len(running) <= self.voters

        wait_until(is_complete, 4)
        self.cluster_ids |= cluster_ids(view)
        self.settled, self.serving = [member.pids() for member in self.cluster.running()], set(view)
        with suppress(OSError):
            self.voters = min((len(member.endpoint.voters(1)) for member in view), default=self.voters)
        return view

    def read(self, member: Member) -> Contents | None:
        try:
            return member.endpoint.read_all(timeout=2) if self.cluster.setup.applications else member.endpoint.read(timeout=1)
        except OSError:
            return None


def served(view: View) -> set[str]:
    return {key for contents in view.values() for key in contents.keys}


def cluster_ids(view: View) -> set[int]:
    return {contents.cluster_id for contents in view.values()}


def describe(view: View) -> str:
    parts = [
        f"{member.name} {len(contents.keys)} keys (revision {contents.revision}, cluster {contents.cluster_id:x})"
        for member, contents in view.items()
    ]
    return "serving: " + (", ".join(parts) or "none")
