"""One control group per host.

Hosts with the same group would stop each other's services. The groups also list exactly the processes of each host,
even if `lab up` crashed.
"""

import os
import signal
import time
from pathlib import Path

from .names import LabError
from .network import run

ROOT = Path("/sys/fs/cgroup")
CGROUP2_MAGIC_FILE = "cgroup.controllers"


def ensure_hierarchies():
    """Mounts the cgroup file systems that systemd needs, if this machine's init didn't."""
    if (ROOT / CGROUP2_MAGIC_FILE).exists() or not ROOT.is_dir():
        return
    for name, kind, options in (("systemd", "cgroup", "none,name=systemd"), ("unified", "cgroup2", "defaults")):
        if not (ROOT / name / "cgroup.procs").exists():
            (ROOT / name).mkdir(exist_ok=True)
            run("mount", "-t", kind, "-o", options, "cgroup", ROOT / name)


def hierarchies():
    """The hierarchies that systemd uses inside a host: the unified one and, on hybrid machines, the named one."""
    if (ROOT / CGROUP2_MAGIC_FILE).exists():
        return [ROOT]
    found = [ROOT / name for name in ("systemd", "unified") if (ROOT / name / "cgroup.procs").exists()]
    if not found:
        raise LabError(f"no cgroup hierarchy for systemd under {ROOT}: hosts cannot be booted here")
    return found


def make(name):
    """Creates the group, and returns its `cgroup.procs` files."""
    groups = [hierarchy / name for hierarchy in hierarchies()]
    for group in groups:
        group.mkdir(exist_ok=True)
    return [group / "cgroup.procs" for group in groups]


def starting_with(prefix):
    """The names of all groups with this prefix."""
    return sorted({path.name for hierarchy in hierarchies() for path in hierarchy.glob(prefix + "*") if path.is_dir()})


def pids(name):
    """All processes of the group and its subgroups."""
    found = set()
    for hierarchy in hierarchies():
        # A booting host keeps creating and removing groups. os.walk ignores removed ones, rglob fails.
        for directory, _, _ in os.walk(hierarchy / name):
            try:
                found.update(int(line) for line in Path(directory, "cgroup.procs").read_text().split())
            except OSError:
                continue  # the subgroup was removed in the meantime
    found.discard(0)  # a process in another PID namespace
    return found


def init_of(name):
    """The host's init, by its ID on this machine. None if the host is off."""
    for pid in pids(name):
        try:
            status = Path(f"/proc/{pid}/status").read_text()
        except OSError:
            continue
        for line in status.splitlines():
            # The process IDs here and in the host. Processes in a container of the host have a third one.
            if line.startswith("NSpid:") and line.split()[2:] == ["1"]:
                return pid
    return None


def freeze(name: str) -> None:
    """Suspends all processes of the group. `end` still kills them."""
    for hierarchy in hierarchies():
        if (hierarchy / name / "cgroup.freeze").exists():
            (hierarchy / name / "cgroup.freeze").write_text("1")


def end(name, seconds=60):
    """Kills all processes of the group at once, like a power failure, and removes the group.
    A process that waits for a busy disk only ends when the disk has answered."""
    groups = [hierarchy / name for hierarchy in hierarchies()]
    deadline = time.monotonic() + seconds
    while pids(name):
        for group in groups:
            if (group / "cgroup.kill").exists():
                (group / "cgroup.kill").write_text("1")
        for pid in pids(name):
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                pass
        if time.monotonic() > deadline:
            raise LabError(f"processes {sorted(pids(name))} of {name} would not end within {seconds} s")
        time.sleep(0.01)
    for group in groups:
        _remove(group, deadline)


def _remove(group, deadline):
    if not group.exists():
        return
    # Deepest first. A group stays busy for a moment after its last process has exited.
    for path in sorted((Path(d) for d, _, _ in os.walk(group)), key=lambda p: -len(p.parts)):
        while True:
            try:
                path.rmdir()
                break
            except FileNotFoundError:
                break
            except OSError as why:
                if time.monotonic() > deadline:
                    raise LabError(f"control group {path} cannot be removed: {why.strerror}") from why
                time.sleep(0.01)
