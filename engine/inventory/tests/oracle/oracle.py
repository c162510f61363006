"""Asks the real Ansible how it connects to the hosts of generated repositories.

    ./test ansible            compares its answers with answers.jsonl.gz
    ./test ansible --update   writes that file

The tests of engine/inventory compare runbook with the file. No host is contacted: `ssh` is a script
that records its arguments.
"""

import concurrent.futures
import gzip
import json
import os
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile

from ansible.parsing.vault import VaultLib, VaultSecret
from repositories import HOSTS, Repository

COUNT = 200
ANSWERS = pathlib.Path(__file__).with_name("answers.jsonl.gz")
SSH = r"""#!/bin/sh
record=$(mktemp "$RECORDS/XXXXXX")
printf '%s\0' "$@" >"$record"
for command; do :; done
prompt=$(printf %s "$command" | grep -o '\[sudo via ansible, key=[a-z]*\] password:')
password=
[ -z "$prompt" ] || { printf %s "$prompt"; IFS= read -r password; echo; }
printf %s "$password" >>"$record"
printf %s "$command" | grep -o 'BECOME-SUCCESS-[a-z]*' || true
"""
# Options that Ansible adds on its own.
OWN = re.compile(r"ControlMaster|ControlPersist|ControlPath|KbdInteractive|PreferredAuth|PasswordAuth|NumberOfPassword")
FIELDS = {"Port": "port", "User": "user", "IdentityFile": "key", "ConnectTimeout": "timeout"}


def encrypt(text, password, label):
    """With a fixed salt, so that the same seed gives the same files."""
    secret = VaultSecret(password.encode())
    return VaultLib([(label or "default", secret)]).encrypt(text, secret, vault_id=label, salt="salt").decode()


def become(command, password):
    if "BECOME-SUCCESS" not in command:
        return None
    before, user = re.search(r"^(.*) -u (\S+) /bin/sh", command).groups()
    program, *flags = shlex.split(re.sub(r'-p "[^"]*"', "", before))
    return {"program": program, "user": user, "flags": [f for f in flags if f not in ("-H", "-S", "-n")], "password": password or None}


def connection(record, home):
    """The host that a call of ssh was for, and its settings."""
    *words, address, command, password = record.split("\0")
    found = {"address": address, "port": None, "user": None, "key": None, "ssh_args": [], "become": become(command, password)}
    words = iter(words)
    for word in words:
        option = next(words) if word == "-o" else ""
        name, _, value = option.partition("=")
        if name in FIELDS:
            found[FIELDS[name]] = value.strip('"').replace(str(home), "~").replace(str(home.parent), "TOP")
        elif word not in ("-C", "-tt") and not OWN.match(option):
            found["ssh_args"] += [word, option] if option else [word]
    return next(host for host in HOSTS if f"host={host}" in command), found


def ask(seed):
    repository = Repository(seed, encrypt)
    with tempfile.TemporaryDirectory() as directory:
        top = pathlib.Path(directory)
        for name, text in {**repository.files, "bin/ssh": SSH, "home/.keep": "", "records/.keep": ""}.items():
            (top / name).parent.mkdir(parents=True, exist_ok=True)
            (top / name).write_text(text)
            (top / name).chmod(0o755 if text.startswith("#!") else 0o644)
        environment = {"PATH": f"{top}/bin:/usr/bin:/bin", "HOME": f"{top}/home", "RECORDS": f"{top}/records", "LC_ALL": "C.UTF-8"}
        command = [pathlib.Path(sys.executable).with_name("ansible"), "etcd", "-m", "raw", "-a", "echo host={{ inventory_hostname }}"]
        command += [word for text in repository.extra for word in ("-e", text)]
        ran = subprocess.run(command, cwd=top, env={**environment, **repository.environment}, stdin=subprocess.DEVNULL,
                             capture_output=True, text=True, check=False)
        assert ran.returncode == 0, f"seed {seed}: {ran.stdout}{ran.stderr}"
        hosts = dict(connection(path.read_text(), top / "home") for path in (top / "records").glob("[!.]*"))
    case = {"seed": seed, "files": repository.files, "environment": repository.environment, "extra": repository.extra, "hosts": hosts}
    return json.dumps(case, sort_keys=True) + "\n"


def main():
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        answers = list(pool.map(ask, range(COUNT)))
    if sys.argv[1:] == ["--update"]:
        ANSWERS.write_bytes(gzip.compress("".join(answers).encode(), mtime=0))
    saved = gzip.decompress(ANSWERS.read_bytes()).decode().splitlines(True)
    differing = [seed for seed in range(COUNT) if answers[seed] != saved[seed]]
    print(f"{COUNT - len(differing)} of {COUNT} answers are as saved")
    sys.exit(f"these seeds differ: {differing}" if differing else 0)


main()
