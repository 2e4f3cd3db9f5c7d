"""Replay: a hypothesis simulated over the very time that was watched, and what both say of each service."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from statistics import median
from typing import Any

from meshlab.incident.collect.observe.timeline_builder import find_initial_leaders
from meshlab.incident.rank.simulation.candidates import Candidate
from meshlab.incident.rank.simulation.explain import Cause
from meshlab.incident.rank.simulation.visibility import VIEWS, expected
from meshlab.incident.rank.simulation.window import by_state
from meshlab.model import Estimate, State, Timeline, Topology
from meshlab.parameters import Parameters
from meshlab.simulate import Prediction, simulate
from meshlab.simulate.run.run import simulate_with_parts
from meshlab.simulate.scenario.scenario import Scenario
from meshlab.simulate.tracks import Track

THROUGH_EYES = 20
"""So many replicates are looked at as the observer would."""


@dataclass(frozen=True)
class Outage:
    """One service's outage, predicted and observed, in seconds.

    `unseen` are the seconds in which nobody could look, `late` those in which answers came, but late (a client that
    gives up sooner meets an outage); `inside` tells whether what was observed lies in the
    predicted 90 % interval, both taken with their uncertainty (None: it was not looked at). It `goes_on` where the
    service was away when the watch ended.

    Tables and figures show `expected`, `measured` and `measured_range`: `inside` is true exactly when that range
    overlaps the expected interval. `apparent` is the outage predicted from the observer's position, set only where
    it differs from what the service's own clients would see.
    """

    service: str
    predicted: Estimate
    mean: float
    observed: float | None
    uncertainty: float
    unseen: float
    inside: bool | None
    note: str = ""
    late: float = 0.0
    goes_on: bool = False
    apparent: Estimate | None = None

    @property
    def expected(self) -> Estimate:
        """The prediction that the observation is compared with, in seconds."""
        return self.apparent or self.predicted

    @property
    def measured(self) -> float | None:
        """Seconds in which requests failed or writes stalled; None if the service was not observed."""
        return None if self.observed is None else self.observed + self.late

    @property
    def measured_range(self) -> tuple[float, float] | None:
        """The shortest and longest outage that fit the observation, in seconds.

        Stalled writes and unobserved time may or may not have been an outage, so only the upper end includes them.
        """
        if self.observed is None:
            return None
        longest = self.observed + self.late + self.unseen + self.uncertainty
        return max(0.0, self.observed - self.uncertainty), longest

    def to_dict(self) -> dict[str, Any]:
        return {
            "service": self.service,
            "predicted_s": {
                "p05": self.predicted.low,
                "p50": self.predicted.mid,
                "p95": self.predicted.high,
                "mean": self.mean,
            },
            "observed_s": self.observed,
            "uncertainty_s": self.uncertainty,
            "unseen_s": self.unseen,
            "late_s": self.late,
            "expected_s": {"low": self.expected.low, "mid": self.expected.mid, "high": self.expected.high},
            "measured_s": self.measured,
            "measured_range_s": list(self.measured_range) if self.measured_range else None,
            "goes_on": self.goes_on,
            "inside": self.inside,
            "note": self.note,
        }


@dataclass(frozen=True)
class Replay:
    """A hypothesis beside what was observed: the same zero, the same horizon, the same leaders at the start."""

    scenario: Scenario
    prediction: Prediction
    observed: Timeline
    outages: tuple[Outage, ...] = field(default=())

    @property
    def predicted(self) -> Timeline:
        """The most typical replicate, for pictures."""
        return self.prediction.typical()

    def share_inside(self) -> float:
        """Share of the services looked at whose observed outage lies in its predicted interval."""
        judged = [outage.inside for outage in self.outages if outage.inside is not None]
        return sum(judged) / len(judged) if judged else 1.0


def replay(
    topology: Topology,
    observed: Timeline,
    hypothesis: Scenario | Cause | Candidate,
    *,
    at: float = 0.0,
    replicates: int = 200,
    seed: int = 0,
    parameters: Parameters | None = None,
) -> Replay:
    """Simulates a hypothesis over the time that was watched.

    Parameters
    ----------
    hypothesis
        A scenario whose times count from the observed timeline's zero, or a cause that `explain` found; for a bare
        candidate, `at` says when it happened.
    """
    scenario = _scenario(hypothesis, at, observed.horizon)
    leaders = {**_known_leaders(observed, topology), **scenario.initial}
    scenario = replace(scenario, horizon=observed.horizon, initial=leaders)
    prediction = simulate(
        topology, scenario, replicates=replicates, seed=seed, parameters=parameters, fail_not_ready=False
    )
    table = (parameters or Parameters.defaults()).joined(topology)
    drawn = simulate_with_parts(
        topology, scenario, table, replicates=min(replicates, THROUGH_EYES), seed=seed
    )
    lanes = [expected(one, topology, scenario.faults, VIEWS[0]) for one in drawn]
    seeming = {
        name: [_away(own.get(name), scenario.horizon) for own in lanes] for name in prediction.services
    }
    return Replay(scenario, prediction, observed, outages(prediction, observed, seeming))


def _away(lane: Track[State] | None, horizon: float) -> float:
    spans = lane.spans(horizon) if lane else ()
    return sum(end - start for start, end, state, _ in spans if not state.serving)


def outages(
    prediction: Prediction, observed: Timeline, seeming: Mapping[str, Sequence[float]] | None = None
) -> tuple[Outage, ...]:
    """Gives each service's outage as predicted and as observed.

    `seeming` are the seconds for which each would seem away to the observer, in some replicates. Where they lie apart
    from those of its own clients, what was observed is held against them.
    """
    found = []
    for service, outlook in prediction.services.items():
        method = f"{prediction.replicates} replicates, seed {prediction.seed}"
        estimate = Estimate(outlook.p05, outlook.p50, outlook.p95, 0.9, method)
        known = by_state(observed).get_intervals(service)
        if not known:
            found.append(
                Outage(service, estimate, outlook.mean, None, 0.0, observed.horizon, None, "not probed")
            )
            continue
        seen = observed.downtime(service)
        blur = sum(2 * i.uncertainty for i in known if not i.state.serving)
        unseen = max(0.0, observed.horizon - sum(i.length for i in known))
        late = _late(observed, service)
        low = outlook.p05
        high = outlook.p95
        note = _note(observed, service, unseen, late)
        seems = (seeming or {}).get(service)
        apparent = None
        if seems and (min(seems) > high or max(seems) < low):
            low = min(seems)
            high = max(seems)
            apparent = Estimate(
                low, median(seems), high, 0.9, f"range of {len(seems)} replicates, as observed"
            )
            through = f"the observer would see an outage of {low:.3g} to {high:.3g} s"
            note = "; ".join(filter(None, (note, through)))
        goes_on = not known[-1].state.serving and known[-1].end >= observed.horizon - 1e-6
        found.append(
            Outage(service, estimate, outlook.mean, seen, blur, unseen, None, note, late, goes_on, apparent)
        )
    return tuple(replace(outage, inside=_overlaps(outage)) for outage in found)


def _overlaps(outage: Outage) -> bool | None:
    if outage.measured_range is None:
        return None
    shortest, longest = outage.measured_range
    return outage.expected.low <= longest and shortest <= outage.expected.high


def _late(observed: Timeline, service: str) -> float:
    """Gives the seconds in which a write waited for its answer, and got it."""
    if service != "kubernetes-api":
        return 0.0
    return sum(i.length for i in observed.get_intervals(service) if i.state is State.DEGRADED)


def _note(observed: Timeline, service: str, unseen: float, late: float) -> str:
    notes = []
    if late > 0:
        notes.append(f"writes were delayed for {late:.2g} s")
    if unseen > 0.02 * observed.horizon and unseen > 1.0:
        notes.append(f"not observable for {unseen:.3g} s")
    cut = sum(i.length for i in observed.get_intervals(service) if i.state is State.UNREACHABLE)
    if cut > 1.0 and service not in ("etcd", "kubernetes-api"):
        notes.append(f"unreachable through the cluster for {cut:.3g} s; its own clients may have been served")
    return "; ".join(notes)


def _scenario(hypothesis: Scenario | Cause | Candidate, at: float, horizon: float) -> Scenario:
    if isinstance(hypothesis, Cause):
        return hypothesis.scenario
    if isinstance(hypothesis, Candidate):
        return hypothesis.scenario(at, float("inf"), horizon)
    return hypothesis


def _known_leaders(observed: Timeline, topology: Topology) -> Mapping[str, str]:
    voters = {group.name: group.voters for group in topology.raft_groups}
    return {g: name for g, name in find_initial_leaders(observed).items() if name in voters.get(g, ())}
