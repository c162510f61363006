"""The loss of all data, on hosts that only a jump host reaches and that forward nothing."""

import re

from scenario import RUNBOOK, fact
from shipped import intact

# The jump host is a second sshd on the first host. It is the only one that forwards.
JUMP_PORT = 2222
HARDEN = "echo AllowTcpForwarding no >/etc/ssh/sshd_config.d/00-hardened.conf; systemctl restart ssh"
JUMP = f"systemd-run -q -u jump /usr/sbin/sshd -D -p {JUMP_PORT} -o AllowTcpForwarding=yes -o PidFile=none"
BLOCKED = [("ipproto", "tcp", "dport", port, "prohibit") for port in ("22", "2379")]


def behind_jump_host(lab):
    """Leaves this machine no other way to the hosts than the jump host."""
    for host in lab.hosts:
        lab.lab("exec", host, HARDEN)
    lab.lab("exec", "etcd1", f"{JUMP}; timeout 30 sh -c 'until ss -ltn | grep -q :{JUMP_PORT}; do sleep 0.1; done'")
    config = lab.lab("path", "ssh_config").stdout.strip()
    proxy = f' -o ProxyCommand="ssh -F {config} -p {JUMP_PORT} -o HostKeyAlias=198.18.0.11 -W %h:%p etcd1"'
    lab.inventory.write_text(re.sub(r"(ansible_ssh_common_args='.*)'", rf"\1{proxy}'", lab.inventory.read_text()))
    # Connections that were opened before would still forward.
    lab.env["XDG_RUNTIME_DIR"] = str(lab.dir)
    for rule in BLOCKED:
        lab.inside("ip", "rule", "add", *rule, check=True)


def restore_after_loss(lab, name, stop, start, adopted=False):
    """Saves a backup, runs `stop`, removes all data, runs `start`, and restores."""
    behind_jump_host(lab)
    more = []
    if adopted:
        r = lab.inside(RUNBOOK, "adopt", "-i", str(lab.inventory), "-o", str(lab.dir / "adopted.inv"))
        fact(f"{name}: `adopt` writes what the inventory lacks", r.returncode == 0, r.stdout + r.stderr)
        more = ["-i", str(lab.dir / "adopted.inv")]
    r = lab.runbook("exec", "backup.etcdrb", *more)
    fact(f"{name}: a backup is saved", r.returncode == 0, r.all)
    r = lab.runbook("exec", "restore.etcdrb", "--yes", *more)
    fact(f"{name}: the healthy cluster isn't restored", r.returncode == 3 and "quorum-lost" in r.all, r.all)
    for host in lab.hosts:
        lab.lab("exec", host, f"{stop}; rm -rf /var/lib/etcd {lab.wal_dir or ''}; {start}")
    if adopted:
        r = lab.runbook("exec", "restore.etcdrb", "--dry-run")
        fact(f"{name}: the restore would also work without `adopt`'s inventory", r.returncode == 0, r.all)
    r = lab.runbook("exec", "restore.etcdrb", "--yes", "--format", "plain", *more)
    fact(f"{name}: the restore succeeds", r.returncode == 0, r.all)
    for rule in BLOCKED:
        lab.inside("ip", "rule", "del", *rule, check=True)
    lab.lab("kill", *lab.hosts)
    lab.lab("boot", *lab.hosts)
    fact(f"{name}: all keys are back after a reboot of all hosts", intact(lab), lab.on("etcd1", "journalctl -u etcd -u kubelet | tail"))
