"""Shared by all scenarios: checks, labs with an inventory, etcdctl, and a client that writes."""

import base64
import functools
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
import traceback
import zlib

from hosts import machine, names, network
from hosts.base import etcd_archive

HERE = pathlib.Path(__file__).resolve().parent
TOP = HERE.parent.parent
RUNBOOK = os.environ.get("RUNBOOK", str(TOP / os.environ.get("CARGO_TARGET_DIR", "target") / "debug/runbook"))
PROBES = "runbook/probe"
DATA = "/var/lib/etcd"
# What `rotate-ca --yes` asks for when it pauses.
NEW_CA = "the CA is new, so"

# Cloud clients without credentials must not ask a real metadata address.
os.environ.update(line.split("=", 1) for line in (TOP / "tests/support/no-metadata.env").read_text().splitlines())

passed, failed = 0, []


def fact(text, holds, seen=""):
    """Records and prints a check."""
    global passed
    if holds:
        passed += 1
        print(f"ok    {text}", flush=True)
    else:
        failed.append(text)
        print(f"FAIL  {text}\n      {str(seen)[-3000:]}", flush=True)


@functools.cache
def message(text: str) -> str:
    """A part of one of runbook's messages, for a check that it is absent. Once the message is reworded, such a check can't fail."""
    if text.encode() not in pathlib.Path(shutil.which(RUNBOOK) or RUNBOOK).read_bytes():
        raise LookupError(f"no message of runbook contains {text!r}")
    return text


def matches(pattern: str, text: str, flags: int = 0) -> list:
    """Like `re.findall`, but raises if there is no match. A loop over no matches would check nothing, and pass."""
    if found := re.findall(pattern, text, flags):
        return found
    raise LookupError(f"nothing matches {pattern!r} in:\n{text[-2000:]}")


def time_limit(text, took, limit):
    """Prints a time in seconds. It depends on the machine's load, so only `tests/bench/time-limits` checks it."""
    text = f"{text}: {took:.1f} s; the limit is {limit} s"
    if os.environ.get("TIME_LIMITS"):
        fact(text, took < limit)
    else:
        print(f"time  {text}", flush=True)


def lab_name(name):
    """With LAB set, the names of all labs start with its value. So scenarios that use the same name can run side by side."""
    chosen = os.environ.get("LAB", name)
    return name if chosen == name else f"{chosen[:15]}-{zlib.crc32(name.encode()) % 16**4:04x}"


class Lab:
    """The hosts of a scenario, and commands to run on them."""

    data_dir = DATA
    # None if the WAL is in the data directory.
    wal_dir = None
    # Directories that other programs write to at any time.
    busy = ()
    # While a client writes: the runs that it will judge.
    watched_runs = None

    def __init__(self, name, count, version, install="present", options=()):
        name = lab_name(name)
        self.name, self.version, self.install = name, version, install
        self.env = dict(os.environ, LAB=name, ETCDCTL_API="3", NO_COLOR="1", LC_ALL="C.UTF-8")
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix=f"runbook-{name}-"))
        self.env["RUNBOOK_STATE_DIR"] = str(self.dir / "state")
        # Like `lab run`, but without starting Python each time.
        self.in_network = ["nsenter", f"--net={network.NAMESPACES / names.Lab(name).controller}"]
        kind = {"present": ["--etcd", version], "package": ["--packages", version], "archive": [], "kubernetes": ["--kubernetes"]}[install]
        self.lab("up", str(count), *kind, *options)
        self.bin = subprocess.run([HERE / "etcd-versions", "path", version], check=True, capture_output=True,
                                  text=True).stdout.strip() + "/bin"
        chosen = ["--etcd-install", install] if install in ("package", "archive") else []
        chosen += ["--etcd", version] if install == "archive" else []
        self.inventory = self.dir / "lab.inv"
        self.inventory.write_text(self.lab("inventory", *chosen).stdout)
        self.hosts = [f"etcd{n}" for n in range(1, count + 1)]
        # The members in `inventory`.
        self.members = self.hosts
        self.unreachable = set()
        # Runbooks whose planning was already checked for changes.
        self.planned = set()

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        if kind is not None and os.environ.get("KEEP"):
            print(f"kept: LAB={self.name}, {self.dir}")
            return
        self.lab("down", check=False)

    def lab(self, *words, check=True):
        r = subprocess.run([HERE / "lab", *words], env=self.env, capture_output=True, text=True)
        if check and r.returncode:
            raise RuntimeError(f"lab {' '.join(words)}: {r.stdout}{r.stderr}")
        return r

    def inside(self, *words, **more):
        """Runs a command in the controller's network namespace."""
        return subprocess.run([*self.in_network, *words], env=self.env, capture_output=True, text=True, **more)

    # Runs a command in a network that reaches the members.
    near_members = inside

    def runbook(self, *words, inventory=None):
        reaches = ("exec", "plan", "rehearse", "status", "resume", "rollback", "unlock")
        inv = ["-i", str(inventory or self.inventory)] if words[0] in reaches else []
        is_watched = self.watched_runs is not None and words[0] == "exec" and "--yes" in words and words[1].endswith(".etcdrb")
        plan = self.inside(RUNBOOK, *words, *inv, "--dry-run", stdin=subprocess.DEVNULL) if is_watched else None
        started, began = time.monotonic(), time.time()
        r = self.inside(RUNBOOK, *words, *inv, stdin=subprocess.DEVNULL)
        if words[0] == "exec":
            r = self.past_new_ca(r)
        if plan and plan.returncode == 0:
            self.watched_runs.append((words[1], began, time.time(), plan.stdout, r))
        r.took = time.monotonic() - started
        # Errors are wrapped, also after a hyphen or a slash. Where depends on the length of the lab's paths.
        r.all = re.sub(r"(?<=\w[-/])\n +│ |(?<=\w-)\n {8}(?=\w)", "", r.stdout + r.stderr)
        if words[0] == "status":
            r.all = re.sub(r"\n +", " ", r.all)
        return r

    def past_new_ca(self, r, is_second=False):
        """Resumes a run that has paused for clients to get a new CA. The lab's clients read it from `pki_dir`."""
        if r.returncode != 3 or NEW_CA not in r.stdout + r.stderr:
            return r
        rest = self.inside(RUNBOOK, "resume", "last", "--yes", "--format", "plain", stdin=subprocess.DEVNULL)
        # It pauses once more before it drops the old CA.
        if not is_second:
            rest = self.past_new_ca(rest, is_second=True)
        rest.stdout, rest.stderr = r.stdout + rest.stdout, r.stderr + rest.stderr
        return rest

    def follow_next(self, r):
        """Pastes the command after `next:` until one succeeds."""
        for _ in range(4):
            recommended = re.findall(r"^next: runbook (.*)", r.stdout + r.stderr, re.MULTILINE)
            if r.returncode == 0 or not recommended:
                break
            words = [word for word in shlex.split(recommended[-1]) if word != "--yes"]
            r = self.inside(RUNBOOK, *words, "--yes", stdin=subprocess.DEVNULL)
            r.all = r.stdout + r.stderr
        return r

    def member(self, n):
        """The name of a member."""
        return f"etcd{n}"

    def url(self, host):
        """The client URL of the member on a host."""
        return f"https://198.18.0.{10 + int(host[4:])}:2379"

    def ctl(self, *words, hosts=None, **more):
        """Runs the etcdctl of the cluster's version, with the client certificate that deploy created."""
        ends = ",".join(self.url(h) for h in hosts or self.members)
        pki = self.dir / "pki/etcd"
        return self.near_members(f"{self.bin}/etcdctl", f"--endpoints={ends}", f"--cacert={pki}/ca.crt",
                                 f"--cert={pki}/client.crt", f"--key={pki}/client.key", *words, **more)

    def keys(self, host, *options):
        """All keys of a member, with value, create revision, mod revision and version."""
        r = self.ctl("get", "", "--prefix", "-w", "json", *options, hosts=[host])
        kvs = json.loads(r.stdout).get("kvs", [])
        text = lambda k, f: base64.b64decode(k.get(f, "")).decode(errors="backslashreplace")
        return {text(k, "key"): (text(k, "value"), k["create_revision"], k["mod_revision"], k["version"])
                for k in kvs if not text(k, "key").startswith(PROBES)}

    def hashes(self):
        r = self.ctl("endpoint", "hashkv", "--cluster", "-w", "json")
        return {h["HashKV"]["hash"] for h in json.loads(r.stdout)}

    def cluster_ids(self):
        r = self.ctl("endpoint", "status", "-w", "json")
        return {s["Status"]["header"]["cluster_id"] for s in json.loads(r.stdout)}

    def in_host(self, host):
        """The start of a command line that runs on a host, like `lab exec`. The command fails if the host is off."""
        try:
            return machine.inside(names.Lab(self.name).host(host), [])
        except names.LabError:
            return ["false"]

    def is_up(self, host):
        return machine.is_running(names.Lab(self.name).host(host))

    def run_on(self, host, command):
        """Runs a command as root. Raises if the host is off or can't be entered, because no output would look like "nothing found"."""
        # nsenter exits with 1 if it fails, as grep does without a match. Only the first line tells them apart.
        r = subprocess.run([*self.in_host(host), "sh", "-c", f"echo entered\n{command}"], capture_output=True, text=True)
        first, _, r.stdout = r.stdout.partition("\n")
        if first != "entered":
            raise RuntimeError(f"`{command}` didn't run on {host}: {r.stderr or 'the host is off'}")
        return r

    def on(self, host, command):
        """The output of a command, even if it fails. To check that something is absent, use `exit_code`."""
        return self.run_on(host, command).stdout

    def exit_code(self, host, command):
        return self.run_on(host, command).returncode

    def use(self, inventory, members):
        """Switches to another inventory with these members."""
        self.inventory, self.members = inventory, members

    def fingerprint(self):
        """Everything that a run without changes must leave alone: files, units, and the members' processes."""
        look = ("find /etc/etcd /etc/systemd/system /var/lib -path '*/member/*' -prune -o -path /var/lib/runbook -prune -o "
                "-path '/var/lib/systemd*' -prune -o -type f -printf '%p %i %m %u %s %T@\\n' | sort; "
                "systemctl show -p MainPID,ActiveState etcd; systemctl is-enabled etcd")
        return {h: self.on(h, look) for h in self.hosts}


class Writer:
    """A client that writes through these hosts in the background. At the end, it checks the results.

    `gap` is the longest time in seconds without a write: by default, enough for an election or a member that is stopping.
    It also judges the line "Down" of each run meanwhile. Unless the scenario `has_faults`, a run whose plan passes must succeed.
    If the client `is_bystander`, the runs change another cluster, so it must see no outage.
    `settings` are variables for `support/writer.py`.
    """

    # A restore is meant to lose writes.
    may_lose = False

    def __init__(self, lab, hosts, during, gap=10, ends=(), has_faults=False, is_bystander=False, settings=None):
        self.lab, self.during, self.gap, self.has_faults = lab, during, gap, has_faults
        self.is_bystander = is_bystander
        lab.watched_runs = []
        pki = lab.dir / "pki/etcd"
        ends = list(ends) or [f"198.18.0.{10 + int(h[4:])}:2379" for h in hosts]
        words = [str(pki / f) for f in ("ca.crt", "client.crt", "client.key")] + ends
        self.process = subprocess.Popen([*lab.in_network, sys.executable, HERE / "support/writer.py", *words], env=lab.env | (settings or {}),
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        out, _ = self.process.communicate(timeout=120)
        seen = json.loads(out)
        fact(f"{self.during}: {seen['acknowledged']} writes acknowledged{'' if self.may_lose else ', none lost'}",
             seen["acknowledged"] > 0 and (self.may_lose or seen["lost_count"] == 0), seen)
        time_limit(f"{self.during}: the longest gap between writes", seen["longest_gap"], self.gap)
        runs, self.lab.watched_runs = self.lab.watched_runs, None
        for name, began, ended, plan, result in [] if self.has_faults else runs:
            fact(f"{name}: its plan has passed, so it succeeds", result.returncode == 0, result.all)
            outages = [min(end, ended) - max(start, began) for start, end in seen["outages"] if start < ended and end > began]
            if self.is_bystander:
                fact(f"{name}: the other cluster stays up", is_true("not at all", outages), outages)
                continue
            check_down(name, plan, result.stdout + result.stderr, outages)


def check_down(name: str, plan: str, result: str, outages: list[float]) -> None:
    """Every plan with steps has the line. A result only has it after an outage."""
    pattern = re.compile(r"^Down +(.*(?:\n {7}.*)*)", re.MULTILINE)
    if not pattern.search(plan):
        fact(f"{name}: its plan has no `Down`, because there is nothing to do", "Nothing to do:" in plan, plan)
    for source, text in (("plan", plan), ("result", result)):
        for down in pattern.findall(text)[-1:]:
            fact(f"{name}: `Down` in its {source} is what the client saw", is_true(down, outages), (down, outages))


def is_true(down: str, outages: list[float]) -> bool:
    """An election is no outage, and etcd gives a request 7 s before the client tries again."""
    if down.startswith(("completely", "now")):
        return bool(outages)
    return not down.startswith("not at all") or "refused" in down or max(outages, default=0) < 15


def only(lab, hosts, **variables):
    """Writes an inventory with only these members, and additional variables."""
    lines = lab.inventory.read_text().splitlines()
    kept = [line for line in lines if not re.match(r"etcd\d+\b", line) or line.split()[0] in hosts]
    text = "\n".join(kept) + "\n"
    more = "".join(f"{name}={value}\n" for name, value in variables.items())
    if "[etcd:vars]\n" in text:
        text = text.replace("[etcd:vars]\n", "[etcd:vars]\n" + more)
    else:
        text += "\n[etcd:vars]\n" + more
    file = lab.dir / f"{'-'.join(hosts)}-{len(list(lab.dir.glob('*.inv')))}.inv"
    file.write_text(text)
    return file


def with_archives(lab, *versions):
    """An inventory that installs etcd from a directory with the archives of these versions."""
    folder = lab.dir / "archives"
    folder.mkdir()
    sums = ""
    for version in versions:
        archive, digest = etcd_archive(version)
        (folder / archive.name).symlink_to(archive)
        sums += f"{digest}  {archive.name}\n"
    (folder / "SHA256SUMS").write_text(sums)
    file = lab.dir / "archives.inv"
    file.write_text(f"{lab.lab('inventory').stdout}etcd_install=archive\netcd_archive={folder}\n")
    return file


def deployed(lab):
    """Deploys a cluster, which also creates the certificates for etcdctl."""
    r = lab.runbook("exec", "deploy.etcdrb", "--yes", "--format", "plain")
    fact(f"deploy of {len(lab.members)} members exits 0 ({r.took:.1f} s)", r.returncode == 0, r.all)


def killed(lab, words, title, inventory=None):
    """Kills runbook after the first host of a step has changed. Returns the run ID."""
    process = subprocess.Popen([*lab.in_network, RUNBOOK, *words, "-i", str(inventory or lab.inventory), "--yes", "--format", "plain"],
                               env=lab.env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    seen, there = [], False
    for line in process.stdout:
        seen.append(line)
        started = re.search(r"  step \d+/\d+ (.*)", line)
        there = started[1] == title if started else there
        if there and ": changed in " in line:
            process.kill()
            break
    process.wait()
    fact(f"the controller was killed in `{title}`", process.returncode == -9, "".join(seen))
    return max(r for r in os.listdir(lab.dir / "state/runs") if not r.startswith("."))


def main(scenarios, usage):
    """Runs the scenarios named on the command line, or all of them. Returns the exit code."""
    chosen = sys.argv[1:] or list(scenarios)
    if chosen == ["--list"]:
        print("\n".join(scenarios))
        return 0
    if any(n not in scenarios for n in chosen):
        print(usage)
        return 64
    for name in chosen:
        print(f"\n== {name}", flush=True)
        started = time.monotonic()
        checks_before = passed + len(failed)
        try:
            scenarios[name]()
            if passed + len(failed) == checks_before:
                fact(f"{name} checked something", False)
        except Exception:  # an exception counts as a failure, and the next scenario still runs
            fact(f"{name} ran to its end", False, traceback.format_exc())
        print(f"      {name} took {time.monotonic() - started:.0f} s", flush=True)
    print(f"\n{passed} passed, {len(failed)} failed")
    return 1 if failed else 0
