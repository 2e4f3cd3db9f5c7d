"""Select the usage time series of one cluster, and reject input that mixes series from several clusters."""

from collections.abc import Iterator, Sequence
from itertools import combinations

import numpy as np

from meshlab.base.errors import InputError
from meshlab.capacity.usage.series import Series
from meshlab.prometheus.clusters import (
    REPLICA_LABELS,
    MixedClusters,
    SampledSeries,
    detect_mixed_clusters,
    normalize_label,
)
from meshlab.prometheus.selector import Selector

_IDENTITY_LABELS = {
    "kubelet_volume_stats_": ("persistentvolumeclaim", "namespace"),
    "container_memory_": ("pod", "namespace", "container"),
    "node_memory_": ("instance",),
    "node_filesystem_": ("instance", "mountpoint", "device"),
}
"""The labels that identify an object within one cluster, by metric prefix. The first label is required."""
# Labels of a scrape target or container, which can differ for one object within a cluster.
_TARGET_LABELS = (
    "instance",
    "node",
    "job",
    "service",
    "endpoint",
    "metrics_path",
    "pod",
    "id",
    "name",
    "image",
)
_INTRA_CLUSTER_LABELS = {normalize_label(label) for label in (*_TARGET_LABELS, *REPLICA_LABELS)}
_RELATIVE_TOLERANCE = 0.05
_MAX_COMPARED_SERIES = 60


def select(series: Sequence[Series], selector: Selector) -> list[Series]:
    """Return the matching series. A matcher does not apply to a file that never has its label.

    Raises
    ------
    InputError
        No series has the requested value.
    """
    selected = list(series)
    for matcher in selector:
        pairs = [(candidate, _get_label(candidate, matcher.label)) for candidate in selected]
        files = {candidate.file for candidate, value in pairs if value}
        if files and not any(matcher.matches(value) for _, value in pairs):
            values = ", ".join(sorted({f'"{value}"' for _, value in pairs if value})[:12])
            hint = f"label {matcher.label} has the values {values}"
            raise InputError.single(min(files), f"no series matches {matcher}", hint)
        selected = [
            candidate for candidate, value in pairs if candidate.file not in files or matcher.matches(value)
        ]
    return selected


def _get_label(series: Series, label: str) -> str:
    return next(
        (value for name, value in series.labels.items() if normalize_label(name) == normalize_label(label)),
        "",
    )


def require_one_cluster(series: Sequence[Series]) -> None:
    """Raise an `InputError` that names the distinguishing label if the series come from several clusters."""
    mixed = detect_mixed_clusters(
        [SampledSeries(candidate.name, candidate.labels, candidate.times) for candidate in series]
    )
    if mixed:
        files = {candidate.file for candidate in series}
        raise mixed.error(files.pop() if len(files) == 1 else "usage")
    # Within one cluster, an object cannot have two sizes at once. This finds cluster labels of any name.
    for first, second in _pair_by_object(series):
        labels = _list_possible_cluster_labels(first, second)
        if labels and _have_conflicting_values(first, second):
            label = labels[0]
            values = {candidate.labels.get(label, "") for candidate in series if candidate.name == first.name}
            raise MixedClusters(label, tuple(sorted(values))).error(first.file)
        # Memory is not compared across files: an export's samples differ from the hourly peaks of a query.
        is_comparable = first.file != second.file and "memory" not in first.name
        if is_comparable and _have_conflicting_values(first, second):
            message = f"{second} has other values for the same times in {first.file}"
            raise InputError.single(second.file, message, "pass the measurements of only one cluster")


def _list_possible_cluster_labels(first: Series, second: Series) -> list[str]:
    """Return the labels in which two series of one object differ, except those that vary within a cluster."""
    names = {name for name, _ in first.labels.items() ^ second.labels.items()}
    if first.file != second.file:  # one query may have dropped labels that the other kept
        names &= first.labels.keys() & second.labels.keys()
    # Some scrape configurations copy all node labels, such as kubernetes_io_hostname.
    return sorted(
        name for name in names if normalize_label(name) not in _INTRA_CLUSTER_LABELS and "_io_" not in name
    )


def _pair_by_object(series: Sequence[Series]) -> Iterator[tuple[Series, Series]]:
    """Yield the pairs of series that measure the same metric of the same volume, container or node."""
    objects: dict[tuple[str | None, ...], list[Series]] = {}
    for candidate in series:
        for prefix, identity in _IDENTITY_LABELS.items():
            if candidate.name.startswith(prefix) and identity[0] in candidate.labels:
                key = (candidate.name, *map(candidate.labels.get, identity))
                objects.setdefault(key, []).append(candidate)
    for group in objects.values():
        yield from combinations(group[:_MAX_COMPARED_SERIES], 2)


def _have_conflicting_values(first: Series, second: Series) -> bool:
    """Return whether most simultaneous samples differ by more than `_RELATIVE_TOLERANCE`."""
    overlap = (first.times >= second.times[0]) & (first.times <= second.times[-1])
    if overlap.sum() < min(4, max(len(first.times), len(second.times))):  # a pod that moved overlaps briefly
        return False
    interpolated_values = np.interp(first.times[overlap], second.times, second.values)
    return bool(np.isclose(first.values[overlap], interpolated_values, rtol=_RELATIVE_TOLERANCE).mean() < 0.5)
