"""Runs the kubectl that is its second argument. Its proxy fails the first read that follows a write of etcd-0's Lease.

The first argument is a file that is created when that happens.
"""

import os
import pathlib
import select
import socket
import sys
import threading
import time

FAILURE = b"HTTP/1.1 500 Internal Server Error\r\nContent-Length: 0\r\n\r\n"
OPTION = "--unix-socket="
marker, command = pathlib.Path(sys.argv[1]), sys.argv[2:]
is_written = threading.Event()


def fails(request: bytes) -> bool:
    line = request.partition(b"\r\n")[0]
    if b"/leases/runbook-etcd-0" not in line:
        return False
    if line.startswith(b"PUT "):
        is_written.set()
    elif is_written.is_set() and not marker.exists():
        marker.touch()
        return True
    return False


def relay(client: socket.socket, path: str) -> None:
    with client, socket.socket(socket.AF_UNIX) as proxy:
        proxy.connect(path)
        while data := (source := select.select([client, proxy], [], [])[0][0]).recv(65536):
            if source is client and fails(data):
                client.sendall(FAILURE)
            else:
                (client if source is proxy else proxy).sendall(data)


def accept(server: socket.socket, path: str) -> None:
    while True:
        threading.Thread(target=relay, args=(server.accept()[0], path), daemon=True).start()


for at, word in enumerate(command):
    if word.startswith(OPTION):
        server, kubectl = socket.create_server(word.removeprefix(OPTION), family=socket.AF_UNIX), os.getpid()
        command[at] += "r"
        if os.fork() == 0:
            threading.Thread(target=accept, args=(server, command[at].removeprefix(OPTION)), daemon=True).start()
            while os.getppid() == kubectl:
                time.sleep(0.1)
            os._exit(0)
os.execv(command[0], command)
