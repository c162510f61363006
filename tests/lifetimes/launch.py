"""Starts a life in namespaces of its own, and returns how it ended."""

import json
import os
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path

from .script import Script
from .system import ISOLATE

TIME_LIMIT = 30 * 60
# These variables would point runbook or etcd at something other than the life's cluster.
FOREIGN = "ETCD", "ANSIBLE_", "XDG_", "TMPDIR", "RUNBOOK_PATH", "RUNBOOK_INVENTORY"


@dataclass(frozen=True)
class Outcome:
    failure: str  # Empty if the life passed.
    details: str
    events: int = 0
    commands: int = 0
    writes: int = 0
    # For each check of tally.py, the number of commands.
    judged: dict[str, int] = field(default_factory=dict)
    skipped: dict[str, int] = field(default_factory=dict)


def launch(script: Script, transcript: Path) -> Outcome:
    environment = {name: value for name, value in os.environ.items() if not name.startswith(FOREIGN)}
    command = ["setpriv", "--pdeathsig", "KILL", *ISOLATE, sys.executable, "-P", "-m", "lifetimes.life"]
    with transcript.open("w") as file:
        try:
            subprocess.run(command, input=str(script), text=True, stdout=file, stderr=file, env=environment, timeout=TIME_LIMIT, check=True)
        except subprocess.SubprocessError as error:
            return Outcome("the test itself failed", str(error))
    return Outcome(**json.loads(transcript.read_text().splitlines()[-1]))
