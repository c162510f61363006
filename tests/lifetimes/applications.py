"""Clients as applications have them. They leave few traces of their last writes: they overwrite, delete and compact."""

import random
import threading
import time
from contextlib import suppress

from . import leases
from .clients import Clients
from .endpoint import PASSWORD, SETTINGS, USERS
from .grpc import encode, field
from .member import Member

TIMEOUT = 3
# Fields of an operation in a transaction.
PUT, DELETE = 2, 3
KEPT_REVISIONS = 2


class Applications:
    def __init__(self, clients: Clients) -> None:
        self.clients = clients
        self.setup = clients.cluster.setup
        self.dice = random.Random(str(self.setup))
        # The lease of the lock that is held.
        self.lease = 0

    def start(self) -> None:
        self.pass_lock()
        for member in self.clients.cluster.members:
            threading.Thread(target=self.keep_working, args=[member], daemon=True).start()

    def keep_working(self, member: Member) -> None:
        members, compacted = len(self.clients.cluster.members), time.monotonic()
        while True:
            time.sleep(members / self.setup.writes_per_second)
            with suppress(OSError):
                self.overwrite(member)
                member.endpoint.call("Lease/LeaseKeepAlive", (self.lease,), TIMEOUT)
                if time.monotonic() > compacted + members * self.setup.compaction_seconds:
                    compacted = time.monotonic()
                    self.compact(member)

    def overwrite(self, member: Member) -> int:
        """Renews a heartbeat, and sometimes replaces a job in the same transaction. Returns the revision."""
        beat, job = ("/busy/heartbeat", str(time.monotonic_ns())), self.dice.randrange(4)
        if job > 1:
            return member.endpoint.call("KV/Put", beat, TIMEOUT).revision
        operations = [(PUT, beat), (PUT, (f"/busy/job{job}", "queued")), (DELETE, (f"/busy/job{1 - job}",))]
        return member.endpoint.call("KV/Txn", ([], [field(kind, encode(fields)) for kind, fields in operations]), TIMEOUT).revision

    def compact(self, member: Member) -> None:
        if self.setup.compaction_seconds:
            member.endpoint.call("KV/Compact", (max(1, self.overwrite(member) - KEPT_REVISIONS), 1), TIMEOUT)

    def each_cluster(self) -> list[Member]:
        return list({contents.cluster_id: member for member, contents in self.clients.look().items()}.values())

    def churn(self, count: int) -> None:
        """Settings only change here, between commands, so the judge knows what they have to be."""
        for member in self.each_cluster():
            with suppress(OSError):
                changed, deleted = (f"{SETTINGS}{number}" for number in self.dice.sample(range(5), 2))
                member.endpoint.call("KV/Put", (changed, str(next(self.clients.numbers))), TIMEOUT)
                member.endpoint.call("KV/DeleteRange", (deleted,), TIMEOUT)
                for _ in range(count):
                    self.overwrite(member)
                self.compact(member)

    def add_user(self) -> None:
        for member in self.each_cluster():
            name = f"{USERS}{next(self.clients.numbers):05}"
            with suppress(OSError):
                member.endpoint.call("Auth/UserAdd", (name, PASSWORD), TIMEOUT)
                self.clients.ledger[name] = 0

    def require_logins(self) -> None:
        self.clients.cluster.has_users = True
        self.clients.cluster.write_inventory()
        for member in self.each_cluster():
            with suppress(OSError):
                member.endpoint.enable_users(TIMEOUT)

    def pass_lock(self) -> None:
        for member in self.each_cluster()[:1]:
            with suppress(OSError):
                member.endpoint.call("Lease/LeaseRevoke", (self.lease,), TIMEOUT)
            with suppress(OSError):
                self.lease = leases.grant(self.clients, member, leases.LOCK_SECONDS)
