"""Save the usage read through a real kube-apiserver, before and after granting the proxy permission.

Endpoints cannot have loopback addresses, so test_cluster_usage.py runs this in its own network and PID namespaces.
"""

import json
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import kubernetes
import numpy as np
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from prometheus_servers import real_prometheus, remote_write
from shop_cluster import TIMES, make_exporter_series
from shop_snapshot import service, snapshot

from meshlab.api.live.usage import read_usage, save_usage
from meshlab.emulate.processes import binaries
from meshlab.live.kubernetes import KubernetesError, Timeouts
from meshlab.live.kubernetes_bound import BoundKubernetesApi
from support import needs
from support.clock import until

POD_ADDRESS = "10.244.0.5"
CORE = "/api/v1/namespaces/monitoring"
RBAC = "/apis/rbac.authorization.k8s.io/v1/namespaces/monitoring"
NAME = {"name": "prometheus-server"}


def start_control_plane(folder, stack):
    key = ec.generate_private_key(ec.SECP256R1())
    (folder / "key.pem").write_bytes(
        key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
    )
    (folder / "tokens.csv").write_text("admin,admin,1,system:masters\nreader,reader,2\n")
    rules = [{"level": "Metadata", "users": ["reader"]}]
    (folder / "audit.json").write_text(
        json.dumps({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "rules": rules})
    )
    api_server = [
        needs.find_program("kube-apiserver"),
        "--etcd-servers=http://127.0.0.1:2379",
        f"--advertise-address={POD_ADDRESS}",
        "--cert-dir=.",
        "--token-auth-file=tokens.csv",
        "--authorization-mode=RBAC",
        "--disable-admission-plugins=ServiceAccount",
        "--service-account-issuer=test",
        "--service-account-key-file=key.pem",
        "--service-account-signing-key-file=key.pem",
        "--audit-policy-file=audit.json",
        "--audit-log-path=audit.log",
    ]
    log = stack.enter_context((folder / "control-plane.log").open("w"))
    for command in ([binaries.select_etcd().path], api_server):
        stack.callback(subprocess.Popen(command, cwd=folder, stderr=log).kill)
    until((folder / "apiserver.key").exists, "the serving certificate")


def connect(folder, user):
    configuration = kubernetes.client.Configuration(host=f"https://{POD_ADDRESS}:6443")
    configuration.ssl_ca_cert = str(folder / "apiserver.crt")
    configuration.proxy = None
    return BoundKubernetesApi(
        kubernetes.client.ApiClient(configuration, "Authorization", f"Bearer {user}"), Timeouts()
    )


def responds(api, path):
    with suppress(KubernetesError):
        return bool(api.text("GET", path))
    return False


def expose(admin, port):
    """Create the Service and return it. The proxy only uses endpoints that belong to a Pod."""
    admin.request("POST", "/api/v1/namespaces", body={"metadata": {"name": "monitoring"}})
    spec = {"containers": [{"name": "prometheus", "image": "prometheus"}]}
    pod = admin.request("POST", f"{CORE}/pods", body={"metadata": NAME, "spec": spec})
    pod["status"]["podIP"] = POD_ADDRESS
    admin.request("PUT", f"{CORE}/pods/prometheus-server/status", body=pod)
    address = {"ip": POD_ADDRESS, "targetRef": {"kind": "Pod", "namespace": "monitoring", **NAME}}
    subset = {"addresses": [address], "ports": [{"name": "http", "port": port}]}
    admin.request("POST", f"{CORE}/endpoints", body={"metadata": NAME, "subsets": [subset]})
    return admin.request("POST", f"{CORE}/services", body=service("prometheus-server", 80, port))


def grant(admin):
    rule = {
        "apiGroups": [""],
        "resources": ["services/proxy"],
        "verbs": ["get"],
        "resourceNames": ["prometheus-server:80"],
    }
    admin.request("POST", f"{RBAC}/roles", body={"metadata": NAME, "rules": [rule]})
    binding = {
        "metadata": NAME,
        "roleRef": {"kind": "Role", **NAME},
        "subjects": [{"kind": "User", "name": "reader"}],
    }
    admin.request("POST", f"{RBAC}/rolebindings", body=binding)


def main(folder):
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["ip", "address", "add", f"{POD_ADDRESS}/32", "dev", "lo"], check=True)
    with ExitStack() as stack:
        start_control_plane(folder, stack)
        url = stack.enter_context(real_prometheus(folder, POD_ADDRESS))
        days = np.arange(-14 * 96, 1) / 96
        remote_write(url, make_exporter_series(days), TIMES[-1] + days * 86_400)
        admin = connect(folder, "admin")
        reader = connect(folder, "reader")
        until(lambda: responds(admin, "/readyz"), "the API server", pause_s=0.2)
        cluster = snapshot(expose(admin, int(url.rpartition(":")[2])))
        save_usage(read_usage(cluster, reader), folder / "denied")
        grant(admin)
        until(lambda: responds(reader, f"{CORE}/services/prometheus-server:80/proxy/-/ready"), "the new Role")
        save_usage(read_usage(cluster, reader, within_s=300), folder / "allowed")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
