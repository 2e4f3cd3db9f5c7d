"""The parameters of a what-if change, and how they modify a topology."""

from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import cycle, islice

from meshlab.base.messages.sanitize import join_names
from meshlab.capacity.explore.workers import add_worker
from meshlab.model import InputError, Link, Machine, Topology, Workload
from meshlab.model.components.settings import DemandStep
from meshlab.model.imported_chains import list_chains
from meshlab.model.resolved_design import ResolvedDesign, resolve


@dataclass(frozen=True)
class Change:
    """The adjustable parameters of a what-if analysis.

    ``growth`` multiplies all growth rates. ``traffic`` multiplies the demand on the chains, or without chains
    on the applications. ``distance`` multiplies inter-site latency. ``workers`` is the number of added workers; each
    copies an existing worker and runs another replica of its chain nodes.
    """

    growth: float = 1.0
    traffic: float = 1.0
    distance: float = 1.0
    workers: int = 0

    def __post_init__(self) -> None:
        if self.traffic < 1:
            raise InputError.single("traffic", "must be at least 1", "edit `requests-per-second` for less")

    @property
    def design(self) -> Change:
        """The part that a design can adopt. Growth and traffic are assumptions."""
        return Change(distance=self.distance, workers=self.workers)


def list_inter_site_links(topology: Topology) -> tuple[Link, ...]:
    def get_site(place: str) -> str:
        return str(getattr(topology[place], "site", place))

    return tuple(link for link in topology.links if get_site(link.a) != get_site(link.b))


def get_max_inter_site_latency(topology: Topology) -> float:
    """Return the highest median one-way latency between sites in seconds, or 0 for a single site."""
    return max((link.latency.quantile(0.5) for link in list_inter_site_links(topology)), default=0.0)


def apply_change(topology: Topology, change: Change) -> Topology:
    """Return the topology after a change. Growth and traffic do not affect it.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> one_more = apply_change(reference(), Change(workers=1))
    >>> one_more.workload("tron").machines, one_more.machine("worker-4").cores
    (('worker-3', 'worker-4'), 16)
    """
    variant = topology
    if change.distance != 1:
        for link in list_inter_site_links(topology):
            variant = variant.with_component(replace(link, latency=link.latency.scaled(change.distance)))
    for template in _choose_templates(topology, change.workers):
        variant = _clone_worker(variant, template)
    return variant


def describe_extra_workers(topology: Topology, count: int) -> list[str]:
    """Say for each extra worker, in order, which worker it copies and which workloads gain a replica."""
    descriptions = []
    for number, template in enumerate(_choose_templates(topology, count), start=1):
        names = [workload.name for workload in _list_copied_workloads(topology, template)]
        replicas = f" and adds a replica of {join_names(names)}" if names else ""
        descriptions.append(f"Extra worker {number} copies {template.name}{replicas}.")
    return descriptions


def _choose_templates(topology: Topology, count: int) -> list[Machine]:
    """Return the worker that each extra one copies, starting with the last."""
    reserved = {name for workload in resolve(topology).planned for name in workload.machines}
    workers = topology.workers[::-1]
    templates = [worker for worker in workers if worker.name not in reserved] or workers
    return list(islice(cycle(templates), max(count, 0)))


def _list_copied_workloads(topology: Topology, worker: Machine) -> list[Workload]:
    return [
        workload
        for workload in topology.workloads
        if worker.name in workload.machines[: workload.replicas] and not workload.group
    ]


@lru_cache(maxsize=32)
def resolve_change(design: ResolvedDesign, change: Change) -> ResolvedDesign:
    """Return a design after a change. It is the same object each time, so its cached figures are reused."""
    topology = apply_change(design.spec, change)
    if change.traffic != 1:
        chains = tuple(chain.name for chain in list_chains(topology))
        step = DemandStep(design.day.isoformat(), change.traffic, chains)
        topology = replace(topology, demand=(*topology.demand, step))
    return resolve(topology, design.day)


def _clone_worker(topology: Topology, worker: Machine) -> Topology:
    """Add a copy of `worker`, with one more replica of each blockchain node that runs on it."""
    variant, name = add_worker(topology, worker)
    for workload in _list_copied_workloads(topology, worker):
        machines = (*workload.machines[: workload.replicas], name, *workload.machines[workload.replicas :])
        variant = variant.with_component(replace(workload, machines=machines, replicas=workload.replicas + 1))
    return variant
