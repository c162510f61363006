"""Fetches kubectl and the programs of the Kubernetes control plane from conda-forge."""

import os
import pathlib
import subprocess

VERSION = "1.34.3"
PROGRAMS = pathlib.Path(os.environ.get("RUNBOOK_LAB_CACHE", "/var/cache/runbook-lab")) / f"kubernetes/control-plane-{VERSION}"


def installed_programs():
    if not (PROGRAMS / "bin/kubectl").exists():
        subprocess.run(["micromamba", "create", "--yes", "--quiet", "--prefix", PROGRAMS, "--override-channels", "--channel", "conda-forge",
                        "--no-deps", f"kubernetes-server={VERSION}", f"kubernetes-client={VERSION}"], check=True)
    return PROGRAMS / "bin"
