"""The chains' part of the N+1 forecast: when each chain stops surviving the losses of its level, and why."""

from dataclasses import dataclass, field
from datetime import date as Date
from datetime import timedelta

from meshlab.model.chains.load import FULL
from meshlab.model.resolved_design import ResolvedDesign
from meshlab.simulate.verdict.end_day import find_end_day
from meshlab.simulate.verdict.finding import Finding
from meshlab.simulate.verdict.headlines import describe_condition, describe_finding
from meshlab.simulate.verdict.row import Resource, Status
from meshlab.simulate.verdict.table import get_loss_table

REQUEST_LOAD = "request load"
"""The `limited_by` of a pool whose chain loses N+1 capacity."""
_QUANTILES = (0.95, 0.5, 0.05)
_HARDWARE = (Resource.PORT, Resource.UPLINK, Resource.DISK)


@dataclass(frozen=True)
class Overload:
    """A chain that may lose N+1 capacity within the horizon, to the loss of `domain` and a lack of `resource`.

    `earliest`, `date` and `latest` are the first day at fast, median and slow growth; None is beyond the horizon.
    `finding` is the one that fails on `date`, or else on `earliest`.
    """

    workload: str
    domain: str
    resource: str
    earliest: Date
    date: Date | None
    latest: Date | None
    summary: str
    finding: Finding = field(repr=False, compare=False)


def list_overloads(design: ResolvedDesign, last_day: int, growth: float = 1.0) -> tuple[Overload, ...]:
    """Return the chains that may lose N+1 capacity within `last_day` days: the earliest first, and then the worst."""
    services = (service for service in design.spec.platform.chain_services if service.machines)
    overloads = (_find_overload(design, service.main.name, last_day, growth) for service in services)
    return tuple(sorted(filter(None, overloads), key=_rank))


def _rank(overload: Overload) -> tuple[Date, int, float]:
    row = overload.finding.deciding_row
    assert row is not None
    size_of_loss = row.loss.level or 0
    return overload.date or Date.max, size_of_loss, -row.failed_fraction


def _find_overload(design: ResolvedDesign, service: str, last_day: int, growth: float) -> Overload | None:
    fast, median, slow = (
        find_end_day(design, service, None, last_day, quantile=q, growth=growth) for q in _QUANTILES
    )
    end = median or fast
    if end is None:
        return None
    earliest = design.day + timedelta((fast or end).days)
    date, latest = (design.day + timedelta(found.days) if found else None for found in (median, slow))
    if date is None:
        claim = f"N+1 capacity ends on {earliest} if growth is at the top of its range"
    elif date == design.day:
        claim = "No N+1 capacity today"
    else:
        spread = "" if earliest == latest else f" ({earliest} to {latest or 'beyond the horizon'})"
        claim = f"N+1 capacity ends on {date}{spread}"
    row = end.finding.deciding_row
    assert row is not None  # Only a row can make a finding fail.
    resource, place = row.bottleneck
    return Overload(
        workload=service,
        domain=row.loss.name,
        resource=f"{resource} of {place if resource in _HARDWARE else service}",
        earliest=earliest,
        date=date,
        latest=latest,
        summary=f"{claim}: {describe_finding(end.finding)}",
        finding=end.finding,
    )


def list_possible_overloads(design: ResolvedDesign) -> list[str]:
    """Return a warning for each chain of unknown load whose whole measured CPU use would not fit after a loss."""
    warnings = []
    for finding in get_loss_table(design).evaluate_all():
        row = finding.deciding_row
        if finding.status is not Status.UNKNOWN or row is None or not row.survivors:
            continue
        load = row.chain.load.on(row.survivors)
        needed_cores = load.peak_cores / len(row.survivors)
        if not load.is_known and needed_cores > load.cores * FULL:
            warnings.append(
                f"{describe_condition(row.loss)}, a remaining replica of {row.service} may need up to "
                f"{needed_cores:.3g} of its {load.cores:.3g} cores; "
                "its CPU use is too steady to show how much of it serves requests"
            )
    return warnings
