"""Simulate an incident's faults on any design, with the traffic that was measured on that day."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from meshlab.model import Topology
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.requests.course import RequestCourse
from meshlab.simulate.requests.model import ChainRequests, Demand, list_modelled_services
from meshlab.simulate.run.prediction import Prediction
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.scenario import FOREVER, Fault, Scenario

if TYPE_CHECKING:
    from meshlab.incident.impact.requests import MeasuredRequests
    from meshlab.incident.impact.service import Impact

MAX_STEPS = 16
"""The measured traffic is replayed in at most this many constant steps, because each takes time to simulate."""
_STEADY_SHARE = 0.05
"""Traffic that stays within this share of its mean is one step."""
_MIN_SHARE_OF_PEAK = 0.002
"""A scenario cannot multiply a load by zero, or by more than 1,000."""


class TrafficStep(NamedTuple):
    """The requests per second from a time of the scenario on."""

    at_s: float
    per_second: float


class Unserved(NamedTuple):
    """The requests that failed, never arrived or got a stale answer. The request model fails all of them."""

    failed: float
    lost: float = 0.0
    stale: float = 0.0

    @property
    def total(self) -> float:
        return self.failed + self.lost + self.stale


@dataclass(frozen=True)
class Run:
    """The replicates of some faults on one design. `rates` replaces the spec's requests per second.

    `loads` are the steps of the measured traffic, which the simulator takes as faults.
    """

    design: Topology
    scenario: Scenario
    prediction: Prediction
    rates: Mapping[str, float]
    loads: Sequence[Fault]

    @cached_property
    def courses(self) -> Mapping[str, RequestCourse]:
        """The requests to each chain, by the name of its main workload."""
        services = {service.main.name: service for service in list_modelled_services(self.design)}
        if not services:
            return {}
        healthy = SettledState(self.design)
        courses = {}
        for name, service in services.items():
            requests = ChainRequests(healthy, service, Demand(self.rates.get(name)))
            courses[name] = RequestCourse(healthy, requests, self.prediction)
        return courses


@dataclass(frozen=True)
class Conditions:
    """What all replays of one incident share. `traffic` and `unserved` are the evidence, by service."""

    parameters: Parameters | None = None
    seed: int = 0
    traffic: Mapping[str, list[TrafficStep]] = field(default_factory=dict)
    unserved: Mapping[str, Unserved] = field(default_factory=dict)

    def with_evidence(self, impacts: Iterable[Impact], zero: float) -> Conditions:
        """Return them with what was measured, for a scenario that starts at `zero` in Unix seconds."""
        traffic, unserved = {}, {}
        for impact in impacts:
            if impact.requests and (steps := _fit_steps(impact.requests, zero)):
                traffic[impact.service] = steps
            if (count := count_unserved(impact)) is not None:
                unserved[impact.service] = count
        return replace(self, traffic=traffic, unserved=unserved)

    def run(self, design: Topology, scenario: Scenario, replicates: int) -> Run:
        """Simulate a scenario. Measured traffic replaces a stated load, and a leader that is no voter is dropped."""
        services = [one for one in list_modelled_services(design) if one.main.name in self.traffic]
        measured = {name for service in services for name in service.workload_names}
        faults = [
            fault for fault in scenario.faults if fault.kind != "load" or fault.targets[0] not in measured
        ]
        chains = (service.main.name for service in services)
        loads = [load for name in chains for load in _list_loads(name, self.traffic[name], scenario.horizon)]
        faults += loads
        voters = {group.name: group.voters for group in design.raft_groups}
        leaders = {group: name for group, name in scenario.initial.items() if name in voters.get(group, ())}
        prediction = simulate(
            design,
            replace(scenario, faults=tuple(sorted(faults, key=lambda fault: fault.at)), initial=leaders),
            replicates=replicates,
            seed=self.seed,
            parameters=self.parameters,
            fail_not_ready=False,
        )
        rates = {name: steps[0].per_second for name, steps in self.traffic.items()}
        return Run(design, scenario, prediction, rates, loads)


def count_unserved(impact: Impact) -> Unserved | None:
    """Return the requests that a service did not serve; None if their number is unknown."""
    unserved = Unserved(impact.failed_requests or 0.0, impact.lost_requests, impact.stale_requests or 0.0)
    return unserved if unserved.total or impact.failed_requests is not None else None


def _list_loads(chain: str, steps: list[TrafficStep], horizon_s: float) -> Iterator[Fault]:
    """Yield the later steps as multiples of the first."""
    ends = [*(step.at_s for step in steps[1:]), FOREVER]
    for (at_s, per_second), end_s in zip(steps[1:], ends[1:], strict=True):
        if at_s < horizon_s:
            yield Fault("load", at_s, (chain,), end_s - at_s, times=per_second / steps[0].per_second)


def _fit_steps(measured: MeasuredRequests, zero: float) -> list[TrafficStep]:
    """Return what callers sent as a few steps, the last of which continues through a gap; none without a count."""
    is_known = np.isfinite(measured.offered) & (measured.edges[1:] > zero)
    counts, seconds = measured.offered[is_known], measured.seconds[is_known]
    if measured.is_estimated or not counts.any():
        return []
    starts = (measured.edges[:-1][is_known] - zero).clip(min=0.0)
    bounds = _split_into_levels(counts, seconds)
    rates = [float(counts[first:end].sum() / seconds[first:end].sum()) for first, end in pairwise(bounds)]
    floor = _MIN_SHARE_OF_PEAK * max(rates)
    return [
        TrafficStep(float(starts[first]), max(rate, floor))
        for first, rate in zip(bounds[:-1], rates, strict=True)
    ]


def _split_into_levels(counts: np.ndarray, seconds: np.ndarray) -> list[int]:
    """Return the positions that divide samples into levels. Each split most reduces the squared error."""
    bounds = [0, len(counts)]
    while len(bounds) <= MAX_STEPS:
        splits = []
        for first, end in pairwise(bounds):
            part, lengths = counts[first:end], seconds[first:end]
            expected = lengths * part.sum() / lengths.sum()
            if (np.abs(part - expected) > _STEADY_SHARE * expected).any():
                before_s = np.cumsum(lengths)[:-1]
                gains = np.cumsum(part - expected)[:-1] ** 2 / (before_s * (1 - before_s / lengths.sum()))
                splits.append((float(gains.max()), first + 1 + int(gains.argmax())))
        if not splits:
            break
        bounds = sorted([*bounds, max(splits)[1]])
    return bounds
