"""Interpret CSV exports of Grafana's Node Exporter Full dashboard (id 1860; revisions of 2021 to 2026).

Its legends name neither the node nor, in most panels, the resource. Grafana puts the panel title in the file name.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import reduce
from pathlib import Path

import numpy as np

from meshlab.base.errors import InputError
from meshlab.capacity.usage.series import Series

_CPU_MODE_PATTERN = re.compile(
    r"(?:busy )?(system|user|nice|iowait|irq|softirq|steal|other|idle)s?(?: - .*)?"
)
_IDLE_CPU_MODES = ("idle", "iowait", "steal")
_MEMORY_SERIES_NAMES = {"used": "node memory used", "total": "node memory total"}
_MOUNT_LEGEND_PATTERN = re.compile(r"(/\S*)(?: - (Available|Free|Size))?")
_SYSTEM_MOUNT_PATTERN = re.compile(
    r"/(boot|dev|etc|proc|run|snap|sys|system|var/run)(/.*)?|/var/lib/kubelet/.+"
)
_GAUGE_SERIES_NAMES = {
    "cpu busy": "node cpu used",
    "ram used": "node memory used",
    "root fs used": "node disk used",
}
_EXPORT_HINT = 'in Grafana, choose Inspect > Data > Data options > "Series joined by time" before downloading'


def from_node_dashboard(series: Sequence[Series]) -> list[Series]:
    """Convert the columns of a known panel into node usage. Return the series of any other file unchanged.

    Raises
    ------
    InputError
        The export lacks the columns that show total use.
    """
    nodes: dict[object, list[Series]] = {}
    for column in series:
        labels = frozenset((key, value) for key, value in column.labels.items() if key != "mountpoint")
        nodes.setdefault(labels, []).append(column)
    return [column for columns in nodes.values() for column in _convert_panel(columns)]


def _convert_panel(series: list[Series]) -> list[Series]:
    """Recognise the panel of one node by its legends and title: CPU, memory, file systems or a gauge."""
    first_column = series[0]
    title = re.sub(r"[\W_]+", " ", Path(first_column.file).stem.lower())
    columns = {item.name.lower(): item for item in series}
    modes = {match[1]: item for name, item in columns.items() if (match := _CPU_MODE_PATTERN.fullmatch(name))}
    if any(item.name.lower().startswith(("busy ", "system - processes")) for item in modes.values()):
        return [_convert_cpu_panel(modes)]
    if any(name.startswith("apps - memory used") for name in columns):
        message = "the detailed memory panel does not show how much memory is reclaimable"
        raise InputError.single(
            first_column.file, message, 'export "Memory Basic" instead', first_column.line
        )
    memory = {name.removeprefix("ram "): item for name, item in columns.items()}
    if "cache + buffer" in memory or ("memory basic" in title and memory.keys() & {"total", "used", "free"}):
        if "used" not in memory:
            raise _make_export_error(first_column, "the column for used memory is missing")
        return [
            replace(memory[key], name=name) for key, name in _MEMORY_SERIES_NAMES.items() if key in memory
        ]
    if all(_MOUNT_LEGEND_PATTERN.fullmatch(item.name) for item in series):
        filesystems = list(_convert_filesystem_panel(series, title))
        if not filesystems:
            message = f"it has only boot or virtual file systems, such as {first_column.name}"
            raise _make_export_error(first_column, message)
        return filesystems
    for gauge, name in _GAUGE_SERIES_NAMES.items():
        if f"{gauge} data" in title and len(series) == 1 and _is_unnamed_percentage(first_column):
            labels = dict(first_column.labels)
            if gauge == "root fs used":
                labels["mountpoint"] = "/"
            return [replace(_as_share(first_column), name=name, labels=labels)]
    return series


def _make_export_error(column: Series, message: str) -> InputError:
    return InputError.single(column.file, message, _EXPORT_HINT, column.line)


def _convert_cpu_panel(modes: Mapping[str, Series]) -> Series:
    """Return the busy share. The modes add up to 1, or to 100 per core in older revisions."""
    first_column = next(iter(modes.values()))
    if missing_modes := [mode for mode in ("system", "user", "idle") if mode not in modes]:
        message = f"total CPU use is unknown without the columns for {' and '.join(missing_modes)} time"
        raise _make_export_error(first_column, message)
    times = reduce(np.intersect1d, (modes[mode].times for mode in ("system", "user", "idle")))
    values = {mode: np.interp(times, item.times, item.values) for mode, item in modes.items()}
    total = np.sum(list(values.values()), axis=0)
    busy = np.sum([column for mode, column in values.items() if mode not in _IDLE_CPU_MODES], axis=0)
    valid = total > 0
    if not valid.any():
        raise _make_export_error(first_column, "no row has all CPU modes")
    share = busy[valid] / total[valid]
    return replace(first_column, name="node cpu used", times=times[valid], values=share, unit="share")


def _convert_filesystem_panel(series: Sequence[Series], title: str) -> Iterator[Series]:
    """Convert columns named like ``/var`` or ``/var - Available``. Without a suffix, the title gives the role."""
    names = {raw_column.name for raw_column in series}
    has_var = any(name.partition(" - ")[0] == "/var" for name in names)
    default_role = "available" if re.search(r"\b(available|avail|free)\b", title) else "used"
    for raw_column in series:
        mount, _, suffix = raw_column.name.partition(" - ")
        if _SYSTEM_MOUNT_PATTERN.fullmatch(mount):
            continue
        if suffix == "Free" and names & {mount, f"{mount} - Available"}:
            continue  # unlike the available space, it includes the blocks reserved for root
        role = suffix.lower().replace("size", "capacity")
        if not role:
            role = "available" if f"{mount} - Free" in names else default_role
        column = _as_share(raw_column) if "used basic" in title else raw_column
        if role == "available":
            always_full = not column.values.any()
        else:
            always_full = column.unit == "share" and float(column.values.min()) >= 1
        if mount == "/" and has_var and always_full:
            continue  # Talos' root is a read-only image
        yield replace(column, name=f"node disk {role}", labels={**raw_column.labels, "mountpoint": mount})


def _is_unnamed_percentage(series: Series) -> bool:
    """Gauges have no legend, so their header is ``Value``, a set of labels or the query."""
    unnamed = not series.name or "node_" in series.name
    return unnamed and series.unit in ("", "share") and float(series.values.max()) <= 100


def _as_share(series: Series) -> Series:
    """Convert percentages that were exported without formatting."""
    return series if series.unit else replace(series, values=series.values / 100, unit="share")
