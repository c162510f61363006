"""Lets real etcd clusters live through random events, and judges what runbook does to them. $RUNBOOK is the binary to test."""

import argparse
import itertools
import os
import random
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from dataclasses import replace
from pathlib import Path

from .draw import FIRST_APPLICATION, draw
from .launch import Outcome, launch
from .reduce import reduce
from .script import VERSIONS, Script
from .system import ETCD, PRIVATE
from .tally import Check, never_judged

TOP = Path(__file__).resolve().parents[2]


def seeds(text: str) -> list[int]:
    ranges = (part.partition("-") for part in text.split(","))
    return [seed for first, _, last in ranges for seed in range(int(first), int(last or first) + 1)]


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/lifetimes/run", description=__doc__)
    parser.add_argument("files", nargs="*", type=Path, metavar="FILE", help="replay these saved lives")
    parser.add_argument("--seeds", type=seeds, default=[], help="run these seeds, such as 7,20-29")
    parser.add_argument("--minutes", type=float, default=0, help="start lives from new seeds for this long")
    parser.add_argument("--jobs", type=int, default=2, help="lives at a time (default: 2)")
    parser.add_argument("--reduce", action="store_true", help="shorten each life that fails, by replaying it many times")
    parser.add_argument("--require-checks", action="store_true", help="fail if a check that reads the output never judged a command")
    parser.add_argument("--print", action="store_true", help="only print the events of the seeds")
    parser.add_argument("--keep", action="store_true", help="also keep the transcripts of lives that pass")
    parser.add_argument("--out", type=Path, default=TOP / "target/lifetimes", help="where transcripts go (default: target/lifetimes)")
    options = parser.parse_args()
    if not (options.files or options.seeds or options.minutes):
        parser.error("name a file, --seeds or --minutes")
    return options


def check_machine(binary: Path) -> None:
    if os.geteuid() != 0:
        sys.exit("each life needs its own namespaces: run this as root")
    if not binary.is_file():
        sys.exit(f"{binary} is missing: run `cargo build`, or set RUNBOOK")
    for path, private in itertools.product((binary, TOP, ETCD), PRIVATE):
        if path.is_relative_to(private):
            sys.exit(f"a life has its own {private}, so it can't see {path}: move that elsewhere")


def lives(options: argparse.Namespace) -> Iterator[tuple[str, Script]]:
    yield from ((path.stem, Script.parse(path.read_text())) for path in options.files)
    yield from ((f"seed-{seed}", draw(seed)) for seed in options.seeds)
    end, seed = time.monotonic() + 60 * options.minutes, FIRST_APPLICATION + random.randrange(10**9)
    while time.monotonic() < end:
        seed += 1
        yield f"seed-{seed}", draw(seed)


def run(name: str, script: Script, options: argparse.Namespace) -> Outcome:
    for version in VERSIONS:
        if version in str(script) and not (ETCD / version / "complete").exists():
            sys.exit(f"etcd {version} is missing: run `tests/lab/etcd-versions fetch {version}`")
    began, transcript = time.monotonic(), options.out / f"{name}.log"
    outcome = launch(script, transcript)
    line = f"{name}: {outcome.events} events, {outcome.commands} commands, {time.monotonic() - began:.0f} s ({script.setup})"
    if not outcome.failure:
        print(f"ok    {line}", flush=True)
        if not options.keep:
            transcript.unlink()
        return outcome
    print(f"FAIL  {line}\n      {outcome.failure}: {outcome.details}\n      {transcript}", flush=True)
    script = replace(script, events=script.events[: outcome.events or None])
    transcript.with_suffix(".life").write_text(f"# {name}: {outcome.failure}\n{script}")
    if options.reduce:
        save_reduced(name, script, outcome.failure, options.out)
    return outcome


def save_reduced(name: str, script: Script, failure: str, out: Path) -> None:
    trial, saved = out / f"{name}-trial.log", out / f"{name}-reduced.life"

    def still_fails(candidate: Script) -> bool:
        if launch(candidate, trial).failure != failure:
            trial.unlink()
            return False
        trial.replace(saved.with_suffix(".log"))
        return True

    reduced = reduce(script, still_fails)
    saved.write_text(f"# {name}: {failure}\n{reduced}")
    print(f"      {name} is reduced to {len(reduced.events)} events: {saved}", flush=True)


def report(results: list[tuple[Script, Outcome]]) -> None:
    setups, outcomes = [script.setup for script, _ in results], [outcome for _, outcome in results]
    failures = Counter(outcome.failure for outcome in outcomes if outcome.failure)
    print(
        f"\n{len(results)} lives, {sum(it.events for it in outcomes)} events, {sum(it.commands for it in outcomes)} commands, "
        f"{sum(it.writes for it in outcomes)} confirmed writes: {failures.total()} failed"
    )
    versions = ", ".join(f"{count} on etcd {version}" for version, count in sorted(Counter(it.etcd for it in setups).items()))
    print(f"{versions}; {sum(it.tls for it in setups)} with TLS, {sum(it.password for it in setups)} with a password")
    for failure, count in failures.most_common():
        print(f"{count:4}  {failure}")


def report_checks(outcomes: list[Outcome], are_required: bool) -> bool:
    """Returns whether the run has judged enough to pass."""
    judged: Counter[str] = Counter()
    skipped: Counter[str] = Counter()
    for outcome in outcomes:
        judged.update(outcome.judged)
        skipped.update(outcome.skipped)
    for check in Check:
        print(f"{judged[check]:4} judged, {skipped[check]:3} skipped: {check}")

    missing = never_judged(judged) if are_required else []
    for check in missing:
        print(f"FAIL  no life checked {check}: if runbook's wording has changed, update the judge's pattern")
    return not missing


def main() -> int:
    options = parse_options()
    if options.print:
        print("\n".join(f"# seed-{seed}\n{draw(seed)}" for seed in options.seeds), end="")
        return 0
    binary = Path(os.environ.get("RUNBOOK", TOP / os.environ.get("CARGO_TARGET_DIR", "target") / "debug/runbook")).resolve()
    check_machine(binary)
    os.environ["RUNBOOK"] = str(binary)
    options.out.mkdir(parents=True, exist_ok=True)
    started: dict[Future[Outcome], Script] = {}
    with ThreadPoolExecutor(options.jobs) as pool:
        for name, script in lives(options):
            started[pool.submit(run, name, script, options)] = script
            if len(running := [future for future in started if not future.done()]) >= options.jobs:
                for future in wait(running, return_when=FIRST_COMPLETED).done:
                    future.result()
    results = [(script, future.result()) for future, script in started.items()]
    report(results)
    has_judged = report_checks([outcome for _, outcome in results], options.require_checks)
    return int(not has_judged or any(outcome.failure for _, outcome in results))


if __name__ == "__main__":
    sys.exit(main())
