"""The beginning and the ending of scenarios that stop pods."""

import contextlib
import json
import threading
from collections.abc import Callable, Iterator

from charts import RESTORE_ROLE, Chart, adopt, nothing_outlives
from ending import survives_freezes
from scenario import fact
from whole_kubernetes import TOOLS_IMAGE

BACKUP, RESTORE = "exec backup.etcdrb -i INV --yes", "exec restore.etcdrb -i INV --yes --format plain"
OVER_LIVE = "--override restore-over-live --reason test"
REFUSED = 3


@contextlib.contextmanager
def repeating(work: Callable[[], object], pause: float) -> Iterator[None]:
    done = threading.Event()

    def repeat() -> None:
        while not done.wait(pause):
            work()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


@contextlib.contextmanager
def managed(chart: Chart) -> Iterator[None]:
    """Applies the manifests every five seconds. Afterward, the StatefulSet is as it was, and nothing of runbook's is left."""
    generation = chart.kubectl("get", "statefulset/etcd", "-o", "jsonpath={.metadata.generation}")
    with repeating(lambda: chart.lab.apply(chart.namespace, *chart.manifests), 5):
        yield
    fact("the StatefulSet's generation is unchanged", chart.kubectl("get", "statefulset/etcd", "-o", "jsonpath={.metadata.generation}") == generation)
    fact("no finalizer or maintenance pod is left", not leftovers(chart), leftovers(chart))
    nothing_outlives(chart)
    pods_survive_freezes(chart)


def pods_survive_freezes(chart: Chart) -> None:
    @contextlib.contextmanager
    def frozen(number: int) -> Iterator[None]:
        chart.signal(number, "STOP")
        try:
            yield
        finally:
            chart.signal(number, "CONT")

    def writes(numbers: list[int]) -> bool:
        return all("OK" in chart.ctl("put", "runbook/probe/ending", "1", "--command-timeout=3s", check=False, pod=n) for n in numbers)

    chart.await_members()
    can_lose = json.loads(chart.start("status -i INV --format json").communicate()[0])["quorum"]["can_lose"]
    survives_freezes(chart.namespace, list(range(chart.replicas)), can_lose, frozen, writes)


def leftovers(chart: Chart) -> list[str]:
    pods = [pod["metadata"] for pod in json.loads(chart.kubectl("get", "pods", "-o", "json"))["items"]]
    return [pod["name"] for pod in pods if pod.get("finalizers") or pod["name"].endswith("-runbook")] + chart.lock_holders()


def installed(chart: Chart, options: str = "") -> None:
    chart.install()
    chart.lab.allow(chart.namespace, RESTORE_ROLE)
    adopt(chart, options)
    chart.inventory.write_text(f"{chart.inventory.read_text()}etcd_tools_image={TOOLS_IMAGE}\n")


def everywhere(chart: Chart, *words: str) -> set[str]:
    """What each member answers from its own data."""
    chart.await_members()
    return {chart.ctl(*words, "--consistency=s", pod=n) for n in range(chart.replicas)}
