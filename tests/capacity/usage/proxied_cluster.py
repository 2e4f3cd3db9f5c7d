"""Save the usage read through a real kube-apiserver, before and after granting the proxy permission.

Endpoints cannot have loopback addresses, so test_cluster_usage.py runs this in its own network and PID namespaces.
"""

import sys
from contextlib import ExitStack
from pathlib import Path

import numpy as np
from prometheus_servers import real_prometheus, remote_write
from shop_cluster import TIMES, make_exporter_series
from shop_snapshot import service, snapshot

from meshlab.api.live.usage import read_usage, save_usage
from support.clock import until
from support.lone_api_server import POD_ADDRESS, connect, responds, start_control_plane

CORE = "/api/v1/namespaces/monitoring"
RBAC = "/apis/rbac.authorization.k8s.io/v1/namespaces/monitoring"
NAME = {"name": "prometheus-server"}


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
