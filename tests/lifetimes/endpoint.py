"""A client of one etcd process. Every call raises OSError if it fails."""

import socket
import ssl
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from . import grpc

PASSWORD = "only-for-this-test"
PREFIX, PREFIX_END = "/life/", "/life0"
# Users are named like keys, so every rule for confirmed writes covers them. Their revision is 0.
USERS = f"{PREFIX}9"
# Only the second cluster writes this key.
FOREIGN_KEY = f"{PREFIX}other"
SETTINGS, SETTINGS_END = "/settings/", "/settings0"

# The revision at which each key was written.
Keys = dict[str, int]


@dataclass(frozen=True)
class Contents:
    cluster_id: int
    keys: Keys
    revision: int
    settings: dict[str, str] = field(default_factory=dict)
    needs_login: bool = False


def value_of(key: str) -> str:
    """Long enough that a life's keys fill many pages of the database."""
    return key[::-1] * 10


@dataclass
class Endpoint:
    address: int | Path  # A port on loopback, or a Unix socket.
    pki: Path | None = None
    token: str = ""
    host: str = "127.0.0.1"

    def put(self, key: str, timeout: float) -> int:
        """Returns the revision of the write."""
        return self.call("KV/Put", (key, value_of(key)), timeout).revision

    def read(self, timeout: float) -> Contents:
        """Reads the keys that have the right value. The read is linearizable, so it needs quorum."""
        answer = self.call("KV/Range", (PREFIX, PREFIX_END), timeout)
        keys = {pair.text(1): pair.numbers[3] for pair in answer.messages(2) if pair.text(5) == value_of(pair.text(1))}
        return Contents(answer.messages(1)[0].numbers[1], keys, answer.revision)

    def read_all(self, timeout: float) -> Contents:
        """Also reads users and settings. Listing users adds an entry to the log."""
        contents = self.read(timeout)
        names = (name.decode(errors="replace") for name in self.call("Auth/UserList", (), timeout).strings[2])
        settings = {pair.text(1): pair.text(5) for pair in self.call("KV/Range", (SETTINGS, SETTINGS_END), timeout).messages(2)}
        users = {name: 0 for name in names if name.startswith(USERS)}
        return replace(contents, keys=contents.keys | users, settings=settings, needs_login=self.accepts_login(timeout))

    def accepts_login(self, timeout: float) -> bool:
        """etcd refuses every login while authentication is off."""
        with suppress(grpc.Refused):
            return bool(self.send("Auth/Authenticate", ("root", PASSWORD), timeout))
        return False

    def wakes_watcher(self, seen: int, timeout: float) -> bool:
        """Whether a watcher that has seen this revision gets the next write, or else learns that it has to list again."""
        key = "/watched"
        self.put(key, timeout)
        answers = self.stream("Watch/Watch", (grpc.encode((key, "", seen + 1)),), timeout)
        next(answers)
        try:
            answer = next(answers)
        except TimeoutError:
            return False
        return bool(answer.strings[11] or answer.numbers[5])

    def voters(self, timeout: float) -> list[str]:
        return [member.text(2) for member in self.call("Cluster/MemberList", (), timeout).messages(2) if not member.numbers[5]]

    def version(self, timeout: float) -> str:
        return self.call("Maintenance/Status", (), timeout).text(2)

    def enable_users(self, timeout: float) -> None:
        self.send("Auth/UserAdd", ("root", PASSWORD), timeout)
        self.send("Auth/RoleAdd", ("root",), timeout)
        self.send("Auth/UserGrantRole", ("root", "root"), timeout)
        self.send("Auth/AuthEnable", (), timeout)

    def call(self, method: str, fields: tuple[grpc.Value, ...], timeout: float) -> grpc.Message:
        """Logs in only when it has to: a cluster that has lost its data has no users either."""
        try:
            return self.send(method, fields, timeout)
        except (grpc.Refused, TimeoutError) as error:
            # etcd doesn't refuse a token from another history: it waits for the token's raft index.
            self.token = ""
            if isinstance(error, TimeoutError):
                raise
        with suppress(grpc.Refused):
            self.token = self.send("Auth/Authenticate", ("root", PASSWORD), timeout).text(2)
        return self.send(method, fields, timeout)

    def send(self, method: str, fields: tuple[grpc.Value, ...], timeout: float) -> grpc.Message:
        return next(self.stream(method, fields, timeout))

    def stream(self, method: str, fields: tuple[grpc.Value, ...], timeout: float) -> Iterator[grpc.Message]:
        metadata = {"hasleader": "true"} | ({"token": self.token} if self.token else {})
        with self.open_socket() as connection:
            connection.settimeout(timeout)
            connection.connect(str(self.address) if isinstance(self.address, Path) else (self.host, self.address))
            yield from grpc.call(connection, f"/etcdserverpb.{method}", fields, metadata)

    def open_socket(self) -> socket.socket:
        if isinstance(self.address, Path):
            return socket.socket(socket.AF_UNIX)
        if not self.pki:
            return socket.socket()
        # The files are read each time, because runs replace them.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.pki / "ca.crt")
        context.load_cert_chain(self.pki / "client.crt", self.pki / "client.key")
        context.set_alpn_protocols(["h2"])
        return context.wrap_socket(socket.socket(), server_hostname="127.0.0.1")
