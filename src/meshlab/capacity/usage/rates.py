"""Turn measured request rates, disk writes and network traffic into rows of the growth table.

Capacity, cost and recovery then read them like any other row, in place of the bundled estimates.
A chain's errors and p99 become outcomes, which change no prediction.
"""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

import numpy as np

from meshlab.base.parsing.table import table_from_rows
from meshlab.capacity.usage.matching import SeriesMatcher, UnusableSeriesError
from meshlab.capacity.usage.measure import (
    Samples,
    find_common_step,
    format_unused_note,
    join_time_ranges,
    reduce_by_time,
    thin_history,
)
from meshlab.capacity.usage.request_units import (
    REQUEST_COUNT,
    REQUEST_RATE,
    RequestUnit,
    find_header_unit,
    names_requests,
)
from meshlab.capacity.usage.sample import SAMPLE_USAGE_FILE
from meshlab.capacity.usage.sampling import get_last_sample_date
from meshlab.capacity.usage.series import P99_PATTERN, Series, parse_milliseconds
from meshlab.capacity.usage.trend import fit_load_trend
from meshlab.model import Machine, Topology, Workload
from meshlab.model.hardware.disks import find_volume_disk
from meshlab.model.inputs import Inputs, Measurement, Outcome
from meshlab.model.network.internet import get_internet_routes
from meshlab.model.scheduling import place
from meshlab.model.tables.validation import COLUMNS, UNIT_SCALE, get_conversion_factor

RATES_TABLE = "measured rates"
PHYSICAL_INTERFACES = "(e|bond).*"
COUNTERS = {
    "node_disk_written_bytes_total": "writes",
    "node_network_transmit_bytes_total": "traffic",
    "rpc_requests": "requests",
}
"""The quantity of each counter, of node_exporter and of geth 1.17."""
_RATE_PATTERNS = {
    "writes": r"\b(writes?|written)\b",
    "traffic": r"\b(traffic|transmit(ted)?|egress|sent)\b",
}
_UNIT_PATTERN = re.compile(r"(?i)\b([kmgt]?i?b(?:ytes)?(?: ?/ ?| per )\w+|[kmg]?bps|[kmg]?bit/s)")
_ERRORS_PATTERN = re.compile(r"(?i)\b(errors?|failed|failures?|5xx)\b")
_NOT_ALL_REQUESTS_PATTERN = re.compile(r"(?i)\b(rejected|4xx|limit|max)\b")
_RESOURCE_PATTERN = re.compile(r"\b(cpu|cores|mem(ory)?|disk)\b")
_OUTCOMES = ("errors", "p99")
_BUSY_QUANTILE = 0.75
_COUNT_PATTERN = re.compile(r"(?i)\b(total|count|cumulative|increase|daily|hourly|weekly|monthly)\b")
_DAY_S = 86_400
_WEEK_S = 7 * _DAY_S


def _find_quantity(series: Series) -> str:
    """Return ``requests``, ``errors``, ``p99``, ``writes`` or ``traffic``; empty for any other series."""
    if series.name in COUNTERS:
        return COUNTERS[series.name]
    text = f"{series.name} {series.unit}".lower().replace("_", " ")
    if _UNIT_PATTERN.search(text):
        return next(
            (quantity for quantity, pattern in _RATE_PATTERNS.items() if re.search(pattern, text)), ""
        )
    if series.unit in ("bytes", "cores"):
        return ""
    if P99_PATTERN.search(text) and not _RESOURCE_PATTERN.search(text):
        return "p99"
    if _ERRORS_PATTERN.search(text) and (series.unit == "share" or names_requests(text)):
        return "errors"
    return "requests" if names_requests(text) and series.unit != "share" else ""


def _find_request_unit(series: Series) -> RequestUnit:
    """Return the unit of a series of requests. That of a table's column has been applied already."""
    text = f"{series.name} {series.unit}".replace("_", " ")
    if _NOT_ALL_REQUESTS_PATTERN.search(text):
        raise UnusableSeriesError("its name suggests errors or a limit, instead of all requests")
    if series.unit == REQUEST_RATE or re.search(r"\bi?rate\(", series.name):
        return RequestUnit(period_s=1.0)
    unit = find_header_unit(text)
    if unit is None or (unit.period_s is None and _COUNT_PATTERN.search(text)):
        raise UnusableSeriesError(
            "its period is unclear; end its name with (req/s), (req/min), (req/h) or (req/day)"
        )
    return unit._replace(scale=None) if series.unit == REQUEST_COUNT else unit


def _convert_to_rate(series: Series, quantity: str) -> Samples:
    """Return requests or bytes per second. A p99 is in milliseconds, and a share of errors stays one."""
    if series.name in COUNTERS:
        rates = np.diff(series.values) / np.diff(series.times)
        if not (rates >= 0).any():
            raise UnusableSeriesError("a counter needs at least two samples")
        return series.times[1:][rates >= 0], rates[rates >= 0]  # A negative rate is a counter reset.
    if quantity == "p99":
        factor = parse_milliseconds(series.unit or re.findall(r"[a-z]+", series.name.lower())[-1])
        if factor is None:
            raise UnusableSeriesError("its unit is unclear; end its name with (ms) or (s)")
        return series.times, series.values * factor
    if series.unit == "share":
        return series.times, series.values
    if quantity in ("requests", "errors"):
        scale, period_s = _find_request_unit(series)
        return series.times, series.values * (scale or 1.0) / (period_s or 1.0)
    unit = _UNIT_PATTERN.findall(f"{series.unit} {series.name.replace('_', ' ')}")[0]
    if factor := get_conversion_factor(unit, "Mbps"):
        return series.times, series.values * factor * UNIT_SCALE["Mbps"] / 8
    if factor := get_conversion_factor(unit, "GB/day"):
        return series.times, series.values * factor * UNIT_SCALE["GB/day"] / _DAY_S
    raise UnusableSeriesError(f"unknown unit {unit!r}; use one such as MB/s, TB/day or Mbps")


def read_rates(topology: Topology, all_series: Iterable[Series]) -> tuple[list[Series], Inputs]:
    """Return the series that are not rates, and the inputs made from the rates: growth rows, histories and notes."""
    others: list[Series] = []
    rates: list[Series] = []
    for series in all_series:
        (rates if _find_quantity(series) else others).append(series)
    if not rates:
        return others, Inputs()
    reader = _RateReader(topology)
    unused: dict[str, list[Series]] = {}
    for series in join_time_ranges(rates):
        try:
            reader.add(series)
        except UnusableSeriesError as reason:
            unused.setdefault(str(reason), []).append(series)
    rows = [row | {"source": _cite(rates[0])} for row in reader.iter_rows()]
    table = table_from_rows(RATES_TABLE, enumerate(rows, 1), COLUMNS["growth"]) if rows else None
    outcomes = tuple(reader.iter_outcomes())
    notes = [format_unused_note(reason, series) for reason, series in unused.items()]
    tables = (("growth", table),) if table else ()
    return others, Inputs(
        tables, notes=(*notes, *reader.notes), rates=tuple(reader.iter_histories()), outcomes=outcomes
    )


def _cite(series: Series) -> str:
    return f"{series.file if '://' in series.file else Path(series.file).name} [M]"


class _Rate(NamedTuple):
    """A series, and its samples in requests or bytes per second."""

    series: Series
    samples: Samples


class _RateReader:
    """Collects the rates by component, and attributes those of a machine to its workloads."""

    def __init__(self, topology: Topology) -> None:
        self.notes: list[str] = []
        self._topology = topology
        self._matcher = SeriesMatcher(topology)
        self._rates: dict[tuple[str, str], list[_Rate]] = {}  # by component and quantity

    def add(self, series: Series) -> None:
        """Record a series, or raise `UnusableSeriesError`."""
        quantity = _find_quantity(series)
        component = self._matcher.find_component(series)
        if quantity in ("requests", *_OUTCOMES) and not (
            isinstance(component, Workload) and component.is_blockchain
        ):
            raise UnusableSeriesError("only the requests to a chain are forecast")
        if not isinstance(component, Machine | Workload):
            raise UnusableSeriesError("it names no machine or workload of the spec")
        device = series.labels.get("device")
        if quantity != "traffic" or device is None or re.fullmatch(PHYSICAL_INTERFACES, device):
            samples = _convert_to_rate(series, quantity)
            self._rates.setdefault((component.name, quantity), []).append(_Rate(series, samples))
        if quantity == "requests" and series.name not in COUNTERS and not _find_request_unit(series).period_s:
            self.notes.append(
                f"{series.file}: {series} has no unit, and is assumed to be requests per second"
            )

    def iter_histories(self) -> Iterator[Measurement]:
        """Yield the total of each component's series of one quantity."""
        for (name, quantity), rates in self._rates.items():
            if quantity in _OUTCOMES:
                continue
            (times, values), _ = self._sum_series(name, quantity)
            plotted_times, plotted_values = thin_history(times, values)
            yield Measurement(
                subject=name,
                resource=quantity,
                part="",
                claim="",
                trend=fit_load_trend(times, values),
                peak=float(values[times > times[-1] - _WEEK_S].max()),
                limit=0.0,
                stated_limit=0.0,
                in_spec=True,
                source=_cite(rates[0].series),
                times=plotted_times,
                values=plotted_values,
                is_synthetic=Path(rates[0].series.file).name == SAMPLE_USAGE_FILE,
                columns=tuple(str(rate.series) for rate in rates),
            )

    def iter_outcomes(self) -> Iterator[Outcome]:
        """Yield the errors and the p99 of each chain. Several counts add up; of other series, the worst counts."""
        for name, quantity in (key for key in self._rates if key[1] in _OUTCOMES):
            rates = self._rates[name, quantity]
            # A count is more exact than a share, and the two cannot be added.
            counts = [rate for rate in rates if quantity == "errors" and rate.series.unit != "share"]
            rates = counts or rates
            step = find_common_step([rate.series for rate in rates])
            times, values = reduce_by_time(
                [rate.samples for rate in rates], np.add if counts else np.maximum, step
            )
            requests = np.zeros(len(times))
            if (name, "requests") in self._rates:
                requests = np.interp(times, *self._sum_series(name, "requests")[0])
            if counts:
                if not requests.any():
                    reason = "errors need the chain's requests beside them, or else the unit %"
                    self.notes.append(format_unused_note(reason, [rate.series for rate in rates]))
                    continue
                values = np.minimum(values / np.where(requests, requests, np.inf), 1.0)
            is_busy = requests >= np.quantile(requests, _BUSY_QUANTILE)
            weights = requests if requests.any() else None
            value = np.median(values[is_busy]) if quantity == "p99" else np.average(values, weights=weights)
            yield Outcome(
                subject=name,
                quantity=quantity,
                value=float(value),
                median=float(np.median(values)),
                days=float(np.ptp(times)) / _DAY_S,
                rate=float(np.median(requests[is_busy])),
                machines=self._topology.workload(name).machines,
            )

    def iter_rows(self) -> Iterator[dict[str, str]]:
        """Yield the peak request rates with their growth, and the mean writes and traffic of one pod."""
        traffic = {}
        for workload in self._topology.all_workloads:
            if (workload.name, "requests") in self._rates:
                yield from self._iter_request_rows(workload)
            if writes := self._list_pod_rates(workload, "writes"):
                yield _build_row(workload, "writes", max(writes) * _DAY_S / UNIT_SCALE["GB/day"], "GB/day")
            if sent := self._list_pod_rates(workload, "traffic"):
                traffic[workload] = 8 * float(np.mean(sent))
        for workload, rate in traffic.items():
            if self._exceeds_uplink(workload, traffic):
                self.notes.append(
                    f"the measured traffic of {workload.name} is not used: it exceeds the uplink, "
                    "so an unknown part of it stays inside the site"
                )
            else:
                yield _build_row(workload, "traffic", rate / UNIT_SCALE["Mbps"], "Mbps")

    def _exceeds_uplink(self, workload: Workload, traffic: dict[Workload, float]) -> bool:
        topology = self._topology
        totals: dict[str, float] = {}
        for other, rate in traffic.items():
            for site in (topology.machine(name).site for name in other.machines):
                totals[site] = totals.get(site, 0.0) + rate
        sites = {topology.machine(name).site for name in workload.machines}
        return any(0 < get_internet_routes(topology).compute_bandwidth(site) < totals[site] for site in sites)

    def _sum_series(self, name: str, quantity: str) -> tuple[Samples, int]:
        """Return the total of a workload's series, and the number of pods that they name."""
        rates = self._rates[name, quantity]
        step = find_common_step([rate.series for rate in rates])
        by_pod: dict[str, list[Samples]] = {}
        for series, samples in rates:
            pod = self._matcher.find_pod(series, name) or series.labels.get("instance", "")
            by_pod.setdefault(pod, []).append(samples)
        if len(by_pod) > 1:
            by_pod.pop("", None)  # the total of the others
        pods = [reduce_by_time(duplicates, np.maximum, step) for duplicates in by_pod.values()]
        return reduce_by_time(pods, np.add), len(by_pod.keys() - {""})

    def _iter_request_rows(self, workload: Workload) -> Iterator[dict[str, str]]:
        (times, values), _ = self._sum_series(workload.name, "requests")
        trend = fit_load_trend(times, values)
        if not trend.level:
            return
        day = str(get_last_sample_date(trend))
        yield _build_row(workload, "requests", trend.level, "requests/s") | {"date": day}
        if trend.fitted:
            slopes = (max(trend.slope + side * trend.slope_margin, 0.0) for side in (-1, 0, 1))
            low, mid, high = (slope / trend.level / UNIT_SCALE["/y"] for slope in slopes)
            interval = {"low": f"{low:f}", "high": f"{high:f}"}
            yield _build_row(workload, "requests-growth", mid, "/y") | interval

    def _list_pod_rates(self, workload: Workload, quantity: str) -> list[float]:
        """Return the mean bytes per second of a workload's pods: from its own series, or from their machines'."""
        if (workload.name, quantity) in self._rates:
            total, pod_count = self._sum_series(workload.name, quantity)
            return [_compute_recent_mean(total) / max(pod_count or workload.replicas, 1)]
        means = []
        for machine in dict.fromkeys(workload.machines):
            if (machine, quantity) not in self._rates:
                continue
            users = self._list_users(machine, quantity)
            rates = self._rates[machine, quantity]
            if quantity == "writes":
                rates = self._select_disk(self._topology.machine(machine), workload, rates)
            if workload.name in users and rates:
                # A bond or a RAID device repeats the bytes of its members.
                means.append(max(_compute_recent_mean(rate.samples) for rate in rates) / len(users))
        return means

    def _list_users(self, machine: str, quantity: str) -> list[str]:
        """Return the workload of each pod that shares a machine's rate: the chains, or else the local writers."""
        counts = place(self._topology).pods_on(machine)
        pods = [self._topology.workload(name) for name, count in counts.items() for _ in range(count)]
        chains = [pod.name for pod in pods if pod.is_blockchain]
        if chains or quantity != "writes":
            return chains
        return [pod.name for pod in pods if pod.local_storage() and not pod.group]

    def _select_disk(self, machine: Machine, workload: Workload, rates: list[_Rate]) -> list[_Rate]:
        """Return the series of the data volume's disk, or else all series except those of other known disks."""
        disk = find_volume_disk(self._topology, machine, workload)
        other_disks = {other.name for other in machine.disks if other is not disk}
        rates = [rate for rate in rates if rate.series.labels.get("device") not in other_disks]
        return [rate for rate in rates if disk and rate.series.labels.get("device") == disk.name] or rates


def _compute_recent_mean(samples: Samples) -> float:
    """Return the mean of the last week, which leaves out an earlier sync."""
    times, values = samples
    return float(values[times > times[-1] - _WEEK_S].mean())


def _build_row(workload: Workload, quantity: str, value: float, unit: str) -> dict[str, str]:
    return {"workload": workload.name, "quantity": quantity, "mid": f"{value:f}", "unit": unit}
