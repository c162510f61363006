"""Runbooks that a scenario writes itself."""

from shipped import unwrapped


def write(lab, body):
    """Writes a runbook with the target `members`, and returns its path."""
    file = lab.dir / "own.etcdrb"
    file.write_text(f'runbook own {{\nabout "A trial."\nedition 1\ntarget members = group(etcd)\n{body}\n}}\n')
    return str(file)


def run(lab, body, *words):
    """Returns the exit code, and the plan and the result on one line."""
    result = lab.runbook("exec", write(lab, body), "--yes", *words)
    return result.returncode, unwrapped(result.all)
