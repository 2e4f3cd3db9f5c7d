"""Faults of Kubernetes objects and admission on otherwise healthy machines."""

from __future__ import annotations

from meshlab.model.components import Component, Service
from meshlab.model.topology import Topology
from meshlab.model.units import duration
from meshlab.simulate.scenario.kinds.interface import Effects, FaultKind, Given, Objection
from meshlab.simulate.scenario.kinds.machines import OfMachine


class DeleteNode(OfMachine):
    """The Node object of a machine that lives is deleted: its pods follow about a minute later.

    A kubelet registers once, when it starts (pkg/kubelet/kubelet_node_status.go): until it is started anew, the pods of its
    local volumes have no place. Static pods, and etcd, go on.
    """

    name = "delete-node"

    def strike(self, fault: Given, topology: Topology, effects: Effects) -> None:
        effects.no_node.setdefault(fault.targets[0], []).append(self.window(fault, "lost its Node object"))

    def says(self, fault: Given) -> str:
        return f"the Node object of {fault.targets[0]} is deleted"


class RefusePods(FaultKind):
    """The API makes no pods: an admission webhook that must be asked does not answer, say.

    What runs goes on, and a kubelet starts again what it has. A pod that is deleted meanwhile stays away.
    """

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
