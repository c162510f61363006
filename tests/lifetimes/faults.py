"""What happens to a cluster without runbook."""

import os
import signal
import socket
import subprocess
from pathlib import Path

from .cluster import STORE, Cluster, backups, unpack
from .files import Image, files_in, pick, read_file, remove, write_image
from .member import Member
from .system import HOME, RECORDS, etcdutl, send
from .transcript import note

PARTS = {
    "data": "data",
    "member": "data/member",
    "wal": "data/member/wal",
    "snap": "data/member/snap",
    "db": "data/member/snap/db",
    "record": "data.runbook.json",
    "settings": "etcd.conf",
}
PAGE = 4096


class Faults:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.images: dict[Member, list[Image]] = {member: [] for member in cluster.members}

    def copy_disks(self) -> None:
        for member, images in self.images.items():
            images.append(member.image(member.home, PARTS["data"], PARTS["record"], PARTS["settings"]))

    def apply(self, words: list[str], numbers: str) -> None:
        members = [self.cluster.members[int(number) - 1] for number in numbers.split(",")]
        if words[0] not in ("stop", "pause", "return"):
            # All members end before the first one is changed, as in a power cut.
            for member in members:
                member.end()
        for member in members:
            self.hit(member, words)

    def hit(self, member: Member, words: list[str]) -> None:
        match words:
            case ["kill"]:
                member.end()
            case ["stop"]:
                member.end(signal.SIGTERM)
            case ["pause"]:
                send(member.pids(), signal.SIGSTOP)
            case ["vanish"]:
                member.is_gone = True
                self.cluster.write_inventory()
            case ["return"]:
                member.is_gone = False
                self.cluster.write_inventory()
                send(member.pids(), signal.SIGCONT)
                member.start()
            case _:
                self.cluster.tampered.add(member)
                self.change_disk(member, words)

    def change_disk(self, member: Member, words: list[str]) -> None:
        match words:
            case ["blank"]:
                self.reinstall(member)
            case ["lose", part]:
                remove(member.home / PARTS[part])
            case ["put-back", part, percent]:
                image = pick(self.images[member], int(percent))
                if files := {name: file for name, file in image.items() if name.is_relative_to(PARTS[part])}:
                    remove(member.home / PARTS[part])
                    write_image(files, member.home)
            case ["zero" | "cut" as how, part, percent]:
                if paths := files_in(member.home / PARTS[part]):
                    damage(pick(paths, int(percent)), how, int(percent))
            case ["bootstrap", company]:
                remove(member.data / "member")
                founders = [member] if company == "alone" else self.cluster.members
                member.start(ETCD_INITIAL_CLUSTER_STATE="new", ETCD_INITIAL_CLUSTER=initial_cluster(founders))
            case _:
                raise ValueError(f"unknown event: {' '.join(words)}")

    def reinstall(self, member: Member) -> None:
        for path in [*member.home.iterdir(), *RECORDS.glob(f"*/{member.name}")]:
            remove(path)
        # Its old data may turn up again, but not its settings.
        for image in self.images[member]:
            image.pop(Path(PARTS["settings"]), None)
        if not any(other.config.exists() for other in self.cluster.members):
            socket.sethostname(f"machine-{len(self.images[member])}")

    def restore_by_hand(self, percent: int, ways: list[str]) -> bool:
        """Follows etcd's manual, with a backup or an earlier copy of a database. Returns whether that could be restored."""
        members, database = self.cluster.members, Path(PARTS["db"])
        copies = [image[database] for image in self.images[members[0]][:2] if database in image]
        snapshots = [file.data.ljust(file.size, b"\0") for file in copies] + [unpack(backup) for backup in backups().values()]
        snapshot = pick(snapshots, percent)
        (HOME / "by-hand.db").write_bytes(snapshot)
        self.cluster.restores_by_hand += 1
        if not snapshot or not all(self.restore_beside(member, ways) for member in members):
            note("this snapshot can't be restored")
            return False
        for member in members:
            member.end()
            remove(member.data)
            (member.home / "by-hand").rename(member.data)
        for member in members:
            member.start()
        return True

    def restore_beside(self, member: Member, ways: list[str]) -> bool:
        remove(member.home / "by-hand")
        own = member.programs / "etcdutl"
        options = {
            "name": member.name,
            "data-dir": member.home / "by-hand",
            "initial-cluster": initial_cluster(self.cluster.members),
            "initial-cluster-token": f"by-hand-{self.cluster.restores_by_hand}",
            "initial-advertise-peer-urls": member.peer_url,
            "skip-hash-check": "true",
        }
        if "same-token" in ways:
            settings = (other.settings() for other in self.cluster.members)
            options["initial-cluster-token"] = next(filter(None, (it.get("ETCD_INITIAL_CLUSTER_TOKEN") for it in settings)), "etcd-cluster")
        # etcd 3.4.23 has neither etcdutl nor these options.
        if "bump" in ways and own.exists():
            options |= {"bump-revision": "1000000000", "mark-compacted": "true"}
        command = [str(own if own.exists() else etcdutl(self.cluster.setup.etcd)), "snapshot", "restore", str(HOME / "by-hand.db")]
        command += [f"--{name}={value}" for name, value in options.items()]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0


def initial_cluster(members: list[Member]) -> str:
    return ",".join(f"{member.name}={member.peer_url}" for member in members)


def damage_backup(percent: int) -> None:
    if names := list(backups()):
        damage(next((STORE / pick(names, percent)).glob("snapshot.db.zst*")), "cut", percent)


def damage(path: Path, how: str, percent: int) -> None:
    file = read_file(path)
    offset = len(file.data) * percent // 100
    if how == "cut":
        os.truncate(path, offset)
    else:
        offset -= offset % PAGE
        with path.open("r+b") as opened:
            os.pwrite(opened.fileno(), bytes(min(PAGE, file.size - offset)), offset)
    note(f"{how} {path.relative_to(HOME)} at byte {offset} of {len(file.data)}")
