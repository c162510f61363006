"""Keys with leases. A key's name says how many seconds its lease has."""

import re
from collections.abc import Iterable
from contextlib import suppress

from .clients import Clients
from .member import Member

PREFIX, PREFIX_END = "/leased/", "/leased0"
LOCK_SECONDS, YEAR_SECONDS = 600, 31_536_000


def take(clients: Clients, seconds: int) -> None:
    for member in clients.look():
        with suppress(OSError):
            grant(clients, member, seconds)


def grant(clients: Clients, member: Member, seconds: int) -> int:
    lease = member.endpoint.call("Lease/LeaseGrant", (seconds,), 3).numbers[2]
    member.endpoint.call("KV/Put", (f"{PREFIX}{seconds}/{next(clients.numbers):06}", "held", lease), 3)
    return lease


def held(member: Member) -> set[str]:
    return {pair.text(1) for pair in member.endpoint.call("KV/Range", (PREFIX, PREFIX_END), 3).messages(2)}


def served(members: Iterable[Member]) -> set[str] | None:
    """The keys that the first of these members to answer has."""
    for member in members:
        with suppress(OSError):
            return held(member)
    return None


def mentioned(data: bytes, seconds: int) -> set[str]:
    return {key.decode() for key in re.findall(rf"{PREFIX}{seconds}/\d{{6}}".encode(), data)}
