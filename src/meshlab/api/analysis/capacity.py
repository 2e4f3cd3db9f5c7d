"""Resource forecasts and the monthly bill as results."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import date
from pathlib import Path
from typing import TYPE_CHECKING

from meshlab.api import arguments
from meshlab.api.result import Result, frame_of, plotted
from meshlab.model import Topology
from meshlab.planning.capacity import fits, recoveries, room
from meshlab.planning.cost import borrowed, monthly_cost
from meshlab.planning.report import words
from meshlab.planning.report.dates import runouts
from meshlab.planning.report.words import DAYS, MOST_YEARS, years

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.views.panels.whatif import WhatIfPanel


class Capacity(Result):
    """Whether the workloads fit, and when each resource runs out. Returned by `Cluster.capacity`."""

    def __init__(
        self, topology: Topology, horizon: float, growth: float, day: date, *, samples: int, seed: int
    ) -> None:
        self._topology, self._horizon, self._growth = topology, horizon, growth
        self._samples, self._seed = samples, seed
        self._fits = fits(topology, day)
        self._runouts = runouts(topology, horizon=horizon, growth=growth, samples=samples, seed=seed, day=day)
        self._room = room(self._fits, (one.resource for one in self._runouts))

    @property
    def fits(self) -> bool | None:
        """Whether everything in the spec fits today; None if that depends on unknown or assumed sizes."""
        return False if self._room.short else None if self._room.unknown else True

    @property
    def title(self) -> str:
        if self._room.short:
            return f"Does not fit: {self._room.short[0]}"
        today = (
            "Everything in the spec fits today"
            if self.fits
            else "Fit is unknown: some sizes are not specified"
        )
        first = next((one for one in self._runouts if one.p50 < MOST_YEARS * DAYS), None)
        if first is None:
            return today
        what = f"{first.resource.resource} of {first.resource.subject}"
        return f"{today}. First to run out: {what}, in {years(first.p50)}"

    @property
    def notes(self) -> Sequence[str]:
        return (
            *(f"Does not fit: {text}" for text in self._room.short[1:]),
            *(f"Unknown: {text}" for text in self._room.unknown),
            *(f"Below the recommendation: {text}" for text in self._room.scarce),
            "Usage and growth come from the bundled tables, not from measurements of this cluster. "
            f"Resources that last over {MOST_YEARS:.0f} years are only in .to_frame().",
        )

    def to_frame(self) -> pd.DataFrame:
        """Return one row per growing resource, soonest first. ``used`` and ``limit`` are in ``unit``."""
        rows = (
            (r.subject, r.resource, r.unit, r.used.mid, r.limit, *days, r.within_horizon, r.rests_on)
            for r, *days in ((out.resource, out.p10, out.p50, out.p90) for out in self._runouts)
        )
        numbers = ("used", "limit", "runs_out_p10_days", "runs_out_p50_days", "runs_out_p90_days")
        numeric = dict.fromkeys((*numbers, "probability_within_horizon"), float)
        return frame_of(
            rows, {"component": str, "resource": str, "unit": str, **numeric, "growth_basis": str}, 2
        )

    def _display_frame(self) -> pd.DataFrame:
        frame = self.to_frame()
        soon = frame[frame["runs_out_p10_days"] < MOST_YEARS * DAYS]
        return soon[["runs_out_p10_days", "runs_out_p50_days", "probability_within_horizon", "growth_basis"]]

    def machines(self) -> pd.DataFrame:
        """Return today's need against each machine's resources. Memory and storage are in bytes."""
        rows = (
            (
                f.machine,
                f.resource,
                f.used,
                f.available,
                None if f.fits and f.unknown else f.fits,
                f.reason or f.unknown,
            )
            for f in self._fits
        )
        columns = {"needed": float, "available": float, "fits": "boolean", "detail": str}
        return frame_of(rows, {"machine": str, "resource": str, **columns}, 2)

    def recovery(self) -> pd.DataFrame:
        """Return how many seconds each stateful workload needs to catch up after an outage or a lost disk."""
        found = recoveries(self._topology, samples=self._samples, seed=self._seed)
        rows = ((one.workload, one.after, one.seconds.mid, one.seconds.high, one.way) for one in found)
        return frame_of(
            rows, {"workload": str, "after": str, "p50_s": float, "p95_s": float, "method": str}, 2
        )

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw when each resource runs out, on `ax` or on a new figure."""
        from meshlab.views.plots.plan_figures import plot_runouts

        return plotted(plot_runouts(self._runouts, self._horizon, ax), ax)

    def widget(self, folder: str | Path = ".") -> WhatIfPanel:
        """Return sliders for growth, load, distance and worker count. Its export button writes to `folder`."""
        from meshlab.views.panels.whatif import MONTH, WhatIfPanel

        arguments.require_widgets()
        panel = WhatIfPanel(self._topology, folder, design=Path(self._topology.origin).name, seed=self._seed)
        panel.turn(growth=self._growth, months=max(1, round(self._horizon / MONTH)))
        return panel


class Cost(Result):
    """The monthly bill, item by item. Returned by `Cluster.cost`."""

    def __init__(self, topology: Topology, *, samples: int, seed: int) -> None:
        self._topology = topology
        *self._items, self._total = monthly_cost(topology, samples=samples, seed=seed)

    @property
    def total_usd_per_month(self) -> float:
        """The median total of the items that have a price."""
        return self._total.monthly.mid

    @property
    def title(self) -> str:
        total, bound = self._total.monthly, "At least " if self._total.missing else ""
        return f"{bound}{total.mid:,.0f} USD per month (90 % interval: {total.low:,.0f} to {total.high:,.0f})"

    @property
    def notes(self) -> Sequence[str]:
        return (*(f"Excludes {text}" for text in self._total.missing), *borrowed(self._topology))

    def to_frame(self) -> pd.DataFrame:
        """Return the median and the 90 % interval of each item in USD per month; NaN without a price."""
        rows = []
        for item in self._items:
            prices = (item.monthly.mid, item.monthly.low, item.monthly.high)
            rows.append(
                (
                    words.cost_item(item.item),
                    item.count,
                    item.unit,
                    *(None if item.missing else p for p in prices),
                )
            )
        numeric = dict.fromkeys(("usd_per_month", "p05_usd_per_month", "p95_usd_per_month"), float)
        return frame_of(rows, {"item": str, "quantity": float, "unit": str, **numeric})

    def _display_frame(self) -> pd.DataFrame:
        frame = self.to_frame()[["quantity", "unit", "usd_per_month"]]
        return frame.sort_values("usd_per_month", ascending=False, kind="stable")

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw the items, largest first, on `ax` or on a new figure."""
        from meshlab.views.plots.plan_figures import plot_cost

        return plotted(plot_cost(self._items, self._total, ax), ax)
