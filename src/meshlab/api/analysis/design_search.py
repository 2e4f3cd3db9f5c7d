"""The result of `Cluster.explore` for a cluster: a frontier of designs, and one to save.

The "frontier" is the Pareto front of the bill, failed requests and p99 latency. A "step" is a design that differs from
the current one (`today`) by a single change. The "featured" design is the recommended one, or else the closest.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import asdict
from typing import TYPE_CHECKING, Any

from meshlab.api.analysis.frontier import DesignTables, build_design_frame
from meshlab.api.analysis.path import SearchPaths
from meshlab.api.analysis.search_text import SearchWording
from meshlab.api.result import SHOWN, Result, build_text_frame, finish_plot
from meshlab.capacity.explore.designs import CURRENT_DESIGN_NAME
from meshlab.capacity.explore.exploration import Exploration
from meshlab.capacity.explore.measures import DesignMeasurer
from meshlab.capacity.explore.scoring.choice import describe_rule
from meshlab.capacity.explore.scoring.scores import ScoredDesign
from meshlab.capacity.explore.sizing import size_workers
from meshlab.model import InputError, Topology, UnknownComponent
from meshlab.simulate.availability.exact.services import MINUTES_PER_YEAR
from meshlab.simulate.latency import Latency
from meshlab.simulate.paths.hops import replace_infinities

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

_DAY_S = 86_400


def _describe_state(machine: str, before: Topology, after: Topology) -> str:
    """Return "new", or "changed" if the machine or the software on it differs, or else nothing."""
    if machine not in before:
        return "new"

    def list_software(topology: Topology) -> list[tuple[str, str, str]]:
        return [(w.role, w.image, w.consensus_image) for w in topology.workloads if machine in w.machines]

    is_same = before[machine] == after[machine] and list_software(before) == list_software(after)
    return "" if is_same else "changed"


class DesignSearch(Result):
    """The designs of a cluster, by failed requests, p99 and the bill. Returned by `Cluster.explore`.

    Attributes
    ----------
    recommended
        The recommended design's name; None if no design meets the limits.
    next_step
        The name of the best change of one step; None if none helps. `steps` has its price.
    win_share
        The share of the simulated cases in which no similar design is over 5 % better than the
        recommended one; None without a recommendation.
    measurement
        The request limit, recovery time or repair time on which that, or the gain over the current design, depends
        most. None if both are settled, or no such input decides.
    exploration
        The scored designs behind the tables.
    """

    _displayed_frame_method = "shortlist"

    def __init__(
        self, search: Exploration, measurer: DesignMeasurer, to_cluster: Callable[[Topology], Any]
    ) -> None:
        self.exploration = search
        self._to_cluster = to_cluster
        self._topologies = {name: design.topology for name, design in search.designs.items()}
        scorer, certainty = search.scorer, search.certainty
        self._paths = SearchPaths(self._topologies, scorer.day, scorer.last_day * _DAY_S, measurer.seed)
        self._tables = DesignTables(search, measurer)
        self._wording = SearchWording(search, self._paths, measurer)
        self.recommended = search.recommended.name if search.recommended else None
        self.next_step = search.steps[0].name if search.steps else None
        self.win_share = certainty.wins if certainty else None
        self.measurement = certainty.measurement if certainty and certainty.measurement else None

    def design(self, name: str | None, stage: int | None = None) -> Any:
        """Return a design as a `Cluster`, or the cluster after a `stage` of its `path`.

        Its `save` replaces the file of the explored one.

        Raises
        ------
        InputError
            The name is None, as `recommended` is when no design meets the limits, or the path has no such stage.
        UnknownComponent
            No design has this name.
        """
        if stage is None:
            return self._to_cluster(self._topologies[self._check_name(name)])
        return self._to_cluster(self._paths.select_stage(self._check_name(name), stage))

    def _check_name(self, name: str | None) -> str:
        if name is None:
            raise InputError.single(
                "design()", "no design was recommended", "relax a limit, or pass a design's name"
            )
        if not isinstance(name, str) or name not in self._topologies:
            raise UnknownComponent(str(name), self._topologies, "design")
        return name

    def changes(self, name: str | None) -> pd.Series:
        """Return the machines of a design that are ``new`` or ``changed``, as colours for `Cluster.plot`."""
        import pandas as pd

        before, after = self._topologies[CURRENT_DESIGN_NAME], self.design(name)
        states = {machine.name: _describe_state(machine.name, before, after) for machine in after.machines}
        return pd.Series({machine: state for machine, state in states.items() if state}, name=name, dtype=str)

    def path(self, name: str | None) -> pd.DataFrame:
        """Return the stages from the current cluster to a design, numbered from 1. `design` gives each as a cluster.

        ``change`` names every edit of a stage, and ``duration_days`` is its delivery and sync. ``usd_per_month`` is its
        bill. ``usd_once`` is its setup fees and purchases, and the old servers' cost during the sync. ``problems`` has
        what `Cluster.check` newly reports against the stage before, as for a design with less redundancy.

        Raises
        ------
        InputError, UnknownComponent
            As for `design`.
        """
        return self._paths.build_frame(self._check_name(name))

    def frontier(self) -> pd.DataFrame:
        """Return the designs that no other beats in bill, failed requests and p99, the cheapest first.

        ``failed_request_fraction`` is the yearly share of all requests to the chains. ``p99_ms`` is that of the slowest
        chain and group of users, and each group has columns too. A design that is much faster for a group is listed.
        With a promise, only the designs that keep it are listed, if any does. A design that misses a requirement of the
        recommendation beats only other such designs. ``n_plus_one`` is missing where a load is unknown.

        The downtime and the p99 of the other services count too. Without chains, ``failed_request_fraction`` is the
        unavailability of the least available application, or else service, and ``p99_ms`` is missing.

        ``usd_once`` is the price of the design's `path`, and ``payback_months`` is when its lower bill has made up for
        that. It is infinite if the design saves nothing, and NaN if it lacks other prices than the current one.
        """
        return self._paths.add_prices(build_design_frame(self.exploration.frontier, self.exploration.today))

    def steps(self) -> pd.DataFrame:
        """Return the best changes of one step, by failed requests saved for each dollar. Pass a name to `design`."""
        return build_design_frame(self.exploration.steps, self.exploration.today)

    def shortlist(self) -> pd.DataFrame:
        """Return the displayed rows of `to_frame`: the current design, the recommended one, and the best others."""
        return self._tables.build_full_frame(self._tables.select_shown())

    def to_frame(self) -> pd.DataFrame:
        """Return the current design, and then every combination of the dimensions, or else the frontier.

        ``downtime_min_per_year`` is that of `service`, or else of the least available chain, application or service.
        """
        return self._tables.build_full_frame(self.exploration.compared)

    def to_dict(self) -> dict[str, Any]:
        """Return the document of ``meshlab explore --json``."""
        frontier, steps = (
            frame.reset_index().to_dict("records") for frame in (self.frontier(), self.steps())
        )
        document: dict[str, Any] = replace_infinities(
            build_document(self._tables) | {"frontier": frontier, "steps": steps}
        )
        return document

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw failed requests, or else downtime, against the bill. A new figure also shows each group's p99."""
        from meshlab.views.plots.frontier import plot_frontier

        return finish_plot(plot_frontier(self.exploration, ax), ax, self._answer)

    def _display_frame(self) -> pd.DataFrame:
        return self._tables.build_display_frame()

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        """Of a search of the chains, show today's design, the featured one, and the best that money buys."""
        search = self.exploration
        if search.variants:
            return [SHOWN] * len(frame)
        best = min(search.frontier, key=lambda design: design.failed_fraction, default=search.today)
        shown = {search.today.name, search.featured.name, best.name}
        return [SHOWN if design.name in shown else "other design" for design in self._tables.select_shown()]

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        search = self.exploration
        if search.variants:
            latencies = self.shortlist().filter(regex="(write|put)_p99_ms")
            return {} if latencies.empty else {"latencies": latencies}
        rows = [
            (design.name, "; ".join(design.changes) or "none") for design in (*search.frontier, *search.steps)
        ]
        return {"changes": build_text_frame(("design", "changes"), rows)} if rows else {}

    def _describe_caveat(self) -> str:
        return self._wording.describe_caveat()

    @property
    def _answer(self) -> str:
        return self._wording.describe_answer()

    @property
    def notes(self) -> Sequence[str]:
        return self._wording.notes


def build_document(tables: DesignTables) -> dict[str, Any]:
    """Return the designs, the choice and the limits. The data can hold infinite numbers."""
    search, measurer = tables.search, tables.measurer
    scorer, variants = search.scorer, search.variants
    if variants:
        sizing = variants.sizing
    else:
        horizon_s = scorer.last_day * 86_400
        sizing = size_workers(search.today.topology, horizon=horizon_s, day=scorer.day, seed=measurer.seed)
    recommendation: dict[str, Any] = {
        "design": None,
        "why": "no design meets all requirements",
        "nearest": None,
    }
    if design := search.recommended:
        recommendation |= {"design": design.name, "why": describe_rule(design, search.today, scorer)}
    else:
        closest = search.featured
        misses = [violation.constraint for violation in closest.violations]
        reasons = [violation.reason for violation in closest.violations]
        recommendation["nearest"] = {"design": closest.name, "misses": misses, "reasons": reasons}
    designs = [_describe_design(tables, design) for design in search.compared]
    return {
        "n_plus_one": sizing.to_dict(),
        "designs": designs,
        "compared_services": [*scorer.weights, *scorer.services],
        "omitted_dimensions": variants.omitted_dimensions if variants else [],
        "limits": asdict(search.limits),
        "load_per_s": measurer.request_options.load,
        "recommendation": recommendation,
        "certainty": asdict(search.certainty) if search.certainty else None,
    }


def _describe_design(tables: DesignTables, design: ScoredDesign) -> dict[str, Any]:
    search, variants = tables.search, tables.search.variants
    running = search.scorer.prepare(design.topology)
    time_left = tables.measurer.estimate_time_left(running)
    worst_service, worst_minutes = tables.find_worst_service(design)
    voters = variants.voters.get(design.name) if variants else None
    latencies = tables.measurer.measure_latencies(running)
    choices = variants.choices[design.name] if variants else {"chains": "; ".join(design.changes)}
    availability = {
        name: {"availability": 1 - share, "downtime_min_per_year": share * MINUTES_PER_YEAR}
        for name, share in search.scorer.measure_downtimes(running).items()
    }
    months_left = {f"p{percent}": time_left.quantile(percent / 100) for percent in (10, 50, 90)}
    rejection = asdict(design.violations[0]) if design.violations else None
    return {
        "name": design.name,
        "choices": choices,
        "availability": availability,
        "worst_service": worst_service,
        "downtime_min_per_year": worst_minutes,
        "failed_request_fraction": design.failed_fraction,
        "latency_p99_s": {kind: _describe_latency(latency) for kind, latency in latencies.items()},
        "exhausted_after_months": {
            **months_left,
            "within_horizon": float((time_left.months <= search.limits.horizon).mean()),
            "first": time_left.resource,
        },
        "cost_per_month": {
            "p05": design.usd_range[0],
            "p50": design.usd_per_month,
            "p95": design.usd_range[1],
        },
        "without_a_price": design.unpriced,
        "front": tables.is_on_frontier(design),
        "rejected": rejection,
        "missed": [violation.constraint for violation in design.violations],
        "voters": voters and voters.to_dict(),
    }


def _describe_latency(latency: Latency) -> dict[str, Any]:
    """Return a p99 with its interval, any share of failed requests and, under load, the maximum request rate."""
    data = asdict(latency.p99)
    if latency.failing:
        data["failing"] = latency.failing
    if latency.load:
        data |= {"at_most_per_s": latency.most, "saturated": latency.saturated}
    return data
