"""The requests to a chain, and how many replicas they keep busy.

Requests are spread evenly over the replicas that serve, so those of a lost, stale or restarting replica move to the
others. A "load" of 1.0 means that these are full. A replica's limit is stated, or follows from measured CPU use:
the daily low is what following the chain needs, and the rest serves requests.

The load is that of a Service. The requests to its workloads add up. Each replica gets the same share of them, so the
load is that of the smallest replica that serves. Capacity plans keep it within `max-load`, because a queue grows
steeply near the limit, and a short overload can then outlast its cause.

These are the inputs of the request model. Whether a chain survives a loss is decided by `simulate.verdict`.
"""

import math
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, date, datetime
from statistics import NormalDist
from typing import NamedTuple

from meshlab.base.distribution import Distribution
from meshlab.base.environment.clock import today
from meshlab.base.errors import InputError
from meshlab.base.messages.sanitize import join_truncated
from meshlab.model.chains.replicas import get_pod_limit
from meshlab.model.components.workload import Workload
from meshlab.model.inputs import Measurement
from meshlab.model.platform.chain_service import ChainService
from meshlab.model.tables.clients import RowSelector
from meshlab.model.tables.loading import UNIT_SCALE, RangeRow, load_growth_table
from meshlab.model.topology import Topology

FULL = 1 + 1e-9
"""A higher load is an overload. The epsilon absorbs floating-point error."""
DEFAULT_MAX_LOAD = 0.8
SINGLE_REPLICA_RULE = "single-replica-local-disk"
_MIN_SERVING_SHARE = 0.2
"""If CPU use varies by less than this share of its peak, it does not show what the requests need."""


class Ramp(NamedTuple):
    """An amount and its growth per day."""

    level: float = 0.0
    daily_growth: float = 0.0

    def after(self, days: float) -> float:
        """Return the amount after some days. It never shrinks."""
        return self.level + max(self.daily_growth, 0.0) * days

    def plus(self, other: Ramp, factor: float = 1.0) -> Ramp:
        """Return the sum with a multiple of another ramp."""
        return Ramp(self.level + factor * other.level, self.daily_growth + factor * other.daily_growth)

    def advance(self, days: float, scale: float = 1.0) -> Ramp:
        """Return the ramp that starts after some days, multiplied by `scale`."""
        return Ramp(scale * self.after(days), scale * self.daily_growth)


class ReplicaSize(NamedTuple):
    """The requests per second that each replica of a workload can serve, and its cores. 0 is unknown."""

    workload: str
    limit: float
    cores: float
    machines: tuple[str, ...]


@dataclass(frozen=True)
class ChainLoad:
    """The peak demand on the Service of `workload`, its main one. An amount of 0 is unknown.

    Attributes
    ----------
    rate, limit
        The requests per second to all replicas together, and those that one replica can serve.
    serving_cores, following_cores, cores
        The measured CPU for the requests of all replicas, that for following the chain in each, and each one's limit.
    steps
        The day and the factor of each demand step.
    peak_cores
        The measured CPU of all replicas together, even if it does not show what the requests need.
    sizes
        The limits of each workload. One that states no limit has the lowest of the others.
    max_load, max_latency_s
        The highest load and p99 that a single loss may cause: the lowest that any of the workloads states.
    """

    workload: Workload
    rate: Ramp = Ramp()
    limit: float = 0.0
    serving_cores: Ramp = Ramp()
    following_cores: Ramp = Ramp()
    cores: float = 0.0
    steps: tuple[tuple[int, float], ...] = ()
    start_day: int = 0
    peak_cores: float = 0.0
    replicas: int = 1
    sizes: tuple[ReplicaSize, ...] = ()
    max_load: float = DEFAULT_MAX_LOAD
    max_latency_s: float | None = None

    def narrow(self, workload: str) -> ChainLoad:
        """Return the same demand, with the limits of one workload's replicas instead of the lowest."""
        size = next(size for size in self.sizes if size.workload == workload)
        return replace(self, limit=size.limit, cores=size.cores)

    def on(self, machines: Collection[str]) -> ChainLoad:
        """Return the same demand, with the lowest limits among the replicas on some machines."""
        sizes = [size for size in self.sizes if any(name in machines for name in size.machines)]
        if not sizes or len(self.sizes) == 1:
            return self
        return replace(self, limit=min(size.limit for size in sizes), cores=min(size.cores for size in sizes))

    @property
    def is_known(self) -> bool:
        """Whether there is both a demand and a limit."""
        return bool((self.rate.level and self.limit) or self.serving_cores.level)

    @property
    def grows(self) -> bool:
        """Whether the demand is known, and rises."""
        return self.is_known and bool(self.steps or self.rate.daily_growth or self.serving_cores.daily_growth)

    @property
    def replica_limit(self) -> float | None:
        """The requests per second that fill one replica, as stated or as its CPU use implies."""
        busy = self.count_busy_replicas()
        rate = self.get_rate()
        if busy and rate:
            return rate / busy
        return self.limit or None

    def get_scale(self, days: float) -> float:
        """Return the factor of the demand steps after some days; 0 before the chain starts."""
        if days < self.start_day:
            return 0.0
        return math.prod(scale for day, scale in self.steps if day <= days)

    def get_rate(self, days: float = 0) -> float:
        """Return the peak requests per second after some days."""
        return self.rate.after(days) * self.get_scale(days)

    def advance(self, days: int) -> ChainLoad:
        """Return the demand as it will be after some days."""
        if not days:
            return self
        scale = self.get_scale(days)
        return replace(
            self,
            rate=self.rate.advance(days, scale),
            serving_cores=self.serving_cores.advance(days, scale),
            following_cores=self.following_cores.advance(days),
            steps=tuple((day - days, factor) for day, factor in self.steps if day > days),
            start_day=max(self.start_day - days, 0),
        )

    def get_needed_cores(self, serving: int, days: float = 0) -> float:
        """Return the cores with which each of `serving` replicas stays within `max_load`."""
        serving_cores = self.serving_cores.after(days) * self.get_scale(days)
        return self.following_cores.after(days) + serving_cores / (serving * self.max_load)

    def count_busy_replicas(self, days: float = 0) -> float | None:
        """Return how many replicas the peak fills after some days, by requests or by CPU; None if that is unknown."""
        if not self.is_known:
            return None
        by_requests = self.get_rate(days) / self.limit if self.limit else 0.0
        serving_cores = self.serving_cores.after(days) * self.get_scale(days)
        if not serving_cores:
            return by_requests
        spare_cores = self.cores - self.following_cores.after(days)
        return max(by_requests, serving_cores / spare_cores if spare_cores > 0 else math.inf)

    def get_load(self, serving: int) -> float | None:
        """Return the load of `serving` replicas: None if it is unknown, and infinite without a replica."""
        busy = self.count_busy_replicas()
        if not busy:  # Unknown, or no requests
            return busy
        return busy / serving if serving else math.inf


def format_load(load: float) -> str:
    return f"{100 * load:.4g}%"


def build_chain_load(
    topology: Topology,
    workload: Workload,
    day: date | None = None,
    quantile: float = 0.5,
    growth: float = 1.0,
) -> ChainLoad:
    """Return the demand on a chain's Service from `day` (default: today) on.

    Growth rates are taken at `quantile` of their distributions, and multiplied by `growth`.
    """
    if not workload.is_blockchain:
        return ChainLoad(workload)
    day = day or today()
    service = topology.platform.get_service(workload)
    members = service.workloads
    limit = _find_lowest_stated(member.max_requests_per_second for member in members) or 0.0
    sizes = tuple(
        ReplicaSize(
            member.name,
            member.max_requests_per_second or limit,
            _get_cores(topology, member),
            member.machines,
        )
        for member in members
    )
    cores = min(size.cores for size in sizes)
    series = _list_cpu_series(topology, members) if cores and topology.inputs.measurements else []
    serving, following = _split_cpu_use(series, day, quantile)
    rate = sum(member.requests_per_second for member in members)
    relative_growth = 0.0
    if limit or serving.level or topology.inputs.tables:
        # A stored design may have lost its tables. `ChainShortages` reports that, and capacity plans raise it.
        with suppress(InputError):
            measured, relative_growth = _read_total_rate(topology, members, day, quantile)
            rate = max(rate, measured)
    steps = []
    for step in topology.demand:
        applies = not step.workloads or any(name in step.workloads for name in service.workload_names)
        if applies and step.scale > 1:
            steps.append((_count_days(day, step.at), step.scale))
    start_day = min(_count_days(day, member.starts) for member in members)
    max_load = _find_lowest_stated(member.max_load for member in members) or DEFAULT_MAX_LOAD
    max_latency_s = _find_lowest_stated(member.max_latency for member in members)
    peak_cores = sum(measurement.trend.level for measurement in series)
    serving_growth = growth * max(serving.daily_growth, serving.level * relative_growth)
    return ChainLoad(
        workload=service.main,
        rate=Ramp(rate, growth * rate * relative_growth),
        limit=limit,
        serving_cores=Ramp(serving.level, serving_growth),
        following_cores=Ramp(following.level, growth * following.daily_growth),
        cores=cores,
        steps=tuple(steps),
        start_day=start_day,
        peak_cores=peak_cores,
        replicas=sum(member.replicas for member in members),
        sizes=sizes,
        max_load=max_load,
        max_latency_s=max_latency_s,
    )


def _find_lowest_stated(values: Iterable[float | None]) -> float | None:
    """Return the lowest value, ignoring 0 and None, which mean that a workload states none."""
    return min((value for value in values if value), default=None)


def accepts_no_spare(topology: Topology, service: ChainService) -> bool:
    """Return whether the loss of any replica stops a chain, and the spec accepts that."""
    is_accepted = any(risk.rule == SINGLE_REPLICA_RULE for risk in topology.accepted_risks)
    return is_accepted and service.replica_count <= service.needed


def _get_cores(topology: Topology, workload: Workload) -> float:
    """Return the cores that one replica may use; 0 if that is unknown."""
    machine_cores = (topology.machine(name).cores for name in workload.machines)
    return get_pod_limit(workload, "cores") or min(machine_cores, default=0)


def _count_days(day: date, iso_date: str) -> int:
    return max((date.fromisoformat(iso_date) - day).days, 0) if iso_date else 0


def _read_total_rate(
    topology: Topology, members: Sequence[Workload], day: date, quantile: float
) -> tuple[float, float]:
    """Return `_read_rate` for a Service. Growth is weighted by the measured rates, or else is the fastest."""
    rates = [_read_rate(topology, member, day, quantile) for member in members]
    if total := sum(rate for rate, _ in rates):
        return total, sum(rate / total * growth for rate, growth in rates)
    return 0.0, max(growth for _, growth in rates)


def _read_rate(topology: Topology, workload: Workload, day: date, quantile: float) -> tuple[float, float]:
    """Return the measured peak rate, and its daily growth as a fraction."""
    table = load_growth_table(topology)
    selector = RowSelector(workload.name, workload.role)
    growth_rows = [row for _, row in selector.select_rows(table, "requests-growth")]
    relative_growth = sum(UNIT_SCALE[row.unit] * _get_quantile(row, quantile) for row in growth_rows)

    def extrapolate(row: RangeRow) -> float:
        age_days = max((day - row.day).days, 0) if row.day else 0
        return row.mid * (1 + relative_growth * age_days)

    # A total belongs to one workload, so another of the same role does not inherit it.
    measured = sum(extrapolate(row) for _, row in RowSelector(workload.name).select_rows(table, "requests"))
    return measured, relative_growth


def _get_quantile(row: RangeRow, quantile: float) -> float:
    if row.low < row.high:
        return Distribution.triangular(row.low, row.mid, row.high).quantile(quantile)
    return row.mid


def _split_cpu_use(series: Sequence[Measurement], day: date, quantile: float) -> tuple[Ramp, Ramp]:
    """Return the cores that serve all requests at the peak, and those with which one replica follows the chain."""
    peak = sum(measurement.trend.level for measurement in series)
    serving_share = 1 - sum(measurement.trough for measurement in series) / peak if peak else 0.0
    if serving_share < _MIN_SERVING_SHARE:
        return Ramp(), Ramp()
    # A trend's margins reach its 95th percentile. This is the multiple of them that reaches `quantile`.
    score = NormalDist().inv_cdf(quantile) / NormalDist().inv_cdf(0.95)
    level = slope = 0.0
    for trend in (measurement.trend for measurement in series):
        daily_growth = max(trend.slope + score * trend.slope_margin, 0.0)
        age_days = max((day - datetime.fromtimestamp(trend.end, UTC).date()).days, 0)
        level += max(trend.level + score * trend.level_margin, 0.0) + daily_growth * age_days
        slope += daily_growth
    following_share = (1 - serving_share) / sum(measurement.measured_pods for measurement in series)
    return (
        Ramp(level * serving_share, slope * serving_share),
        Ramp(level * following_share, slope * following_share),
    )


def _list_cpu_series(topology: Topology, members: Sequence[Workload]) -> list[Measurement]:
    """Return the series of a Service. None is used if one is missing, because the total would be too low."""
    series = []
    for member in members:
        found = _find_cpu_series(topology, member)
        if found is None:
            return []
        series += found
    return series


def _find_cpu_series(topology: Topology, workload: Workload) -> list[Measurement] | None:
    """Return the workload's own series, or those of its nodes if it has them to itself. Each must span a day.

    A machine that was added after the measurement needs no series.
    """
    from meshlab.model.scheduling import place

    series = {m.subject: m for m in topology.inputs.measurements if m.resource == "cores" and m.measured_pods}
    if workload.name in series:
        return [series[workload.name]]
    measured_machines = frozenset().union(*{m.spec_machines for m in series.values()})
    machines = [name for name in dict.fromkeys(workload.machines) if name in measured_machines]
    if not all(name in series and topology.machine(name).role == "worker" for name in machines):
        return None
    neighbours = {name for machine in machines for name in place(topology).pods_on(machine)} - {workload.name}
    if any(topology.workload(name).controller not in ("daemonset", "static") for name in neighbours):
        return None
    return [series[name] for name in machines]


def describe_unknown_loads(loads: Sequence[ChainLoad], *, only_limits: bool = False) -> str:
    """Return which chains lack a demand or a limit, and how to get them; empty if there are none."""
    unknown = [load for load in loads if not (load.replica_limit if only_limits else load.is_known)]
    if not unknown:
        return ""
    keys = []
    if not only_limits and any(not load.rate.level for load in unknown):
        keys.append("`requests-per-second` to the peak rate")
    if any(not load.limit for load in unknown):
        keys.append("`max-requests-per-second` to one replica's limit")
    names = dict.fromkeys(load.workload.name for load in unknown)
    return (
        f"The request capacity of {join_truncated(names)} is unknown: set "
        f"{' and '.join(keys)} (to measure {'them' if len(keys) > 1 else 'it'}, see docs/chains.md#request-capacity)"
    )
