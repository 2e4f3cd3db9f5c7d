"""Simulate the first cause of the selected episode: predicted downtime, replay and counterfactuals."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

from meshlab.incident.detect.changes import CHANGES_COMPONENT
from meshlab.incident.detect.interface import UNKNOWN_TIME, IncidentFinding
from meshlab.incident.detect.timeline import build_observed_timeline
from meshlab.incident.rank.scenario import (
    BEFORE_S,
    NO_DESIGN,
    NotPlayedError,
    Staged,
    designed,
    fact_of,
    modelled,
    staged,
)
from meshlab.incident.record import Incident
from meshlab.incident.report import counterfactuals
from meshlab.incident.report.blocks import OTHERWISE, REPLAY
from meshlab.incident.report.from_logs.summary import Summary, in_scope, period, seconds, selected
from meshlab.incident.store.topology import collect_assumptions
from meshlab.model import State, Timeline
from meshlab.model.states import pick_worse_state
from meshlab.model.units import humanize_duration
from meshlab.parameters import Parameters
from meshlab.simulate import Prediction, simulate

LIKELY = 0.5
"""The lowest probability at which a low-confidence cause is simulated."""
RECOVERY_S = 300.0
"""How long a simulation continues after a resolved episode."""


@dataclass(frozen=True)
class Simulated:
    """A cause as it was played, what that predicts, and what changes would have saved."""

    staged: Staged
    prediction: Prediction
    tried: tuple[counterfactuals.Counterfactual, ...]
    assumed: tuple[str, ...] = ()
    """The assumptions of a topology that was derived from the evidence."""

    @property
    def faults(self) -> str:
        return "; ".join(map(str, self.staged.scenario.faults))

    @property
    def leaders(self) -> str:
        """Who led each Raft group before the fault, and how that is known."""
        named = [
            f"{name} leads {group} ({'logged' if group in self.staged.logged else 'assumed: the worst case'})"
            for group, name in sorted(self.staged.scenario.initial.items())
        ]
        return (
            f"{'; '.join(named)}; any other Raft leader is random." if named else "Raft leaders are random."
        )

    @property
    def notes(self) -> list[str]:
        """What was simulated, and on which topology."""
        derived = f"The topology is derived from the evidence, with {len(self.assumed)} assumptions."
        return [
            f"Simulated as one uninterrupted fault: {self.faults}. {self.leaders}",
            *([derived] if self.assumed else []),
        ]

    @property
    def described(self) -> dict[str, str]:
        """What each simulation was, by what it is cited as."""
        how = f"{self.prediction.replicates} replicates, seed {self.prediction.seed}"
        over = humanize_duration(self.staged.scenario.horizon)
        return {
            REPLAY: f"The first cause, simulated for {over}: {self.faults}. {self.leaders} {how}.",
            OTHERWISE: f"The same faults ({self.faults}), simulated with and without each change. {how}.",
        }

    def to_dict(self) -> dict[str, Any]:
        scenario = self.staged.scenario
        return {
            "why_not": None,
            "assumed": list(self.assumed),
            "faults": list(map(str, scenario.faults)),
            "leaders": dict(scenario.initial),
            "leaders_assumed": sorted(scenario.initial.keys() - self.staged.logged),
            "horizon_s": scenario.horizon,
            "end_seen": not self.staged.endless,
            "predicted_s": {
                name: {"p05": one.p05, "p50": one.p50, "p95": one.p95}
                for name, one in self.prediction.services.items()
            },
            "otherwise": [
                {
                    "change": one.change,
                    "service": one.service,
                    "saved_s": dict(zip(("p05", "p50", "p95"), one.saved, strict=True)),
                }
                for one in self.tried
            ],
        }


@dataclass(frozen=True)
class NotSimulated:
    """Why nothing was played."""

    why: str
    tried: None = None

    @property
    def notes(self) -> list[str]:
        return [f"Not simulated: {self.why}."]

    def to_dict(self) -> dict[str, Any]:
        return {"why_not": self.why}


def episode_of(incident: Incident, summary: Summary) -> Incident:
    """Return the incident with only the findings of the selected episode."""
    return replace(incident, findings=tuple(incident.findings[index] for index in in_scope(summary)))


def worst_states(incident: Incident) -> dict[str, State]:
    """Return the worst logged state of each component of the topology."""
    states: dict[str, State] = {}
    for one in incident.findings:
        if one.state is not None and one.component in incident.topology:
            states[one.component] = pick_worse_state(states.get(one.component, one.state), one.state)
    return states


def replay(
    incident: Incident, summary: Summary, simulation: Simulated | NotSimulated
) -> tuple[Timeline, Timeline | None]:
    """Return the logged states of the selected episode, and the predicted ones on the same time axis."""
    start, end = period(summary)
    end = min(end, seconds(summary["to"]))
    found = [one for one in episode_of(incident, summary).findings if one.start != UNKNOWN_TIME]
    logged = build_observed_timeline(
        (), [replace(one, end=one.end or max(one.start, (end, end))) for one in found]
    )
    zero = max(start, seconds(summary["from"])) - BEFORE_S
    predicted = None
    if isinstance(simulation, Simulated):
        predicted = simulation.prediction.typical().shifted(simulation.staged.zero - zero)
    logged = logged.shifted((logged.epoch or 0.0) - zero)
    return replace(logged, horizon=end + BEFORE_S - zero).clipped(end + BEFORE_S - zero), predicted


def trigger(incident: Incident, known: Summary) -> IncidentFinding | None:
    """Return the finding of the first cause, if the evidence for it is strong enough."""
    likely = [
        one
        for one in known["ranking"]["causes"][:1]
        if one["probability"] >= LIKELY or one["confidence"] != "low"
    ]
    return fact_of(incident, likely[0]) if likely else None


def changed_since(incident: Incident, began: IncidentFinding) -> list[IncidentFinding]:
    """Gives the changes that surely came after something began."""
    dated = (
        one for one in incident.findings if one.component == CHANGES_COMPONENT and one.start != UNKNOWN_TIME
    )
    return [one for one in dated if one.start[0] > began.start[1] and set(one.proof).isdisjoint(began.proof)]


def simulated(incident: Incident, known: Summary, seed: int = 0) -> Simulated | NotSimulated:
    """Plays the first cause of an incident that was read from files; `known` is what `load_summary` gives of it."""
    first = trigger(incident, known)
    if not modelled(incident):
        return NotSimulated(NO_DESIGN)
    if first is None:
        return NotSimulated(
            "the cause is unknown or too uncertain" if selected(known) else "no episode was found"
        )
    incident, (start, end) = episode_of(incident, known), period(known)
    if first.proof and first.proof[0].rpartition(":")[0] in selected(known).get("truncated", ()):
        first = replace(first, start=(start, start))  # The log lost its beginning, but the symptoms show it.
    if first.end is None and selected(known).get("resolved"):
        first = replace(first, end=(end, end))
    if any(not one["healthy"] and set(one["proof"]) & set(first.proof) for one in known["capture"]["checks"]):
        first = replace(first, end=None)  # A failing status has one timestamp, but lasts until the capture.
    try:
        made = staged(incident, first, end + RECOVERY_S, seconds(known["capture"]["at"]))
    except NotPlayedError as error:
        return NotSimulated(str(error))
    topology = incident.topology
    scenario = made.scenario
    parameters = Parameters.embedded() if incident.about.get("profile") == "embedded" else None
    prediction = simulate(
        topology,
        scenario,
        replicates=counterfactuals.REPLICATES,
        seed=seed,
        parameters=parameters,
        fail_not_ready=False,
    )
    responded = next((sum(one.start) / 2 - made.zero for one in changed_since(incident, made.finding)), None)
    tried = counterfactuals.evaluate(topology, scenario, parameters, seed=seed, responded=responded)
    return Simulated(
        made, prediction, tried, () if designed(incident) else tuple(collect_assumptions(topology))
    )
