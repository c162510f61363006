"""Applies the first three rules to each command."""

from collections.abc import Iterator
from contextlib import contextmanager

from .claims import Claims
from .clients import Clients
from .command import RUN_ID, Command
from .consent import Consents
from .losses import Losses
from .member import Member
from .outages import check_outage
from .state import observe


class Watch:
    """Notices an outage that is over when the command ends. It looks at processes, because on a busy machine writes stall anyway."""

    def __init__(self, members: list[Member]) -> None:
        self.members = members
        self.all_stopped = False

    def sample(self) -> None:
        self.all_stopped |= not any(member.pids() for member in self.members)


class Judge:
    def __init__(self, clients: Clients) -> None:
        self.clients = clients
        self.consents = Consents()
        self.losses = Losses(clients)

    @contextmanager
    def watching(self, command: Command) -> Iterator[Watch]:
        """No fault happens within this block, so every change is the command's. A run that waits at its question gets two blocks."""
        before = observe(self.clients)
        watch = Watch(list(before.view))
        yield watch
        after = observe(self.clients)
        runs = {path.parent.name for path, size in after.journals.items() if before.journals.get(path) != size}
        consent = self.consents.of(command, runs | set(RUN_ID.findall(str(command))), before.confirmed, after.confirmed, before.served)
        self.losses.check(command, consent, before, after)
        if not consent.accepts_outage():
            check_outage(self.clients, command, before, after, watch.all_stopped)
        Claims(self.clients, self.losses.salvage, command, before, after).check()
        command.judged = len(command.output)
