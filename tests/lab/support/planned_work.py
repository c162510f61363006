"""A cluster whose addresses, ports, certificates and members change, and what its clients see of that."""

import contextlib
import json

from control_planes import ControlPlanes
from ending import await_members, own_disks
from layouts import LAYOUTS, Own, openssl
from scenario import RUNBOOK, Writer
from shipped import unwrapped

REPLACE = "--override", "replace-files", "--reason", "planned"


class Changing:
    """Mixed into a layout. The last host has no member yet."""

    scheme = "https"
    # Set while a client writes.
    old_urls = None

    def set_up(self):
        self.variables = {host: {} for host in self.hosts}
        self.base, self.everyone = self.inventory.read_text(), self.hosts
        own_disks(self)
        names = "".join(f"198.18.0.1{host[4:]} {host}.lab.test\n" for host in self.hosts)
        for n, host in enumerate(self.hosts, 1):
            self.on(host, f"printf '{names}' >>/etc/hosts")
            for address in f"198.18.0.3{n}", f"198.18.5.1{n}":
                self.lab("exec", host, "ip", "addr", "add", f"{address}/24", "dev", "eth0")
            self.on(host, "sync")
        (self.dir / "hosts").write_text(f"127.0.0.1 localhost\n{names}")
        self.in_network += ["unshare", "--mount", "sh", "-c", f'mount --bind {self.dir}/hosts /etc/hosts && exec "$@"', "sh"]
        self.members = self.hosts = self.hosts[:-1]
        self.declare(self.everyone, **({"etcd_scheme": "http"} if self.scheme == "http" else {}))
        self.build()
        for host in self.hosts:
            self.on(host, "sync")
        await_members(self)
        self.ctl("put", "early", "1", check=True)
        return self

    def declare(self, hosts, **variables):
        """`@` in a value is the host's number."""
        for host in hosts:
            self.variables[host] |= {name: str(value).replace("@", host[4:]) for name, value in variables.items()}
        lines = [(line.split(" ")[0], line) for line in self.base.splitlines()]
        self.inventory.write_text("".join(
            line + "".join(f" {name}={value}" for name, value in self.variables.get(host, {}).items()) + "\n"
            for host, line in lines if host in self.members or host not in self.variables))

    def url(self, host):
        declared = self.variables[host]
        return f"{self.scheme}://{declared.get('etcd_address', f'198.18.0.1{host[4:]}')}:{declared.get('etcd_client_port', 2379)}"

    def ctl(self, *words, hosts=None, urls=None, **more):
        urls, pki = ",".join(urls or map(self.url, hosts or self.members)), self.dir / "pki/etcd"
        tls = [f"--cacert={pki}/ca.crt", f"--cert={pki}/client.crt", f"--key={pki}/client.key"] if "https" in urls else []
        return self.inside(f"{self.bin}/etcdctl", f"--endpoints={urls}", *tls, *words, **more)

    def keys(self, host, *options):
        """Without those of an API server, which keeps writing."""
        return {key: found for key, found in super().keys(host, *options).items() if not key.startswith(("/registry/", "compact_rev_key"))}

    def attempt(self, name, *words):
        urls = dict.fromkeys([*(self.old_urls or ()), *map(self.url, self.members)])
        self.env["WRITER_HTTP"] = "1" * any(url.startswith("http:") for url in urls)
        ends = dict.fromkeys(url.partition("//")[2] for url in urls)
        with Writer(self, (), name, ends=ends) if self.old_urls else contextlib.nullcontext():
            r = self.runbook("exec", f"{name}.etcdrb", "--yes", "--format", "plain", *words)
        return r.returncode, unwrapped(r.all)

    def run(self, name, *words):
        code, said = self.attempt(name, *words)
        if code:
            raise RuntimeError(f"{name} exits with {code}: {said}")
        return said

    def served(self, host, *options):
        pki = self.dir / "pki/etcd"
        hello = self.inside("openssl", "s_client", "-connect", self.url(host)[8:], "-cert", pki / "client.crt", "-key", pki / "client.key", input="")
        return self.inside("openssl", "x509", "-noout", *options, input=hello.stdout).stdout

    def listed(self):
        return json.loads(self.ctl("member", "list", "-w", "json").stdout)["members"]

    def company_ca(self, name, with_key=True):
        ca = self.dir / name
        ca.mkdir()
        key = ca / "ca.key" if with_key else self.dir / f"{name}.key"
        openssl("req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", ca / "ca.crt", "-days", 4000, "-subj", f"/DC=test/DC=corp/CN={name}")
        if not with_key:
            self.sign(ca, key, "--out", ca)
        return ca

    def sign(self, ca, key, *options):
        for request in self.inside(RUNBOOK, "csr", "-i", self.inventory, *options, check=True).stdout.split():
            openssl("x509", "-req", "-copy_extensions", "copy", "-CA", ca / "ca.crt", "-CAkey", key, "-days", 365, "-in", request, "-out", request[:-3] + "crt")

    @contextlib.contextmanager
    def client(self):
        """A client writes during each run, through the old URLs and the new ones."""
        self.old_urls = [self.url(host) for host in self.members]
        yield
        self.old_urls = None


KINDS = {name: LAYOUTS[name] for name in ("kubespray", "yaml", "kubeasz", "debian")} | {"own": Own, "plain": Own}


@contextlib.contextmanager
def cluster(kind, size):
    layout = type(kind, (Changing, ControlPlanes if kind == "kubeadm" else KINDS[kind]), {"scheme": "http" if kind == "plain" else "https"})
    with layout("chores", count=size + 1) as lab:
        yield lab.set_up()
