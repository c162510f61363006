"""A slow link between the controller and the hosts. The hosts stay close to each other.

Not every kernel has netem, so the frames pass through VDE's `wirefilter`.
"""

import shutil
import subprocess

from . import cgroups, machine
from .names import CONTROLLER_ADDRESS, LabError
from .network import BRIDGE, NAMESPACES, run, wait_for_sshd

# The controller's end of the wire, and the bridge's.
FAR, NEAR = "far", "near"


def set_delay(lab, round_trip_ms):
    """Replaces the wire, or lays it. Open connections go on."""
    if not (shutil.which("wirefilter") and shutil.which("vde_plug")):
        raise LabError("missing packages vde-wirefilter vdeplug: run tests/setup/install.sh lab")
    group = lab.prefix + "wire"
    cgroups.end(group)
    if f": {FAR}:" not in run("ip", "-n", lab.controller, "-o", "link"):
        _move_controller(lab)
    join = "".join(f"echo $$ >{file}; " for file in cgroups.make(group))
    wire = f"dpipe vde_plug tap://{FAR} = wirefilter --delay {round_trip_ms / 2} = vde_plug tap://{NEAR}"
    # In the background of a shell, because dpipe fails as the leader of a session.
    subprocess.run(["nsenter", f"--net={NAMESPACES / lab.controller}", "sh", "-c", f"{join}{wire} &"], start_new_session=True, check=True,
                   stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    # Frames are lost until both ends are plugged in.
    linked = [host for host in lab.hosts() if machine.state(host) == "up"]
    if wait_for_sshd(lab, linked[:1], 10):
        raise LabError(f"nothing passes through `{wire}`")


def _move_controller(lab):
    """Moves the controller's address from the bridge to the far end."""
    run("ip", "-n", lab.controller, "-batch", "-", stdin=(
        f"tuntap add {FAR} mode tap\n"
        f"tuntap add {NEAR} mode tap\n"
        f"addr del {CONTROLLER_ADDRESS}/24 dev {BRIDGE}\n"
        # Otherwise the bridge would answer for the controller, and frames would bypass the wire.
        f"link set {BRIDGE} arp off\n"
        f"link set {NEAR} master {BRIDGE} arp off up\n"
        f"addr add {CONTROLLER_ADDRESS}/24 dev {FAR}\n"
        f"link set {FAR} up\n"
    ))
    for host in lab.hosts():
        run("ip", "-n", host.namespace, "neigh", "flush", "all")
