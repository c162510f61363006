"""Compares the figures of a plan and of its run's report with what a client and etcdctl saw."""

import json
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from cluster import ClusterLook
from scenario import HERE, Lab

Json = dict[str, Any]
# What is checked, whether it holds, and what was seen.
Check = tuple[str, bool, object]


@contextmanager
def watching(lab: Lab) -> Iterator[Json]:
    """Runs watcher.py during the block. Afterwards, the dictionary has its result, and the seconds that the block took."""
    files = [lab.dir / "pki/etcd" / name for name in ("ca.crt", "client.crt", "client.key")]
    endpoints = [lab.url(host).removeprefix("https://") for host in lab.members]
    words = [*lab.in_network, sys.executable, HERE / "support/watcher.py", *files, *endpoints]
    seen: Json = {}
    with subprocess.Popen(words, env=lab.env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
        assert client.stdout and client.stdout.readline() == "ready\n"
        started = time.monotonic()
        yield seen
        seen["took"] = time.monotonic() - started
        seen.update(json.loads(client.communicate(timeout=30)[0]))


def figure(text: str, noun: str) -> int:
    found = re.search(rf"([\d,]+) {noun}", text)
    return int(found[1].replace(",", "")) if found else 0


def check_figures(lab: Lab, plan: Json, client: Json, before: ClusterLook, after: ClusterLook) -> Iterator[Check]:
    report = json.loads(lab.runbook("show", plan["run"], "--format", "json").stdout)[-1]["impact"]
    old, new = (look.keys[max(look.revisions, key=look.revisions.get)] for look in (before, after))
    counted = [len(old.keys() - new.keys()), sum(old[key] != new[key] for key in old.keys() & new.keys()), len(new.keys() - old.keys())]
    # Unlike `new`, this includes the keys of this test's own write probes.
    total = json.loads(lab.ctl("get", "", "--prefix", "--keys-only", "-w", "json").stdout).get("count", 0)
    for name, impact in (("plan", plan["impact"]), ("report", report)):
        does, loses = impact["does"]["text"], impact["loses"]["text"]
        said = [figure(loses, noun) for noun in ("new key", "change", "deleted key")]
        yield f"the {name} counts new, changed and deleted keys", said == counted, (loses, counted)
        if does.startswith("restores"):
            yield f"the {name} counts the backup's keys", figure(does, "key") == total, (does, total)
        yield f"the {name} has the lowest quorum", impact["lowest_quorum"]["healthy"] == client["fewest"], (impact, client)
        stayed_up = client["fewest"] > before.voters // 2
        yield f"the {name} says whether the cluster is down", impact["down"]["text"].startswith("not at all") == stayed_up, (impact, client)
    if report["outage_ms"]:
        reported, measured = report["outage_ms"] / 1000, client["outage"]
        print(f"      outage: {reported:.1f} s reported, {measured:.1f} s measured")
        yield "the outage is within a second or 20%", abs(reported - measured) <= max(1, measured / 5), (reported, measured)
    page = lab.runbook("show", plan["run"], "--format", "markdown").stdout
    times = [int(minutes or 0) * 60 + float(seconds) for minutes, seconds in re.findall(r"\*\*: done in (?:(\d+)m)?([\d.]+) ?s", page)]
    # Times are rounded down, at most to whole seconds.
    fits = client["outage"] - len(times) <= sum(times) <= client["took"]
    yield "the steps' times cover the outage, and fit into the run", bool(times) and fits, (times, client)
