#!/usr/bin/env python3
"""Measures the gate, and keeps the crates' tests within their budget. The lab's budget is in tests/lab/ledger.py.

  tests/gate/times.py report    prints the phases of the last run, and its slowest tests
  tests/gate/times.py record    saves the times of the crates' tests from the last `.ci/run` in times.txt
  tests/gate/times.py check     fails if the tests listed on standard input exceed the budget

The budget only counts the times in times.txt, so a busy machine can't fail a change.
"""

import re
import sys
from collections.abc import Iterable
from pathlib import Path
from xml.etree import ElementTree

TOP = Path(__file__).resolve().parents[2]
RECORDED = TOP / "tests/gate/times.txt"
# `./test` writes phases.tsv there, and the JUnit reports of nextest and pytest.
MEASURED = TOP / "target/test-logs/times"

# The limit for the sum of the tests' seconds. Four tests run at a time, so they need a quarter of that.
BUDGET = 6200
# What a slow test counts until it has a recorded time.
USUAL_SECONDS = 30
SLOW = re.compile(r"::needs::.*(time|server)")
# The tests that aren't marked as slow share this row.
OTHERS = "all other tests"
SLOWEST_SHOWN = 30

Times = dict[str, float]


def measured(pattern: str) -> Times:
    times: Times = {}
    for report in sorted(MEASURED.glob(pattern)):
        for case in ElementTree.parse(report).iter("testcase"):
            times[f"{case.attrib['classname']} {case.attrib['name']}"] = float(case.attrib["time"])
    return times


def to_rows(times: Times) -> str:
    rows = {name: seconds for name, seconds in sorted(times.items()) if SLOW.search(name)}
    rows[OTHERS] = sum(times.values()) - sum(rows.values())
    return "".join(f"{seconds:<5.0f} {name}\n" for name, seconds in rows.items())


def from_rows(text: str) -> Times:
    rows = (line.split(maxsplit=1) for line in text.splitlines() if not line.startswith("#"))
    return {name: float(seconds) for seconds, name in rows}


def cost(tests: Iterable[str], recorded: Times) -> float:
    return recorded[OTHERS] + sum(recorded.get(name, USUAL_SECONDS) for name in tests if SLOW.search(name))


def minutes(seconds: float) -> str:
    return "{}:{:02}".format(*divmod(round(seconds), 60))


def report() -> None:
    phases = [line.split("\t") for line in (MEASURED / "phases.tsv").read_text().splitlines()]
    rows = [(int(elapsed), int(processor), name) for elapsed, processor, name in phases]
    rows.append((sum(row[0] for row in rows), sum(row[1] for row in rows), "total"))
    print("\nelapsed  processor  phase")
    for elapsed, processor, name in rows:
        print(f"{minutes(elapsed):>7}  {minutes(processor):>9}  {name}")

    times = measured("*.xml")
    print("\nelapsed  slowest tests and scenarios")
    for name in sorted(times, key=times.__getitem__, reverse=True)[:SLOWEST_SHOWN]:
        print(f"{minutes(times[name]):>7}  {name}")


def record() -> None:
    if not all((MEASURED / f"crates-{profile}.xml").exists() for profile in ("short", "rest")):
        sys.exit("times: there are no times of a whole gate; run `.ci/run` first")
    heading = "# Seconds that the crates' tests took in `.ci/run`. Only `tests/gate/times.py record` writes this file.\n"
    RECORDED.write_text(heading + to_rows(measured("crates-*.xml")))


def check(tests: list[str]) -> None:
    if not any(map(SLOW.search, tests)):
        sys.exit("times: expected the output of `cargo nextest list --message-format oneline` on standard input")
    total = cost(tests, from_rows(RECORDED.read_text()))
    summary = f"the crates' tests take {total:.0f} s in the gate, and their budget is {BUDGET} s"
    if total > BUDGET:
        sys.exit(f"times: {summary}. Shorten a test, or move out one whose rule another gate test covers")
    print(summary)


def main(words: list[str]) -> int:
    match words:
        case ["report"]:
            report()
        case ["record"]:
            record()
        case ["check"]:
            check(sys.stdin.read().splitlines())
        case _:
            print(__doc__, file=sys.stderr)
            return 64
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
