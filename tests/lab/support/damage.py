"""Real damage to a cluster in the lab, for `incidents`.

Each kind is a function of a `Cluster` and a host that no other damage has touched.
"""

import json
import pathlib
from collections.abc import Callable
from dataclasses import dataclass, field

from control_planes import ControlPlanes
from hosts.base import etcd_archive
from matrix import raise_alarm
from measure import until
from scenario import DATA, Lab

QUICK = "--dial-timeout=1s", "--command-timeout=3s"
FORCE_FLAG = "/etc/systemd/system/etcd.service.d/forgotten.conf"


@dataclass
class Cluster:
    """A lab, and what a client knows about its data."""

    lab: Lab
    # For each confirmed write, the hosts that had applied it.
    confirmed: dict = field(default_factory=dict)
    stopped: set = field(default_factory=set)

    @property
    def is_kubeadm(self):
        return isinstance(self.lab, ControlPlanes)

    def running(self):
        return [host for host in self.lab.hosts if host not in self.stopped]

    def write(self, prefix):
        """Writes some keys, and waits until all running members have them."""
        hosts = self.running()
        for key in (f"{prefix}/{n}" for n in range(3)):
            until(lambda key=key: self.lab.ctl("put", key, f"VALUE OF {key}", *QUICK, hosts=hosts).returncode == 0)
            self.confirmed[key] = set(hosts)
        for host in hosts:
            until(lambda host=host: key in self.lab.ctl("get", key, "--consistency=s", *QUICK, hosts=[host]).stdout)

    def stop(self, host):
        """Ends the member as a power cut does, in the middle of whatever it is doing."""
        # A kubelet that was stopped would come back as one that waits for an API server.
        first = "pkill -STOP -x kubelet" if self.is_kubeadm else "pkill -STOP -x etcd; systemctl stop --no-block etcd"
        self.lab.on(host, f"{first}; pkill -KILL -x etcd; while pgrep -x etcd; do sleep 0.1; done")
        self.stopped.add(host)

    def start(self, host):
        self.lab.on(host, "pkill -CONT -x kubelet" if self.is_kubeadm else "systemctl start --no-block etcd")
        self.stopped.discard(host)

    def member_id(self, host):
        status = json.loads(self.lab.ctl("endpoint", "status", "-w", "json", hosts=[host]).stdout)
        return f"{status[0]['Status']['header']['member_id']:x}"


def stopped(cluster, host):
    cluster.stop(host)


def inside_record(log):
    """An offset in the data of a log's record. etcd takes a damaged length for a torn write, and repairs that."""
    start = 0
    while True:
        header = int.from_bytes(log[start:start + 8], "little")
        length, padding = header & (2**56 - 1), header >> 56 & 7
        assert length, "the log has no record that is long enough"
        if start > 200 and length >= 64:
            return start + 8 + length - 20
        start += 8 + length + padding


def damaged_log(cluster, host):
    cluster.stop(host)
    wal = f"$(ls {DATA}/member/wal/*.wal | tail -n 1)"
    log = bytes.fromhex(cluster.lab.on(host, f"od -An -v -tx1 -N 16384 {wal}"))
    cluster.lab.on(host, f"printf XXXXXXXXXXXXXXXX | dd of={wal} bs=1 seek={inside_record(log)} conv=notrunc")
    cluster.start(host)


def damaged_database(cluster, host):
    cluster.stop(host)
    db = f"{DATA}/member/snap/db"
    cluster.lab.on(host, f"dd if=/dev/urandom of={db} bs=4096 seek=2 count=$(($(stat -c %s {db}) / 4096 - 2)) conv=notrunc")
    cluster.start(host)


def lost_data(cluster, host):
    cluster.stop(host)
    cluster.lab.on(host, f"rm -r {DATA}/member")
    if cluster.is_kubeadm:
        cluster.start(host)


def stopped_kubelet(cluster, host):
    cluster.lab.on(host, "systemctl stop kubelet")
    cluster.stop(host)


def different_value(cluster, host):
    cluster.stop(host)
    # The value is in the log, too. A member that replays it from there would heal itself.
    cluster.lab.on(host, f"sed -i 's|VALUE OF early/0|WRONG IN early/0|g' {DATA}/member/snap/db; chown --reference={DATA} {DATA}/member/snap/db")
    cluster.start(host)
    # kubeadm's members compare their data when they start, and may exit.
    until(lambda: "WRONG" in cluster.lab.ctl("get", "early/0", "--consistency=s", *QUICK, hosts=[host]).stdout
          or cluster.lab.on(host, "grep -rls 'found data inconsistency' /var/log/pods"))


def wrong_owner(cluster, host):
    cluster.stop(host)
    cluster.lab.on(host, f"chown -R root: {DATA}/member")
    cluster.start(host)


def full_disk(cluster, host):
    cluster.lab.lab("exec", host, f"mount -o remount,size=$(df -k --output=used {DATA} | tail -n 1 | tr -d ' ')k {DATA}")


def removed(cluster, host):
    others = [other for other in cluster.running() if other != host]
    member = cluster.member_id(host)
    # etcd refuses while members have only just connected.
    until(lambda: cluster.lab.ctl("member", "remove", member, *QUICK, hosts=others).returncode == 0)
    cluster.stopped.add(host)


def never_joined(cluster, _):
    add = "member", "add", "gone", "--learner", "--peer-urls=https://198.18.0.99:2380"
    until(lambda: cluster.lab.ctl(*add, *QUICK).returncode == 0)


def no_space_alarm(cluster, _):
    raise_alarm(cluster.lab)


def corrupt_alarm(cluster, _):
    raise_alarm(cluster.lab, "CORRUPT")


def cut_off(cluster, host):
    for other in cluster.lab.hosts:
        if other != host:
            cluster.lab.lab("exec", host, f"ip route add blackhole 198.18.0.1{other[4:]}/32")


def clock_ahead(cluster, host):
    """The hosts share this machine's clock, so only what `date` says can differ."""
    script = r"""#!/bin/sh\nexec /usr/bin/date -d "+12 seconds" "$@"\n"""
    cluster.lab.on(host, f"printf '{script}' >/usr/local/bin/date; chmod +x /usr/local/bin/date")


def forgotten_flag(cluster, host):
    cluster.lab.on(host, f"mkdir -p $(dirname {FORCE_FLAG}); printf '[Service]\\nEnvironment=ETCD_FORCE_NEW_CLUSTER=true\\n' >{FORCE_FLAG}; systemctl daemon-reload")


def replace_etcd(lab, host, version):
    """Restarts the member with another binary, as a package manager does."""
    binary = etcd_archive(version)[0].parent / "bin/etcd"
    lab.on(host, "systemctl stop etcd; rm /usr/local/bin/etcd")
    with binary.open("rb") as content:
        lab.inside(*lab.in_host(host), "install", "/dev/stdin", "/usr/local/bin/etcd", stdin=content, check=True)
    lab.on(host, "systemctl reset-failed; systemctl start --no-block etcd")


def powered_off(cluster, host):
    cluster.lab.lab("kill", host)
    cluster.stopped.add(host)


def new_address(cluster, host):
    lab, old, new = cluster.lab, f"198.18.0.1{host[4:]}", f"198.18.0.2{host[4:]}"
    cluster.stop(host)
    lab.lab("exec", host, f"ip addr del {old}/24 dev eth0; ip addr add {new}/24 dev eth0")
    cluster.start(host)
    for file in (lab.inventory, pathlib.Path(lab.lab("path", "known_hosts").stdout.strip())):
        file.write_text(file.read_text().replace(old, new))
    url = lab.url
    lab.url = lambda other: url(other).replace(old, new)


@dataclass(frozen=True)
class Damage:
    do: Callable
    # What `status` has to call it.
    cause: str
    takes_member_down: bool = False
    destroys_data: bool = False
    # Only a cluster with quorum can be given this damage, or shows it.
    needs_quorum: bool = False
    fewest_members: int = 1
    layouts: tuple = ("own", "kubespray", "kubeadm")


SYSTEMD = "own", "kubespray"
# In the order in which they are done.
DAMAGES = (
    Damage(never_joined, "not-in-inventory", needs_quorum=True),
    Damage(different_value, "data-differs", destroys_data=True, needs_quorum=True, fewest_members=3),
    Damage(removed, "removed", takes_member_down=True, destroys_data=True, needs_quorum=True, fewest_members=3),
    Damage(no_space_alarm, "nospace", needs_quorum=True),
    Damage(corrupt_alarm, "corrupt", needs_quorum=True),
    Damage(stopped, "stopped", takes_member_down=True, layouts=SYSTEMD),
    Damage(stopped_kubelet, "kubelet-stopped", takes_member_down=True, layouts=("kubeadm",)),
    Damage(damaged_log, "damaged-log", takes_member_down=True, destroys_data=True),
    Damage(damaged_database, "damaged-database", takes_member_down=True, destroys_data=True),
    Damage(lost_data, "no-data", takes_member_down=True, destroys_data=True),
    Damage(wrong_owner, "wrong-owner", takes_member_down=True, layouts=("own",)),
    Damage(new_address, "address-changed", takes_member_down=True, layouts=SYSTEMD),
    Damage(full_disk, "disk-full"),
    Damage(clock_ahead, "clock-skew"),
    Damage(forgotten_flag, "dangerous-setting", layouts=SYSTEMD),
    Damage(cut_off, "cut-off", takes_member_down=True, needs_quorum=True, fewest_members=3),
    Damage(powered_off, "host-unreachable", takes_member_down=True),
)
