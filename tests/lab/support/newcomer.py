"""An operator who has one address, and does what runbook says."""

import os
import re
import shlex
import subprocess

from scenario import RUNBOOK

MOST_COMMANDS = 6
QUESTION = re.compile(r"(\(y/N\)|to stop[^:\n]*:) $")


class Newcomer:
    """Has an SSH login, but no inventory and no certificates."""

    def __init__(self, lab):
        self.lab, self.story, self.home = lab, [], lab.dir / "newcomer"
        self.home.mkdir()
        (self.home / "runbook").symlink_to(os.path.abspath(RUNBOOK))
        key, known = (lab.lab("path", name).stdout.strip() for name in ("key", "known_hosts"))
        # The controller has no name server.
        (self.home / "ssh_config").write_text("".join(f"Host etcd{n}\n  HostName 198.18.0.1{n}\n" for n in range(1, 5)))
        self.login = shlex.join(["-u", "ops", "--become", "--private-key", key, f"--ssh-common-args=-F {self.home}/ssh_config -o UserKnownHostsFile={known}", "--yes"])

    def type(self, command):
        """Returns the output."""
        text = self.lab.inside("sh", "-c", f"exec 2>&1; PATH=$PWD:$PATH; {command}", cwd=self.home, input="").stdout
        self.story.append(f"$ {command}\n{text}")
        if os.environ.get("VERBOSE"):
            print(self.story[-1], flush=True)
        return text

    def status(self, host: str) -> str:
        return self.type(f"runbook status -i {self.lab.address(host[4:])}, {self.login}")

    def rescue(self, host):
        return self.follow(f"runbook repair -i {self.lab.address(host[4:])}, {self.login}")

    def follow(self, command):
        """Pastes each recommended command. Returns the last output, without line breaks."""
        for _ in range(MOST_COMMANDS):
            text = self.type(command)
            label, _, command = recommendation(text).partition(" ")
            if label not in ("next:", "choice:"):
                break
        return " ".join(text.split())

    def converse(self, answers, named=1):
        """Runs `repair` on a terminal of 80 columns. Returns its exit code, and what it shows before each answer and after the last.

        `answers` is a list, or a function of the screen.
        """
        lab = self.lab
        command = f"stty cols 80 rows 50; ./runbook repair -i {','.join(lab.address(n + 1) for n in range(named))}, {self.login.removesuffix(' --yes')}"
        screens = [b""]
        answer = answers if callable(answers) else lambda _: answers.pop(0) if answers else ""
        with subprocess.Popen([*lab.in_network, "timeout", "300", "script", "-qec", command, "/dev/null"], env=lab.env | {"TERM": "xterm"}, cwd=self.home,
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as run:
            while chunk := run.stdout.read(65536):
                screens[-1] += chunk
                if QUESTION.search(screens[-1].decode(errors="replace")):
                    run.stdin.write(answer(visible(screens[-1])).encode() + b"\n")
                    screens.append(b"")
        return run.returncode, [visible(raw) for raw in screens]


def recommendation(screen: str) -> str:
    """The command or task that a screen recommends, with its label. Empty if there is none."""
    commands = re.findall(r"^(?:next: |choice: runbook repair .*--override ).*", screen, re.MULTILINE)
    tasks = [" ".join(task.split()) for task in re.findall(r"^to do: .*(?:\n .*)*", screen, re.MULTILINE)]
    # A repair that needs an override is the recommended run, unless waiting is better.
    better = [task for task in tasks if "(recommended)" in task and not any(line.startswith("next: ") for line in commands)]
    return (better or commands or tasks or [""])[-1]


def visible(raw):
    """A line of progress is overwritten after a carriage return."""
    return re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", re.sub(r"[^\n]*\r", "", raw.decode().replace("\r\n", "\n")))
