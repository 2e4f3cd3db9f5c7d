"""How likely each sign is in each lane at each instant after a fault: what replicates show, blurred and confused."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import TYPE_CHECKING

from meshlab.incident.rank.simulation.likelihood import Points, Seen
from meshlab.incident.rank.simulation.observation_model import MOST_SIGNS, SIGNS, ObservationModel, sign
from meshlab.incident.rank.simulation.visibility import Lanes

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Floats = NDArray[np.float64]

EARLY_S = 1.0
"""A change may seem to come so much before its cause: it is put between two answers, and a silence before it is met."""
BEFORE = 1e-4
"""Probability that a lane shows a certain trouble before the fault that is looked for."""
SPREADS = (3.0, 1.0)
"""When what nobody foretells shows after a fault: median (seconds), and the spread of its logarithm."""
UNKNOWN = (10.0, 50.0, 250.0)
"""How many times more often a fault that is no candidate shows in a lane than a candidate does unforetold; each is as
likely. It shows in no lane more often than not."""


@dataclass(frozen=True)
class Forecast:
    """The share of replicates that expect each sign [lane, instant, sign], at `instants` seconds after a fault.

    `rows` are the lanes of `Seen` that it is about, in order; all others are expected to stay up.
    """

    rows: tuple[int, ...]
    instants: Floats = field(repr=False)
    expected: Floats = field(repr=False)

    def at(self, points: Points, times: Floats) -> Floats:
        """Gives the shares [time, point, sign] at the points of its own lanes, for each time of the fault."""
        import numpy

        places = numpy.interp(points.time - times[:, None], self.instants, numpy.arange(len(self.instants)))
        below = numpy.minimum(places.astype(int), len(self.instants) - 2)
        further = (places - below)[..., None]
        flat = self.expected.reshape(-1, MOST_SIGNS)
        below += numpy.searchsorted(self.rows, points.row) * len(self.instants)
        shares: Floats = flat[below] * (1 - further) + flat[below + 1] * further
        return shares


def forecast(
    replicates: Sequence[Lanes], edges: Sequence[float], horizon: float, what: Seen, looks: ObservationModel
) -> Forecast:
    """Gives what replicates expect of the lanes that were seen.

    A change that a replicate has d seconds after a fault began or ended is seen after a time whose logarithm is
    logistic about that of d: the model errs by shares of how long things take.

    Parameters
    ----------
    edges
        When faults begin and end, in order, in the time of the replicates; the first is the zero of the forecast.
    """
    import numpy

    rows = tuple(row for row, name in enumerate(what.names) if any(name in lanes for lanes in replicates))
    instants = _instants(tuple(edges), horizon)
    changes = []
    for place, row in enumerate(rows):
        name = what.names[row]
        sort = what.sorts[row]
        lag = looks[f"{sort}.lag"]
        spread = looks[f"{sort}.spread"]
        for track in (lanes[name] for lanes in replicates if name in lanes):
            was = 0
            for time, state in zip(track.times, track.values, strict=True):
                if (now := sign(sort, state)) != was:
                    edge = max((one for one in edges if one <= time + 1e-9), default=edges[0])
                    changes.append((place, was, now, edge, max(time - edge, 0.0) + lag, spread))
                    was = now
    expected = numpy.zeros((len(rows), MOST_SIGNS, len(instants)))
    expected[:, 0] = 1.0
    if changes:
        place_, was_, now_, edge_, took, spreads = map(numpy.array, zip(*changes, strict=True))
        come = _by(instants - edge_[:, None], took[:, None], spreads[:, None]) / len(replicates)
        numpy.add.at(expected, (place_, now_), come)
        numpy.subtract.at(expected, (place_, was_), come)
    expected = numpy.maximum(expected, 0.0).transpose(0, 2, 1)  # two changes may have passed each other
    return Forecast(rows, instants - edges[0], expected / expected.sum(axis=2, keepdims=True))


def _by(passed: Floats, takes: Floats | float, spread: Floats | float) -> Floats:
    """Gives the probability that something has come after so many seconds, which takes so many in the median."""
    import numpy

    ratio = numpy.maximum(passed + EARLY_S, 1e-9) / (takes + EARLY_S)
    come: Floats = 1 / (1 + ratio ** (-1 / spread))
    return come


@cache
def _instants(edges: tuple[float, ...], horizon: float) -> Floats:
    import numpy

    after = numpy.concatenate(([0.0], 0.25 * 1.2 ** numpy.arange(90))) - EARLY_S
    found = numpy.unique((numpy.array(edges)[:, None] + after).ravel().round(2))
    instants: Floats = numpy.append(found[found < horizon], horizon)
    return instants


class Confusion:
    """From what is expected to how likely each sign is to be seen, for the lanes of one watch."""

    def __init__(self, what: Seen, looks: ObservationModel) -> None:
        import numpy

        tables = {sort: looks.confusion(sort) for sort in what.sorts}
        self._tables = numpy.array([tables[sort] for sort in what.sorts])
        kinds = numpy.array([len(SIGNS[sort]) for sort in what.sorts])[:, None]
        troubles = (numpy.arange(MOST_SIGNS) < kinds) & (numpy.arange(MOST_SIGNS) > 0)
        self._calm: Floats = (BEFORE * troubles).astype(float)
        self._calm[:, 0] = 1 - self._calm.sum(axis=1)

    def quiet(self, points: Points) -> Floats:
        """Gives the shares [1, point, sign] where nothing failed."""
        shares: Floats = self._calm[None, points.row]
        return shares

    def well(self, points: Points, times: Floats) -> Floats:
        """Gives the shares [time, point, sign] in lanes that a fault at each of some times is not expected to touch."""
        return self._since(points, times, self._tables[:, 0])

    def unknown(self, points: Points, times: Floats, more: float) -> Floats:
        """Gives the shares [time, point, sign] under a fault that shows unforetold so many times `more` often."""
        import numpy

        unforetold = self._tables[:, 0].copy()
        unforetold[:, 1:] *= numpy.minimum(more, 0.5 / unforetold[:, 1:].sum(axis=1, keepdims=True))
        unforetold[:, 0] = 1 - unforetold[:, 1:].sum(axis=1)
        return self._since(points, times, unforetold)

    def of(self, foretold: Forecast, points: Points, times: Floats) -> Floats:
        """Gives the shares [time, point, sign] in the lanes of a forecast."""
        import numpy

        expected = foretold.at(points, times)
        troubled = numpy.matmul(expected[..., 1:].transpose(1, 0, 2), self._tables[points.row, 1:])
        shares: Floats = troubled.transpose(1, 0, 2) + expected[..., :1] * self.well(points, times)
        return shares

    def _since(self, points: Points, times: Floats, after: Floats) -> Floats:
        come = _by(points.time - times[:, None], *SPREADS)[..., None]
        shares: Floats = self._calm[points.row] + come * (after - self._calm)[points.row]
        return shares
