"""What depends on KMS and on the image registry. A running pod needs neither, so their failure alone is no outage.

Vault reads its KMS key when it starts, and exits if it cannot (go-kms-wrapping, awskms.go). Later, its seal health
check only logs a warning (vault/seal_autoseal.go).

The kubelet pulls an image that its node lacks. meshlab's manifests set no ``imagePullPolicy``, so Kubernetes also pulls
at every start if the tag is ``latest`` or missing. Other workloads are assumed to have the same default.
"""

from collections.abc import Collection

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.components import Kms, Registry, Workload
from meshlab.model.failover import initial_placement
from meshlab.model.image_names import is_always_pulled
from meshlab.model.topology import Topology


def list_image_nodes(topology: Topology, workload: Workload) -> set[str]:
    """Return the machines that can start a pod without the registry, because they already run its image."""
    if is_always_pulled(workload.image):
        return set()
    nodes = initial_placement(topology).nodes
    sharing = (other.name for other in topology.applications if other.image and other.image == workload.image)
    return {node for name in (workload.name, *sharing) for node in nodes[name]}


def stores_images_on_data_disk(topology: Topology, machine: str) -> bool:
    """Return whether the loss of a machine's data also loses its images, which Talos keeps on the system disk."""
    return all(disk.system for disk in topology.machine(machine).disks)


def list_restart_notes(topology: Topology, failed: Collection[str]) -> list[str]:
    """Say what would happen at a restart while KMS or the registry is among the `failed` components."""
    return [
        f"Running pods do not need {provider.name}. While it is down, {_describe_restart(topology, provider)}."
        for provider in topology.providers
        if provider.name in failed
    ]


def _describe_restart(topology: Topology, provider: Kms | Registry) -> str:
    if isinstance(provider, Kms):
        servers = [workload.name for workload in topology.workloads if workload.seal == "awskms"]
        return (
            f"a pod of {join_truncated(servers)} that restarts stays sealed" if servers else "nothing changes"
        )
    text = "a pod cannot start on a node that lacks its image, and Talos cannot be upgraded"
    if names := [workload.name for workload in topology.all_workloads if is_always_pulled(workload.image)]:
        text += f"; no pod of {join_truncated(names)} can restart, because its image has no fixed tag"
    return text


def list_uncounted_providers(topology: Topology) -> list[str]:
    """Name KMS and the registry for `availability`, each with the share of time that the spec says it is down."""
    if not topology.all_workloads:
        return []
    names = []
    for provider in topology.providers:
        name = provider.name
        if provider.reliability:
            name += f" (down {100 * provider.reliability.unavailability:.2g} % of the time)"
        names.append(name)
    return names
