"""Seeded edits of a design that has Tron on two workers, and a spare worker."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from meshlab import Cluster

Edit = Callable[[Cluster], Cluster]
FILE = {"path": "/var/a", "op": "create", "permissions": 0o644, "content": "a"}


def _list_hosts(cluster: Cluster) -> list[str]:
    return list(cluster.workload("tron").machines)


def _find_spare(cluster: Cluster) -> list[str]:
    used = {name for workload in cluster.workloads for name in workload.machines}
    return [machine.name for machine in cluster.workers if machine.name not in used][:1]


def _place(cluster: Cluster, machines: list[str]) -> Cluster:
    return cluster.update("tron", machines=machines, replicas=len(machines), replica_names={})


def _patch(cluster: Cluster, settings: dict[str, object]) -> Cluster:
    return cluster.update(cluster.workers[-1].name, patches=[{"machine": settings}])


def _readdress(cluster: Cluster) -> Cluster:
    machine = cluster.machine(_list_hosts(cluster)[0])
    return cluster.update(machine.name, address=f"{machine.address.rpartition('.')[0]}.99")


def _raise_version(cluster: Cluster, software: str) -> Cluster:
    spec = cluster.to_dict()
    minor, _, patch = spec["versions"][software].rpartition(".")
    return cluster.update(cluster.name, versions=spec["versions"] | {software: f"{minor}.{int(patch) + 1}"})


PLAIN_EDITS: dict[str, Edit] = {
    "image": lambda cluster: cluster.update("tron", image="mirror.example/java-tron:GreatVoyage-v4.8.3"),
    "cores": lambda cluster: cluster.update("tron", cores=cluster.workload("tron").cores / 2),
    "toleration": lambda cluster: cluster.update("tron", tolerations=["chain=tron"]),
    "storage": lambda cluster: cluster.update("tron", storage=cluster.workload("tron").storage + 2**30),
    "add replica": lambda cluster: _place(cluster, _list_hosts(cluster) + _find_spare(cluster)),
    "move replica": lambda cluster: _place(cluster, _list_hosts(cluster)[:1] + _find_spare(cluster)),
    "remove replica": lambda cluster: _place(cluster, _list_hosts(cluster)[:1]),
    "label": lambda cluster: cluster.update(cluster.workers[0].name, labels={"team": "a"}),
    "sysctl": lambda cluster: _patch(cluster, {"sysctls": {"vm.swappiness": "1"}}),
    "kubelet": lambda cluster: _patch(cluster, {"kubelet": {"extraConfig": {"maxPods": 200}}}),
    "file": lambda cluster: _patch(cluster, {"files": [FILE]}),
    "failure rate": lambda cluster: cluster.update(cluster.workers[0].name, fails="3/y"),
    "repair time": lambda cluster: cluster.update(cluster.workers[1].name, fails="1/y", repair="7h"),
}
"""What a plain `apply` deploys, and two edits that only the analyses read."""
MAINTENANCE_EDITS: dict[str, Edit] = {
    "address": _readdress,
    "network": lambda cluster: cluster.update("tron", chain_network="nile"),
    "talos": lambda cluster: _raise_version(cluster, "talos"),
    "kubernetes": lambda cluster: _raise_version(cluster, "kubernetes"),
}
"""The edits that need an option of `apply`."""


def draw_edits(seed: int, count: int) -> list[str]:
    return Random(seed).sample(sorted(PLAIN_EDITS), count)


def apply_edits(cluster: Cluster, names: list[str]) -> Cluster:
    for name in names:
        cluster = (PLAIN_EDITS | MAINTENANCE_EDITS)[name](cluster)
    return cluster
