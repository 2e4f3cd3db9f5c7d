"""Simulate a hypothesis over the period of a recording, and compare the downtime of each service."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from statistics import median
from typing import Any

from meshlab.base.units import humanize_duration
from meshlab.incident.collect.observe.timeline_builder import find_initial_leaders
from meshlab.incident.impact.assessment import measure_service
from meshlab.incident.impact.monitoring import list_probed_spans
from meshlab.incident.rank.simulation.candidates import Candidate
from meshlab.incident.rank.simulation.explain import Cause
from meshlab.incident.rank.simulation.visibility import VIEWS, SeriesByName, predict_observations
from meshlab.incident.rank.simulation.window import merge_equal_states
from meshlab.model import Estimate, State, Timeline, Topology
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.prediction import Prediction
from meshlab.simulate.run.run import simulate, simulate_with_parts
from meshlab.simulate.scenario.scenario import Scenario
from meshlab.simulate.tracks import Track

OBSERVED_REPLICATES = 20
"""The number of replicates that are converted to what the observer would record."""
TOLERANCE_S, TOLERANCE_SHARE = 5.0, 0.1
"""A prediction that is off by less than either makes no practical difference."""


@dataclass(frozen=True)
class Outage:
    """One service's predicted and observed downtime, in seconds.

    `unseen` is the time in which it could not be probed. `late` is the time in which responses were delayed, which
    is an outage for a client with a short timeout. `inside` is whether the observation overlaps the predicted 90 %
    interval, or None if the service was not probed. `is_ongoing` means that it was down when the recording ended.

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
    is_ongoing: bool = False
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

    @property
    def agrees(self) -> bool | None:
        """Whether the observation is within the tolerance of the prediction. Stalled writes count as an outage."""
        if self.inside is None or self.measured_range is None:
            return None
        shortest, longest = self.measured_range
        error_s = max(shortest + self.late - self.expected.high, self.expected.low - longest)
        return error_s <= max(TOLERANCE_S, TOLERANCE_SHARE * self.expected.mid)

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
            "goes_on": self.is_ongoing,
            "inside": self.inside,
            "note": self.note,
        }


@dataclass(frozen=True)
class Replay:
    """A simulation and a recording with the same start time, horizon and initial leaders."""

    scenario: Scenario
    prediction: Prediction
    observed: Timeline
    outages: tuple[Outage, ...] = field(default=())

    @property
    def predicted(self) -> Timeline:
        """The most typical replicate, for figures."""
        return self.prediction.typical()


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
    """Simulate a hypothesis over the period of a recording.

    Parameters
    ----------
    hypothesis
        A scenario on the recording's time axis, a cause from `explain`, or a candidate that starts `at` seconds.
    """
    scenario = _to_scenario(hypothesis, at, observed.horizon)
    leaders = {**_find_leaders(observed, topology), **scenario.initial}
    scenario = replace(scenario, horizon=observed.horizon, initial=leaders)
    prediction = simulate(
        topology, scenario, replicates=replicates, seed=seed, parameters=parameters, fail_not_ready=False
    )
    replicate_series = predict_probed_states(
        topology, scenario, parameters, min(replicates, OBSERVED_REPLICATES), seed
    )
    apparent_s = {
        name: [_sum_downtime(series.get(name), scenario.horizon) for series in replicate_series]
        for name in prediction.services
    }
    timeouts_s = {group.name: group.election for group in topology.raft_groups}
    return Replay(scenario, prediction, observed, outages(prediction, observed, apparent_s, timeouts_s))


def predict_probed_states(
    topology: Topology, scenario: Scenario, parameters: Parameters | None, replicates: int, seed: int
) -> list[SeriesByName]:
    """Return what an observer outside the cluster would record in each replicate of a scenario."""
    table = (parameters or Parameters.defaults()).joined(topology)
    histories = simulate_with_parts(topology, scenario, table, replicates=replicates, seed=seed)
    return [predict_observations(history, topology, scenario.faults, VIEWS[0]) for history in histories]


def _sum_downtime(series: Track[State] | None, horizon: float) -> float:
    spans = series.spans(horizon) if series else ()
    return sum(end - start for start, end, state, _ in spans if not state.serving)


def outages(
    prediction: Prediction,
    observed: Timeline,
    apparent_s: Mapping[str, Sequence[float]] | None = None,
    election_timeouts_s: Mapping[str, float] | None = None,
) -> tuple[Outage, ...]:
    """Return each service's predicted and observed downtime.

    `apparent_s` is the downtime that the observer would record in some replicates. If it lies outside the interval
    predicted for the service's own clients, the observation is compared with it instead. `election_timeouts_s` has
    the election timeout of each Raft group.
    """
    results = []
    merged = replace(merge_equal_states(observed), epoch=None)
    for service, outlook in prediction.services.items():
        method = f"{prediction.replicates} replicates, seed {prediction.seed}"
        estimate = Estimate(outlook.p05, outlook.p50, outlook.p95, 0.9, method)
        impact = measure_service(service, list_probed_spans(merged, service), (0.0, observed.horizon))
        if not impact.spans:
            results.append(
                Outage(service, estimate, outlook.mean, None, 0.0, observed.horizon, None, "not probed")
            )
            continue
        downtime_s = impact.downtime_s or 0.0
        uncertainty_s = sum(span.resolution_s for span in impact.periods)
        unseen = impact.unknown_s
        # The API is degraded while its writes are delayed but succeed.
        late = impact.degraded_s if service == "kubernetes-api" else 0.0
        low = outlook.p05
        high = outlook.p95
        note = _describe_observation(observed, service, unseen, late)
        missed_s = _bound_missed_elections(observed, service, (election_timeouts_s or {}).get(service, 0.0))
        if missed_s:
            unseen += missed_s
            note = "; ".join(filter(None, (note, "the leader changed, but the probes missed the election")))
        samples = (apparent_s or {}).get(service)
        apparent = None
        if samples and (min(samples) > high or max(samples) < low):
            low = min(samples)
            high = max(samples)
            apparent = Estimate(
                low, median(samples), high, 0.9, f"range of {len(samples)} replicates, as observed"
            )
            remark = (
                f"the observer would see an outage of {humanize_duration(low)} to {humanize_duration(high)}"
            )
            note = "; ".join(filter(None, (note, remark)))
        is_ongoing = impact.is_ongoing
        results.append(
            Outage(
                service,
                estimate,
                outlook.mean,
                downtime_s,
                uncertainty_s,
                unseen,
                None,
                note,
                late,
                is_ongoing,
                apparent,
            )
        )
    return tuple(replace(outage, inside=_overlaps(outage)) for outage in results)


def _bound_missed_elections(observed: Timeline, service: str, election_timeout_s: float) -> float:
    """Return the most seconds without a leader in elections for which the probes show no outage.

    Slow probes can show the old leader and then the new one. Followers report a dead leader for up to twice the
    election timeout, so the outage may have begun that long before the last such report.
    """
    total_s = 0.0
    for event in observed.events:
        if event.component == service and event.kind == "election":
            earliest = max(0.0, event.span[0] - 2 * election_timeout_s)
            if not observed.downtime(service, earliest, event.time):
                total_s += event.time - earliest
    return total_s


def _overlaps(outage: Outage) -> bool | None:
    if outage.measured_range is None:
        return None
    shortest, longest = outage.measured_range
    return outage.expected.low <= longest and shortest <= outage.expected.high


def _describe_observation(observed: Timeline, service: str, unseen: float, late: float) -> str:
    notes = []
    if late > 0:
        notes.append(f"writes were delayed for {humanize_duration(late)}")
    if unseen > 0.02 * observed.horizon and unseen > 1.0:
        notes.append(f"not observable for {humanize_duration(unseen)}")
    cut = sum(i.length for i in observed.get_intervals(service) if i.state is State.UNREACHABLE)
    if cut > 1.0 and service not in ("etcd", "kubernetes-api"):
        notes.append(
            f"unreachable through the cluster for {humanize_duration(cut)};"
            " its own clients may have been served"
        )
    return "; ".join(notes)


def _to_scenario(hypothesis: Scenario | Cause | Candidate, at: float, horizon: float) -> Scenario:
    if isinstance(hypothesis, Cause):
        return hypothesis.scenario
    if isinstance(hypothesis, Candidate):
        return hypothesis.scenario(at, float("inf"), horizon)
    return hypothesis


def _find_leaders(observed: Timeline, topology: Topology) -> Mapping[str, str]:
    voters = {group.name: group.voters for group in topology.raft_groups}
    return {g: name for g, name in find_initial_leaders(observed).items() if name in voters.get(g, ())}
