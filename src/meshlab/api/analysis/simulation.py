"""The course of a failure or of maintenance over time (`Cluster.simulate`).

The percentiles of a service are seconds of downtime, over all replicates. A "course" follows
one chain's requests over time. A client that has "missed a fork" is too old for its network, so its chain is down.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import astuple
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, get_type_hints

from meshlab.api import arguments
from meshlab.api.analysis.simulation_headline import SimulationHeadline
from meshlab.api.result import (
    NotApplicable,
    Result,
    as_warnings,
    build_frame,
    build_text_frame,
    finish_plot,
    format_seconds,
    mark_warnings,
)
from meshlab.base.messages.sanitize import format_count, join_truncated
from meshlab.model import InputError, Topology, UnknownComponent
from meshlab.model.dependencies.edges import has_inferred_needs, without_inferred_needs
from meshlab.model.resolved_design import resolve
from meshlab.review.blockers import describe_blockers, describe_fork_outages
from meshlab.simulate.layers.faults import measure_halts
from meshlab.simulate.layers.objectives import measure_common_outage
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.parameters.overrides import load_parameters
from meshlab.simulate.paths.hops import replace_infinities
from meshlab.simulate.requests.course import (
    RequestCourse,
    RequestRow,
    apply_requests,
    follow_requests,
    list_failing,
    round_requests,
)
from meshlab.simulate.requests.model import ChainRequests, describe_unknown_requests
from meshlab.simulate.run.maintenance_outlook import (
    BlockPrediction,
    Interruption,
    MaintenanceOutlook,
    NodePrediction,
)
from meshlab.simulate.run.prediction import Prediction
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.bundled import bundled_scenarios
from meshlab.simulate.scenario.scenario import Scenario
from meshlab.views.progress_bar import NotebookProgressBar
from meshlab.views.shortlist import fold_services, get_simulated_impact, is_affected, put_chains_first

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.api.live.binding import InitialClusterState
    from meshlab.views.panels.scenarios import ScenarioPanel

_UPGRADED_REPLICATES = 100
_CONTROL_REPLICATES = 20
"""The runs that show whether an outage remains without the inferred dependencies."""


class Simulation(Result):
    """Downtime per service over many runs of a scenario. Returned by `Cluster.simulate`.

    `observed` is the live state to start from, if any. `workers` counts processes, not nodes. `scheduler` is
    the address of a Dask scheduler (``tcp://HOST:8786``); empty runs the replicates locally.

    Attributes
    ----------
    scenario
        What was simulated, including the observed state.
    """

    def __init__(
        self,
        topology: Topology,
        scenario: Scenario,
        observed: InitialClusterState | None,
        replicates: int,
        seed: int,
        parameters: Parameters | str | Path | None,
        workers: int,
        *,
        scheduler: str = "",
        progress: Callable[[int, int], None] | None = None,
    ) -> None:
        design = resolve(topology)
        parameters = load_parameters(parameters, topology)
        if observed is None:  # A live cluster runs what it runs.
            topology = design.topology
        self._topology = topology
        self._observed = observed
        self._parameters = parameters
        self._missed_forks = resolve(topology).missed_forks
        self.coverage = design.coverage
        self.scenario = self._apply_observed_state(scenario)
        with NotebookProgressBar("Simulating") as bar:
            self._simulated = simulate(
                topology,
                self.scenario,
                replicates=arguments.check_integer("replicates", replicates, 1, 1_000_000),
                seed=arguments.check_integer("seed", seed, 0),
                parameters=parameters,
                workers=arguments.check_integer("workers", workers, 1, 1024),
                scheduler=scheduler,
                progress=progress or bar.update,
            )

    @cached_property
    def prediction(self) -> Prediction:
        """The timeline of every replicate. A chain is down or degraded by the share of its requests that fails."""
        return apply_requests(self._simulated, self._courses.values())

    def _apply_observed_state(self, scenario: Scenario) -> Scenario:
        return self._observed.apply_to(scenario) if self._observed else scenario

    @property
    def worker_outage(self) -> str:
        """For how long no worker can take pods in the worst replicate; empty if one always can."""
        workers = [machine.name for machine in self._topology.workers]
        outage_s = max(measure_common_outage(timeline, workers) for timeline in self.prediction.timelines)
        if not outage_s:
            return ""
        return f"every worker is down or cut off from the control plane for up to {format_seconds(outage_s)}"

    def _describe_caveat(self) -> str:
        return describe_blockers(self._topology, with_outages=not self._is_fork_unrelated)

    @property
    def _is_fork_unrelated(self) -> bool:
        """Whether the scenario leaves alone the chains that have missed a fork."""
        if self._upgraded is None:
            return False
        services = self._upgraded._simulated.services
        summaries = (summary for name, summary in services.items() if name in self._missed_forks)
        return not any(summary.mean or summary.degraded_p50 for summary in summaries)

    @cached_property
    def _upgraded(self) -> Simulation | None:
        """The same scenario with upgraded clients; None if no client has missed a fork."""
        if not self._missed_forks:
            return None
        replicates = min(self.prediction.replicates, _UPGRADED_REPLICATES)
        fixed = resolve(self._topology).upgraded.topology
        seed = self.prediction.seed
        observed = None  # The scenario already includes the observed state.
        return Simulation(fixed, self.scenario, observed, replicates, seed, self._parameters, workers=1)

    @property
    def _answer(self) -> str:
        name = self.scenario.name
        if self._upgraded is None:
            return f"{name}: {self._headline.describe()}"
        upgraded = self._upgraded._headline.describe()
        if self._is_fork_unrelated:
            return (
                f"{name}, apart from a missed fork: {upgraded}. {describe_fork_outages(self._missed_forks)}"
            )
        return f"{name}: {self._headline.describe()}. With upgraded clients: {upgraded}"

    @property
    def _headline(self) -> SimulationHeadline:
        return SimulationHeadline(
            self._topology,
            self.prediction,
            courses=self._courses,
            halts=measure_halts(self._topology, self.scenario),
            unknown_loads=[chain.name for chain in self._list_affected_chains() if not chain.load.is_known],
            uncertain=self.uncertain,
            worker_outage=self.worker_outage,
        )

    @cached_property
    def _courses(self) -> dict[str, RequestCourse]:
        return follow_requests(self._topology, self._simulated)

    @property
    def _courses_by_workload(self) -> dict[str, RequestCourse]:
        return {
            name: course for course in self._courses.values() for name in course.chain.service.workload_names
        }

    def _list_affected_chains(self) -> list[ChainRequests]:
        """Return the chains that fail requests, or serve with fewer replicas for some time."""
        return [
            course.chain
            for name, course in self._courses.items()
            if course.fails_requests or self._simulated.services[name].degraded_p50
        ]

    def _list_request_notes(self) -> tuple[list[str], list[str]]:
        """Return why requests fail while enough replicas run, and what the figures on requests assume."""
        failing = list_failing(self._courses.values())
        causes = [
            f"Most failed requests to {course.chain.name}: {course.find_main_cause()}."
            for course in failing
            if course.exceeds_downtime(self._simulated)
        ]
        overloaded = [course.chain for course in failing if course.has_backlog()]
        causes += dict.fromkeys(note for chain in overloaded for note in chain.describe_assumed_overload())
        for name, course in self._courses.items():
            direct = course.without_proxy
            if direct and direct.fails_requests:
                ending = ", and no recovery." if course.recovers and not direct.recovers else "."
                causes.append(
                    f"Failed requests to {name} without its proxy: {direct.describe_failed()}{ending}"
                )
        affected = self._list_affected_chains()
        assumptions = [*describe_unknown_requests(affected), *(n for c in affected for n in c.list_notes())]
        return causes, list(dict.fromkeys(assumptions))

    @cached_property
    def uncertain(self) -> tuple[str, ...]:
        """The services whose outage rests only on inferred dependencies, which they may be able to do without."""
        affected = [name for name, summary in self._simulated.services.items() if summary.p95]
        if not has_inferred_needs(self._topology, affected):
            return ()
        control = simulate(
            without_inferred_needs(self._topology),
            self.scenario,
            replicates=min(self.prediction.replicates, _CONTROL_REPLICATES),
            seed=self.prediction.seed,
            parameters=self._parameters,
        )
        return tuple(name for name in affected if not control.services[name].mean)

    @property
    def notes(self) -> Sequence[str]:
        prediction = self.prediction
        runs = f"{format_count(prediction.replicates, 'replicate')} of {format_seconds(prediction.horizon)}"
        faults = join_truncated(map(str, self.scenario.faults), 2) or "no fault"
        method = f"{runs}, seed {prediction.seed}: {faults}."
        causes, assumptions = self._list_request_notes()
        observed = self._observed.notes if self._observed else ()
        incomplete = prediction.maintenance.notes if prediction.maintenance else ()
        notes = mark_warnings(prediction.notes, (*incomplete, *self.coverage.not_ready_notes()))
        return (*as_warnings(causes[:1]), *notes, *observed, *causes[1:], *assumptions, method)

    def to_frame(self) -> pd.DataFrame:
        """Return downtime and time degraded in seconds, by service.

        A chain is down while at least 95 % of its requests fail, and degraded while at least 1 % do.
        ``recovered`` is False if any replicate ended during an outage; the downtime is then a lower bound.
        For a chain, ``failed_requests_p50`` counts the failed requests of the median run, and is NaN if the request
        rate is unknown. ``failed_p50_s`` is the length of a total outage that fails as many, at the peak rate.
        ``recovers`` says whether its requests succeed again before the horizon in every run, which an overload can
        prevent while every pod is up. ``recovered_at_p50_s`` is the median time from which they do: 0 if they never
        failed, and infinite if they still do. A proxy adds ``failed_requests_saved_by_proxy``.
        If requests fail even without a failure, ``added_failed_requests_p50`` counts only those of the scenario.
        A scenario with a halt adds ``network_halt_s``, which is no part of the downtime. A client that lacks a past
        fork adds ``upgraded_downtime_p50_s``.
        """
        courses = self._courses_by_workload
        rows = []
        for name, summary in self.prediction.services.items():
            downtimes = (summary.p05, summary.p50, summary.p95, summary.mean)
            has_recovered = not summary.truncated
            if course := courses.get(name):
                failed = (course.median_failed_requests, course.median_failed_s)
                recovery = (course.recovers, course.median_recovered_s)
            else:
                failed = (math.nan, math.nan)
                recovery = (has_recovered, math.nan)
            rows.append((name, *downtimes, summary.degraded_p50, has_recovered, *failed, *recovery))
        downtime_columns = {f"downtime_{statistic}_s": float for statistic in ("p05", "p50", "p95", "mean")}
        request_columns = {"failed_requests_p50": float, "failed_p50_s": float}
        frame = build_frame(
            rows,
            {
                "service": str,
                **downtime_columns,
                "degraded_p50_s": float,
                "recovered": bool,
                **request_columns,
                "recovers": bool,
                "recovered_at_p50_s": float,
            },
        )
        if saved := {name: c.median_saved_requests for name, c in courses.items() if c.without_proxy}:
            frame["failed_requests_saved_by_proxy"] = [saved.get(name, math.nan) for name in frame.index]
        if any(course.usual_share for course in courses.values()):
            added = {name: course.median_added_requests for name, course in courses.items()}
            frame["added_failed_requests_p50"] = frame.index.map(added)
        if halts := measure_halts(self._topology, self.scenario):
            frame["network_halt_s"] = [halts.get(name, 0.0) for name in frame.index]
        if self._upgraded:
            frame["upgraded_downtime_p50_s"] = [
                item.p50 for item in self._upgraded.prediction.services.values()
            ]
        return frame

    def requests(self) -> pd.DataFrame:
        """Return the offered, served and failed requests of each chain over time, and their latency.

        A row holds from ``time_s`` for ``duration_s``. Each chain's rows are those of the run with its median number of
        failed requests. The rates are NaN without `requests-per-second`. As in `Cluster.latency`, a failed request
        counts as infinitely slow, so ``p99_ms`` is infinite once 1 % fail.

        Examples
        --------
        >>> import meshlab
        >>> cluster = meshlab.load("hardened").update("tron", requests_per_second=400)
        >>> requests = cluster.simulate(fail="worker-3", duration="20m", replicates=3).requests()
        >>> requests.query("service == 'tron'")["served_per_s"].min().item()
        200.0
        """
        rows = (row for course in self._courses.values() for row in course.iter_rows())
        columns = dict.fromkeys(RequestRow._fields, float) | {"service": str, "cause": str}
        return build_frame(rows, columns).reset_index()

    def plot_requests(
        self, service: str | None = None, ax: Axes | None = None
    ) -> Figure | Axes | NotApplicable:
        """Draw `requests` for one chain, on `ax` or on a new figure. By default it shows those that fail the most."""
        from meshlab.views.plots.request_load import plot_request_load

        courses = self._courses_by_workload
        if not courses:
            return NotApplicable("The cluster has no chain, so there are no requests to plot")
        if service is not None and service not in courses:
            raise UnknownComponent(service, courses, "chain")
        by_default = list_failing(self._courses.values()) or list(self._courses.values())
        shown = [courses[service]] if service else by_default
        title = f"{self.scenario.name}, median run: {'; '.join(self._headline.iter_chain_clauses())}"
        return finish_plot(plot_request_load(shown, title, ax), ax, self.title)

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        affected = {course.chain.name for course in list_failing(self._courses.values())}
        affected.update(measure_halts(self._topology, self.scenario))
        affected.update(name for name, summary in self.prediction.services.items() if is_affected(summary))
        return fold_services(self._topology, frame.index, affected, "other service")

    def _display_frame(self) -> pd.DataFrame:
        """Show the chains and then the other services, each with the longest downtime first."""
        impact = get_simulated_impact(self.prediction)
        names = put_chains_first(self._topology, sorted(impact, key=impact.__getitem__, reverse=True))
        rows = []
        for name in names:
            summary = self.prediction.services[name]
            rows.append(
                [
                    name,
                    _format_bound(summary.p50, summary.truncated),
                    _format_bound(summary.p95, summary.truncated),
                    _format_bound(summary.degraded_p50, bool(summary.still_degraded)),
                ]
            )
        shown = build_text_frame(["service", "down (median)", "down (p95)", "degraded (median)"], rows)
        frame = self.to_frame()
        if any(course.chain.rate for course in self._courses.values()):
            shown["failed requests (median)"] = frame["failed_requests_p50"].map(round_requests)
        if "added_failed_requests_p50" in frame:
            shown["added by the scenario"] = frame["added_failed_requests_p50"].map(round_requests)
        if "network_halt_s" in frame:
            shown["network_halt_s"] = frame["network_halt_s"]
        if self._upgraded:
            shown["down once upgraded (median)"] = frame["upgraded_downtime_p50_s"].map(format_seconds)
        if (maintenance := self.prediction.maintenance) and maintenance.interruptions:
            causes = {entry.service: entry.cause for entry in maintenance.interruptions}
            shown["cause"] = [causes.get(name, "") for name in names]
        return shown

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        frames = {"means": self.to_frame()[["downtime_mean_s", "downtime_p05_s", "recovered"]]}
        if self.prediction.maintenance:
            outages = self.interruptions()[["share", "outages_p50", "longest_p50_s", "recovered"]]
            frames["interruptions"] = outages.rename(columns={"share": "share of runs"})
            waits = ["workload", "reason", "detail", "share", "since_p50_s", "blocked_p50_s", "outcome"]
            frames["waits"] = self.blocks()[waits].rename(columns={"share": "share of runs"})
            frames["nodes"] = self.nodes()[["outcome", "start_p50_s", "drain_p50_s", "end_p50_s"]]
        return frames

    def interruptions(self) -> pd.DataFrame:
        """Return the services that are down at some point of a maintenance scenario, with the longest downtime first.

        ``share`` is the share of replicates in which that happens; the other figures cover those replicates.

        Examples
        --------
        >>> import meshlab
        >>> list(meshlab.reference().simulate("drain-worker", replicates=3).interruptions().index)
        ['solana']
        """
        return _tabulate_records(Interruption, self._get_maintenance().interruptions)

    def blocks(self) -> pd.DataFrame:
        """Return where a drain or rolling operation waits, worst first: node, workload, budget, since when, how long.

        ``outcome`` is the worst of any replicate: ``cleared``, ``gave-up`` or ``still-blocked``.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().simulate("rolling-upgrade", replicates=3).blocks()["workload"].iloc[0]
        'vault-server'
        """
        return _tabulate_records(BlockPrediction, self._get_maintenance().blocks)

    def nodes(self) -> pd.DataFrame:
        """Return each node of a drain or rolling operation, in order, with its outcome, times and drain duration."""
        return _tabulate_records(NodePrediction, self._get_maintenance().nodes)

    def _get_maintenance(self) -> MaintenanceOutlook:
        if self.prediction.maintenance is None:
            message = f"the scenario {self.scenario.name!r} has no drain or rolling operation"
            raise InputError.single("simulate", message, "try cluster.simulate('rolling-upgrade')")
        return self.prediction.maintenance

    def intervals(self) -> pd.DataFrame:
        """Return every state interval: ``replicate``, ``component``, ``state``, ``start_s``, ``end_s``, ``cause``."""
        import pandas as pd

        return pd.DataFrame(self.prediction.to_dict()["intervals"])

    def to_dict(self) -> dict[str, Any]:
        """Return the document of ``meshlab simulate --json``."""
        requests = {
            name: {
                "failed_p50_s": course.median_failed_s,
                "failed_requests_p50": course.median_failed_requests,
                "recovers": course.recovers,
                "recovered_at_p50_s": course.median_recovered_s,
                "failed_requests_saved_by_proxy": course.median_saved_requests,
            }
            for name, course in self._courses.items()
        }
        return self.prediction.to_dict() | ({"requests": replace_infinities(requests)} if requests else {})

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw the timeline of the replicate nearest to the median, on `ax` or on a new figure."""
        from meshlab.views.plots.timeline import plot_timeline

        title = f"{self.scenario.name}: a typical run"
        typical_run = self.prediction.typical()
        return finish_plot(
            plot_timeline(typical_run, topology=self._topology, title=title, zoom=True, ax=ax), ax, self.title
        )

    def widget(self, folder: str | Path | None = None) -> ScenarioPanel:
        """Return a panel to choose among this scenario, the bundled ones and the YAML files in `folder`."""
        from meshlab.views.panels.scenarios import ScenarioPanel

        arguments.require_widgets()
        files = sorted(Path(folder).expanduser().glob("*.y*ml")) if folder else []
        choices: dict[str, Scenario | Path] = dict(bundled_scenarios(self._topology))
        # `meshlab init` copies the bundled scenarios into the folder. The user's copy replaces the original.
        choices |= {file.stem if file.stem in choices else file.name: file for file in files}
        return ScenarioPanel(
            self._topology,
            choices | {self.scenario.name: self.scenario},
            self.scenario.name,
            replicates=self.prediction.replicates,
            seed=self.prediction.seed,
            parameters=self._parameters,
            prepare=lambda scenario: (
                scenario if scenario is self.scenario else self._apply_observed_state(scenario)
            ),
        )


def _tabulate_records(row_type: type[Any], summaries: Sequence[Any]) -> pd.DataFrame:
    """Return a frame with one column for each field of a dataclass, indexed by the first."""
    column_types = {float: float, float | None: float, bool: bool}
    columns = {name: column_types.get(hint, str) for name, hint in get_type_hints(row_type).items()}
    return build_frame(map(astuple, summaries), columns)


def _format_bound(seconds: float, is_lower_bound: bool) -> str:
    """Format a duration, with ≥ if the simulation ended before it did."""
    return f"≥{format_seconds(seconds)}" if is_lower_bound else format_seconds(seconds)
