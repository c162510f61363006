"""Published procedures, step by step, as someone follows them by hand. `rescue` stops them halfway.

| procedure | source |
|---|---|
| `kubernetes_restore`, `kubernetes_replacement` | "Operating etcd clusters for Kubernetes" in Kubernetes' docs |
| `restore_in_place`, `force_new_cluster` | a common recipe for disaster recovery with systemd |
| `member_add` | "Runtime reconfiguration" in etcd's docs |
| `kubeadm_reset` | the phases of `kubeadm reset` |
"""

import pathlib
import shutil
import time

from control_planes import MANIFEST, ControlPlanes
from damage import QUICK, Cluster
from measure import until
from scenario import DATA

SNAPSHOT = "/backup/etcd-snapshot.db"
RESTORED = "/var/lib/etcd-from-backup"
ENVIRONMENT = "/etc/etcd.env"


class Site:
    """A cluster with keys from before and after a snapshot, and the commands that procedures share."""

    def __init__(self, lab, dice):
        self.lab, self.cluster = lab, Cluster(lab)
        self.is_kubeadm = isinstance(lab, ControlPlanes)
        self.parked = dice.choice(["/root/etcd.yaml", "/tmp/etcd.yaml", "/etc/kubernetes/etcd.yaml.bak", "/root/manifests/etcd.yaml"])
        # Careful people rename what a procedure tells them to delete.
        self.kept_as = dice.choice([None, f"{DATA}.bak", f"{DATA}-old", "/root/etcd-data"])
        self.settings = self.parked if self.is_kubeadm else ENVIRONMENT
        self.wiped = set()
        self.cluster.write("early")
        self.saved = set(self.cluster.confirmed)
        lab.ctl("snapshot", "save", lab.dir / "snapshot.db", hosts=["etcd1"], check=True)
        for host in lab.hosts:
            self.path(host, SNAPSHOT).parent.mkdir()
            shutil.copy(lab.dir / "snapshot.db", self.path(host, SNAPSHOT))
        self.cluster.write("late")
        self.ids = {host: self.cluster.member_id(host) for host in lab.hosts}

    def keys_on_disks(self):
        return self.saved if self.wiped == set(self.lab.hosts) else set(self.cluster.confirmed)

    def path(self, host, path):
        return pathlib.Path(f"{self.lab.lab('path', 'dir').stdout.strip()}/hosts/{host}/root{path}")

    def run(self, host, command):
        self.lab.lab("exec", host, command)

    def name(self, host):
        return self.lab.member(int(host[4:]))

    def peer_url(self, host):
        return self.lab.url(host).replace("2379", "2380")

    def stop(self, host):
        move = f"mkdir -p $(dirname {self.parked}); mv {MANIFEST} {self.parked}"
        self.run(host, f"{move if self.is_kubeadm else 'systemctl stop etcd'}; timeout 120 sh -c 'while pgrep -x etcd; do sleep 0.3; done'")

    def start(self, host):
        self.run(host, f"mv {self.parked} {MANIFEST}" if self.is_kubeadm else "systemctl start --no-block etcd")

    def clear(self, host):
        self.run(host, f"mv {DATA} {self.kept_as}" if self.kept_as else f"rm -rf {DATA}/*")
        self.wiped |= set() if self.kept_as else {host}

    def restore(self, host, directory, *flags):
        tool = "etcdctl" if self.lab.version.startswith("3.4") else "etcdutl"
        self.lab.inside(f"{self.lab.bin}/{tool}", "snapshot", "restore", self.path(host, SNAPSHOT), "--data-dir", self.path(host, directory), *flags, check=True)

    def set(self, host, flag, value):
        variable = f"ETCD_{flag.upper().replace('-', '_')}"
        in_manifest = f"sed -i -e '/--{flag}=/d' -e '/^    - etcd$/a\\    - --{flag}={value}' {self.parked}"
        self.run(host, in_manifest if self.is_kubeadm else f"sed -i /^{variable}=/d {ENVIRONMENT}; echo {variable}={value} >>{ENVIRONMENT}")

    def change_members(self, *words):
        """Fails without quorum, as it does for whoever follows the procedure. etcd also refuses changes for 5 s after a start."""
        for _ in range(8):
            if "unhealthy cluster" not in self.lab.ctl("member", *words, *QUICK).stderr:
                return
            time.sleep(1)

    def add(self, host):
        self.change_members("add", self.name(host), f"--peer-urls={self.peer_url(host)}")


def kubernetes_restore():
    def restore_into_new_directory(site, host):
        site.restore(host, RESTORED)

    def use_new_directory(site, host):
        site.run(host, f"sed -i -E 's#(path: |DATA_DIR=){DATA}$#\\1{RESTORED}#' {site.settings}")

    return [Site.stop, restore_into_new_directory, use_new_directory, Site.start]


def kubernetes_replacement():
    def remove(site, host):
        site.change_members("remove", site.ids[host])

    def join(site, host):
        site.set(host, "initial-cluster-state", "existing")
        site.start(host)

    return [Site.stop, remove, Site.clear, Site.add, join]


def restore_in_place():
    def restore(site, host):
        members = ",".join(f"{site.name(other)}={site.peer_url(other)}" for other in site.lab.hosts)
        site.restore(host, DATA, f"--name={site.name(host)}", f"--initial-cluster={members}", "--initial-cluster-token=restored",
                     f"--initial-advertise-peer-urls={site.peer_url(host)}")

    return [Site.stop, Site.clear, restore, Site.start]


def force_new_cluster():
    def lose_majority(site, host):
        for other in site.lab.hosts if host == "etcd1" else ():
            site.stop(other)

    def set_flag(site, host):
        site.set(host, "force-new-cluster", "true")

    def start(site, host):
        site.start(host)
        until(lambda: site.lab.ctl("endpoint", "health", *QUICK, hosts=[host]).returncode == 0, 180)

    def add_second(site, host):
        if host == "etcd1":
            site.lab.ctl("member", "add", site.name("etcd2"), f"--peer-urls={site.peer_url('etcd2')}", hosts=[host], check=True)

    return [lose_majority, set_flag, start, add_second]


def member_add():
    def add_absent_host(site, host):
        if host == "etcd1":
            site.add("etcd9")

    return [add_absent_host, Site.stop, Site.start]


def kubeadm_reset():
    def remove_etcd_member(site, host):
        site.run(host, "kubeadm reset phase remove-etcd-member")
        site.wiped.add(host)

    def cleanup_node(site, host):
        site.run(host, "kubeadm reset phase cleanup-node")

    return [remove_etcd_member, cleanup_node]


PROCEDURES = [kubernetes_restore, kubernetes_replacement, restore_in_place, force_new_cluster, member_add, kubeadm_reset]
