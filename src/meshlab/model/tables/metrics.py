"""The table of this system's Prometheus metrics, which the alerts, triage and capacity planning share."""

import csv
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from functools import cache, lru_cache

from meshlab.model.data_files import read_bundled_csv
from meshlab.model.profiles import CHAINS
from meshlab.model.profiles.client_plugins import load_plugin_clients

MIN_FREE_FRACTION = 0.05
"""A volume with less free space is nearly full."""
_SECONDS_BY_UNIT = {"seconds": 1.0, "ms": 1e-3, "ns": 1e-9}


@dataclass(frozen=True)
class Metric:
    """A row of ``data/metrics.csv``.

    Attributes
    ----------
    name
        ``*`` stands for a part that varies, such as an RPC method.
    system
        What it describes: a chain's role, ``vault``, ``etcd``, ``node``, ``volume``, ``container`` and so on.
    quantity
        What it measures. All programs that measure the same thing share it.
    unit
        A cumulative counter has the unit ``count``.
    worse
        ``higher`` or ``lower``. Empty if a change alone is no sign of a fault.
    selector
        The label matchers with which triage fetches it. Empty if triage does not fetch it as it is.
    condition, event, level, symptom
        When a series shows a fault, and the kind, level and text of that event. The conditions are ``zero``,
        ``one``, ``rises``, ``above NUMBER``, and ``time`` for a value that is the time of an event.
    """

    name: str
    system: str = ""
    program: str = ""
    quantity: str = ""
    unit: str = ""
    worse: str = ""
    selector: str = ""
    condition: str = ""
    event: str = ""
    level: str = ""
    symptom: str = ""
    meaning: str = ""

    @property
    def scale(self) -> float:
        """The factor that converts a time to seconds; 1 for any other unit."""
        return _SECONDS_BY_UNIT.get(self.unit, 1.0)

    @property
    def is_progress(self) -> bool:
        """Whether the states of a chain's replica are derived from it."""
        return self.quantity in (
            "height",
            "network-height",
            "head-time",
            "lag",
            "peers",
            "finalized",
            "verdicts",
        )

    @property
    def can_show_requests(self) -> bool:
        """Whether it can count requests or their failures. Any metric outside the table can."""
        if self.system in CHAINS:
            return self.quantity in ("requests", "errors")
        return self.system in ("", "proxy") or self.program == "blackbox-exporter"

    @property
    def base_unit(self) -> str:
        """The unit of a value that was multiplied by `scale`."""
        return "seconds" if self.unit in _SECONDS_BY_UNIT else self.unit


@cache
def load_metrics() -> tuple[Metric, ...]:
    """Return the rows of ``data/metrics.csv``, with those of the chains and of plug-ins' clients."""
    bundled = tuple(Metric(**row) for row in csv.DictReader(read_bundled_csv("metrics.csv").splitlines()))
    return *bundled, *_iter_plugin_metrics(bundled)


def _iter_plugin_metrics(bundled: Sequence[Metric]) -> Iterator[Metric]:
    """Yield the metrics that plug-ins name. Each has the unit of that quantity in the chain's default client."""
    for client in load_plugin_clients():
        default = next(item for item in CHAINS[client.role].deployment.containers if item.name == client.name)
        if client.metrics:
            for quantity, name in client.metrics.names.items():
                rows = (row for row in bundled if (row.program, row.quantity) == (default.program, quantity))
                like = next(rows, Metric(name, client.role, quantity=quantity, selector="{}"))
                yield replace(like, name=name, program=client.metrics.program)


def find_metric(program: str, quantity: str) -> Metric | None:
    """Return a program's first metric for a quantity; None if it has none.

    Examples
    --------
    >>> find_metric("etcd", "has-leader").name
    'etcd_server_has_leader'
    """
    return next((row for row in load_metrics() if (row.program, row.quantity) == (program, quantity)), None)


@lru_cache(10_000)
def identify_metric(name: str) -> Metric:
    """Return the row of a series' name. That of an unknown series has only the name.

    A statistic of a latency, such as ``NAME:p99``, has the metric's row.

    Examples
    --------
    >>> identify_metric("etcd_disk_wal_fsync_duration_seconds:p99").quantity, identify_metric("free_lunches").quantity
    ('latency', '')
    """
    rows = load_metrics()
    matches = [row for row in rows if fnmatchcase(name, row.name)] or [
        row for row in rows if row.quantity in ("latency", "transit-time") and name.startswith(f"{row.name}:")
    ]
    return matches[0] if matches else Metric(name)
