"""Clusters as other tools install them.

Each layout is a class with the paths and contents of its files.
"""

import base64
import subprocess

from hosts.base import etcd_archive
from scenario import Lab, deployed, only


class Layout(Lab):
    """Members that another tool installed."""

    version = "3.5.16"
    # The versions for `upgrade`, and for a `downgrade` after it.
    newer, older = "3.5.36", "3.5.16"
    user = "etcd"
    pki_dir = "/etc/etcd/pki"

    def __init__(self, name, *options, count=3, version=None):
        super().__init__(name, count, version or self.version, options=options)

    @property
    def settings_files(self):
        return list(self.files(1))

    def address(self, n):
        return f"198.18.0.1{n}"

    def urls(self, n, port):
        return f"https://{self.address(n)}:{port}"

    def url(self, host):
        return self.urls(int(host[4:]), 2379)

    def cluster(self):
        return ",".join(f"{self.member(n)}={self.urls(n, 2380)}" for n in range(1, len(self.hosts) + 1))

    def build(self):
        """Installs certificates, files and units, and starts the members."""
        pki = self.dir / "pki/etcd"
        pki.mkdir(parents=True)
        authority(pki)
        certificate(pki, "client", "")
        for n, host in enumerate(self.hosts, 1):
            certificate(pki, host, f"DNS:{host},DNS:localhost,IP:{self.address(n)},IP:127.0.0.1")
            self.on(host, "useradd -r -s /usr/sbin/nologin -M etcd 2>/dev/null; true")
            self.prepare(n, host)
            texts = [(pki / name).read_text() for name in ("ca.crt", f"{host}.crt", f"{host}.key")]
            files = self.files(n)
            for end in ("server", "peer"):
                files |= {path: (text, mode) for path, text, mode in zip(self.certificates(n, end), texts, ("644", "644", "600"))}
            self.on(host, "\n".join(write_command(path, *file) for path, file in files.items()) + f"""
                chown -R {self.user}: {self.pki_dir}
                systemctl daemon-reload; systemctl enable -q etcd; systemctl start --no-block etcd""")

    def prepare(self, n, host):
        """Prepares a host before the files are written."""
        self.on(host, f"install -d -m 700 -o {self.user} {self.data_dir}")

    def certificates(self, n, end):
        """The paths of a member's CA, certificate and key, for clients (`server`) or peers (`peer`). They are where runbook expects
        them. Otherwise, many runs would be refused because of a missing certificate, whatever else is different."""
        return f"{self.pki_dir}/ca.crt", f"{self.pki_dir}/{end}.crt", f"{self.pki_dir}/{end}.key"

    def inventory_for(self, runbook):
        """The inventory for a runbook. Some runbooks only do something if a variable is set."""
        if runbook == "set-quota":
            return only(self, self.members, etcd_quota_bytes="4GiB")
        if runbook in ("upgrade", "downgrade"):
            archive, sha256 = etcd_archive(self.newer if runbook == "upgrade" else self.older)
            return only(self, self.members, etcd_install="archive", etcd_archive=archive, etcd_archive_sha256=sha256)
        return self.inventory


class Kubespray(Layout):
    """Settings in /etc/etcd.env, certificates in /etc/ssl/etcd/ssl, etcd runs as root, and members aren't named after their hosts."""

    user = "root"
    pki_dir = "/etc/ssl/etcd/ssl"

    def member(self, n):
        # kubespray uses `etcd1` and so on, but in the lab, hosts have these names.
        return f"member{n}"

    def certificates(self, n, end):
        return f"{self.pki_dir}/ca.pem", f"{self.pki_dir}/member-etcd{n}.pem", f"{self.pki_dir}/member-etcd{n}-key.pem"

    def files(self, n):
        ca, cert, key = self.certificates(n, "server")
        settings = {
            "DATA_DIR": self.data_dir, "NAME": self.member(n),
            "ADVERTISE_CLIENT_URLS": self.urls(n, 2379), "INITIAL_ADVERTISE_PEER_URLS": self.urls(n, 2380),
            "LISTEN_CLIENT_URLS": f"{self.urls(n, 2379)},https://127.0.0.1:2379", "LISTEN_PEER_URLS": self.urls(n, 2380),
            "INITIAL_CLUSTER_STATE": "new", "INITIAL_CLUSTER_TOKEN": "k8s_etcd", "INITIAL_CLUSTER": self.cluster(),
            "ELECTION_TIMEOUT": "5000", "HEARTBEAT_INTERVAL": "250", "AUTO_COMPACTION_RETENTION": "8", "SNAPSHOT_COUNT": "100000",
            "TRUSTED_CA_FILE": ca, "CERT_FILE": cert, "KEY_FILE": key, "CLIENT_CERT_AUTH": "true",
            "PEER_TRUSTED_CA_FILE": ca, "PEER_CERT_FILE": cert, "PEER_KEY_FILE": key, "PEER_CLIENT_CERT_AUTH": "True",
        }
        text = "# Environment file for etcd\n" + "".join(f"ETCD_{k}={v}\n" for k, v in settings.items())
        unit = ("[Unit]\nDescription=etcd\n\n[Service]\nType=notify\nUser=root\nEnvironmentFile=/etc/etcd.env\n"
                "ExecStart=/usr/local/bin/etcd\nNotifyAccess=all\nRestart=always\nRestartSec=10s\n\n[Install]\nWantedBy=multi-user.target\n")
        return {"/etc/etcd.env": (text, "640"), "/etc/systemd/system/etcd.service": (unit, "644")}


class KubesprayLan(Kubespray):
    """The same with `ip` and `ansible_host` as two addresses, as in kubespray's sample inventory."""

    version = "3.4.23"

    def address(self, n):
        return f"10.3.0.{n}"

    def prepare(self, n, host):
        super().prepare(n, host)
        self.lab("exec", host, "ip", "addr", "add", f"{self.address(n)}/24", "dev", "eth0")

    def near_members(self, *words, **more):
        """Runs a command in the first host's network namespace, because the controller can't reach these addresses."""
        return subprocess.run(["ip", "netns", "exec", f"rblab.{self.name}.etcd1", *words], env=self.env, capture_output=True, text=True, **more)


class Yaml(Layout):
    """`etcd --config-file`, with which etcd ignores other flags and variables."""

    def files(self, n):
        security = "\n  trusted-ca-file: {}\n  cert-file: {}\n  key-file: {}\n  client-cert-auth: true\n"
        text = (f"# This is the configuration file for the etcd server.\nname: 'etcd{n}'\ndata-dir: {self.data_dir}   # on the fast disk\n"
                + f"listen-peer-urls: {self.urls(n, 2380)}\nlisten-client-urls: {self.urls(n, 2379)},https://127.0.0.1:2379\n"
                f"initial-advertise-peer-urls: {self.urls(n, 2380)}\nadvertise-client-urls: {self.urls(n, 2379)}\n"
                f"initial-cluster: {self.cluster()}\ninitial-cluster-token: 'etcd-cluster'\ninitial-cluster-state: 'new'\n"
                "client-transport-security:" + security.format(*self.certificates(n, "server"))
                + "peer-transport-security:" + security.format(*self.certificates(n, "peer")))
        unit = ("[Unit]\nDescription=etcd\n\n[Service]\nType=notify\nUser=etcd\nExecStart=/usr/local/bin/etcd --config-file /etc/etcd/etcd.yml\n"
                "Restart=on-failure\n\n[Install]\nWantedBy=multi-user.target\n")
        return {"/etc/etcd/etcd.yml": (text, "644"), "/etc/systemd/system/etcd.service": (unit, "644")}


class Kubeasz(Layout):
    """All settings are flags in the unit. etcd runs as root, has one certificate for clients and peers, and its log is on another disk."""

    user = "root"
    pki_dir = "/etc/kubernetes/ssl"
    wal_dir = "/srv/etcd-wal"

    def member(self, n):
        return f"etcd-{self.address(n)}"

    def certificates(self, n, end):
        return f"{self.pki_dir}/ca.pem", f"{self.pki_dir}/etcd.pem", f"{self.pki_dir}/etcd-key.pem"

    def files(self, n):
        ca, certificate, key = self.certificates(n, "server")
        flags = {
            "name": self.member(n), "cert-file": certificate, "key-file": key, "peer-cert-file": certificate, "peer-key-file": key,
            "trusted-ca-file": ca, "peer-trusted-ca-file": ca, "initial-advertise-peer-urls": self.urls(n, 2380),
            "listen-peer-urls": self.urls(n, 2380), "listen-client-urls": f"{self.urls(n, 2379)},http://127.0.0.1:2379",
            "advertise-client-urls": self.urls(n, 2379), "initial-cluster-token": "etcd-cluster-0", "initial-cluster": self.cluster(),
            "initial-cluster-state": "new", "data-dir": self.data_dir, "wal-dir": self.wal_dir, "snapshot-count": 50000,
            "auto-compaction-retention": 1, "auto-compaction-mode": "periodic", "max-request-bytes": 10485760,
            "quota-backend-bytes": 8589934592,
        }
        command = " \\\n  ".join(["/usr/local/bin/etcd", *(f"--{flag}={value}" for flag, value in flags.items())])
        unit = (f"[Unit]\nDescription=Etcd Server\nAfter=network-online.target\nWants=network-online.target\n\n[Service]\nType=notify\n"
                f"WorkingDirectory={self.data_dir}\nExecStart={command}\nRestart=always\nRestartSec=15\nLimitNOFILE=65536\n"
                "OOMScoreAdjust=-999\n\n[Install]\nWantedBy=multi-user.target\n")
        return {"/etc/systemd/system/etcd.service": (unit, "644")}


class Debian(Layout):
    """Debian's package: its own unit, settings in /etc/default/etcd, data in /var/lib/etcd/default."""

    version = "3.4.23"
    data_dir = "/var/lib/etcd/default"

    def prepare(self, n, host):
        self.on(host, f"install -d -m 700 -o etcd /var/lib/etcd {self.data_dir}")

    def files(self, n):
        security = '{0}TRUSTED_CA_FILE="{1}"\n{0}CERT_FILE="{2}"\n{0}KEY_FILE="{3}"\n{0}CLIENT_CERT_AUTH="true"\n'
        text = (f'## etcd(1) daemon options\n# ETCD_NAME="hostname"\nETCD_NAME="etcd{n}"\nETCD_LISTEN_CLIENT_URLS="{self.urls(n, 2379)}"\n'
                f'ETCD_ADVERTISE_CLIENT_URLS="{self.urls(n, 2379)}"\nETCD_LISTEN_PEER_URLS="{self.urls(n, 2380)}"\n'
                f'ETCD_INITIAL_ADVERTISE_PEER_URLS="{self.urls(n, 2380)}"\nETCD_INITIAL_CLUSTER="{self.cluster()}"\n'
                + security.format("ETCD_", *self.certificates(n, "server")) + security.format("ETCD_PEER_", *self.certificates(n, "peer")))
        unit = ("[Unit]\nDescription=etcd - highly-available key value store\n\n[Service]\nEnvironment=DAEMON_ARGS=\n"
                "Environment=ETCD_NAME=%H\nEnvironment=ETCD_DATA_DIR=/var/lib/etcd/default\nEnvironmentFile=-/etc/default/%p\nType=notify\n"
                "User=etcd\nPermissionsStartOnly=true\nExecStart=/usr/local/bin/etcd $DAEMON_ARGS\nRestart=on-abnormal\n\n"
                "[Install]\nWantedBy=multi-user.target\n")
        return {"/etc/default/etcd": (text, "644"), "/lib/systemd/system/etcd.service": (unit, "644")}


class Own(Layout):
    """What `deploy.etcdrb` installs, for comparison."""

    settings_files = "/etc/etcd/etcd.conf", "/etc/systemd/system/etcd.service"
    build = deployed


LAYOUTS = {"kubespray": Kubespray, "kubespray-lan": KubesprayLan, "yaml": Yaml, "kubeasz": Kubeasz, "debian": Debian}


def write_command(path, text, mode):
    """The shell command that writes a file."""
    coded = base64.b64encode(text.encode()).decode()
    return f"mkdir -p {path.rsplit('/', 1)[0]}; echo {coded} | base64 -d >{path}; chmod {mode} {path}"


def openssl(*words):
    subprocess.run(["openssl", *map(str, words)], check=True, capture_output=True)


def authority(pki):
    openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", pki / "ca.key",
            "-out", pki / "ca.crt", "-days", 3650, "-subj", "/CN=etcd-ca")


def certificate(pki, name, names, days=3650):
    request, extensions = pki / f"{name}.csr", pki / f"{name}.ext"
    extensions.write_text("extendedKeyUsage=serverAuth,clientAuth\nbasicConstraints=CA:FALSE\n" + (f"subjectAltName={names}\n" if names else ""))
    openssl("req", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout", pki / f"{name}.key", "-out", request,
            "-subj", f"/CN={name}")
    openssl("x509", "-req", "-in", request, "-CA", pki / "ca.crt", "-CAkey", pki / "ca.key", "-CAcreateserial",
            "-out", pki / f"{name}.crt", "-days", days, "-extfile", extensions)
    request.unlink()
    extensions.unlink()
