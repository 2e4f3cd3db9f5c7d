"""The course of a failure or of maintenance over time (`Cluster.simulate`).

An "outlook" summarises one service over all replicates; its percentiles are seconds of downtime. A "course" follows
one chain's requests over time. A client that has "missed a fork" is too old for its network, so its chain is down.

The base class `Result` displays `_answer` as the title (after any warning of `_describe_caveat`), the table of
`_display_frame` and the notes. It collapses ("folds") the rows for which `_fold_rows` gives a noun to count them by.
``--verbose`` adds `_detail_frames`.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshlab.api import arguments
from meshlab.api.analysis.failures import INCOMPLETE_IMPORT_OUTCOME
from meshlab.api.analysis.missed_forks import describe_with_upgrade
from meshlab.api.analysis.simulation_tables import (
    build_outlook_frame,
    format_bound,
    tabulate_blocks,
    tabulate_means,
)
from meshlab.api.result import (
    NotApplicable,
    Result,
    as_warnings,
    build_frame,
    build_text_frame,
    finish_plot,
    format_name_list,
    mark_warnings,
    render_frame,
)
from meshlab.api.result import format_seconds as format_seconds
from meshlab.model import InputError, Topology, UnknownComponent
from meshlab.model.assumptions.scope import compute_scope
from meshlab.model.dependencies.edges import (
    describe_unknown_dependencies,
    has_inferred_needs,
    without_inferred_needs,
)
from meshlab.model.dependencies.operator_access import ACCESS_LOST, describe_lost_access
from meshlab.model.health.forks import assume_upgraded, find_missed_forks
from meshlab.model.messages.sanitize import format_count
from meshlab.parameters import Parameters
from meshlab.parameters.overrides import load_parameters
from meshlab.planning.latency.chains.course import RequestCourse, RequestRow, follow_requests, round_requests
from meshlab.planning.latency.chains.model import describe_unknown_requests
from meshlab.planning.latency.hops import replace_infinities
from meshlab.review.blockers import describe_blockers
from meshlab.simulate import Prediction, Scenario, simulate
from meshlab.simulate.layers.faults import measure_halts
from meshlab.simulate.layers.objectives import measure_common_outage
from meshlab.simulate.run.maintenance_outlook import (
    BlockOutlook,
    Interruption,
    MaintenanceOutlook,
    NodeOutlook,
)
from meshlab.simulate.scenario.bundled import bundled_scenarios
from meshlab.views.progress_bar import NotebookProgressBar
from meshlab.views.shortlist import (
    fold_services,
    get_simulated_impact,
    is_affected,
    list_service_rows,
    put_chains_first,
)

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.api.live.binding import InitialClusterState
    from meshlab.views.panels.scenarios import ScenarioPanel

_UPGRADED_REPLICATES = 100
_CONTROL_REPLICATES = 20
"""The runs that show whether an outage remains without the inferred dependencies."""
_SAME_AS_DOWNTIME = 1.05
"""Failed requests need no explanation of their own up to this multiple of what the downtime fails."""
_MAX_RECOVERIES = 2
"""The headline says of this many chains whether they recover."""


def _format_failed(course: RequestCourse) -> str:
    """Return the failed requests of the median run, which are a lower bound if it ends before they do."""
    is_lower_bound = math.isinf(course.median_recovered_s)
    return f"at least {course.describe_failed()}" if is_lower_bound else course.describe_failed()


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
        parameters = load_parameters(parameters, topology)
        self._topology = topology
        self._observed = observed
        self._parameters = parameters
        self.coverage = compute_scope(topology)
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
        """The timeline of every replicate. A chain's downtime includes any time without a Ready replica."""
        courses = self._courses_by_workload
        services = {
            name: courses[name].add_unready_time(outlook) if name in courses else outlook
            for name, outlook in self._simulated.services.items()
        }
        return replace(self._simulated, services=services)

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
        missed = find_missed_forks(self._topology)
        outlooks = (outlook for name, outlook in self._upgraded.prediction.services.items() if name in missed)
        return not any(outlook.mean or outlook.degraded_p50 for outlook in outlooks)

    @cached_property
    def _upgraded(self) -> Simulation | None:
        """The same scenario with upgraded clients; None if no client has missed a fork."""
        if not find_missed_forks(self._topology):
            return None
        replicates = min(self.prediction.replicates, _UPGRADED_REPLICATES)
        fixed = assume_upgraded(self._topology)
        seed = self.prediction.seed
        observed = None  # The scenario already includes the observed state.
        return Simulation(fixed, self.scenario, observed, replicates, seed, self._parameters, workers=1)

    @property
    def _answer(self) -> str:
        return self._describe_answer(is_above_table=False)

    @property
    def _heading(self) -> str:
        return ". ".join(filter(None, (self._caveat, self._describe_answer(is_above_table=True))))

    def _describe_answer(self, is_above_table: bool) -> str:
        outcome = self._describe_outcome(is_above_table)
        if self._upgraded is None:
            return f"{self.scenario.name}: {outcome}"
        return describe_with_upgrade(
            self._topology,
            self.scenario.name,
            outcome=outcome,
            upgraded_outcome=self._upgraded._describe_outcome(is_above_table),
            is_unrelated=self._is_fork_unrelated,
        )

    def _describe_halts(self) -> str:
        halts = measure_halts(self._topology, self.scenario)
        phrases = (
            f"the {service.role} network itself is halted for {format_seconds(halts[service.main.name])}"
            for service in self._topology.platform.chain_services
            if service.main.name in halts
        )
        return "; ".join(dict.fromkeys(phrases))

    def _describe_outcome(self, is_above_table: bool) -> str:
        """Describe downtime, failed requests and recovery. Above the table, leave out what its rows repeat."""
        services = self.prediction.services
        outcome = "; ".join(filter(None, (self.worker_outage, self._describe_downtime())))
        if self.coverage.missing:
            subject = f"{outcome}; the rest" if outcome else "the downtime"
            outcome = f"{subject} is {INCOMPLETE_IMPORT_OUTCOME}"
        runs = format_count(self.prediction.replicates, "run")
        if any(outlook.mean for outlook in services.values()):
            runs = f"at least 95 % of {runs}"
        if not outcome:
            outcome = f"no downtime in {runs}" if services else "no services"
        if halts := self._describe_halts():
            outcome = f"{halts}. Apart from that: {outcome}"
        if unknown := describe_unknown_dependencies(self._topology):
            outcome += f"; {unknown}"
        # The failed requests are the answer beside a proxy, and where the downtime does not explain them.
        is_answer = self._has_proxy or any(map(self._fails_while_up, self._list_failing_chains()))
        is_secondary = self._has_request_rates and self._describe_downtime() and not is_answer
        failed_requests = "" if is_above_table and is_secondary else self._describe_failed_requests()
        sentences = [outcome, failed_requests, self._describe_recovery()]
        degraded_names = [
            name for name, outlook in services.items() if outlook.degraded_p50 and not outlook.p95
        ]
        if maintenance := self.prediction.maintenance:
            sentences.append(f"The maintenance {maintenance.verdict}")
        elif degraded_names and not is_above_table:
            sentences.append(
                f"Up but degraded: {format_name_list(list_service_rows(self._topology, degraded_names), 3)}"
            )
        return ". ".join(filter(None, sentences))

    @cached_property
    def _courses(self) -> dict[str, RequestCourse]:
        return follow_requests(self._topology, self._simulated)

    @property
    def _courses_by_workload(self) -> dict[str, RequestCourse]:
        return {
            name: course for course in self._courses.values() for name in course.chain.service.workload_names
        }

    @property
    def _has_request_rates(self) -> bool:
        return any(course.chain.rate for course in self._courses.values())

    @property
    def _has_proxy(self) -> bool:
        return any(course.chain.callers.proxy for course in self._courses.values())

    def _list_failing_chains(self) -> list[RequestCourse]:
        """Return the chains that fail requests in the median run, worst first."""
        failing = (course for course in self._courses.values() if course.fails_requests)
        return sorted(failing, key=lambda course: -course.median_failed_s)

    def _list_saved_chains(self) -> list[RequestCourse]:
        """Return the chains that fail no request in the median run, but would without their proxy."""
        return [
            course
            for course in self._courses.values()
            if not course.fails_requests and course.without_proxy and course.without_proxy.fails_requests
        ]

    def _describe_recovery(self) -> str:
        """Say whether the chains recover by themselves, and when. Those that do not, or do so last, come first."""
        affected = [c for c in self._courses.values() if c.median_recovered_s or not c.recovers]
        affected.sort(key=lambda course: (course.recovers, -course.median_recovered_s))
        return "; ".join(f"{c.chain.name} {c.describe_recovery()}" for c in affected[:_MAX_RECOVERIES])

    def _fails_while_up(self, course: RequestCourse) -> bool:
        return course.median_failed_s > _SAME_AS_DOWNTIME * self.prediction.services[course.chain.name].p95

    def _describe_failed_requests(self) -> str:
        """Name the failed requests, unless the downtime already says all that is known of them."""
        phrases = [
            f"{_format_failed(course)} to {course.chain.name}{course.describe_without_proxy()}"
            for course in self._list_failing_chains() + self._list_saved_chains()
            if course.chain.rate or course.without_proxy or self._fails_while_up(course)
        ]
        if phrases:
            return f"Failed requests: {format_name_list(phrases, 3)}"
        is_spared = self._courses and self.worker_outage and not self._list_failing_chains()
        return "The chains keep serving, and no request to them fails" if is_spared else ""

    def _list_request_notes(self) -> tuple[list[str], list[str]]:
        """Return why requests fail while their Service is up, and what the figures on requests assume."""
        failing = self._list_failing_chains()
        causes = [
            f"Most failed requests to {course.chain.name}: {course.find_main_cause()}."
            for course in failing
            if self._fails_while_up(course)
        ]
        overloaded = [course.chain for course in failing if course.has_backlog()]
        causes += dict.fromkeys(note for chain in overloaded for note in chain.describe_assumed_overload())
        affected = [
            course.chain
            for name, course in self._courses.items()
            if course in failing or self.prediction.services[name].degraded_p50
        ]
        assumptions = [*describe_unknown_requests(affected), *(n for c in affected for n in c.list_notes())]
        return causes, list(dict.fromkeys(assumptions))

    @cached_property
    def uncertain(self) -> tuple[str, ...]:
        """The services whose outage rests only on inferred dependencies, which they may be able to do without."""
        affected = [name for name, outlook in self.prediction.services.items() if outlook.p95]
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

    def _describe_downtime(self) -> str:
        """Name the chain, or else the service, that is down longest, and then the others. Empty if none is at p95."""
        outages = {name: outlook for name, outlook in self.prediction.services.items() if outlook.p95}
        if not outages:
            return ""
        longest_first = sorted(outages, key=lambda name: (name in self.uncertain, -outages[name].p95))
        name, *others = list_service_rows(self._topology, longest_first)
        worst = outages[name]
        bound = "at least" if worst.truncated else "up to"
        verb = "may be" if name in self.uncertain else "is"
        phrases = [f"{name} {verb} down for {bound} {format_seconds(worst.p95)} (p95)"]
        if certain := [other for other in others if other not in self.uncertain]:
            phrases.append(f"also down: {format_name_list(certain, 3)}")
        if uncertain := [other for other in others if other in self.uncertain]:
            phrases.append(f"{format_name_list(uncertain, 3)} may be down")
        if describe_lost_access(self._topology, outages):
            phrases.append(ACCESS_LOST)
        return "; ".join(phrases)

    @property
    def notes(self) -> Sequence[str]:
        prediction = self.prediction
        horizon = format_seconds(prediction.horizon)
        method = f"{format_count(prediction.replicates, 'replicate')} of {horizon}, seed {prediction.seed}."
        causes, assumptions = self._list_request_notes()
        observed = self._observed.notes if self._observed else ()
        incomplete = prediction.maintenance.notes if prediction.maintenance else ()
        notes = mark_warnings(prediction.notes, (*incomplete, *self.coverage.not_ready_notes()))
        return (*as_warnings(causes[:1]), *notes, *observed, *causes[1:], *assumptions, method)

    def to_frame(self) -> pd.DataFrame:
        """Return downtime and time degraded in seconds, by service.

        ``recovered`` is False if any replicate ended during an outage; the downtime is then a lower bound.
        For a chain, ``failed_requests_p50`` counts the failed requests of the median run, and is NaN if the request
        rate is unknown. ``failed_p50_s`` is the length of a total outage that fails as many, at the peak rate.
        ``recovers`` says whether its requests succeed again before the horizon in every run, which an overload can
        prevent while every pod is up. ``recovered_at_p50_s`` is the median time from which they do: 0 if they never
        failed, and infinite if they still do. A proxy adds ``failed_requests_saved_by_proxy``.
        A scenario with a halt adds ``network_halt_s``, which is no part of the downtime. A client that lacks a past
        fork adds ``upgraded_downtime_p50_s``.
        """
        courses = self._courses_by_workload
        rows = []
        for name, outlook in self.prediction.services.items():
            downtimes = (outlook.p05, outlook.p50, outlook.p95, outlook.mean)
            has_recovered = not outlook.truncated
            if course := courses.get(name):
                failed = (course.median_failed_requests, course.median_failed_s)
                recovery = (course.recovers, course.median_recovered_s)
            else:
                failed = (math.nan, math.nan)
                recovery = (has_recovered, math.nan)
            rows.append((name, *downtimes, outlook.degraded_p50, has_recovered, *failed, *recovery))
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
        from meshlab.views.plots.request_load import MAX_CHAINS, plot_request_load

        courses = self._courses_by_workload
        if not courses:
            return NotApplicable("The cluster has no chain, so there are no requests to plot")
        if service is not None and service not in courses:
            raise UnknownComponent(service, courses, "chain")
        by_default = self._list_failing_chains() or list(self._courses.values())
        shown = [courses[service]] if service else by_default
        rows = {course.chain.name: list(course.iter_rows()) for course in shown[:MAX_CHAINS]}
        outcome = ". ".join(filter(None, (self._describe_failed_requests(), self._describe_recovery())))
        title = f"{self.scenario.name}, median run. {outcome or self._describe_requests_briefly()}"
        return finish_plot(plot_request_load(rows, title, ax), ax, self.title)

    def _describe_requests_briefly(self) -> str:
        failing = [course.chain.name for course in self._list_failing_chains()]
        return f"Requests to {format_name_list(failing)} fail" if failing else "No request fails"

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        affected = {course.chain.name for course in self._list_failing_chains()}
        affected.update(measure_halts(self._topology, self.scenario))
        affected.update(name for name, outlook in self.prediction.services.items() if is_affected(outlook))
        return fold_services(self._topology, frame.index, affected, "other service")

    def _display_frame(self) -> pd.DataFrame:
        """Show the chains and then the other services, each with the longest downtime first."""
        impact = get_simulated_impact(self.prediction)
        names = put_chains_first(self._topology, sorted(impact, key=impact.__getitem__, reverse=True))
        rows = []
        for name in names:
            outlook = self.prediction.services[name]
            rows.append(
                [
                    name,
                    format_bound(outlook.p50, outlook.truncated),
                    format_bound(outlook.p95, outlook.truncated),
                    format_bound(outlook.degraded_p50, bool(outlook.still_degraded)),
                ]
            )
        shown = build_text_frame(["service", "down (median)", "down (p95)", "up but degraded"], rows)
        frame = self.to_frame()
        if self._has_request_rates:
            shown["failed requests (median)"] = frame["failed_requests_p50"].map(round_requests)
        if "network_halt_s" in frame:
            shown["network_halt_s"] = frame["network_halt_s"]
        if self._upgraded:
            shown["down once upgraded (median)"] = frame["upgraded_downtime_p50_s"].map(format_seconds)
        if (maintenance := self.prediction.maintenance) and maintenance.interruptions:
            causes = {entry.service: entry.cause for entry in maintenance.interruptions}
            shown["cause"] = [causes.get(name, "") for name in names]
        return shown

    def _detail_frames(self) -> dict[str, pd.DataFrame]:
        frames = {"means": tabulate_means(self.prediction)}
        if self.prediction.maintenance:
            outages = self.interruptions()[["share", "outages_p50", "longest_p50_s", "recovered"]]
            frames["interruptions"] = outages.rename(columns={"share": "share of runs"})
            frames["waits"] = tabulate_blocks(self.prediction.maintenance)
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
        return build_outlook_frame(Interruption, self._get_maintenance().interruptions)

    def blocks(self) -> pd.DataFrame:
        """Return where a drain or rolling operation waits, worst first: node, workload, budget, since when, how long.

        ``outcome`` is the worst of any replicate: ``cleared``, ``gave-up`` or ``still-blocked``.

        Examples
        --------
        >>> import meshlab
        >>> meshlab.reference().simulate("rolling-upgrade", replicates=3).blocks()["workload"].iloc[0]
        'vault-server'
        """
        return build_outlook_frame(BlockOutlook, self._get_maintenance().blocks)

    def nodes(self) -> pd.DataFrame:
        """Return each node of a drain or rolling operation, in order, with its outcome, times and drain duration."""
        return build_outlook_frame(NodeOutlook, self._get_maintenance().nodes)

    def _get_maintenance(self) -> MaintenanceOutlook:
        if self.prediction.maintenance is None:
            message = f"the scenario {self.scenario.name!r} has no drain or rolling operation"
            raise InputError.single("simulate", message, "try cluster.simulate('rolling-upgrade')")
        return self.prediction.maintenance

    def _repr_html_(self) -> str:
        html = super()._repr_html_()
        if self.prediction.maintenance and self.prediction.maintenance.blocks:
            html += "<p><strong>Where it blocks</strong></p>" + render_frame(
                tabulate_blocks(self.prediction.maintenance), "blocks"
            )
        return html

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
