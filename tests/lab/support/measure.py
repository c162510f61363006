"""Compares what a plan says with what its run did. `looks.py` observes the hosts, `named.py` reads the plan."""

import hashlib
import json
import os
import pathlib
import re
import subprocess
import time
from contextlib import nullcontext
from dataclasses import dataclass, field

from looks import BOOKS, Difference, look, look_here, made_here
from cluster import ClusterLook, changes_of
from figures import check_figures, watching
from named import Named, above, actions, final_paths, outermost, patched, stands_for, steps
from scenario import PROBES, RUNBOOK, fact


@dataclass
class Case:
    """A runbook, and the state it starts from. `refused` is the exit code if the plan must be refused."""

    runbook: str
    state: str
    prepare: object = lambda lab: None
    words: object = lambda lab: []
    refused: int = 0
    # A client watches the run, the figures are compared, and the text of the plan must fit on one screen.
    watched: bool = False


def until(holds, limit=60):
    end = time.monotonic() + limit
    while not (seen := holds()):
        if time.monotonic() > end:
            raise RuntimeError(f"{limit} s passed, and the condition still isn't met")
        time.sleep(0.05)
    return seen


def idle(lab):
    """Waits until no host is still running programs of an earlier run, or systemd's delayed reload."""
    look_ = "cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\\0' ' ' | grep -q -e '/[p]rogram[.]' -e '[s]leep 2 ' || echo idle"
    until(lambda: all(lab.on(h, look_) for h in lab.hosts))


# --- comparison ---------------------------------------------------------------------------------------------------


@dataclass
class Tally:
    named: int = 0
    made: int = 0
    unnamed: set = field(default_factory=set)
    not_made: set = field(default_factory=set)
    unknown: int = 0
    reasons: dict = field(default_factory=dict)
    already: int = 0
    said: int = 0
    wrong: list = field(default_factory=list)

    def text(self):
        share = 100 if not self.named else self.made * 100 / self.named
        share = f"{share:.0f}" if share in (0, 100) else f"{min(share, 99.9):.1f}"
        return (f"{self.made} of {self.named} changes named and made ({share} %), {len(self.unnamed)} unnamed, {len(self.not_made)} not made, "
                f"{self.unknown} declared unknown; {self.already} actions unchanged; "
                f"{self.said - len(self.wrong)} of {self.said} predictions came true")

    def is_whole(self):
        return not (self.unnamed or self.not_made or self.wrong) and self.made == self.named

    def add(self, other):
        for name in ("named", "made", "unknown", "already", "said"):
            setattr(self, name, getattr(self, name) + getattr(other, name))
        for why, what in other.reasons.items():
            self.reasons[why] = self.reasons.get(why, set()) | what
        self.unnamed |= other.unnamed
        self.not_made |= other.not_made
        self.wrong += other.wrong

    def say(self, what, holds, seen=""):
        """Records whether a prediction of the plan came true."""
        self.said += 1
        if not holds:
            self.wrong.append(f"{what}: {str(seen)[:600]}")


def compared(lab, named, before, after, elsewhere):
    """Compares the changes that the plan names with those that were made. `elsewhere` are changes of the cluster and the control host."""
    tally = Tally(already=named.already, unknown=len(named.unknown), reasons=named.reasons)
    differences = {h: Difference(before[h], after[h], lab.data_dir, lab.wal_dir, lambda name, h=h: lab.on(h, f"dpkg -L {name}").split("\n"))
                   for h in lab.hosts}
    made = {(h, *key) for h, d in differences.items() for key in d.keys} | elsewhere
    passing = outermost(named.passing)
    # Created and removed by the run: the file is gone, but its directory was written to.
    was_there = {(h, kind, p) for h, kind, p in passing
                 if p not in after[h].files and os.path.dirname(p) in differences[h].paths}
    promised = named.changes | passing
    short_lived = passing | named.scratch
    made -= {(h, "touched", os.path.dirname(p)) for h, _, p in short_lived}
    done = (promised & made) | was_there
    tally.named, tally.made = len(promised), len(done)
    tally.not_made = promised - done
    foreseen = promised | named.unknown | named.kept
    tally.unnamed = {key for key in made - foreseen if not implied(key, foreseen, before, after)}
    return tally


def implied(key, promised, before, after):
    """Whether a change is a side effect of one that the plan names: parent directories, the content of a removed directory, the key of a
    certificate, a reload of systemd after enabling a unit, or a new leader after the old one was stopped."""
    host, kind, thing = key
    if kind == "leader":
        return (thing.removeprefix("not "), "service", "etcd stopped") in promised
    if kind in ("dir", "file") and host != "control" and thing not in after[host].files:
        return any((host, "dir", outer) in promised and outer not in after[host].files for outer in above(thing))
    if kind == "dir" and host != "control":
        entry = after[host].files.get(thing)
        return thing not in before[host].files and (entry.mode, entry.owner) == ("755", "root") and any(
            h == host and thing in above(p) for h, k, p in promised if k in ("dir", "file"))
    if kind == "dir":
        return any(h == "control" and thing in above(p) for h, _, p in promised)
    if kind == "file" and host == "control":
        return thing.endswith(".key") and (host, kind, thing[:-4] + ".crt") in promised
    return key == (host, "reload", "systemd") and any(h == host and k == "boot" for h, k, _ in promised)


def receipt(plan, host, action):
    """The receipt that a restore writes next to the data directory. If the run took the snapshot itself, its manifest has the values."""
    origin = dict(action["origin"])
    if not origin["snapshot_sha256"]:
        sent = (p["action"] for h, p in actions(plan) if h == host and p["action"]["action"] == "upload")
        source = next(a["source"] for a in sent if a["dest"] == action["snapshot"])
        manifest = json.loads(pathlib.Path(source + ".json").read_text())
        origin |= {"snapshot_sha256": manifest["sha256"], "revision": manifest["revision"] + (action["bump"] or 0)}
    return origin


def text_of(action, old, texts):
    """The text that an action writes. A patch keeps parts of the `old` file, or of another host's file in `texts`."""
    content = action.get("content", "")
    if isinstance(content, str):
        return content
    if "bases" not in content:
        return content.get("text", "")
    base = content["bases"][0]
    old = texts[base["from"]["host"], base["from"]["path"]] if "from" in base else old
    return "".join(piece if isinstance(piece, str) else old[piece["start"]:piece["end"]].decode() for piece in base["pieces"])


def contents(lab, tally, plan, before, after):
    """Checks that files have the content in the plan, and that each diff leads from the old to the new content."""
    texts = {(h, p): text for h in lab.hosts for p, text in before[h].texts.items()}
    last = {}
    for host, planned in actions(plan):
        action, diff = planned["action"], planned["change"].get("diff")
        if action["action"] == "write-file":
            at = (host, final_paths(plan).get((host, action["path"]), action["path"]))
            texts.setdefault(at, texts.get((host, action["path"]), b""))
            new = text_of(action, texts[at], texts)
            if diff:
                try:
                    then = patched(texts.get(at, b"").decode(), diff)
                except (ValueError, IndexError) as error:
                    then = repr(error)
                tally.say(f"the diff of {at} leads to its content", stands_for(then, new), then)
            texts[at] = new.encode()
            last[at] = (hashlib.sha256(texts[at]).hexdigest(), action["access"])
        elif action["action"] == "upload":
            here = pathlib.Path(action["source"])
            last[host, action["dest"]] = (action["sha256"] or hashlib.sha256(here.read_bytes()).hexdigest(), action["access"])
        elif action["action"] == "restore-data-dir":
            last[host, action["data_dir"] + ".runbook.json"] = (None, receipt(plan, host, action))
        elif action["action"] == "remove-upload":
            last.pop((host, action["path"]), None)
            tally.say(f"{action['path']} is gone from {host}", action["path"] not in after[host].files)
    for (host, path), (sha256, access) in last.items():
        text, entry = after[host].texts.get(path), after[host].files.get(path)
        if sha256 is None:
            tally.say(f"{path} on {host} is the receipt that the plan and its snapshot make", text and json.loads(text) == access, text)
            continue
        tally.say(f"{path} on {host} holds what the plan says", text is not None and hashlib.sha256(text).hexdigest() == sha256, entry)
        # If the plan names no owner, an existing file keeps its own.
        was = before[host].files.get(path)
        kept = was.owner if was and entry and was.inode == entry.inode else "root"
        wanted = (f"{access['mode']:o}", access["owner"] or kept)
        tally.say(f"{path} on {host} has the plan's mode and owner", entry and (entry.mode, entry.owner) == wanted, (entry, wanted))


# How to check each guard with etcd's own tools. Every guard that is used in an `ensure` needs a row.
GUARDS = {
    "reachable": lambda lab, g, c: all(lab.lab("ssh", h, "sudo -n true", check=False).returncode == 0 for h in g["hosts"]),
    "certificates-served": lambda lab, g, c: all(served(lab, h) == standing(lab, h) for h in g["members"]),
    "cluster-healthy": lambda lab, g, c: all(c.health.get(h) for h in g["members"]) and len(c.leaders) == 1 and 0 not in c.leaders,
    # Only `survives_restarts` can show the rest.
    "restartable": lambda lab, g, c: all(c.health.get(h) for h in g["members"]),
    "cluster-formed": lambda lab, g, c: c.members is not None and len(c.members) == len(g["members"]),
    "writable": lambda lab, g, c: lab.ctl("put", PROBES + "/fidelity", "x", hosts=g["members"]).returncode == 0,
    "same-hash": lambda lab, g, c: len(lab.hashes()) == 1,
    "membership-settled": lambda lab, g, c: len(c.leaders) == 1 and not c.alarms and all(
        not m.get("isLearner") and m.get("name") and c.health.get(c.hosts.get(id_)) for id_, m in c.listed.items()),
    "all-serving": lambda lab, g, c: all(c.statuses.get(h, {}).get("leader") for h in g["members"]),
    "no-alarm": lambda lab, g, c: not c.alarms and all(h in c.statuses for h in g["members"]),
    "below-quota": lambda lab, g, c: all(metric(lab, h, "etcd_mvcc_db_total_size_in_bytes") <= 0.9 * metric(lab, h, "etcd_server_quota_backend_bytes")
                                         for h in g["members"]),
    "version-runs": lambda lab, g, c: {c.versions.get(h) for h in g["members"]} == {g["version"]},
    # The last of these versions runs now, so all members started with their data.
    "upgradable": lambda lab, g, c: {c.versions.get(h) for h in g["members"]} == {g["versions"][-1]},
    # It has started with that data.
    "data-fits": lambda lab, g, c: {c.versions.get(h) for h in g["members"]} == {g["version"]},
    "members-startable": lambda lab, g, c: all(c.health.get(h) for h in c.hosts.values()),
    # Members that don't answer don't count.
    "same-version": lambda lab, g, c: len({c.versions[h] for h in g["members"] if h in c.versions}) == 1,
    "revision-at-least": lambda lab, g, c: all(c.revisions.get(h, -1) >= g["revision"] for h in g["members"]),
    "peers-reachable": lambda lab, g, c: all(connects(lab, a, b) for a in g["members"] for b in g["members"] if a != b),
    "etcd-servers-match": lambda lab, g, c: all(
        given(lab, h) in ({"https://127.0.0.1:2379"} if h in g["members"] else None,
                          {url for m in c.listed.values() for url in m["clientURLs"]}) for h in g["apis"]),
    "restored-from": lambda lab, g, c: all(
        c.ids == {json.loads(lab.on(h, f"cat {lab.data_dir}.runbook.json"))["cluster_id"]} for h in g["members"][:1]),
    "snapshot-verified": lambda lab, g, c: lab.inside(f"{lab.bin}/etcdctl", "snapshot", "status", g["path"]).returncode == 0,
}


def connects(lab, host, other):
    """Whether the other host's peer port can be reached: it accepts or refuses the connection."""
    tried = f'IO::Socket::INET->new(PeerAddr => "198.18.0.{10 + int(other[4:])}:2380", Timeout => 2)'
    return lab.on(host, f"perl -MIO::Socket::INET -MErrno=ECONNREFUSED -e 'print \"open\" if {tried} || $! == ECONNREFUSED'") == "open"


def given(lab, host):
    """The etcd endpoints in an API server's manifest or unit."""
    look_ = "cat /etc/kubernetes/manifests/kube-apiserver.yaml 2>/dev/null || systemctl cat kube-apiserver"
    found = re.search(r"--etcd-servers[ =](\S+)", lab.on(host, look_))
    return set(found[1].split(",")) if found else set()


def metric(lab, host, name):
    """The value of one of a member's own metrics."""
    pki = lab.dir / "pki/etcd"
    text = lab.near_members("curl", "--silent", "--noproxy", "*", "--cacert", pki / "ca.crt", "--cert", pki / "client.crt", "--key", pki / "client.key",
                            f"{lab.url(host)}/metrics").stdout
    return float(re.search(rf"^{name} (\S+)$", text, re.M)[1])


def served(lab, host):
    """The serial number of the certificate that a member serves."""
    address = lab.url(host).removeprefix("https://")
    shown = f"openssl s_client -connect {address} </dev/null 2>/dev/null | openssl x509 -noout -serial"
    return lab.near_members("sh", "-c", shown).stdout.strip()


def standing(lab, host):
    """The serial number of the member's certificate on the control host."""
    return lab.inside("openssl", "x509", "-noout", "-serial", "-in", str(lab.dir / f"pki/etcd/{lab.member(int(host[4:]))}/server.crt")).stdout.strip()


def ensured(lab, tally, plan, cluster):
    """Checks every `ensure` of the plan, and the cluster ID if the plan predicts it."""
    guards = [item for item in plan["items"] if item["item"] == "ensure"] + [g for s in steps(plan) for g in s["ensures"]]
    for guard in guards:
        verdict = guard["verdict"]
        row = GUARDS.get(guard["guard"]["guard"])
        if row is None:
            raise RuntimeError(f"fidelity has no row for the guard `{guard['guard']['guard']}`: say in GUARDS how to see that it is true")
        true = row(lab, guard["guard"], cluster)
        tally.say(f"ensure {guard['text']}, predicted {verdict['verdict']}, is true", true and verdict["verdict"] != "violated", verdict)
        told = re.search(r"cluster ([0-9a-f]+)", verdict.get("observed", ""))
        if told:
            tally.say("the cluster id is the predicted one", cluster.ids == {told[1]}, (cluster.ids, told[1]))


def new_cluster_members(plan):
    """The peer URLs, by member, of the new cluster that the plan creates. None if it doesn't."""
    restores = [p["action"]["initial_cluster"] for _, p in actions(plan) if p["action"]["action"] == "restore-data-dir"]
    # Another tool's file keeps this setting, and members that have data ignore it.
    own = [p["action"]["content"] for _, p in actions(plan) if isinstance(p["action"].get("content"), str) and p["change"]["change"] == "changes"]
    forms = [text for text in own if "ETCD_INITIAL_CLUSTER_STATE=new" in text]
    initial = restores + re.findall(r"^ETCD_INITIAL_CLUSTER=(.*)$", "\n".join(forms), re.M)
    return dict(m.split("=", 1) for m in initial[0].split(",")) if initial else None


def clusters(lab, tally, plan, before, after):
    """Checks the cluster's ID, members, revision and keys: as predicted for a new cluster, otherwise unchanged."""
    restores = {h: p["action"] for h, p in actions(plan) if p["action"]["action"] == "restore-data-dir"}
    members = new_cluster_members(plan)
    changes = [(p["action"]["change"], p["change"]) for _, p in actions(plan) if p["action"]["action"] == "change-cluster"]
    names = set(before.members or ()) if members is None else set(members)
    for change, planned in changes:
        if planned["change"] == "changes" and change["change"] == "add-member":
            names.add(change["name"])
        elif planned["change"] == "changes" and change["change"] == "remove-member":
            names.discard(change["name"])
    if members is not None:
        tally.say("it is a new cluster", len(after.ids) == 1 and not after.ids & before.ids, (before.ids, after.ids))
    elif before.serving:
        tally.say("the cluster stays the same one", after.ids == before.ids, after.ids)
    if members is not None or before.serving:
        tally.say("the members are those that the plan leaves", set(after.members or ()) == names, (names, after.members))
    for host, action in restores.items():
        restored(lab, tally, host, action, before, after)
    if not restores and before.keys:
        kept(tally, plan, before, after)
    for change, planned in changes:
        promised = re.search(r"history before revision (\d+), as of now", planned.get("summary", ""))
        if promised:
            # Write probes of earlier ensures may have added revisions.
            passed = after.compacted - int(promised[1])
            tally.say("history is dropped to where the plan says", 0 <= passed <= 8, (after.compacted, promised[1]))
    run = steps(plan)
    quorum = run[-1]["quorum_after"] if run else plan["quorum_before"]
    was = {"voters": before.voters or len(lab.members), "healthy": before.serving}
    counted = lambda quorum: {key: quorum[key] for key in ("voters", "healthy")}
    tally.say("quorum before is as it was", counted(plan["quorum_before"]) == was, (plan["quorum_before"], was))
    now = {"voters": after.voters or len(lab.members), "healthy": after.serving}
    tally.say("quorum after is as predicted", counted(quorum) == now, (quorum, now))


def restored(lab, tally, host, action, before, after):
    origin = action["origin"]
    tally.say(f"{host} serves the restored cluster", f"{after.statuses[host]['header']['cluster_id']:x}" == origin["cluster_id"], after.ids)
    # Since then, the write probe and new members have added a few revisions. If the run took the snapshot
    # itself, its revision wasn't known, and is the newest one before the run.
    known = origin["revision"] if origin["snapshot_sha256"] else max(before.revisions.values()) + (action["bump"] or 0)
    passed = after.revisions[host] - known
    tally.say(f"{host} continues from the predicted revision", 0 <= passed <= 8, (after.revisions[host], known, origin))
    tally.say(f"{host} holds the snapshot's keys", after.keys[host] == lab.saved_keys, after.keys[host])


def kept(tally, plan, before, after):
    newest = max(before.revisions, key=before.revisions.get)
    for host, seen in after.keys.items():
        tally.say(f"the keys of {host} stay", seen == before.keys[newest], seen)
    probed = any(g["guard"]["guard"] == "writable" for s in steps(plan) for g in s["ensures"]) or any(
        i["item"] == "ensure" and i["guard"]["guard"] == "writable" for i in plan["items"])
    if not probed:
        tally.say("nothing was written to the cluster", max(after.revisions.values()) == before.revisions[newest], after.revisions)


def reported(lab, tally, plan):
    """Checks that the journal reports for each action what the plan predicted."""
    journal = lab.dir / "state/runs" / plan["run"] / "journal.jsonl"
    ended = [e for e in map(lambda l: json.loads(l)["event"], journal.read_text().splitlines()) if e["event"] == "work-ended"]
    for step in steps(plan):
        for work in step["work"]:
            told = [e["outcomes"] for e in ended if (e["step"], e["host"]) == (step["number"], work["host"])]
            if not told:
                kinds = {p["change"]["change"] for p in work["actions"]}
                tally.say(f"{work['host']}, step {step['number']}: nothing was to be done, and nothing was sent", kinds <= {"none"}, kinds)
                continue
            for planned, outcome in zip(work["actions"], told[-1], strict=True):
                kind = planned["change"]["change"]
                if kind in ("changes", "none"):
                    tally.say(f"{work['host']}, step {step['number']}: the journal reports `{planned['summary']}` as planned",
                              outcome.get("changed") is (kind == "changes"), (planned["change"], outcome))


# --- a case ---------------------------------------------------------------------------------------------------------


class Measured:
    """Plans and runs a case, with observations before and after."""

    def __init__(self, lab, case, between=lambda: None, edit=lambda plan: plan):
        self.lab, self.case = lab, case
        case.prepare(lab)
        idle(lab)
        words = case.words(lab)
        file = lab.dir / f"{case.runbook}-{time.monotonic_ns()}.plan"
        # Check that planning changes nothing only once per runbook: observing whole disks takes most of the time.
        first = None if case.runbook in lab.planned else self.looks()
        lab.planned.add(case.runbook)
        r = lab.runbook("plan", f"{case.runbook}.etcdrb", "-o", str(file), "--format", "json", *words)
        self.code = r.returncode
        if case.refused:
            # The run must be refused too, even if a plan could be saved.
            self.plan = {"items": []}
            self.run = lab.inside(RUNBOOK, "exec", f"{case.runbook}.etcdrb", "-i", str(lab.inventory), "--yes", *words, stdin=subprocess.DEVNULL)
        elif self.code:
            raise RuntimeError(f"plan exits {self.code}: {r.all}")
        else:
            self.plan = edit(json.loads(r.stdout))
        wanted = [p["action"].get("path") or p["action"].get("dest") or p["action"]["data_dir"] + ".runbook.json"
                  for _, p in actions(self.plan) if p["action"]["action"] in ("write-file", "upload", "restore-data-dir")]
        wanted += final_paths(self.plan).values()
        self.before = self.looks(wanted)
        self.planning = None if first is None else (
            [Difference(first[0][h], self.before[0][h], lab.data_dir) for h in lab.hosts],
            made_here(first[1], self.before[1]) - {("control", "file", str(file))})
        if not case.refused:
            self.cluster = ClusterLook(lab, self.before[0]), None
            between()
            self.text = lab.inside(RUNBOOK, "exec", str(file), "--dry-run", check=True).stdout if case.watched else ""
            with watching(lab) if case.watched else nullcontext() as self.client:
                self.run = lab.past_new_ca(lab.inside(RUNBOOK, "exec", str(file), "--yes", "--format", "plain", stdin=subprocess.DEVNULL))
        self.after = self.looks(wanted)
        if not case.refused:
            self.cluster = self.cluster[0], ClusterLook(lab, self.after[0])

    def looks(self, paths=()):
        return look(self.lab, paths), look_here(self.lab.dir, {str(self.lab.dir / "state")})

    def tally(self):
        named = Named(self.plan)
        elsewhere = made_here(self.before[1], self.after[1])
        if not self.case.refused:
            members = new_cluster_members(self.plan)
            elsewhere |= changes_of(*self.cluster, None if members is None else set(members.values()))
        return compared(self.lab, named, self.before[0], self.after[0], elsewhere)

    def judged(self):
        tally = self.tally()
        if self.planning:
            hosts, here = self.planning
            tally.say("planning changed nothing", not here and not any(d.keys for d in hosts), (here, [d.keys for d in hosts]))
        if self.case.refused:
            tally.say(f"refused with {self.case.refused}", self.code == self.run.returncode == self.case.refused, self.run.stdout + self.run.stderr)
            return tally
        tally.say("the run exits 0", self.run.returncode == 0, (self.run.stdout + self.run.stderr)[-600:])
        if self.run.returncode == 0:
            contents(self.lab, tally, self.plan, self.before[0], self.after[0])
            clusters(self.lab, tally, self.plan, *self.cluster)
            if self.case.watched:
                print(self.text)
                lines = self.text.splitlines()
                tally.say("the plan fits 35 lines of 100 columns", len(lines) <= 35 and max(map(len, lines)) <= 100, len(lines))
                for check in check_figures(self.lab, self.plan, self.client, *self.cluster):
                    tally.say(*check)
            ensured(self.lab, tally, self.plan, self.cluster[1])
            if not self.plan["converged"]:
                reported(self.lab, tally, self.plan)
        left = [h for h in self.lab.hosts if any(p.startswith(BOOKS + "/") and p.endswith("/lock") for p in self.after[0][h].files)]
        tally.say("no lock is left", not left, left)
        return tally


def measured(lab, case):
    """Runs a case, and records as one check whether the run did exactly what its plan says."""
    started = time.monotonic()
    try:
        tally = Measured(lab, case).judged()
    except Exception as error:  # an exception counts as a failure, and the next case still runs
        fact(f"{case.runbook} from `{case.state}` on etcd {lab.version}", False, repr(error))
        return Tally(wrong=[repr(error)])
    seen = [f"{word} {key}" for word, found in (("unnamed", tally.unnamed), ("not made", tally.not_made)) for key in sorted(found)]
    fact(f"{case.runbook} from `{case.state}` on etcd {lab.version}: {tally.text()} ({time.monotonic() - started:.1f} s)",
         tally.is_whole(), "\n      ".join(seen + [f"wrong: {w}" for w in tally.wrong]))
    return tally
