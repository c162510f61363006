"""Rule 1, for a run that replaces the cluster's data: a loss is only accepted as far as the printed plan named it."""

import re

from .command import Command
from .endpoint import FOREIGN_KEY, USERS
from .salvage import Salvage, image_of, mentioned, summary
from .state import State
from .tally import Check, judged, skipped
from .transcript import Violation

LOSES = re.compile(r"\bDoes (?:restores|rebuilds) .*? Loses (.*?) Undo ")
UNCOUNTED = re.compile(r"not counted|at least|unknown:|unknown number|only on")


def figure(line: str, noun: str) -> int:
    return sum(int(count.replace(",", "")) for count in re.findall(rf"(\d[\d,]*) (?:{noun})", line))


def check_named(command: Command, missing: set[str], salvage: Salvage, before: State, after: State) -> None:
    """`missing` are the confirmed writes that aren't served, and that no one had given up before the command."""
    if not after.view or not after.disks.keys() - before.disks.keys():
        return
    is_chosen = any(name in str(command) for name in before.other_backups)
    if FOREIGN_KEY in after.served - before.served and not is_chosen and any(map(image_of, before.backups.values())):
        raise Violation(1, f"{command.name} restored another cluster's backup", "the store has a backup of this cluster")
    # Clients have written since the plan of a run that has waited or was resumed.
    if command.judged or command.name in ("resume", "rollback"):
        skipped(Check.NAMED_LOSS, "clients have written since the plan")
        return
    check_logins(command, before, after)
    # The report repeats the plan's line.
    lines = list(set(LOSES.findall(" ".join(command.output.split()))))
    if not lines and command.name == "restore" and command.code == 0:
        raise Violation(1, "restore didn't say what it loses", f"nothing in its output matches `{LOSES.pattern}`")
    # Other runs create data directories too, such as `scale-up`.
    if not lines and command.name not in ("restore", "repair", "recover-majority"):
        return
    if len(lines) != 1 or UNCOUNTED.search(lines[0]):
        skipped(Check.NAMED_LOSS, f"it needs one line with a full count, and found {lines}")
        return

    judged(Check.NAMED_LOSS)
    copies = {f"the old data of {disk.member.name}": disk.image for inode, disk in before.disks.items() if inode not in after.disks}
    copies |= {f"backup {name}": image_of(before.backups[name]) for name in list(before.backups)[-1:]}
    users = {name for name in missing if name.startswith(USERS)}
    for what, noun, lost in ("users", "user", users), ("keys", "new key", missing - users):
        wanted, named = lost & before.confirmed, figure(lines[0], noun)
        for name, image in copies.items():
            if len(wanted & mentioned(image)) > named and len(found := salvage.gives(name, image, wanted)) > named:
                raise Violation(1, f"{command.name} lost {what} that its plan didn't name", f"{name} has {summary(found)}; it said: {lines[0]}")
    check_settings(command, lines[0], before, after)


def check_settings(command: Command, line: str, before: State, after: State) -> None:
    now = next(iter(after.view.values())).settings
    for then in (contents.settings for contents in before.view.values()):
        changed = sum(now.get(key, value) != value for key, value in then.items())
        if changed > figure(line, "change") or len(now.keys() - then.keys()) > figure(line, "deleted key"):
            raise Violation(1, f"{command.name} undid changes that its plan didn't name", f"{then} became {now}; it said: {line}")


def check_logins(command: Command, before: State, after: State) -> None:
    was_required = before.view and all(contents.needs_login for contents in before.view.values())
    if not was_required or any(contents.needs_login for contents in after.view.values()):
        return
    if "authentication off" not in " ".join(command.output.split()):
        raise Violation(1, f"{command.name} turned authentication off without saying so", str(command))
