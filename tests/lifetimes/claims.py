"""Rule 3: "healthy" means that a write works, and "done" means that the runbook's purpose is met."""

import re
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from . import leases
from .clients import Clients, cluster_ids
from .cluster import manifest, unpack
from .command import Command
from .endpoint import USERS
from .member import Member
from .salvage import Salvage, image_of, mentioned
from .state import State
from .system import PATIENCE, process_file, wait_until
from .tally import Check, judged, skipped
from .transcript import Violation

HEALTHY = re.compile(r"^Writes work \(([1-9]) of \1 members healthy|^cluster now: \S+ ([1-9])/\2 healthy")
HEALTH = re.compile(r"^(?:Writes |Whether writes |cluster now:).*", re.MULTILINE)
USED_BACKUP = re.compile(r"using \S+/([^/\s]+)/snapshot\.db\.zst")
# `repair` has no such line. It names the backup above its plan.
ADVISED_BACKUP = re.compile(r"^repair restores the backup ([^\s;]+)", re.MULTILINE)


@dataclass
class Claims:
    clients: Clients
    salvage: Salvage
    command: Command
    before: State
    after: State

    def check(self) -> None:
        command, members = self.command, self.clients.cluster.members
        health = HEALTH.findall(command.output[command.judged :])
        if command.code == 0 and health and HEALTHY.match(health[-1]):
            judged(Check.HEALTH)
            if not self.clients.write_works(members):
                raise Violation(3, f"{command.name} says healthy, but no write works", health[-1])
        if command.code == 0 and not {"-C", "--dry-run"} & set(command.words):
            self.check_purpose([member for member in members if not member.is_gone])
            self.check_watcher()

    def require(self, holds: object, otherwise: str) -> None:
        if not holds:
            raise Violation(3, f"{self.command.name} is done, but {otherwise}", str(self.command))

    def named(self, parameter: str) -> list[Member]:
        names = self.command.parameter(parameter)
        return [member for member in self.clients.cluster.members if not names or member.name in names.split(",")]

    def require_writes(self, members: list[Member]) -> None:
        self.require(all(self.clients.write_works([member]) for member in members), "a member takes no write")

    def check_purpose(self, members: list[Member]) -> None:
        before, after, parameter = self.before, self.after, self.command.parameter
        match self.command.name:
            case "repair" | "deploy":
                self.require_writes(members)
                self.require(all(reports(member, lambda it: len(it.endpoint.voters(3)) == len(members)) for member in members), "a voter is missing")
                self.check_restored()
            case "recover-majority":
                self.require_writes([member for member in members if member not in before.paused])
            case "restore":
                self.require_writes(members)
                self.check_restored()
            case "restore-keys":
                self.check_restored()
            case "replace":
                self.require_writes(self.named("member"))
            case "scale-up":
                self.require_writes(self.named("new") if parameter("new") else [it for it in members if after.pids[it] != before.pids[it]])
            case "scale-down":
                self.require(not set(self.named("member")) & set(after.view), "the member still serves")
            case "start":
                self.require(all(after.pids[it] or after.crashes[it] > before.crashes[it] for it in self.named("only")), "a member doesn't run")
            case "backup" | "maintain":
                self.check_saved()
            case "rolling-restart":
                self.require(all(before.pids[member] != after.pids[member] for member in before.view), "a member wasn't restarted")
                self.require_writes(list(before.view))
            case "set-quota":
                setting = f"ETCD_QUOTA_BACKEND_BYTES={parameter('etcd_quota_bytes')}"
                self.require(all(setting in process_file(pid, "environ") for it in after.view for pid in it.pids()), "a member has another quota")
            case "upgrade" | "downgrade":
                self.require(all(reports(member, lambda it: it.endpoint.version(3) == parameter("version")) for member in before.view), "a version differs")

    def check_saved(self) -> None:
        # A backup in the same second and at the same revision as the last one has no new name.
        names = self.after.backups.keys() - self.before.backups.keys() or self.after.backups.keys()
        images, wanted = [image_of(self.after.backups[name]) for name in names], self.before.agreed
        self.require(any(image and self.salvage.gives("the new backup", image, wanted) == wanted for image in images), "the backup lacks writes")

    def check_restored(self) -> None:
        used = USED_BACKUP.search(self.command.output) or ADVISED_BACKUP.search(self.command.output)
        changed = self.command.name == "restore-keys" or self.before.disks.keys() != self.after.disks.keys()
        if used and used[1] in self.before.backups and changed and self.after.view:
            judged(Check.RESTORED_BACKUP)
            image = image_of(self.before.backups[used[1]])
            missing = mentioned(image) - self.after.served
            if self.command.name == "restore-keys":
                missing = {key for key in missing if not key.startswith(USERS)}
            else:
                self.check_leases(used[1])
            self.require(not self.salvage.gives("the restored backup", image, missing), "keys of the backup are missing")
        elif changed and self.command.name != "deploy":
            skipped(Check.RESTORED_BACKUP, "the output names no backup of the store" if self.after.view else "no member serves")

    def check_leases(self, name: str) -> None:
        before, snapshot, member = self.before, unpack(self.before.backups[name]), next(iter(self.after.view))
        # No one ever deletes these keys.
        lasting, locks = leases.mentioned(snapshot, leases.YEAR_SECONDS), leases.mentioned(snapshot, leases.LOCK_SECONDS)
        self.require(reports(member, lambda it: lasting <= leases.held(it)), "a long lease is gone")
        # The plan decides about leases, and this state is from after the plan.
        if self.command.judged:
            return
        is_same_cluster = {f"{number:x}" for number in cluster_ids(before.view)} == {manifest(name).get("cluster_id")}
        is_continued = is_same_cluster and not self.clients.cluster.tampered and not self.clients.cluster.restores_by_hand
        if before.leased is not None and is_continued:
            alive = locks & before.leased
            self.require(reports(member, lambda it: alive <= leases.held(it)), "a lock that is still held is free")
        else:
            files = (file.data for disk in before.disks.values() for file in disk.image.values())
            alive = leases.mentioned(b"".join(files), leases.LOCK_SECONDS)
        self.require(reports(member, lambda it: leases.held(it) <= lasting | alive), "a lock is back")

    def check_watcher(self) -> None:
        before, after = self.before, self.after
        if not before.view or not after.view or cluster_ids(after.view) <= cluster_ids(before.view) or before.disks.keys() <= after.disks.keys():
            return
        seen, member = max(contents.revision for contents in before.view.values()), next(iter(after.view))
        self.require(member.endpoint.wakes_watcher(seen, PATIENCE), "a watcher gets neither events nor an error")


def reports(member: Member, fact: Callable[[Member], bool]) -> bool:
    def holds() -> bool:
        with suppress(OSError):
            return fact(member)
        return False

    return wait_until(holds)
