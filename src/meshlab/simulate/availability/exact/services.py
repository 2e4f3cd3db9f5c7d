"""Exact availability of a cluster's services, with minimal cut sets, importance measures and uncertainty.

A minimal cut set is a combination of component failures that takes a service down and has no redundant member.
A shape is a service's formula with its component names replaced by numbers, which lets similar workloads share
one solution.
"""

import math
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from itertools import islice
from typing import Any

import numpy as np
from numpy.typing import NDArray

from meshlab.base.messages.sanitize import join_truncated
from meshlab.model import Reliability, Topology, UnknownComponent, Workload
from meshlab.model.chains.halts import count_halts
from meshlab.model.health.forks import find_missed_forks
from meshlab.model.health.serving import NO_SERVICES
from meshlab.model.resolved_design import resolve
from meshlab.simulate.availability.diagrams.compiler import CompiledCircuit
from meshlab.simulate.availability.diagrams.cut_sets import CutSets, RankedCutSet, minimal_cut_sets
from meshlab.simulate.availability.exact.compiling import (
    ShapeCompiler,
    compile_for_topology,
    compile_workload,
    order_by_location,
)
from meshlab.simulate.availability.exact.evaluate import (
    Mission,
    analyse_mission,
    evaluate_probabilities,
    outages_per_second,
)
from meshlab.simulate.availability.exact.importance import Importance, compute_importance
from meshlab.simulate.availability.exact.promise import Promise, analyse_promise
from meshlab.simulate.availability.exact.structure import control_plane_formula, structure
from meshlab.simulate.availability.trees.chain_recovery import extend_repairs, list_needed_chains
from meshlab.simulate.availability.trees.client_faults import (
    collect_client_faults,
    find_main_cause,
    is_client_fault,
    list_unrated_faults,
)
from meshlab.simulate.availability.trees.common_causes import (
    BAD_CHANGE,
    DNS_OUTAGE,
    PROVIDER_OUTAGE,
    PROXY_OUTAGE,
    collect_common_causes,
)
from meshlab.simulate.availability.trees.delays import list_delay_suffixes
from meshlab.simulate.availability.trees.durations import EventDurations
from meshlab.simulate.availability.trees.formula import Formula, find_single_points, list_events
from meshlab.simulate.availability.trees.overloads import Overload, add_overloads, is_overload
from meshlab.simulate.availability.trees.rates import (
    SAMPLES,
    SEED,
    collect_rates,
    sample_unavailabilities,
    sample_unavailability,
    separate_by_chain,
    to_rates,
    to_unavailabilities,
)
from meshlab.simulate.availability.trees.restarts import is_restart, list_restart_suffixes

MINUTES_PER_YEAR = 525_960.0
_SECONDS_PER_YEAR = 60 * MINUTES_PER_YEAR


@dataclass(frozen=True)
class ServiceAvailability:
    """Exact steady-state unavailability of one service, with the 90 % interval that uncertain rates give it.

    `unrated` names the machines, zones, sites, links, Omni and blockchain clients that the service depends on and
    that have no failure rate. They are treated as never failing, so the unavailability is then a lower bound.
    `single_points_of_failure` names every component whose failure alone takes the service down.
    `recovery_unavailability` is the part of `unavailability` in which blockchain nodes restart, catch up or resync
    after a failure, and `restart_unavailability` the part that planned restarts add.
    `software_unavailability` is the part that faults of blockchain clients add, with their recovery.
    `bad_change_unavailability`, `dns_unavailability`, `provider_unavailability` and `proxy_unavailability` are those
    of the common causes. In `overload_unavailability`, enough replicas run but fail nearly all requests.
    `network_halt_min_per_year` is no part of it, but the public record of a chain's own halts, if there is one.
    If the service needs a chain whose client lacks a past fork, `upgraded` is the result once that is fixed.
    """

    service: str
    unavailability: float
    interval: tuple[float, float]
    cut_set_count: int
    cut_sets: tuple[RankedCutSet, ...]
    importance: tuple[Importance, ...]
    outages_per_year: float
    mission: Mission | None = None
    unrated: tuple[str, ...] = ()
    single_points_of_failure: tuple[str, ...] = ()
    recovery_unavailability: float = 0.0
    restart_unavailability: float = 0.0
    promise: Promise | None = None
    software_unavailability: float = 0.0
    upgraded: ServiceAvailability | None = None
    has_only_default_rates: bool = False
    network_halt_min_per_year: float | None = None
    bad_change_unavailability: float = 0.0
    dns_unavailability: float = 0.0
    provider_unavailability: float = 0.0
    proxy_unavailability: float = 0.0
    overload_unavailability: float = 0.0

    @property
    def unknown(self) -> bool:
        """Whether failure rates are missing, and nothing that the spec states makes the service fail."""
        return bool(self.unrated) and (not self.unavailability or self.has_only_default_rates)

    @property
    def software_min_per_year(self) -> float | None:
        """The downtime that faults of blockchain clients add; None if the rate of one is unknown."""
        if any(is_client_fault(name) for name in self.unrated):
            return None
        return self.software_unavailability * MINUTES_PER_YEAR

    @property
    def common_cause_unavailability(self) -> float:
        in_front = self.dns_unavailability + self.proxy_unavailability
        return self.bad_change_unavailability + self.provider_unavailability + in_front

    @property
    def stopped_unavailability(self) -> float:
        """The unavailability without overloads, whose failed requests `ChainYear` counts itself."""
        return self.unavailability - self.overload_unavailability

    @property
    def downtime_minutes_per_year(self) -> float:
        return self.unavailability * MINUTES_PER_YEAR

    @property
    def main_cause(self) -> RankedCutSet:
        """The most probable of `cut_sets`, where the faults of a chain's clients count as one."""
        events, probability = find_main_cause((item.events, item.probability) for item in self.cut_sets)
        return RankedCutSet(probability, events)

    @property
    def nines(self) -> float:
        """Availability in nines: 3 is 99.9 %. Infinite if the service never fails."""
        return abs(math.log10(self.unavailability)) if self.unavailability else math.inf

    def to_dict(self) -> dict[str, Any]:
        document: dict[str, Any] = {
            "unavailability": self.unavailability,
            "interval": list(self.interval),
            "downtime_min_per_year": self.downtime_minutes_per_year,
            "recovery_min_per_year": self.recovery_unavailability * MINUTES_PER_YEAR,
            "planned_restart_min_per_year": self.restart_unavailability * MINUTES_PER_YEAR,
            "software_min_per_year": self.software_min_per_year,
            "common_cause_min_per_year": self.common_cause_unavailability * MINUTES_PER_YEAR,
            "overload_min_per_year": self.overload_unavailability * MINUTES_PER_YEAR,
            "network_halt_min_per_year": self.network_halt_min_per_year,
            "minimal_cut_sets": {
                "count": self.cut_set_count,
                "top": [{"events": list(c.events), "probability": c.probability} for c in self.cut_sets],
            },
            "importance": [i.to_dict() for i in self.importance],
            "unrated": list(self.unrated),
            "single_points_of_failure": list(self.single_points_of_failure),
        }
        if self.upgraded:
            document["upgraded"] = self.upgraded.to_dict()
        if self.mission:
            document["mission"] = self.mission.to_dict()
        if self.promise:
            answer = self.promise.to_dict()
            document |= dict.fromkeys(answer) if self.unknown else answer
        return document


def availability(
    topology: Topology,
    service: str | None = None,
    top: int = 10,
    mission_seconds: float | None = None,
    samples: int = SAMPLES,
    seed: int = SEED,
    objective: float | None = None,
) -> dict[str, ServiceAvailability]:
    """Compute the exact availability of every service, or of one, from failure rates and repair times.

    Components fail and are repaired independently; a shared dependency (zone, site, link, group, software) is a
    component of its own. Pods are rescheduled after the eviction delay if the control plane works and they fit.
    A blockchain node is down until it is in sync again; see `trees.chain_recovery`, `trees.client_faults` and
    `trees.restarts`. Bad changes, DNS, providers and proxies are in `trees.common_causes`. A chain is also down
    while an overload fails nearly all its requests; see `trees.overloads`. Workloads that start later do not count.
    Other recovery times, such as elections and unsealing, are excluded: use the simulator for those.
    The interval spans the 5th to 95th percentile when each uncertain rate is sampled from its own interval.

    Parameters
    ----------
    top
        How many minimal cut sets to list, the most probable first; they are all counted. Unless `service` is given,
        this also limits the `importance` of each ordinary workload.
    mission_seconds
        Also analyse a period of this many seconds that starts with every component healthy.
    objective
        Also compute the probability that a month's availability is below this fraction.

    Raises
    ------
    UnknownComponent
        The service is unknown.
    """
    topology = resolve(topology).topology
    if service is not None and service not in topology.service_names:
        raise UnknownComponent(service, topology.service_names, "service")

    def solve(cluster: Topology, names: Sequence[str]) -> dict[str, ServiceAvailability]:
        overloads = _find_overloads(cluster, names)
        solver = _ServiceSolver(
            cluster, overloads, samples, seed, top, seconds=mission_seconds, objective=objective
        )
        formulas = structure(cluster, only=names)
        return {name: solver.solve(name, formula, bool(service)) for name, formula in formulas.items()}

    results = solve(topology, [service] if service else topology.service_names)
    if missed := find_missed_forks(topology):
        affected = [
            name for name in results if any(c.name in missed for c in list_needed_chains(topology, name))
        ]
        for name, upgraded in solve(resolve(topology).upgraded.topology, affected).items():
            results[name] = replace(results[name], upgraded=upgraded)
    return results


def _find_overloads(topology: Topology, names: Iterable[str]) -> dict[str, Sequence[Overload]]:
    # The request model is slow to import, and most users of this package do not need it.
    from meshlab.simulate.availability.chains.overload_downtime import find_overloads

    design = resolve(topology)
    chains = {name for service in topology.platform.chain_services for name in service.workload_names}
    return {name: find_overloads(design, name) for name in names if name in chains}


@dataclass(frozen=True)
class Downtime:
    """A service's unavailability: exact at the spec's failure rates (`point`), and for sampled rates."""

    point: float
    samples: NDArray[np.float64]
    events: tuple[str, ...] = ()
    """The events that it depends on; only from `sample_downtime`."""


type DurationFactors = Callable[[str], NDArray[np.float64]]
"""Returns the samples of an event's mean duration, as multiples of the usual one."""


def sample_downtime(
    topology: Topology,
    service: str,
    samples: int = SAMPLES,
    seed: int = SEED,
    duration_factors: DurationFactors | None = None,
) -> Downtime:
    """Return the `stopped_unavailability` of one service, without its causes."""
    topology = resolve(topology).topology
    formula = structure(topology, only=[service])[service]
    downtime = _ServiceSolver(topology, {}, samples, seed).sample(service, formula, {}, duration_factors)
    return replace(downtime, events=list_events(formula))


class DowntimeSolver:
    """Computes the unavailability of services in variants of one design, as `availability` does.

    The variants share the results of the services that do not differ.
    """

    def __init__(self) -> None:
        self._results: dict[tuple[Formula, tuple[object, ...]], Downtime] = {}

    def __call__(self, topology: Topology, services: Sequence[str] | None = None) -> dict[str, float]:
        topology = resolve(topology).topology
        names = topology.service_names if services is None else services
        if not names:
            return {}
        solver = _ServiceSolver(topology, _find_overloads(topology, names), samples=1, seed=SEED)
        formulas = structure(topology, only=names)
        return {name: solver.sample(name, formulas[name], self._results).point for name in names}


def availability_notes(answers: Mapping[str, ServiceAvailability]) -> tuple[str, ...]:
    """Return the caveats to show with the result of `availability`: no services, missing rates, no network path.

    Examples
    --------
    >>> from meshlab.model.spec import reference
    >>> availability_notes(availability(reference()))
    ()
    """
    if not answers:
        return (NO_SERVICES,)
    notes = []
    unrated = list(dict.fromkeys(name for result in answers.values() for name in result.unrated))
    if unrated:
        remedy = "Set `fails` and `repair` in the spec, for example `fails: 0.5/y` and `repair: 30m`."
        if all(is_client_fault(name) for name in unrated):
            remedy = "Set the chain's `software-faults` in the spec, for example `software-faults: 0.3/y`."
        affected = [name for name, result in answers.items() if result.unrated]
        notes.append(
            f"No failure rate for {join_truncated(unrated)}. Components without a rate are treated as never failing, "
            f"so the downtime of {join_truncated(affected)} is a lower bound. {remedy}"
        )
    if always_down := [
        name for name, result in answers.items() if (result.upgraded or result).unavailability == 1
    ]:
        notes.append(
            f"Unavailable even with no failures: {join_truncated(always_down)}. Check the load, the links, NAT and MTU "
            "between the machines, and for Pending pods; see `meshlab review`."
        )
    return tuple(notes)


class _ServiceSolver:
    """Solves the services of one topology. Workloads with the same shape and rates are solved once."""

    def __init__(
        self,
        topology: Topology,
        overloads: Mapping[str, Sequence[Overload]],
        samples: int,
        seed: int,
        top: int = 0,
        seconds: float | None = None,
        objective: float | None = None,
    ) -> None:
        self._topology = topology
        self._max_listed = top
        self._mission_s = seconds
        self._objective = objective
        self._seed = seed
        self._overloads = overloads
        self._overload_events = {o.event: o.reliability for group in overloads.values() for o in group}
        self._rates = collect_rates(topology)
        self._draws = sample_unavailabilities(topology, samples, seed)
        """Unavailabilities sampled from each component's uncertain rates."""
        for event, reliability in self._overload_events.items():
            self._rates[event] = to_rates(reliability)
            self._draws[event] = np.broadcast_to(reliability.unavailability, samples)
        self._zero_draws = np.zeros(samples)
        self._unavailabilities = to_unavailabilities(self._rates)
        self._applications = {workload.name for workload in topology.applications}
        self._unrated = {component.name for component in topology if component.reliability is None}
        self._faults = collect_client_faults(topology) | collect_common_causes(topology)
        """The events with an uncertain rate that are no component."""
        classes: dict[object, int] = {}
        self._rate_parameters: dict[str, object] = {
            **self._rates,
            **self._faults,
            **{c.name: (c.reliability, c.source) for c in topology if c.reliability},
        }
        # Components with identical rate parameters get the same number.
        self._rate_class = {
            name: classes.setdefault(parameters, len(classes))
            for name, parameters in self._rate_parameters.items()
        }
        self._downtimes: dict[Hashable, Downtime] = {}
        self._structures: dict[Formula, tuple[CutSets, int, tuple[str, ...]]] = {}
        """For each shape: its cut sets, their count and its single points of failure."""
        self._solutions: dict[Hashable, tuple[ServiceAvailability, tuple[str, ...]]] = {}

    @cached_property
    def _shapes(self) -> ShapeCompiler:
        topology = self._topology
        shared_components = order_by_location(topology, list_events(control_plane_formula(topology)))
        leading_components = [
            name for kind in ("site", "zone") for name in shared_components if topology[name].kind == kind
        ]
        trailing_components = [name for name in shared_components if name not in leading_components]
        fault_suffixes = dict.fromkeys(event.partition(" ")[2] for event in self._faults)
        suffixes = [*list_delay_suffixes(topology), *list_restart_suffixes(topology), *fault_suffixes]
        count = len(topology.components) + len(self._faults)
        return ShapeCompiler(leading_components, trailing_components, count, suffixes)

    @cached_property
    def _durations(self) -> EventDurations:
        return EventDurations(self._topology, self._overload_events)

    def _find_shape(self, service: str, formula: Formula) -> tuple[Formula, dict[str, str]]:
        if service in self._applications:
            return self._shapes.canonicalize(formula)
        return add_overloads(formula, self._overloads.get(service, ())), {}

    def sample(
        self,
        service: str,
        formula: Formula,
        shared: dict[tuple[Formula, tuple[object, ...]], Downtime],
        duration_factors: DurationFactors | None = None,
    ) -> Downtime:
        """Return only the unavailability. `shared` holds results by shape and rates, across topologies."""
        shape, names = self._find_shape(service, formula)
        extended = extend_repairs(self._topology, service)
        key = self._build_key(shape, names, extended)
        if key not in self._downtimes:
            components = (names.get(event, event) for event in list_events(shape))
            rates = tuple(extended.get(name) or self._rate_parameters.get(name) for name in components)
            if (shape, rates) not in shared:
                diagrams = self._compile(service, shape)
                shared[shape, rates] = self._evaluate_downtime(diagrams, names, extended, duration_factors)
            self._downtimes[key] = shared[shape, rates]
        return self._downtimes[key]

    def _build_key(
        self, shape: Formula, names: Mapping[str, str], extended: Mapping[str, Reliability]
    ) -> Hashable:
        """Return a key that is equal for services with the same solution. `extended` is from `extend_repairs`."""
        repairs = tuple(map(extended.get, names.values() or list_events(shape))) if extended else ()
        return shape, tuple(map(self._rate_class.get, names.values())), repairs

    def _get_draws(self, name: str, extended: Mapping[str, Reliability]) -> NDArray[np.float64]:
        if name not in extended:
            return self._draws.get(name, self._zero_draws)
        samples = self._zero_draws.size
        if is_client_fault(name):
            return sample_unavailability(separate_by_chain(name, extended[name]), "", samples, self._seed)
        return sample_unavailability(extended[name], self._topology[name].source, samples, self._seed)

    def _evaluate_downtime(
        self,
        diagrams: CompiledCircuit,
        names: Mapping[str, str],
        extended: Mapping[str, Reliability],
        duration_factors: DurationFactors | None = None,
    ) -> Downtime:
        # One row per failure event. Column 0 holds the point estimate and the others the samples.
        unavailabilities = np.zeros((len(diagrams.events), 1 + self._zero_draws.size))
        for row, event in zip(unavailabilities, diagrams.events, strict=True):
            name = names.get(event, event)
            row[0] = (
                extended[name].unavailability if name in extended else self._unavailabilities.get(name, 0.0)
            )
            row[1:] = self._get_draws(name, extended)
            if duration_factors:
                down = row[1:] * duration_factors(name)
                row[1:] = down / (down + 1 - row[1:])
        results = evaluate_probabilities(diagrams, unavailabilities)
        return Downtime(float(results[0]), results[1:])

    def solve(self, service: str, formula: Formula, detailed: bool) -> ServiceAvailability:
        shape, names = self._find_shape(service, formula)
        extended = extend_repairs(self._topology, service)
        key = self._build_key(shape, names, extended)
        if (solved := self._solutions.get(key)) is None:
            solved = self._solutions[key] = (
                self._evaluate(service, shape, names, extended),
                list_events(shape),
            )
        result, used_events = solved

        def restore_names(numbered: Iterable[str]) -> list[str]:
            return [names.get(event, event) for event in numbered]

        importance = (
            replace(measure, component=names[measure.component]) if measure.component in names else measure
            for measure in result.importance
        )
        importance_limit = self._max_listed if service in self._applications and not detailed else None
        faults = self._faults
        listed = (item for item in importance if item.component in self._topology or item.component in faults)
        triggers = (event for overload in self._overloads.get(service, ()) for event in overload.triggers)
        single_points = {*restore_names(result.single_points_of_failure), *triggers}
        single_points = {
            name for name in single_points if not (is_restart(name) or is_overload(name) or name in faults)
        }
        rated = [name for name in restore_names(used_events) if name in self._rates]
        unrated = [name for name in restore_names(used_events) if name in self._unrated]
        unrated += list_unrated_faults(self._topology, list_needed_chains(self._topology, service))
        subject = self._topology[service]
        halts = count_halts(subject) if isinstance(subject, Workload) and subject.is_blockchain else None
        promise = result.promise
        if promise:
            causes = (replace(c, events=tuple(sorted(restore_names(c.events)))) for c in promise.causes)
            promise = replace(promise, causes=tuple(causes))
        return replace(
            result,
            service=service,
            promise=promise,
            network_halt_min_per_year=halts.minutes_per_year if halts else None,
            has_only_default_rates=bool(rated)
            and all(name in faults and faults[name].source for name in rated),
            cut_sets=tuple(
                RankedCutSet(c.probability, tuple(sorted(restore_names(c.events)))) for c in result.cut_sets
            ),
            importance=tuple(islice(listed, importance_limit)),
            unrated=tuple(unrated),
            single_points_of_failure=tuple(
                sorted(single_points, key=lambda e: (-self._unavailabilities.get(e, 0.0), e))
            ),
        )

    def _evaluate(
        self, service: str, shape: Formula, names: Mapping[str, str], extended: Mapping[str, Reliability]
    ) -> ServiceAvailability:
        if shape not in self._structures:
            cut_sets = minimal_cut_sets(self._compile(service, shape))
            self._structures[shape] = cut_sets, cut_sets.count(), tuple(find_single_points(shape))
        cut_sets, count, single_points = self._structures[shape]
        diagrams = cut_sets.compiled
        original_names = {event: names.get(event, event) for event in diagrams.events}
        event_rates = {
            event: to_rates(extended[name]) if name in extended else self._rates[name]
            for event, name in original_names.items()
            if name in self._rates
        }
        p_down = to_unavailabilities(event_rates)
        unavailability, importance = compute_importance(diagrams, p_down)
        recovery = unavailability - self._evaluate_downtime(diagrams, names, {}).point if extended else 0.0
        draws = np.array([self._get_draws(name, extended) for name in original_names.values()])
        draws = draws.reshape(-1, self._zero_draws.size)
        point = np.array([p_down.get(event, 0.0) for event in diagrams.events])
        compute_part = partial(_compute_part, diagrams, point, list(original_names.values()))
        promise = None
        if self._objective is not None:
            durations = self._durations.list_for(service, original_names.values())
            promise = analyse_promise(cut_sets, point, draws, durations, self._objective)
        return ServiceAvailability(
            service=service,
            unavailability=unavailability,
            interval=_compute_interval(diagrams, draws, unavailability),
            cut_set_count=count,
            cut_sets=tuple(islice(cut_sets.most_probable_first(p_down), self._max_listed)),
            importance=importance,
            outages_per_year=outages_per_second(diagrams, event_rates) * _SECONDS_PER_YEAR,
            mission=None
            if self._mission_s is None
            else analyse_mission(diagrams, event_rates, self._mission_s),
            single_points_of_failure=single_points,
            recovery_unavailability=max(0.0, recovery),
            restart_unavailability=compute_part(is_restart),
            software_unavailability=compute_part(is_client_fault),
            bad_change_unavailability=compute_part(BAD_CHANGE.includes),
            dns_unavailability=compute_part(DNS_OUTAGE.includes),
            provider_unavailability=compute_part(PROVIDER_OUTAGE.includes),
            proxy_unavailability=compute_part(PROXY_OUTAGE.includes),
            overload_unavailability=compute_part(is_overload),
            promise=promise,
        )

    def _compile(self, service: str, formula: Formula) -> CompiledCircuit:
        if service in self._applications:
            return compile_workload(self._shapes, service, formula)
        return compile_for_topology(self._topology, service, formula)


def _compute_part(
    diagrams: CompiledCircuit,
    p_down: NDArray[np.float64],
    events: Iterable[str],
    is_of_kind: Callable[[str], bool],
) -> float:
    """Return the unavailability that one kind of event adds. `events` has the original name of each."""
    is_other = np.array([not is_of_kind(event) for event in events], bool)
    if is_other.all():
        return 0.0
    total, others = evaluate_probabilities(diagrams, np.stack([p_down, p_down * is_other], axis=1))
    return max(0.0, float(total - others))


def _compute_interval(
    diagrams: CompiledCircuit, draws: NDArray[np.float64], unavailability: float
) -> tuple[float, float]:
    has_no_uncertainty = (draws == draws[:, :1]).all()
    low, high = np.quantile(
        evaluate_probabilities(diagrams, draws[:, :1] if has_no_uncertainty else draws), [0.05, 0.95]
    )
    return min(float(low), unavailability), max(float(high), unavailability)
