"""One life, within its namespaces. It reads a script from its input, prints a transcript, and ends with a line of JSON."""

import json
import random
import sys
import traceback

from . import leases, system, tally
from .applications import Applications
from .clients import Clients, describe, served
from .cluster import Cluster, offer_archive
from .faults import Faults, damage_backup
from .judge import Judge
from .neighbor import Neighbor
from .operators import Operators
from .recovery import SILENCE, Recovery
from .script import OPERATORS, Script
from .transcript import Violation, note, quote


class Life:
    def __init__(self, script: Script) -> None:
        self.script = script
        self.cluster = Cluster(script)
        self.clients = Clients(self.cluster)
        self.applications = Applications(self.clients)
        self.faults = Faults(self.cluster)
        self.judge = Judge(self.clients)
        self.operators = Operators(self.judge)
        self.events = 0

    def live(self) -> None:
        self.deploy()
        for event in self.script.events:
            self.between_events()
            self.events += 1
            print(f"\n== {self.events}. {event}")
            self.apply(event)
        self.between_events()
        print("\n== the faults end")
        for member in self.cluster.members:
            if member.is_gone or member.is_paused():
                self.faults.hit(member, ["return"])
        for operator in OPERATORS:
            self.operators.answer(operator, "yes")
        Recovery(self.operators, random.Random(str(self.script.setup))).follow_advice()

    def deploy(self) -> None:
        print(f"== {self.script.setup}")
        self.cluster.write_inventory()
        # `deploy` installs the newest archive that there is.
        offer_archive(self.script.setup.etcd)
        if self.operators.run(OPERATORS[0], "exec deploy", silence=SILENCE).code != 0:
            raise RuntimeError("the cluster couldn't be deployed")
        for version in self.cluster.versions:
            offer_archive(version)
        if self.script.setup.password:
            self.cluster.members[0].endpoint.enable_users(system.PATIENCE)
            self.cluster.has_users = True
            self.cluster.write_inventory()
        self.clients.start()
        if self.script.setup.applications:
            self.applications.start()

    def between_events(self) -> None:
        self.faults.copy_disks()
        # However fast the events follow each other, each state of the cluster gets writes of its own.
        self.write(3)
        if self.script.setup.applications:
            self.applications.churn(12)

    def write(self, count: int) -> None:
        view = self.clients.look()
        note(describe(view))
        self.judge.losses.written_off -= served(view)
        for member in view:
            for _ in range(max(1, count // len(view))):
                if not self.clients.write(member):
                    break

    def apply(self, event: str) -> None:
        match event.split():
            case [operator, *words] if operator in OPERATORS:
                self.operators.act(operator, " ".join(words))
            case ["write", count]:
                self.write(int(count))
            case ["churn", count]:
                self.applications.churn(int(count))
            case ["add-user"]:
                self.applications.add_user()
            case ["require-logins"]:
                self.applications.require_logins()
            case ["pass-lock"]:
                self.applications.pass_lock()
            case ["neighbor", *words]:
                Neighbor(self.cluster).run(" ".join(words))
            case ["lease", seconds]:
                leases.take(self.clients, int(seconds))
            case ["move-checkout"]:
                self.cluster.move_checkout()
            case ["damage-backup", percent]:
                damage_backup(int(percent))
            case ["restore-by-hand", percent, *ways]:
                if self.faults.restore_by_hand(int(percent), ways):
                    self.judge.losses.written_off |= self.clients.confirmed()
            case [*words, members]:
                self.faults.apply(words, members)

    def show_logs(self) -> None:
        for member in self.cluster.members:
            print(f"\n== the end of {member.name}'s log")
            quote("\n".join(line[:300] for line in member.log().splitlines()[-25:]))


def main() -> None:
    life = Life(Script.parse(sys.stdin.read()))
    system.prepare()
    failure = details = ""
    try:
        life.live()
    except Violation as violation:
        failure, details = violation.kind, str(violation)
    except Exception as error:  # noqa: BLE001 (it is reported as a failure)
        traceback.print_exc(file=sys.stdout)
        failure, details = "the test itself failed", repr(error)
    if failure:
        print(f"\n== FAILED: {failure}: {details}")
        life.show_logs()
    counts = {"events": life.events, "commands": life.operators.commands, "writes": len(life.clients.ledger)}
    print(json.dumps({"failure": failure, "details": details, "judged": tally.JUDGED, "skipped": tally.SKIPPED, **counts}), flush=True)


if __name__ == "__main__":
    main()
