"""The replicas of a chain that serve while nothing has failed, and how many of them the worst loss leaves.

Each public function answers for the whole Service of the workload that it is given. With a `day`, it leaves out the
workloads that join the Service later. A `ChainLoad` is the peak demand on that Service. A workload's `bound` has the
machine of each replica, or an empty string if the spec states none.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import date
from typing import NamedTuple

from meshlab.model.chains.load import ChainLoad, build_chain_load
from meshlab.model.components.workload import Workload
from meshlab.model.health.shortages import get_chain_shortages
from meshlab.model.messages.sanitize import join_truncated
from meshlab.model.network.reachability import cannot_join_cluster
from meshlab.model.scheduling.redundancy import DOMAINS, group_by_domain
from meshlab.model.topology import Topology


class ReplicaLoss(NamedTuple):
    """The machine of each replica that serves after the loss of `name`, which is a node, host, zone or site."""

    survivors: tuple[str, ...]
    domain: str = ""
    name: str = ""

    @property
    def serving(self) -> int:
        return len(self.survivors)

    @property
    def condition(self) -> str:
        return f"if {self.domain} {self.name} is lost" if self.name else "even with every replica up"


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


def count_serving(topology: Topology, workload: Workload, day: date | None = None) -> int:
    """Return how many replicas serve while nothing has failed."""
    members = list_members(topology, workload, day)
    return sum(member.replicas - len(_find_outages(topology, member)) for member in members)


def list_loaded_machines(topology: Topology, workload: Workload, day: date | None = None) -> list[str]:
    """Return the machine of each replica that takes a share of the requests in a capacity plan.

    These are the replicas that serve. If none does, the chain needs a repair first, so all of them are counted.
    """
    members = list_members(topology, workload, day)
    serving = []
    for member in members:
        outages = _find_outages(topology, member)
        serving += [name for pod, name in enumerate(member.bound) if name and pod not in outages]
    return serving or [name for member in members for name in member.bound if name]


def list_replica_losses(
    topology: Topology, load: ChainLoad, domains: Sequence[str] = DOMAINS, machines: Sequence[str] = ()
) -> list[ReplicaLoss]:
    """Return the single losses that take replicas of a chain, with only the first of those that are alike.

    The replicas are on `machines`, by default those of `list_loaded_machines`. The loss of a host, zone or site that
    has all of them is an outage that no spare capacity helps; it is left out.
    """
    machines = machines or list_loaded_machines(topology, load.workload, load.day)
    owners = {name: size.workload for size in load.sizes for name in size.machines}
    # Machines are alike if they run as many replicas of the same workload in the same place.
    traits = {
        name: (owners.get(name, ""), topology.machine(name).place, machines.count(name)) for name in machines
    }
    losses: dict[object, ReplicaLoss] = {}
    for (domain, name), members in group_by_domain(topology, domains or DOMAINS).items():
        lost = traits.keys() & members
        loses_all = len(lost) == len(traits)
        if not lost or (loses_all and domain != "node"):
            continue
        key = (domain, *sorted(traits[machine] for machine in lost))
        if key not in losses:
            survivors = tuple(machine for machine in machines if machine not in lost)
            losses[key] = ReplicaLoss(survivors, domain, name)
    return list(losses.values())


def find_worst_loss(
    topology: Topology, load: ChainLoad, domains: Sequence[str] = DOMAINS, machines: Sequence[str] = ()
) -> ReplicaLoss:
    """Return the single loss that leaves the highest load, or else the fewest replicas, or else the smallest ones."""
    machines = machines or list_loaded_machines(topology, load.workload, load.day)
    if not machines:  # The scheduler places the pods.
        return ReplicaLoss(("",) * max(load.workload.replicas - 1, 0))

    def rank(loss: ReplicaLoss) -> tuple[float, int, float]:
        highest_load = load.on(loss.survivors).get_load(loss.serving) or 0.0
        return highest_load, -loss.serving, -load.sum_limits(loss.survivors)

    losses = list_replica_losses(topology, load, domains, machines)
    return max(losses, key=rank, default=ReplicaLoss(tuple(machines)))


def find_total_loss(topology: Topology, workload: Workload) -> ReplicaLoss | None:
    """Return the loss of the smallest host, zone or site that has every serving replica; None if there is none."""
    machines = [topology.machine(name) for name in list_loaded_machines(topology, workload)]
    for domain in ("host", "zone", "site"):
        names = {getattr(machine, domain) for machine in machines}
        if len(names) == 1 and all(names):
            return ReplicaLoss((), domain, names.pop())
    return None


def find_planned_replicas(
    topology: Topology, load: ChainLoad, domains: Sequence[str] = DOMAINS, machines: Sequence[str] = ()
) -> ReplicaLoss:
    """Return the replicas that must serve a chain's peak: those that the worst loss leaves, if it needs a spare."""
    workload = topology.workload(load.workload.name)
    machines = machines or list_loaded_machines(topology, workload, load.day)
    if load.needs_spare:
        return find_worst_loss(topology, load, domains, machines)
    return ReplicaLoss(tuple(machines))


def find_request_limit(topology: Topology, workload: Workload, day: date | None = None) -> float | None:
    """Return the requests per second that fill a Service while nothing has failed; None if that is unknown."""
    machines = list_loaded_machines(topology, workload, day)
    limit = build_chain_load(topology, workload, day).on(machines).replica_limit
    return limit * len(machines) if limit and machines else None


def is_always_overloaded(topology: Topology, workload: Workload) -> bool:
    """Return whether today's peak overloads the serving replicas even without a failure."""
    load = build_chain_load(topology, workload)
    serving = count_serving(topology, workload) if load.is_known else 0
    return bool(serving) and load.on(list_loaded_machines(topology, workload)).is_overloaded(serving)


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
