"""Outage frequency, and the reliability of a service over a mission: a finite period that starts with all
components up.
"""

from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np

from meshlab.simulate.availability.diagrams.compiler import CompiledCircuit
from meshlab.simulate.availability.exact.evaluate import evaluate_gradient, evaluate_probabilities
from meshlab.simulate.availability.trees.rates import NEVER_FAILS, ComponentRates

_QUADRATURE_POINTS = 24


@dataclass(frozen=True)
class Mission:
    """The mission results of one service. `unreliability` bounds the probability of at least one outage."""

    seconds: float
    unavailability: float
    """The probability of being down at the end of the mission."""
    expected_outages: float
    unreliability: tuple[float, float]

    def to_dict(self) -> dict[str, float | list[float]]:
        return vars(self) | {"unreliability": list(self.unreliability)}


def analyse_mission(
    compiled: CompiledCircuit, rates: Mapping[str, ComponentRates], seconds: float
) -> Mission:
    """Return the unavailability at the end of a mission, and bounds on the probability of an outage during it.

    Notes
    -----
    The failure intensity is w(t) = sum of birnbaum_i(t) x rate_i x (1 - q_i(t)). This is exact for a coherent
    structure of independent components with exponential repair times. Its integral W (Gauss-Legendre) is the
    expected number of outages. The probability of at least one lies between max U(t) and W. The bounds are
    tight if outages are rare or last as long as the mission; otherwise use simulation.

    References
    ----------
    Vesely, A time-dependent methodology for fault tree evaluation, Nuclear Engineering and Design 13, 1970.
    """
    abscissas, weight = np.polynomial.legendre.leggauss(_QUADRATURE_POINTS)
    times = np.append((abscissas + 1) / 2 * seconds, seconds)
    event_rates = [rates.get(name, NEVER_FAILS) for name in compiled.events]
    p_down = np.array([[rate.unavailability_at(float(t)) for t in times] for rate in event_rates]).reshape(
        len(event_rates), len(times)
    )
    service_unavailability, birnbaum = evaluate_gradient(compiled, p_down)
    failure_rates = np.array([rate.failure_rate for rate in event_rates])
    intensity = (birnbaum * failure_rates[:, None] * (1 - p_down)).sum(axis=0)
    outages = float((intensity[:-1] * weight).sum() * seconds / 2)
    p_initially_down = float(evaluate_probabilities(compiled, np.zeros((len(event_rates), 1)))[0])
    lowest = float(service_unavailability.max())
    # The quadrature misses an outage that begins at once, as that of a constant overload does.
    highest = min(1.0, max(p_initially_down + outages, lowest))
    return Mission(
        seconds=seconds,
        unavailability=float(service_unavailability[-1]),
        expected_outages=outages,
        unreliability=(lowest, highest),
    )


def outages_per_second(compiled: CompiledCircuit, rates: Mapping[str, ComponentRates]) -> float:
    """Return the steady-state failure frequency of a coherent structure."""
    event_rates = [rates.get(name, NEVER_FAILS) for name in compiled.events]
    p_down = np.array([rate.unavailability for rate in event_rates])
    _, birnbaum = evaluate_gradient(compiled, p_down[:, None])
    return float(
        (birnbaum[:, 0] * np.array([rate.failure_rate for rate in event_rates]) * (1 - p_down)).sum()
    )
