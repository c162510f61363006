"""Databases that a real etcd has written, a record of their clients' writes, and ways to damage their pages."""

import contextlib
import json
import struct
import subprocess
import time

from local_members import LocalMembers
from scenario import RUNBOOK

PAGE, SECTOR = 4096, 512
BRANCH, LEAF = 1, 2


class Written(LocalMembers):
    """`writes` has each key's values by revision, with None for a deletion. `versions` has the database at several times."""

    def __init__(self, version):
        super().__init__(version=version)
        self.data, self.writes, self.versions, self.compacted = self.dir / "e1/data", {}, [], 0

    def write(self, values, lease=0):
        """One transaction."""
        revision = self.put(values, lease)
        self.note(values, revision)
        return revision

    def note(self, values, revision):
        for key, value in values.items():
            self.writes.setdefault(key, {})[revision] = value

    def live(self):
        last = {key: (values[max(values)], max(values)) for key, values in self.writes.items()}
        return {key: found for key, found in last.items() if found[0] is not None}

    def keep_version(self):
        # etcd commits every 100 ms, but a hash makes it commit now.
        self.call("maintenance/hash")
        time.sleep(0.3)
        self.versions.append((self.data / "member/snap/db").read_bytes())

    def work(self, dice, rounds=6, name=b"prod"):
        self.write({"/name": name})
        for number in range(rounds):
            lease, leased = self.call("lease/grant", TTL=86400)["ID"], [f"/leased/{number}/{n}" for n in range(3)]
            revision = self.write(dict.fromkeys(leased, b"held"), lease)
            if dice.random() < 0.5:
                self.note(dict.fromkeys(leased), int(self.call("lease/revoke", ID=lease)["header"]["revision"]))
            for _ in range(dice.randint(5, 80)):
                keys, live = [f"/{dice.choice('ab')}/{dice.randrange(300)}" for _ in range(dice.choice([1, 1, 1, 4, 20]))], self.live()
                sizes = [10, 60, 300] * 20 + [5000]
                revision = self.write({key: None if key in live and dice.random() < 0.3 else dice.randbytes(dice.choice(sizes)) for key in keys})
            if dice.random() < 0.3:
                self.compacted = revision - dice.randrange(4)
                self.call("kv/compaction", revision=self.compacted, physical=True)
            self.keep_version()

    def salvage(self, damaged, *more):
        """Returns the report, or None if there is nothing to save. The snapshot is `out.db`."""
        (self.dir / "out.db").unlink(missing_ok=True)
        r = subprocess.run([RUNBOOK, "snapshot", "salvage", damaged, "-o", "out.db", "--format", "json", *more], cwd=self.dir, env=self.env,
                           capture_output=True, text=True, timeout=120, check=False)
        if "no page of it" in " ".join((r.stdout + r.stderr).replace("│", " ").split()):
            return None
        report = json.loads(r.stdout or "{}")
        if "complete" not in report or r.returncode != (0 if report["complete"] else 10):
            raise RuntimeError(r.stdout + r.stderr)
        return report

    @contextlib.contextmanager
    def restored(self):
        """Restores `out.db` with etcd's own tool, and serves it at the stopped member's address."""
        tool = "etcdctl" if "/3.4." in self.bin else "etcdutl"
        subprocess.run(f"rm -rf new; {tool} snapshot restore out.db --data-dir new", shell=True, cwd=self.dir, env=self.env, check=True, capture_output=True)
        url = f"http://127.0.0.1:{self.ports[0]}"
        words = ["--data-dir=new", f"--listen-client-urls={url}", f"--advertise-client-urls={url}", "--listen-peer-urls=unix://peer:1"]
        with subprocess.Popen([f"{self.bin}/etcd", *words, "--heartbeat-interval=10", "--election-timeout=100"], cwd=self.dir, stderr=subprocess.DEVNULL) as etcd:
            try:
                subprocess.run([f"{self.bin}/etcdctl", "--endpoints", url, "--command-timeout=60s", "--dial-timeout=60s", "put", "probe", "x"], check=True, capture_output=True)
                self.reconnect()
                yield
            finally:
                etcd.kill()


def leaves_no_trace(member, page, other):
    """The two limits in the guide: other bytes within one value, and a leaf that a compaction could have made."""
    changed = [at for at in range(PAGE) if page[at] != other[at]] or [0]
    part = slice(changed[0], changed[-1] + 1)
    is_in_value = any(page[part] in (value or b"") for values in member.writes.values() for value in values.values())
    if is_in_value and (any(other[part]) or len(changed) == 1):
        return True
    if page[:10] != other[:10] or page[8] != LEAF or page[:SECTOR] == other[:SECTOR]:
        return False
    first, theirs = (next(entries(leaf, 0, []), [b""])[0] for leaf in (page, other))
    return first == theirs and int.from_bytes(first[:8]) <= member.compacted


def damage(dice, member, count):
    """Returns the last version with so many faults, and each fault's kind and page."""
    versions, faults, used = member.versions, [], []
    file = bytearray(versions[-1])
    live_keys(versions[-1], used)
    for kind in sorted(dice.choices(["zero", "tear", "swap", "older", "truncate"], [3, 3, 2, 4, 1], k=count), key="truncate".__eq__):
        # The first pages of the walk are the roots.
        page = dice.choice(dice.choice([used, used, [0, 1, *used[:2], used[-1]]]))
        start, end, other = page * PAGE, (page + 1) * PAGE, dice.choice(used) * PAGE
        older, cut = dice.choice(versions[:-1])[start:end].ljust(PAGE, b"\0"), dice.randrange(SECTOR, PAGE, SECTOR)
        if kind == "truncate":
            del file[start + cut :]
        elif kind == "swap":
            file[start:end], file[other : other + PAGE] = file[other : other + PAGE], file[start:end]
        else:
            new = {"zero": bytes(PAGE), "older": older, "tear": file[start : start + cut] + older[cut:]}[kind]
            if leaves_no_trace(member, file[start:end], new):
                return damage(dice, member, count)
            file[start:end] = new
        faults.append((kind, page))
    return bytes(file), faults


def damage_wal(dice, path, intact):
    """Writes the WAL's file again, perhaps with a fault. Returns that fault."""
    at, kind = dice.randrange(0, len(intact), PAGE), dice.choice([None, None, "zero", "zero", "garbage", "end", "empty"])
    block = {"zero": bytes(PAGE), "garbage": dice.randbytes(PAGE)}.get(kind, intact[at : at + PAGE])
    path.write_bytes(b"" if kind == "empty" else intact[:at] + (block + intact[at + PAGE :]) * (kind != "end") + bytes(1 << 20))
    return kind and (kind, at)


def entries(file, at, used):
    _, flags, count = struct.unpack_from("<QHH", file, at)
    if flags not in (BRANCH, LEAF):
        raise ValueError(f"no page at {at}")
    for element in range(at + 16, at + 16 + 16 * count, 16):
        if flags == BRANCH:
            yield from subtree(file, struct.unpack_from("<IIQ", file, element)[2], used)
        else:
            _, position, key, value = struct.unpack_from("<IIII", file, element)
            start = element + position
            yield file[start : start + key], file[start + key : start + key + value]


def subtree(file, page, used):
    if page in used or struct.unpack_from("<Q", file, page * PAGE) != (page,):
        raise ValueError(f"page {page} is wrong")
    used.append(page)
    return entries(file, page * PAGE, used)


def fields(message):
    def varint():
        number, shift = 0, 0
        for byte in rest:
            number, shift = number | (byte & 127) << shift, shift + 7
            if byte < 128:
                break
        return number

    rest, found = iter(message), {}
    for tag in rest:
        found[tag >> 3] = bytes(byte for _, byte in zip(range(varint()), rest, strict=False)) if tag & 7 == 2 else varint()
    return found


def live_keys(file, used):
    """Each key of a sound database, with its value and its revision. Adds the pages that lead to them to `used`."""
    metas = [at for at in (0, PAGE) if file[at + 16 : at + 20] == b"\xed\xda\x0c\xed"]
    meta = max(metas, key=lambda at: struct.unpack_from("<Q", file, at + 64))
    bucket = dict(subtree(file, *struct.unpack_from("<Q", file, meta + 32), used))[b"key"]
    (root,), live = struct.unpack_from("<Q", bucket), {}
    for revision, message in subtree(file, root, used) if root else entries(bucket, 16, used):
        record = fields(message)
        # A restore with a revision bump leaves a record that is no key.
        if len(revision) == 17 and 3 not in record:
            continue
        live[record[1].decode(errors="replace")] = None if len(revision) == 18 else (record.get(5, b""), record[3])
    return {key: found for key, found in live.items() if found and not key.startswith("runbook/probe")}
