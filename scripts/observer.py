"""Fit the observation model (``data/observer.csv``) to the labelled incidents saved by `real_faults.py`.

python scripts/observer.py incidents    # print the table; without a folder, print the prior

The model gives the probability of each observed component state, given the state that a simulation predicts.
Incident analysis uses it to score candidate causes. A series is the state of one component over time.

Each true cause is simulated at its best-fitting onset. Pairs of expected and observed states are counted and
added to the prior, and each series of an incident counts as one observation. State changes before any
fault count as noise.
"""

from __future__ import annotations

import argparse
import csv
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import median

import numpy as np

from meshlab.incident.cases import NO_FAULT, KnownCause, find_cases, load_case
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.rank.fault_ids import get_fault_id
from meshlab.incident.rank.simulation.candidates import Candidate, candidates
from meshlab.incident.rank.simulation.explain import create_simulator
from meshlab.incident.rank.simulation.likelihood import Observations, build_observations
from meshlab.incident.rank.simulation.observation_model import (
    ANSWERED,
    SIGNS,
    ObservationModel,
    get_series_kinds,
)
from meshlab.incident.rank.simulation.scores import Score, Scorer
from meshlab.incident.rank.simulation.search import Search
from meshlab.incident.rank.simulation.window import Window, with_parts, without_stalls
from meshlab.incident.record import Incident
from meshlab.model import State, Topology
from meshlab.simulate.parameters import Parameters

HEALTHY_PRIOR, FAULTY_PRIOR = (200.0, 0.2), (4.0, 0.15)
"""Pseudo-counts for the expected state and for each other state."""
CERTAIN_STATES = (("machine", State.UNREACHABLE), ("boot", State.BOOTING))
"""A powered-off machine never responds, and a reboot always changes the boot id. Exceptions are timing errors."""
PRIOR_QUIET_S, PRIOR_SPURIOUS_CHANGES = 20_000.0, 0.5
"""The prior noise rate for each kind of series."""
FULL_WEIGHT_S = 15.0
"""A state that is expected for less time than this counts as a fraction of an observation."""
SPREADS = {"machine": 0.2, "boot": 0.2}
"""Narrower timing spreads, because a machine stops responding as soon as it loses power."""
DIRECTLY_REPORTED = ("member", "kubelet", "node", "boot", "management", "disk")
"""The kinds of series whose state is reported directly instead of inferred.

`RARITY_FACTOR` scales down their prior error rate, and also the prior for a machine that wrongly appears
unreachable.
"""
RARITY_FACTOR = 0.03


class ObservationCounts:
    """Statistics accumulated over incidents, by kind of series."""

    def __init__(self) -> None:
        self.pairs: Counter[tuple[str, int, int]] = Counter()
        self.quiet_s: Counter[str] = Counter()
        self.spurious_changes: Counter[str] = Counter()
        self.lags: dict[str, list[float]] = defaultdict(list)

    def add_quiet_period(self, observations: Observations, until: float) -> None:
        for series_kind, intervals in zip(observations.kinds, observations.runs, strict=True):
            self.quiet_s[series_kind] += sum(
                min(interval.end, until) - interval.start for interval in intervals if interval.start < until
            )
            self.spurious_changes[series_kind] += sum(
                interval.sign > 0 and interval.start < until for interval in intervals[1:]
            )

    def add(self, observations: Observations, score: Score, model: ObservationModel) -> None:
        self.add_quiet_period(observations, score.time - 2.0)
        prediction = score.forecast
        for row, (series_kind, intervals) in enumerate(
            zip(observations.kinds, observations.runs, strict=True)
        ):
            series = prediction.expected[prediction.rows.index(row)] if row in prediction.rows else None
            seconds: Counter[tuple[int, int]] = Counter()
            for interval in intervals if not intervals[0].sign else ():
                for elapsed_s in np.arange(max(interval.start - score.time, 0.0), interval.end - score.time):
                    probabilities = (
                        np.ones(1)
                        if series is None
                        else series[np.searchsorted(prediction.instants[:-1], elapsed_s)]
                    )
                    seconds[int(probabilities.argmax()), interval.sign] += float(probabilities.max() > 0.7)
            for (expected, state), duration_s in seconds.items():
                total_s = sum(
                    pair_s for (pair_expected, _), pair_s in seconds.items() if pair_expected == expected
                )
                if (series_kind, SIGNS[series_kind][expected]) not in CERTAIN_STATES or state == expected:
                    self.pairs[series_kind, expected, state] += duration_s / max(total_s, FULL_WEIGHT_S)
            first_abnormal_time = next((interval.start for interval in intervals[1:] if interval.sign), None)
            if series is not None and first_abnormal_time is not None and (series[:, 0] < 0.5).any():
                predicted_delay_s = (
                    prediction.instants[(series[:, 0] < 0.5).argmax()] - model[f"{series_kind}.lag"]
                )
                self.lags[series_kind].append(first_abnormal_time - score.time - predicted_delay_s)

    def iter_rows(self) -> Iterator[tuple[str, float, str]]:
        for series_kind, states in SIGNS.items():
            lags = self.lags[series_kind]
            quiet_s = self.quiet_s[series_kind]
            yield f"{series_kind}.spread", SPREADS.get(series_kind, 0.45), "[E]"
            yield f"{series_kind}.lag", max(0.0, median([0.5, *lags])), _format_source(len(lags), "lanes")
            yield (
                f"{series_kind}.stray",
                (
                    PRIOR_SPURIOUS_CHANGES * (RARITY_FACTOR if series_kind in DIRECTLY_REPORTED else 1)
                    + self.spurious_changes[series_kind]
                )
                / (PRIOR_QUIET_S + quiet_s),
                _format_source(quiet_s, "s"),
            )
            for expected, name in enumerate(states):
                observed_counts = [self.pairs[series_kind, expected, state] for state in range(len(states))]
                posterior_counts = [
                    count + compute_pseudo_count(series_kind, expected, state)
                    for state, count in enumerate(observed_counts)
                ]
                for state, count in zip(states, posterior_counts, strict=True):
                    yield (
                        f"{series_kind}.{name}.{state}",
                        count / sum(posterior_counts),
                        _format_source(sum(observed_counts), "lanes"),
                    )

    def build_model(self) -> ObservationModel:
        return ObservationModel({name: value for name, value, _ in self.iter_rows()})


def compute_pseudo_count(series_kind: str, expected: int, state: int) -> float:
    """Return the prior count for observing `state` when `expected` is predicted."""
    match_count, mismatch_count = FAULTY_PRIOR if expected else HEALTHY_PRIOR
    if state == expected:
        return match_count
    if (series_kind, SIGNS[series_kind][expected]) in CERTAIN_STATES:
        return mismatch_count * RARITY_FACTOR**5
    if series_kind == "machine" and SIGNS[series_kind][state] is State.UNREACHABLE:
        return mismatch_count * RARITY_FACTOR ** (3 if expected else 1)
    if series_kind == "disk" and expected:  # a disk that only returns errors is still listed
        return match_count
    if series_kind in DIRECTLY_REPORTED:
        return mismatch_count * RARITY_FACTOR ** (2 if expected else 1)
    if not expected and (series_kind, SIGNS[series_kind][state]) in ANSWERED:
        return mismatch_count * RARITY_FACTOR
    is_service_down = series_kind in ("etcd", "api", "vault") and SIGNS[series_kind][state] is State.DOWN
    return mismatch_count / 10 if is_service_down else mismatch_count


def _format_source(count: float, unit: str) -> str:
    return f"[M] {count:.0f} {unit}" if count >= 0.5 else "[E]"


def find_true_candidates(truth: KnownCause, topology: Topology) -> list[Candidate]:
    """Return the candidates that match the true cause or its effect."""
    return [
        candidate
        for candidate in candidates(topology)
        if candidate.fault
        and truth.kind in (fault_id := get_fault_id(candidate, topology), *FAULTS[fault_id].explained_by)
        if {*candidate.components, *candidate.fault.names}.issuperset(truth.components)
    ]


def count_observations(cases: Sequence[Path], model: ObservationModel) -> ObservationCounts:
    counts = ObservationCounts()
    for case in cases:
        incident = Incident.load(case)
        true_causes = load_case(case)[0]
        assert incident.recorded_timeline is not None
        topology = incident.topology
        timeline = without_stalls(with_parts(incident.recorded_timeline), incident.topology)
        window = Window(0.0, timeline.horizon, ())
        observations = build_observations(timeline, get_series_kinds(topology), window, model)
        if true_causes[0].kind == NO_FAULT:
            counts.add_quiet_period(observations, timeline.horizon)
        elif (
            observations.symptoms
            and len(true_causes) == 1
            and (true_candidates := find_true_candidates(true_causes[0], topology))
        ):
            stage = create_simulator(
                topology, timeline, window, observations.symptoms[0].start, Parameters.embedded(), 0, {}
            )
            hypotheses = (
                Search(stage, Scorer(observations, model), window, true_candidates, {}, None).run().ranked
            )
            for best in [hypothesis for hypothesis in hypotheses if len(hypothesis.parts) == 1][:1]:
                counts.add(observations, best.score, model)
    return counts


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("folders", type=Path, nargs="*", help="folders of recorded incidents")
    cases = find_cases(parser.parse_args().folders)
    counts = ObservationCounts()
    for _ in range(2):  # the second pass uses the lags fitted by the first
        counts = count_observations(cases, counts.build_model())
    table = csv.writer(sys.stdout, lineterminator="\n")
    table.writerow(("name", "value", "source"))
    table.writerows((name, f"{value:.3g}", source) for name, value, source in counts.iter_rows())


if __name__ == "__main__":
    main()
