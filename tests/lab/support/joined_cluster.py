"""Control plane nodes from a whole `kubeadm init` and `kubeadm join`."""

import base64
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager

from hosts import names
from measure import until
from scenario import DATA, HERE
from whole_kubernetes import ETC, PKI, Administered

VERSION = "3.6.17"
KEY_OF_SECRETS = f"{PKI}/secrets.yaml"
# The hosts have few of the kernel's features, and no registry.
LENIENT = "--ignore-preflight-errors=all"

# The options of the kubelet's unit in kubeadm's packages.
UNIT = f"""[Service]
EnvironmentFile=-/var/lib/kubelet/kubeadm-flags.env
ExecStart=
ExecStart=/usr/local/bin/kubelet --bootstrap-kubeconfig={ETC}/bootstrap-kubelet.conf --kubeconfig={ETC}/kubelet.conf \\
  --config=/var/lib/kubelet/config.yaml $KUBELET_KUBEADM_ARGS
RestartSec=10
"""
PREPARE = f"""rm {ETC}/kubelet.yaml /opt/images/etcd-3.7.*.tar
ln -s /opt/more-images/* /opt/images
systemctl enable kubelet
"""
# Only what the lab's hosts can't do with kubeadm's defaults.
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration", "cgroupDriver": "cgroupfs", "failSwapOn": False,
    "makeIPTablesUtilChains": False, "localStorageCapacityIsolation": False, "imageGCHighThresholdPercent": 100,
    "evictionHard": {"nodefs.available": "1%", "imagefs.available": "1%"}, "cgroupsPerQOS": False, "enforceNodeAllocatable": ["none"],
}


class JoinedCluster(Administered):
    """The API servers encrypt Secrets. The `controlPlaneEndpoint` is the first node's address. There is no pod network."""

    def __init__(self, name: str, count: int) -> None:
        super().__init__(name, count, VERSION, "kubernetes")
        self.password = os.urandom(8).hex()
        provider = {"aescbc": {"keys": [{"name": "first", "secret": base64.b64encode(os.urandom(32)).decode()}]}}
        self.encryption = json.dumps({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
                                      "resources": [{"resources": ["secrets"], "providers": [provider]}]})

    def address(self, n: int | str) -> str:
        return f"198.18.0.1{n}"

    def start(self) -> None:
        """The hosts get disks that lose what wasn't synced. The cluster has the Secret `db`."""
        for host in self.hosts:
            self.put("/etc/systemd/system/kubelet.service.d/10-kubeadm.conf", UNIT.encode(), host=host)
            self.put(KEY_OF_SECRETS, self.encryption.encode(), "600", host=host)
            # kubeadm takes the node's address from the default route. This one has no gateway.
            subprocess.run(["ip", "-n", names.Lab(self.name).host(host).namespace, "route", "replace", "default", "dev", "eth0"], check=True)
            self.lab("exec", host, "sh", "-ec", PREPARE)
        self.lab("own-disk", *self.hosts)
        for host in self.hosts:
            self.lab("exec", host, "systemctl start containerd")

        first, *others = self.hosts
        cluster = {
            "apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "ClusterConfiguration", "encryptionAlgorithm": "ECDSA-P256",
            "kubernetesVersion": self.on(first, "kubeadm version -o short").strip(), "controlPlaneEndpoint": f"{self.address(1)}:6443",
            "etcd": {"local": {"imageTag": f"{VERSION}-0"}}, "dns": {"disabled": True}, "proxy": {"disabled": True},
            "apiServer": {"extraArgs": [{"name": "encryption-provider-config", "value": KEY_OF_SECRETS}]},
        }
        self.put("/root/kubeadm.yaml", "\n---\n".join(map(json.dumps, (cluster, KUBELET))).encode())
        self.lab("exec", first, f"kubeadm init --config /root/kubeadm.yaml {LENIENT}")
        if others:
            key = self.on(first, "kubeadm init phase upload-certs --upload-certs").split()[-1]
            join = self.on(first, f"kubeadm token create --print-join-command --certificate-key {key}").strip()
            for host in others:
                self.lab("exec", host, f"{join} {LENIENT}")

        self.lab("exec", first, f"kubectl --kubeconfig {ETC}/admin.conf create secret generic db --from-literal=password={self.password}")
        (self.dir / "admin.conf").write_text(self.on(first, f"cat {ETC}/admin.conf"))
        (self.dir / "pki/etcd").mkdir(parents=True)
        for name in "ca.crt", "healthcheck-client.crt", "healthcheck-client.key":
            (self.dir / "pki/etcd" / name.removeprefix("healthcheck-")).write_text(self.on(first, f"cat {PKI}/etcd/{name}"))
        # kubeadm doesn't sync its files.
        for host in self.hosts:
            self.on(host, "sync -f /")

    def reinstall(self, host: str) -> None:
        """Leaves a machine with kubeadm's packages and the key of Secrets, which `kubeadm join` doesn't copy."""
        self.lab("kill", host)
        root = names.Lab(self.name).host(host).root
        subprocess.run(["rm", "-r", *(f"{root}{path}" for path in (ETC, DATA, "/var/lib/kubelet", "/var/log/pods"))], check=True)
        self.lab("boot", host)
        self.put(KEY_OF_SECRETS, self.encryption.encode(), "600", host=host)
        self.lab("exec", host, f"mkdir {ETC}/manifests")

    def has_secret(self, host: str, *options: str) -> bool:
        """Whether `kubectl get secret` works on a node, with its own admin.conf."""
        get = f"kubectl --kubeconfig {ETC}/admin.conf --request-timeout 20s {' '.join(options)} get secret db -o jsonpath={{.data.password}}"
        return base64.b64decode(self.on(host, get)).decode() == self.password

    def kubelets(self) -> list[str]:
        return [self.on(host, "systemctl show --value -p MainPID kubelet") for host in self.hosts]

    def wait_for_back_off(self, host: str, pod: str, seconds: int) -> None:
        """Until the kubelet has begun to wait that long before it starts the pod again."""
        delay = f"{seconds // 60}m{seconds % 60}s".removeprefix("0m")
        look = f"sleep 1; journalctl -b -u kubelet | grep -q 'back-off {delay} restarting failed container={pod} '"
        until(lambda: self.exit_code(host, look) == 0, 600)

    @contextmanager
    def api_client(self) -> Iterator[list[float]]:
        """A client asks every API server for Secrets, and keeps a watch open. Afterward, the list has the times of all answers."""
        servers = [self.address(host[4:]) for host in self.hosts]
        command = [*self.in_network, sys.executable, str(HERE / "support/api_client.py"), str(self.dir / "admin.conf"), *servers]
        answers: list[float] = []
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
            time.sleep(2)
            yield answers
            time.sleep(2)
            answers.extend(json.loads(client.communicate(timeout=60)[0]))
