"""A hypothesis held against what was seen, for every time at which its fault may have come."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING

from meshlab.incident.rank.simulation.forecast import UNKNOWN, Confusion, Forecast, forecast
from meshlab.incident.rank.simulation.hypotheses import Hypothesis, Part
from meshlab.incident.rank.simulation.likelihood import Seen, log_likelihoods
from meshlab.incident.rank.simulation.observation_model import ObservationModel

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Floats = NDArray[np.float64]

WITHIN_S = 100.0
"""Before anything is seen, a fault is as likely at any instant of so many seconds: however long was watched."""
ALIKE = 1.5
"""Two causes whose log likelihoods differ by less than this, in every lane and in all, cannot be told apart."""
FORETOLD = 0.3
"""A sign is foretold where such a share of the replicates expects it."""
TELLS = 1.5
"""A hypothesis tells of a trouble that it makes that much likelier (natural logarithm) than any other fault does."""


@dataclass(frozen=True)
class Score:
    """How well a hypothesis tells what was seen.

    `logs` is the log likelihood [time, lane] for each of the `times` of its first fault, `gains` by how much that is
    more than under a fault that is expected to show nowhere, `evidence` the logarithm of the mean likelihood.
    """

    hypothesis: Hypothesis
    foretold: Forecast
    times: Floats = field(repr=False)
    logs: Floats = field(repr=False)
    gains: Floats = field(repr=False)
    evidence: float

    @cached_property
    def best(self) -> int:
        """The place of the time at which it fits best."""
        return int(self.logs.sum(axis=1).argmax())

    @cached_property
    def most(self) -> int:
        """The place of the time at which it tells most, whatever it gets wrong: another fault may tell that."""
        return int(self.gains.clip(min=-1).sum(axis=1).argmax())

    @property
    def telling(self) -> Floats:
        """The gains of each lane at that time."""
        found: Floats = self.gains[self.most]
        return found

    def tells_as(self, other: Score) -> bool:
        """Says whether two tell the same, and are wrong in the same, each where it tells most."""
        return bool(abs(self.telling - other.telling).max() < ALIKE)

    @property
    def time(self) -> float:
        return float(self.times[self.best])

    @property
    def by_lane(self) -> Floats:
        found: Floats = self.logs[self.best]
        return found


@dataclass(frozen=True)
class Ranked:
    """A score with the logarithm of its prior, and the probability that comes of both."""

    score: Score
    prior: float
    probability: float = 0.0

    @property
    def parts(self) -> tuple[Part, ...]:
        return self.score.hypothesis.parts

    @property
    def name(self) -> str:
        return self.score.hypothesis.name

    @property
    def weight(self) -> float:
        return self.prior + self.score.evidence


class Scales:
    """Weighs hypotheses against what was seen."""

    def __init__(self, what: Seen, looks: ObservationModel) -> None:
        self.what = what
        self._looks = looks
        self._confusion = Confusion(what, looks)
        self._troubled = [row for row, own in enumerate(what.stretches) if any(one.sign for one in own)]
        self._well: dict[tuple[float, ...], Floats] = {}

    def score(self, hypothesis: Hypothesis, times: Sequence[float]) -> Score:
        """Gives the score of a hypothesis whose first fault came at one of some times, which are in order."""
        import numpy

        at = numpy.array(times)
        points = self.what.points
        if (key := tuple(times)) not in self._well:
            self._well[key] = log_likelihoods(points, self._confusion.well(points, at))
        foretold = forecast(
            hypothesis.replicates, hypothesis.edges, hypothesis.horizon, self.what, self._looks
        )
        logs = self._well[key].copy()
        if foretold.rows:
            own = points.of(foretold.rows)
            logs[:, list(foretold.rows)] = log_likelihoods(own, self._confusion.of(foretold, own, at))
        return Score(hypothesis, foretold, at, logs, logs - self._well[key], _over_time(logs, at))

    def meets(self, score: Score) -> int:
        """Gives in how many lanes a hypothesis ever foretells a trouble that was seen there, however long and when."""
        lanes = zip(score.foretold.rows, score.foretold.expected.max(axis=1), strict=True)
        return sum(
            any(one.sign and most[one.sign] > FORETOLD for one in self.what.stretches[row])
            for row, most in lanes
        )

    def tells(self, score: Score) -> bool:
        """Says whether a hypothesis foretells some trouble that was seen, whatever else it gets wrong."""
        return self.meets(score) > 0 or bool((score.gains[:, self._troubled] > TELLS).any())

    def quiet(self) -> float:
        """Gives the log likelihood that nothing failed."""
        points = self.what.points
        return float(log_likelihoods(points, self._confusion.quiet(points), quiet=True).sum())

    def told(self, score: Score) -> list[int]:
        """Gives the lanes that a hypothesis touches; not those in which it expects one trouble and another was seen."""
        gains = score.gains[score.best]
        return [row for row in score.foretold.rows if row not in self._troubled or gains[row] > -TELLS]

    def with_other(self, first: Score, other: Score) -> float:
        """Gives the log likelihood where `other` stands for the lanes that are not `told` by `first`; minus infinity
        where it adds nothing."""
        import numpy

        told = self.told(first)
        wrong = [row for row in first.foretold.rows if row not in told]
        gain = _over_time(numpy.delete(other.gains, told, axis=1), other.times)
        without = _over_time(
            first.logs - first.gains * numpy.isin(range(len(self.what.names)), wrong), first.times
        )
        return without + gain if gain > TELLS else -math.inf

    def unknown(self, times: Sequence[float], beside: Score | None = None) -> float:
        """Gives the log likelihood of a fault that is no candidate: it may show anywhere, and as anything.

        `beside` a hypothesis it shows in the lanes that are not `told` by this one.
        """
        import numpy

        at = numpy.array(times)
        points = self.what.points
        told = self.told(beside) if beside else []
        each = (log_likelihoods(points, self._confusion.unknown(points, at, more)) for more in UNKNOWN)
        means = [_over_time(numpy.delete(logs, told, axis=1), at) for logs in each]
        own = _over_time(beside.logs[:, told], beside.times) if beside else 0.0
        return own + float(numpy.logaddexp.reduce(means)) - math.log(len(means))


def _over_time(logs: Floats, times: Floats) -> float:
    """Gives the logarithm of the mean likelihood: each time stands for the seconds to its neighbours."""
    import numpy

    seconds = numpy.gradient(times) if len(times) > 1 else numpy.ones(1)
    return float(numpy.logaddexp.reduce(logs.sum(axis=1) + numpy.log(seconds / WITHIN_S)))
