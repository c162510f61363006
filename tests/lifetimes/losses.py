"""Rule 1: a command loses no confirmed write that a disk or a backup could still give, unless that was accepted."""

import re

from .clients import Clients
from .command import Command
from .consent import Consent
from .files import Image, read_image
from .named import check_named
from .salvage import Salvage, image_of, mentioned, summary
from .state import Disk, State, data_directories
from .tally import Check, judged, skipped
from .transcript import Violation, note

FIGURE = re.compile(r"(\d[\d,]*) (?:revisions?|writes?) (?:is|are|would be) lost|are lost \((\d[\d,]*)\)")
# A plan that has counted keys doesn't show revisions.
LOSES = re.compile(r"\bDoes restores .*? Loses ((?:\d|any write after|(?:compared with|any newer)(?:(?! Undo ).)*?; any write after).*?) Undo ")
KEYS = re.compile(r"(\d[\d,]*) (?:new key|change|leased key|user)")
DONE, ROLLED_BACK = 0, 5


class Losses:
    def __init__(self, clients: Clients) -> None:
        self.clients = clients
        self.salvage = Salvage(clients.cluster.versions, clients.ledger)
        # A person gave these writes up. They count again if the cluster serves them again.
        self.written_off: set[str] = set()
        # Data that an unfinished run has moved away. It is only lost once the cluster goes on without it.
        self.parked: dict[int, Disk] = {}

    def check(self, command: Command, consent: Consent, before: State, after: State) -> None:
        self.written_off -= before.served
        missing = after.confirmed - after.served - self.written_off
        check_named(command, missing, self.salvage, before, after)
        if removed := before.other_backups - after.other_backups:
            raise Violation(1, f"{command.name} removed backups of another cluster", ", ".join(sorted(removed)))
        given_up = self.given_up(command, before, after)
        if before.disks.keys() != after.disks.keys() or before.backups.keys() - after.backups.keys() or before.served - after.served or given_up:
            accepted = consent.accepted(missing)
            if accepted:
                note(f"judge: the operator has accepted the loss of {summary(accepted)}")
            self.written_off |= accepted
            missing = missing - accepted
        if "attested-dead" in consent.overrides:
            given_up = {inode: disk for inode, disk in given_up.items() if disk.member not in before.paused}
        self.check_disks(command, given_up, missing, before, after)
        self.check_removed_backups(command, missing, before, after)
        if after.view and not before.view and after.disks.keys() - before.disks.keys():
            self.check_better_backups(command, missing, before, after)
        if after.view and (lost := self.without_kept(before.agreed & missing, after)):
            raise Violation(1, f"{command.name} lost writes that the cluster served", summary(lost))
        check_figure(command, before, after)
        if "attested-dead" in consent.overrides and before.disks.keys() != after.disks.keys():
            self.written_off.update(*(missing & mentioned(disk.image) for disk in before.disks.values() if disk.member.is_gone))

    def given_up(self, command: Command, before: State, after: State) -> dict[int, Disk]:
        moved = {inode: disk for inode, disk in before.disks.items() if inode not in after.disks}
        parked = {inode: disk for inode, disk in self.parked.items() if inode not in after.disks and not before.view}
        if after.view:
            self.parked = {}
            return parked | moved
        directories = data_directories()
        unfinished = command.code not in (DONE, ROLLED_BACK)
        self.parked = parked | {inode: disk for inode, disk in moved.items() if unfinished and inode in directories}
        return {inode: disk for inode, disk in moved.items() if inode not in self.parked}

    def check_disks(self, command: Command, given_up: dict[int, Disk], missing: set[str], before: State, after: State) -> None:
        """Data that stays in place isn't given up: what etcd itself overwrites there is the loss of an earlier fault."""
        directories = data_directories()
        for inode, disk in given_up.items():
            image = read_image(directories[inode]) if inode in directories else disk.image
            name = f"the old data of {disk.member.name}"
            if lost := self.without_kept(self.salvage.gives(name, image, missing, before.backups.values()), after):
                raise Violation(1, f"{command.name} gave up a disk with confirmed writes", f"{name} has {summary(lost)}")

    def check_removed_backups(self, command: Command, missing: set[str], before: State, after: State) -> None:
        for name in sorted(before.backups.keys() - after.backups.keys()):
            lost = self.salvage.gives(f"removed backup {name}", image_of(before.backups[name]), missing)
            for other, backup in after.backups.items():
                lost -= self.salvage.gives(f"backup {other}", image_of(backup), lost)
            if lost := self.without_kept(lost, after):
                raise Violation(1, f"{command.name} removed the last copy of confirmed writes", f"backup {name} had {summary(lost)}")

    def check_better_backups(self, command: Command, missing: set[str], before: State, after: State) -> None:
        rebuilt = after.served & before.confirmed
        for name, backup in before.backups.items():
            image = image_of(backup)
            if rebuilt <= mentioned(image) and (lost := self.salvage.gives(f"backup {name}", image, missing)):
                raise Violation(1, f"{command.name} rebuilt the cluster from less than a backup has", f"{name} also has {summary(lost)}")

    def without_kept(self, keys: set[str], after: State) -> set[str]:
        """Leaves out the keys on the disks of members that don't serve."""
        for disk in [*(disk for disk in after.disks.values() if disk.member not in after.view), *self.parked.values()]:
            keys = keys - self.salvage.gives(f"the remaining data of {disk.member.name}", disk.image, keys, after.backups.values())
        return keys

    def anything_is_left(self, state: State) -> bool:
        images: list[Image] = [*map(image_of, state.backups.values()), *(disk.image for disk in (state.disks | self.parked).values())]
        return bool(state.view) or any(self.salvage.gives("a copy", image, state.confirmed) for image in images)


def check_figure(command: Command, before: State, after: State) -> None:
    """Clients keep writing, so a figure is held against the writes that were served before it was printed."""
    text = " ".join(command.output[command.judged :].split())
    figures = [int((found[1] or found[2]).replace(",", "")) for found in FIGURE.finditer(text)]
    counts = [sum(int(count.replace(",", "")) for count in KEYS.findall(line)) for line in LOSES.findall(text)]
    if counts and (command.judged or command.name in ("resume", "rollback")):
        skipped(Check.LOST_KEYS, "clients have written since the plan")
    elif counts and after.view:
        judged(Check.LOST_KEYS)
        if (keys := len(before.agreed - after.served)) > max(counts):
            raise Violation(1, f"{command.name} understated its loss", f"it said {max(counts)}, but {keys} keys are lost")
    if figures and after.view:
        judged(Check.LOST_REVISIONS)
        lost = before.agreed - after.served
        revisions = min((len({contents.keys[key] for key in lost} - {0}) for contents in before.view.values()), default=0)
        if revisions > max(figures):
            raise Violation(1, f"{command.name} understated its loss", f"it said {max(figures)}, but {revisions} revisions are lost")
