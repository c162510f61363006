"""The ending for scenarios. Open files and connections hide damage until a member restarts."""

from measure import until
from scenario import fact


def await_members(lab):
    until(lambda: lab.ctl("endpoint", "health", "--dial-timeout=1s", "--command-timeout=2s").returncode == 0, 90)


def survives_restarts(lab):
    """The members' hosts must have had `lab own-disk`."""
    await_members(lab)
    keys = lab.keys(lab.members[0])
    # One at a time first: the others still run with the settings and the CA that they loaded earlier.
    for hosts in [*([host] for host in lab.members), lab.members]:
        lab.lab("power-cut", *hosts)
        lab.lab("boot", *hosts)
        await_members(lab)
    fact("after a power cut of each member, and then of all, each has the keys", keys and all(lab.keys(host) == keys for host in lab.members))
    writes = [lab.ctl("put", "runbook/probe/ending", host, hosts=[host]) for host in lab.members]
    fact("each member takes a write", all(write.returncode == 0 for write in writes), [write.stderr for write in writes])
