#!/usr/bin/env python3
"""Fails if a test stays outside the gate because of `same_rule_as`, but what that names isn't in the gate either.

Reads the gate's tests from standard input, as `cargo nextest list --message-format oneline` prints them.
"""

import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
REASON = re.compile(r'\bfull_run\(\s*same_rule_as\s*=\s*"([^"]*)"')


def gate_names(tests: Iterable[str], ledger: str) -> set[str]:
    """The names of the gate's test functions and scenarios."""
    functions = {test.split()[-1].partition("::needs::")[0].rpartition("::")[2] for test in tests}
    return functions | set(re.findall(r"^(\S+::\S+)\s+gate\s", ledger, re.MULTILINE))


def missing(source: str, in_gate: set[str]) -> list[tuple[int, str]]:
    """The line and the name of each reason that doesn't hold."""
    found = []
    for reason in REASON.finditer(source):
        line = source.count("\n", 0, reason.start()) + 1
        # A long string continues on the next line after a backslash.
        names = [name.strip("\\\n ") for name in reason[1].split(",")]
        found += [(line, name) for name in names if name not in in_gate]
    return found


def main() -> int:
    in_gate = gate_names(sys.stdin.read().splitlines(), (TOP / "tests/lab/ledger.txt").read_text())
    search = ["git", "grep", "--untracked", "--files-with-matches", "same_rule_as", "--", "*.rs"]
    files = subprocess.run(search, cwd=TOP, check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()
    problems = [f"{file}:{line}: `{name}` isn't in the gate" for file in files for line, name in missing((TOP / file).read_text(), in_gate)]
    if problems:
        print(*problems, "Name a gate test of the same rule, or remove `full_run`.", sep="\n", file=sys.stderr)
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main())
