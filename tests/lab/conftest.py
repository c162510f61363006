"""Lets pytest run the lab's scenarios: one queue, the longest first, with the results in ledger.txt. See README.md.

Every program in scenarios/ that imports `scenario` is asked for its scenarios with `--list`. Each one runs in a process of its own,
exactly as it does by hand.
"""

import argparse
import os
import platform
import re
import shutil
import signal
import subprocess
import time
import zlib
from pathlib import Path
from typing import Any

import ledger
import pytest

HERE = Path(__file__).resolve().parent
# Shell scripts that are one test each, and have no `--list`.
SCRIPTS = "selftest", "world"
# By program or by scenario. Other scenarios have no marker.
MARKERS = {
    "kubernetes": "kubernetes",
    "container": "kubernetes",
    "control-plane": "kubernetes",
    "objects": "kubernetes",
    "pod-backup": "kubernetes",
    "statefulsets": "kubernetes",
    "claims": "kubernetes",
    "helm": "kubernetes",
    "cron-jobs": "kubernetes",
    "tasks::reconfigure-kubeadm": "kubernetes",
    "chores::kubeadm-1": "kubernetes",
    "chores::kubeadm-3": "kubernetes",
    "markers::kubeadm": "kubernetes",
    "tasks::api-server": "kubernetes",
    "install": "packages",
    "fleet": "alone",
}
# These also run with EVERY=1, as `NAME[every]`: whole programs, or single scenarios.
MATRIX = "foreign", "kubernetes::static-pods", "kubernetes::api-servers"
# These build what they test from the checkout.
FROM_SOURCE = "world::world", "install::source"
# With one of these variables, a scenario checks something other than what its row stands for.
ALTERING = "CLUSTERS", "EVERY", "SAVE", "SEED", "UPDATE"
# pytest only shows a failure's output at its end, which may be half an hour later.
FAILURES = HERE.parents[1] / "target/test-logs"
# Only a scenario that hangs takes this long.
TIMEOUT_SECONDS = 3600

LEDGER = ledger.Ledger()
# The ledger and the clock when the run began. All workers get the same, because they must agree on the queue.
ROWS = pytest.StashKey[ledger.Rows]()
STARTED = pytest.StashKey[float]()

notes: set[str] = set()


def is_test(file):
    if not os.access(file, os.X_OK):
        return False
    return file.name in SCRIPTS or re.search(rb"^(from|import) scenario\b", file.read_bytes(), re.MULTILINE) is not None


def pytest_collect_file(file_path, parent):
    return Program.from_parent(parent, path=file_path) if is_test(file_path) else None


class Program(pytest.File):
    def listed(self, variables):
        env = os.environ | variables
        names = subprocess.run([self.path, "--list"], env=env, check=True, stdout=subprocess.PIPE, text=True, timeout=60).stdout.split()
        if not names:
            raise self.CollectError(f"`{self.path} --list` names no scenario")
        return names

    def collect(self):
        program = self.path.name
        if program in SCRIPTS:
            scenarios = [Scenario.from_parent(self, name=program, words=[], variables={})]
        else:
            scenarios = [Scenario.from_parent(self, name=name, words=[name], variables={}) for name in self.listed({})]
        for scenario in scenarios:
            if marker := MARKERS.get(scenario.nodeid, MARKERS.get(program)):
                scenario.add_marker(marker)
        scenarios += self.matrix()
        for scenario in scenarios:
            scenario.add_marker(scenario.row.tier)

        # With EVERY, programs list further seeds, which have no rows.
        if not os.environ.get("EVERY"):
            try:
                ledger.check_program(self.config.stash[ROWS], program, {scenario.nodeid for scenario in scenarios})
            except ledger.LedgerError as error:
                raise self.CollectError(str(error)) from None
        return scenarios

    def matrix(self):
        program, every = self.path.name, {"EVERY": "1"}
        if not any(entry.partition("::")[0] == program for entry in MATRIX):
            return
        for name in self.listed(every):
            if program in MATRIX or f"{program}::{name}" in MATRIX:
                scenario = Scenario.from_parent(self, name=f"{name}[every]", words=[name], variables=every)
                scenario.add_marker("matrix")
                yield scenario


class Scenario(pytest.Item):
    def __init__(self, *, words, variables, **more):
        super().__init__(**more)
        self.words, self.variables = words, variables
        self.row = self.config.stash[ROWS].get(self.nodeid, ledger.Row(self.nodeid, "soak"))

    def binary(self) -> Path:
        if self.get_closest_marker("packages"):
            return ledger.TOP / f"target/release-files/runbook-{platform.machine()}"
        if chosen := os.environ.get("RUNBOOK"):
            return Path(shutil.which(chosen) or chosen)
        return ledger.TOP / os.environ.get("CARGO_TARGET_DIR", "target") / "debug/runbook"

    def note(self, text: str | None) -> None:
        """Adds a line to the summary. Only the report gets from a worker to the terminal."""
        if text:
            self.user_properties.append(("ledger", text))

    def tested_commit(self) -> str | None:
        if altering := [name for name in ALTERING if os.environ.get(name)]:
            self.note(f"not recorded: {altering[0]} is set")
            return None
        try:
            return LEDGER.checkout_commit() if self.nodeid in FROM_SOURCE else LEDGER.binary_commit(self.binary())
        except ledger.UnknownCommit as reason:
            self.note(f"not recorded: {reason}")
            return None

    def runtest(self) -> None:
        commit = self.tested_commit()
        started = time.monotonic()
        try:
            self.run_program()
        except pytest.fail.Exception:
            if commit:
                LEDGER.record_failure(self.nodeid, commit)
            raise
        seconds = round(time.monotonic() - started)

        if commit is None:
            return
        if commit == self.tested_commit():
            self.note(LEDGER.record_pass(self.nodeid, commit, seconds, self.config.getoption("retime")))
        else:
            self.note(f"not recorded: runbook changed while {self.nodeid} ran")

    def run_program(self) -> None:
        # The name is the same in each run, so `lab up` removes what a crashed run has left.
        lab = f"{os.environ.get('LAB', self.path.name)[:8]}-{zlib.crc32(self.nodeid.encode()) % 16**6:06x}"
        # With a seed, `versions` draws the same faults each time.
        env = {"SEED": "1", **os.environ, **self.variables, "LAB": lab}
        with subprocess.Popen([self.path, *self.words], env=env, stdin=subprocess.DEVNULL, stderr=subprocess.STDOUT) as process:
            try:
                code = process.wait(TIMEOUT_SECONDS)
            except subprocess.TimeoutExpired:
                # Like Ctrl-C, so that it takes its lab down.
                process.send_signal(signal.SIGINT)
                pytest.fail(f"{self.nodeid} didn't end within {TIMEOUT_SECONDS} s", pytrace=False)
        if code:
            command = [*(f"{name}={value}" for name, value in self.variables.items()), f"tests/lab/scenarios/{self.path.name}", *self.words]
            pytest.fail(f"`{' '.join(command)}` exited with {code}", pytrace=False)

    def reportinfo(self):
        return self.path, None, f"{self.path.name} {self.name}"


def pytest_configure(config: pytest.Config) -> None:
    text, config.stash[STARTED] = getattr(config, "workerinput", {}).get("ledger") or (LEDGER.path.read_text(), time.monotonic())
    try:
        rows = config.stash[ROWS] = ledger.parse(text)
        for program in {name.partition("::")[0] for name in rows}:
            if not is_test(HERE / "scenarios" / program):
                ledger.check_program(rows, program, set())
    except ledger.LedgerError as error:
        raise pytest.UsageError(str(error)) from None


def pytest_configure_node(node: Any) -> None:
    stash = node.config.stash
    node.workerinput["ledger"] = "\n".join(map(str, stash[ROWS].values())), stash[STARTED]


def parse_duration(text: str) -> int:
    if not (found := re.fullmatch(r"([1-9]\d*)([smh])", text)):
        raise argparse.ArgumentTypeError("expected a time such as 90s, 30m or 2h")
    return int(found[1]) * {"s": 1, "m": 60, "h": 3600}[found[2]]


def parse_share(text: str) -> tuple[int, int]:
    found = re.fullmatch(r"([1-9]\d*)/(\d+)", text)
    if not found or int(found[1]) > int(found[2]):
        raise argparse.ArgumentTypeError(f"there is no share {text}; expected N/COUNT, such as 2/8")
    return int(found[1]), int(found[2])


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--share", type=parse_share, metavar="N/COUNT", help="split the scenarios into shares of equal time, and run one")
    parser.addoption("--oldest", type=parse_duration, metavar="TIME", help="start scenarios for this long, the least recently passed first")
    parser.addoption("--due", action="store_true", help="only run the scenarios that a release still needs")
    parser.addoption("--retime", action="store_true", help="record the time of each pass, also if it is slower or in the gate")


def can_run_now(item: Scenario, workers: int) -> bool:
    if item.get_closest_marker("packages"):
        return "packages" in item.config.getoption("markexpr")
    return workers == 1 or not item.get_closest_marker("alone")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[Scenario]) -> None:
    by_name = {item.nodeid: item for item in items}
    workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    if share := config.getoption("share"):
        number, count = share
        items[:] = [by_name[name] for name in ledger.split(list(by_name), LEDGER.committed_rows(), count)[number - 1]]
    if config.getoption("due"):
        due = LEDGER.due(config.stash[ROWS])
        items[:] = [item for item in items if item.row in due and can_run_now(item, workers)]

    if config.getoption("oldest"):
        rows = [item.row for item in items if can_run_now(item, workers)]
        items[:] = [by_name[row.name] for row in LEDGER.oldest_first(rows)]
    else:
        sort_longest_first(items, workers)


def sort_longest_first(items: list[Scenario], workers: int) -> None:
    # A scenario without a time may be long, but it must not delay the matrix's rows, which take as long as a whole share.
    items.sort(key=lambda item: -(4 * ledger.USUAL_SECONDS if item.row.seconds is None else item.row.seconds))
    # Each worker starts with two neighbors in the queue. Give it a long scenario and a shorter one.
    workers = min(workers, len(items) // 2)
    pairs = zip(items[:workers], reversed(items[workers : 2 * workers]))
    items[: 2 * workers] = [item for pair in pairs for item in pair]


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: Scenario) -> bool | None:
    """Starts no scenario once the time of `--oldest` is over. Recorded times can't tell in advance how many will fit."""
    limit = item.config.getoption("oldest")
    return True if limit and time.monotonic() - item.config.stash[STARTED] > limit else None


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    notes.update(str(text) for key, text in report.user_properties if key == "ledger")
    if report.failed:
        FAILURES.mkdir(parents=True, exist_ok=True)
        (FAILURES / f"{report.nodeid.replace('::', '-')}.log").write_text(report.capstdout)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    for note in sorted(notes):
        terminalreporter.write_line(f"ledger: {note}", yellow=True)
