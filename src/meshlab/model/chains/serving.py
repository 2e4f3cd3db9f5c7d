"""The replicas of a chain that serve while nothing has failed.

Each public function answers for the whole Service of the workload that it is given. A workload's `bound` has the
machine of each replica, or an empty string if the spec states none.
"""

from collections.abc import Sequence
from datetime import date

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.components.workload import Workload
from meshlab.model.health.shortages import get_chain_shortages
from meshlab.model.network.reachability import cannot_join_cluster
from meshlab.model.topology import Topology


def list_members(topology: Topology, workload: Workload, day: date | None = None) -> Sequence[Workload]:
    """Return the workloads of a chain's Service. If none has started by `day`, those that start first."""
    if not workload.is_blockchain:  # It was imported as an application.
        return (workload,)
    members = topology.platform.get_service(workload).workloads
    if day is None:
        return members
    last_start = max(day.isoformat(), min(member.starts for member in members))
    return [member for member in members if member.starts <= last_start]


def _find_outages(topology: Topology, workload: Workload) -> dict[int, str]:
    """Return why each replica that does not serve is out, by its position in `Workload.bound`."""
    unready = workload.unready_replicas
    outages = {}
    for pod, name in enumerate(workload.bound):
        if not name:
            continue
        machine = topology.machine(name)
        if pod in unready or machine.not_ready:
            outages[pod] = "is not Ready"
        elif cannot_join_cluster(topology, machine):
            outages[pod] = "cannot reach the control plane"
        elif load := get_chain_shortages(topology).stale.get((workload.name, name)):
            outages[pod] = f"cannot keep up ({load.describe()})"
    return outages


def count_serving(topology: Topology, workload: Workload) -> int:
    """Return how many replicas serve while nothing has failed."""
    members = list_members(topology, workload)
    return sum(member.replicas - len(_find_outages(topology, member)) for member in members)


def list_loaded_machines(topology: Topology, workload: Workload) -> list[str]:
    """Return the machine of each replica that takes a share of the requests in a capacity plan.

    These are the replicas that serve. If none does, the chain needs a repair first, so all of them are counted.
    """
    members = list_members(topology, workload)
    serving = []
    for member in members:
        outages = _find_outages(topology, member)
        serving += [name for pod, name in enumerate(member.bound) if name and pod not in outages]
    return serving or [name for member in members for name in member.bound if name]


def describe_outages(topology: Topology, workload: Workload) -> str:
    """Return which replicas do not serve, and why; empty if all do."""
    members = list_members(topology, workload)
    reasons = [
        f"the one on {member.bound[pod]} {why}"
        for member in members
        for pod, why in _find_outages(topology, member).items()
    ]
    if not reasons:
        return ""
    return f"Not counted as serving replicas of {members[0].name}: {join_truncated(reasons, 3)}. See `meshlab review`"
