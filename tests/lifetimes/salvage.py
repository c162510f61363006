"""Which keys can a disk or a backup still give? etcd's own programs answer that, on copies and without a network."""

import re
import subprocess
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from .cluster import unpack
from .endpoint import PREFIX, Endpoint, Keys
from .files import File, Image, write_image
from .system import ETCD, HOME, PATIENCE, etcdutl, wait_until
from .transcript import note

DATABASE = Path("member/snap/db")
KEY = re.compile(PREFIX.encode() + rb"\d{6}")
OPTIONS = (
    "--data-dir=data",
    "--force-new-cluster",
    "--listen-client-urls=unix://client:0",
    "--advertise-client-urls=unix://client:0",
    "--listen-peer-urls=unix://peer:0",
    "--heartbeat-interval=10",
    "--election-timeout=100",
)


def mentioned(image: Image) -> set[str]:
    """The keys whose names are anywhere in these files. etcd needn't be started to look for any others."""
    return {key.decode() for file in image.values() for key in KEY.findall(file.data)}


def image_of(backup: bytes) -> Image:
    snapshot = unpack(backup)
    return {DATABASE: File(snapshot, len(snapshot))} if snapshot else {}


class Salvage:
    def __init__(self, versions: list[str], ledger: Keys) -> None:
        self.versions = versions
        self.ledger = ledger
        self.answers: dict[tuple[tuple[Path, File], ...], Keys] = {}

    def gives(self, name: str, image: Image, wanted: set[str], backups: Iterable[bytes] = ()) -> set[str]:
        """Those of the wanted keys that etcd gets out of a copy. The backups may stand in for its database."""
        possible = wanted & mentioned(image)
        found: set[str] = set()
        for method, keys in self.attempts(image, backups) if possible else ():
            if more := possible.intersection(keys) - found:
                note(f"judge: {name} gives {summary(more)} {method}")
            found |= more
            if found == possible:
                break
        return found

    def attempts(self, image: Image, backups: Iterable[bytes]) -> Iterator[tuple[str, Keys]]:
        database = {name: file for name, file in image.items() if name == DATABASE}
        log = {name: file for name, file in image.items() if name.suffix == ".wal"}
        if database:
            yield "from its database", self.open(database)
        if not log:
            return
        yield "when etcd starts on it", self.replay(image)
        # The first `.snap` file of a restored cluster is where its log begins.
        first = {name: image[name] for name in sorted(name for name in image if name.suffix == ".snap")[:1]}
        bases = [("its database", database), *(("a backup", image_of(backup)) for backup in backups), ("no database", {})]
        for what, base in bases:
            for snapshots in {}, first:
                yield f"from its log, replayed onto {what} with {len(snapshots)} .snap files", self.replay(log | base | snapshots)

    def replay(self, image: Image) -> Keys:
        """A log also replays onto a database of another history, but then keys get other revisions than their clients saw."""
        keys = self.open(image)
        return keys if all(self.ledger.get(key, revision) == revision for key, revision in keys.items()) else {}

    def open(self, image: Image) -> Keys:
        files = tuple(sorted(image.items()))
        if files not in self.answers:
            self.answers[files] = next(filter(None, (read_copy(image, version) for version in self.versions)), {})
        return self.answers[files]


def read_copy(image: Image, version: str) -> Keys:
    with tempfile.TemporaryDirectory(dir=HOME) as name:
        top = Path(name)
        if list(image) != [DATABASE]:
            write_image(image, top / "data")
            return serve(top, version)
        write_image(image, top)
        restore = [str(etcdutl(version)), "snapshot", "restore", str(DATABASE), "--skip-hash-check", "--data-dir=data"]
        try:
            subprocess.run(restore, cwd=top, capture_output=True, timeout=PATIENCE, check=True)
        except subprocess.SubprocessError:
            return {}
        return serve(top, version)


def serve(top: Path, version: str) -> Keys:
    endpoint = Endpoint(top / "client:0")
    keys: Keys = {}
    command = ["unshare", "--net", str(ETCD / version / "bin/etcd"), *OPTIONS]
    with subprocess.Popen(command, cwd=top, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as etcd:

        def answered_or_ended() -> bool:
            with suppress(OSError):
                keys.update(endpoint.read_all(timeout=2).keys)
                return True
            return etcd.poll() is not None

        if not wait_until(answered_or_ended):
            note("judge: etcd neither serves this copy nor ends")
        etcd.kill()
    return keys


def summary(keys: set[str]) -> str:
    return f"{len(keys)} confirmed writes ({min(keys)} to {max(keys)})"
