"""A cluster that loses its majority, again and again, and the checks after its recovery."""

import json
import os
import pathlib
import subprocess

from ending import await_members
from measure import until
from scenario import Lab, Writer, deployed, fact, only

SURVIVOR, OTHERS = "etcd1", ["etcd2", "etcd3"]
RECOVER = ["recover-majority.etcdrb", "-e", f"survivor={SURVIVOR}"]


class Survivor(Lab):
    """Its backups are encrypted for a key that the inventory doesn't name."""

    def __init__(self, name: str, version: str = "3.5.36", has_own_disks: bool = False) -> None:
        super().__init__(name, 3, version)
        if has_own_disks:
            self.lab("own-disk", *self.hosts)
        self.key = self.dir / "backup.key"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.key], check=True)
        self.use(only(self, self.hosts, backup_recipients=self.key.with_suffix(".key.pub").read_text().strip()), self.hosts)
        deployed(self)
        self.saved: dict[str, tuple[str, int, int, int]] = {}
        self.earlier: set[str] = set()

    def lose_majority(self) -> None:
        """The other members lose their data right after a client has written."""
        await_members(self)
        with Writer(self, self.hosts, "before the loss", has_faults=True):
            self.ctl("put", f"/app/{os.urandom(4).hex()}", input=os.urandom(60_000).hex(), check=True)
            before = self.revision()
            until(lambda: self.revision() > before + 3)
        self.saved = self.keys(SURVIVOR)
        self.earlier = {backup["id"] for backup in self.backups()}
        for host in OTHERS:
            self.on(host, "systemctl kill -s KILL etcd; systemctl stop etcd; rm -rf /var/lib/etcd/member; sync")
        until(lambda: "no leader" in self.ctl("endpoint", "status", hosts=[SURVIVOR]).stdout)

    def revision(self) -> int:
        return int(json.loads(self.ctl("get", "any", "-w", "json", check=True).stdout)["header"]["revision"])

    def backups(self) -> list[dict[str, str]]:
        return list(json.loads(self.runbook("backups", "-i", str(self.inventory), "--format", "json").stdout)["backups"])

    def held_files(self, state: str = "state") -> list[pathlib.Path]:
        return sorted((self.dir / state / "held").glob("*"))

    def is_recovered(self, what: str) -> None:
        await_members(self)
        fact(f"{what}: every member has every key", all(self.keys(host) == self.saved for host in self.hosts))

    def has_stored_backup(self, what: str, state: str = "state") -> None:
        """Checks that the run has added one backup, which has the survivor's keys, and left no plain copy."""
        new = [backup for backup in self.backups() if backup["id"] not in self.earlier]
        fact(f"{what}: the store has one new backup, encrypted", len(new) == 1 and new[0]["file"].endswith(".age"), new)
        listed = self.runbook("keys", "list", "/app/", "--from", new[0]["id"], "-i", str(self.inventory), "-e", f"backup_identity={self.key}")
        fact(f"{what}: it has the survivor's keys", all(key in listed.stdout for key in self.saved if key.startswith("/app/")), listed.all)
        fact(f"{what}: no private file is left", not self.held_files(state), self.held_files(state))
        self.earlier.add(new[0]["id"])
