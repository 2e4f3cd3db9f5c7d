"""The first day on which a Service does not survive the losses of a level, as its demand grows.

Between two dated changes (a workload starts, or demand steps up), demand only grows, so a finding that fails keeps
failing. The load of the rows proposes a day, and the tables of that day and the day before confirm it. Bisection is
needed only if they do not: for `max-latency`, a timeout, or an uplink that several chains share.
"""

from bisect import bisect_left
from collections.abc import Callable
from functools import cache, lru_cache
from typing import NamedTuple

from meshlab.model.chains.load import FULL
from meshlab.model.resolved_design import ResolvedDesign, count_days_until
from meshlab.simulate.verdict.finding import Finding
from meshlab.simulate.verdict.losses import Level
from meshlab.simulate.verdict.row import LossRow, Status
from meshlab.simulate.verdict.table import LossTable, get_loss_table

_RECENT_ANSWERS = 64


class EndDay(NamedTuple):
    """The `finding` that fails `days` after the day of a design, and on no earlier day."""

    days: int
    finding: Finding


@lru_cache(maxsize=_RECENT_ANSWERS)
def find_end_day(
    design: ResolvedDesign,
    service: str,
    level: Level | None,
    last_day: int,
    *,
    quantile: float = 0.5,
    growth: float = 1.0,
) -> EndDay | None:
    """Return when a Service first fails a level, which is that of N+1 if it is None; None if not by `last_day`.

    A Service that starts later is evaluated from its start. None does not mean that the level holds: it may be unknown.
    See `ResolvedDesign.look_ahead` for `quantile` and `growth`.

    Examples
    --------
    >>> import meshlab
    >>> from meshlab.model.resolved_design import resolve
    >>> cluster = meshlab.load("hardened").update("tron", requests_per_second=900, max_requests_per_second=1000)
    >>> end = find_end_day(resolve(cluster.topology), "tron", None, last_day=365)
    >>> end.days, end.finding.deciding_row.load
    (0, 0.9)
    """
    members = design.spec.platform.get_service(service).workload_names
    changes = _list_change_days(design, last_day)
    for first, following in zip(changes, [*changes[1:], last_day + 1], strict=True):
        table = get_loss_table(design.look_ahead(first, quantile, growth))
        running = [name for name in members if name in table.design.topology]
        if not running:
            continue
        finding = table.evaluate(running[0], level)
        if finding.status is Status.FAILS:
            return EndDay(first, finding)

        @cache
        def evaluate(days: int, name: str = running[0]) -> Finding:
            # These tables are read once, so they must not push today's out of the cache.
            return LossTable(design.look_ahead(days, quantile, growth)).evaluate(name, level)

        later = range(first + 1, following)
        proposal = _propose_position(finding, len(later))
        position = _find_first(later, lambda days: evaluate(days).status is Status.FAILS, proposal)
        if position < len(later):
            return EndDay(later[position], evaluate(later[position]))
    return None


def _list_change_days(design: ResolvedDesign, last_day: int) -> list[int]:
    """Return 0, and each day on which a workload starts or demand steps up."""
    dates = [workload.starts for workload in design.planned] + [step.at for step in design.spec.demand]
    days = {0, *(count_days_until(date, design.day) for date in dates)}
    return sorted(day for day in days if day <= last_day)


def _propose_position(finding: Finding, count: int) -> int:
    """Return for how many of the next `count` days every row stays within `max-load`, if its load follows demand."""
    return min((_count_days_within_margin(row, count) for row in finding.rows), default=count)


def _count_days_within_margin(row: LossRow, count: int) -> int:
    demand = row.chain.load.on(row.survivors)
    busy_today = demand.count_busy_replicas()
    if not (row.load and busy_today):
        return count
    most_busy = busy_today * demand.max_load * FULL / row.load
    days = range(1, count + 1)
    return bisect_left(days, True, key=lambda day: (demand.count_busy_replicas(day) or 0.0) > most_busy)


def _find_first(days: range, fails: Callable[[int], bool], proposal: int) -> int:
    """Return the position of the first day that fails, or else the number of days. Try `proposal` first."""
    if proposal > 0 and fails(days[proposal - 1]):
        return bisect_left(days, True, hi=proposal - 1, key=fails)
    if proposal < len(days) and not fails(days[proposal]):
        return bisect_left(days, True, lo=proposal + 1, key=fails)
    return proposal
