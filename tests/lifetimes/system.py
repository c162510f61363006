"""The namespaces of a life, and the processes in them.

A life has its own processes, loopback and temporary files. So it can reach nothing else, and it leaves nothing behind.
"""

import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

# The shell is the namespace's init: it reaps the members whose parents have ended.
ISOLATE = "unshare", "--mount", "--net", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-c", '"$@"; exit', "init"
RECORDS = Path("/var/lib/runbook")
PRIVATE = Path("/var/tmp"), RECORDS
HOME = Path("/var/tmp/life")
ETCD = Path(os.environ.get("RUNBOOK_LAB_CACHE", "/var/cache/runbook-lab")) / "etcd"
# Seconds for what must happen. Only a life that fails waits this long, so it can suit a very busy machine.
PATIENCE = 45


def prepare() -> None:
    if os.getpid() != 2:
        raise RuntimeError("a life needs its own namespaces: start it with tests/lifetimes/run")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for directory in PRIVATE:
        directory.mkdir(exist_ok=True)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "mode=755", "life", directory], check=True)
    HOME.mkdir()
    os.chdir(HOME)


def wait_until(condition: Callable[[], object], seconds: float = PATIENCE) -> bool:
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            return False
        time.sleep(0.05)
    return True


def process_file(pid: int, name: str) -> str:
    try:
        return Path(f"/proc/{pid}/{name}").read_text(errors="replace")
    except OSError:
        return ""


def processes(variable: str, *, etcd: bool) -> list[int]:
    """The processes with this NAME=VALUE in their environment: either those of etcd, or all others."""
    pids = (int(name) for name in os.listdir("/proc") if name.isdigit())
    return [pid for pid in pids if (process_file(pid, "comm") == "etcd\n") == etcd and variable in process_file(pid, "environ").split("\0")]


def send(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def etcdutl(version: str) -> Path:
    return ETCD / version / "bin" / ("etcdctl" if version.startswith("3.4.") else "etcdutl")
