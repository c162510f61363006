"""The members of a life, their inventory and their backups."""

import json
import os
import subprocess
import tempfile
from functools import cache
from pathlib import Path

from .endpoint import PASSWORD
from .member import Member
from .script import VERSIONS, Script
from .system import ETCD, HOME

NAME = "life"
# In the working directory, which is the checkout.
INVENTORY = Path("prod.inv")
# Nothing listens there.
UNREACHABLE = " ansible_connection=ssh ansible_host=127.0.0.1 ansible_port=1"
STORE = HOME / "backups" / NAME
PKI = HOME / "pki" / NAME
ARCHIVES = HOME / "archives"
IDENTITY = HOME / "backup.key"
# The number of the second cluster's member.
NEIGHBOR = 9


class Cluster:
    def __init__(self, script: Script) -> None:
        self.setup = setup = script.setup
        # Installing takes seconds, so members only get their own programs if the life changes them.
        self.installs = script.changes_version()
        self.versions = [version for version in VERSIONS if version in str(script)]
        self.members = [
            Member(number, (HOME / f"etcd{number}" if self.installs else ETCD / setup.etcd) / "bin", PKI if setup.tls else None)
            for number in range(1, setup.members + 1)
        ]
        # The members whose files a fault has ever changed.
        self.tampered: set[Member] = set()
        self.has_users = False
        self.restores_by_hand = 0

    def running(self) -> list[Member]:
        return [member for member in self.members if member.is_running()]

    def move_checkout(self) -> None:
        INVENTORY.unlink()
        os.chdir(tempfile.mkdtemp(prefix="checkout-", dir=HOME))
        STORE.mkdir(parents=True, exist_ok=True)
        self.write_inventory()

    def write_inventory(self) -> None:
        INVENTORY.write_text(self.inventory([member.inventory_line() + UNREACHABLE * member.is_gone for member in self.members]))

    def inventory(self, hosts: list[str]) -> str:
        settings = {"HEARTBEAT_INTERVAL": 50, "ELECTION_TIMEOUT": 500, "BCRYPT_COST": 4, "SNAPSHOT_COUNT": self.setup.snapshot_count}
        variables = [
            "ansible_connection=local",
            f"etcd_cluster={NAME}",
            "etcd_address=127.0.0.1",
            f"etcd_scheme={'https' if self.setup.tls else 'http'}",
            "etcd_service_manager=process",
            "etcd_extra=" + json.dumps({f"ETCD_{name}": str(value) for name, value in settings.items()}),
            "backup_keep=monthly 12m",
            "patience=15s",
        ]
        if self.installs:
            variables += ["etcd_install=archive", f"etcd_archive={ARCHIVES}"]
        if Path.cwd() != HOME:
            variables += [f"pki_dir={PKI}", f"backup_store={STORE}"]
        if self.has_users:
            (HOME / "password").touch(mode=0o600)
            (HOME / "password").write_text(PASSWORD)
            variables += ["etcd_username=root", f"etcd_password_file={HOME}/password"]
        if self.setup.encrypted:
            variables += [f"backup_recipients={recipient()}", f"backup_identity={IDENTITY}"]
        return "\n".join(["[etcd]", *hosts, "[etcd:vars]", *variables, ""])


@cache
def recipient() -> str:
    subprocess.run(["age-keygen", "-o", IDENTITY], capture_output=True, check=True)
    return subprocess.check_output(["age-keygen", "-y", IDENTITY], text=True).strip()


def offer_archive(version: str) -> None:
    archive = next((ETCD / version).glob("etcd-v*.tar.gz"))
    if not (ARCHIVES / archive.name).exists():
        ARCHIVES.mkdir(exist_ok=True)
        (ARCHIVES / archive.name).symlink_to(archive)
        with (ARCHIVES / "SHA256SUMS").open("a") as sums:
            sums.write(Path(f"{archive}.sha256").read_text())


def manifest(name: str) -> dict[str, object]:
    path = STORE / name / "manifest.json"
    return json.loads(path.read_text()) if path.exists() else {}


def backups(of_neighbor: bool = False) -> dict[str, bytes]:
    """The snapshots of one of the two clusters as the store has them, by name, oldest first."""
    members = {path: manifest(path.parent.name).get("member") for path in sorted(STORE.glob("[0-9]*/snapshot.db.zst*"))}
    return {path.parent.name: path.read_bytes() for path, member in members.items() if member and (member == f"etcd{NEIGHBOR}") == of_neighbor}


@cache
def unpack(backup: bytes) -> bytes:
    """The snapshot in a backup, or nothing if it is damaged."""
    if backup.startswith(b"age-"):
        backup = subprocess.run(["age", "-d", "-i", IDENTITY], input=backup, capture_output=True, check=False).stdout
    result = subprocess.run(["zstd", "-dc"], input=backup, capture_output=True, check=False)
    return b"" if result.returncode else result.stdout
