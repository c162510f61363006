"""Hosts as kubeadm sets them up."""

import sys

from measure import until
from scenario import HERE, Lab, only

MANIFEST = "/etc/kubernetes/manifests/etcd.yaml"
PKI = "/etc/kubernetes/pki/etcd"
KUBEADM = """
cat >/etc/kubernetes/kubeadm.yaml <<YAML
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {{advertiseAddress: {address}}}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version -o short)
etcd: {{local: {{imageTag: {version}-0, extraArgs: [{{name: initial-cluster, value: "{cluster}"}}]}}}}
YAML
for phase in 'certs etcd-ca' 'certs etcd-server' 'certs etcd-peer' 'certs etcd-healthcheck-client' 'etcd local'; do
  kubeadm init phase $phase --config /etc/kubernetes/kubeadm.yaml || exit
done
systemctl enable --now kubelet
"""
# A kubelet with a kubeconfig deletes no pod until it has reached an API server. The first kubelet has none, and so acts like one that
# has reached it. Every later one gets this, as from kubeadm. Its CA isn't the node's, which only has one with an API server.
# It manages no control groups, because it couldn't take over those of running pods.
KUBECONFIG = """
rm -f /etc/kubernetes/kubelet.conf
ca=$(mktemp -d)
echo "certificatesDir: $ca" | cat /etc/kubernetes/kubeadm.yaml - >$ca/kubeadm.yaml
for phase in 'certs ca' 'kubeconfig kubelet'; do kubeadm init phase $phase --config $ca/kubeadm.yaml || exit; done
rm -r $ca
echo KUBELET_EXTRA_ARGS=--kubeconfig=/etc/kubernetes/kubelet.conf --cgroups-per-qos=false --enforce-node-allocatable= >/etc/default/kubelet
"""


# The API servers of a cluster share these.
SHARED = "ca.crt ca.key front-proxy-ca.crt front-proxy-ca.key sa.key sa.pub"
API_SERVER = """
rm /etc/kubernetes/kubelet.conf
for phase in 'certs ca' 'certs front-proxy-ca' 'certs sa' 'certs apiserver' 'certs apiserver-kubelet-client' 'certs apiserver-etcd-client' \\
    'certs front-proxy-client' 'kubeconfig super-admin' 'kubeconfig kubelet' 'control-plane apiserver'; do
  kubeadm init phase $phase --config /etc/kubernetes/kubeadm.yaml || exit
done
systemctl restart kubelet
"""


class ControlPlanes(Lab):
    """Hosts as kubeadm sets them up, each with a member in a static pod. They have no API servers before `start_api_servers`."""

    newer, older = "3.7.4", "3.6.17"
    settings_files = (MANIFEST,)

    def __init__(self, name, count, version="3.7.4"):
        super().__init__(name, count, version, "kubernetes")

    def address(self, n):
        return f"198.18.0.1{n}"

    def build(self):
        """Lets kubeadm write certificates and manifests, and starts the kubelets."""
        address = lambda host: self.address(host[4:])
        cluster = ",".join(f"{host}=https://{address(host)}:2380" for host in self.hosts)
        pki = self.dir / "pki/etcd"
        pki.mkdir(parents=True)
        for host in self.hosts:
            for name in ("ca.crt", "ca.key"):
                if host != self.hosts[0]:
                    self.on(host, f"mkdir -p {PKI}; echo '{(pki / name).read_text()}' >{PKI}/{name}")
            self.lab("exec", host, KUBEADM.format(address=address(host), cluster=cluster, version=self.version) + KUBECONFIG)
            for name in ("ca.crt", "ca.key", "healthcheck-client.crt", "healthcheck-client.key"):
                (pki / name.removeprefix("healthcheck-")).write_text(self.on(host, f"cat {PKI}/{name}"))

    def start_api_servers(self):
        """Lets kubeadm write their manifests, and waits until the first one answers."""
        self.lab("exec", self.hosts[0], API_SERVER)
        shared = self.on(self.hosts[0], f"tar -C /etc/kubernetes/pki -c {SHARED} | base64 -w0")
        for host in self.hosts[1:]:
            self.on(host, f"echo {shared} | base64 -d | tar -C /etc/kubernetes/pki -x")
            self.lab("exec", host, API_SERVER)
        self.kubeconfig = self.dir / "admin.conf"
        self.kubeconfig.write_text(self.on(self.hosts[0], "cat /etc/kubernetes/super-admin.conf"))
        until(lambda: self.config_maps("GET").returncode == 0, 120)
        # kubeadm and the kubelet don't sync their files, so a power cut would leave them empty.
        for host in self.hosts:
            self.on(host, "sync")

    def config_maps(self, method, name="", value="", n=1):
        """Calls the API server of host number `n`."""
        return self.inside(sys.executable, HERE / "support/config_maps.py", self.kubeconfig, self.address(n), method, name, value)

    def inventory_for(self, runbook):
        """The inventory for a runbook. Some runbooks only do something if a variable is set."""
        return only(self, self.members, etcd_quota_bytes="4GiB") if runbook == "set-quota" else self.inventory
