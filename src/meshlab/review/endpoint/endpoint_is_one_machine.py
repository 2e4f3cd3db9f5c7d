"""An endpoint that is one master's own goes with that master, however many there are."""

from __future__ import annotations

from collections.abc import Iterator

from meshlab.model.topology import Topology
from meshlab.review.endpoint.host import balancer_at, host, machine_at
from meshlab.review.interface import Finding

SOURCES = (
    "https://docs.siderolabs.com/talos/v1.13/getting-started/prodnotes",
    "https://github.com/rancher-archives/rke/issues/381",
)


def look(topology: Topology) -> Iterator[Finding]:
    masters = topology.control_plane
    at = host(topology)
    balancer = balancer_at(topology, at)
    machine = machine_at(topology, at)
    if balancer is not None:
        behind = [m for m in masters if m.name in balancer.targets]
        machine = behind[0] if len(behind) == 1 and len(balancer.targets) == 1 else None
    if machine is None or len(masters) < 2:
        return
    yield Finding(
        "endpoint-is-one-machine",
        "warning" if machine.role == "control-plane" else "error",
        (machine.name, *([balancer.name] if balancer else [])),
        f"the API endpoint {topology.networks.endpoint} points only to {machine.name}"
        + ("" if machine.role == "control-plane" else ", a worker, which has no API server"),
        "Every kubeconfig and every joining or booting node uses this address. If that machine is down, clients "
        "cannot find the other API servers. Replacing or renaming it means reconfiguring all nodes.",
        f"networks: endpoint {topology.networks.endpoint}; "
        + (f"load-balancers {balancer.name}: targets" if balancer else f"machines {machine.name}"),
        "Use a load balancer, a shared virtual IP, or a DNS name for all control-plane nodes.",
    )
