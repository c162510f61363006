"""One call of runbook. Its input is a terminal, so that it can ask."""

import itertools
import os
import pty
import re
import select
import shlex
import signal
import subprocess
import termios
import time
from collections.abc import Callable

from .system import HOME, processes, send, wait_until
from .transcript import note, quote

RUN_ID = re.compile(r"\d{8}T\d{6}Z-[a-z-]+-[0-9a-f]{6}")
QUESTION = re.compile(r"(?:Type (\S+) to continue|\(y/N\))[^\n]*\s*\Z", re.IGNORECASE)
ESCAPE = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]|\r")
NUMBERS = itertools.count()


class Command:
    def __init__(self, operator: str, words: list[str]) -> None:
        self.operator, self.words = operator, words
        self.raw = b""
        self.shown = 0
        self.judged = 0
        self.answered = 0
        self.code: int | None = None
        self.number = next(NUMBERS)

    def __str__(self) -> str:
        return shlex.join(["runbook", *self.words])

    @property
    def output(self) -> str:
        return ESCAPE.sub("", self.raw.decode(errors="replace"))

    @property
    def name(self) -> str:
        """The runbook that it runs, or else its subcommand."""
        return self.words[self.words[0] in ("exec", "backups")].removesuffix(".etcdrb")

    def values(self, option: str) -> list[str]:
        return [value for name, value in itertools.pairwise(self.words) if name == option]

    def parameter(self, name: str) -> str:
        return next((value.partition("=")[2] for value in self.values("-e") if value.startswith(f"{name}=")), "")

    def start(self) -> None:
        note(f"{self.operator}$ {self}")
        self.terminal, other_end = pty.openpty()
        # Wide, so that no printed command is wrapped.
        termios.tcsetwinsize(other_end, (50, 500))
        own = {"RUNBOOK_STATE_DIR": str(HOME / self.operator), "USER": self.operator, "LIFE_COMMAND": str(self.number)}
        self.process = subprocess.Popen(
            ["setsid", "--ctty", os.environ["RUNBOOK"], *self.words],
            env=os.environ | own | {"HOME": str(HOME), "RUNBOOK_SEARCH_PATH": str(HOME), "NO_COLOR": "1", "TERM": "dumb"},
            stdin=other_end,
            stdout=other_end,
            stderr=other_end,
        )
        os.close(other_end)

    def question(self) -> re.Match[str] | None:
        return QUESTION.search(self.output, self.answered)

    def type(self, text: str) -> None:
        self.answered = len(self.output)
        os.write(self.terminal, text.encode())

    def agree(self) -> None:
        if question := self.question():
            self.type(f"{question[1] or 'y'}\n")

    def read(self, timeout: float) -> bool:
        try:
            chunk = os.read(self.terminal, 65536) if select.select([self.terminal], [], [], timeout)[0] else b""
        except OSError:
            self.process.wait()
            return False
        self.raw += chunk
        return bool(chunk)

    def follow(self, meanwhile: Callable[[], None], silence: float, until: Callable[[], object] = lambda: False) -> None:
        """Reads the output and agrees to questions, until the condition holds. Kills the command after that much silence."""
        heard = time.monotonic()
        while self.process.poll() is None:
            meanwhile()
            if until():
                self.show()
                return
            self.agree()
            if self.read(0.1):
                heard = time.monotonic()
            elif time.monotonic() > heard + silence:
                note(f"{self.operator} gives up after {silence} seconds without output")
                break
        self.end()

    def end(self) -> None:
        if self.code is not None:
            return
        self.process.kill()
        self.code = self.process.wait()
        while self.read(0):
            pass
        os.close(self.terminal)
        self.show()
        note("killed" if self.code == -signal.SIGKILL else f"exit code {self.code}")
        # Work on the hosts outlives a run that is killed, and has to end before it can be judged.
        if not wait_until(lambda: not self.workers(), 15):
            note("its work on the hosts is killed, too")
            send(self.workers(), signal.SIGKILL)

    def workers(self) -> list[int]:
        return processes(f"LIFE_COMMAND={self.number}", etcd=False)

    def show(self) -> None:
        quote(self.output[self.shown :])
        self.shown = len(self.output)
