"""Replay the stated faults, or else the first cause of the selected episode, and compare that with the evidence."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from typing import Any, NamedTuple

from meshlab.base.units import humanize_duration
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.detect.formatting import join_names
from meshlab.incident.detect.interface import UNKNOWN_TIME, IncidentFinding, get_fault_definition
from meshlab.incident.episodes.scope import SHARED_CAUSE, in_scope
from meshlab.incident.impact.assessment import IncidentImpact, assess_impact
from meshlab.incident.rank.scenario import (
    NO_DESIGN,
    FindingScenario,
    NoScenarioError,
    add_leaders,
    build_finding_scenario,
    get_first_finding,
    has_spec,
    has_topology,
)
from meshlab.incident.rank.stated import (
    build_stated_scenario,
    describe_faults,
    group_shared_faults,
    locate_pods,
)
from meshlab.incident.record import Incident
from meshlab.incident.report import counterfactuals
from meshlab.incident.report.blocks import COUNTERFACTUALS, REPLAY
from meshlab.incident.report.compared_requests import remove_halted_spans
from meshlab.incident.report.comparison import Comparison, ReplayCheck, compare
from meshlab.incident.report.from_logs.summary import CONFIRMED, list_confirmed, period, seconds
from meshlab.incident.report.probed_states import predict_probed_states
from meshlab.incident.report.runs import Conditions
from meshlab.incident.store.topology import collect_assumptions
from meshlab.incident.summary.causes import Cause
from meshlab.incident.summary.records import Summary
from meshlab.model import State, Topology
from meshlab.model.health.forks import apply_observed_forks
from meshlab.model.states import pick_worse_state
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.prediction import Prediction
from meshlab.simulate.scenario.scenario import collect_effects

MIN_SIMULATED_PROBABILITY = 0.5
"""The lowest probability at which a low-confidence cause is simulated."""
NO_USERS_NOTE = "No request of the replay crosses the internet. Add `users` to the spec, or `expose` a chain."
REPLICATES = 100
"""As many as `Cluster.simulate` runs by default, so that both give the same figures."""
RECOVERY_S = 300.0
"""How long a simulation continues after a resolved episode."""


@dataclass(frozen=True)
class CauseSimulation:
    """The replay of a hypothesis: its scenario, its comparison with the evidence, and the counterfactuals."""

    topology: Topology
    """The cluster as it was on the day of the incident."""
    setup: FindingScenario
    conditions: Conditions
    comparison: Comparison
    evaluate: Callable[[], tuple[counterfactuals.Counterfactual, ...]]
    repairs: Sequence[Repair]
    assumed: tuple[str, ...] = ()
    """The assumptions of a topology that was derived from the evidence."""
    assumed_value_count: int = 0
    """The number of values that they cover, as `Cluster.gaps` counts them."""

    @cached_property
    def tried(self) -> tuple[counterfactuals.Counterfactual, ...] | None:
        """The counterfactuals; None if the replay does not match, because they would rest on it."""
        return None if self.check.reproduces is False else self.evaluate()

    def with_counterfactuals(self, added: Sequence[counterfactuals.Counterfactual]) -> CauseSimulation:
        """Return the replay with the results of further designs."""
        return replace(self, evaluate=lambda: (*added, *(self.tried or ())))

    @property
    def prediction(self) -> Prediction:
        return self.comparison.prediction

    @property
    def check(self) -> ReplayCheck:
        return self.comparison.check

    @property
    def faults(self) -> str:
        return describe_faults(self.setup.scenario, self.setup.zero) or "no fault is stated"

    @property
    def leaders(self) -> str:
        """The leader of each Raft group before the fault, and whether it is known or assumed."""
        parts = [
            f"{name} leads {group} ({'known' if group in self.setup.logged else 'assumed: the worst case'})"
            for group, name in sorted(self.setup.scenario.initial.items())
        ]
        return (
            f"{'; '.join(parts)}; any other Raft leader is random." if parts else "Raft leaders are random."
        )

    @property
    def notes(self) -> list[str]:
        """The simulated faults, any mismatch with the logs, and the origin of the topology."""
        derived = (
            f"The topology is derived from the evidence, with {self.assumed_value_count} assumed values."
        )
        return [
            f"Simulated{' as one uninterrupted fault' * bool(self.setup.finding)}: {self.faults}. {self.leaders}",
            *filter(None, [self.traffic]),
            *([self.check.describe()] if self.check.reproduces is False else []),
            *([NO_USERS_NOTE] if self.lacks_users else []),
            *([derived] if self.assumed else []),
        ]

    @property
    def traffic(self) -> str:
        """Which chains are replayed with their measured traffic; empty if none is."""
        names = join_names(name for name in self.conditions.traffic if name in self.comparison.requests)
        return (
            f"The measured traffic of {names} replaces the spec's rate and any stated load." if names else ""
        )

    @property
    def lacks_users(self) -> bool:
        """Whether a fault degrades a way to the internet, which no simulated caller uses."""
        sides = (side for fault in self.setup.scenario.faults for side in fault.groups)
        origins = [origin for one in self.comparison.requests.values() for origin in one.course.chain.origins]
        return any("internet" in side for side in sides) and not any(origin.is_outside for origin in origins)

    @property
    def independence(self) -> str:
        """What is assumed about the causes of several faults; empty for a single one."""
        if self.setup.shared:
            return "A cause that hit all replicas, machines of a role or uplinks also hits an added one."
        if len({fault.at for fault in self.setup.scenario.faults}) > 1 and not self.setup.finding:
            return f"The faults count as independent. Give related ones the same '{SHARED_CAUSE}' in the statement."
        return ""

    @property
    def descriptions(self) -> dict[str, str]:
        """The description of each simulation, by its citation."""
        seed = f"seed {self.prediction.seed}"
        horizon = humanize_duration(self.setup.scenario.horizon)
        return {
            REPLAY: f"Simulated for {horizon}: {self.faults}. {self.leaders} {self.traffic} "
            f"{self.prediction.replicates} replicates, {seed}.",
            COUNTERFACTUALS: f"The same faults ({self.faults}), simulated with and without each change. "
            f"{counterfactuals.REPLICATES} replicates, {seed}.",
        }

    @property
    def predicted_s(self) -> dict[str, dict[str, float]]:
        """The quantiles of each service's downtime."""
        downtimes = self.prediction.services.items()
        return {name: {"p05": item.p05, "p50": item.p50, "p95": item.p95} for name, item in downtimes}

    def to_dict(self) -> dict[str, Any]:
        scenario = self.setup.scenario
        return {
            "why_not": None,
            "reproduces_symptoms": self.check.reproduces,
            "comparison": list(self.check.details),
            "assumed": list(self.assumed),
            "faults": list(map(str, scenario.faults)),
            "leaders": dict(scenario.initial),
            "leaders_assumed": sorted(scenario.initial.keys() - self.setup.logged),
            "horizon_s": scenario.horizon,
            "end_seen": not self.setup.is_open_ended,
            "predicted_s": self.predicted_s,
            "predicted_failed_requests": {
                name: compared.course.median_failed_requests if compared.course.chain.rate else None
                for name, compared in self.comparison.requests.items()
            },
            "otherwise": [
                {
                    "change": item.change,
                    "service": item.service,
                    "usd_per_month": item.usd_per_month,
                    "extra_usd_per_month": item.extra_usd_per_month,
                    "saved_s": dict(zip(("p05", "p50", "p95"), item.saved, strict=True)),
                    "failed_requests_saved": _count_saved_requests(item),
                }
                for item in self.tried or ()
            ],
        }


def _count_saved_requests(result: counterfactuals.Counterfactual) -> float | None:
    return (
        result.requests.to_requests(result.gain_s) if result.requests and result.requests.is_counted else None
    )


@dataclass(frozen=True)
class NotSimulated:
    """The reason why no cause was simulated."""

    why: str
    tried: None = None

    @property
    def predicted_s(self) -> dict[str, dict[str, float]]:
        return {}

    @property
    def check(self) -> ReplayCheck:
        return ReplayCheck(None, f"Not simulated: {self.why}.")

    @property
    def notes(self) -> list[str]:
        return [self.check.verdict]

    def to_dict(self) -> dict[str, Any]:
        return {"why_not": self.why}


class Repair(NamedTuple):
    """How long a component was down in the incident, and its mean repair time in the spec, in seconds."""

    component: str
    observed_s: float
    planned_s: float

    def describe(self) -> str:
        observed, planned = (humanize_duration(round(time)) for time in (self.observed_s, self.planned_s))
        call = f'cluster.update("{self.component}", repair="{max(round(self.observed_s / 60), 1)}m")'
        text = f"{self.component} was repaired in {observed}; the spec assumes {planned} on average."
        return f"{text} If its hardware failed, plan with that: {call}."


def _list_repairs(topology: Topology, setup: FindingScenario) -> list[Repair]:
    """Return the failures that ended, of the components that have a repair time in the spec.

    A fault with a shared cause is no sample of the repair of one.
    """
    common = [fault for faults in setup.shared.values() for fault in faults]
    failures = (fault for fault in setup.scenario.faults if fault.kind == "fail" and not fault.machine)
    return [
        Repair(name, fault.lasts, reliability.repair.mean)
        for fault in failures
        if fault not in common
        for name in fault.targets
        if math.isfinite(fault.lasts) and name in topology
        if (reliability := getattr(topology[name], "reliability", None))
    ]


def find_worst_states(incident: Incident) -> dict[str, State]:
    """Return the worst logged state of each component of the topology."""
    states: dict[str, State] = {}
    for finding in incident.findings:
        if finding.state is not None and finding.component in incident.topology:
            states[finding.component] = pick_worse_state(
                states.get(finding.component, finding.state), finding.state
            )
    return states


def limit_to_episode(incident: Incident, summary: Summary) -> Incident:
    """Return the incident with only the findings of the selected episode."""
    return replace(incident, findings=tuple(incident.findings[index] for index in in_scope(summary)))


def find_trigger(incident: Incident, summary: Summary) -> IncidentFinding | None:
    """Return the finding of the first cause, if the evidence for it is strong enough."""
    cause = next(iter(summary.ranking.causes), None)
    if cause is None or (cause.probability < MIN_SIMULATED_PROBABILITY and cause.confidence == "low"):
        return None
    return get_first_finding(incident, cause) or _create_stated_finding(cause)


def _create_stated_finding(cause: Cause) -> IncidentFinding | None:
    """Return a finding for a catalogue fault that the operator stated and no detector found."""
    fault = FAULTS.get(cause.fault)
    if fault is None or cause.confidence != CONFIRMED:
        return None
    start = (seconds(cause.at),) * 2 if cause.at else UNKNOWN_TIME
    proof = tuple(line.location for line in cause.supporting)
    return IncidentFinding(
        fault.kind, "--".join(cause.components), cause.name, start, proof=proof, fault=fault.id
    )


def build_setup(incident: Incident, summary: Summary) -> FindingScenario:
    """Return the scenario of the stated faults, or else that of the first cause.

    Raises
    ------
    NoScenarioError
        No fault was stated, and the evidence does not determine one.
    """
    episode = summary.selected
    if episode.statement and episode.statement.faults:
        pods = locate_pods(incident.topology, summary)
        scenario, zero = build_stated_scenario(episode, incident.topology, pods)
        shared = group_shared_faults(episode, incident.topology, pods, scenario, zero)
        is_open_ended = any(math.isinf(fault.lasts) for fault in scenario.faults)
        return add_leaders(incident, FindingScenario(scenario, None, zero, is_open_ended, shared=shared))
    first = find_trigger(incident, summary)
    if first is None and list_confirmed(summary.ranking):
        raise NoScenarioError("no fault is stated for this cause")
    if first and (fault := get_fault_definition(first)) and not (fault.scenario or fault.pod_scenario):
        raise NoScenarioError(f"the simulator has no scenario for the fault {fault.id}")
    if not has_topology(incident):
        raise NoScenarioError(NO_DESIGN)
    if first is None:
        raise NoScenarioError(
            "no episode was found" if summary.episode is None else "the cause is unknown or too uncertain"
        )
    start, end = period(summary)
    if first.proof and first.proof[0].rpartition(":")[0] in episode.truncated:
        first = replace(first, start=(start, start))  # The log lost its beginning, but the symptoms show it.
    if first.end is None and episode.resolved:
        first = replace(first, end=(end, end))
    if any(not item.healthy and set(item.proof) & set(first.proof) for item in summary.capture.checks):
        first = replace(first, end=None)  # A failing status has one timestamp, but lasts until the capture.
    captured = seconds(summary.capture.at)
    return build_finding_scenario(limit_to_episode(incident, summary), first, end + RECOVERY_S, captured)


def resolve_on_incident_day(topology: Topology, incident: Incident, summary: Summary) -> Topology:
    """Return a design as it was on the day of the incident. Any evidence can show that a chain served."""
    observed = assess_impact(incident, summary).timeline
    return apply_observed_forks(topology, observed if observed.intervals else incident.timeline)


def has_stated_cause(summary: Summary) -> bool:
    """Return whether a person wrote or confirmed the cause. Stated faults say what failed, but not why."""
    statement = summary.selected.statement
    return bool(statement.has_cause if statement else list_confirmed(summary.ranking))


def simulate_cause(incident: Incident, summary: Summary, seed: int = 0) -> CauseSimulation | NotSimulated:
    """Replay the scenario of `build_setup`. `summary` is the result of `load_summary`."""
    try:
        setup = build_setup(incident, summary)
    except NoScenarioError as error:
        return NotSimulated(str(error))
    return simulate_setup(incident, summary, setup, seed)


def _remove_stated_halts(
    impact: IncidentImpact, topology: Topology, setup: FindingScenario
) -> IncidentImpact:
    halted = collect_effects(setup.scenario.faults, topology).halted
    services = []
    for service in impact.services:
        halts = [(setup.zero + at, setup.zero + end) for at, end, _ in halted.get(service.service, ())]
        services.append(remove_halted_spans(service, halts))
    return replace(impact, services=tuple(services))


def simulate_setup(
    incident: Incident, summary: Summary, setup: FindingScenario, seed: int
) -> CauseSimulation:
    """Replay a scenario, and compare it with the evidence. Its counterfactuals are simulated when first needed."""
    topology = resolve_on_incident_day(incident.topology, incident, summary)
    parameters = Parameters.embedded() if incident.about.get("profile") == "embedded" else None
    impact = _remove_stated_halts(assess_impact(incident, summary), topology, setup)
    conditions = Conditions(parameters, seed).with_evidence(impact.services, setup.zero)
    probed = predict_probed_states(topology, setup.scenario, parameters, seed) if incident.samples else []
    comparison = compare(
        conditions.run(topology, setup.scenario, REPLICATES), summary, impact, setup.zero, probed
    )
    evaluate = partial(
        counterfactuals.evaluate,
        topology,
        setup.scenario,
        conditions,
        was_full=counterfactuals.shows_full_disk(incident.rows),
        shared=setup.shared,
        has_cause=has_stated_cause(summary),
        without_server_errors=[
            one.service for one in impact.services if one.requests and not one.requests.has_server_errors
        ],
    )
    assumptions = {} if has_spec(incident) else collect_assumptions(topology)
    repairs = [] if comparison.check.reproduces is False else _list_repairs(topology, setup)
    value_count = sum(map(len, assumptions.values()))
    return CauseSimulation(
        topology, setup, conditions, comparison, evaluate, repairs, tuple(assumptions), value_count
    )
