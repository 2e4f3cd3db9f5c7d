"""Compare designs side by side by N+1 date, downtime, latency and cost (`meshlab.compare`)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import date
from typing import TYPE_CHECKING

from meshlab.api import arguments
from meshlab.api.arguments import Duration
from meshlab.api.orders import build_order_frame
from meshlab.api.result import Result, build_frame, format_name_list
from meshlab.model import InputError, Topology
from meshlab.model.scope import compute_scope
from meshlab.planning.capacity.headroom import GROWTH
from meshlab.planning.explore.measures import COMPARED_REQUEST_TYPES, list_summed_services
from meshlab.planning.report.chapters.redundancy import describe_status
from meshlab.planning.report.formatting import span
from meshlab.planning.sampling import DEFAULT_SAMPLE_COUNT
from meshlab.planning.whatif import Change, WhatIfEvaluator, WhatIfResult
from meshlab.reporting.html import Cell, html_table
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    import pandas as pd

_USAGE = "pass a dict such as {'today': cluster, 'bigger': bigger}"


@arguments.explain_call_errors
def compare(
    designs: Mapping[str, Topology],
    *,
    horizon: Duration = "24mo",
    growth: float = 1.0,
    load: float = 0.0,
    on: date | str | None = None,
    samples: int = DEFAULT_SAMPLE_COUNT,
    seed: int = 0,
) -> DesignComparison:
    """Compare designs by the date on which N+1 capacity ends, downtime, latency and cost.

    Parameters
    ----------
    designs
        Clusters by label.
    horizon
        How long the designs have to last.
    growth
        A factor applied to all growth rates.
    load
        Requests per second at which latency is compared.
    on
        The date to start from; by default today.
    samples, seed
        Number of Monte Carlo samples, and the random seed. All designs use the same random numbers.

    Raises
    ------
    InputError
        An argument or a design is invalid.

    Examples
    --------
    >>> import meshlab
    >>> today = meshlab.reference()
    >>> designs = {"today": today, "bigger": today.add_machine("worker-4", like="worker-3")}
    >>> meshlab.compare(designs, samples=200).to_frame()["machines"].to_dict()
    {'today': 6, 'bigger': 7}
    """
    _check_designs(designs)
    horizon_s = arguments.parse_horizon(horizon)
    change = Change(arguments.check_number("growth", growth), arguments.check_number("load", load))
    samples, seed = arguments.check_sampling(samples, seed)
    day = arguments.parse_date(on)
    evaluated = []
    for label, design in designs.items():
        # A `Cluster` is validated, and a bound one adds its running workloads. A plain topology is used as it is.
        topology = design._prepare_design() if hasattr(design, "_prepare_design") else design
        with NotebookProgressBar(f"Evaluating {label}"):
            result = WhatIfEvaluator(topology, samples=samples, seed=seed, day=day)(change, horizon_s)
        evaluated.append(EvaluatedDesign(label, topology, result))
    return DesignComparison(evaluated, day)


def _check_designs(designs: object) -> None:
    if not isinstance(designs, Mapping) or not designs:
        raise InputError.single("compare()", "expected at least one cluster, by label", _USAGE)
    for label, design in designs.items():
        if not isinstance(label, str) or not isinstance(design, Topology):
            types = f"{type(label).__name__} and {type(design).__name__}"
            raise InputError.single("compare()", f"expected a text label and a cluster, not {types}", _USAGE)


@dataclass(frozen=True)
class EvaluatedDesign:
    """One design of a comparison, with its results."""

    label: str
    topology: Topology
    result: WhatIfResult

    @property
    def services(self) -> list[str]:
        """The services whose downtime is summed, as in `Cluster.explore`."""
        return [name for name in list_summed_services(self.topology) if name in self.result.services]

    @property
    def downtime_min_per_year(self) -> float | None:
        minutes = [self.result.services[name].downtime_minutes_per_year for name in self.services]
        return sum(minutes) if minutes else None

    @property
    def usd_per_month(self) -> float | None:
        """The median cost of the items that have a price; None if none has."""
        total = self.result.total
        return None if total.missing and not total.monthly.high else total.monthly.mid

    def get_p99_ms(self, request: str) -> float | None:
        """Return a request's p99 latency, which is infinite if too many fail; None if there is no such request."""
        return next((1000 * item.p99.value for item in self.result.requests if item.request == request), None)


class DesignComparison(Result):
    """The N+1 date, downtime, latency and cost of several designs. Returned by `meshlab.compare`."""

    def __init__(self, designs: Sequence[EvaluatedDesign], day: date | None = None) -> None:
        self._day = day
        self._designs = tuple(designs)
        self._requests = [
            request
            for request in COMPARED_REQUEST_TYPES
            if any(design.get_p99_ms(request) is not None for design in designs)
        ]

    @property
    def title(self) -> str:
        period = span(self._designs[0].result.horizon)
        frame = self.to_frame()
        statuses = frame["n_plus_one"]
        if lasting_labels := list(frame.index[statuses == "holds"]):
            return f"N+1 capacity holds for {period} with: {format_name_list(lasting_labels)}"
        if undated_labels := list(frame.index[~statuses.isin(("ends", "lost"))]):
            return (
                f"Whether N+1 capacity holds for {period} is unknown for: {format_name_list(undated_labels)}"
            )
        if (statuses == "lost").all():
            return "No design has N+1 capacity today"
        dates = frame["n_plus_one_date"]
        longest = format_name_list(frame.index[dates == dates.max()])
        return f"No design keeps N+1 capacity for {period}. The last to lose it: {longest}, on {dates.max():%Y-%m-%d}"

    @property
    def notes(self) -> Sequence[str]:
        notes_by_label = {design.label: _list_notes(design) for design in self._designs}
        notes = []
        for note in dict.fromkeys(note for design_notes in notes_by_label.values() for note in design_notes):
            labels = [label for label, design_notes in notes_by_label.items() if note in design_notes]
            notes.append(note if len(labels) == len(notes_by_label) else f"{', '.join(labels)}: {note}")
        return notes

    def to_frame(self) -> pd.DataFrame:
        """Return one row per design. An unknown value is missing, and an unbounded latency is infinite.

        ``n_plus_one`` is ``lost``, ``ends`` (on ``n_plus_one_date``), ``holds``, ``no-growth-data`` or ``unknown``.
        A full disk, volume, link or quota also ends it.
        ``downtime_min_per_year`` sums all services. ``usd_per_month`` is a lower bound unless ``fully_priced``.
        """
        rows = []
        for design in self._designs:
            headroom = design.result.headroom
            rows.append(
                (
                    design.label,
                    len(design.topology.machines),
                    headroom.first_limit.status if headroom else "unknown",
                    headroom.first_limit.date if headroom else None,
                    design.downtime_min_per_year,
                    *(design.get_p99_ms(request) for request in self._requests),
                    design.usd_per_month,
                    not design.result.total.missing,
                )
            )
        columns = {
            "design": str,
            "machines": int,
            "n_plus_one": str,
            "n_plus_one_date": "datetime64[s]",
            "downtime_min_per_year": float,
            **{f"{request.replace('-', '_')}_p99_ms": float for request in self._requests},
            "usd_per_month": float,
            "fully_priced": bool,
        }
        return build_frame(rows, columns)

    def schedule(self) -> pd.DataFrame:
        """Return the orders of each design, as `Cluster.size_workers` does."""
        import pandas as pd

        from meshlab.planning.explore.sizing import size_workers
        from meshlab.planning.purchasing.schedule import build_schedule

        frames = {}
        for design in self._designs:
            result = design.result
            sizing = size_workers(
                design.topology, horizon=result.horizon, day=self._day, growth=result.change.growth
            )
            frames[design.label] = build_order_frame(build_schedule(sizing))
        return pd.concat(frames, names=["design"])

    def _display_frame(self) -> pd.DataFrame:
        import pandas as pd

        labels = pd.Index([design.label for design in self._designs], name="design")
        return pd.DataFrame(self._format_quantities(), index=labels)

    def _format_quantities(self) -> dict[str, list[str]]:
        """Return each quantity's heading and its formatted value for each design."""
        designs = self._designs
        return {
            "machines": [f"{len(design.topology.machines):,}" for design in designs],
            "N+1 capacity": [
                describe_status(design.result.headroom.first_limit) if design.result.headroom else "unknown"
                for design in designs
            ],
            "downtime (min/year)": [_format_number(design.downtime_min_per_year) for design in designs],
            **{
                f"{request} p99 (ms)": [_format_latency(design.get_p99_ms(request)) for design in designs]
                for request in self._requests
            },
            "cost (USD/month)": [_format_cost(design) for design in designs],
        }

    def render_columns(self) -> str:
        """Return a narrow HTML table with one column per design. Values that differ from the first are bold."""
        rows = [
            (
                Cell(heading),
                *(Cell(value, style="font-weight:700" if value != values[0] else "") for value in values),
            )
            for heading, values in self._format_quantities().items()
        ]
        headings = [span(self._designs[0].result.horizon), *(design.label for design in self._designs)]
        return html_table("meshlab-comparison", "", headings, rows)


def _list_notes(design: EvaluatedDesign) -> list[str]:
    notes = list(compute_scope(design.topology).notes)
    if headroom := design.result.headroom:
        notes += [headroom.answer] if headroom.first_limit.limited_by == GROWTH else []
        notes += headroom.omissions
    if design.services:
        notes.append(f"Downtime is the sum over {format_name_list(design.services, 12)}")
    return notes + [f"The cost excludes {text}" for text in design.result.total.missing]


def _format_number(value: float | None) -> str:
    if value is None:
        return "unknown"
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def _format_latency(p99_ms: float | None) -> str:
    if p99_ms is None:
        return "not applicable"
    return "✖ fails or saturates" if p99_ms == float("inf") else _format_number(p99_ms)


def _format_cost(design: EvaluatedDesign) -> str:
    is_lower_bound = design.result.total.missing and design.usd_per_month is not None
    return f"{'at least ' if is_lower_bound else ''}{_format_number(design.usd_per_month)}"
