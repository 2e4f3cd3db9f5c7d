"""What an outage of the management plane means for operators."""

from collections.abc import Collection

from meshlab.model.topology import Topology

ACCESS_LOST = "kubectl and talosctl stop working, because Omni proxies them"


def describe_lost_access(topology: Topology, unavailable: Collection[str]) -> dict[str, str]:
    """Return the effect by service if Omni is among the `unavailable` services or components; otherwise nothing."""
    omni = topology.orchestrator
    if omni is None:
        return {}
    management = [service.name for service in topology.services if omni.name in service.members]
    if not any(name in unavailable for name in (omni.name, *management)):
        return {}
    effects = dict.fromkeys(management or [omni.name], ACCESS_LOST)
    for service in topology.services:
        if service.role == "api" and service.name not in unavailable:
            effects[service.name] = "serves nodes and pods, but not kubectl"
    return effects
