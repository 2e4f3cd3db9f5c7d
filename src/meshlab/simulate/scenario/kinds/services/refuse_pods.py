"""The API makes no pods: an admission webhook that must be asked does not answer, say.

What runs goes on, and a kubelet starts again what it has. A pod that is deleted meanwhile stays away.
"""

from __future__ import annotations

from meshlab.model.components import Component, Service
from meshlab.model.topology import Topology
from meshlab.model.units import duration
from meshlab.simulate.scenario.kinds.interface import Effects, FaultKind, Given, Objection


class RefusePods(FaultKind):
    name = "refuse-pods"

    def objection(self, component: Component, topology: Topology) -> Objection | None:
        if isinstance(component, Service) and component.role == "api":
            return None
        known = [service.name for service in topology.services if service.role == "api"]
        return (
            f"'refuse-pods' applies only to the Kubernetes API, not to {component.name!r}",
            f"available: {', '.join(known)}" if known else "this cluster has no Kubernetes API",
        )

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        why = f"{fault.targets[0]} refuses new pods since {duration(fault.at)}"
        effects.no_pods.append((fault.at, fault.until, why))

    def says(self, fault: Given) -> str:
        return f"{fault.targets[0]} refuses new pods"
