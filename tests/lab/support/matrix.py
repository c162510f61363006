"""One row of the matrix: shipped runbooks, one after the other, on a cluster that some tool installed."""

import json
import os
import re

from ending import await_members, own_disks, survives_restarts
from measure import Case, measured, until
from scenario import fact
from shipped import intact, runbooks

# Whether to run all cells, and not only a sample.
EVERY = bool(os.environ.get("EVERY"))
# They don't change hosts.
READING = "backup", "maintain", "preflight"
# The settings that a runbook may change.
MAY_CHANGE = {"set-quota": ["quota-backend-bytes"], "upgrade": ["image"], "downgrade": ["image"], "scale-down": ["initial-cluster"]}
# etcd reads these only while a member has no data.
JOINING = "initial-cluster", "initial-cluster-state", "initial-cluster-token"
MAY_CHANGE |= dict.fromkeys(["replace", "scale-up", "recover-majority", "restore"], JOINING)


def settings(lab, ignored=()):
    """The lines of the files with etcd's settings, by host, without those that set one of these flags."""
    flag = lambda line: re.match(r"[\s-]*(?:ETCD_)?([\w-]*)", line)[1].lower().replace("_", "-")
    lines = lambda host: lab.on(host, f"cat {' '.join(lab.settings_files)}").splitlines(keepends=True)
    return {host: [line for line in lines(host) if flag(line) not in ignored] for host in lab.hosts}


def certificates(lab):
    """The names in the members' certificates, and the owners and modes of all files that they name, as (host, fact)."""
    files = r"tr '\0' '\n' </proc/$(pgrep -x etcd)/cmdline | cat - " + " ".join(lab.settings_files) + r" | grep -oE '/[a-z/0-9-]+\.(crt|key|pem)'"
    describe = ("stat -c '%n %U %G %a' $file; openssl x509 -in $file -noout -subject -ext subjectAltName -nameopt RFC2253 | "
                "grep -oE '(CN=|DNS:|Address:)[^,]+' | sed \"s|^|$file |\"")
    found = {(host, line) for host in lab.hosts for line in lab.on(host, f"for file in $({files}); do {describe}; done").splitlines()}
    # A new CA has a new name.
    return {(host, line) for host, line in found if not re.search(r"/ca\.\w+ (CN=|DNS:)", line)}


def raise_alarm(lab, kind="NOSPACE"):
    """Raises an alarm with the call that a member makes. etcdctl has no command for it."""
    member = json.loads(lab.ctl("member", "list", "-w", "json").stdout)["header"]["member_id"]
    varint = [member >> shift & 0x7f | 0x80 for shift in range(0, 63, 7)] + [member >> 63]
    # AlarmRequest{action: ACTIVATE, memberID, alarm}
    message = bytes([0x08, 1, 0x10, *varint, 0x18, {"NOSPACE": 1, "CORRUPT": 2}[kind]])
    request, pki = lab.dir / "alarm", lab.dir / "pki/etcd"
    request.write_bytes(len(message).to_bytes(5) + message)
    lab.near_members("curl", "--http2", "--noproxy", "*", "--cacert", pki / "ca.crt", "--cert", pki / "client.crt", "--key", pki / "client.key",
                     "-H", "content-type: application/grpc", "--data-binary", f"@{request}", "-o", "/dev/null",
                     f"{lab.url('etcd1')}/etcdserverpb.Maintenance/Alarm")
    until(lambda: kind in lab.ctl("alarm", "list").stdout)


def run_cells(lab, name, chosen):
    """Each run must do what its plan says, keep all other settings, and leave a cluster that survives a reboot of all hosts."""
    words = runbooks(lab, name) | {"downgrade": ["-e", f"version={lab.older}", "-e", f"to={lab.dir}/down.db"]}
    lab.planned |= set(words)  # fidelity checks that planning changes nothing
    plain = lab.inventory
    if EVERY:
        own_disks(lab)
        await_members(lab, lab.hosts[:2] if chosen[0] == "scale-up" else lab.hosts)
    for runbook in chosen:
        before = settings(lab, MAY_CHANGE.get(runbook, ()))
        names = certificates(lab) if runbook.startswith("rotate-") else None
        if runbook == "recover-nospace":
            raise_alarm(lab)
        lab.use(lab.inventory_for(runbook), lab.members)
        measured(lab, Case(runbook, name, words=lambda _: words[runbook]))
        lab.use(plain, lab.members)
        after = settings(lab, MAY_CHANGE.get(runbook, ()))
        if names is not None:
            fact(f"{name}, {runbook}: the certificates keep their names, owners and modes",
                 any("CN=" in line for _, line in names) and names <= certificates(lab), names - certificates(lab))
        # A conversion moves the settings to other files, and a removed member has no manifest.
        if runbook != "convert":
            kept = lab.hosts[:2] if runbook.startswith("scale-") and not (before["etcd3"] and after["etcd3"]) else lab.hosts
            fact(f"{name}, {runbook}: all other settings are the same, byte for byte", all(before[h] == after[h] != [] for h in kept),
                 {host: set(before[host]) ^ set(after[host]) for host in kept})
        if runbook in READING and not EVERY:
            continue
        left = lab.hosts[:2] if runbook == "scale-down" else lab.hosts
        if EVERY:
            survives_restarts(lab, f"{name}, {runbook}", left)
        else:
            lab.lab("kill", *lab.hosts)
            lab.lab("boot", *lab.hosts)
        fact(f"{name}, {runbook}: all members are back after a reboot of all hosts, with all keys", intact(lab, left),
             lab.on("etcd1", "journalctl -u etcd -u kubelet | tail"))
