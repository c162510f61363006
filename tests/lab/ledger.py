#!/usr/bin/env python3
"""Reads ledger.txt, which has each scenario's tier, time and last pass. Only pytest records results. See README.md.

  tests/lab/ledger.py status   prints each tier's size, time and passes
  tests/lab/ledger.py due      lists the scenarios that a release still needs, and exits with 1 if there are any
  tests/lab/ledger.py shares   prints the number of shares that `./test all` splits the lab into
"""

import fcntl
import functools
import math
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
FILE = "tests/lab/ledger.txt"
TIERS = "gate", "release", "soak"
# The limits for the sum of a tier's seconds. Three workers need a third of that.
BUDGETS = {"gate": 4000, "release": 21600}
# What a scenario without a time adds to its tier and to its share.
USUAL_SECONDS = 100
# 20 minutes for three workers. A job of .github/workflows/all.yml also needs time to build, and its runner may be slower.
SHARE_SECONDS = 3600
# What the binary is built from.
SOURCES = "Cargo.toml", "Cargo.lock", "dsl", "engine", "playbooks"
ROW = re.compile(rf"(\S+::\S+)\s+({'|'.join(TIERS)})\s+(\d+|-)\s+([0-9a-f]{{7,40}}|-)\s*(#.*)?")


class LedgerError(Exception):
    """The ledger has to be corrected by hand."""


class UnknownCommit(Exception):
    """No commit describes what is tested, so its results can't be recorded."""


@dataclass(frozen=True)
class Row:
    name: str
    tier: str
    seconds: int | None = None
    commit: str | None = None
    comment: str = ""

    @property
    def cost(self) -> int:
        return USUAL_SECONDS if self.seconds is None else self.seconds

    def __str__(self) -> str:
        seconds = "-" if self.seconds is None else self.seconds
        return f"{self.name:<40} {self.tier:<8} {seconds:<8} {self.commit or '-':<9} {self.comment}".rstrip()


Rows = dict[str, Row]


def parse(text: str) -> Rows:
    rows: Rows = {}
    for number, line in enumerate(text.splitlines(), 1):
        if not line.strip() or line.startswith("#"):
            continue
        if not (found := ROW.fullmatch(line)):
            raise LedgerError(f"{FILE}:{number}: expected `PROGRAM::SCENARIO {'|'.join(TIERS)} SECONDS COMMIT`, with `-` for an unknown value")
        name, tier, seconds, commit, comment = found.groups("")
        if name in rows:
            raise LedgerError(f"{FILE}:{number}: {name} already has a row; remove one")
        rows[name] = Row(name, tier, None if seconds == "-" else int(seconds), None if commit == "-" else commit, comment)
    return rows


def tier_seconds(rows: Rows, tier: str) -> int:
    return sum(row.cost for row in rows.values() if row.tier == tier)


def check_budgets(rows: Rows) -> None:
    if untimed := [row.name for row in rows.values() if row.tier == "gate" and row.seconds is None]:
        raise LedgerError(f"{FILE} has no time for {', '.join(untimed)}: run `./test lab-gate`, and commit the ledger")
    for tier, budget in BUDGETS.items():
        if (total := tier_seconds(rows, tier)) > budget:
            raise LedgerError(f"the tier `{tier}` in {FILE} takes {total} s, but its budget is {budget} s: shorten a scenario, or move one out")


def check_program(rows: Rows, program: str, scenarios: set[str]) -> None:
    listed = {name for name in rows if name.startswith(f"{program}::")}
    if missing := sorted(scenarios - listed):
        lines = "\n".join(str(Row(name, "release")) for name in missing)
        raise LedgerError(f"every scenario needs a row in {FILE}. Add these, in the tier `release` or `soak`:\n{lines}")
    if removed := sorted(listed - scenarios):
        raise LedgerError(f"{FILE} lists scenarios that don't exist; remove {', '.join(removed)}")


def share_count(rows: Rows) -> int:
    return max(1, math.ceil(sum(row.cost for row in rows.values()) / SHARE_SECONDS))


def split(names: list[str], rows: Rows, count: int) -> list[list[str]]:
    """Splits scenarios into shares of about equal time."""
    costs = {name: rows[name].cost if name in rows else USUAL_SECONDS for name in names}
    shares: list[list[str]] = [[] for _ in range(count)]
    for name in sorted(names, key=lambda name: (-costs[name], name)):
        min(shares, key=lambda share: sum(costs[other] for other in share)).append(name)
    return shares


class Ledger:
    """The ledger of a checkout, and the history that its commits refer to."""

    def __init__(self, top: Path = TOP) -> None:
        self.top = top
        self.path = top / FILE

    def git(self, *words: str) -> str | None:
        """The output, or None if git fails."""
        result = subprocess.run(["git", "--no-optional-locks", *words], cwd=self.top, capture_output=True, text=True, check=False)
        return result.stdout.strip() if result.returncode == 0 else None

    def rows(self) -> Rows:
        return parse(self.path.read_text())

    def committed_rows(self) -> Rows:
        """Budgets and shares use these, so that the times of a run can't fail it, or move a scenario to a share that has already run."""
        return parse(self.git("show", f"HEAD:./{FILE}") or "")

    def resolve(self, name: str) -> str:
        if commit := self.git("rev-parse", "--verify", "--short=8", f"{name}^{{commit}}"):
            return commit
        raise UnknownCommit(f"{name} isn't a commit of this repository")

    def checkout_commit(self) -> str:
        if self.git("status", "--porcelain", "--", *SOURCES):
            raise UnknownCommit("the sources of runbook have uncommitted changes")
        return self.resolve("HEAD")

    def binary_commit(self, binary: Path) -> str:
        try:
            version = subprocess.run([binary, "--version"], capture_output=True, text=True, check=False).stdout
        except OSError as error:
            raise UnknownCommit(f"{binary} can't be run: {error.strerror}") from error
        if not (found := re.match(r"runbook \S+ \(([0-9a-f]{7,40})\)", version)):
            raise UnknownCommit(f"`{binary} --version` prints no commit")
        commit = self.resolve(found[1])
        # A build reports HEAD even if it contains uncommitted changes.
        is_built_here = binary.resolve().is_relative_to((self.top / os.environ.get("CARGO_TARGET_DIR", "target")).resolve())
        return self.checkout_commit() if is_built_here and commit == self.resolve("HEAD") else commit

    def is_ancestor(self, older: str, newer: str) -> bool:
        return self.git("merge-base", "--is-ancestor", older, newer) is not None

    def has_later_pass(self, row: Row, commit: str) -> bool:
        return row.commit is not None and self.is_ancestor(commit, row.commit) and not self.is_ancestor(row.commit, commit)

    @contextmanager
    def editing(self) -> Iterator[Rows]:
        """Saves changed rows in place. Several workers write at once, and any of them may be killed."""
        # The file itself is replaced, so the lock is on its directory.
        directory = os.open(self.path.parent, os.O_RDONLY)
        try:
            fcntl.flock(directory, fcntl.LOCK_EX)
            text = self.path.read_text()
            before = parse(text)
            rows = dict(before)
            yield rows
            if rows == before:
                return

            lines = [str(rows[found[1]]) if (found := ROW.fullmatch(line)) and found[1] in rows else line for line in text.splitlines()]
            new = self.path.with_suffix(".new")
            new.write_text("\n".join(lines) + "\n")
            # The lab runs as root, often in another user's checkout.
            if os.geteuid() == 0:
                old = self.path.stat()
                os.chown(new, old.st_uid, old.st_gid)
            new.replace(self.path)
        finally:
            os.close(directory)

    def record_pass(self, name: str, commit: str, seconds: int, retime: bool = False) -> str | None:
        """Returns a note for the user if the ledger's time is far too short, or if the new one exceeds the budget."""
        with self.editing() as rows:
            row = rows.get(name)
            if row is None or self.has_later_pass(row, commit):
                return None
            rows[name] = replace(row, commit=commit)

            if row.seconds is not None and not retime:
                # The gate has a time limit, so its rows keep what they took there, beside the other scenarios.
                if row.tier == "gate":
                    return None
                # Load only ever adds time, so the fastest pass says most about the scenario itself.
                if seconds > 2 * row.seconds:
                    return f"{name} took {seconds} s instead of {row.seconds} s; if the machine was idle, run it with --retime"
                if seconds >= row.seconds:
                    return None
            rows[name] = replace(row, commit=commit, seconds=seconds)
            if tier_seconds(rows, row.tier) > BUDGETS.get(row.tier, math.inf):
                return f"the new times exceed the budget of `{row.tier}`, so the gate fails if you commit them"
        return None

    def record_failure(self, name: str, commit: str) -> None:
        """An earlier pass must not let a release through."""
        with self.editing() as rows:
            if name in rows and not self.has_later_pass(rows[name], commit):
                rows[name] = replace(rows[name], commit=None)

    def oldest_first(self, rows: list[Row]) -> list[Row]:
        """Rows without a pass come first. Among rows of the same age, a release's come first, and then the short ones."""

        @functools.cache
        def position(commit: str | None) -> int:
            return int(self.git("rev-list", "--count", commit, "--") or 0) if commit else 0

        return sorted(rows, key=lambda row: (position(row.commit), TIERS.index(row.tier), row.cost, row.name))

    def current_passes(self, rows: Rows) -> set[str]:
        """The scenarios that passed since the previous release: on an ancestor of HEAD that already had today's version."""
        version = workspace_version((self.top / "Cargo.toml").read_text())

        @functools.cache
        def is_current(commit: str) -> bool:
            return self.is_ancestor(commit, "HEAD") and workspace_version(self.git("show", f"{commit}:./Cargo.toml") or "") == version

        return {row.name for row in rows.values() if row.commit and is_current(row.commit)}

    def due(self, rows: Rows) -> list[Row]:
        passed = self.current_passes(rows)
        return [row for row in rows.values() if row.tier != "soak" and row.name not in passed]


def workspace_version(manifest: str) -> str | None:
    found = re.search(r'^version = "(.+)"', manifest, re.MULTILINE)
    return found[1] if found else None


def print_status(ledger: Ledger) -> None:
    rows = ledger.rows()
    passed = ledger.current_passes(rows)
    line = "{:<8} {:>9} {:>8} {:>8} {:>7} {:>23}".format
    print(line("tier", "scenarios", "untimed", "seconds", "budget", "passed on this version"))
    for tier in TIERS:
        names = {name for name, row in rows.items() if row.tier == tier}
        untimed = sum(rows[name].seconds is None for name in names)
        print(line(tier, len(names), untimed, tier_seconds(rows, tier), BUDGETS.get(tier, "-"), len(names & passed)))


def main(words: list[str]) -> int:
    ledger = Ledger()
    if words == ["status"]:
        print_status(ledger)
    elif words == ["shares"]:
        print(share_count(ledger.committed_rows() or ledger.rows()))
    elif words == ["due"]:
        due = ledger.due(ledger.rows())
        for row in due:
            print(row)
        if due and ledger.git("rev-parse", "--is-shallow-repository") == "true":
            raise LedgerError("this clone lacks the history that passes refer to; run `git fetch --unshallow`")
        return 1 if due else 0
    else:
        print(__doc__, file=sys.stderr)
        return 64
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except LedgerError as error:
        sys.exit(f"ledger: {error}")
