"""Combine the series of each volume, machine, workload and etcd into one fitted measurement.

Series are grouped by their target: a component's resource. Each has a role, such as the used amount, the free
amount or the limit. All are converted to the amount used. Duplicates of a series are reduced to their maximum,
a pod's containers and CPUs are summed, then the pods are summed, and a trend is fitted to that total.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import numpy as np

from meshlab.capacity.progress import Progress, StepCounter
from meshlab.capacity.usage.limits import (
    SHARED_FILE_SYSTEM,
    find_component,
    get_filled_disk_size,
    get_spec_limit,
)
from meshlab.capacity.usage.matching import MeasurementTarget, SeriesMatch, SeriesMatcher, UnusableSeriesError
from meshlab.capacity.usage.sample import SAMPLE_USAGE_FILE
from meshlab.capacity.usage.series import METRICS_API, UNUSED, Series
from meshlab.capacity.usage.trend import Values, fit_load_trend, fit_trend, smooth_by_median
from meshlab.model import Topology, Workload
from meshlab.model.inputs import ContainerUse, Measurement
from meshlab.prometheus.services import ServiceAddress

PLOTTED_POINTS = 400
_WEEK_S = 604_800.0
_MIN_CYCLE_S = 23 * 3_600.0
"""A day of hourly samples."""
_TROUGH_QUANTILE = 0.05
_MAX_BURST_STEP_S = 300.0
_MAX_PLAUSIBLE_SHARE = 2.0
"""A running pod cannot have used this multiple of the largest machine."""
_VIRTUAL_FILE_SYSTEMS = ("tmpfs", "overlay", "squashfs", "ramfs", "rootfs", "vfat")
Samples = tuple[Values, Values]
"""Unix times and the values at those times."""
_IDLE_CPU_MODES = ("idle", "iowait", "steal")
_NO_POD = ""
"""The pod of a series that measures a machine, a volume or all pods of a workload."""
_Group = list[tuple[SeriesMatch, Series]]
"""The series of one target, each with its role and pod."""


class _Summand(NamedTuple):
    """The labels of a series that is added to the others of its pod. Series with equal ones are duplicates."""

    container: str | None = None
    cpu: str | None = None
    mode: str | None = None


def measure(
    topology: Topology, series: Iterable[Series], progress: Progress | None = None
) -> tuple[tuple[Measurement, ...], tuple[str, ...]]:
    """Return the measurements, and a note for each file and reason that left series unused."""
    matcher = SeriesMatcher(topology)
    groups: dict[MeasurementTarget, _Group] = {}
    unused_series: dict[tuple[str, str], list[Series]] = {}
    for time_series in join_time_ranges(series):
        labels = time_series.labels
        if labels.get("fstype") in _VIRTUAL_FILE_SYSTEMS or labels.get("mode") in _IDLE_CPU_MODES:
            continue
        try:
            match = matcher.match(time_series)
            groups.setdefault(match.target, []).append((match, time_series))
        except UnusableSeriesError as reason:
            unused_series.setdefault((time_series.file, str(reason)), []).append(time_series)
    measurements = []
    steps = StepCounter(len(groups), progress)
    spec_machines = frozenset(machine.name for machine in topology.machines)
    mounts: dict[tuple[str, str], str] = {}
    # Within each (subject, resource), the shortest mount point comes first, so it wins over its bind mounts.
    for target in sorted(groups, key=lambda one: (one.subject, one.resource, len(one.part), one)):
        group = groups[target]
        steps.begin(target.subject)
        _, first_series = group[0]
        device = first_series.labels.get("device")
        if device and mounts.setdefault((target.subject, device), target.part) != target.part:
            continue  # a bind mount of a file system that is already measured
        try:
            measurement = _build_measurement(topology, target, _prefer_history(group))
            measurements.append(replace(measurement, spec_machines=spec_machines))
        except UnusableSeriesError as reason:
            unused_series.setdefault((first_series.file, str(reason)), []).append(first_series)
    steps.end()
    notes = [format_unused_note(reason, skipped) for (_, reason), skipped in unused_series.items()]
    return tuple(measurements), tuple(notes)


def _prefer_history(group: _Group) -> _Group:
    """Drop samples of the metrics API where there is a history. They are measured differently and would distort it."""
    history = [(match, series) for match, series in group if series.labels.get("job") != METRICS_API]
    return history if any(match.role != "limit" for match, _ in history) else group


def format_unused_note(reason: str, series: Sequence[Series]) -> str:
    first_series = series[0]
    suffix = f" and {len(series) - 1} more" if len(series) > 1 else ""
    line_suffix = f":{first_series.line}" if first_series.line else ""
    return f"{first_series.file}{line_suffix}{UNUSED}series {first_series}{suffix}: {reason}"


def join_time_ranges(series: Iterable[Series]) -> Iterator[Series]:
    """Join the parts of series that were queried in several time ranges."""
    segments_by_series: dict[object, list[Series]] = {}
    for segment in series:
        segments_by_series.setdefault(
            (segment.file, segment.name, segment.unit, *sorted(segment.labels.items())), []
        ).append(segment)
    for segments in segments_by_series.values():
        times, values = reduce_by_time([(segment.times, segment.values) for segment in segments], np.maximum)
        yield replace(segments[0], times=times, values=values)


def reduce_by_time(sample_sets: Sequence[Samples], reducer: np.ufunc, step: float = 0.0) -> Samples:
    """Reduce the samples that have the same time, after rounding times down to a multiple of `step`."""
    times, values = (np.concatenate(column) for column in zip(*sample_sets, strict=True))
    times = times // step * step if step else times
    if (times[1:] > times[:-1]).all():
        return times, values
    order = np.argsort(times, kind="stable")
    distinct_times, starts = np.unique(times[order], return_index=True)
    return distinct_times, reducer.reduceat(values[order], starts)


def _resolve_size_role(group: _Group) -> _Group:
    """Read a "size" as the capacity if there is also a used or free series, and otherwise as the amount of data."""
    role = "limit" if any(match.role in ("used", "free") for match, _ in group) else "used"
    return [(match._replace(role=role) if match.role == "size" else match, series) for match, series in group]


def _select_usage(group: _Group) -> _Group:
    """Return the series that show the use: used amounts and counters, or else free amounts."""
    used = [(match, series) for match, series in group if match.role in ("used", "counter")]
    usage = used or [(match, series) for match, series in group if match.role == "free"]
    if not usage:
        raise UnusableSeriesError("it is a limit without a matching usage series")
    # cAdvisor reports each pod's total in addition to its containers.
    of_containers = [
        (match, series) for match, series in usage if series.labels.get("container", "") not in ("", "POD")
    ]
    return of_containers or usage


def _group_by_pod(resource: str, usage: _Group, capacity: Samples) -> dict[str, dict[_Summand, Samples]]:
    """Return the amounts that add up to each pod's use, at common times."""
    step = find_common_step([series for _, series in usage])
    pods: dict[str, dict[_Summand, list[Samples]]] = {}
    for match, series in usage:
        summand = _Summand()
        if resource != "storage":
            labels = series.labels
            summand = _Summand(labels.get("container"), labels.get("cpu"), labels.get("mode"))
        used = _convert_to_used(match, series, capacity)
        pods.setdefault(match.pod, {}).setdefault(summand, []).append(used)
    if len(pods) > 1:
        pods.pop(_NO_POD, None)  # the total of the others
    return {
        name: {summand: reduce_by_time(duplicates, np.maximum, step) for summand, duplicates in pod.items()}
        for name, pod in pods.items()
    }


def _cite(file: str, is_synthetic: bool) -> str:
    """Return the source of a measurement. The tag [M] means measured, and [T] stated."""
    is_server = "://" in file or ServiceAddress.parse(file)
    location = file if is_server else Path(file).name
    return f"{location} (synthetic) [T]" if is_synthetic else f"{location} [M]"


def _build_measurement(topology: Topology, target: MeasurementTarget, group: _Group) -> Measurement:
    subject, resource = target.subject, target.resource
    group = _resolve_size_role(group)
    usage = _select_usage(group)

    spec_limit = get_spec_limit(topology, subject, resource, target.part)
    if limits := [(series.times, series.values) for match, series in group if match.role == "limit"]:
        capacity_times, capacities = reduce_by_time(limits, np.minimum)
    else:
        deployed_size = get_filled_disk_size(topology, subject, resource, target.part) or spec_limit
        capacity_times, capacities = np.zeros(1), np.array([deployed_size])
    if not capacities[-1] and subject not in topology:
        raise UnusableSeriesError(
            "the volume belongs to no workload of the spec, and its capacity was not measured"
        )
    measured_limit = float(capacities[-1]) if limits else 0.0
    # A capacity over twice the claim is that of the underlying file system, as with NFS.
    if target.claim and measured_limit > 2 * spec_limit > 0:
        target = target._replace(part=SHARED_FILE_SYSTEM)
        spec_limit = 0.0

    pods = _group_by_pod(resource, usage, (capacity_times, capacities))
    pod_totals = [reduce_by_time(list(pod.values()), np.add) for pod in pods.values()]
    if not any(len(pod_times) for pod_times, _ in pod_totals):
        raise UnusableSeriesError("a counter needs at least two samples")
    times, values, counts = _sum_pods(pod_totals)
    week_start = times[-1] - _WEEK_S
    peak = max(
        float(pod_values[pod_times >= week_start].max(initial=0.0)) for pod_times, pod_values in pod_totals
    )
    component = find_component(topology, subject)
    # Only the CPU and memory of a workload are divided among pods and containers.
    workload = component if isinstance(component, Workload) and resource != "storage" else None
    pods_per_series = max(len(workload.bound), 1) if workload and _NO_POD in pods else 1
    pod_series = [pod_values / pods_per_series for _, pod_values in pod_totals if len(pod_values)]

    _, first_series = usage[0]
    is_synthetic = Path(first_series.file).name == SAMPLE_USAGE_FILE
    plotted_times, plotted_values = thin_history(times, values)
    fit = fit_trend if resource == "storage" else fit_load_trend
    measurement = Measurement(
        *target,
        trend=fit(times, values),
        peak=peak / pods_per_series,
        limit=measured_limit,
        stated_limit=spec_limit,
        in_spec=component is not None,
        source=_cite(first_series.file, is_synthetic),
        times=plotted_times,
        values=plotted_values,
        columns=tuple(str(series) for _, series in group),
        pod_maximum=max(float(pod_values.max()) for pod_values in pod_series),
        pod_p95=max(map(_find_p95, pod_series)),
        is_pod_mean=pods_per_series > 1,
        is_synthetic=is_synthetic,
    )
    if resource == "cores" and times[-1] - times[0] >= _MIN_CYCLE_S:
        is_recent = times >= week_start
        running = int(counts[is_recent].max())
        use_per_pod = np.sort((values / counts)[is_recent])
        trough = running * float(use_per_pod[int(_TROUGH_QUANTILE * len(use_per_pod))])
        measurement = replace(measurement, trough=trough, measured_pods=running * pods_per_series)
    if workload is None:
        return measurement

    if _NO_POD not in pods:
        _require_plausible(topology, workload, measurement)
        pod_trend = fit_load_trend(times, values / counts) if np.ptp(counts) else None
        measurement = replace(measurement, pod_count=int(counts.max()), pod_trend=pod_trend)
    bursts = [series for match, series in group if match.role == "burst"]
    containers = tuple(_measure_containers(list(pods.values()), bursts, pods_per_series))
    if bursts and containers:
        measurement = replace(measurement, pod_p95=sum(container.p95 for container in containers))
    is_finely_sampled = len(times) > 1 and float(np.median(np.diff(times))) <= _MAX_BURST_STEP_S
    return replace(measurement, containers=containers, shows_bursts=bool(bursts) or is_finely_sampled)


def thin_history(times: Values, values: Values) -> tuple[tuple[float, ...], tuple[float, ...]]:
    """Return at most `PLOTTED_POINTS` times, and the highest value from each to the next."""
    starts = np.arange(0, len(times), -(-len(times) // PLOTTED_POINTS))  # `-(-a // b)` rounds up.
    return tuple(times[starts].tolist()), tuple(np.maximum.reduceat(values, starts).tolist())


def _require_plausible(topology: Topology, workload: Workload, measurement: Measurement) -> None:
    resource = measurement.resource
    if not workload.machines or measurement.pod_maximum <= get_spec_limit(
        topology, workload.machines[0], resource
    ):
        return
    sizes = [get_spec_limit(topology, machine.name, resource) for machine in topology.machines]
    if all(sizes) and measurement.pod_maximum > _MAX_PLAUSIBLE_SHARE * max(sizes):
        raise UnusableSeriesError(
            f"it is implausible that a pod of {workload.name} used {measurement.pod_maximum / max(sizes):,.0f} times "
            f"the {resource} of the largest machine; check the unit and the query"
        )


def _find_p95(values: Values) -> float:
    """Return the interpolated 95th percentile. `np.quantile` has a large overhead on short arrays."""
    return float(np.interp(0.95 * (len(values) - 1), np.arange(len(values)), np.sort(values)))


def _measure_containers(
    pods: Sequence[dict[_Summand, Samples]], bursts: Sequence[Series], pods_per_series: int
) -> Iterator[ContainerUse]:
    """Yield the use of each container."""
    by_name: dict[str, list[Samples]] = {}
    for pod in pods:
        for name in {key.container for key, (times, _) in pod.items() if key.container and len(times)}:
            per_cpu = [samples for key, samples in pod.items() if key.container == name]
            by_name.setdefault(name, []).append(reduce_by_time(per_cpu, np.add))
    for name, samples in sorted(by_name.items()):
        samples += [(one.times, one.values) for one in bursts if one.labels.get("container") == name]
        maximum = max(float(values.max()) for _, values in samples)
        p95 = max(_find_p95(values) for _, values in samples)
        first_time = min(times[0] for times, _ in samples)
        last_time = max(times[-1] for times, _ in samples)
        days = float(last_time - first_time) / 86_400
        yield ContainerUse(name, maximum / pods_per_series, p95 / pods_per_series, days)


def find_common_step(series: Sequence[Series]) -> float:
    """Return the seconds between samples, to which several series are aligned; 0 if there is nothing to align."""
    if len(series) < 2:
        return 0.0
    intervals = np.concatenate([np.diff(one.times) for one in series])
    return float(np.round(np.median(intervals))) if len(intervals) else 0.0


def _sum_pods(pods: Sequence[Samples]) -> tuple[Values, Values, Values]:
    """Return times, totals and pod counts, without counting both the old and the new pods during a rollout."""
    if len(pods) == 1:
        return *pods[0], np.ones(len(pods[0][0]))
    times, total = reduce_by_time(pods, np.add)
    _, count = reduce_by_time([(pod_times, np.ones(len(pod_times))) for pod_times, _ in pods], np.add)
    # Scale the total down where the pod count exceeds its median over five samples.
    lasting_count = np.minimum(smooth_by_median(count), count)
    return times, total * (lasting_count / count), lasting_count


def _convert_to_used(match: SeriesMatch, series: Series, capacity: Samples) -> Samples:
    """Convert a counter, a share or a free amount to the amount used, against the capacity at each time."""
    times = series.times
    values = series.values
    resource = match.target.resource
    if match.role == "counter":
        rate = np.diff(values) / np.diff(times)
        # A negative rate is a counter reset.
        return times[1:][rate >= 0], rate[rate >= 0]
    capacity_times, capacities = capacity
    limit = capacities[np.maximum(np.searchsorted(capacity_times, times, side="right") - 1, 0)]
    if (series.unit == "share" or match.role == "free") and not limit.all():
        raise UnusableSeriesError(
            "a percentage or a free amount needs a capacity, in the spec or as a series"
        )
    if not series.unit and "_bytes" not in series.name:
        # Values below 100 kB are unlikely to be bytes, and values far above the core count unlikely to be cores.
        too_small = resource != "cores" and values.max() < 1e5
        if too_small or (resource == "cores" and values.max() > 1.5 * limit.max() > 0):
            raise UnusableSeriesError(
                "the unit is unclear; put it in the column name, as in `disk (GiB)` or `cpu (%)`"
            )
    values = values * limit if series.unit == "share" else values
    return times, np.maximum(limit - values, 0.0) if match.role == "free" else values
