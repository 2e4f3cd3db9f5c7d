"""Compare measured usage with requests and limits, and list the caveats of forecasts based on it."""

from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from datetime import date
from typing import Any

from meshlab.capacity.usage.limits import (
    SHARED_FILE_SYSTEM,
    find_component,
    format_resource_name,
    get_effective_limit,
    list_measurements,
)
from meshlab.capacity.usage.readings import list_measured_requests
from meshlab.capacity.usage.sampling import get_last_sample_date
from meshlab.capacity.usage.trend import MIN_DAYS, MIN_PEAKS
from meshlab.model import Machine, Topology, Workload
from meshlab.model.chains.serving import list_members
from meshlab.model.inputs import Measurement, Trend
from meshlab.model.resolved_design import resolve
from meshlab.model.scheduling import place
from meshlab.model.scheduling.redundancy import first_few
from meshlab.simulate.verdict.rates import find_request_limit

NEARLY_FULL_FRACTION = 0.85
_LISTED_WARNINGS = 3


@dataclass(frozen=True)
class UsageRow:
    """A measurement with its request (per pod for a workload) and its limit; None where there is none.

    For the requests to a chain, `requested` is the stated peak, and the limit is that of all its replicas.
    """

    measurement: Measurement
    resource: str
    requested: float | None
    limit: float | None

    @property
    def label(self) -> str:
        """The resource and its component."""
        return f"{self.resource} of {self.measurement.subject}"

    @property
    def planned_trend(self) -> Trend:
        """The trend that forecasts follow. A stated peak above the measured one grows at the same relative rate."""
        trend = self.measurement.trend
        if self.resource != "requests" or not 0 < trend.level < (self.requested or 0.0):
            return trend
        scale = (self.requested or 0.0) / trend.level
        return replace(
            trend,
            level=scale * trend.level,
            slope=scale * trend.slope,
            slope_margin=scale * trend.slope_margin,
        )

    @property
    def unit(self) -> str:
        return {"cores": "cores", "requests": "requests/s"}.get(self.measurement.resource, "B")

    def to_dict(self) -> dict[str, Any]:
        """Return JSON data in cores or bytes. Growth is None if the history is too short."""
        measurement = self.measurement
        trend = asdict(measurement.trend)
        return {
            "component": measurement.subject,
            "resource": self.resource,
            "unit": self.unit,
            "requested": self.requested,
            "peak": measurement.peak,
            "limit": self.limit,
            "growth_per_day": measurement.trend.slope if measurement.trend.fitted else None,
            **{key: trend[key] for key in ("history_days", "pattern", "steps")},
            "last_sample": str(get_last_sample_date(measurement.trend)),
            "source": measurement.source.partition(" [")[0],  # without its tag
            "synthetic": measurement.is_synthetic,
        }


def usage_rows(topology: Topology) -> tuple[UsageRow, ...]:
    """Return one row per measurement."""
    rows = []
    for measurement in list_measurements(topology):
        component = find_component(topology, measurement.subject)
        requested = None
        if isinstance(component, Workload):
            sizes = {volume.name: volume.size for volume in component.claims}
            requested = (
                sizes.get(measurement.part) if measurement.part else getattr(component, measurement.resource)
            )
        elif isinstance(component, Machine):
            requested = place(topology).requested(component.name).get(measurement.resource)
        rows.append(
            UsageRow(
                measurement,
                format_resource_name(topology, measurement),
                requested,
                get_effective_limit(topology, measurement) or None,
            )
        )
    for measurement in list_measured_requests(topology):
        chain = topology.workload(measurement.subject)
        stated = sum(member.requests_per_second for member in list_members(topology, chain))
        limit = find_request_limit(resolve(topology), chain.name)
        rows.append(UsageRow(measurement, "requests", stated or None, limit))
    return tuple(rows)


def usage_warnings(rows: Sequence[UsageRow]) -> Iterator[str]:
    """Yield the resources that are nearly full, fullest first, and the workloads that use more than they request."""
    shares = [(row.measurement.peak / row.limit, row) for row in rows if row.limit]
    shares.sort(key=lambda pair: -pair[0])
    nearly_full = [(share, row) for share, row in shares if share > NEARLY_FULL_FRACTION]
    for share, row in nearly_full[:_LISTED_WARNINGS]:
        verb = "is" if row.measurement.trend.pattern == "current" else "peaked"
        yield f"{row.label} {verb} at {100 * share:.0f} % of its limit"
    if other_labels := [row.label for _, row in nearly_full[_LISTED_WARNINGS:]]:
        yield f"also above {100 * NEARLY_FULL_FRACTION:.0f} % of their limit: {first_few(other_labels)}"
    exceeded_requests = [
        row.label
        for row in rows
        if not row.limit and row.requested is not None and row.measurement.peak > row.requested
        if row.resource != "requests"
    ]
    if exceeded_requests:
        yield f"use exceeds the request: {first_few(exceeded_requests)}"


def usage_notes(rows: Sequence[UsageRow], day: date, horizon_days: float) -> Iterator[str]:
    """Yield the caveats of the measured forecasts."""
    notes: dict[str, list[str]] = {}
    for row in rows:
        for text in _iter_caveats(row, day):
            notes.setdefault(text, []).append(row.label)
    yield from (f"{text}: {first_few(labels)}" for text, labels in notes.items())
    spans = [row.measurement.trend.history_days for row in rows if row.measurement.trend.fitted]
    if spans and horizon_days > 3 * min(spans):
        yield f"the shortest history is {min(spans):.0f} days; dates much further ahead assume that its trend continues"


def _iter_caveats(row: UsageRow, day: date) -> Iterator[str]:
    trend = row.measurement.trend
    last_sample = get_last_sample_date(trend)
    if trend.pattern == "current":
        yield "current use only, so peaks and growth were not measured"
    if trend.pattern == "too-short":
        yield f"too little history to measure growth (needs {MIN_DAYS} days, with samples on {MIN_PEAKS})"
    if row.measurement.resource == "storage" and not row.limit:
        yield "no forecast because the capacity is unknown"
    if abs(day - last_sample).days > 7:
        yield f"the last sample is from {last_sample}, not near {day}"
    if row.measurement.part == SHARED_FILE_SYSTEM:
        yield "far larger than its claim, so treated as a shared file system"
    if trend.pattern == "irregular":
        yield "too irregular for a plausible trend, so its highest value is used"
    if trend.steps > 0:
        yield "a one-off jump was not counted as growth and is assumed not to recur"
    if trend.pattern == "sawtooth":
        yield "regular pruning is assumed to continue"
