"""The results of `Cluster.size_workers` and `Cluster.sweep`, which compare cluster designs.

A cluster has "N+1" capacity while its workloads still fit after the loss of any one node, host or zone.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from datetime import date
from functools import cached_property
from typing import TYPE_CHECKING, Any, cast

import numpy as np

from meshlab.api import arguments
from meshlab.api.orders import build_order_frame, fold_orders, format_order_frame
from meshlab.api.result import (
    SHOWN,
    Columns,
    Result,
    Table,
    as_warnings,
    finish_plot,
    format_cell,
    format_name_list,
    mark_warnings,
    merge_caveats,
    merge_notes,
    reword_note,
    tabulate_items,
)
from meshlab.capacity.explore.pool_totals import PoolTotals, compute_pool_totals
from meshlab.capacity.explore.sizing import size_pools
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.exhaustion import find_first_limit
from meshlab.capacity.inputs import describe_unused_inputs
from meshlab.capacity.purchasing.schedule import build_schedule, summarize_purchases
from meshlab.model import InputError, UnknownComponent
from meshlab.model.imported_chains import list_chains
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.api.design import Design


class WorkerSizing(Table):
    """When the first resource runs out, and what to order. Returned by `Cluster.size_workers`.

    It displays the `schedule`. `to_frame` has the alternative fixes, cheapest first.

    Attributes
    ----------
    status
        ``lost`` (already today), ``ends`` (on `date`), ``holds``, ``no-growth-data`` or ``unknown``.
    date
        The first day without N+1 capacity, or with a full disk, volume, link or quota, at median growth; None if there
        is none before the horizon.
    fixed
        The cluster with the first change applied; None if no change is needed or none helps.
    pools
        The date and the fix of each node pool, earliest first.
    budget_date
        The first day on which the bill exceeds the budget; None without a budget, or if no priced order does.
    budget_status
        ``within``, ``exceeded``, or ``unknown`` if an item has no price; None without a budget.
    total_usd
        All bills and purchases until the horizon; a lower bound if an item has no price.
    """

    _displayed_frame_method = "schedule"
    _min_notes_in_repr = 1

    def __init__(self, cluster: Design, horizon: float, day: date, budget: float | None = None) -> None:
        with NotebookProgressBar("Finding the N+1 date") as bar:
            demand = ClusterDemand(cluster.topology, day)  # A `Cluster` is slower at every lookup.
            headroom = find_first_limit(demand, horizon, progress=bar.update)
        with NotebookProgressBar(f"{headroom.answer}. Planning the purchases") as bar:
            self._sizing = sizing = size_pools(demand, headroom, horizon, progress=bar.update)
            self._schedule = build_schedule(sizing, budget, progress=bar.update)
        self.budget_date = self._schedule.budget_date
        self.budget_status = self._schedule.budget_status
        self.total_usd = self._schedule.usd_total
        self.status = sizing.headroom.first_limit.status
        self.date = sizing.headroom.first_limit.date
        self.pools = sizing.pools
        self.fixed = sizing.fix.apply(cluster) if sizing.fix else None
        columns: Columns = {
            "change": (str, lambda option: option.description),
            "usd_per_month": (float, lambda option: option.monthly),
            "added_cores": (float, lambda option: option.cores),
            "added_memory_gib": (float, lambda option: option.memory / 2**30),
            "price_is_lower_bound": (
                bool,
                lambda option: option.monthly is not None and bool(option.unpriced),
            ),
        }

        title, notes = summarize_purchases(sizing, self._schedule)
        notes = mark_warnings(notes, self._schedule.warnings)
        notes += mark_warnings(sizing.headroom.caveats, sizing.headroom.warnings)
        notes += as_warnings(describe_unused_inputs(cluster))
        sentences = [reword_note(note, f"{note}.") for note in notes]
        super().__init__(". ".join(title), tabulate_items(sizing.options, columns), sentences)

    def schedule(self) -> pd.DataFrame:
        """Return each order with its dates, the whole monthly bill afterwards, and the price of its hardware.

        The dates assume growth at its 90th percentile. The bill is NaN from the first change without a price on.
        """
        return build_order_frame(self._schedule)

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw the use and the limit of what runs out first. A new figure also shows the next limits and the bill."""
        from meshlab.views.plots.pool_capacity import plot_purchases

        return finish_plot(plot_purchases(self._sizing, self._schedule, self._totals, ax), ax)

    @cached_property
    def _totals(self) -> PoolTotals | None:
        return compute_pool_totals(self._sizing, [order.change for order in self._schedule.orders])

    def _display_frame(self) -> pd.DataFrame:
        return format_order_frame(self._schedule)

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        return fold_orders(self._schedule)

    def _repr_html_(self) -> str:
        has_forecast = (
            self._totals or self._sizing.headroom.exhaustions or list_chains(self._sizing.demand.design)
        )
        plot: str = cast("Any", self.plot())._repr_mimebundle_()["text/html"] if has_forecast else ""
        return super()._repr_html_() + plot

    def to_dict(self) -> dict[str, Any]:
        """Return the ``n_plus_one`` object of ``meshlab explore --json``, with the schedule."""
        return self._sizing.to_dict() | {"schedule": self._schedule.to_dict()}


class Sweep(Table):
    """One result per value of a field, stacked under that value. Returned by `Cluster.sweep`.

    `field` maps one spec key to its values. For each value, `change` returns the edited cluster and `measure`
    evaluates it.
    """

    def __init__(
        self,
        component: str,
        change: Callable[[dict[str, Any]], Any],
        measure: Callable[[Any], Result],
        field: Mapping[str, Any],
    ) -> None:
        import pandas as pd

        values = arguments.as_list(next(iter(field.values()))) if len(field) == 1 else []
        if not values or not callable(measure):
            hint = 'for example sweep(link, lambda c: c.latency(), latency=["5ms", "45ms"])'
            raise InputError.single("sweep", "pass a function and one field with its values", hint)
        [name] = field
        clusters = [change({name: value}) for value in values]
        self.results: list[Result] = []
        with NotebookProgressBar(f"Sweeping {name}") as bar:
            for cluster in clusters:
                self.results.append(measure(cluster))
                if not hasattr(self.results[-1], "notes"):
                    hint = "for example lambda c: c.availability()"
                    raise InputError.single("sweep", "measure must return a meshlab result", hint)
                bar.update(len(self.results), len(clusters))
        keys = [value if pd.api.types.is_scalar(value) else str(value) for value in values]
        frame = pd.concat([result.to_frame() for result in self.results], keys=keys, names=[name])
        self._labels = [f"{name}={key}" for key in keys]
        self._subject = f"Effect of the {name} of {component}"
        labelled = [(label, result.notes) for label, result in zip(self._labels, self.results, strict=True)]
        notes = merge_notes(labelled, lambda labels: f"For {format_name_list(labels)}")
        super().__init__(self._subject + self._describe_effect(frame), frame, notes)

    def _describe_effect(self, frame: pd.DataFrame) -> str:
        """Name the figure that changes most, with its first and last value."""
        from meshlab.views.plots.sweep import find_largest_change

        change = find_largest_change(frame.select_dtypes("number"))
        if change is None:
            return ": no change" if all(self._find_constant_rows(frame)) else ""
        first, last = map(format_cell, (change.first, change.last))
        return f": {change.column} of {change.line} goes from {first} to {last}"

    def _describe_caveat(self) -> str:
        caveats = (getattr(result, "_caveat", "") for result in self.results)
        return merge_caveats(dict(zip(self._labels, caveats, strict=True)))

    def _display_frame(self) -> pd.DataFrame:
        """The rows that differ between the values come first."""
        frame = self.to_frame()
        return frame.iloc[np.argsort(self._find_constant_rows(frame), kind="stable")]

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        return ["unchanged row" if is_constant else SHOWN for is_constant in self._find_constant_rows(frame)]

    def _find_constant_rows(self, frame: pd.DataFrame) -> list[bool]:
        """Return whether each row is the same for every value. With a single value, none counts as such."""
        cells = frame.droplevel(0).reset_index(allow_duplicates=True).astype(str)
        rows = list(cells.itertuples(index=False, name=None))
        counts = Counter(rows)
        value_count = len(self.results)
        return [value_count > 1 and counts[row] >= value_count for row in rows]

    def plot(self, ax: Axes | None = None, *, column: str | None = None) -> Figure | Axes:
        """Draw one numeric `column` against the values, or else up to three that change most. `ax` takes one."""
        from meshlab.views.plots.sweep import plot_sweep

        frame = self.to_frame().select_dtypes("number")
        if column and column not in frame:
            raise UnknownComponent(column, frame.columns, "numeric column")
        if frame.columns.empty:
            raise InputError.single("plot()", "the results contain no numbers", "see to_frame()")
        return finish_plot(plot_sweep(frame[[column]] if column else frame, self._subject, ax), ax)
