"""A real API server and controller manager on this machine, without nodes."""

import json
import os
import subprocess

from control_plane import PROGRAMS, installed_programs
from local_members import b64, free_port
from measure import until

# One resource for each provider whose key is in the configuration.
ENCRYPTED = {"secrets": "aescbc", "configmaps": "aesgcm", "serviceaccounts": "secretbox"}


class ControlPlane:
    def __init__(self, etcd):
        self.etcd, self.dir, self.processes = etcd, etcd.dir, []
        installed_programs()
        self.port = free_port()
        self.env = dict(os.environ, HOME=str(self.dir), KUBECONFIG=str(self.dir / "admin.conf"), PATH=f"{PROGRAMS}/bin:{os.environ['PATH']}")
        resources = [{"resources": [name], "providers": [{provider: {"keys": [{"name": "key1", "secret": b64(f"{provider:-<32}")}]}}]}
                     for name, provider in ENCRYPTED.items()]
        self.write("encryption.yaml", {"apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration", "resources": resources})
        self.write("admin.conf", {
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
            "clusters": [{"name": "test", "cluster": {"server": f"https://127.0.0.1:{self.port}", "certificate-authority": "certs/apiserver.crt"}}],
            "users": [{"name": "admin", "user": {"token": "test"}}],
        })
        (self.dir / "tokens.csv").write_text("test,admin,admin,system:masters\n")
        self.shell("openssl genrsa -out accounts.key 2048")

    def write(self, name, document):
        (self.dir / name).write_text(json.dumps(document, indent=2) + "\n")

    def start(self, program, *options):
        with (self.dir / f"{program}.log").open("w") as log:
            self.processes.append(subprocess.Popen([program, *options], cwd=self.dir, env=self.env, stdout=log, stderr=log))

    def __enter__(self):
        try:
            self.start("kube-apiserver", f"--etcd-servers=http://127.0.0.1:{self.etcd.ports[0]}", "--bind-address=127.0.0.1", f"--secure-port={self.port}",
                       "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", "--cert-dir=certs", "--token-auth-file=tokens.csv",
                       "--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/16", "--encryption-provider-config=encryption.yaml",
                       "--service-account-issuer=test", "--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key",
                       "--etcd-compaction-interval=0")
            until(lambda: self.shell("kubectl get --raw /readyz").returncode == 0, 300)
            self.start("kube-controller-manager", "--kubeconfig=admin.conf", "--secure-port=0", "--leader-elect=false", "--pvclaimbinder-sync-period=2s",
                       "--service-account-private-key-file=accounts.key", "--root-ca-file=certs/apiserver.crt", "--flex-volume-plugin-dir=plugins")
            until(lambda: self.get("serviceaccount default"), 300)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for process in self.processes:
            process.kill()
            process.wait()

    def shell(self, script, text=""):
        return subprocess.run(["sh", "-ec", script], cwd=self.dir, env=self.env, input=text, capture_output=True, text=True, check=False)

    def kubectl(self, words, text=""):
        result = self.shell(f"kubectl {words}", text)
        if result.returncode:
            raise RuntimeError(f"kubectl {words}: {result.stderr}")
        return result.stdout

    def get(self, words):
        """None if there is no such object."""
        result = self.shell(f"kubectl get -o json {words}")
        return None if result.returncode else json.loads(result.stdout)
