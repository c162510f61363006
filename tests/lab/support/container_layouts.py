"""etcd under real Docker and Podman, from an image without a shell."""

import json
import shlex
import subprocess

from images import etcd_image
from layouts import authority, certificate, write_command
from measure import until
from scenario import PROBES, Lab, fact

IMAGE = "localhost/etcd:lab"
RUN = "--name etcd --network host --user 1001 --env-file /etc/etcd.env -v /srv/etcd:/etcd-data -v /srv/pki:/pki:ro"


class Containers(Lab):
    """Three members, each in the container `etcd` on a host of its own."""

    engine = "docker"
    machines = 3
    numbers = 1, 2, 3
    version = "3.6.17"
    scheme = "http"
    address = "198.18.0.1{}"
    client_options = ""

    def __init__(self):
        super().__init__("engines", self.machines, self.version, "archive", ["--engines"])
        self.inventory.write_text(self.lab("inventory").stdout)
        self.written = {}
        image = etcd_image(IMAGE, self.bin)
        for host in self.hosts:
            subprocess.run([*self.in_host(host), self.engine, "load", "-q"], input=image, capture_output=True, check=True)

    def host(self, n):
        return f"etcd{n}"

    def container(self, n):
        return "etcd"

    def volume(self, n):
        return "/srv/etcd"

    def at(self, n, command):
        """Runs a command on a member's host. It has to succeed."""
        return self.lab("exec", self.host(n), "sh", "-ec", command).stdout

    def put(self, n, path, text, mode="644"):
        self.at(n, write_command(path, text, mode))

    def variables(self, n):
        def url(number, port):
            return f"{self.scheme}://{self.address.format(number)}:{port}"

        return [f"ETCD_NAME=etcd{n}", "ETCD_DATA_DIR=/etcd-data", "ETCD_INITIAL_CLUSTER_STATE=new", "ETCD_ROOT_PASSWORD=never-shown",
                f"ETCD_LISTEN_CLIENT_URLS={self.scheme}://0.0.0.0:2379", f"ETCD_LISTEN_PEER_URLS={self.scheme}://0.0.0.0:2380",
                f"ETCD_ADVERTISE_CLIENT_URLS={url(n, 2379)}", f"ETCD_INITIAL_ADVERTISE_PEER_URLS={url(n, 2380)}",
                "ETCD_INITIAL_CLUSTER=" + ",".join(f"etcd{other}={url(other, 2380)}" for other in self.numbers)]

    def build(self):
        for n in self.numbers:
            self.put(n, "/etc/etcd.env", "\n".join(self.variables(n)) + "\n")
            self.at(n, "install -d -m 700 -o 1001 /srv/etcd; mkdir -p /srv/pki")
            self.create(n)

    def stop(self, n):
        self.at(n, f"docker stop {self.container(n)}")

    def ask(self, n, *words):
        """The output of the etcdctl in a member's container."""
        return self.on(self.host(n), f"{self.engine} exec {self.container(n)} etcdctl {self.client_options} {shlex.join(words)}")

    def write(self, key, n=1):
        until(lambda: "OK" in self.ask(n, "put", key, f"value of {key}"), 90)
        self.written[key] = f"value of {key}"

    def content(self, n):
        lines = self.ask(n, "get", "", "--prefix").splitlines()
        return {key: value for key, value in zip(lines[::2], lines[1::2], strict=False) if not key.startswith(PROBES)}

    def has_everything(self, when):
        found = [until(lambda n=n: self.content(n), 90) for n in self.numbers]
        voters = [m for m in json.loads(self.ask(1, "member", "list", "-w", "json"))["members"] if m.get("name") and not m.get("isLearner")]
        fact(f"{when}: every member votes and has every key", found == [self.written] * len(voters), (found, voters))

    def inspect(self, n, template):
        return self.on(self.host(n), f"{self.engine} container inspect -f '{template}' {self.container(n)}").strip()

    def runs(self, n):
        return self.inspect(n, "{{.State.Status}}") == "running"

    def definitions(self):
        """All that says how the containers start, and the names of all containers."""
        files = ("find /etc/etcd.env /etc/systemd/system /etc/containers /usr/local/bin /srv/app /srv/pki -type f -exec sha256sum {} + "
                 f"-o -type l -printf '%p %l\\n' | sort; {self.engine} ps -a --format '{{{{.Names}}}}' | sort")
        return [(self.on(self.host(n), files), self.inspect(n, self.fixed)) for n in self.numbers]

    fixed = "{{.Id}} {{json .Config}} {{json .HostConfig.RestartPolicy}}"

    def reboot(self, *hosts):
        for action in "kill", "boot":
            self.lab(action, *(hosts or self.hosts))

    def does(self, *words, code=0, says=()):
        """Checks a command's exit code, and that it says these things."""
        more = ("--yes", "--format", "plain") if words[0] in ("exec", "rehearse", "resume", "rollback") else ()
        r = self.runbook(*words, *more, *(("--yes", "-i", str(self.inventory)) if words[0] == "repair" else ()))
        r.text = " ".join(r.all.replace("│", " ").split())
        is_right = r.returncode == code and all(text in r.text for text in says)
        fact(f"{' '.join(words)}: exits with {code}{''.join(f'; {text}' for text in says)} ({r.took:.0f} s)", is_right, f"{r.all}[{r.returncode}]")
        return r


class Docker(Containers):
    """`docker run --restart always`, with TLS."""

    scheme = "https"
    client_options = "--endpoints https://127.0.0.1:2379 --cacert /pki/ca.pem --cert /pki/member.pem --key /pki/member-key.pem"

    def variables(self, n):
        tls = "TRUSTED_CA_FILE=/pki/ca.pem", "CERT_FILE=/pki/member.pem", "KEY_FILE=/pki/member-key.pem", "CLIENT_CERT_AUTH=true"
        return super().variables(n) + [f"ETCD_{peer}{line}" for peer in ("", "PEER_") for line in tls]

    def create(self, n):
        pki = self.dir / "pki/etcd"
        if n == 1:
            pki.mkdir(parents=True)
            authority(pki)
            certificate(pki, "client", "")
        certificate(pki, f"member{n}", f"IP:{self.address.format(n)},IP:127.0.0.1")
        for name, source in ("ca", "ca.crt"), ("member", f"member{n}.crt"), ("member-key", f"member{n}.key"):
            self.put(n, f"/srv/pki/{name}.pem", (pki / source).read_text())
        self.at(n, f"docker run -d --pull never --restart always {RUN} {IMAGE}")


class Wrapped(Containers):
    """A unit starts a script that calls `docker run`, as with kubespray."""

    version = "3.5.36"
    fixed = "{{json .HostConfig.RestartPolicy}}"

    def create(self, n):
        self.put(n, "/usr/local/bin/etcd", f'#!/bin/bash\n/usr/bin/docker run --pull never \\\n  --restart=on-failure:5 {RUN} \\\n'
                 f'  {IMAGE} \\\n  /usr/local/bin/etcd \\\n  "$@"\n', "755")
        self.put(n, "/etc/systemd/system/etcd.service", "[Unit]\nAfter=docker.service\n[Service]\nEnvironmentFile=-/etc/etcd.env\n"
                 "ExecStartPre=-docker rm -f etcd\nExecStart=/usr/local/bin/etcd\nExecStop=docker stop etcd\nRestart=always\nRestartSec=5\n"
                 "[Install]\nWantedBy=multi-user.target\n")
        self.at(n, "systemctl -q enable --now etcd")

    def stop(self, n):
        self.at(n, "systemctl stop etcd")


class Quadlet(Wrapped):
    """systemd generates the unit from a file of Podman's."""

    engine = "podman"
    version = "3.7.4"

    def create(self, n):
        self.put(n, "/etc/containers/systemd/etcd.container", f"[Container]\nContainerName=etcd\nImage={IMAGE}\nNetwork=host\nUser=1001\n"
                 "EnvironmentFile=/etc/etcd.env\nVolume=/srv/etcd:/etcd-data\nCgroupsMode=disabled\n[Service]\nRestart=always\nRestartSec=5\n"
                 "[Install]\nWantedBy=multi-user.target\n")
        self.at(n, "systemctl daemon-reload; systemctl start etcd")


class Compose(Containers):
    """Three services on one host, with a bridge, named volumes, and no published port."""

    machines = 1
    address = "node{}"

    def host(self, n):
        return "etcd1"

    def container(self, n):
        return f"app-node{n}-1"

    def volume(self, n):
        return f"/var/lib/docker/volumes/app_data{n}/_data"

    def service(self, n):
        return {"environment": self.variables(n), "volumes": [f"data{n}:/etcd-data"]}

    def build(self):
        services = {f"node{n}": {"image": IMAGE, "pull_policy": "never", "restart": "always", **self.service(n)} for n in self.numbers}
        self.put(1, "/srv/app/compose.yaml", json.dumps({"services": services, "volumes": {f"data{n}": {} for n in self.numbers}}))
        self.compose("up -d")
        if len(self.numbers) > 1:
            lines = "".join(f"etcd{n} ansible_host=198.18.0.11 etcd_container={self.container(n)}\n" for n in self.numbers)
            self.inventory.write_text(f"[etcd]\n{lines}[etcd:vars]" + self.inventory.read_text().split("[etcd:vars]")[1])

    def compose(self, words):
        self.at(1, f"cd /srv/app; docker compose --progress quiet {words}")


class Single(Compose):
    """One member with etcd's default name and peer URL, as applications ship it."""

    numbers = (1,)

    def service(self, n):
        return {"command": "etcd -advertise-client-urls=http://127.0.0.1:2379 -listen-client-urls http://0.0.0.0:2379 --data-dir /etcd",
                "volumes": ["data1:/etcd"]}


class Published(Containers):
    """Each member is on its host's default bridge, and publishes its ports. Its settings are a file among its data."""

    def volume(self, n):
        return "/etcd-data"

    def create(self, n):
        settings = (line.removeprefix("ETCD_").split("=", 1) for line in self.variables(n))
        self.put(n, "/etcd-data/etcd.yml", "".join(f"{name.lower().replace('_', '-')}: {value}\n" for name, value in settings))
        self.at(n, "docker run -d --pull never --restart unless-stopped --name etcd -p 2379:2379 -p 2380:2380 -v /etcd-data:/etcd-data "
                f"{IMAGE} etcd --config-file /etcd-data/etcd.yml")
