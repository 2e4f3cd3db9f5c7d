"""The results of `Cluster.capacity` (when resources run out) and `Cluster.cost` (the monthly bill).

A cluster has "N+1" capacity while its workloads still fit after the loss of any one node, host or zone. A "fit"
compares what a machine needs of one resource with what it has. A "runout" gives the days until a growing
resource is exhausted.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict
from datetime import date
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.api import arguments
from meshlab.api.result import Result, build_frame, finish_plot, format_name_list
from meshlab.model import Topology
from meshlab.model.errors import LiveError
from meshlab.model.scheduling import n_plus_one
from meshlab.model.scope import compute_scope
from meshlab.model.topology import UnknownComponent
from meshlab.planning.capacity import fits, list_workload_sizes, recoveries, summarise_capacity
from meshlab.planning.capacity.forecast import iter_sampled_forecasts
from meshlab.planning.capacity.projection import Headroom, n_plus_one_date, project_topology
from meshlab.planning.cost import monthly_cost
from meshlab.planning.cost.price_notes import list_bill_notes
from meshlab.planning.inputs import describe_unused_inputs
from meshlab.planning.report import formatting
from meshlab.planning.report.dates import Runout
from meshlab.planning.report.formatting import DAYS, MOST_YEARS, years
from meshlab.planning.usage.limits import ETCD_QUOTA_BYTES
from meshlab.planning.usage.summary import NEARLY_FULL_FRACTION, usage_notes, usage_rows, usage_warnings
from meshlab.planning.whatif.growth import scale_days_left, scale_forecast
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.live.aws.session import AwsSession
    from meshlab.model.scheduling.redundancy import Loss
    from meshlab.planning.tables import RangeRow
    from meshlab.views.panels.whatif import WhatIfPanel


class Capacity(Result):
    """A forecast of N+1 capacity and resource exhaustion. Returned by `Cluster.capacity`.

    The forecast starts on `day` and covers `horizon` seconds, with all growth rates multiplied by `growth`.
    `coverage` records how much of the cluster the spec describes.
    """

    def __init__(
        self, topology: Topology, horizon: float, growth: float, day: date, *, samples: int, seed: int
    ) -> None:
        samples, seed = arguments.check_sampling(samples, seed)
        self._topology = topology
        self._horizon_s = horizon
        self._growth_factor = growth
        self.coverage = compute_scope(topology)
        self._samples = samples
        self._seed = seed
        self._fits = fits(topology, day)
        self._day = day
        self._usage = usage_rows(topology)
        runouts = [
            Runout(
                scale_forecast(forecast, horizon=horizon, growth=growth),
                *(scale_days_left(days, growth) for days in forecast.quantiles(0.1, 0.5, 0.9)),
            )
            for forecast in iter_sampled_forecasts(topology, samples, seed, day)
        ]
        self._resources = [runout.resource for runout in runouts]
        self._runouts = sorted(
            runouts, key=lambda runout: (runout.p50, runout.resource.subject, runout.resource.resource)
        )
        self._fit_summary = summarise_capacity(self._fits, self._resources)

    @cached_property
    def headroom(self) -> Headroom:
        """The date on which the cluster stops surviving the loss of a node, host or zone."""
        with NotebookProgressBar("Finding the N+1 date") as bar:
            return n_plus_one_date(
                self._topology,
                horizon=self._horizon_s,
                day=self._day,
                growth=self._growth_factor,
                progress=bar.update,
            )

    @cached_property
    def _losses(self) -> tuple[Loss, ...]:
        """The effect of losing each node, host and zone on the first day of the forecast."""
        return n_plus_one(project_topology(self._topology, self._day, day=self._day))

    @property
    def fits(self) -> bool | None:
        """Whether everything in the spec fits today; None if that depends on unknown or assumed sizes."""
        if self._fit_summary.short:
            return False
        return None if self._fit_summary.unknown else True

    @property
    def title(self) -> str:
        if self._fit_summary.short:
            return f"Does not fit: {self._fit_summary.short[0]}. {self.headroom.summary}"
        reason = "the import is incomplete" if self.coverage.missing else "some sizes are not specified"
        fit_text = "Everything in the spec fits today" if self.fits else f"Fit is unknown: {reason}"
        summary = f"{self.headroom.summary}. {fit_text}"
        # DAYS is days per year. A "generic" size is a default estimate, not this cluster's.
        first_runout = next(
            (
                runout
                for runout in self._runouts
                if runout.p50 < MOST_YEARS * DAYS and not runout.resource.generic
            ),
            None,
        )
        if first_runout is None:
            return summary
        subject = f"{first_runout.resource.resource} of {first_runout.resource.subject}"
        return f"{summary}. First to run out: {subject}, in {years(first_runout.p50)}"

    @property
    def notes(self) -> Sequence[str]:
        return (
            *self.coverage.notes,
            *(f"Does not fit: {text}" for text in self._fit_summary.short[1:]),
            *(f"Unknown: {text}" for text in self._fit_summary.unknown),
            *(f"Warning: {text}" for text in self._collect_warnings()),
            *self._collect_notes(),
            *(f"Below the recommendation: {text}" for text in self._fit_summary.scarce),
            f"Resources that last over {MOST_YEARS:.0f} years are only in .to_frame().",
        )

    def _collect_warnings(self) -> list[str]:
        quota_usage = {
            group.name: group.database_size / (group.quota or ETCD_QUOTA_BYTES)
            for group in self._topology.raft_groups
        }
        quota_warnings = [
            f"{name} is at {share:.0%} of its quota"
            for name, share in quota_usage.items()
            if share > NEARLY_FULL_FRACTION
        ]
        return [*quota_warnings, *usage_warnings(self._usage)]

    def _collect_notes(self) -> list[str]:
        notes = [self.headroom.nodes.summary] if self.headroom.nodes else []
        notes += [
            *describe_unused_inputs(self._topology),
            *usage_notes(self._usage, self._day, self._horizon_s / 86_400),
        ]
        if "measured on nodes" in self.headroom.basis:
            notes.append("requests are assumed to grow at the rate measured on the nodes")
        if self.headroom.basis and self.headroom.without_growth:
            notes.append(
                f"no CPU or memory growth data, held constant: {format_name_list(self.headroom.without_growth)}"
            )
        if autoscaled_names := [
            workload.name
            for workload in self._topology.applications
            if workload.max_replicas > workload.replicas
        ]:
            notes.append(
                f"autoscaled, and counted at the current number of replicas: {format_name_list(autoscaled_names)}"
            )
        if estimated_names := [resource.subject for resource in self._resources if resource.generic]:
            notes.append(f"the size of {format_name_list(estimated_names)} is a generic estimate")
        if not any(row.measurement.trend.fitted for row in self._usage):
            notes.append(
                "growth comes from tables, not from measurements of this cluster; see the usage and prometheus options"
            )
        return notes

    def to_dict(self) -> dict[str, Any]:
        """Return the JSON document of ``meshlab capacity``."""
        at_risk = self.headroom.date or self.headroom.quorum_lost or self.headroom.autoscaling
        recovery = recoveries(self._topology, samples=self._samples, seed=self._seed)
        return {
            "day": self._day.isoformat(),
            "horizon_s": self._horizon_s,
            "worlds": self._samples,
            "seed": self._seed,
            "headroom": self.headroom.to_dict(),
            "verdict": self._fit_summary.verdict,
            "does_not_fit": [asdict(fit) for fit in self._fits if not fit.fits],
            "shortages": list(self._fit_summary.short),
            "not_known": list(self._fit_summary.unknown),
            "to_look_at": [
                *([self.headroom.summary] if at_risk else []),
                *self._collect_warnings(),
                *self._fit_summary.scarce,
            ],
            "notes": [*self.coverage.notes, *self._collect_notes()],
            **self.coverage.json_entry(),
            "n_plus_one": [loss.to_dict() for loss in self._losses],
            "usage": [row.to_dict() for row in self._usage],
            "needs": [node.to_dict() for node in list_workload_sizes(self._topology, self._day)],
            "resources": [resource.to_dict() for resource in self._resources],
            "recoveries": [estimate.to_dict() for estimate in recovery],
        }

    def n_plus_one(self) -> pd.DataFrame:
        """Return, for the loss of each node, host and zone today, how many pods move or stay Pending, and why."""
        rows = (
            (
                loss.domain,
                loss.name,
                loss.survives,
                loss.moved,
                *(sum(p.pods for p in pods) for pods in (loss.pending, loss.pinned)),
                loss.reason,
            )
            for loss in self._losses
        )
        counts = dict.fromkeys(("moved_pods", "pending_pods", "pinned_pods"), int)
        return build_frame(
            rows, {"domain": str, "lost": str, "survives": "boolean", **counts, "detail": str}, 2
        )

    def usage(self) -> pd.DataFrame:
        """Return the requests and the last week's measured peak (both per pod for a workload), in ``unit``."""
        numeric_columns = dict.fromkeys(
            ("requested", "peak", "limit", "growth_per_day", "history_days"), float
        )
        columns = {"component": str, "resource": str, "unit": str, **numeric_columns, "pattern": str}
        rows = (row.to_dict() for row in self._usage)
        return build_frame(([row[name] for name in columns] for row in rows), columns, 2)

    def to_frame(self) -> pd.DataFrame:
        """Return one row per growing resource, soonest first. ``used`` and ``limit`` are in ``unit``."""
        rows = []
        for runout in self._runouts:
            forecast = runout.resource
            labels = (forecast.subject, forecast.resource, forecast.unit)
            days_left = (runout.p10, runout.p50, runout.p90)
            rows.append(
                (
                    *labels,
                    forecast.used.mid,
                    forecast.limit,
                    *days_left,
                    forecast.within_horizon,
                    forecast.rests_on,
                )
            )
        numbers = ("used", "limit", "runs_out_p10_days", "runs_out_p50_days", "runs_out_p90_days")
        numeric_columns = dict.fromkeys((*numbers, "probability_within_horizon"), float)
        return build_frame(
            rows, {"component": str, "resource": str, "unit": str, **numeric_columns, "growth_basis": str}, 2
        )

    def _display_frame(self) -> pd.DataFrame:
        frame = self.to_frame()
        running_out = frame[frame["runs_out_p10_days"] < MOST_YEARS * DAYS]
        return running_out[
            ["runs_out_p10_days", "runs_out_p50_days", "probability_within_horizon", "growth_basis"]
        ]

    def machines(self) -> pd.DataFrame:
        """Return today's need against each machine's resources. Memory and storage are in bytes."""
        rows = (
            (
                fit.machine,
                fit.resource,
                fit.used,
                fit.available,
                None if fit.fits and fit.unknown else fit.fits,
                fit.reason or fit.unknown,
            )
            for fit in self._fits
        )
        columns = {"needed": float, "available": float, "fits": "boolean", "detail": str}
        return build_frame(rows, {"machine": str, "resource": str, **columns}, 2)

    def recovery(self) -> pd.DataFrame:
        """Return how many seconds each stateful workload needs to catch up after an outage or a lost disk."""
        estimates = recoveries(self._topology, samples=self._samples, seed=self._seed)
        rows = (
            (estimate.workload, estimate.after, estimate.seconds.mid, estimate.seconds.high, estimate.way)
            for estimate in estimates
        )
        return build_frame(
            rows, {"workload": str, "after": str, "p50_s": float, "p95_s": float, "method": str}, 2
        )

    def plot(self, ax: Axes | None = None, *, component: str | None = None) -> Figure | Axes:
        """Draw measured history, forecast interval and limit, optionally of one `component`.

        Without measurements, draw when each resource runs out.
        """
        from meshlab.views.plots.plan_figures import plot_runouts
        from meshlab.views.plots.usage import plot_usage

        if rows := [row for row in self._usage if component in (None, row.measurement.subject)]:
            return finish_plot(plot_usage(rows, self._horizon_s, self._growth_factor, ax), ax)
        if component is not None:
            measured_components = dict.fromkeys(row.measurement.subject for row in self._usage)
            raise UnknownComponent(str(component), measured_components, "measured component")
        return finish_plot(plot_runouts(self._runouts, self._horizon_s, ax), ax)

    def widget(self, folder: str | Path = ".") -> WhatIfPanel:
        """Return sliders for growth, load, distance and worker count. Its export button writes to `folder`."""
        from meshlab.views.panels.whatif import SECONDS_PER_MONTH, WhatIfPanel

        arguments.require_widgets()
        panel = WhatIfPanel(self._topology, folder, design=Path(self._topology.origin).name, seed=self._seed)
        panel.turn(growth=self._growth_factor, months=max(1, round(self._horizon_s / SECONDS_PER_MONTH)))
        return panel


def _fetch_live_prices(
    topology: Topology, aws: AwsSession, required: bool
) -> tuple[dict[str, RangeRow], tuple[str, ...]]:
    from meshlab.live.aws.prices import fetch_topology_prices

    try:
        return fetch_topology_prices(aws, topology)
    except LiveError as error:
        if required:
            raise
        return {}, (f"bundled prices are used because the AWS Pricing API failed: {error}",)
    finally:
        aws.close()


class Cost(Result):
    """The monthly bill, item by item. Returned by `Cluster.cost`.

    With `aws`, prices come from the Pricing API and the session is then closed. If the API fails, the error is
    raised when `required` is true; otherwise the bundled prices apply.
    """

    def __init__(
        self,
        topology: Topology,
        *,
        samples: int,
        seed: int,
        aws: AwsSession | None = None,
        required: bool = True,
    ) -> None:
        samples, seed = arguments.check_sampling(samples, seed)
        live_prices, notes = _fetch_live_prices(topology, aws, required) if aws else ({}, ())
        *self._items, self._total = monthly_cost(
            topology, samples=samples, seed=seed, live_prices=live_prices
        )
        self._notes = (*notes, *list_bill_notes(topology, live_prices))
        self._samples = samples
        self._seed = seed

    def to_dict(self) -> dict[str, Any]:
        """Return the JSON document of ``meshlab cost``."""
        return {
            "currency": "USD",
            "worlds": self._samples,
            "seed": self._seed,
            "items": [item.to_dict() for item in self._items],
            "total": asdict(self._total.monthly),
            "total_is_at_least": bool(self._total.missing),
            "not_in_it": list(self._total.missing),
            "notes": list(self._notes),
        }

    @property
    def total_usd_per_month(self) -> float:
        """The median total of the items that have a price."""
        return self._total.monthly.mid

    @property
    def title(self) -> str:
        if all(item.missing for item in self._items):
            return "The cost is unknown: nothing in the spec has a price"
        total = self._total.monthly
        qualifier = "At least " if self._total.missing else ""
        return f"{qualifier}{total.mid:,.0f} USD per month (90 % interval: {total.low:,.0f} to {total.high:,.0f})"

    @property
    def notes(self) -> Sequence[str]:
        return (*(f"Excludes {text}" for text in self._total.missing), *self._notes)

    def to_frame(self) -> pd.DataFrame:
        """Return the median and the 90 % interval of each item in USD per month; NaN without a price."""
        rows = []
        for item in self._items:
            prices = (item.monthly.mid, item.monthly.low, item.monthly.high)
            rows.append(
                (
                    formatting.cost_item(item.item),
                    item.count,
                    item.unit,
                    *(None if item.missing else p for p in prices),
                )
            )
        numeric_columns = dict.fromkeys(("usd_per_month", "p05_usd_per_month", "p95_usd_per_month"), float)
        return build_frame(rows, {"item": str, "quantity": float, "unit": str, **numeric_columns})

    def _display_frame(self) -> pd.DataFrame:
        frame = self.to_frame()[["quantity", "unit", "usd_per_month"]]
        return frame.sort_values("usd_per_month", ascending=False, kind="stable")

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw the items, largest first, on `ax` or on a new figure."""
        from meshlab.views.plots.plan_figures import plot_cost

        return finish_plot(plot_cost(self._items, self._total, ax), ax)
