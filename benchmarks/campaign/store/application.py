"""Install one copy of the store, change it as an operator would, and remove it."""

from __future__ import annotations

import json
import secrets
from contextlib import ExitStack

from cryptography.hazmat.primitives.asymmetric import ec

from campaign.application import Manifest
from campaign.store import manifests
from campaign.store.manifests import CONFIG, SERVERS, build_object
from support.real_cluster.cluster import RealCluster


class Store:
    """The store in its own namespace. Closing `cleanup` removes it, and reverts changes outside the namespace."""

    def __init__(self, cluster: RealCluster, namespace: str) -> None:
        self.cluster = cluster
        self.namespace = namespace
        self.cleanup = ExitStack()
        self.ca_key = ec.generate_private_key(ec.SECP256R1())

    def install(self) -> None:
        self.cluster.kubectl("create", "namespace", self.namespace)
        volumes = [self._create_volume(name) for name, server in SERVERS.items() if server.volume_node]
        self.cleanup.callback(self.kubectl, "delete", "namespace", self.namespace, "--wait=false")
        self.cleanup.callback(
            self.kubectl, "delete", "deployments,statefulsets,jobs", "--all", "--wait=false"
        )
        self.apply(
            *volumes,
            build_object("v1", "Secret", "db-credentials", stringData={"PGPASSWORD": secrets.token_hex()}),
            manifests.build_tls_secret(self.ca_key, days_left=90),
            *(build_object("v1", "ConfigMap", name, data=data) for name, data in CONFIG.items()),
            *map(manifests.build_service, SERVERS),
            *(manifests.build_server(name) for name in SERVERS if name != "edge"),
        )
        self.wait_for_rollout("web")  # Otherwise HAProxy logs an outage when it starts.
        self.apply(manifests.build_server("edge"))
        pods = sum(server.replicas for server in SERVERS.values())
        self.cluster.wait_until_ready(pods, "-n", self.namespace, "pods")

    def _create_volume(self, name: str) -> Manifest:
        node = self.cluster.nodes[SERVERS[name].volume_node]
        path = f"/var/mnt/{self.namespace}-{name}"
        node.path(path).mkdir()
        node.run("mount", "-t", "tmpfs", "-o", f"size={manifests.VOLUME_MIB}m,uid=999", "tmpfs", path)
        volume = manifests.build_volume(self.namespace, name, path)
        self.cleanup.callback(node.run, "umount", "--lazy", path)
        self.cleanup.callback(self.kubectl, "delete", "pv", volume["metadata"]["name"], "--wait=false")
        return volume

    def find_address(self) -> tuple[str, int]:
        """Return the host and port at which users reach the store."""
        [service] = self.cluster.get("-n", self.namespace, "service/edge")
        return self.cluster.nodes["cp-1"].address, service["spec"]["ports"][0]["nodePort"]

    def kubectl(self, *arguments: str) -> str:
        return self.cluster.kubectl("-n", self.namespace, *arguments)

    def apply(self, *objects: Manifest) -> None:
        self.cluster.apply(
            *(item | {"metadata": item["metadata"] | {"namespace": self.namespace}} for item in objects)
        )

    def patch(self, target: str, **fields: Manifest) -> None:
        self.kubectl("patch", target, "-p", json.dumps(fields))

    def edit_config(self, name: str, key: str, old: str, new: str) -> None:
        self.patch(f"configmap/{name}", data={key: CONFIG[name][key].replace(old, new)})

    def restart(self, name: str) -> None:
        self.kubectl("rollout", "restart", f"deployment/{name}")
        self.wait_for_rollout(name)

    def wait_for_rollout(self, name: str) -> None:
        self.kubectl("rollout", "status", f"deployment/{name}", "--timeout=90s")

    def delete_pods(self, name: str) -> None:
        self.kubectl("delete", "pods", f"--selector=app={name}", "--wait=false")

    def run_shell(self, pod: str, script: str) -> str:
        return self.kubectl("exec", pod, "--", "sh", "-c", script)

    def run_sql(self, statement: str) -> str:
        return self.kubectl("exec", "orders-db-0", "--", "psql", "-h", "/tmp", "store", "-Atc", statement)
