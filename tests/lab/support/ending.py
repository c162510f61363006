"""The ending for scenarios. Open files and connections hide damage until a member restarts."""

from hosts import names, power
from measure import until
from scenario import fact


def await_members(lab, members=None):
    until(lambda: lab.ctl("endpoint", "health", "--dial-timeout=1s", "--command-timeout=2s", hosts=members).returncode == 0, 90)


def own_disks(lab):
    """Lets the hosts have power cuts. This reboots them, so it has to come before the run under test."""
    if hosts := [host for host in lab.hosts if not power.has_image(names.Lab(lab.name).host(host))]:
        lab.lab("own-disk", *hosts)


def survives_restarts(lab, about, members=None):
    members = members or lab.members
    await_members(lab, members)
    keys = lab.keys(members[0])
    # One at a time first: the others still run with the settings and the CA that they loaded earlier.
    for hosts in [*([host] for host in members), lab.hosts]:
        lab.lab("power-cut", *hosts)
        lab.lab("boot", *hosts)
        await_members(lab, members)
    fact(f"{about}: after a power cut of each member, and then of all, each has the keys", keys and all(lab.keys(host) == keys for host in members))
    writes = [lab.ctl("put", "runbook/probe/ending", host, hosts=[host]) for host in members]
    fact(f"{about}: each member takes a write", all(write.returncode == 0 for write in writes), [write.stderr for write in writes])
