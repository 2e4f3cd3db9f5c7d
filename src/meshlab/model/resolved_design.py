"""The cluster that a spec describes on one day, which is what every answer evaluates.

A spec can list workloads that start later, clients that a hard fork stops, and the gaps of an import. Only this module
applies those, so that no two answers can evaluate different clusters. A ruff rule in `pyproject.toml` enforces that.
"""

from collections.abc import Collection
from dataclasses import dataclass, field, replace
from datetime import date, timedelta
from functools import cached_property, lru_cache

from meshlab.base.environment.clock import today
from meshlab.model.assumptions.scope import Scope, compute_scope
from meshlab.model.chains.load import ChainLoad, build_chain_load
from meshlab.model.components.workload import Workload
from meshlab.model.health.forks import apply_forks_on, assume_upgraded, find_missed_forks
from meshlab.model.tables.fork_readiness import ForkReadiness
from meshlab.model.topology import Topology
from meshlab.model.topology_cache import cache_per_topology

_RECENT_DESIGNS = 64


@dataclass(frozen=True)
class ResolvedDesign:
    """A `spec` on a `day`. Get one from `resolve`. Two are equal only if they have the same `spec` object.

    Attributes
    ----------
    is_upgraded
        Whether every client is taken to have every fork.
    days_ahead
        How far after `day` a forecast looks. Demand grows at `quantile` of its rate, multiplied by `growth`.
    """

    spec: Topology = field(compare=False, repr=False)
    day: date
    is_upgraded: bool = False
    days_ahead: int = 0
    quantile: float = 0.5
    growth: float = 1.0
    _spec_id: int = field(init=False, repr=False)

    def __post_init__(self) -> None:
        # Hashing a large topology is slow.
        object.__setattr__(self, "_spec_id", id(self.spec))

    @property
    def planned(self) -> list[Workload]:
        """The workloads that have not started."""
        return list_planned(self.spec, self.day + timedelta(self.days_ahead))

    @cached_property
    def topology(self) -> Topology:
        """The cluster that runs: it lacks the `planned` workloads, and knows which forks are past."""
        planned = frozenset(workload.name for workload in self.planned)
        variants = _get_variants(self.spec)
        key = (planned, self.day, self.is_upgraded)
        if key in variants:
            return variants[key]
        running = apply_forks_on(mark_started(without_workloads(self.spec, planned)), self.day)
        if self.is_upgraded:
            running = assume_upgraded(running)
        if running is not self.spec:  # The cache must not keep its own key alive.
            variants[key] = running
        return running

    @cached_property
    def missed_forks(self) -> dict[str, ForkReadiness]:
        """The workloads that do not serve because a client lacks a past fork."""
        return find_missed_forks(self.topology)

    @cached_property
    def coverage(self) -> Scope:
        """The part of the real cluster that the spec covers."""
        return compute_scope(self.spec)

    @property
    def upgraded(self) -> ResolvedDesign:
        """The design once every client has every past fork. It is this one if no client lacks a fork.

        Use it to evaluate a step or a design, because a chain that is down anyway hides every difference.
        """
        return _reuse(replace(self, is_upgraded=True)) if self.missed_forks else self

    def look_ahead(self, days: int, quantile: float = 0.5, growth: float = 1.0) -> ResolvedDesign:
        """Return the design some days after `day`, with the demand of that time. Clients get their upgrades."""
        if not days and quantile == self.quantile:
            return self.upgraded
        return replace(self.upgraded, is_upgraded=True, days_ahead=days, quantile=quantile, growth=growth)

    def get_load(self, workload: Workload) -> ChainLoad:
        """Return the peak demand on the Service of a chain that runs."""
        load = build_chain_load(self.topology, workload, self.day, self.quantile, self.growth)
        return load.advance(self.days_ahead)


def resolve(spec: Topology, day: date | None = None) -> ResolvedDesign:
    """Return what a spec describes on a day, by default today.

    Examples
    --------
    >>> import meshlab
    >>> design = resolve(meshlab.load("hardened").update("tron", starts="2999-01-01").topology)
    >>> "tron" in design.spec, "tron" in design.topology
    (True, False)
    """
    return _reuse(ResolvedDesign(spec, day or today()))


@lru_cache(maxsize=_RECENT_DESIGNS)
def _reuse(design: ResolvedDesign) -> ResolvedDesign:
    """Return an equal design that was used recently, which has the cached values."""
    return design


@cache_per_topology
def _get_variants(spec: Topology) -> dict[tuple[frozenset[str], date, bool], Topology]:
    """Return the topologies derived from a spec. Reusing them keeps what the engines cache for each."""
    return {}


def mark_started(topology: Topology) -> Topology:
    """Remove the `starts` that are still to come, so that resolving the result loses no workload."""
    for workload in list_planned(topology, today()):
        topology = topology.with_component(replace(workload, starts=""))
    return topology


def count_days_until(iso_date: str, day: date) -> int:
    """Return the days from `day` to a date of the spec; 0 if it is empty or has passed."""
    return max((date.fromisoformat(iso_date) - day).days, 0) if iso_date else 0


def list_planned(topology: Topology, day: date) -> list[Workload]:
    """Return the workloads that start after `day`."""
    return [workload for workload in topology.all_workloads if count_days_until(workload.starts, day)]


def without_workloads(topology: Topology, names: Collection[str]) -> Topology:
    """Return the topology without some workloads, and without the dependencies on them."""
    if not names:
        return topology
    components = []
    for component in topology:
        if component.name in names:
            continue
        if isinstance(component, Workload):
            remaining_needs = tuple(name for name in component.needs if name not in names)
            component = replace(component, needs=remaining_needs)
        components.append(component)
    return replace(topology, components=tuple(components))
