"""Compare the replay of a hypothesis with the observed states: what it explains, and where the two differ.

Only times at which the evidence shows a state are compared. So a predicted outage contradicts nothing where the
evidence has a gap, and an outage of the right length at another time is not explained.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Literal, NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.bursts import group_by, group_overlapping
from meshlab.incident.detect.chains.outages import FAULT_BY_STATE
from meshlab.incident.detect.formatting import join_names
from meshlab.incident.detect.observations import BLIP_S
from meshlab.incident.impact.assessment import IncidentImpact
from meshlab.incident.impact.logs import TIME_RESOLUTION_S
from meshlab.incident.impact.service import Impact, format_duration, format_lower_bound
from meshlab.incident.impact.spans import Source, Span
from meshlab.incident.rank.stated import locate_pods
from meshlab.incident.report.compared_requests import MAX_FAILOVER_S, ComparedRequests
from meshlab.incident.report.formatting import format_range
from meshlab.incident.report.runs import Run
from meshlab.incident.summary.records import Summary
from meshlab.model import Interval, State, Timeline, Topology
from meshlab.model.chains.states import MIN_LIMIT_S, ReplicaState
from meshlab.model.platform.chain_names import get_pod_name, name_replicas
from meshlab.simulate.requests.course import apply_requests
from meshlab.simulate.requests.model import describe_unknown_requests
from meshlab.simulate.run.prediction import Prediction

TOLERANCE_S = 5.0
TOLERANCE_SHARE = 0.2
"""By how much of an outage the replay may differ. Stated times and simulated catch-up speeds are no more exact. [E]"""
MAX_DIFFERENCES = 3
MAX_STALE_S = 300.0
"""For how long Prometheus can repeat the last sample of a target that is gone."""
_MEMBER_STATES = (State.NO_LEADER, State.SEALED)
Verdict = Literal["explained", "unexplained", "not observed"]
LABELS: dict[Verdict, str] = {
    "explained": "Explained",
    "unexplained": "Not explained",
    "not observed": "Predicted, but not observed",
}


class Symptom(NamedTuple):
    """Something that was observed or predicted, and whether the other side has it too."""

    component: str
    verdict: Verdict
    text: str
    evidence: tuple[str, ...] = ()


class ReplayCheck(NamedTuple):
    """Whether a replay reproduces what was observed; None if nothing was simulated or nothing could be compared.

    `details` are the differences, and what the replay explains.
    """

    reproduces: bool | None
    verdict: str
    details: tuple[str, ...] = ()

    def describe(self) -> str:
        return " ".join((self.verdict, *self.details))


@dataclass(frozen=True)
class Comparison:
    """A replay beside the evidence. Both timelines have the axis of the scenario, and `observed` has its epoch."""

    impact: IncidentImpact
    prediction: Prediction
    observed: Timeline
    predicted: Timeline
    symptoms: tuple[Symptom, ...]
    requests: Mapping[str, ComparedRequests] = field(default_factory=dict)
    has_packet_loss: bool = False

    def list_failing_while_up(self) -> list[str]:
        """Return the chains that fail requests in the replay, beyond their downtime and a failover."""
        return [
            name
            for name, compared in self.requests.items()
            if compared.course.median_failed_s - self.prediction.services[name].p95 > MAX_FAILOVER_S
        ]

    def list_request_assumptions(self) -> list[str]:
        """Return what the predicted requests assume or lack, for the chains that fail some on either side."""
        failing = [one for one in self.requests.values() if one.has_failures]
        chains = [one.course.chain for one in failing]
        notes = describe_unknown_requests(
            [chain for chain in chains if not (chain.rate and chain.load.replica_limit)]
        )
        if self.has_packet_loss:
            callers = (chain.callers for chain in chains)
            timeouts = (
                humanize_duration(one.timeout_s) for one in callers if "request-timeout" in one.assumed
            )
            notes += [
                f"Under packet loss, requests fail by timing out. The replay assumes `request-timeout: {timeout}`;"
                " state that of your callers or probes."
                for timeout in timeouts
            ]
        for course in (one.course for one in failing if one.course.has_backlog()):
            notes += course.chain.describe_assumed_overload()
        return list(dict.fromkeys(notes))

    def _list_unmeasured(self) -> list[str]:
        return [name for name in self.list_failing_while_up() if not self.requests[name].is_comparable]

    def matches(self, service: str) -> bool | None:
        """Return whether the replay agrees with the evidence about a service; None if there is none."""
        verdicts = {symptom.verdict for symptom in self.symptoms if symptom.component == service}
        is_known = any(impact.service == service and impact.is_known for impact in self.impact.services)
        is_known = is_known and service not in self._list_unmeasured()
        return verdicts <= {"explained"} if verdicts or is_known else None

    def list_corrections(self) -> list[str]:
        """Return the inputs that may explain a mismatch."""
        return [text for compared in self.requests.values() for text in compared.suggest_shedding()]

    def list_unverified(self) -> list[str]:
        """Return a sentence on the predicted outages that the evidence cannot check, if there are any."""
        unverified = [
            f"{name} unavailable for {format_range(round(predicted.p05), round(predicted.p95))}"
            for name, predicted in self.prediction.services.items()
            if predicted.p95 >= 1 and all(symptom.component != name for symptom in self.symptoms)
        ]
        unverified += [
            f"failed requests to {name} ({self.requests[name].course.describe_failed()})"
            for name in self._list_unmeasured()
        ]
        text = f"Predicted, and neither shown nor ruled out by the evidence: {join_names(unverified)}."
        return [text] if unverified else []

    @property
    def check(self) -> ReplayCheck:
        """The verdict, with the first few symptoms of each kind."""
        details = []
        for verdict in ("unexplained", "not observed", "explained"):
            if matching := [symptom for symptom in self.symptoms if symptom.verdict == verdict]:
                texts = "; ".join(symptom.text for symptom in matching[:MAX_DIFFERENCES])
                rest = f"; and {len(matching) - MAX_DIFFERENCES} more" * (len(matching) > MAX_DIFFERENCES)
                details.append(f"{LABELS[matching[0].verdict]}: {texts}{rest}.")
        details += [*self.list_corrections(), *self.list_unverified()]
        if not self.symptoms:
            return ReplayCheck(
                None, "The evidence shows no symptom to check the replay against.", tuple(details)
            )
        reproduces = all(symptom.verdict == "explained" for symptom in self.symptoms)
        return ReplayCheck(reproduces, self._describe_verdict(reproduces), tuple(details))

    def _describe_verdict(self, reproduces: bool) -> str:
        measured = {name for name, compared in self.requests.items() if compared.is_comparable}
        compared = {symptom.component for symptom in self.symptoms}
        kinds = {"failed requests": compared & measured, "states": compared - measured}
        subjects = join_names(kind for kind, names in kinds.items() if names)
        if not reproduces:
            return f"The replay does not match the observed {subjects}, so the faults or the model are incomplete."
        unchecked = "; no series shows the failed requests" if self.requests and not measured else ""
        return f"The replay of the faults matches the observed {subjects}{unchecked}."


def compare(
    replay: Run, summary: Summary, impact: IncidentImpact, zero: float, probed: Sequence[Timeline] = ()
) -> Comparison:
    """Compare an impact with a replay whose scenario starts at `zero`, in Unix seconds.

    `probed` has what the observer of a recording would see in some replicates. It probes workloads through the
    Kubernetes API, so it can lose one whose own clients are served.
    """
    topology, prediction = replay.design, replay.prediction
    runs = [_add_replicas(run, topology) for run in prediction.timelines]
    horizon = runs[0].horizon
    observed = impact.timeline.shifted((impact.timeline.epoch or 0.0) - zero)
    replicas = _observe_replicas(summary, topology, zero)
    vault_pods = _name_vault_pods(topology, summary)
    others = [
        replace(interval, component=vault_pods.get(interval.component, interval.component))
        for interval in observed.intervals
        if interval.component not in replicas.components
    ]
    observed = replace(observed, intervals=(*others, *replicas.intervals), horizon=horizon, epoch=zero)
    observed = observed.clipped(horizon)
    services = [service for service in impact.services if service.service in prediction.services]
    places = [place.name for place in (*topology.sites, *topology.zones, *topology.machines)]
    indirect = (
        {"mesh", *(workload.group or workload.name for workload in topology.workloads)} if probed else ()
    )
    symptoms: list[Symptom] = []
    measured = {service.service: service for service in services}
    requests = {
        name: ComparedRequests(course, measured.get(name, Impact(name)), zero)
        for name, course in replay.courses.items()
    }
    counted = {name for name, compared in requests.items() if compared.is_comparable}
    for name in sorted(counted):
        symptoms += _compare_requests(requests[name])
    for service in services:
        is_chain = service.service in topology and getattr(topology[service.service], "is_blockchain", False)
        if is_chain and topology.platform.get_service(service.service).main.name in counted:
            service = _keep_unmeasured(service)
        service_runs = probed if service.service in indirect else runs
        compared = _drop_timeouts(service, service_runs, zero) if probed else service
        symptoms += _compare_service(compared, _convert_spans(compared, zero, horizon), service_runs)
    for name in (*replicas.components, *places):
        members = (
            [name, *(machine.name for machine in topology.machines_in(name))] if name in places else [name]
        )
        # Only probes show that a machine was up. In logs, that is inferred from the absence of a finding.
        is_probed = name not in places or summary.watched
        groups = [group.name for group in topology.raft_groups if set(group.voters) & set(members)]
        component_symptoms = _compare_component(name, members, groups, observed, runs)
        symptoms += [
            symptom for symptom in component_symptoms if is_probed or symptom.verdict != "not observed"
        ]
    symptoms += _compare_vault_pods(vault_pods, summary, runs, zero)
    symptoms += _compare_scraped_machines(summary, topology, runs, zero)
    # A chain is drawn alike on both sides: by its requests if they give its observed states, or else by its replicas.
    by_requests = () if summary.watched else (requests[name].course for name in sorted(counted))
    predicted = _add_replicas(apply_requests(prediction, by_requests).typical(), topology)
    loads = set(map(str, replay.loads))
    predicted = replace(predicted, events=tuple(one for one in predicted.events if one.text not in loads))
    seen = apply_requests(prediction, (compared.course for compared in requests.values()))
    prediction = replace(prediction, services=seen.services)
    has_packet_loss = any(fault.loss for fault in replay.scenario.faults)
    return Comparison(
        impact,
        prediction,
        observed,
        predicted,
        tuple(symptoms),
        requests=requests,
        has_packet_loss=has_packet_loss,
    )


def _keep_unmeasured(impact: Impact) -> Impact:
    """Return the states of a service outside the times for which its requests are compared."""
    spans = (span for span in impact.spans if span.source not in (Source.REQUESTS, Source.PROBES))
    return Impact(impact.service, tuple(span for span in spans if not span.is_stale))


def _compare_requests(compared: ComparedRequests) -> Iterator[Symptom]:
    assert compared.measured is not None
    verdict: Verdict = "explained"
    if not compared.matches:
        verdict = "unexplained" if compared.observed_s.any() else "not observed"
    # A few failures that the replay lacks are within the tolerance, but it does not explain them.
    if not compared.matches or (compared.observed_s.any() and compared.predicted_s.any()):
        yield Symptom(compared.course.chain.name, verdict, compared.describe(), compared.measured.proof[:1])


def _compare_scraped_machines(
    summary: Summary, topology: Topology, runs: Sequence[Timeline], zero: float
) -> Iterator[Symptom]:
    """Yield the machines that are off in the replay while their replicas reported heights, even constant ones."""
    scraped = {entry.replica for entry in summary.replicas if entry.step_s}
    reporting = (
        interval
        for interval in summary.intervals
        if interval.replica in scraped and interval.is_dated and interval.machine in topology
        if interval.state not in (ReplicaState.DOWN, ReplicaState.UNKNOWN)
    )
    for machine, intervals in group_by(reporting, lambda interval: interval.machine).items():
        off_s = min(
            sum(
                max(min(off.end, seen.end - zero) - max(off.start, seen.start - zero), 0.0)
                for off in run.get_intervals(machine)
                for seen in intervals
                if off.state is State.DOWN
            )
            for run in runs
        )
        if off_s > MAX_STALE_S:
            text = f"{machine} down for {_format(off_s)} in which {intervals[0].replica} was scraped"
            yield Symptom(machine, "not observed", text, intervals[0].evidence[:1])


def name_pods(topology: Topology) -> Mapping[tuple[str, str], str]:
    """Return the pod of each chain replica, by workload and machine."""
    chains = (workload for workload in topology.workloads if workload.is_blockchain)
    return {
        (chain.name, machine): get_pod_name(replica)
        for chain in chains
        for machine, replica in name_replicas(chain).items()
    }


def _name_vault_pods(topology: Topology, summary: Summary) -> dict[str, str]:
    """Return the simulator's name for each Vault pod."""
    vaults = {workload.name for workload in topology.workloads if workload.role == "vault"}
    pods = locate_pods(topology, summary).items()
    return {pod: f"vault on {machine}" for pod, (workload, machine) in pods if workload in vaults}


def _convert_spans(impact: Impact, zero: float, horizon: float) -> Timeline:
    intervals = (
        Interval(impact.service, span.state, span.start - zero, span.end - zero, evidence=span.proof)
        for span in impact.spans
        if span.is_dated and span.length_s
    )
    return Timeline("observed", horizon, tuple(intervals)).clipped(horizon)


def _drop_timeouts(impact: Impact, runs: Sequence[Timeline], zero: float) -> Impact:
    """Return an impact without the brief failures that the replay lacks. Occasional probe timeouts are normal."""
    failures = (span for span in impact.spans if span.state is not State.UP)
    timeouts: set[Span] = set()
    for spans in group_overlapping(failures, lambda span: (span.start, span.end)):
        start, end = spans[0].start - zero, spans[-1].end - zero
        is_predicted = any(run.downtime(impact.service, start - BLIP_S, end + BLIP_S) for run in runs)
        if end - start <= BLIP_S and not is_predicted:
            timeouts.update(spans)
    return replace(impact, spans=tuple(span for span in impact.spans if span not in timeouts))


def _add_replicas(run: Timeline, topology: Topology) -> Timeline:
    pods = name_pods(topology)
    histories = run.chain_layers.replicas.items() if run.chain_layers else ()
    chains = ((pods[key], history) for key, history in histories if key in pods)
    added = [replace(interval, component=pod) for pod, history in chains for interval in history]
    return replace(run, intervals=(*run.intervals, *added))


def _observe_replicas(summary: Summary, topology: Topology, zero: float) -> Timeline:
    """Return the observed states of the replicas that the cluster has, under the names of their pods."""
    pods = name_pods(topology)
    states = dict.fromkeys(FAULT_BY_STATE, State.SYNCING) | {ReplicaState.FOLLOWING: State.UP}
    states |= dict.fromkeys((ReplicaState.DOWN, ReplicaState.STALLED), State.DOWN)
    intervals = []
    sources: dict[str, str] = {}
    for interval in summary.intervals:
        pod = pods.get((interval.workload, interval.machine), interval.replica)
        is_placed = pod in pods.values() and sources.setdefault(pod, interval.replica) == interval.replica
        if is_placed and interval.is_dated and interval.state in states:
            state, cause = states[interval.state], interval.state.value
            intervals.append(
                Interval(pod, state, interval.start, interval.end, cause, evidence=interval.evidence)
            )
    return Timeline("observed", 0.0, tuple(intervals)).shifted(-zero)


def _sum_downtimes(runs: Sequence[Timeline], name: str, periods: Sequence[Interval]) -> tuple[float, float]:
    """Return the 5 % and 95 % quantiles of a component's predicted downtime within some periods."""
    totals = sorted(
        sum(run.downtime(name, interval.start, interval.end) for interval in periods) for run in runs
    )
    return totals[len(totals) // 20], totals[-1 - len(totals) // 20]


def _is_affected(runs: Sequence[Timeline], name: str, periods: Sequence[Interval] = ()) -> bool:
    """Return whether any replicate has a component unhealthy, at any time or in one of some periods."""
    failures = (
        interval for run in runs for interval in run.get_intervals(name) if interval.state is not State.UP
    )
    return any(
        not periods or any(failure.start < period.end and period.start < failure.end for period in periods)
        for failure in failures
    )


def _format(seconds: float) -> str:
    return format_duration(seconds) if seconds >= 10 else humanize_duration(round(seconds, 1))


def _compare_service(impact: Impact, observed: Timeline, runs: Sequence[Timeline]) -> Iterator[Symptom]:
    name = impact.service
    outages = [interval for interval in observed.get_intervals(name) if not interval.state.serving]
    serving = [interval for interval in observed.get_intervals(name) if interval.state.serving]
    # A probe's write waits out an election and then succeeds, which the replay counts as an outage.
    delayed_s = impact.degraded_s if name == "kubernetes-api" and Source.PROBES in impact.sources else 0.0
    if delayed_s:
        serving = [interval for interval in serving if interval.state is State.UP]
    low, high = _sum_downtimes(runs, name, [Interval(name, State.UP, 0.0, observed.horizon)])
    seen_s = observed.downtime(name)
    # A client on a failed or partitioned machine fails while the service stays available.
    has_lost_clients = all(
        any(run.downtime(failure.component) for run in runs) for failure in impact.client_failures
    )
    proven_s = min(
        max(impact.outage_s, 0.0 if has_lost_clients else impact.client_failures_s), observed.horizon
    )
    tolerance_s = max(TOLERANCE_S, 2 * impact.resolution_s, TOLERANCE_SHARE * max(proven_s, low))
    symptom = f"{name} {impact.verdict}"
    if proven_s >= TIME_RESOLUTION_S:
        symptom = f"{name} unavailable for at least {format_lower_bound(proven_s)}"
    predicted = f"{format_range(round(low), round(high))} in the replay"
    is_shifted = seen_s - _sum_downtimes(runs, name, outages)[1] > max(tolerance_s, seen_s / 2)
    surplus_s = _sum_downtimes(runs, name, serving)[0]
    has_symptom = bool(impact.failures or impact.symptoms or impact.degraded_s > tolerance_s or proven_s)
    if has_symptom and not _is_affected(runs, name):
        yield Symptom(name, "unexplained", f"{symptom} (unaffected in the replay)", impact.proof[:1])
    elif delayed_s and not proven_s and (high or has_symptom):
        text = f"writes to {name} delayed for {_format(delayed_s)} ({predicted})"
        verdict: Verdict = "unexplained" if delayed_s - high > tolerance_s else "explained"
        yield Symptom(name, verdict, text, impact.proof[:1])
    elif proven_s - high > tolerance_s:
        yield Symptom(name, "unexplained", f"{symptom} ({predicted})", impact.proof[:1])
    elif is_shifted:
        yield Symptom(name, "unexplained", f"{symptom} (at another time in the replay)", impact.proof[:1])
    elif has_symptom and (proven_s or surplus_s <= tolerance_s):
        yield Symptom(name, "explained", symptom + f" ({predicted})" * bool(proven_s), impact.proof[:1])
    elif impact.client_failures:
        yield Symptom(name, "explained", f"clients of {name} failed with their machines", impact.proof[:1])
    if surplus_s > tolerance_s:
        text = f"{name} unavailable for {_format(surplus_s)} in which it served"
        yield Symptom(name, "not observed", text, serving[0].evidence[:1])


def _compare_component(
    name: str, members: Sequence[str], groups: Sequence[str], observed: Timeline, runs: Sequence[Timeline]
) -> Iterator[Symptom]:
    """Compare whether a replica, a machine or a place failed at all. A place fails with any of its `members`.

    A state of its Raft member also follows from a failure of one of its `groups`.
    """
    outages = [interval for interval in observed.get_intervals(name) if not interval.state.serving]
    seen_s = observed.downtime(name)
    if seen_s > TOLERANCE_S and any(outage.length > BLIP_S for outage in outages):
        states = " or ".join(dict.fromkeys(str(interval.state) for interval in outages))
        is_explained = any(_sum_downtimes(runs, member, outages)[1] for member in members) or (
            all(outage.state in _MEMBER_STATES for outage in outages)
            and any(_is_affected(runs, group, outages) for group in groups)
        )
        verdict: Verdict = "explained" if is_explained else "unexplained"
        yield Symptom(name, verdict, f"{name} {states} for {_format(seen_s)}", outages[0].evidence[:1])
        return
    surplus_s, _ = _sum_downtimes(runs, name, observed.get_intervals(name))
    # Most of a predicted outage may lie in a gap of the evidence. Its end is then no more exact than any other.
    predicted_s, _ = _sum_downtimes(runs, name, [Interval(name, State.UP, 0.0, observed.horizon)])
    if surplus_s > max(2 * MIN_LIMIT_S, TOLERANCE_SHARE * predicted_s):
        text = f"{name} unavailable for {_format(surplus_s)} in which it was up"
        yield Symptom(name, "not observed", text, observed.get_intervals(name)[0].evidence[:1])


def _compare_vault_pods(
    names: Mapping[str, str], summary: Summary, runs: Sequence[Timeline], zero: float
) -> Iterator[Symptom]:
    """Yield the pods that the replay stops while Prometheus scraped them. A failed scrape can have other causes."""
    for pod, entries in group_by(summary.scraped_pods, lambda entry: entry.pod).items():
        periods = [Interval(pod, State.UP, entry.start - zero, entry.end - zero) for entry in entries]
        surplus_s = _sum_downtimes(runs, names[pod], periods)[0] if pod in names else 0.0
        if surplus_s > 2 * MIN_LIMIT_S:
            text = f"{pod} unavailable for {_format(surplus_s)} in which it was scraped"
            yield Symptom(pod, "not observed", text, tuple(entries[0].proof))
