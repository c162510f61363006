"""Disks of hosts: overlays on the shared base, and small disks for tests that need a full one."""

import ctypes
import os
from pathlib import Path

from .names import LabError
from .network import run

# The same on every architecture, since Linux 5.2.
SYS_OPEN_TREE = 428
SYS_MOVE_MOUNT = 429
AT_FDCWD = -100
OPEN_TREE_CLONE = 1
MOVE_MOUNT_F_EMPTY_PATH = 0x04
MOVE_MOUNT_T_EMPTY_PATH = 0x40
CLONE_NEWNS = 0x00020000


def overlay(layers, writable, target):
    """Mounts `layers` (topmost first) at `target`. Changes are written to the directory `writable`."""
    upper, work = writable / "upper", writable / "work"
    for directory in (upper, work, target):
        directory.mkdir(parents=True, exist_ok=True)
    # This becomes the host's root directory, so it must not depend on the umask.
    upper.chmod(0o755)
    lower = ":".join(str(layer) for layer in layers)
    # Without `xino`, directories on a host's own disk get new inode numbers whenever the kernel drops its caches.
    run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir={lower},upperdir={upper},workdir={work},xino=on", target)
    # Private, so that mounts below it don't appear in the running host before its next boot.
    run("mount", "--make-private", target)


def small_disk(source, size, like):
    """Mounts a tmpfs of `size` (such as 64m) at `source`, with the mode and owner of the directory `like`."""
    source.mkdir(parents=True)
    was = like.stat()
    run("mount", "-t", "tmpfs", "-o", f"size={size},mode={was.st_mode & 0o7777:o},uid={was.st_uid},gid={was.st_gid}",
        "small", source)
    run("mount", "--make-private", source)


def bind(source, target):
    run("mount", "--bind", source, target)


def below(directory):
    """The mount points in a directory, deepest and latest first."""
    wanted = str(directory)
    points = []
    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        point = line.split()[4].encode().decode("unicode_escape")
        if point == wanted or point.startswith(wanted + "/"):
            points.append(point)
    return sorted(reversed(points), key=lambda point: -point.count("/"))


def unmount_below(directory):
    """Unmounts everything in a directory."""
    for point in below(directory):
        run("umount", "--lazy", point)


def attach_inside(init, source, target):
    """Mounts `source` at the path `target` of the running host whose PID 1 is `init`.

    Mounts on this machine don't appear in a running host. So a child process clones the mount, enters the host's
    mount namespace, and attaches it there.
    """
    child = os.fork()
    if child == 0:
        code = 1
        try:
            _attach(init, source, target)
            code = 0
        except BaseException as why:  # noqa: BLE001 (a child must not return into its parent's code)
            os.write(2, f"lab: {why}\n".encode())
        os._exit(code)
    _, status = os.waitpid(child, 0)
    if status != 0:
        raise LabError(f"{target} could not be mounted inside the host")


def _attach(init, source, target):
    libc = ctypes.CDLL(None, use_errno=True)

    def checked(result, what):
        if result < 0:
            raise LabError(f"{what}: {os.strerror(ctypes.get_errno())}")
        return result

    tree = checked(libc.syscall(SYS_OPEN_TREE, AT_FDCWD, os.fsencode(source), OPEN_TREE_CLONE), "open_tree")
    namespace = os.open(f"/proc/{init}/ns/mnt", os.O_RDONLY)
    root = os.open(f"/proc/{init}/root", os.O_PATH)
    checked(libc.setns(namespace, CLONE_NEWNS), "setns")
    place = os.open(target.lstrip("/"), os.O_PATH, dir_fd=root)
    flags = MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH
    checked(libc.syscall(SYS_MOVE_MOUNT, tree, b"", place, b"", flags), "move_mount")
