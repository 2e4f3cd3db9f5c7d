"""The table of `meshlab.compare`: a row for each quantity, and a column for each design.

Each ``_read_*`` function gives one cell, a `Reading`. Marks compare a cell with the first design's: ● better, ▲ worse,
◆ different. ✖ marks a failure. A display collapses ("folds") the less important rows.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from meshlab.api.comparison_answer import find_miss_probability
from meshlab.api.promise_text import format_chance, format_miss, get_miss_probability
from meshlab.api.result import SHOWN, format_cell
from meshlab.capacity.chains import HEADINGS
from meshlab.capacity.evaluated_design import EvaluatedDesign
from meshlab.capacity.explore.measures import COMPARED_REQUEST_TYPES, is_worse
from meshlab.capacity.report.chapters.redundancy import describe_status
from meshlab.simulate.paths.hops import format_failed_share
from meshlab.views.plots.design_bars import BarSeries

if TYPE_CHECKING:
    import pandas as pd

MISS_HEADING = "months missed"
_FAILED_HEADING = "failed requests"
_COST_HEADING = "cost (USD/month)"
_LATENCY_NOISE = 0.05
_MEANINGS = {"●": "better", "▲": "worse", "◆": "other", "✖": "fails"}
_REPLICAS, _SURVIVES, _LOAD, _LIMIT, _DOWNTIME, _COST = HEADINGS


class Reading(NamedTuple):
    """A quantity of one design. A lower `value` is better; NaN if it is unknown, or if no value is better."""

    text: str
    value: float = math.nan
    noise: float = 0.0
    """The relative difference that sampling alone can cause."""
    share: float = math.nan
    """The share of the time or of the requests that is lost. `is_worse` then decides whether it is worse."""

    def differs_from(self, other: Reading) -> bool:
        is_noise = self.noise > 0 and math.isclose(self.value, other.value, rel_tol=self.noise)
        return self.text != other.text and not is_noise

    def is_worse_than(self, other: Reading) -> bool:
        return self.value > other.value if math.isnan(self.share) else is_worse(self.share, other.share)


_UNKNOWN = Reading("unknown")
_ABSENT = Reading("-")


class Shown(Enum):
    """When a quantity is not folded."""

    ALWAYS = auto()
    IF_DIFFERENT = auto()
    NEVER = auto()


@dataclass(frozen=True)
class Quantity:
    """One row: a reading for each design."""

    heading: str
    readings: Sequence[Reading]
    shown: Shown = Shown.IF_DIFFERENT

    @property
    def texts(self) -> list[str]:
        return [reading.text for reading in self.readings]

    @property
    def is_unchanged(self) -> bool:
        """Whether there are several designs, and none differs from the first."""
        first, *others = self.readings
        return bool(others) and not any(reading.differs_from(first) for reading in others)

    def mark_cells(self) -> list[str]:
        """Return the texts, each with a mark if it differs from the first: better, worse, or merely different."""
        first = self.readings[0]
        cells = []
        for reading in self.readings:
            text = reading.text
            if not reading.differs_from(first) or text.startswith("✖"):
                cells.append(text)
            elif first.is_worse_than(reading):
                cells.append(f"● {text}")
            elif reading.is_worse_than(first):
                cells.append(f"▲ {text}")
            else:
                cells.append(f"◆ {text}")
        return cells

    def name_folded(self) -> str:
        """Return the noun that counts the row if a display collapses it, or else `SHOWN`."""
        is_warning = self.shown is Shown.IF_DIFFERENT and any(text.startswith("✖") for text in self.texts)
        if self.shown is Shown.ALWAYS or is_warning:
            return SHOWN
        if self.is_unchanged:
            return "unchanged row"
        return "detail" if self.shown is Shown.NEVER else SHOWN


def tabulate_designs(labels: Sequence[str], rows: Sequence[Sequence[str]]) -> pd.DataFrame:
    """Return rows of a heading and a text for each design as a frame, whose corner explains the marks."""
    import pandas as pd

    marks = {cell[:1] for row in rows for cell in row[1:]}
    legend = ", ".join(f"{mark} {meaning}" for mark, meaning in _MEANINGS.items() if mark in marks)
    index = pd.Index([row[0] for row in rows], name=legend or "quantity")
    return pd.DataFrame([row[1:] for row in rows], index=index, columns=list(labels))


def list_request_types(designs: Sequence[EvaluatedDesign]) -> list[str]:
    """Return the compared requests to the control plane that any design has."""
    return [
        request
        for request in COMPARED_REQUEST_TYPES
        if any(request in design.control_plane_p99_ms for design in designs)
    ]


def list_quantities(designs: Sequence[EvaluatedDesign], *, has_objective: bool) -> list[Quantity]:
    """Return what users lose, then each chain, and then capacity and cost."""

    def compare(heading: str, read: Callable[[EvaluatedDesign], Reading], shown: Shown) -> Quantity:
        return Quantity(heading, [read(design) for design in designs], shown)

    chain_names = dict.fromkeys(chain.service for design in designs for chain in design.chains)
    has_requests = any(design.requests for design in designs)
    p99s = _compare_group_p99s(designs)
    quantities = []
    if has_objective:
        quantities.append(compare(MISS_HEADING, _read_miss, Shown.ALWAYS))
    if has_requests:
        quantities.append(compare(_FAILED_HEADING, _read_failed_share, Shown.ALWAYS))
        quantities.append(compare("p99, slowest chain", _read_chain_p99, Shown.ALWAYS))
    else:
        quantities.append(compare("most downtime (min/year)", _read_worst_downtime, Shown.ALWAYS))
        for name in dict.fromkeys(name for design in designs for name in design.distinct_services):
            if name not in chain_names:
                quantities.append(
                    compare(f"{name}: {_DOWNTIME}", partial(_read_downtime, name), Shown.IF_DIFFERENT)
                )
    for name in chain_names:
        quantities += _compare_chain(designs, name, has_objective)
        quantities += p99s.get(name, ())
    for request in list_request_types(designs):
        shown = Shown.NEVER if has_requests else Shown.IF_DIFFERENT
        quantities.append(compare(f"p99 of {request}", partial(_read_request_p99, request), shown))
    is_at_risk = any(design.headroom.first_limit.status != "holds" for design in designs)
    capacity = compare("N+1 capacity", _read_n_plus_one, Shown.ALWAYS if is_at_risk else Shown.IF_DIFFERENT)
    quantities.append(capacity)
    quantities.append(compare("machines", _read_machines, Shown.IF_DIFFERENT))
    quantities.append(compare(_COST_HEADING, _read_cost, Shown.ALWAYS))
    if all(quantity.is_unchanged for quantity in quantities):  # Only the warnings stay visible.
        for index, quantity in enumerate(quantities):
            if quantity.shown is Shown.ALWAYS and quantity is not capacity:
                quantities[index] = replace(quantity, shown=Shown.IF_DIFFERENT)
    return quantities


def _compare_group_p99s(designs: Sequence[EvaluatedDesign]) -> dict[str, list[Quantity]]:
    """Return by chain the p99 of each group of its callers; nothing if the slowest chain's p99 is the only one."""
    rows: dict[str, list[Quantity]] = {}
    for name in dict.fromkeys(chain.service for design in designs for chain in design.chains):
        columns = [
            design.requests[name].p99_by_group if name in design.requests else {} for design in designs
        ]
        groups = dict.fromkeys(group for column in columns for group in column)
        rows[name] = []
        for group in groups:
            readings = [_to_latency(1000 * column.get(group, math.nan)) for column in columns]
            rows[name].append(Quantity(f"{name}: p99 for {group}", readings))
    return rows if sum(map(len, rows.values())) > 1 else {}


def _select_plotted_p99(designs: Sequence[EvaluatedDesign]) -> Quantity:
    """Return the slowest chain's p99, or if that is unchanged, the one that changes most."""
    slowest = Quantity("p99 of the slowest chain", list(map(_read_chain_p99, designs)))
    if not slowest.is_unchanged:
        return slowest
    changed = (row for rows in _compare_group_p99s(designs).values() for row in rows if not row.is_unchanged)
    return max(changed, key=_measure_spread, default=slowest)


def _measure_spread(quantity: Quantity) -> float:
    values = [reading.value for reading in quantity.readings if not math.isnan(reading.value)]
    return max(values) - min(values)


def list_overview(designs: Sequence[EvaluatedDesign], *, has_objective: bool) -> list[Quantity]:
    """Return the few quantities that fit beside the design editor."""
    readers = {
        "machines": _read_machines,
        "N+1 capacity": _read_status,
        "most downtime (min/year)": _read_worst_downtime,
        _COST_HEADING: _read_cost,
    }
    if has_objective:
        readers[MISS_HEADING] = _read_miss
    return [Quantity(heading, list(map(read, designs))) for heading, read in readers.items()]


def list_plotted_series(designs: Sequence[EvaluatedDesign], *, has_objective: bool) -> list[BarSeries]:
    """Return what users lose, the latency and the bill."""

    def compare(heading: str, read: Callable[[EvaluatedDesign], Reading]) -> Quantity:
        return Quantity(heading, list(map(read, designs)))

    rows = [compare("months that miss the objective", _read_miss)] if has_objective else []
    if any(design.requests for design in designs):
        rows += [compare(_FAILED_HEADING, _read_failed_share), _select_plotted_p99(designs)]
    else:
        rows.append(compare("most minutes down per year", _read_worst_downtime))
        for request in list_request_types(designs)[:1]:
            rows.append(compare(f"p99 of {request}", partial(_read_request_p99, request)))
    rows.append(compare("USD per month", _read_cost))
    return [BarSeries(row.heading, [reading.value for reading in row.readings], row.texts) for row in rows]


def _compare_chain(designs: Sequence[EvaluatedDesign], name: str, has_objective: bool) -> list[Quantity]:
    shown_by_heading = {
        _SURVIVES: Shown.IF_DIFFERENT,
        _DOWNTIME: Shown.IF_DIFFERENT,
        _LOAD: Shown.IF_DIFFERENT,
        MISS_HEADING: Shown.IF_DIFFERENT,
        **dict.fromkeys((_FAILED_HEADING, _REPLICAS, _LIMIT, _COST), Shown.NEVER),
    }
    if not has_objective:
        del shown_by_heading[MISS_HEADING]
    columns = [_read_chain(design, name) for design in designs]
    return [
        Quantity(f"{name}: {heading}", [column.get(heading, _ABSENT) for column in columns], shown)
        for heading, shown in shown_by_heading.items()
    ]


def _read_chain(design: EvaluatedDesign, name: str) -> dict[str, Reading]:
    """Return the readings of a chain's Service by their heading; none if the design lacks the chain."""
    chain = next((chain for chain in design.chains if chain.workload.name == name), None)
    if chain is None:
        return {}
    values = {
        _SURVIVES: None if chain.survives is None else -chain.survives,
        _LOAD: chain.load_after_loss,
        _DOWNTIME: chain.downtime_min_per_year,
        _COST: chain.usd_per_month,
    }
    readings = {}
    for heading, text in zip(HEADINGS, chain.format_cells(), strict=True):
        value = values.get(heading)
        readings[heading] = Reading(text, math.nan if value is None else value)
    if service := chain.availability:
        readings[MISS_HEADING] = _to_loss(format_miss(service), get_miss_probability(service))
        if not service.unknown:
            readings[_DOWNTIME] = readings[_DOWNTIME]._replace(share=service.unavailability)
    if year := design.requests.get(name):
        readings[_FAILED_HEADING] = _to_loss(year.describe(), year.failed_fraction)
    return readings


def _to_loss(text: str, share: float) -> Reading:
    return Reading(text, share, share=share)


def _to_latency(ms: float | None) -> Reading:
    if ms is None or math.isnan(ms):
        return _ABSENT
    if math.isinf(ms):
        return Reading("✖ unbounded", ms)
    return Reading(f"{ms:,.0f} ms" if ms >= 10 else f"{ms:.1f} ms", ms, _LATENCY_NOISE)


def _read_chain_p99(design: EvaluatedDesign) -> Reading:
    return _to_latency(design.chain_p99_ms)


def _read_request_p99(request: str, design: EvaluatedDesign) -> Reading:
    return _to_latency(design.control_plane_p99_ms.get(request))


def _read_failed_share(design: EvaluatedDesign) -> Reading:
    share = design.failed_request_fraction
    if math.isnan(share):
        return _UNKNOWN if design.requests else _ABSENT
    return _to_loss(format_failed_share(share), share)


def _read_miss(design: EvaluatedDesign) -> Reading:
    chance = find_miss_probability(design)
    return _UNKNOWN if math.isnan(chance) else _to_loss(format_chance(chance), chance)


def _read_downtime(name: str, design: EvaluatedDesign) -> Reading:
    service = design.services.get(name)
    if service is None or service.unknown:
        return _UNKNOWN if service else _ABSENT
    minutes = service.downtime_minutes_per_year
    text = f"{'at least ' if service.unrated else ''}{format_cell(minutes)}"
    return Reading(text, minutes, share=service.unavailability)


def _read_worst_downtime(design: EvaluatedDesign) -> Reading:
    worst = design.worst_service
    if worst is None:
        return _UNKNOWN
    reading = _read_downtime(worst.service, design)
    upgraded = f"; upgraded: {_read_worst_downtime(design.upgraded).text}" if worst.upgraded else ""
    return reading._replace(text=f"{worst.service}: {reading.text}{upgraded}")


def _read_status(design: EvaluatedDesign) -> Reading:
    return Reading(describe_status(design.headroom.first_limit))


def _read_n_plus_one(design: EvaluatedDesign) -> Reading:
    """The status without its own mark, which would look like a comparison. A later end is better."""
    limit = design.headroom.first_limit
    text = _read_status(design).text.lstrip("●▲✖○ ")
    # Lower values are better, so the date is negated.
    if limit.status == "holds":
        return Reading(text, -math.inf)
    return Reading(text, -limit.date.toordinal() if limit.date else math.nan)


def _read_machines(design: EvaluatedDesign) -> Reading:
    return Reading(f"{len(design.topology.machines):,}")


def _read_cost(design: EvaluatedDesign) -> Reading:
    usd = design.usd_per_month
    if usd is None:
        return _UNKNOWN
    return Reading(f"{'at least ' if design.cost.missing else ''}{format_cell(usd)}", usd)
