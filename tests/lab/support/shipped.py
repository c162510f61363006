"""Runs all shipped runbooks on clusters that runbook didn't deploy."""

import re
import subprocess
import time
from pathlib import Path

from cluster import keys
from looks import Difference, look
from measure import until
from scenario import RUNBOOK, TOP, fact

# Exit codes of runs that change nothing: refused by a guard, or bad input.
REFUSED = 3, 10
UNREACHABLE = 4
# These only use etcd's API or have nothing to do, so they must succeed.
HARMLESS = "backup", "maintain", "recover-nospace", "scale-up", "downgrade"


def runbooks(lab, kind, *also):
    """The arguments of every shipped runbook, with all overrides that let it continue, and those in `also`."""
    saved = lambda name: f"to={lab.dir}/{name}-{kind}.db"
    needs = {
        "backup": ([saved("backup")], []),
        "preflight": (["size=small"], ["too-small"]),
        "maintain": ([saved("maintain")], []),
        "recover-nospace": ([saved("nospace")], []),
        "rolling-restart": ([], ["restart-sick"]),
        "deploy": ([], ["blocked-peers"]),
        "set-quota": (["etcd_quota_bytes=4GiB"], []),
        "convert": ([], []),
        "member-update": ([], []),
        "rotate-certs": (["force=true"], []),
        "rotate-ca": ([], ["replace-files"]),
        "scale-down": (["member=etcd3"], []),
        "scale-up": ([], ["blocked-peers"]),
        "replace": (["member=etcd2"], ["blocked-peers"]),
        "upgrade": ([f"version={lab.newer}", saved("upgrade")], []),
        # Nothing to do.
        "downgrade": ([f"version={lab.version}", saved("downgrade")], []),
        "recover-majority": (["survivor=etcd1", saved("majority")], ["attested-dead"]),
        "restore": ([f"snapshot={lab.snapshot}"], ["restore-over-live", "without-bump"]),
    }
    pairs = lambda option, values: [word for value in values for word in (option, value)]
    return {name: pairs("-e", parameters) + pairs("--override", [*overrides, *also]) + ["--reason", "a test"]
            for name, (parameters, overrides) in needs.items()}


def has_saved(words: list[str]) -> bool:
    """Whether the file of `to=` has the last value that `filled` wrote."""
    file = Path(next(word for word in words if word.startswith("to=")).removeprefix("to="))
    return file.is_file() and b"value 19" in file.read_bytes()


def refused(lab, about, reason, skipped=()):
    """Runs every runbook, and checks that none changes a host and that refusals give the reason."""
    # Observe the hosts only twice: it takes longer than a refusal.
    before = look(lab)
    for runbook, words in runbooks(lab, about.replace(" ", "-")).items():
        if runbook in skipped:
            continue
        r = lab.runbook("exec", f"{runbook}.etcdrb", "--yes", "--format", "plain", *words, inventory=lab.inventory_for(runbook))
        if runbook in HARMLESS:
            is_done = r.returncode == 0 and (runbook != "backup" or has_saved(words))
            fact(f"{about}, {runbook}: done", is_done, r.all)
        else:
            fact(f"{about}, {runbook}: refused: {reason}", r.returncode in REFUSED and reason in unwrapped(r.all), r.all)
    untouched(lab, about, before)
    fact(f"{about}: all members are healthy and have all keys", intact(lab))


def refused_while_broken(lab, about, cause, fix, reason):
    """Breaks etcd2 with a command, and checks that a rolling restart is refused for that reason before it changes any host."""
    lab.lab("exec", "etcd2", cause)
    before = look(lab)
    r = lab.runbook("exec", "rolling-restart.etcdrb", "--yes", "--format", "plain")
    fact(f"{about}: refused: {reason}", r.returncode in (*REFUSED, UNREACHABLE) and reason in unwrapped(r.all), r.all)
    untouched(lab, about, before)
    lab.lab("exec", "etcd2", fix)


def with_own_ssh(lab, command):
    """Runs a command on a terminal in an empty directory, and answers yes."""
    ssh, empty = lab.dir / "ssh", lab.dir / "empty"
    ssh.mkdir(exist_ok=True)
    empty.mkdir(exist_ok=True)
    variables = lab.inventory.read_text()
    key = re.search(r"ansible_ssh_private_key_file=(\S+)", variables)[1]
    options = re.search(r"ansible_ssh_common_args='(.*)'", variables)[1]
    # As if the user had configured ssh for these hosts.
    (ssh / "ssh").write_text(f'#!/bin/sh\nexec /usr/bin/ssh -i {key} {options} "$@"\n')
    (ssh / "ssh").chmod(0o755)
    # Other labs have the same addresses, so their open connections must not be reused.
    environment = f"PATH={ssh}:/usr/bin:/bin", f"XDG_RUNTIME_DIR={lab.dir}-sockets"
    return lab.inside("env", *environment, "script", "-qec", command, "/dev/null", input="y\n", cwd=empty)


def one_address(lab, name):
    """Describes the cluster with the address of one member, and nothing else: no inventory, no certificate on the control host."""
    empty, run = lab.dir / "empty", lambda command: with_own_ssh(lab, command)
    adopt = f"{RUNBOOK} adopt {lab.address(1)} -u ops --become -o new.inv"
    before = look(lab)
    started = time.monotonic()
    status = run(f"{RUNBOOK} status -i {lab.address(1)}, -u ops --become")
    fact(f"{name}: `status` with one address shows all members ({time.monotonic() - started:.1f} s)", "3 of 3 members healthy" in status.stdout, status)
    first, again = run(adopt), run(adopt)
    fact(f"{name}: `adopt` with one address writes an inventory that is enough", first.returncode == 0 and "3 of 3 members healthy" in first.stdout,
         first.stdout + first.stderr)
    tool = {"static pods": "kubeadm", "kubespray": "kubespray", "kubeasz": "kubeasz"}.get(name)
    fact(f"{name}: `adopt` names the tool that built it ({tool}), and the source of each name",
         re.findall(r"as if (\w+) built", first.stdout) == [tool] * bool(tool) and (empty / "new.inv").read_text().count("# etcd_name: ") == 3,
         first.stdout + (empty / "new.inv").read_text())
    fact(f"{name}: `adopt` finds no difference the second time", again.returncode == 0 and "still describes the cluster" in again.stdout, again.stdout)
    lacking = lab.inside(RUNBOOK, "adopt", "-i", str(lab.inventory), "-o", "more.inv", cwd=empty)
    # That layout has runbook's own names and paths.
    is_complete = name == "yaml"
    both = lab.inside(RUNBOOK, "status", "-i", str(lab.inventory), *([] if is_complete else ["-i", "more.inv"]), cwd=empty)
    fact(f"{name}: `adopt -i` writes what the inventory lacks, and names the runbooks that work now",
         lacking.returncode == both.returncode == 0 and "These runbooks work now:\n  backup, " in lacking.stdout
         and ("lacks nothing" in lacking.stderr if is_complete else "[etcd" in (empty / "more.inv").read_text()),
         lacking.stdout + lacking.stderr + both.stderr)
    untouched(lab, f"{name}, `adopt` and `status`", before)
    leaked = subprocess.run(["grep", "-rl", "PRIVATE KEY", lab.dir / "state", empty], capture_output=True, text=True).stdout
    fact(f"{name}: the key on the host stays there", not leaked, leaked)


def unwrapped(text):
    return " ".join(text.replace("│", " ").split())


def untouched(lab, about, before):
    """Checks that no host has changed since `before`."""
    after = look(lab)
    found = {(h, *key) for h in lab.hosts for key in Difference(before[h], after[h], lab.data_dir, lab.wal_dir).keys}
    changed = {key for key in found if not f"{key[2]}/".startswith(lab.busy)}
    fact(f"{about}: no host was changed", not changed, changed)


def filled(lab):
    """Waits until all members are healthy, writes keys, and takes a snapshot."""
    until(lambda: lab.ctl("endpoint", "health", "--dial-timeout=1s", "--command-timeout=2s").returncode == 0)
    for n in range(20):
        lab.ctl("put", f"key{n}", f"value {n}")
    lab.saved_keys = keys(lab, "etcd1")
    lab.snapshot = lab.dir / "first.db"
    r = lab.ctl("snapshot", "save", str(lab.snapshot), hosts=["etcd1"])
    fact("20 keys and a snapshot are saved", len(lab.saved_keys) == 20 and r.returncode == 0, r.stdout + r.stderr)


def intact(lab, hosts=None):
    """Waits until the members are healthy, and checks that no key is missing."""
    try:
        until(lambda: lab.ctl("endpoint", "health", "--dial-timeout=1s", "--command-timeout=2s", hosts=hosts).returncode == 0)
    except RuntimeError:
        return False
    return keys(lab, "etcd1") == lab.saved_keys


def example(lab, guide: str, heading: str) -> str:
    """Saves the first example below a heading of a guide."""
    section = (TOP / f"docs/guides/{guide}.md").read_text().split(f"## {heading}\n")[1]
    path = lab.dir / f"{guide}.etcdrb"
    path.write_text(section.split("```etcdrb\n")[1].split("```")[0])
    return str(path)
