"""Compare designs side by side by their chains, N+1 date, downtime, latency and cost (`meshlab.compare`)."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from datetime import date
from functools import cached_property, partial
from typing import TYPE_CHECKING

from meshlab.api import arguments
from meshlab.api.arguments import Duration
from meshlab.api.chain_table import tabulate_chains
from meshlab.api.comparison_answer import (
    describe_payback,
    find_miss_probability,
    list_promised_services,
    summarize_designs,
    summarize_promises,
)
from meshlab.api.comparison_table import (
    MISS_HEADING,
    Quantity,
    list_overview,
    list_plotted_series,
    list_quantities,
    list_request_types,
    tabulate_designs,
)
from meshlab.api.orders import build_order_frame
from meshlab.api.promise_text import describe_causes, format_miss, get_miss_probability, list_promise_notes
from meshlab.api.result import (
    Columns,
    Result,
    build_frame,
    build_text_frame,
    finish_plot,
    format_name_list,
    mark_scope_notes,
    mark_warnings,
    merge_caveats,
    merge_notes,
    tabulate_items,
)
from meshlab.base.messages.warning_note import WarningNote
from meshlab.base.reporting.html import Cell, html_table, keep_dates_whole
from meshlab.capacity.chains import list_replica_outages
from meshlab.capacity.cost.payback import Payback, list_paybacks
from meshlab.capacity.evaluated_design import Conditions, EvaluatedDesign
from meshlab.capacity.explore.sizing import size_workers
from meshlab.capacity.forecast.exhaustion import describe_unknown_storage
from meshlab.capacity.forecast.headroom import GROWTH
from meshlab.capacity.purchasing.schedule import build_schedule
from meshlab.capacity.report.formatting import span
from meshlab.model import InputError, Topology
from meshlab.model.imported_chains import list_chains
from meshlab.model.resolved_design import resolve
from meshlab.review.blockers import describe_blockers, describe_coming_fork
from meshlab.simulate.availability.exact.promise import MONTH_S
from meshlab.simulate.availability.long_run import describe_yearly_requests
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.simulate.verdict.headlines import capitalize, describe_row
from meshlab.views.plots.design_bars import plot_design_bars
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

_USAGE = "pass a dict such as {'today': cluster, 'bigger': bigger}"


@arguments.explain_call_errors
def compare(
    designs: Mapping[str, Topology],
    *,
    horizon: Duration = "24mo",
    growth: float = 1.0,
    load: float = 0.0,
    objective: float | str | None = None,
    on: date | str | None = None,
    samples: int = DEFAULT_SAMPLE_COUNT,
    seed: int = 0,
) -> DesignComparison:
    """Compare designs by failed requests, downtime, latency, the date on which N+1 capacity ends, and cost.

    Parameters
    ----------
    designs
        Clusters by label. The others are compared with the first.
    horizon
        How long the designs have to last.
    growth
        A factor applied to all growth rates.
    load
        Requests per second at which latency is compared. Every other figure is for the demand of each spec.
    objective
        A monthly availability objective, such as 0.999. It adds the column ``monthly_miss_probability``, and
        ``promises()`` has that of each chain beside the cost.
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
    conditions = Conditions(
        arguments.parse_horizon(horizon),
        arguments.check_number("growth", growth),
        arguments.check_number("load", load),
        arguments.parse_objective(objective),
        *arguments.check_sampling(samples, seed),
    )
    day = arguments.parse_date(on)
    evaluated = []
    for label, design in designs.items():
        # A `Cluster` is validated, and a bound one adds its running workloads. A plain topology is used as it is.
        topology = design._prepare_design() if hasattr(design, "_prepare_design") else design
        evaluated.append(EvaluatedDesign(resolve(topology, day), conditions, label))
        with NotebookProgressBar(f"Evaluating {label}"):
            # Reading the slow figures here shows the progress, and raises the errors of their inputs.
            _ = evaluated[-1].headroom, evaluated[-1].services, evaluated[-1].cost
    return DesignComparison(evaluated)


def _check_designs(designs: object) -> None:
    if not isinstance(designs, Mapping) or not designs:
        raise InputError.single("compare()", "expected at least one cluster, by label", _USAGE)
    for label, design in designs.items():
        if not isinstance(label, str) or not isinstance(design, Topology):
            types = f"{type(label).__name__} and {type(design).__name__}"
            raise InputError.single("compare()", f"expected a text label and a cluster, not {types}", _USAGE)


class DesignComparison(Result):
    """The N+1 date, downtime, latency and cost of several designs. Returned by `meshlab.compare`."""

    def __init__(self, designs: Sequence[EvaluatedDesign]) -> None:
        self._designs = tuple(designs)
        self._conditions = designs[0].conditions
        self._day = designs[0].resolved.day
        self.objective = self._conditions.objective
        has_chains = any(list_chains(design.topology) for design in designs)
        self._displayed_frame_method = "chains" if has_chains else "summary"

    def _describe_caveat(self) -> str:
        caveats = {}
        for design in self._designs:
            spec = design.resolved.spec
            blockers = describe_blockers(spec, day=self._day)
            unknown = "" if self.objective else describe_unknown_storage(spec)
            fork = describe_coming_fork(spec, None, MONTH_S, self._day) if self.objective else ""
            caveats[design.label] = ". ".join(filter(None, (blockers, fork, unknown)))
        return merge_caveats(caveats)

    def _list_upgraded(self) -> list[EvaluatedDesign]:
        """Return the designs with upgraded blockchain clients; none if no client has missed a hard fork."""
        if not any(design.resolved.missed_forks for design in self._designs):
            return []
        return [design.upgraded for design in self._designs]

    @cached_property
    def _paybacks(self) -> list[Payback]:
        designs = {design.label: design.topology for design in self._designs}
        return list(list_paybacks(designs, self._conditions.samples, self._conditions.seed))

    @cached_property
    def _answer(self) -> str:
        return ". ".join(filter(None, (*map(describe_payback, self._paybacks), self._rank_designs())))

    def _rank_designs(self) -> str:
        upgraded = self._list_upgraded()
        if self.objective is None:
            return summarize_designs(self._designs, upgraded)
        title = summarize_promises(self._designs, self.objective)
        if upgraded:
            title += f". With upgraded clients: {summarize_promises(upgraded, self.objective)}"
        # The chances count only the downtime.
        if failing := next((design for design in self._designs if design.usual_failures), None):
            failure = capitalize(describe_row(failing.usual_failures[0]))
            return f'{failure} (design "{failing.label}"). Apart from that: {title}'
        return title

    @property
    def notes(self) -> Sequence[str]:
        outages = [
            WarningNote(f"{design.label}: {text}")
            for design in self._designs
            for text in list_replica_outages(design.resolved.spec, self._day)
        ]
        labelled = [(design.label, _list_notes(design, self.objective)) for design in self._designs]
        return [*outages, *merge_notes(labelled, ", ".join)]

    def to_frame(self) -> pd.DataFrame:
        """Return one row per design. An unknown value is missing, and an unbounded latency is infinite.

        ``n_plus_one`` is ``lost``, ``ends`` (on ``n_plus_one_date``), ``holds``, ``no-growth-data`` or ``unknown``.
        A full disk, volume, link or quota also ends it.
        ``downtime_min_per_year`` is that of the least available chain, or else application, or else service.
        ``usd_per_month`` is a lower bound unless ``fully_priced``.
        With chains, ``failed_request_fraction`` covers all their requests, and ``chain_p99_ms`` is that of the
        slowest chain and group of users.
        With an objective, ``monthly_miss_probability`` is that of the worst chain, or else of the worst service.
        If a client lacks a past fork, ``upgraded_downtime_min_per_year`` has the downtime once that is fixed.
        If a design buys servers in place of those that another rents, it has ``usd_once`` and ``payback_months``,
        against the first such design. The payback is infinite if buying never pays.
        """
        latencies: Columns = {
            f"{request.replace('-', '_')}_p99_ms": (float, partial(_get_p99_ms, request))
            for request in list_request_types(self._designs)
        }
        columns: Columns = {
            "design": (str, lambda design: design.label),
            "machines": (int, lambda design: len(design.topology.machines)),
            "n_plus_one": (str, lambda design: design.headroom.first_limit.status),
            "n_plus_one_date": ("datetime64[s]", lambda design: design.headroom.first_limit.date),
            "downtime_min_per_year": (float, _get_downtime),
            **latencies,
            "usd_per_month": (float, lambda design: design.usd_per_month),
            "fully_priced": (bool, lambda design: not design.cost.missing),
        }
        frame = tabulate_items(self._designs, columns)
        if any(design.requests for design in self._designs):
            frame["failed_request_fraction"] = [design.failed_request_fraction for design in self._designs]
            frame["chain_p99_ms"] = [design.chain_p99_ms for design in self._designs]
        if self.objective is not None:
            frame["monthly_miss_probability"] = list(map(find_miss_probability, self._designs))
        if fixed := self._list_upgraded():
            frame["upgraded_downtime_min_per_year"] = list(map(_get_downtime, fixed))
        if self._paybacks:
            frame["usd_once"] = {payback.bought: payback.usd_once for payback in self._paybacks}
            frame["payback_months"] = {payback.bought: payback.months for payback in self._paybacks}
        return frame

    def promises(self) -> pd.DataFrame:
        """Return each chain's probability of missing the objective in each design, beside the design's cost.

        A design without chains lists every service. ``extra_usd_per_month`` is relative to the first design.
        With ``unrated_components``, the probability is a lower bound.

        Raises
        ------
        InputError
            The comparison has no objective.
        """
        if self.objective is None:
            raise InputError.single(
                "promises()", "no objective given", "use compare(designs, objective=0.999)"
            )
        rows = []
        for design in self._designs:
            extra_usd = design.compute_extra_cost(self._designs[0])
            cost = (design.usd_per_month, extra_usd, not design.cost.missing)
            for name in list_promised_services(design):
                service = design.services[name]
                risk = (get_miss_probability(service), describe_causes(service), len(service.unrated))
                rows.append((design.label, name, *risk, *cost))
        risks = {"monthly_miss_probability": float, "main_cause": str, "unrated_components": int}
        costs = {"usd_per_month": float, "extra_usd_per_month": float, "fully_priced": bool}
        return build_frame(rows, {"design": str, "service": str, **risks, **costs}, 2)

    def schedule(self) -> pd.DataFrame:
        """Return the orders of each design, as `Cluster.size_workers` does."""
        import pandas as pd

        frames = {}
        for design in self._designs:
            horizon_s, growth = self._conditions.horizon_s, self._conditions.growth
            sizing = size_workers(design.resolved.spec, horizon=horizon_s, day=self._day, growth=growth)
            frames[design.label] = build_order_frame(build_schedule(sizing))
        return pd.concat(frames, names=["design"])

    def summary(self) -> pd.DataFrame:
        """Return `to_frame` with the least available chain or service, and the highest load after a loss."""
        frame = self.to_frame()
        worst = (design.worst_service for design in self._designs)
        return frame.assign(
            least_available=[service.service if service else "" for service in worst],
            most_downtime_min_per_year=frame["downtime_min_per_year"],
            most_load_after_loss=list(map(_find_highest_load, self._designs)),
        )

    def chains(self) -> pd.DataFrame:
        """Return the columns of `Cluster.chains` by design and chain, with ``failed_request_fraction`` and ``p99_ms``.

        With an objective, it also has ``monthly_miss_probability``.
        Each design ends with the row ``cluster``: its ``machines``, the end of its N+1 capacity and its whole bill.
        """
        import pandas as pd

        totals = self.to_frame().rename(columns={"n_plus_one_date": "runs_out"})
        frames = {}
        for design in self._designs:
            chains = design.chains
            frame = tabulate_chains(chains)
            years = pd.Series(
                {c.workload.name: design.requests[c.service] for c in chains if c.service in design.requests},
                dtype=object,
            )
            frame["failed_request_fraction"] = years.map(lambda year: year.failed_fraction).astype(float)
            if any(year.upgraded for other in self._designs for year in other.requests.values()):
                upgraded = years.map(lambda year: (year.upgraded or year).failed_fraction)
                frame["upgraded_failed_request_fraction"] = upgraded.astype(float)
            frame["p99_ms"] = years.map(lambda year: 1000 * year.p99_s).astype(float)
            if self.objective:
                misses = [
                    get_miss_probability(c.availability) if c.availability else math.nan for c in chains
                ]
                frame["monthly_miss_probability"] = pd.Series(misses, frame.index, float)
            total = totals.loc[[design.label], ["machines", "n_plus_one", "runs_out", "usd_per_month"]]
            frames[design.label] = pd.concat([frame, total.set_axis(["cluster"])])
        return pd.concat(frames, names=["design", "chain"])

    @cached_property
    def _quantities(self) -> list[Quantity]:
        return list_quantities(self._designs, has_objective=self.objective is not None)

    def _display_frame(self) -> pd.DataFrame:
        """One column for each design, in which a mark shows what differs from the first."""
        rows = [[quantity.heading, *quantity.mark_cells()] for quantity in self._quantities]
        return tabulate_designs([design.label for design in self._designs], rows)

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        return [quantity.name_folded() for quantity in self._quantities]

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        if self.objective is None:
            return {}
        rows = []
        for design in self._designs:
            for name in list_promised_services(design):
                service = design.services[name]
                rows.append([design.label, name, format_miss(service), describe_causes(service)])
        return {"main causes": build_text_frame(["design", "service", MISS_HEADING, "main cause"], rows)}

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw what users lose with each design, its latency and its bill. On `ax`, draw only the first of these."""
        labels = [design.label for design in self._designs]
        series = list_plotted_series(self._designs, has_objective=self.objective is not None)
        return finish_plot(plot_design_bars(labels, series, ax), ax, self.title)

    def render_columns(self) -> str:
        """Return a narrow HTML table with one column per design. Values that differ from the first are bold."""
        rows = []
        for quantity in list_overview(self._designs, has_objective=self.objective is not None):
            texts = quantity.texts
            cells = (Cell(text, style="font-weight:700" if text != texts[0] else "") for text in texts)
            rows.append((Cell(quantity.heading), *cells))
        headings = [span(self._conditions.horizon_s), *(design.label for design in self._designs)]
        return keep_dates_whole(html_table("meshlab-comparison", "", headings, rows))


def _get_p99_ms(request: str, design: EvaluatedDesign) -> float | None:
    return design.control_plane_p99_ms.get(request)


def _get_downtime(design: EvaluatedDesign) -> float:
    return worst.downtime_minutes_per_year if (worst := design.worst_service) else math.nan


def _find_highest_load(design: EvaluatedDesign) -> float:
    """Return the highest load after a loss; NaN if a chain whose load is unknown may have it."""
    loads = (chain.load_after_loss for chain in design.chains)
    highest = max(loads, key=lambda load: 1.0 if load is None else load, default=None)
    return math.nan if highest is None else highest


def _list_notes(design: EvaluatedDesign, objective: float | None) -> list[str]:
    notes: list[str] = [WarningNote(capitalize(describe_row(row))) for row in design.usual_failures]
    notes += list_promise_notes(design.topology, design.services, objective) if objective else []
    notes += mark_scope_notes(design.resolved.coverage)
    headroom = design.headroom
    if headroom.first_limit.limited_by == GROWTH:
        notes.append(headroom.answer)
    elif headroom.first_limit.status in ("unknown", "no-growth-data"):
        # Without an objective, the caveat has the unknown storage.
        is_in_caveat = not objective and headroom.answer == describe_unknown_storage(design.resolved.spec)
        notes += [] if is_in_caveat else [WarningNote(headroom.answer)]
    notes += mark_warnings(headroom.omissions, headroom.warnings)
    if failing := [name for name, p99_ms in design.control_plane_p99_ms.items() if p99_ms == math.inf]:
        notes.append(WarningNote(f"Requests fail or saturate: {format_name_list(failing)}"))
    notes += [f"The cost excludes {text}" for text in design.cost.missing]
    return notes + describe_yearly_requests(design.requests)
