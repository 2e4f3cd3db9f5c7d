"""The probability of each sign in each series after a fault: the replicates, with timing and observation errors."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cache
from typing import TYPE_CHECKING

from meshlab.incident.rank.simulation.likelihood import Observations, Points
from meshlab.incident.rank.simulation.observation_model import MAX_SIGNS, SIGNS, ObservationModel, get_sign
from meshlab.incident.rank.simulation.visibility import SeriesByName

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    Floats = NDArray[np.float64]

EARLY_S = 1.0
"""A change can appear this long before its cause, because it is dated between two probes."""
BACKGROUND_PROBABILITY = 1e-4
"""The probability of each symptom in a series before the fault."""
UNPREDICTED_DELAY = (3.0, 1.0)
"""The delay of an unpredicted symptom after a fault: its median in seconds, and the spread of its logarithm."""
UNKNOWN_FAULT_FACTORS = (10.0, 50.0, 250.0)
"""How much more often an unknown fault causes a symptom than a candidate causes an unpredicted one.

The factors are equally likely. The resulting probability is capped at one half.
"""


@dataclass(frozen=True)
class Forecast:
    """The share of replicates that expect each sign [series, instant, sign], `instants` seconds after a fault.

    `rows` are the indexes of the affected series in `Observations`, in order. All others are expected to stay
    healthy.
    """

    rows: tuple[int, ...]
    instants: Floats = field(repr=False)
    expected: Floats = field(repr=False)

    def at(self, points: Points, times: Floats) -> Floats:
        """Return the shares [time, point, sign] at the points of the affected series, for each fault time."""
        import numpy

        positions = numpy.interp(
            points.time - times[:, None], self.instants, numpy.arange(len(self.instants))
        )
        below = numpy.minimum(positions.astype(int), len(self.instants) - 2)
        fraction = (positions - below)[..., None]
        flat = self.expected.reshape(-1, MAX_SIGNS)
        below += numpy.searchsorted(self.rows, points.row) * len(self.instants)
        shares: Floats = flat[below] * (1 - fraction) + flat[below + 1] * fraction
        return shares


def build_forecast(
    replicates: Sequence[SeriesByName],
    edges: Sequence[float],
    horizon: float,
    observations: Observations,
    model: ObservationModel,
) -> Forecast:
    """Return what the replicates predict for the observed series.

    A change that a replicate has d seconds after a fault starts or ends is observed after a log-logistic delay
    with the median d, since the model's timing errors are relative.

    Parameters
    ----------
    edges
        The sorted start and end times of the faults in the replicates. The first is time zero of the forecast.
    """
    import numpy

    rows = tuple(
        row
        for row, name in enumerate(observations.names)
        if any(name in replicate for replicate in replicates)
    )
    instants = _choose_instants(tuple(edges), horizon)
    changes = []
    for position, row in enumerate(rows):
        name = observations.names[row]
        kind = observations.kinds[row]
        lag = model[f"{kind}.lag"]
        spread = model[f"{kind}.spread"]
        for track in (replicate[name] for replicate in replicates if name in replicate):
            old_sign = 0
            for time, state in zip(track.times, track.values, strict=True):
                if (new_sign := get_sign(kind, state)) != old_sign:
                    edge = max((start for start in edges if start <= time + 1e-9), default=edges[0])
                    changes.append((position, old_sign, new_sign, edge, max(time - edge, 0.0) + lag, spread))
                    old_sign = new_sign
    expected = numpy.zeros((len(rows), MAX_SIGNS, len(instants)))
    expected[:, 0] = 1.0
    if changes:
        positions, old_signs, new_signs, starts, delays, spreads = map(
            numpy.array, zip(*changes, strict=True)
        )
        occurred = _compute_delay_cdf(instants - starts[:, None], delays[:, None], spreads[:, None]) / len(
            replicates
        )
        numpy.add.at(expected, (positions, new_signs), occurred)
        numpy.subtract.at(expected, (positions, old_signs), occurred)
    expected = numpy.maximum(expected, 0.0).transpose(0, 2, 1)  # Two changes can overlap.
    return Forecast(rows, instants - edges[0], expected / expected.sum(axis=2, keepdims=True))


def _compute_delay_cdf(elapsed_s: Floats, median_s: Floats | float, spread: Floats | float) -> Floats:
    """Return the probability that a change with this median delay has occurred after `elapsed_s`."""
    import numpy

    ratio = numpy.maximum(elapsed_s + EARLY_S, 1e-9) / (median_s + EARLY_S)
    probability: Floats = 1 / (1 + ratio ** (-1 / spread))
    return probability


@cache
def _choose_instants(edges: tuple[float, ...], horizon: float) -> Floats:
    import numpy

    after = numpy.concatenate(([0.0], 0.25 * 1.2 ** numpy.arange(90))) - EARLY_S
    times = numpy.unique((numpy.array(edges)[:, None] + after).ravel().round(2))
    instants: Floats = numpy.append(times[times < horizon], horizon)
    return instants


class Confusion:
    """Turns expected signs into probabilities of observed signs, for the series of one recording."""

    def __init__(self, observations: Observations, model: ObservationModel) -> None:
        import numpy

        tables = {kind: model.confusion(kind) for kind in observations.kinds}
        self._tables = numpy.array([tables[kind] for kind in observations.kinds])
        sign_counts = numpy.array([len(SIGNS[kind]) for kind in observations.kinds])[:, None]
        is_symptom = (numpy.arange(MAX_SIGNS) < sign_counts) & (numpy.arange(MAX_SIGNS) > 0)
        self._baseline: Floats = (BACKGROUND_PROBABILITY * is_symptom).astype(float)
        self._baseline[:, 0] = 1 - self._baseline.sum(axis=1)

    def quiet(self, points: Points) -> Floats:
        """Return the probabilities [1, point, sign] if nothing failed."""
        shares: Floats = self._baseline[None, points.row]
        return shares

    def unaffected(self, points: Points, times: Floats) -> Floats:
        """Return the probabilities [time, point, sign] in series that the fault is not expected to affect."""
        return self._blend_after_fault(points, times, self._tables[:, 0])

    def unknown(self, points: Points, times: Floats, factor: float) -> Floats:
        """Return the probabilities [time, point, sign] if unpredicted symptoms are `factor` times more frequent."""
        import numpy

        shares = self._tables[:, 0].copy()
        shares[:, 1:] *= numpy.minimum(factor, 0.5 / shares[:, 1:].sum(axis=1, keepdims=True))
        shares[:, 0] = 1 - shares[:, 1:].sum(axis=1)
        return self._blend_after_fault(points, times, shares)

    def predict(self, build_forecast: Forecast, points: Points, times: Floats) -> Floats:
        """Return the probabilities [time, point, sign] in the series of a forecast."""
        import numpy

        expected = build_forecast.at(points, times)
        symptoms = numpy.matmul(expected[..., 1:].transpose(1, 0, 2), self._tables[points.row, 1:])
        shares: Floats = symptoms.transpose(1, 0, 2) + expected[..., :1] * self.unaffected(points, times)
        return shares

    def _blend_after_fault(self, points: Points, times: Floats, after: Floats) -> Floats:
        occurred = _compute_delay_cdf(points.time - times[:, None], *UNPREDICTED_DELAY)[..., None]
        shares: Floats = self._baseline[points.row] + occurred * (after - self._baseline)[points.row]
        return shares
