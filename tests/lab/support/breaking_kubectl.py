"""Runs the kubectl that is its first argument, and kills a `port-forward` once a connection has delivered a megabyte."""

import os
import select
import socket
import subprocess
import sys
import threading

LIMIT = 1 << 20


def forward(command: list[str]) -> None:
    kubectl = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
    line = kubectl.stdout.readline()
    port = line.split(":")[1].split()[0]
    server = socket.create_server(("127.0.0.1", 0))
    print(line.replace(port, str(server.getsockname()[1])), end="", flush=True)
    threading.Thread(target=accept, args=(server, int(port), kubectl), daemon=True).start()
    kubectl.wait()


def accept(server: socket.socket, port: int, kubectl: subprocess.Popen[str]) -> None:
    while True:
        threading.Thread(target=relay, args=(server.accept()[0], socket.create_connection(("127.0.0.1", port)), kubectl), daemon=True).start()


def relay(client: socket.socket, pod: socket.socket, kubectl: subprocess.Popen[str]) -> None:
    delivered = 0
    while delivered < LIMIT:
        source = select.select([client, pod], [], [])[0][0]
        if not (data := source.recv(65536)):
            return
        (client if source is pod else pod).sendall(data)
        delivered += len(data)
    kubectl.kill()


if "port-forward" in sys.argv:
    forward(sys.argv[1:])
else:
    os.execv(sys.argv[1], sys.argv[1:])
