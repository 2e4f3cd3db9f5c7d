"""Resolve and validate faults that target a single process with the `machine` key."""

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.components import Component, Machine, RaftGroup, Service, Workload
from meshlab.model.failover import initial_placement
from meshlab.model.topology import Topology
from meshlab.simulate.scenario.kinds.interface import KUBELET, FaultProblem, Process

PROCESS_HINT = "process faults apply to etcd, the API server, Vault, workloads and the kubelet"


def resolve_process(component: str, machine: str, topology: Topology) -> Process:
    """Return the process's identifier. Vault's workload name is normalised to that of its Raft group."""
    target = topology[component] if component != KUBELET else None
    group = target.group if isinstance(target, Workload) else ""
    return group or component, machine


def check_process(name: str, machine: str, topology: Topology) -> FaultProblem | None:
    """Return a problem if the component has no process on the machine."""
    if not isinstance(topology[machine], Machine):
        return f"{machine!r} is a {topology[machine].kind}, not a machine", "name the process's machine"
    if name == KUBELET:
        return None
    component = topology[name]
    machines = _list_machines(component, topology)
    if not machines:
        return f"{component.name!r} is a {component.kind} and has no process to target", PROCESS_HINT
    if machine not in machines:
        return f"{component.name} does not run on {machine}", f"it runs on {join_truncated(machines)}"
    return None


def _list_machines(component: Component, topology: Topology) -> tuple[str, ...]:
    match component:
        case RaftGroup():
            return component.voters
        case Service(role="api"):
            return component.members
        case Workload(is_managed=False):  # Only these are placed by the scheduler.
            return tuple(dict.fromkeys(filter(None, initial_placement(topology).nodes[component.name])))
        case Workload():
            return component.machines[: component.replicas]
    return ()
