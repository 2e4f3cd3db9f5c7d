"""List the resources that are already too small or too slow, so that no forecast reports them as sufficient."""

from collections.abc import Iterator
from datetime import date

from meshlab.capacity.forecast.fits import fits
from meshlab.capacity.forecast.headroom import Exhaustion
from meshlab.capacity.forecast.requirements import RequirementCalculator
from meshlab.model import Machine, Topology
from meshlab.model.chains.replicas import get_pod_limit
from meshlab.model.components import is_specified
from meshlab.model.health.loads import list_loads
from meshlab.model.scheduling import place


def iter_present_shortages(topology: Topology, day: date, since: date) -> Iterator[Exhaustion]:
    """Yield the speeds, disk sizes and chain memory limits that are below their need on `day`, dated `since`.

    A disk that an import assumed is left out, because it justifies no order.
    """

    def build(
        subject: str, resource: str, unit: str, users: tuple[str, ...], limit: float, needed: float
    ) -> Exhaustion:
        dates, use = (since,) * 4, (needed,) * 3
        return Exhaustion(subject, resource, unit, users, limit, needed, *dates, use, use, is_measured=False)

    for load in list_loads(topology, place(topology).count_pods()):
        if load.is_short and not (load.disk and load.is_assumed):
            yield build(
                load.subject, load.resource, load.unit, load.users, limit=load.high, needed=load.needed
            )
    chains = [workload for workload in topology.workloads if workload.is_blockchain]
    has_local_volumes = any(workload.local_storage() for workload in topology.all_workloads)
    for fit in fits(topology, day) if chains or has_local_volumes else ():
        if fit.resource.startswith("storage") and not fit.fits and fit.machine in topology:
            machine = topology[fit.machine]
            if isinstance(machine, Machine) and is_specified(machine, "disks"):
                resource = fit.resource.replace("storage", "disk space")
                yield build(
                    machine.name,
                    resource,
                    unit="B",
                    users=(machine.name,),
                    limit=fit.available,
                    needed=fit.used,
                )
    if chains:
        calculator = RequirementCalculator(topology, day)
        for chain in chains:
            memory = calculator.for_workload(chain, "memory")
            if (
                0 < memory.asked < memory.least
                and 0 < (limit := get_pod_limit(chain, "memory")) < memory.least
            ):
                yield build(
                    chain.name,
                    resource="memory",
                    unit="B",
                    users=(chain.name,),
                    limit=limit,
                    needed=memory.least,
                )
