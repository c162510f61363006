"""A whole Kubernetes on one host of the lab: control plane, kubelet, pod network, CoreDNS and volumes.

There is no kube-proxy, so only headless Services work. The programs come from conda-forge.
"""

import json
import subprocess
from pathlib import Path
from typing import Any

from control_plane import PROGRAMS, VERSION, installed_programs
from hosts.base import locked
from images import etcd_image
from measure import until
from scenario import Lab

Object = dict[str, Any]

HOST, NODE = "etcd1", "198.18.0.11"
IMAGE = "localhost/etcd:lab"
COREDNS = "1.8.4"
ETC, PKI = "/etc/kubernetes", "/etc/kubernetes/pki"
VOLUMES = 10

SERVICES = {
    # Kubernetes' own etcd has another name and other ports, so that nothing mistakes it for a member.
    "kube-store": "--data-dir=/var/lib/kube-store --unsafe-no-fsync --listen-peer-urls=http://127.0.0.1:12380 "
                  "--listen-client-urls=http://127.0.0.1:12379 --advertise-client-urls=http://127.0.0.1:12379",
    "kube-apiserver": f"--advertise-address={NODE} --etcd-servers=http://127.0.0.1:12379 --authorization-mode=Node,RBAC "
                      f"--service-cluster-ip-range=198.19.255.0/24 --client-ca-file={PKI}/ca.crt --kubelet-preferred-address-types=InternalIP "
                      f"--tls-cert-file={PKI}/apiserver.crt --tls-private-key-file={PKI}/apiserver.key --service-account-issuer=lab "
                      f"--service-account-key-file={PKI}/sa.pub --service-account-signing-key-file={PKI}/sa.key",
    "kube-scheduler": f"--kubeconfig={ETC}/scheduler.conf --leader-elect=false --secure-port=0",
    "kube-controller-manager": f"--kubeconfig={ETC}/super-admin.conf --leader-elect=false --secure-port=0 --root-ca-file={PKI}/ca.crt "
                               f"--service-account-private-key-file={PKI}/sa.key",
    "coredns": f"-conf {ETC}/Corefile",
}

FILES = {
    f"{ETC}/kubeadm.yaml": f"""apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: {NODE}}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v{VERSION}
encryptionAlgorithm: ECDSA-P256
""",
    f"{ETC}/Corefile": f""".:53 {{
  bind {NODE}
  kubernetes cluster.local {{
    kubeconfig {ETC}/super-admin.conf kubernetes-super-admin@kubernetes
  }}
}}
""",
    "/etc/cni/net.d/lab.conflist": json.dumps({"cniVersion": "0.4.0", "name": "lab", "plugins": [{
        "type": "bridge", "bridge": "pods", "isGateway": True,
        "ipam": {"type": "host-local", "subnet": "198.19.0.0/24", "routes": [{"dst": "198.18.0.0/24"}]}}]}),
    # Containers only see the volumes that the kubelet mounts if it is in containerd's mount namespace.
    "/etc/systemd/system/kubelet.service.d/cluster.conf": f"""[Service]
ExecStart=
ExecStart=/bin/sh -c 'exec nsenter --mount --target "$$(systemctl show --value -p MainPID containerd)" kubelet \\
  --config {ETC}/kubelet.yaml --kubeconfig {ETC}/kubelet.conf --node-ip {NODE}'
""",
}

# containerd's namespace also needs the kubelet's stand-ins for kernel settings.
START = f"""cd /etc/systemd/system
{{ echo '[Service]'; echo TimeoutStartSec=600; grep ^BindPaths=/opt kubelet.service; }} >containerd.service.d/cluster.conf
printf '%s\\n' 'clusterDNS: [{NODE}]' 'clusterDomain: cluster.local' 'localStorageCapacityIsolation: false' >>{ETC}/kubelet.yaml
mkdir -p /opt/cni {ETC}/manifests $(seq -f /srv/volumes/%g {VOLUMES})
ln -s /usr/lib/cni /opt/cni/bin
rm /opt/images/etcd-*.tar /opt/images/kube-apiserver.tar
for phase in certs kubeconfig; do kubeadm init phase $phase all --config {ETC}/kubeadm.yaml; done
systemctl daemon-reload
systemctl restart containerd
systemctl start {" ".join(SERVICES)} kubelet
"""


def programs() -> dict[str, Path]:
    coredns = PROGRAMS.with_name(f"coredns-{COREDNS}")
    with locked(PROGRAMS.with_name(".lock")):
        if not (coredns / "bin/coredns").exists():
            subprocess.run(["micromamba", "create", "--yes", "--quiet", "--prefix", coredns, "--override-channels", "--channel", "conda-forge",
                            "--no-deps", f"coredns={COREDNS}"], check=True)
        return {file.name: file for file in [*installed_programs().iterdir(), coredns / "bin/coredns"]}


def volume(number: int) -> Object:
    on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [HOST]}]}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"volume-{number}"}, "spec": {
        "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": f"/srv/volumes/{number}"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}}}}


class Kubernetes(Lab):
    """`kubectl` works as the administrator. runbook works as the user `operator`, who has no rights until `allow` gives some."""

    def __init__(self, name: str, version: str) -> None:
        super().__init__(name, 1, version, "kubernetes", ["--own-network", "--include", "containernetworking-plugins"])
        self.env = {name: value for name, value in self.env.items() if not name.lower().endswith("_proxy")}
        self.env |= {"PATH": f"{PROGRAMS}/bin:{self.env['PATH']}", "KUBECONFIG": str(self.dir / "operator.conf"),
                     "KUBECACHEDIR": str(self.dir / "kube-cache")}

    def start(self) -> None:
        found = programs() | {"kube-store": Path(self.bin, "etcd")}
        for name, options in SERVICES.items():
            self.put(f"/usr/local/bin/{name}", found[name].read_bytes(), "755")
            self.put(f"/etc/systemd/system/{name}.service", f"[Service]\nExecStart={name} {options}\nRestart=always\nRestartSec=3\n".encode())
        for path, text in FILES.items():
            self.put(path, text.encode())
        self.put("/opt/images/etcd.tar", etcd_image(IMAGE, self.bin))
        self.lab("exec", HOST, "sh", "-ec", START)
        (self.dir / "admin.conf").write_text(self.on(HOST, f"cat {ETC}/super-admin.conf"))
        (self.dir / "operator.conf").write_text(self.on(HOST, f"kubeadm kubeconfig user --client-name operator --config {ETC}/kubeadm.yaml"))
        until(lambda: self.kubectl("wait", "--for=condition=Ready", f"node/{HOST}", check=False), 600)
        self.apply("default", *(volume(number + 1) for number in range(VOLUMES)))

    def put(self, path: str, content: bytes, mode: str = "644") -> None:
        script = f"mkdir -p {Path(path).parent}; cat >{path}; chmod {mode} {path}"
        subprocess.run([*self.in_host(HOST), "sh", "-ec", script], input=content, check=True)

    def kubectl(self, *words: str, text: str = "", check: bool = True) -> str:
        r = self.inside("kubectl", f"--kubeconfig={self.dir}/admin.conf", *words, input=text)
        if check and r.returncode:
            raise RuntimeError(f"kubectl {' '.join(words)}: {r.stderr}")
        return r.stdout

    def apply(self, namespace: str, *objects: Object) -> None:
        self.kubectl("-n", namespace, "apply", "-f", "-", text=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    def allow(self, namespace: str, role: str) -> None:
        """`role` is the manifest of the Role `runbook`."""
        self.kubectl("-n", namespace, "apply", "-f", "-", text=role)
        self.apply(namespace, {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": {"name": "runbook"},
                               "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "runbook"},
                               "subjects": [{"kind": "User", "name": "operator"}]})
