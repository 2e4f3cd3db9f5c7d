"""Discover a running cluster from its Kubernetes API, without a spec."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import urlsplit

from meshlab.api.live import arguments
from meshlab.api.live.binding import Binding, bind
from meshlab.api.live.capture.cluster import open_connections, take_snapshot
from meshlab.api.live.capture.parallel import Progress
from meshlab.capacity.usage.series import Usage
from meshlab.importers.configs.normalize import normalize_name
from meshlab.importers.from_snapshot import topology_of
from meshlab.importers.snapshot import Outcome, Snapshot
from meshlab.live.kube_context import KubeContext
from meshlab.model import LiveError, Topology

TIMEOUT_S = 120.0
ROLE_HINT = "`meshlab snapshot --print-role` prints the read-only ClusterRole that is needed"


@dataclass(frozen=True)
class DiscoveredCluster:
    """A running cluster as a topology, with the snapshot and the usage that were read for it."""

    topology: Topology
    snapshot: Snapshot
    usage: Usage


def bind_running_cluster(kubeconfig: object, context: str | None, **clients: Any) -> tuple[Topology, Binding]:
    """Return an empty topology with the cluster's name, and a binding to only the given systems. Makes no call."""
    client = arguments.resolve_kubernetes_client(
        kubeconfig if kubeconfig is not None and context is None else (kubeconfig, context)
    )
    if isinstance(client, KubeContext):
        name = client.cluster_name.rpartition("/")[2]  # EKS names a cluster by its ARN
    else:
        name = urlsplit(client.configuration.host).hostname or ""
    topology = Topology(normalize_name(name) or "cluster", ())
    return topology, replace(bind(topology, kubernetes=client, **clients), stored_credentials=False)


def discover(
    empty_topology: Topology,
    binding: Binding,
    prometheus: Any,
    timeout_s: float,
    progress: Progress | None = None,
) -> DiscoveredCluster:
    """Read the machines, workloads and usage of a cluster, given the result of `bind_running_cluster`.

    Raises
    ------
    LiveError
        The Nodes cannot be listed.
    """
    from meshlab.api.live.usage import read_usage

    with open_connections(binding.target, empty_topology.name, timeout_s) as connections:
        snapshot = take_snapshot(
            empty_topology, connections, timeout_s, systems=("kubernetes",), progress=progress
        )
        require_nodes(snapshot, binding)
        topology = topology_of(snapshot)
        usage = read_usage(snapshot, connections.kubernetes, prometheus, progress=progress)
    return DiscoveredCluster(topology, snapshot, usage)


def snapshot_running_cluster(
    empty_topology: Topology, binding: Binding, timeout_s: float, progress: Progress | None
) -> Snapshot:
    """Read every system of a cluster, given the result of `bind_running_cluster`.

    Its Nodes determine which machines are queried.

    Raises
    ------
    LiveError
        The Nodes are needed but cannot be listed, or no object could be read at all.
    """
    topology = empty_topology
    if binding.systems != ("kubernetes",):
        node_snapshot = binding.snapshot(
            empty_topology, timeout=timeout_s, kinds=("Node",), systems=("kubernetes",)
        )
        require_nodes(node_snapshot, binding)
        topology = topology_of(node_snapshot)
    snapshot = binding.snapshot(topology, timeout=timeout_s, progress=progress)
    if not snapshot.get_records("Pod"):
        require_nodes(snapshot, binding)
    return snapshot


def require_nodes(snapshot: Snapshot, binding: Binding) -> None:
    """Raise `LiveError` if the Nodes could not be listed."""
    for read in snapshot.reads:
        if read.kind == "Node" and not read.complete:
            forbidden = read.outcome == Outcome.DENIED and "forbidden" in read.detail
            hint = ROLE_HINT if forbidden else "check that `kubectl get nodes` works"
            raise LiveError(f"cannot list nodes with {binding.description}: {read.detail} - {hint}")
