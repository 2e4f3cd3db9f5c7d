"""The results of `Cluster.latency`: latency in the steady state, and through a scenario.

A `Request` is the name of a kind of request or of a workload, or a pair of endpoints for a round trip. In a `Latency`,
``failing`` is the share of requests that fail, and ``most`` is the highest rate per second that the path sustains.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Any, NamedTuple

from meshlab.api import arguments
from meshlab.api.analysis.failures import SteadyState, resolve_failure_targets
from meshlab.api.arguments import Duration, Names
from meshlab.api.result import (
    SHOWN,
    Columns,
    Result,
    as_warnings,
    build_frame,
    build_text_frame,
    finish_plot,
    format_name_list,
    tabulate_items,
)
from meshlab.base import units
from meshlab.capacity.assumptions import describe_assumed_fields
from meshlab.model import InputError, Topology, UnknownComponent
from meshlab.model.resolved_design import resolve
from meshlab.model.states import DEGRADED_SHARE
from meshlab.review.blockers import describe_blockers
from meshlab.simulate.latency import REQUESTS, Latency, NoSuchRequest
from meshlab.simulate.latency.questions import Request, trace_request
from meshlab.simulate.paths.hops import format_failed_share, replace_infinities
from meshlab.simulate.paths.notes import UNUSED_FIELDS
from meshlab.simulate.paths.state import SettledState
from meshlab.simulate.paths.trace import RequestOptions
from meshlab.simulate.requests.model import LATENCY_SAMPLES, find_modelled_service, list_modelled_services
from meshlab.simulate.requests.origins import list_origins
from meshlab.views.progress_bar import NotebookProgressBar

if TYPE_CHECKING:
    import pandas as pd
    from matplotlib.axes import Axes
    from matplotlib.figure import Figure

    from meshlab.api.live.binding import InitialClusterState
    from meshlab.simulate.latency.over_time import LatencyPeriod
    from meshlab.simulate.scenario.scenario import Scenario

Payload = str | tuple[str, str]
"""The size of each message, such as ``"64KiB"``, or the sizes of the request and of the response."""
MAX_PAYLOAD_BYTES = 1e12
DEFAULT_SAMPLES = 20_000
_STEADY_STATE_NOTE = (
    "This is the steady state, after elections and rescheduling. A scenario shows the transition."
)
_MATERIAL_DIFFERENCE = 0.1
"""The relative difference from which the latency on the actual paths is worth a note."""


class LatencyQuery(NamedTuple):
    """The checked arguments of a question. Without a `request`, the result chooses what to estimate."""

    request: Request | None
    options: RequestOptions
    chain_samples: int


def build_query(
    topology: Topology,
    endpoints: Sequence[str],
    request: str | None,
    *,
    load: float | None,
    payload: Payload | None,
    timeout: Duration | None,
    origin: str | None,
    samples: int | None,
    seed: int,
) -> LatencyQuery:
    """Check the arguments that name a request, or the two `endpoints` of a round trip, and say how to sample it."""
    chosen = _resolve_request(topology, endpoints, request)
    count, seed = arguments.check_sampling(DEFAULT_SAMPLES if samples is None else samples, seed)
    options = RequestOptions(
        origin=_resolve_origin(topology, origin, chosen),
        load=0.0 if load is None else arguments.check_number("load", load),
        payload_bytes=None if payload is None else _parse_payload(payload),
        timeout_s=None if timeout is None else arguments.parse_duration("timeout", timeout),
        samples=count,
        seed=seed,
        at_peak=load is None,
    )
    return LatencyQuery(chosen, options, LATENCY_SAMPLES if samples is None else count)


def _parse_payload(payload: Payload) -> tuple[float, float]:
    hint = "give one size, such as 64KiB, or the sizes of the request and the response"
    sizes = payload if isinstance(payload, tuple | list) else (payload, payload)
    if len(sizes) != 2:
        raise InputError.single("payload", f"expected one or two sizes, got {len(sizes)}", hint)
    try:
        request_bytes, response_bytes = (units.parse_with_unit(str(size), "size") for size in sizes)
    except units.UnitError as error:
        raise InputError.single("payload", str(error), hint) from None
    if not all(0 <= size <= MAX_PAYLOAD_BYTES for size in (request_bytes, response_bytes)):
        raise InputError.single("payload", "must be between 0 and 1TB", hint)
    return request_bytes, response_bytes


def _resolve_request(topology: Topology, endpoints: Sequence[str], request: str | None) -> Request | None:
    """Return the round trip or the request that the arguments name, or None if they name neither."""
    if endpoints:
        if len(endpoints) != 2 or request:
            hint = (
                f"for requests to one workload, pass request={endpoints[0]!r}" if len(endpoints) == 1 else ""
            )
            raise InputError.single("latency", "pass either two machines or workloads, or request=", hint)
        return topology[endpoints[0]].name, topology[endpoints[1]].name
    if request is None:
        return None
    known = [*REQUESTS, *(workload.name for workload in topology.all_workloads)]
    name = arguments.get_name(request)
    if name not in known:
        raise UnknownComponent(name, known, "request")
    return name


def _resolve_origin(topology: Topology, origin: str | None, request: Request | None) -> str:
    """Return the name of the users, place or machine that sends a request; empty for the usual callers."""
    if origin is None:
        return ""
    name = arguments.get_name(origin)
    groups = [group.name for group in topology.users]
    places = [part.name for part in topology if part.kind in ("site", "zone", "machine")]
    if name not in (*groups, *places):
        raise UnknownComponent(name, [*groups, *places], "origin")
    if not isinstance(request, str) or request == "kubectl-omni":
        hint = "pass request=, with a chain's name or a request such as 'api-write'"
        raise InputError.single("origin", "needs a request that is sent from there", hint)
    if name in groups and not (request == "chain-rpc" or find_modelled_service(topology, request)):
        hint = f"ask for a chain, or for {request} from a site or a machine"
        raise InputError.single("origin", f"the users {name} call only the chains", hint)
    if name not in groups and not topology.machines_in(name):
        raise InputError.single(
            "origin", f"{name} has no machine", "describe its users with the spec key `users`"
        )
    return name


def resolve_leaders(topology: Topology, leaders: Mapping[str, str] | None) -> dict[str, str]:
    """Check that each leader is a voter of its Raft group, and return their names."""
    names = {}
    for name, machine in arguments.check_mapping("leaders", leaders, "{'etcd': machine}").items():
        group = topology.raft_group(arguments.get_name(name))
        names[group.name] = leader = arguments.get_name(machine)
        if leader not in group.voters:
            hint = f"voters: {', '.join(group.voters)}"
            raise InputError.single("leaders", f"{leader!r} is not a voter of {group.name}", hint)
    return names


def format_latency(seconds: float) -> str:
    """Format a percentile, which is infinite if it falls among the failed requests."""
    return "fails" if math.isinf(seconds) else units.humanize_duration(seconds)


def _list_general_notes(topology: Topology, options: RequestOptions) -> list[str]:
    scope = resolve(topology).coverage
    notes: list[str] = [
        *as_warnings([*scope.notes, *scope.not_ready_notes()]),
        *as_warnings(describe_assumed_fields(topology, "Latency", "latency")),
        *describe_assumed_fields(topology, "Bandwidth", "bandwidth"),
    ]
    if options.payload_bytes:
        request, response = map(units.humanize_bytes, options.payload_bytes)
        notes.append(f"Each hop carries a request of {request} and a response of {response}.")
    return notes


def _describe_request_blockers(topology: Topology, requests: Sequence[Request]) -> str:
    """Return the review errors of the services that answer the requests. A machine answers a round trip anyway."""
    machines = {machine.name for machine in topology.machines}
    services: list[str] = []
    for request in requests:
        if isinstance(request, tuple):
            services += [name for name in request if name not in machines]
        elif request == "chain-rpc":
            services += [workload.name for workload in topology.workloads if workload.is_blockchain]
        elif request in ("vault-read", "vault-write"):
            services += [workload.name for workload in topology.workloads if workload.role == "vault"]
        else:
            services.append(request)
    return describe_blockers(topology, services)


def _qualify_title(topology: Topology, title: str) -> str:
    return f"{title} (for the imported part only)" if resolve(topology).coverage.missing else title


class _Question(NamedTuple):
    request: Request
    origin: str = ""

    def __str__(self) -> str:
        name = self.request if isinstance(self.request, str) else " to ".join(self.request)
        return f"{name} from {self.origin}" if self.origin else name


class Latencies(Result):
    """Latency percentiles of a round trip or of requests, in the steady state. Returned by `Cluster.latency`.

    Without a request in the `query`, it estimates each chain and every built-in kind. `observed` is the live state, if
    any. `relayed` lets peers forward traffic that has no direct path, which KubeSpan does not do.

    Attributes
    ----------
    requests
        The `Latency` of each request, in seconds.
    questions
        The request that each of them answers.
    down
        The failed components, including NotReady nodes and those observed to be down.
    """

    def __init__(
        self,
        topology: Topology,
        query: LatencyQuery,
        fail: Names = (),
        *,
        relayed: bool = False,
        observed: InitialClusterState | None = None,
        leaders: Mapping[str, str] | None = None,
    ) -> None:
        topology = resolve(topology).topology
        failed_names = resolve_failure_targets(topology, () if fail is None else fail)
        self._options = query.options
        self._chain_samples = query.chain_samples
        self._topology = topology
        self._observed = observed
        steady_state = SteadyState(topology, failed_names, observed)
        self._steady_state = steady_state
        self.down = steady_state.down
        self._chosen_leaders = resolve_leaders(topology, leaders)
        leaders = {**(observed.leaders if observed else {}), **self._chosen_leaders}
        self._state = SettledState(topology, self.down, steady_state.stopped, leaders, relayed=relayed)
        self._has_failures = bool(self.down or steady_state.stopped)
        if query.request is not None:
            question = _Question(query.request, query.options.origin)
            self._latencies = {question: self._estimate(*question)}
        else:
            self._latencies = self._estimate_all()
        self.requests = tuple(self._latencies.values())
        self.questions = tuple(question.request for question in self._latencies)

    def _estimate_all(self) -> dict[_Question, Latency]:
        """Estimate each chain for all its users and for each group of them, and then the built-in requests."""
        questions = []
        for service in list_modelled_services(self._topology):
            groups = [origin.name for origin in list_origins(self._topology, service)]
            questions.append(_Question(service.main.name))
            questions += [_Question(service.main.name, group) for group in groups if len(groups) > 1]
        questions += map(_Question, REQUESTS)
        latencies = {}
        with NotebookProgressBar("Estimating latency") as bar:
            for done, question in enumerate(questions):
                bar.update(done, len(questions), str(question))
                with suppress(NoSuchRequest):
                    latencies[question] = replace(self._estimate(*question), request=str(question))
        return latencies

    def _is_chain(self, request: Request) -> bool:
        return isinstance(request, str) and bool(find_modelled_service(self._topology, request))

    def _estimate(self, request: Request, origin: str) -> Latency:
        """Estimate one request. A failure never lowers the estimate; a note says so if the paths left are faster."""
        samples = self._chain_samples if self._is_chain(request) else self._options.samples
        options = replace(self._options, origin=origin, samples=samples)
        latency = trace_request(request, self._state, options).summarize()
        if not self._has_failures or latency.failing == 1:
            return latency
        actual = trace_request(request, self._state, replace(options, actual_paths=True)).summarize()
        pairs = ((actual.p50, latency.p50), (actual.p99, latency.p99))
        if all(real.value >= (1 - _MATERIAL_DIFFERENCE) * reported.value for real, reported in pairs):
            return latency
        note = (
            f"{latency.request}: a failure is never counted as a speed-up. On the paths that remain, "
            f"p50 is {format_latency(actual.p50.value)} and p99 is {format_latency(actual.p99.value)}."
        )
        return replace(latency, notes=(note, *latency.notes))

    def _describe_caveat(self) -> str:
        return _describe_request_blockers(self._topology, self.questions)

    @property
    def _answer(self) -> str:
        if not self.requests:
            return "The spec has no service whose requests are modelled"
        chains = [question for question in self._latencies if self._is_chain(question.request)]
        others = [question for question in self._latencies if question not in chains]
        sentences = [self._describe(chains or others)]
        failing = self._list_failing(question for question in others if question.request != "chain-rpc")
        if chains and failing:
            sentences.append(f"Other requests fail: {failing}")
        return _qualify_title(self._topology, ". ".join(sentences))

    def _describe(self, questions: Sequence[_Question]) -> str:
        """Name the requests that fail, or else the slowest."""
        if failing := self._list_failing(questions):
            return f"Requests fail: {failing}"
        slowest = max(questions, key=lambda question: self._latencies[question].p99.value)
        latency = self._latencies[slowest]
        times = f"{format_latency(latency.p50.value)} at the median, and {format_latency(latency.p99.value)} at p99"
        if len(questions) == 1:
            return f"Latency of {slowest}: {times}"
        return f"The slowest requests are those to {slowest}, which take {times}"

    def _list_failing(self, questions: Iterable[_Question]) -> str:
        """List the worst share of each request that fails noticeably."""
        worst: dict[Request, str] = {}
        for question in sorted(questions, key=lambda question: -self._latencies[question].failing):
            if (share := self._latencies[question].failing) >= DEGRADED_SHARE:
                worst.setdefault(question.request, f"{question} ({format_failed_share(share)})")
        return format_name_list(worst.values())

    @property
    def notes(self) -> Sequence[str]:
        notes: list[str] = [*as_warnings([*self._explain_failures(), *self._describe_saturation()])]
        if self._observed:
            notes += as_warnings(self._observed.notes)
        notes += as_warnings(self._describe_leaders())
        notes += dict.fromkeys(note for latency in self.requests for note in latency.notes)
        notes += _list_general_notes(self._topology, self._options)
        if self._has_failures:
            notes.append(_STEADY_STATE_NOTE)
        return (*notes, UNUSED_FIELDS)

    def _explain_failures(self) -> list[str]:
        requests_by_cause: dict[str, list[str]] = {}
        for latency in self.requests:
            for cause in latency.causes:
                requests_by_cause.setdefault(cause, []).append(latency.request)
        details = self._explain_unavailable_workloads() if requests_by_cause else {}
        return [
            f"{format_name_list(names, 8)}: {cause}{details.get(cause, '')}."
            for cause, names in requests_by_cause.items()
        ]

    def _describe_saturation(self) -> list[str]:
        return [
            f"{latency.request} saturates at {latency.most:,.1f} requests per second."
            for latency in self.requests
            if latency.saturated and math.isfinite(latency.most)
        ]

    def _describe_leaders(self) -> list[str]:
        return [
            f"{leader} leads {group}, as requested."
            if self._state.can_lead(self._topology.raft_group(group), leader)
            else f"{leader} cannot lead {group}: it is down or does not reach a quorum."
            for group, leader in self._chosen_leaders.items()
        ]

    def _explain_unavailable_workloads(self) -> dict[str, str]:
        """Return the explanation that `fail` gives for each workload, by the cause that a request would state."""
        details = self._steady_state.workloads()["detail"]
        return {f"{name} is unavailable": f" ({detail})" for name, detail in details.items() if detail}

    def to_frame(self) -> pd.DataFrame:
        """Return ``p50_ms``, ``p95_ms``, ``p99_ms`` and ``failed_fraction`` by request.

        The percentiles cover all requests. A failed request counts as infinitely slow, so ``p99_ms`` is infinite if
        1 % fail. A chain with several groups of users also has a row for each, such as ``solana from europe``.
        """
        rows = []
        for latency in self.requests:
            percentiles_ms = [1000 * quantile.value for quantile in (latency.p50, latency.p95, latency.p99)]
            max_per_s = latency.most if math.isfinite(latency.most) else math.nan
            rows.append((latency.request, *percentiles_ms, latency.failing, max_per_s, latency.dominant))
        numeric_columns = dict.fromkeys(("p50_ms", "p95_ms", "p99_ms", "failed_fraction", "max_per_s"), float)
        return build_frame(rows, {"request": str, **numeric_columns, "slowest_hop": str})

    def _display_frame(self) -> pd.DataFrame:
        rows = []
        for latency in self.requests:
            percentiles = [
                format_latency(quantile.value) for quantile in (latency.p50, latency.p95, latency.p99)
            ]
            failed = format_failed_share(latency.failing)
            max_rate = f"{latency.most:,.0f}" if latency.most < 1e9 else ""
            rows.append([latency.request, *percentiles, failed, latency.dominant, max_rate])
        return build_text_frame(
            ["request", "p50", "p95", "p99", "failed", "slowest hop", "max requests/s"], rows
        )

    def _fold_rows(self, frame: pd.DataFrame) -> Sequence[str]:
        """Fold the mix of all chains, unless it is what was asked for."""
        is_list = len(self.questions) > 1
        return ["total" if is_list and request == "chain-rpc" else SHOWN for request in self.questions]

    def hops(self) -> pd.DataFrame:
        """Return the mean time of each hop among the requests that succeed, in milliseconds."""
        rows = (
            (latency.request, hop.name, hop.kind, 1000 * hop.mean)
            for latency in self.requests
            for hop in latency.shares
        )
        return build_frame(rows, {"request": str, "hop": str, "kind": str, "mean_ms": float}, 2)

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw where each request spends its time, on `ax` or on a new figure."""
        from meshlab.views.plots.plan_figures import plot_latency

        return finish_plot(plot_latency(self.requests, ax), ax, self.title)


class ScenarioLatency(Result):
    """Latency percentiles and failed requests over time. Returned by `Cluster.latency` for a scenario.

    Attributes
    ----------
    scenario
        What was simulated, including the components that are down from the start.
    history
        The periods in seconds.
    """

    _displayed_frame_method = "phases"

    def __init__(
        self,
        topology: Topology,
        scenario: Scenario,
        query: LatencyQuery,
        *,
        replicates: int,
        fail: Names = (),
        observed: InitialClusterState | None = None,
        progress: Callable[[int, int], None] | None = None,
    ) -> None:
        from meshlab.api.live.initial_state import InitialClusterState
        from meshlab.simulate.latency.over_time import trace_scenario

        topology = resolve(topology).topology
        initial = observed or InitialClusterState()
        failed_names = resolve_failure_targets(topology, () if fail is None else fail)
        initial = replace(initial, down=tuple(dict.fromkeys((*initial.down, *failed_names))))
        self.scenario = initial.apply_to(scenario)
        self._topology = topology
        self._request = query.request or "api-write"
        self._options = options = query.options
        self._observed_notes = initial.notes
        self._replicates = arguments.check_integer("replicates", replicates, 1, options.samples)
        with NotebookProgressBar("Simulating latency") as bar:
            self.history = trace_scenario(
                topology,
                self.scenario,
                self._request,
                options,
                replicates=self._replicates,
                progress=progress or bar.update,
            )

    def _describe_caveat(self) -> str:
        return _describe_request_blockers(self._topology, [self._request])

    @property
    def _answer(self) -> str:
        history = self.history
        p99s = [period.p99_s for period in history.periods if math.isfinite(period.p99_s)]
        failures = "no request fails"
        if peak := max(period.failing for period in history.periods):
            outage = units.humanize_duration(history.failed_s)
            failures = f"up to {format_failed_share(peak)} fail, equal to an outage of {outage}"
        title = f"{_Question(self._request, self._options.origin)} through {self.scenario.name}: {failures}"
        if p99s:
            p99_range = " to ".join(dict.fromkeys(map(format_latency, (min(p99s), max(p99s)))))
            has_failing_period = len(p99s) < len(history.periods)
            title += f"; {'otherwise ' if has_failing_period else ''}p99 {p99_range}"
        return _qualify_title(self._topology, title)

    @property
    def notes(self) -> Sequence[str]:
        options = self._options
        return (
            *as_warnings(self._observed_notes),
            *self.history.notes,
            "A request fails if it starts while its service is unavailable, even briefly. "
            "Only the callers of a chain can retry or keep their connections.",
            *_list_general_notes(self._topology, options),
            UNUSED_FIELDS,
            f"{self._replicates} replicates share {options.samples} samples, seed {options.seed}.",
        )

    def to_frame(self) -> pd.DataFrame:
        """Return one row per period, by ``start_s``: ``end_s``, the percentiles, ``failed_fraction`` and ``cause``.

        A failed request counts as infinitely slow.
        """
        return _tabulate_periods(self.history.periods)

    def phases(self) -> pd.DataFrame:
        """Return the columns of `to_frame`, with similar consecutive periods merged."""
        return _tabulate_periods(self.history.list_phases())

    def _display_frame(self) -> pd.DataFrame:
        rows = [
            [
                units.humanize_duration(period.start_s),
                units.humanize_duration(period.end_s - period.start_s),
                *map(format_latency, (period.p50_s, period.p95_s, period.p99_s)),
                format_failed_share(period.failing),
                period.cause,
            ]
            for period in self.history.list_phases()
        ]
        return build_text_frame(["from", "for", "p50", "p95", "p99", "failed", "cause"], rows)

    def to_dict(self) -> dict[str, Any]:
        """Return the document of ``meshlab latency --scenario NAME --json``, with null for infinity."""
        return {
            "request": self.history.request,
            "scenario": self.scenario.name,
            "replicates": self._replicates,
            "failed_s": self.history.failed_s,
            "periods": replace_infinities([asdict(period) for period in self.history.periods]),
            "notes": list(self.notes),
        }

    def plot(self, ax: Axes | None = None) -> Figure | Axes:
        """Draw the percentiles and the failed share over time, on `ax` or on a new figure."""
        from meshlab.views.plots.latency_history import plot_latency_history

        return finish_plot(plot_latency_history(self.history, self._answer, ax), ax, self.title)


def _tabulate_periods(periods: Sequence[LatencyPeriod]) -> pd.DataFrame:
    columns: Columns = {
        "start_s": (float, lambda period: period.start_s),
        "end_s": (float, lambda period: period.end_s),
        "p50_ms": (float, lambda period: 1000 * period.p50_s),
        "p95_ms": (float, lambda period: 1000 * period.p95_s),
        "p99_ms": (float, lambda period: 1000 * period.p99_s),
        "failed_fraction": (float, lambda period: period.failing),
        "cause": (str, lambda period: period.cause),
    }
    return tabulate_items(periods, columns)
