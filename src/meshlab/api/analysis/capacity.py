"""When resources run out (`Cluster.capacity`).

A cluster has "N+1" capacity while every chain survives the losses of its level, and the other pods still fit after the
loss of any one node, host, zone or site. A "fit" compares what a machine needs of one resource with what it has. A
"runout" gives the days until a growing resource is exhausted. The "headroom" says until when N+1 capacity lasts, the
"sizing" finds the change that extends it for each node pool, and the "schedule" turns those changes into dated orders.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import asdict, replace
from datetime import date, timedelta
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.api import arguments
from meshlab.api.design import Design, get_topology_fields
from meshlab.api.orders import build_order_frame, fold_orders, format_order_frame
from meshlab.api.result import (
    SHOWN,
    Columns,
    Result,
    as_warnings,
    build_frame,
    build_text_frame,
    finish_plot,
    format_name_list,
    mark_scope_notes,
    mark_warnings,
    reword_note,
    tabulate_items,
)
from meshlab.base.units import humanize_bytes, humanize_duration
from meshlab.capacity.explore.pod_limits import list_due_limits
from meshlab.capacity.explore.sizing import size_pools
from meshlab.capacity.forecast import Recovery, fits, list_workload_sizes, recoveries, summarise_capacity
from meshlab.capacity.forecast.checks import ClusterDemand
from meshlab.capacity.forecast.end_dates import format_amount
from meshlab.capacity.forecast.exhaustion import find_first_limit
from meshlab.capacity.forecast.forecast import iter_all_forecasts
from meshlab.capacity.forecast.projection import SINGLE_NODE, count_horizon_days
from meshlab.capacity.forecast.requirements import describe_small_requests
from meshlab.capacity.inputs import describe_unused_inputs
from meshlab.capacity.outlook import CapacityPrediction, DatedFinding
from meshlab.capacity.provenance import describe, split_source
from meshlab.capacity.purchasing.schedule import build_schedule
from meshlab.capacity.report.answers import Runout
from meshlab.capacity.report.formatting import DAYS, MOST_YEARS, to_sentence
from meshlab.capacity.usage.limits import ETCD_QUOTA_BYTES
from meshlab.capacity.usage.readings import format_rate
from meshlab.capacity.usage.summary import NEARLY_FULL_FRACTION, usage_notes, usage_rows, usage_warnings
from meshlab.model import Topology
from meshlab.model.resolved_design import resolve
from meshlab.model.topology import UnknownComponent
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.api.editor.panel import DesignEditor
    from meshlab.capacity.explore.sizing import Sizing
    from meshlab.capacity.forecast.headroom import Headroom
    from meshlab.capacity.progress import Progress
    from meshlab.capacity.purchasing.schedule import Schedule
    from meshlab.model.scheduling.redundancy import Loss

_FORECAST_STEP_DAYS = 30
MAX_MACHINES_WITH_FIX = 100
"""For a larger cluster, the search for a fix takes longer than the forecast, so it runs only on request."""
Row = Mapping[str, Any]
"""An entry of a list in `Capacity.to_dict`."""
_MIN_SHOWN_RUNOUTS = 3
_NOTABLE_PROBABILITY = 0.1


def _to_dicts(items: Iterable[Any]) -> list[dict[str, Any]]:
    return [item.to_dict() for item in items]


class Capacity(Result):
    """A forecast of N+1 capacity and resource exhaustion. Returned by `Cluster.capacity`.

    The forecast starts on `day` and covers `horizon` seconds, with all growth rates multiplied by `growth`.
    `coverage` records how much of the cluster the spec describes. `progress` replaces the notebook's progress bars.
    With `schedule` or a `budget`, purchases are planned for a cluster of any size.
    """

    def __init__(
        self,
        topology: Topology,
        horizon: float,
        growth: float,
        day: date,
        *,
        samples: int,
        seed: int,
        progress: Progress | None = None,
        cluster: Design | None = None,
        schedule: bool = False,
        budget: float | None = None,
    ) -> None:
        samples, seed = arguments.check_sampling(samples, seed)
        self._design = topology
        self._topology = topology = resolve(topology, day).topology
        self._budget = arguments.check_budget(budget)
        self._needs_schedule = schedule or budget is not None
        self._cluster = cluster  # gives the editor's designs their type and binding
        self._horizon_s = horizon
        self._growth_factor = growth
        self._progress = progress
        self.coverage = resolve(topology).coverage
        self._samples = samples
        self._seed = seed
        self._fits = fits(topology, day)
        self._day = day
        self._usage = usage_rows(topology)
        runouts: list[Runout] = []
        with NotebookProgressBar("Forecasting") as bar:
            for forecast in iter_all_forecasts(topology, growth, samples, seed, day):
                (progress or bar.update)(len(runouts), 0, forecast.consumption.subject)
                runouts.append(Runout.from_forecast(forecast, horizon))
        self._resources = [runout.resource for runout in runouts]
        self._runouts = sorted(
            runouts, key=lambda runout: (runout.p50, runout.resource.subject, runout.resource.resource)
        )
        self._fit_summary = summarise_capacity(self._fits, self._resources)

    @cached_property
    def _demand(self) -> ClusterDemand:
        return ClusterDemand(self._design, self._day, self._growth_factor)

    @cached_property
    def headroom(self) -> Headroom:
        """The date on which a node pool stops surviving a single loss. Its `first_limit` adds disks and links."""
        with NotebookProgressBar("Finding the N+1 date") as bar:
            return find_first_limit(self._demand, self._horizon_s, progress=self._progress or bar.update)

    @cached_property
    def _sizing(self) -> Sizing | None:
        """The fix for each pool; None if no pool needs one, or if the cluster is too large."""
        headroom = self.headroom
        needs_fix = (
            self._demand.dated.workloads
            or list_due_limits(self._demand, count_horizon_days(self._horizon_s, self._day))
            or headroom.exhaustions
            or any(pool.earliest or pool.autoscaler or pool.status == SINGLE_NODE for pool in headroom.pools)
        )
        is_small = len(self._topology.machines) <= MAX_MACHINES_WITH_FIX
        return self._size_pools() if self._needs_schedule or (needs_fix and is_small) else None

    def _size_pools(self) -> Sizing:
        with NotebookProgressBar("Sizing the workers") as bar:
            progress = self._progress or bar.update
            return size_pools(
                self._demand, self.headroom, self._horizon_s, seed=self._seed, progress=progress
            )

    @cached_property
    def _schedule(self) -> Schedule | None:
        if self._sizing is None:
            return None

        return build_schedule(self._sizing, self._budget, seed=self._seed, progress=self._progress)

    @property
    def _has_orders(self) -> bool:
        return bool(self._schedule and self._schedule.orders)

    @cached_property
    def _displayed_frame_method(self) -> str:  # type: ignore[override]
        return "schedule" if self._has_orders else "runouts"

    def schedule(self) -> pd.DataFrame:
        """Return the orders, as `Cluster.size_workers` does."""
        return build_order_frame(self._schedule or build_schedule(self._size_pools(), seed=self._seed))

    @property
    def _losses(self) -> tuple[Loss, ...]:
        """The effect of losing each node, host and zone on the first day of the forecast."""
        return self._demand.get_losses()

    @property
    def fits(self) -> bool | None:
        """Whether everything in the spec fits today; None if that depends on unknown or assumed sizes."""
        if self._fit_summary.shortages:
            return False
        return None if self._fit_summary.unknown else True

    @property
    def title(self) -> str:
        return self._statements[0].text

    @cached_property
    def _outlook(self) -> CapacityPrediction:
        resources = [runout.resource for runout in self._runouts]
        return CapacityPrediction(self.headroom, self._fits, resources, self._day, self._horizon_s)

    @cached_property
    def _statements(self) -> list[DatedFinding]:
        """The headline, which is whatever fails first, and then the other findings."""
        statements = list(self._outlook.findings)
        if not self._fit_summary.shortages and self.headroom.first_limit.status != "lost":
            reason = "the import is incomplete" if self.coverage.missing else "some sizes are not specified"
            unknown = f"Whether everything fits today is unknown: {reason}"
            text = "Everything in the spec fits today" if self.fits else unknown
            statements.append(DatedFinding(math.inf, text, is_warning=not self.fits))
        return statements

    def _list_fix_lines(self) -> list[str]:
        if self._sizing:
            return [*self._sizing.fix_lines, *self._sizing.pool_lines]
        if self.headroom.first_limit.date:
            return ["For the fix and its price, add --schedule or call size_workers()"]
        return []

    def _describe_verdict(self) -> str:
        """Return whether everything fits today. That is not claimed beside a lack of N+1 capacity."""
        if self.headroom.first_limit.status == "lost" and not self._fit_summary.shortages:
            return "no N+1 capacity today"
        return self._fit_summary.verdict

    def _list_next_steps(self) -> list[str]:
        """Return the first thing to do, if there is any."""
        if self._schedule and self._schedule.next_order:
            return [self._schedule.next_order]
        if fix_lines := self._list_fix_lines():
            return fix_lines[:1]
        step = self._statements[0].next_step
        return [step] if step else []

    @cached_property
    def _leading_note_count(self) -> int:  # type: ignore[override]
        return len(self._list_next_steps())

    @property
    def notes(self) -> Sequence[str]:
        notes = self._list_next_steps()
        _, *findings = self._statements
        notes += as_warnings(finding.text for finding in findings if finding.is_warning)
        notes += as_warnings(f"Does not fit: {text}" for text in self._outlook.shortages[1:])
        notes += mark_scope_notes(self.coverage)
        notes += [finding.text for finding in findings if not finding.is_warning]
        notes += as_warnings(f"Warning: {text}" for text in self._collect_warnings())
        notes += [f"Unknown: {text}" for text in self._fit_summary.unknown]
        notes += self._list_fix_lines()[1:]
        if self._schedule:
            notes += mark_warnings(self._schedule.notes, self._schedule.warnings)
        notes += mark_warnings(self.headroom.caveats, self.headroom.warnings)
        if self.headroom.maxima and not self.headroom.autoscaling:
            notes.append(self.headroom.maxima.summary)
        notes += self._collect_notes()
        notes += [f"Undersized: {text}" for text in self._fit_summary.scarce]
        return tuple(reword_note(note, to_sentence(note)) for note in dict.fromkeys(notes))

    def _collect_warnings(self) -> list[str]:
        quota_usage = {
            group.name: group.database_size / (group.quota or ETCD_QUOTA_BYTES)
            for group in self._topology.raft_groups
        }
        quota_warnings = [
            f"{name} is at {100 * share:.0f} % of its quota"
            for name, share in quota_usage.items()
            if share > NEARLY_FULL_FRACTION
        ]
        return [
            *describe_small_requests(self._topology, self._day),
            *quota_warnings,
            *usage_warnings(self._usage),
        ]

    def _collect_notes(self) -> list[str]:
        notes = [self.headroom.nodes.answer] if self.headroom.nodes else []
        # These losses leave enough capacity, so they do not end N+1.
        blocked_names = dict.fromkeys(
            pods.workload for loss in self._losses if loss.has_capacity for pods in loss.pending
        )
        if blocked_names:
            notes.append(
                "after a single loss, placement rules such as topology spread keep some replicas Pending, "
                f"which N+1 does not count: {format_name_list(blocked_names, 4)}"
            )
        notes += [
            *as_warnings(describe_unused_inputs(self._design)),
            *usage_notes(self._usage, self._day, self._horizon_s / 86_400),
        ]
        if unexplained := [format_amount(*pair) for pair in self.headroom.unexplained]:
            notes.append(
                f"the nodes use {' and '.join(unexplained)} beyond their pods' series and requests; "
                "this is assumed to move with the pods"
            )
        if self.headroom.basis and self.headroom.without_growth:
            notes.append(
                f"no CPU or memory growth data, held constant: {format_name_list(self.headroom.without_growth)}"
            )
        if maxima := self.headroom.maxima:
            counts = (f"{name} ({replicas} of {maximum})" for name, replicas, maximum in maxima.workloads)
            notes.append(f"the date counts today's replicas, not `max-replicas`: {format_name_list(counts)}")
        if estimated_names := [resource.subject for resource in self._resources if resource.generic]:
            notes.append(f"the data size of {format_name_list(estimated_names)} is a generic estimate")
        if not any(row.measurement.trend.fitted for row in self._usage):
            notes.append(
                "growth is assumed, not measured on this cluster; measure it with the `usage` or `prometheus` option"
            )
        return notes

    def to_dict(self) -> dict[str, Any]:
        """Return the JSON document of ``meshlab capacity``."""
        at_risk = self.headroom.first_limit.date or self.headroom.quorum_lost or self.headroom.autoscaling
        headroom = self.headroom.to_dict()
        if self._sizing:
            headroom["pools"] = [pool.to_dict() for pool in self._sizing.pools]
        to_look_at = [self.headroom.summary] if at_risk else []
        to_look_at += [*self._collect_warnings(), *self._fit_summary.scarce]
        misfits = [asdict(fit) for fit in self._fits if not fit.fits]
        return {
            "answer": [statement.text for statement in self._statements],
            "fix": self._sizing and self._sizing.fix and self._sizing.fix.to_dict(),
            "advice": self._list_fix_lines(),
            "schedule": self._schedule and self._schedule.to_dict(),
            "below_recommendation": list(self._fit_summary.scarce),
            "caveats": self.headroom.caveats,
            "day": self._day.isoformat(),
            "horizon_s": self._horizon_s,
            "worlds": self._samples,
            "seed": self._seed,
            "headroom": headroom,
            "verdict": self._describe_verdict(),
            "does_not_fit": misfits,
            "shortages": list(self._fit_summary.shortages),
            "not_known": list(self._fit_summary.unknown),
            "to_look_at": to_look_at,
            "notes": [*self.coverage.notes, *self._collect_notes()],
            **self.coverage.json_entry(),
            "n_plus_one": _to_dicts(self._losses),
            "usage": _to_dicts(self._usage),
            "needs": _to_dicts(list_workload_sizes(self._topology, self._day)),
            "resources": _to_dicts(self._resources),
            "recoveries": _to_dicts(self._recoveries),
        }

    def pools(self) -> pd.DataFrame:
        """Return one row per node pool, earliest first: when its N+1 capacity ends, why, and the fix."""
        advice = {pool.headroom.name: pool.advice for pool in self._sizing.pools} if self._sizing else {}
        columns: Columns = {
            "pool": (str, lambda pool: pool.name),
            "nodes": (int, lambda pool: len(pool.machines)),
            "status": (str, lambda pool: pool.status),
            "date": ("datetime64[s]", lambda pool: pool.date),
            "resource": (str, lambda pool: pool.resource),
            "limited_by": (str, lambda pool: pool.limited_by),
            "fix": (str, lambda pool: advice.get(pool.name, "")),
        }
        return tabulate_items(self.headroom.pools, columns)

    def exceptions(self) -> pd.DataFrame:
        """Return the pods that N+1 leaves out because they are pinned, already Pending or expendable."""
        rows = ((pods.workload, pods.kind, pods.pods, pods.reason) for pods in self.headroom.exceptions)
        return build_frame(rows, {"workload": str, "kind": str, "pods": int, "reason": str})

    def n_plus_one(self) -> pd.DataFrame:
        """Return, for the loss of each node, host and zone today, how many pods move or stay Pending, and why."""
        rows = []
        for loss in self._losses:
            pending = sum(pods.pods for pods in loss.pending)
            pinned = sum(pods.pods for pods in loss.pinned)
            rows.append((loss.domain, loss.name, loss.survives, loss.moved, pending, pinned, loss.reason))
        counts = dict.fromkeys(("moved_pods", "pending_pods", "pinned_pods"), int)
        return build_frame(
            rows, {"domain": str, "lost": str, "survives": "boolean", **counts, "detail": str}, 2
        )

    def usage(self) -> pd.DataFrame:
        """Return the requests and the last week's measured peak (both per pod for a workload), in ``unit``.

        For the ``requests`` to a chain, ``requested`` is the stated peak.
        """
        numeric_columns = dict.fromkeys(
            ("requested", "peak", "limit", "growth_per_day", "history_days"), float
        )
        columns = {"component": str, "resource": str, "unit": str, **numeric_columns, "pattern": str}
        rows = (row.to_dict() for row in self._usage)
        return build_frame(([row[name] for name in columns] for row in rows), columns, 2)

    def to_frame(self) -> pd.DataFrame:
        """Return one row per growing resource, soonest first. ``used`` and ``limit`` are in ``unit``."""
        columns: Columns = {
            "component": (str, lambda runout: runout.resource.subject),
            "resource": (str, lambda runout: runout.resource.resource),
            "unit": (str, lambda runout: runout.resource.unit),
            "used": (float, lambda runout: runout.resource.used.mid),
            "limit": (float, lambda runout: runout.resource.limit),
            "runs_out_p10_days": (float, lambda runout: runout.p10),
            "runs_out_p50_days": (float, lambda runout: runout.p50),
            "runs_out_p90_days": (float, lambda runout: runout.p90),
            "probability_within_horizon": (float, lambda runout: runout.resource.within_horizon),
            "growth_basis": (str, lambda runout: runout.resource.rests_on),
        }
        return tabulate_items(self._runouts, columns, 2)

    def runouts(self) -> pd.DataFrame:
        """Return the rows of `to_frame` that may run out within 20 years."""
        frame = self.to_frame()
        return frame[frame["runs_out_p10_days"] < MOST_YEARS * DAYS]

    def _display_frame(self) -> pd.DataFrame:
        """The orders; without any, what may run out."""
        if self._schedule and self._has_orders:
            return format_order_frame(self._schedule).rename(columns={"needed by": "needed by (p90 growth)"})
        return self.runouts()[
            ["runs_out_p10_days", "runs_out_p50_days", "probability_within_horizon", "growth_basis"]
        ]

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        if self._schedule and self._has_orders:
            return fold_orders(self._schedule)
        return fold_runouts(frame)

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        document = self.to_dict()
        limits = self.to_frame().drop(columns=["unit", "used", "limit"])
        basis = "synthetic" if any(row["synthetic"] for row in document["usage"]) else "measured"
        return {
            "pools": self.pools().drop(columns="fix").astype({"date": "string"}),
            "exceptions": self.exceptions(),
            "limits": limits.assign(consequence=[runout.resource.consequence for runout in self._runouts]),
            "single losses": self.n_plus_one().sort_values("survives", kind="stable"),
            f"{basis} use (workloads per pod)": tabulate_usage(document["usage"]),
            "requirements": tabulate_requirements(document["needs"], self._day),
            "recovery times": self.recovery(),
        }

    def forecast(self) -> pd.DataFrame:
        """Return the use of each resource of `to_frame`, in its ``unit``, every 30 days and at the horizon.

        The columns are ``date``, ``component``, ``resource``, the percentiles ``p10``, ``p50`` and ``p90``, and
        today's ``limit``. No order of `schedule` is applied. A chain's ``requests`` are its peak, against the rate that
        fills its bottleneck with nothing down.

        Examples
        --------
        >>> import meshlab
        >>> forecast = meshlab.reference().capacity(samples=200).forecast()
        >>> disks = forecast.query("resource == 'disk space'")
        >>> list(disks.pivot(index="date", columns="component", values="p50"))
        ['worker-1', 'worker-2', 'worker-3']
        """
        last_day = count_horizon_days(self._horizon_s, self._day)
        rows = []
        for forecast in iter_all_forecasts(
            self._topology, self._growth_factor, self._samples, self._seed, self._day
        ):
            use = forecast.consumption
            for days in (*range(0, last_day, _FORECAST_STEP_DAYS), last_day):
                quantiles = forecast.project_use(days, (0.1, 0.5, 0.9))
                rows.append((self._day + timedelta(days), use.subject, use.resource, *quantiles, use.limit))
        amounts = dict.fromkeys(("p10", "p50", "p90", "limit"), float)
        columns = {"date": "datetime64[s]", "component": str, "resource": str, **amounts}
        return build_frame(rows, columns).reset_index()

    def machines(self) -> pd.DataFrame:
        """Return today's need against each machine's resources. Memory and storage are in bytes."""
        columns: Columns = {
            "machine": (str, lambda fit: fit.machine),
            "resource": (str, lambda fit: fit.resource),
            "needed": (float, lambda fit: fit.used),
            "available": (float, lambda fit: fit.available),
            "fits": ("boolean", lambda fit: None if fit.fits and fit.unknown else fit.fits),
            "detail": (str, lambda fit: fit.reason or fit.unknown),
        }
        return tabulate_items(self._fits, columns, 2)

    @cached_property
    def _recoveries(self) -> Sequence[Recovery]:
        return recoveries(self._topology, samples=self._samples, seed=self._seed)

    def recovery(self) -> pd.DataFrame:
        """Return how many seconds each stateful workload needs to catch up after an outage or a lost disk."""
        rows = (
            (estimate.workload, estimate.after, estimate.seconds.mid, estimate.seconds.high, estimate.way)
            for estimate in self._recoveries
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

    def widget(self, folder: str | Path = ".") -> DesignEditor[Design]:
        """Return the design editor of `Cluster.widget` with its sliders shown. It exports the plan to `folder`."""
        arguments.require_widgets()
        from meshlab.api.editor.panel import DesignEditor
        from meshlab.views.panels.whatif import SECONDS_PER_MONTH

        fields = get_topology_fields(self._design)
        design = Design(**fields) if self._cluster is None else replace(self._cluster, **fields)
        panel = DesignEditor(design, folder, show_sliders=True, seed=self._seed)
        panel.set_sliders(
            growth=self._growth_factor, months=max(1, round(self._horizon_s / SECONDS_PER_MONTH))
        )
        return panel


def fold_runouts(frame: pd.DataFrame) -> list[str]:
    """Return which rows of `Capacity.runouts` to fold: all but the first few, and those likely within the horizon."""
    nouns = []
    for position, probability in enumerate(frame["probability_within_horizon"]):
        is_shown = position < _MIN_SHOWN_RUNOUTS or probability >= _NOTABLE_PROBABILITY
        nouns.append(SHOWN if is_shown else "later limit")
    return nouns


def tabulate_usage(usage: Sequence[Row]) -> pd.DataFrame:
    """Return the requests beside the measured use."""
    peak = "current use" if all(row["pattern"] == "current" for row in usage) else "7-day peak"
    columns = ["component", "resource", "requested", peak, "limit", "total growth per day", "history"]
    return build_text_frame(columns, list(map(_format_usage, usage)))


def _format_usage(row: Row) -> list[str]:
    def format_amount(value: float | None) -> str:
        if value is None:
            return "-"
        if row["unit"] == "requests/s":
            return f"{format_rate(value)}/s"
        return humanize_bytes(round(value)) if row["unit"] == "B" else f"{round(value, 4):.3g}"

    cells = [format_amount(row[key]) for key in ("requested", "peak", "limit", "growth_per_day")]
    history = (
        "one sample"
        if row["pattern"] == "current"
        else f"{humanize_duration(row['history_days'] * 86_400)}, {row['pattern']}"
    )
    return [row["component"], row["resource"], *cells, history]


def tabulate_requirements(requirements: Iterable[Row], day: date) -> pd.DataFrame:
    """Return the least that each workload needs on a day."""
    columns = ["workload", "client", "cores", "memory", f"storage on {day}", "source"]
    return build_text_frame(columns, list(map(_format_requirement, requirements)))


def _format_requirement(requirement: Row) -> list[str]:
    cores, *sizes = (requirement[resource]["least"] for resource in ("cores", "memory", "storage"))
    amounts = [f"{cores:g}" if cores else "unknown"]
    amounts += [humanize_bytes(size_bytes) if size_bytes else "unknown" for size_bytes in sizes]
    citations = "; ".join(dict.fromkeys(_format_citations(requirement["sources"])))
    return [requirement["workload"], requirement["runs"], *amounts, citations]


def _format_citations(sources: Sequence[str]) -> Iterator[str]:
    """Yield a short citation per source. The tag ``[T]`` marks a value from the spec, and ``[M]`` a measured one."""
    for source in sources:
        references = [part for part in split_source(source) if not isinstance(part, str)]
        if references:
            yield f"{references[0].title} ({source.rpartition(', ')[2]})"
        elif "[T]" in source or source.endswith("[M]"):
            yield describe(source)
        else:
            yield "meshlab estimate"
