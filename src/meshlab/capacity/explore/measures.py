"""Measure what a design offers besides its chains: each service's downtime, its latency, and how long it lasts."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import date
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from meshlab.capacity.cost.price_sampling import PriceSampler
from meshlab.capacity.forecast.forecast import find_first_exhausted
from meshlab.model import MachineGroup, Topology
from meshlab.model.tables.loading import load_growth_table
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR
from meshlab.simulate.input_samples import GrowthSampler
from meshlab.simulate.latency import Latency, NoSuchRequest, latency
from meshlab.simulate.paths.trace import RequestOptions

COMPARED_REQUEST_TYPES = ("api-write", "vault-write", "etcd-put")
"""The kinds of requests whose 99th percentile is compared."""
DAYS_PER_MONTH = 30.4375
YEAR_S = 31_557_600.0
TOLERANCE = 0.05
NEGLIGIBLE_DOWNTIME = 1 / MINUTES_PER_YEAR
_GROWTH_SAMPLES = 4_000
"""Each resource of each design is sampled, so more would slow the search of a large cluster."""


def is_worse(share: float, other: float) -> bool:
    """Return whether a share of the time or of the requests is larger than another by more than both tolerances."""
    return share - other > max(TOLERANCE * other, NEGLIGIBLE_DOWNTIME)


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


class TimeLeft(NamedTuple):
    """Samples of the months until any resource runs out, and the `resource` that is most often first."""

    months: NDArray[np.float64]
    resource: str

    def quantile(self, probability: float) -> float:
        """Return a quantile of the months; infinity means never."""
        return float(np.quantile(self.months, probability, method="lower"))


class DesignMeasurer:
    """Measures the variants of a `topology` on a `day` with the same random numbers, and remembers the results.

    `load` is the rate of requests per second, for one request type at a time. It is 0 for an idle cluster.
    Each latency is from `samples` requests.
    """

    def __init__(self, topology: Topology, day: date, samples: int, seed: int, load: float) -> None:
        self.day = day
        self.seed = seed
        self.request_options = RequestOptions(load, samples=samples, seed=seed)
        self._traffic = PriceSampler(_GROWTH_SAMPLES, seed, topology=topology)
        self._latencies: dict[tuple[object, ...], dict[str, Latency]] = {}
        self._times_left: dict[Topology, TimeLeft] = {}

    def measure_latencies(self, topology: Topology) -> dict[str, Latency]:
        """Return the latency of each compared request type that a design serves."""
        key, options = _make_latency_key(topology), self.request_options
        if key not in self._latencies:
            latencies = {}
            for kind in COMPARED_REQUEST_TYPES:
                with suppress(NoSuchRequest):
                    latencies[kind] = latency(
                        topology, kind, load=options.load, samples=options.samples, seed=options.seed
                    )
            self._latencies[key] = latencies
        return self._latencies[key]

    def estimate_time_left(self, topology: Topology) -> TimeLeft:
        if topology not in self._times_left:
            growth = GrowthSampler(load_growth_table(topology), _GROWTH_SAMPLES, self.seed, self.day)
            days, resource = find_first_exhausted(topology, growth, self._traffic)
            self._times_left[topology] = TimeLeft(days / DAYS_PER_MONTH, resource)
        return self._times_left[topology]


def _make_latency_key(topology: Topology) -> tuple[object, ...]:
    """Return a cache key that ignores reliability, since latency does not depend on it."""
    return tuple(
        replace(component, reliability=None) if component.reliability else component
        for component in topology
        if not isinstance(component, MachineGroup)
    )
