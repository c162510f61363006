"""Counts the checks that depend on runbook's wording. If a message changes, its pattern finds nothing, and every command would pass."""

from collections import Counter
from enum import StrEnum

from .transcript import note


class Check(StrEnum):
    NAMED_LOSS = "the `Loses` line, against disks and backups"
    LOST_KEYS = "the number of lost keys"
    LOST_REVISIONS = "the number of lost revisions"
    RESTORED_BACKUP = "the keys of the restored backup"
    HEALTH = "the reported health"


# Each life is a process of its own.
JUDGED: Counter[str] = Counter()
SKIPPED: Counter[str] = Counter()


def judged(check: Check) -> None:
    JUDGED[check] += 1
    note(f"judge: checking {check}")


def skipped(check: Check, reason: str) -> None:
    SKIPPED[check] += 1
    note(f"judge: not checking {check}: {reason}")


def never_judged(counts: Counter[str]) -> list[Check]:
    return [check for check in Check if not counts[check]]
