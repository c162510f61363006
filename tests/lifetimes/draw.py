"""Draws a life from a seed.

The weights depend on a rough guess at the cluster's state, never on the real cluster, so a seed always gives the same events.
Each life also favors some kinds of events and neglects the others (swarm testing), which makes rare combinations likely.
"""

import random
from collections.abc import Callable
from dataclasses import replace

from .leases import LOCK_SECONDS, YEAR_SECONDS
from .script import OPERATORS, VERSIONS, Script, Setup

# Lower seeds have no disasters, so that the ones in `./test` keep their events.
FIRST_DISASTER = 1_000_000
# In lower seeds, clients only put unique keys.
FIRST_APPLICATION = 2_000_000_000
# Runbooks that ask a question on a terminal.
ASKING = "exec restore ", "exec recover-majority", "exec replace", "exec scale-down", "repair"
CHORES = (
    "convert",
    "deploy",
    "maintain -e compact=true -e keep=5 -e reclaim=1KiB",
    "member-update",
    "preflight",
    "recover-corrupt",
    "recover-nospace -e keep=5",
    "rolling-restart",
    "rotate-ca",
    "rotate-certs -e force=true",
    "set-quota -e etcd_quota_bytes=3000000000",
)


def draw(seed: int) -> Script:
    dice = random.Random(seed)
    setup = Setup(
        etcd=VERSIONS[seed % len(VERSIONS)],
        members=dice.choices((1, 3, 5), (4, 15, 1))[0],
        tls=dice.random() < 0.4,
        password=dice.random() < 0.4,
        snapshot_count=dice.choice((20, 20, 10_000)),
        writes_per_second=dice.choice((1, 4, 10)),
    )
    kind = Disasters if seed >= FIRST_DISASTER and dice.random() < 0.5 else Generator
    if seed >= FIRST_APPLICATION and dice.random() < 0.85:
        setup = replace(setup, applications=True, compaction_seconds=dice.choice((0, 3, 3, 3)), encrypted=dice.random() < 0.4)
        kind = dice.choice((kind, Production, Production))
    generator = kind(dice, setup)
    return Script(setup, tuple(generator.event() for _ in range(int(dice.triangular(10, 31, 10)))))


class Generator:
    def __init__(self, dice: random.Random, setup: Setup) -> None:
        self.dice = dice
        self.version = VERSIONS.index(setup.etcd)
        self.members = list(range(1, setup.members + 1))
        self.down: set[int] = set()
        self.damaged: set[int] = set()
        self.waiting: str | None = None
        self.unfinished = False
        self.backups = 0
        self.backup_is_current = False
        favorites = dice.choice(self.themes())
        self.favor = {kind: dice.choice((1, 2)) if kind in favorites else dice.choice((0.02, 0.2)) for kind in self.weights()}
        self.favor[self.answer] = 1
        self.manners = {"run": 6, "ask": 30 if self.answer in favorites else 1, "abort": dice.choice((0, 1, 2))}

    def themes(self) -> list[list[Callable[[], str]]]:
        """Kinds of events that bear on each other. A life favors one of these sets, in any order."""
        return [
            [self.halt, self.come_back, self.backup, self.restore, self.recover, self.answer, self.revisit],
            [self.lose, self.put_back, self.damage, self.come_back, self.write, self.repair],
            [self.halt, self.bootstrap, self.repair, self.change_members],
            [self.lose, self.write, self.backup, self.restore_by_hand, self.repair],
            [self.bootstrap, self.backup, self.prune, self.damage_backup, self.restore_keys],
            [self.chore, self.change_members, self.change_version, self.restore_keys, self.revisit, self.printed],
            list(self.weights()),
        ]

    def weights(self) -> dict[Callable[[], str], float]:
        broken = self.down | self.damaged
        quorum = 2 * len(broken) < len(self.members)
        harm = 1 if quorum else 0.3
        intact = 1 if len(self.damaged) < len(self.members) else 0.3
        # A run that waits holds the lock, so most commands would only be refused.
        work = 0.1 if self.waiting else 1
        return {
            self.halt: 5 * harm,
            self.pause: 0.3 * harm,
            self.come_back: bool(self.down) * (20 if self.waiting or self.unfinished else 2),
            self.lose: 3 * harm,
            self.put_back: 2 * intact,
            self.damage: 2 * intact,
            self.damage_backup: 0.3 * bool(self.backups),
            self.bootstrap: 5 if self.down and not self.damaged else 2,
            self.restore_by_hand: 1.5 * min(self.backups, 2) * work * harm,
            self.write: 1.5 * quorum,
            self.backup: work * (0.5 if 2 * len(self.down) > len(self.members) else 1 if self.backup_is_current else 12),
            self.prune: 6 * (self.backups > 1),
            self.status: 1 if broken or self.unfinished else 0.3,
            self.repair: work * (0.3 if not broken else 4 if quorum else 9),
            self.restore: work * bool(self.backups) * (0.7 if quorum else 7),
            self.restore_keys: 0.7 * work * bool(self.backups),
            self.recover: work * (0.2 if quorum else 2),
            self.change_members: work * (2 if broken and quorum else 0.6),
            self.start: work * bool(self.down),
            self.chore: work * (0.3 if broken else 1.2),
            self.change_version: 0.2 * work * (not broken),
            self.revisit: 10 if self.unfinished else 0.7,
            self.printed: 1.5,
            self.answer: bool(self.waiting) * (15 if quorum else 6),
        }

    def event(self) -> str:
        weights = self.weights()
        return self.dice.choices(list(weights), [weight * self.favor[kind] for kind, weight in weights.items()])[0]()

    def one_of(self, weights: dict[str, int]) -> str:
        return self.dice.choices(list(weights), list(weights.values()))[0]

    def percent(self) -> int:
        return self.dice.randrange(100)

    def victims(self) -> set[int]:
        size, spared = len(self.members), set(self.members) - self.down - self.damaged
        # Decisions about data are hardest when the last intact members are hit.
        if 0 < 2 * len(spared) < size and self.percent() < 70:
            return spared
        return set(self.dice.sample(self.members, self.dice.choices((1, size // 2 + 1, size), (2, 5, 2))[0]))

    def hit(self, damages: bool) -> str:
        victims = self.victims()
        self.down |= victims
        if damages:
            self.damaged |= victims
        return listed(victims)

    def heal(self) -> None:
        self.down, self.damaged = set(), set()

    # Faults

    def halt(self) -> str:
        return f"{self.one_of({'kill': 4, 'stop': 1})} {self.hit(damages=False)}"

    def pause(self) -> str:
        return f"pause {self.hit(damages=False)}"

    def come_back(self) -> str:
        members = set(self.down) if self.percent() < 75 else {self.dice.choice(sorted(self.down))}
        self.down -= members
        return f"return {listed(members)}"

    def lose(self) -> str:
        return f"lose {self.one_of({'data': 4, 'member': 6, 'wal': 1, 'snap': 1, 'db': 1})} {self.hit(damages=True)}"

    def put_back(self) -> str:
        part = self.one_of({"data": 5, "db": 7, "wal": 2, "snap": 2, "record": 1, "settings": 1})
        return f"put-back {part} {self.percent()} {self.hit(damages=True)}"

    def damage(self) -> str:
        part = self.one_of({"db": 6, "wal": 4, "snap": 1, "record": 1})
        return f"{self.one_of({'zero': 3, 'cut': 1})} {part} {self.percent()} {self.hit(damages=True)}"

    def damage_backup(self) -> str:
        return f"damage-backup {self.percent()}"

    def bootstrap(self) -> str:
        alone = self.percent() < 50
        victims = {self.dice.choice(sorted(self.victims()))} if alone else self.victims()
        self.down -= victims
        self.damaged |= victims
        self.backup_is_current = False
        return f"bootstrap {'alone' if alone else 'together'} {listed(victims)}"

    def restore_by_hand(self) -> str:
        self.heal()
        return f"restore-by-hand {min(self.percent(), self.percent())}"

    def write(self) -> str:
        self.backup_is_current = False
        return f"write {self.dice.choice((30, 100))}"

    # Operators

    def command(self, line: str, heals: bool = False) -> str:
        operator = self.dice.choice([name for name in OPERATORS if name != self.waiting])
        manner = self.one_of(self.manners)
        if manner == "ask" and line.startswith(ASKING) and not self.waiting:
            self.waiting = operator
            return f"{operator} ask {line}"
        if manner == "abort" and not line.startswith(("status", "backups", "exec backup", "unlock")):
            self.unfinished = True
            return f"{operator} abort {self.dice.randint(1, 7)} {line}"
        if heals and not self.waiting:
            self.heal()
        return f"{operator} run {line}"

    def answer(self) -> str:
        operator, self.waiting = self.waiting, None
        answer = self.one_of({"yes": 3, "interrupt": 2, "kill": 1})
        if answer == "yes":
            self.heal()
        else:
            self.unfinished = True
        return f"{operator} answer {answer}"

    def backup(self) -> str:
        self.backups += 1
        self.backup_is_current = True
        return self.command("exec backup")

    def prune(self) -> str:
        self.backups = 1
        return self.command("backups prune")

    def status(self) -> str:
        return self.command(self.one_of({"status": 3, "status --deep": 1}))

    def repair(self) -> str:
        return self.command("repair", heals=True)

    def snapshot(self) -> str:
        return "-e snapshot=" + self.one_of({"latest": 3, f"@backup{self.percent()}": 1})

    def restore(self) -> str:
        override = " --override restore-over-live" * (self.percent() < (10 if self.down else 70))
        return self.command(f"exec restore {self.snapshot()}{override}", heals=True)

    def restore_keys(self) -> str:
        return self.command(f"exec restore-keys -e prefix=/life/ {self.snapshot()} -e extra={self.one_of({'keep': 2, 'delete': 1})}")

    def recover(self) -> str:
        survivor = f" -e survivor=etcd{self.dice.choice(self.members)}"
        options = self.one_of({"": 5, survivor: 2, f"{survivor} --override behind-another": 1})
        return self.command(f"exec recover-majority{options}", heals=True)

    def change_members(self) -> str:
        member = f"-e member=etcd{self.dice.choice(self.members + 2 * sorted(self.down | self.damaged))}"
        return self.command("exec " + self.one_of({f"replace {member}": 3, f"scale-down {member}": 1, "scale-up": 1}))

    def start(self) -> str:
        self.down &= self.damaged
        return self.command("exec start")

    def chore(self) -> str:
        return self.command(f"exec {self.dice.choice(CHORES)}")

    def change_version(self) -> str:
        # etcd can't be downgraded to 3.4.
        step = self.dice.choice([step for step in (-1, 1) if 0 < self.version + step < len(VERSIONS)])
        self.version += step
        return self.command(f"exec {'upgrade' if step > 0 else 'downgrade'} -e version={VERSIONS[self.version]}")

    def revisit(self) -> str:
        if not self.unfinished:
            return self.command(self.one_of({"rollback last": 5, "resume last": 1, f"rollback @run{self.percent()}": 2}))
        self.unfinished = False
        return self.command(self.one_of({"resume": 4, "rollback": 2, "unlock": 1}) + " @unfinished --override take-over")

    def printed(self) -> str:
        return self.command(f"@printed{max(self.percent(), self.percent())}")


class Disasters(Generator):
    """Also takes whole hosts and the checkout away."""

    def themes(self) -> list[list[Callable[[], str]]]:
        common = [self.lease, self.backup, self.restore, self.repair]
        return [
            [*common, self.vanish, self.lose, self.come_back],
            [*common, self.blank, self.move_checkout, self.prune],
            [*common, self.blank, self.vanish, self.put_back, self.come_back, self.recover, self.revisit],
            list(self.weights()),
        ]

    def weights(self) -> dict[Callable[[], str], float]:
        usual = super().weights()
        harm = usual[self.halt] * (1 if self.backups else 0.2)
        return usual | {self.vanish: harm * (len(self.members) > 1), self.blank: harm, self.move_checkout: 2, self.lease: 2 * usual[self.write]}

    def vanish(self) -> str:
        victims = set(self.dice.sample(self.members, self.dice.choice((1, 1, 2))))
        self.down |= victims
        return f"vanish {listed(victims)}"

    def blank(self) -> str:
        return f"blank {self.hit(damages=True)}"

    def move_checkout(self) -> str:
        return "move-checkout"

    def lease(self) -> str:
        self.backup_is_current = False
        return f"lease {self.dice.choice((LOCK_SECONDS, YEAR_SECONDS))}"

    def command(self, line: str, heals: bool = False) -> str:
        attests = line.startswith(("exec restore ", "repair")) and self.percent() < 70
        return super().command(line + " --override attested-dead" * attests, heals)


class Production(Generator):
    """Also has users, a lock, restores by hand that keep the cluster's id, and a second cluster in the store."""

    def __init__(self, dice: random.Random, setup: Setup) -> None:
        self.has_neighbor = False
        super().__init__(dice, setup)

    def themes(self) -> list[list[Callable[[], str]]]:
        return [
            [self.backup, self.neighbor, self.prune, self.lose, self.repair],
            [self.backup, self.start_empty, self.churn, self.prune],
            [self.bootstrap, self.churn, self.halt, self.repair],
            [self.backup, self.start_empty, self.restore],
            [self.backup, self.change_users, self.pass_lock, self.restore],
            [self.backup, self.restore_by_hand, self.restore],
            [self.backup, self.restore_by_hand, self.change_users, self.churn, self.lose, self.repair],
            list(self.weights()),
        ]

    def weights(self) -> dict[Callable[[], str], float]:
        usual, serves = super().weights(), 2 * len(self.down) < len(self.members)
        return usual | {
            self.churn: 4 * serves,
            self.change_users: 4 * serves,
            self.pass_lock: serves,
            self.start_empty: 3 * bool(self.backups),
            self.neighbor: 8 * bool(self.backups),
            self.restore: max(usual[self.restore], 3 * (self.backups > 0 and not self.waiting)),
            self.restore_by_hand: 2 * usual[self.restore_by_hand],
        }

    def churn(self) -> str:
        self.backup_is_current = False
        return f"churn {self.dice.choice((50, 300))}"

    def change_users(self) -> str:
        return self.one_of({"add-user": 3, "require-logins": 1})

    def pass_lock(self) -> str:
        return "pass-lock"

    def start_empty(self) -> str:
        self.heal()
        self.backup_is_current = False
        return f"bootstrap together {listed(set(self.members))}"

    def restore_by_hand(self) -> str:
        return super().restore_by_hand() + self.one_of({"": 1, " same-token": 2, " bump": 1, " same-token bump": 2})

    def prune(self) -> str:
        self.backups = 1
        return f"{self.dice.choice(OPERATORS)} prune-twice"

    def neighbor(self) -> str:
        lines = {"exec backup": 3, "backups prune": 2} if self.has_neighbor else {"exec restore": 2, "exec deploy --override discard-data": 1}
        self.has_neighbor = True
        return f"neighbor {self.one_of(lines)}"


def listed(members: set[int]) -> str:
    return ",".join(map(str, sorted(members)))
