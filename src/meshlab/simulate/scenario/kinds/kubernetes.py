"""Faults of Kubernetes objects and admission on otherwise healthy machines."""

from meshlab.base.units import humanize_duration
from meshlab.model.components import Component, Service
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import Effects, FaultArguments, FaultKind, FaultProblem
from meshlab.simulate.scenario.kinds.machines import MachineFaultKind


class DeleteNode(MachineFaultKind):
    """The Node object of a running machine is deleted. Its pods are deleted about a minute later.

    A kubelet registers only at startup (pkg/kubelet/kubelet_node_status.go), so pods with local volumes cannot
    be scheduled until it restarts. Static pods and etcd keep running.
    """

    name = "delete-node"

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        effects.no_node.setdefault(fault.targets[0], []).append(self.window(fault, "lost its Node object"))

    def describe(self, fault: FaultArguments) -> str:
        return f"the Node object of {fault.targets[0]} is deleted"


class RefusePods(FaultKind):
    """The API rejects new pods, for example because a mandatory admission webhook is down.

    Existing pods keep running and their containers are still restarted, but deleted pods are not replaced.
    """

    name = "refuse-pods"

    def check_target(self, component: Component, topology: Topology) -> FaultProblem | None:
        if isinstance(component, Service) and component.role == "api":
            return None
        available = [service.name for service in topology.services if service.role == "api"]
        return (
            f"'refuse-pods' applies only to the Kubernetes API, not to {component.name!r}",
            f"available: {', '.join(available)}" if available else "this cluster has no Kubernetes API",
        )

    def inject(self, fault: FaultArguments, topology: Topology, effects: Effects) -> None:
        cause = f"{fault.targets[0]} refuses new pods since {humanize_duration(fault.at)}"
        effects.no_pods.append((fault.at, fault.until, cause))

    def describe(self, fault: FaultArguments) -> str:
        return f"{fault.targets[0]} refuses new pods"
