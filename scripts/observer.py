"""Fits the observer's model (``data/observer.csv``) to incidents of known cause that `real_faults.py` has kept.

python scripts/observer.py incidents    # prints the table; without a folder, what is assumed before any incident

Each true cause is simulated, and placed where it fits best. What was seen where a sign was expected is counted, each
lane of an incident as one observation, and added to what is assumed; so are the changes before any fault.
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
"""What is assumed, as observations of the expected sign and of each other: where up is expected, and elsewhere."""
CERTAIN = (("machine", State.UNREACHABLE), ("boot", State.BOOTING))
"""Who has no power does not answer, who boots gets another id: where it seems otherwise, only the time was wrong."""
CALM_S, STRAYS = 20_000.0, 0.5
"""So many seconds of calm with so many stray changes are assumed for each sort of lane."""
WHOLE_S = 15.0
"""A sign that is expected for less counts for less than one observation."""
SPREADS = {"machine": 0.2, "boot": 0.2}
"""Where times are more exact than elsewhere: who has no power is silent at once."""
FACTS = ("member", "kubelet", "node", "boot", "management", "disk")
"""Lanes in which somebody says a thing outright. They are so much more seldom wrong, as is a machine's silence:"""
SELDOM = 0.03


class Counts:
    """What was seen."""

    def __init__(self) -> None:
        self.pairs: Counter[tuple[str, int, int]] = Counter()
        self.calm: Counter[str] = Counter()
        self.strays: Counter[str] = Counter()
        self.lags: dict[str, list[float]] = defaultdict(list)

    def quiet(self, what: Seen, until: float) -> None:
        for sort, own in zip(what.sorts, what.stretches, strict=True):
            self.calm[sort] += sum(min(one.end, until) - one.start for one in own if one.start < until)
            self.strays[sort] += sum(one.sign > 0 and one.start < until for one in own[1:])

    def add(self, what: Seen, score: Score, looks: ObservationModel) -> None:
        self.quiet(what, score.time - 2.0)
        foretold = score.foretold
        for row, (sort, own) in enumerate(zip(what.sorts, what.stretches, strict=True)):
            lane = foretold.expected[foretold.rows.index(row)] if row in foretold.rows else None
            seconds: Counter[tuple[int, int]] = Counter()
            for one in own if not own[0].sign else ():
                for since in np.arange(max(one.start - score.time, 0.0), one.end - score.time):
                    shares = (
                        np.ones(1) if lane is None else lane[np.searchsorted(foretold.instants[:-1], since)]
                    )
                    seconds[int(shares.argmax()), one.sign] += float(shares.max() > 0.7)
            for (expected, sign), long in seconds.items():
                whole = sum(each for (other, _), each in seconds.items() if other == expected)
                if (sort, SIGNS[sort][expected]) not in CERTAIN or sign == expected:
                    self.pairs[sort, expected, sign] += long / max(whole, WHOLE_S)
            first = next((one.start for one in own[1:] if one.sign), None)
            if lane is not None and first is not None and (lane[:, 0] < 0.5).any():
                due = foretold.instants[(lane[:, 0] < 0.5).argmax()] - looks[f"{sort}.lag"]
                self.lags[sort].append(first - score.time - due)

    def rows(self) -> Iterator[tuple[str, float, str]]:
        for sort, signs in SIGNS.items():
            lags = self.lags[sort]
            calm = self.calm[sort]
            yield f"{sort}.spread", SPREADS.get(sort, 0.45), "[E]"
            yield f"{sort}.lag", max(0.0, median([0.5, *lags])), _source(len(lags), "lanes")
            yield (
                f"{sort}.stray",
                (STRAYS * (SELDOM if sort in FACTS else 1) + self.strays[sort]) / (CALM_S + calm),
                _source(calm, "s"),
            )
            for expected, name in enumerate(signs):
                counted = [self.pairs[sort, expected, sign] for sign in range(len(signs))]
                shares = [count + assumed(sort, expected, sign) for sign, count in enumerate(counted)]
                for sign, count in zip(signs, shares, strict=True):
                    yield f"{sort}.{name}.{sign}", count / sum(shares), _source(sum(counted), "lanes")

    def looks(self) -> ObservationModel:
        return ObservationModel({name: value for name, value, _ in self.rows()})


def assumed(sort: str, expected: int, sign: int) -> float:
    """Gives as how many observations it is assumed that a sign is seen where another, or the same, is expected."""
    same, other = TROUBLED if expected else WELL
    if sign == expected:
        return same
    if (sort, SIGNS[sort][expected]) in CERTAIN:
        return other * SELDOM**5
    if sort == "machine" and SIGNS[sort][sign] is State.UNREACHABLE:
        return other * SELDOM ** (3 if expected else 1)
    if sort == "disk" and expected:  # one that only gives errors is still listed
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
    """Gives the candidates that are a true cause, or what it does."""
    return [
        one
        for one in candidates(topology)
        if one.fault and truth.kind in (word := word_of(one, topology), *FAULTS[word].explained_by)
        if {*one.components, *one.fault.names}.issuperset(truth.components)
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
        what = seen(observed, sorts_of(topology), window, looks)
        if truths[0].kind == NOTHING:
            counts.quiet(what, observed.horizon)
        elif what.troubles and len(truths) == 1 and (known := played(truths[0], topology)):
            stage = staged(topology, observed, window, what.troubles[0].start, Parameters.embedded(), 0, {})
            ranked = Search(stage, Scales(what, looks), window, known, {}, None).found().ranked
            for best in [one for one in ranked if len(one.parts) == 1][:1]:
                counts.add(what, best.score, looks)
    return counts


def main() -> None:
    asked = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    asked.add_argument("folders", type=Path, nargs="*", help="in which incidents are kept")
    cases = cases_in(asked.parse_args().folders)
    counts = Counts()
    for _ in range(2):  # the second time with the lags that the first has found
        counts = counted(cases, counts.looks())
    table = csv.writer(sys.stdout, lineterminator="\n")
    table.writerow(("name", "value", "source"))
    table.writerows((name, f"{value:.3g}", source) for name, value, source in counts.rows())


if __name__ == "__main__":
    main()
