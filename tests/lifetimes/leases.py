"""Keys with leases. A key's name says how many seconds its lease has."""

import re
from contextlib import suppress

from .clients import Clients
from .member import Member

PREFIX, PREFIX_END = "/leased/", "/leased0"
LOCK_SECONDS, YEAR_SECONDS = 600, 31_536_000


def take(clients: Clients, seconds: int) -> None:
    for member in clients.look():
        with suppress(OSError):
            lease = member.endpoint.call("Lease/LeaseGrant", (seconds,), 3).numbers[2]
            member.endpoint.call("KV/Put", (f"{PREFIX}{seconds}/{next(clients.numbers):06}", "held", lease), 3)


def held(member: Member) -> set[str]:
    return {pair.text(1) for pair in member.endpoint.call("KV/Range", (PREFIX, PREFIX_END), 3).messages(2)}


def long_lived(snapshot: bytes) -> set[str]:
    """The keys that a restore of this snapshot has to bring back. No one ever deletes them."""
    return {key.decode() for key in re.findall(rf"{PREFIX}{YEAR_SECONDS}/\d{{6}}".encode(), snapshot)}
