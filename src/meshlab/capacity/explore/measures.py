"""Measure a cluster design: its downtime, p99 latency, time until a resource runs out, and cost.

All designs are measured with the same random numbers. Their samples are retained, so that two designs can be
compared sample by sample.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from datetime import date
from typing import TYPE_CHECKING

from meshlab.capacity.cost.bill import sample_monthly_total
from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.forecast.forecast import find_first_exhausted
from meshlab.model import MachineGroup, Topology
from meshlab.model.resolved_design import resolve
from meshlab.model.tables.loading import load_growth_table
from meshlab.simulate.availability.exact.services import Downtime, DowntimeSampler
from meshlab.simulate.input_samples import GrowthSampler
from meshlab.simulate.latency.questions import trace_request
from meshlab.simulate.latency.requests import NoSuchRequest
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.paths.trace import RequestOptions

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Samples = NDArray[np.float64]

COMPARED_REQUEST_TYPES = ("api-write", "vault-write", "etcd-put")
"""The kinds of requests whose 99th percentile is compared."""
DAYS_PER_MONTH = 30.4375
LATENCY_BATCHES = 20
"""Latency samples are split into this many batches to estimate the interval of a difference between designs."""


def list_distinct_services(topology: Topology) -> tuple[str, ...]:
    """Return every service. Workloads that provide one together, such as Ceph monitors, count once."""
    repeated_names = {
        workload.name
        for workload in topology.all_workloads
        if topology.platform.get_group(workload).name != workload.name
    }
    return tuple(name for name in topology.service_names if name not in repeated_names)


def find_worst_service(topology: Topology, downtimes: Mapping[str, float]) -> str:
    """Return the service whose downtime stands for a design; empty if there is none.

    It is the worst of those that users call: the chains, or else the applications, or else any service. No user sees
    a sum of the downtimes of different services.
    """
    chains = {name for chain in topology.platform.chain_services for name in chain.workload_names}
    applications = {workload.name for workload in topology.applications}
    called = downtimes.keys() & chains or downtimes.keys() & applications or downtimes.keys()
    # Rounding keeps floating-point noise from choosing between equal services.
    rounded = {name: float(f"{downtime:.9g}") for name, downtime in downtimes.items() if name in called}
    return max(rounded, key=rounded.__getitem__, default="")


@dataclass(frozen=True)
class TailLatency:
    """The p99 latency of one request type in seconds, with its 95 % interval.

    `blocks` holds the p99 of each sample batch. Latency is measured at `load` requests per second. Above the
    maximum rate, `most`, it is infinite, and ``saturated`` names the first stage of the request path that
    cannot keep up. ``failing`` is the share of requests that fail; they count as infinitely slow.
    """

    p99: float
    low: float
    high: float
    blocks: Samples
    load: float = 0.0
    most: float = float("inf")
    saturated: str = ""
    failing: float = 0.0

    @property
    def is_finite(self) -> bool:
        """Whether the design sustains the load, and serves at least 99 % of the requests."""
        return self.p99 < float("inf")


@dataclass(frozen=True)
class DesignMetrics:
    """The metrics by which designs are compared.

    `exhausted` holds samples of the months until a resource runs out, and `cost` samples in USD per month.
    Designs are compared on fewer samples than the plan uses, so ``correction`` aligns the reported values with
    the plan (see `apply_correction`). ``unpriced`` counts items without a price, which make the cost a lower
    bound.
    """

    downtime: dict[str, Downtime]
    latency: dict[str, TailLatency]
    exhausted: Samples
    first_exhausted: str
    """The resource that runs out first in the most samples, such as ``worker-1's memory``."""
    cost: Samples
    unpriced: Mapping[str, float] = field(default_factory=dict)
    correction: SamplingCorrection | None = None

    @property
    def cost_mid(self) -> float:
        return self.cost_quantile(0.5)

    def cost_quantile(self, probability: float) -> float:
        """Return a quantile of the cost in USD per month."""
        import numpy as np

        offset = self.correction.for_cost(probability) if self.correction else 0.0
        return float(np.quantile(self.cost, probability)) + offset

    def exhaustion_quantile(self, probability: float) -> float:
        """Return a quantile of the months until the first resource runs out; infinity means never."""
        import numpy as np

        months = float(np.quantile(self.exhausted, probability, method="lower"))
        if not self.correction:
            return months
        return max(0.0, months + self.correction.for_exhaustion_time(probability))

    def exhausted_within(self, months: float) -> float:
        """Return the probability that any resource runs out within `months`."""
        import numpy as np

        probability = float(np.mean(self.exhausted <= months))
        if not self.correction:
            return probability
        return min(1.0, max(0.0, probability + self.correction.for_exhaustion_probability(months)))


@dataclass(frozen=True)
class SamplingCorrection:
    """The difference between the current design's `precise` (many samples) and `coarse` (few samples) metrics."""

    precise: DesignMetrics
    coarse: DesignMetrics
    _cache: dict[tuple[str, float], float] = field(default_factory=dict, compare=False, repr=False)

    def for_cost(self, probability: float) -> float:
        return self._compute_offset("cost", probability, lambda metrics: metrics.cost_quantile(probability))

    def for_exhaustion_time(self, probability: float) -> float:
        return self._compute_offset(
            "months", probability, lambda metrics: metrics.exhaustion_quantile(probability)
        )

    def for_exhaustion_probability(self, months: float) -> float:
        return self._compute_offset("within", months, lambda metrics: metrics.exhausted_within(months))

    def _compute_offset(
        self, name: str, argument: float, statistic: Callable[[DesignMetrics], float]
    ) -> float:
        """Return the cached difference of a statistic, or 0 if either value is infinite."""
        if (name, argument) not in self._cache:
            precise = statistic(self.precise)
            coarse = statistic(self.coarse)
            is_finite = precise < float("inf") and coarse < float("inf")
            self._cache[name, argument] = precise - coarse if is_finite else 0.0
        return self._cache[name, argument]


def apply_correction(correction: SamplingCorrection, metrics: DesignMetrics) -> DesignMetrics:
    """Return metrics that add a design's sampled differences to the current design's precise results."""
    precise = correction.precise
    coarse = correction.coarse
    latency = dict(metrics.latency)
    for kind, tail in metrics.latency.items():
        if kind in precise.latency and kind in coarse.latency:
            latency[kind] = _correct_latency(tail, precise.latency[kind], coarse.latency[kind])
    return replace(metrics, latency=latency, correction=correction)


def _correct_latency(latency: TailLatency, precise: TailLatency, coarse: TailLatency) -> TailLatency:
    """Apply the correction, clamped at zero. Skip it if any of the three latencies is infinite."""
    is_like_current_design = (latency.p99, latency.failing) == (coarse.p99, coarse.failing)
    if is_like_current_design and not precise.is_finite:
        return replace(precise, blocks=latency.blocks)
    if not (latency.is_finite and precise.is_finite and coarse.is_finite):
        return latency
    p99, low, high = (
        max(0.0, getattr(latency, name) + getattr(precise, name) - getattr(coarse, name))
        for name in ("p99", "low", "high")
    )
    if math.inf in (latency.high, precise.high, coarse.high):  # nearly 1 % of the requests fail
        high = math.inf
    failing = precise.failing if latency.failing == coarse.failing else latency.failing
    return replace(latency, p99=p99, low=low, high=high, failing=failing)


class DesignMeasurer:
    """Measures designs using common random numbers, caching results that designs share.

    Parameters
    ----------
    samples
        Sample count for latency, growth and prices. Failure rates use the count in `availability.trees.rates`.
    seed
        Random seed. Results do not depend on the order in which designs are measured.
    load
        Poisson arrival rate per second, for one request type at a time; 0 means idle.
    day
        Reference date (default: today).
    topology
        The design whose price and growth tables apply.
    """

    def __init__(
        self,
        samples: int,
        seed: int,
        load: float = 0.0,
        day: date | None = None,
        topology: Topology | None = None,
    ) -> None:
        self.samples = samples
        self.seed = seed
        self.load = load
        self.growth_sampler = GrowthSampler(load_growth_table(topology), samples, seed, day)
        self.price_sampler = PriceSampler(samples, seed, topology=topology)
        self.measure_downtime = DowntimeSampler(seed)
        self._latency_cache: dict[tuple[object, ...], dict[str, TailLatency]] = {}

    def __call__(self, topology: Topology) -> DesignMetrics:
        """Measure a design for comparison. Spare workers send no requests, so they do not affect latency.

        A client that lacks a fork counts as upgraded. Its chain would otherwise be down in every design.
        """
        topology = resolve(topology).upgraded.topology
        return self._measure(topology, _without_idle_workers(topology), self.measure_downtime(topology))

    def measure_with_all_clients(self, topology: Topology, downtime: dict[str, Downtime]) -> DesignMetrics:
        """Measure a design as other commands do, with requests from every machine, reusing a known `downtime`."""
        topology = resolve(topology).upgraded.topology
        return self._measure(topology, topology, downtime)

    def count_unpriced(self, topology: Topology) -> Mapping[str, float]:
        """Return the quantity of each item without a price."""
        _, unpriced = sample_monthly_total(topology, self.price_sampler)
        return unpriced

    def _measure(
        self, topology: Topology, latency_topology: Topology, downtime: dict[str, Downtime]
    ) -> DesignMetrics:
        days_until_exhausted, first_exhausted_resource = find_first_exhausted(
            topology, self.growth_sampler, self.price_sampler
        )
        cost, unpriced = sample_monthly_total(topology, self.price_sampler)
        return DesignMetrics(
            downtime,
            latency=self._measure_latencies(latency_topology),
            exhausted=days_until_exhausted / DAYS_PER_MONTH,
            first_exhausted=first_exhausted_resource,
            cost=cost,
            unpriced=unpriced,
        )

    def _measure_latencies(self, topology: Topology) -> dict[str, TailLatency]:
        key = _make_latency_key(topology)
        if key not in self._latency_cache:
            self._latency_cache[key] = {
                kind: latency
                for kind in COMPARED_REQUEST_TYPES
                if (latency := self._measure_request(topology, kind)) is not None
            }
        return self._latency_cache[key]

    def _measure_request(self, topology: Topology, kind: str) -> TailLatency | None:
        import numpy as np

        try:
            options = RequestOptions(self.load, samples=self.samples, seed=self.seed)
            path = trace_request(kind, SettledState(topology), options)
        except NoSuchRequest:
            return None
        if path.saturated:
            infinite = np.full(LATENCY_BATCHES, np.inf)
            return TailLatency(
                p99=np.inf,
                low=np.inf,
                high=np.inf,
                blocks=infinite,
                load=self.load,
                most=path.most,
                saturated=path.saturated,
            )
        latency = path.summarize()
        total = path.sum_hops()
        served = total[np.isfinite(total)]  # so that the differences between batches stay finite
        batch_p99s = np.array(
            [
                np.quantile(batch, 0.99) if batch.size else latency.p99.value
                for batch in np.array_split(served, LATENCY_BATCHES)
            ]
        )
        p99 = latency.p99
        return TailLatency(
            p99.value,
            p99.low,
            p99.high,
            blocks=batch_p99s,
            load=self.load,
            most=path.most,
            saturated="",
            failing=latency.failing,
        )


def _without_idle_workers(topology: Topology) -> Topology:
    """Remove workers without workloads, unless there are applications, which can run on any worker."""
    if topology.applications:
        return topology
    busy_machines = {name for w in topology.workloads for name in w.machines}
    idle_workers = [m.name for m in topology.workers if m.name not in busy_machines]
    if 0 < len(idle_workers) < len(topology.workers):
        return topology.without(*idle_workers)
    return topology


def _make_latency_key(topology: Topology) -> tuple[object, ...]:
    """Return a cache key that ignores reliability, since latency does not depend on it."""
    return tuple(
        replace(component, reliability=None) if component.reliability else component
        for component in topology
        if not isinstance(component, MachineGroup)
    )
