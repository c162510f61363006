"""A second cluster with the same name and the same store: a disaster drill, or staging on another branch."""

from contextlib import suppress

from .cluster import INVENTORY, NEIGHBOR, Cluster, backups
from .command import Command
from .endpoint import FOREIGN_KEY, Endpoint
from .member import Member
from .operators import SILENCE, complete
from .system import ETCD
from .transcript import Violation

ADDRESS = "127.0.0.9"


class Neighbor:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.member = Member(NEIGHBOR, ETCD / cluster.setup.etcd / "bin", None)
        self.endpoint = Endpoint(self.member.port, host=ADDRESS)

    def run(self, line: str) -> None:
        before, command = backups(), Command("carol", complete(line, asks=False))
        host = f"{self.member.inventory_line()} ansible_host={ADDRESS} etcd_address={ADDRESS} etcd_scheme=http"
        INVENTORY.write_text(self.cluster.inventory([host]))
        command.start()
        command.follow(lambda: None, SILENCE)
        self.cluster.write_inventory()
        with suppress(OSError):
            self.endpoint.put(FOREIGN_KEY, timeout=3)
        if removed := before.keys() - backups().keys():
            raise Violation(1, f"{command.name} removed backups of another cluster", ", ".join(sorted(removed)))
