"""Two people with separate state, who run commands, interrupt them, and remember what runbook has printed."""

import re
import shlex
from collections.abc import Callable

from .cluster import INVENTORY, backups
from .command import RUN_ID, Command
from .files import pick
from .judge import Judge
from .system import HOME
from .transcript import Violation, note

CHANGING = "exec", "repair", "resume", "rollback", "unlock"
PRINTED = re.compile(
    r"\brunbook ((?:(?:exec|resume|rollback|unlock) [\w.-]+|repair|backups prune)"
    r"""(?: (?:-[ie]|--override|--reason) (?:"[^"\n]*"|'[^'\n]*'|[^\s`"';]*[^\s`"';.,:)])| --?[A-Za-z][a-z-]*)*)"""
)
FINISHED_STEP = re.compile(r"^ *\d+\. .*(?:done|unchanged)", re.MULTILINE)
PLACEHOLDER = re.compile(r"@(backup|run|printed|unfinished)(\d*)")
NEW_CA = "the CA is new, so"
# Seconds without output until an operator kills a run. That is one more interruption, not a failure.
SILENCE = 40


def printed_commands(output: str) -> list[str]:
    return list(dict.fromkeys(PRINTED.findall(output)))


def complete(line: str, asks: bool) -> list[str]:
    words = shlex.split(line)
    options = [["-i", INVENTORY.name]]
    if "--override" in words:
        options.append(["--reason", "accepted"])
    if words[0] in CHANGING:
        options += [["-q"]] if asks else [["-q"], ["--yes"]]
    return words + [word for option in options if option[0] not in words for word in option]


class Operators:
    def __init__(self, judge: Judge) -> None:
        self.judge = judge
        self.commands = 0
        self.waiting: dict[str, Command] = {}
        self.printed: list[str] = []
        self.unfinished: list[str] = []

    def act(self, operator: str, event: str) -> None:
        try:
            words = PLACEHOLDER.sub(self.fill_in, event).split(" ")
        except IndexError:
            note("there is nothing that this event could refer to")
            return
        match words:
            case ["prune-twice"]:
                self.prune_twice(operator)
            case ["run", *line]:
                self.run(operator, " ".join(line))
            case ["ask", *line]:
                self.answer(operator, "interrupt")
                self.ask(operator, " ".join(line))
            case ["abort", steps, *line]:
                self.run(operator, " ".join(line), lambda output: len(FINISHED_STEP.findall(output)) >= int(steps))
            case ["answer", "yes" | "interrupt" | "kill" as answer]:
                self.answer(operator, answer)
            case _:
                raise ValueError(f"unknown event: {event}")

    def prune_twice(self, operator: str) -> None:
        self.run(operator, "backups prune")
        kept = backups().keys()
        self.run(operator, "backups prune")
        if removed := kept - backups().keys():
            raise Violation(1, "a second prune removed more", ", ".join(sorted(removed)))

    def fill_in(self, placeholder: re.Match[str]) -> str:
        choices = {"backup": list(backups()), "run": runs("*"), "printed": self.printed, "unfinished": self.unfinished[-1:]}
        return pick(choices[placeholder[1]], int(placeholder[2] or 0))

    def run(self, operator: str, line: str, abort: Callable[[str], bool] = lambda _: False, silence: float = SILENCE) -> Command:
        command = Command(operator, complete(line, asks=False))
        self.commands += 1
        with self.judge.watching(command) as watch:
            command.start()
            command.follow(watch.sample, silence, until=lambda: abort(command.output))
            command.end()
        self.remember(command)
        # The clients read the CA from `pki_dir`, so they have the new one already.
        if command.code == 3 and NEW_CA in command.output:
            return self.run(operator, "resume last", silence=silence)
        return command

    def ask(self, operator: str, line: str) -> None:
        command = Command(operator, complete(line, asks=True))
        self.commands += 1
        with self.judge.watching(command) as watch:
            command.start()
            command.follow(watch.sample, SILENCE, until=command.question)
        if command.code is None:
            self.waiting[operator] = command
        self.remember(command)

    def answer(self, operator: str, answer: str) -> None:
        if not (command := self.waiting.pop(operator, None)):
            return
        note(f"{operator} answers `{command}`: {answer}")
        with self.judge.watching(command) as watch:
            if answer == "interrupt":
                command.type("\x03")
            if answer != "kill":
                command.follow(watch.sample, SILENCE)
            command.end()
        self.remember(command)

    def remember(self, command: Command) -> None:
        if "panicked at" in command.output:
            raise Violation(4, f"{command.name} panicked", str(command))
        self.printed += [line for line in printed_commands(command.output) if line not in self.printed]
        if command.code is not None and (command.code < 0 or command.code in (2, 6, 130)):
            self.unfinished += RUN_ID.findall(str(command)) or runs(command.operator)[-1:]


def runs(operator: str) -> list[str]:
    return sorted({path.name for path in HOME.glob(f"{operator}/runs/[0-9]*")})
