"""One host's etcd, as an init system or a person with a shell handles it."""

import shlex
import signal
import socket
import subprocess
from pathlib import Path

from .endpoint import Endpoint
from .files import Image, read_image
from .system import HOME, process_file, processes, send, wait_until

CRASHES = "\npanic: ", "\nfatal error: ", '"level":"panic"', '"level":"fatal"', " C | "


class Member:
    def __init__(self, number: int, programs: Path, pki: Path | None) -> None:
        self.name = f"etcd{number}"
        self.home = HOME / self.name
        self.data = self.home / "data"
        self.config = self.home / "etcd.conf"
        self.programs = programs
        self.port = 20_000 + 10 * number
        self.peer_url = f"{'https' if pki else 'http'}://127.0.0.1:{self.port + 1}"
        self.endpoint = Endpoint(self.port, pki)
        # Its host is off.
        self.is_gone = False

    def inventory_line(self) -> str:
        return (
            f"{self.name} etcd_client_port={self.port} etcd_peer_port={self.port + 1} etcd_data_dir={self.data} "
            f"etcd_pki_dir={self.home}/pki etcd_config={self.config} etcd_bin_dir={self.programs}"
        )

    def pids(self) -> list[int]:
        return processes(f"ETCD_DATA_DIR={self.data}", etcd=True)

    def is_paused(self) -> bool:
        return any(") T " in process_file(pid, "stat") for pid in self.pids())

    def is_running(self) -> bool:
        return bool(self.pids()) and not self.is_paused()

    def listens(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def log(self) -> str:
        path = self.home / "etcd.log"
        return path.read_text(errors="replace") if path.exists() else ""

    def crashes(self) -> int:
        return sum(map(self.log().count, CRASHES))

    def settings(self) -> dict[str, str]:
        text = self.config.read_text() if self.config.exists() else ""
        return dict(word.split("=", 1) for word in shlex.split(text, comments=True))

    def start(self, **changes: str) -> None:
        if self.pids() or self.is_gone or not self.config.exists():
            return
        script = '"$0" >>etcd.log 2>&1 & echo "$! $(cut -d" " -f22 /proc/$!/stat)" >etcd.pid'
        subprocess.run(["sh", "-c", script, self.programs / "etcd"], cwd=self.home, env=self.settings() | changes, start_new_session=True, check=True)
        pid = int((self.home / "etcd.pid").read_text().split()[0])
        wait_until(lambda: self.listens() or not process_file(pid, "stat"))

    def end(self, number: signal.Signals = signal.SIGKILL) -> None:
        pids = self.pids()

        def ended() -> bool:
            return not any(process_file(pid, "stat") for pid in pids)

        send(pids, number)
        if not wait_until(ended, 2):
            send(pids, signal.SIGKILL)
            if not wait_until(ended):
                raise TimeoutError(f"{self.name} doesn't end")

    def image(self, top: Path, *parts: str) -> Image:
        """Copies files while the member holds still, as a snapshot of its disk would."""
        pids = [] if self.is_paused() else self.pids()
        send(pids, signal.SIGSTOP)
        try:
            return read_image(top, *parts)
        finally:
            send(pids, signal.SIGCONT)
