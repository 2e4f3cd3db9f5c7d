"""Fit the observation model (``data/observer.csv``) to the labelled incidents saved by `real_faults.py`.

python scripts/observer.py incidents    # print the table; without a folder, print the prior

Each true cause is simulated at its best-fitting onset. Pairs of expected and observed states are counted and
added to the prior, with each state series of an incident weighing one observation. State changes before any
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

from meshlab.incident.cases import NOTHING, Truth, cases_in, noted
from meshlab.incident.catalogue.table import FAULTS
from meshlab.incident.rank.simulation.candidates import Candidate, candidates
from meshlab.incident.rank.simulation.explain import staged
from meshlab.incident.rank.simulation.likelihood import Seen, seen
from meshlab.incident.rank.simulation.observation_model import ANSWERED, SIGNS, ObservationModel, sorts_of
from meshlab.incident.rank.simulation.scores import Scales, Score
from meshlab.incident.rank.simulation.search import Search
from meshlab.incident.rank.simulation.window import Window, with_parts, without_stalls
from meshlab.incident.rank.watched import word_of
from meshlab.incident.record import Incident
from meshlab.model import State, Topology
from meshlab.parameters import Parameters

WELL, TROUBLED = (200.0, 0.2), (4.0, 0.15)
"""Pseudo-counts for the expected state and for each other state."""
CERTAIN = (("machine", State.UNREACHABLE), ("boot", State.BOOTING))
"""A powered-off machine never responds, and a reboot always changes the boot id. Exceptions are timing errors."""
CALM_S, STRAYS = 20_000.0, 0.5
"""The prior noise rate for each kind of series."""
WHOLE_S = 15.0
"""A state that is expected for less time than this counts as a fraction of an observation."""
SPREADS = {"machine": 0.2, "boot": 0.2}
"""Narrower timing spreads, because a machine stops responding as soon as it loses power."""
FACTS = ("member", "kubelet", "node", "boot", "management", "disk")
"""Series whose state is reported, not inferred. `RARITY_FACTOR` scales their error rate, and that of unreachability."""
SELDOM = 0.03


class Counts:
    """Statistics accumulated over incidents, by kind of series."""

    def __init__(self) -> None:
        self.pairs: Counter[tuple[str, int, int]] = Counter()
        self.calm: Counter[str] = Counter()
        self.strays: Counter[str] = Counter()
        self.lags: dict[str, list[float]] = defaultdict(list)

    def quiet(self, what: Seen, until: float) -> None:
        for series_kind, intervals in zip(what.sorts, what.stretches, strict=True):
            self.calm[series_kind] += sum(
                min(interval.end, until) - interval.start for interval in intervals if interval.start < until
            )
            self.strays[series_kind] += sum(
                interval.sign > 0 and interval.start < until for interval in intervals[1:]
            )

    def add(self, what: Seen, score: Score, looks: ObservationModel) -> None:
        self.quiet(what, score.time - 2.0)
        prediction = score.foretold
        for row, (series_kind, intervals) in enumerate(zip(what.sorts, what.stretches, strict=True)):
            series = prediction.expected[prediction.rows.index(row)] if row in prediction.rows else None
            seconds: Counter[tuple[int, int]] = Counter()
            for interval in intervals if not intervals[0].sign else ():
                for since in np.arange(max(interval.start - score.time, 0.0), interval.end - score.time):
                    shares = (
                        np.ones(1)
                        if series is None
                        else series[np.searchsorted(prediction.instants[:-1], since)]
                    )
                    seconds[int(shares.argmax()), interval.sign] += float(shares.max() > 0.7)
            for (expected, state), duration_s in seconds.items():
                total_s = sum(pair_s for (other, _), pair_s in seconds.items() if other == expected)
                if (series_kind, SIGNS[series_kind][expected]) not in CERTAIN or state == expected:
                    self.pairs[series_kind, expected, state] += duration_s / max(total_s, WHOLE_S)
            first = next((interval.start for interval in intervals[1:] if interval.sign), None)
            if series is not None and first is not None and (series[:, 0] < 0.5).any():
                due = prediction.instants[(series[:, 0] < 0.5).argmax()] - looks[f"{series_kind}.lag"]
                self.lags[series_kind].append(first - score.time - due)

    def rows(self) -> Iterator[tuple[str, float, str]]:
        for series_kind, states in SIGNS.items():
            lags = self.lags[series_kind]
            quiet_s = self.calm[series_kind]
            yield f"{series_kind}.spread", SPREADS.get(series_kind, 0.45), "[E]"
            yield f"{series_kind}.lag", max(0.0, median([0.5, *lags])), _source(len(lags), "lanes")
            yield (
                f"{series_kind}.stray",
                (STRAYS * (SELDOM if series_kind in FACTS else 1) + self.strays[series_kind])
                / (CALM_S + quiet_s),
                _source(quiet_s, "s"),
            )
            for expected, name in enumerate(states):
                counted = [self.pairs[series_kind, expected, state] for state in range(len(states))]
                shares = [
                    count + assumed(series_kind, expected, state) for state, count in enumerate(counted)
                ]
                for state, count in zip(states, shares, strict=True):
                    yield f"{series_kind}.{name}.{state}", count / sum(shares), _source(sum(counted), "lanes")

    def looks(self) -> ObservationModel:
        return ObservationModel({name: value for name, value, _ in self.rows()})


def assumed(sort: str, expected: int, sign: int) -> float:
    """Return the prior count for observing `state` when `expected` is predicted."""
    same, other = TROUBLED if expected else WELL
    if sign == expected:
        return same
    if (sort, SIGNS[sort][expected]) in CERTAIN:
        return other * SELDOM**5
    if sort == "machine" and SIGNS[sort][sign] is State.UNREACHABLE:
        return other * SELDOM ** (3 if expected else 1)
    if sort == "disk" and expected:  # a disk that only returns errors is still listed
        return same
    if sort in FACTS:
        return other * SELDOM ** (2 if expected else 1)
    if not expected and (sort, SIGNS[sort][sign]) in ANSWERED:
        return other * SELDOM
    refuses = sort in ("etcd", "api", "vault") and SIGNS[sort][sign] is State.DOWN
    return other / 10 if refuses else other


def _source(count: float, of: str) -> str:
    return f"[M] {count:.0f} {of}" if count >= 0.5 else "[E]"


def played(truth: Truth, topology: Topology) -> list[Candidate]:
    """Return the candidates that match the true cause or its effect."""
    return [
        candidate
        for candidate in candidates(topology)
        if candidate.fault
        and truth.kind in (fault_id := word_of(candidate, topology), *FAULTS[fault_id].explained_by)
        if {*candidate.components, *candidate.fault.names}.issuperset(truth.components)
    ]


def counted(cases: Sequence[Path], looks: ObservationModel) -> Counts:
    counts = Counts()
    for case in cases:
        incident = Incident.load(case)
        truths = noted(case)[0]
        assert incident.watched is not None
        topology = incident.topology
        observed = without_stalls(with_parts(incident.watched), incident.topology)
        window = Window(0.0, observed.horizon, ())
        observations = seen(observed, sorts_of(topology), window, looks)
        if truths[0].kind == NOTHING:
            counts.quiet(observations, observed.horizon)
        elif observations.troubles and len(truths) == 1 and (true_candidates := played(truths[0], topology)):
            stage = staged(
                topology, observed, window, observations.troubles[0].start, Parameters.embedded(), 0, {}
            )
            ranked = (
                Search(stage, Scales(observations, looks), window, true_candidates, {}, None).found().ranked
            )
            for best in [hypothesis for hypothesis in ranked if len(hypothesis.parts) == 1][:1]:
                counts.add(observations, best.score, looks)
    return counts


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("folders", type=Path, nargs="*", help="in which incidents are kept")
    cases = cases_in(parser.parse_args().folders)
    counts = Counts()
    for _ in range(2):  # the second pass uses the lags fitted by the first
        counts = counted(cases, counts.looks())
    table = csv.writer(sys.stdout, lineterminator="\n")
    table.writerow(("name", "value", "source"))
    table.writerows((name, f"{value:.3g}", source) for name, value, source in counts.rows())


if __name__ == "__main__":
    main()
