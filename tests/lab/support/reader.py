"""An operator who only reads the screen, for the tests of advice."""

import json
import re
import shlex

from damage import QUICK
from measure import until
from newcomer import Newcomer, recommendation
from on_call import TASKS
from scenario import Lab, fact

MOST_STEPS = 4


class Reader:
    """Does what a screen recommends."""

    def __init__(self, lab: Lab) -> None:
        self.lab, self.shell = lab, Newcomer(lab)

    @property
    def story(self) -> str:
        return "\n".join(self.shell.story)

    def type(self, command: str) -> tuple[int, str]:
        text, _, code = self.shell.type(f"{command}\necho exit $?").rpartition("exit ")
        return int(code), text

    def runbook(self, words: str) -> tuple[int, str]:
        return self.type(f"runbook {words} -i {shlex.quote(str(self.lab.inventory))} --yes")

    def do_tasks(self, screen: str) -> bool:
        """A task names its host. JSON only supplies the cause, which says what a person would do there."""
        tasks = " ".join(screen.partition("\nto do: ")[2].split())
        findings = json.loads(self.lab.runbook("status", "--format", "json").stdout)["findings"] if tasks else []
        doable = [one for one in findings if one["cause"] in TASKS and one["task"] and (one["task"] in tasks or (one["host"] or "?") in tasks)]
        for finding in doable:
            TASKS[finding["cause"]](self.lab, finding)
        if doable:
            until(lambda: self.lab.ctl("endpoint", "health", *QUICK).returncode == 0)
        return bool(doable)

    def insist(self, request: str) -> None:
        seen = set()
        for _ in range(MOST_STEPS + 1):
            code, screen = self.runbook(f"exec {request}")
            if code == 0:
                return fact("the job is done", True)
            advice = re.findall(r"^(?:  \S|to do: |next: ).*", screen, re.MULTILINE)
            fact("the screen has at most one `next:`", len(re.findall(r"^next: ", screen, re.MULTILINE)) <= 1, screen)
            fact("the advice is new", tuple(advice) not in seen, self.story)
            if tuple(advice) in seen:
                return None
            seen.add(tuple(advice))
            has_done_task = self.do_tasks(screen)
            if step := re.search(r"^next: (.*)", screen, re.MULTILINE):
                code, said = self.type(step[1])
                fact("the advised command works", code == 0, said)
            elif not has_done_task:
                return fact("there is advice to follow", False, self.story)
        return fact(f"the job is done within {MOST_STEPS} steps", False, self.story)

    def repair_the_rest(self) -> None:
        """Some jobs work despite a fault. `status` then has the way to a healthy cluster."""
        _, screen = self.runbook("status")
        if recommendation(screen).startswith(("next: ", "choice: runbook repair ")):
            code, said = self.type(recommendation(screen).partition(" ")[2])
            fact("the command of `status` works", code == 0, screen + said)
