"""Six measures of how much each component contributes to a fault tree's top event (the outage).

`Importance` defines the measures, and the symbols q, U, U0 and U1 that the code uses.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache

import numpy as np
from numpy.typing import NDArray

from meshlab.simulate.availability.diagrams.compiler import CompiledCircuit
from meshlab.simulate.availability.exact.evaluate import evaluate_gradient, evaluate_probabilities

_QUADRATURE_POINTS = (6, 12, 24, 48)
_SHAPLEY_TOLERANCE = 1e-9
_CANCELLATION_THRESHOLD = 1e-7
_gauss_legendre = cache(np.polynomial.legendre.leggauss)


@dataclass(frozen=True)
class Importance:
    """The importance measures of one component.

    U is the top-event probability and q the component's unavailability. U0 and U1 are the values of U with the
    component always up and always down. Components are independent.

    Attributes
    ----------
    birnbaum
        dU/dq = U1 - U0, the sensitivity of U to the component.
    criticality
        q x birnbaum / U, the probability that the component is down and critical, given the top event.
    fussell_vesely
        (U - U0) / U, the probability that *every* failed cut set contains the component, given the top event.
    raw
        Risk achievement worth, U1 / U.
    rrw
        Risk reduction worth, U / U0. May be infinite.
    shapley
        The component's marginal contribution to U, averaged over all orders of making components fallible and
        divided by U. The values sum to 1 unless the top event occurs with no failures.

    Notes
    -----
    Fussell-Vesely has three common definitions. This is the conditional one, which is exact and needs no list of
    cut sets. It equals `criticality` for independent components. The probability that *some* failed cut set
    contains the component (Fussell 1975) is never smaller. Cut-set tools approximate that probability by a
    ratio of rare-event sums.

    References
    ----------
    Birnbaum 1969; Modarres, Kaminskiy and Krivtsov, Reliability Engineering and Risk Analysis, ch. 5
    (criticality, Fussell-Vesely as risk reduction, RAW, RRW); Vesely et al., NUREG/CR-3385, 1983 (RAW, RRW).
    Shapley 1953, by the integral of Owen, Multilinear extensions of games, Management Science 18, 1972.
    """

    component: str
    birnbaum: float
    criticality: float
    fussell_vesely: float
    raw: float
    rrw: float
    shapley: float

    def to_dict(self) -> dict[str, float | str | None]:
        """Return the measures for JSON. An infinite `rrw` becomes null."""
        return vars(self) | {"rrw": self.rrw if self.rrw != float("inf") else None}


def compute_importance(
    compiled: CompiledCircuit, down: Mapping[str, float]
) -> tuple[float, tuple[Importance, ...]]:
    """Return the top-event probability and each event's importance, most critical first."""
    q = np.array([down.get(name, 0.0) for name in compiled.events])
    top_probabilities, gradient = evaluate_gradient(compiled, q[:, None])
    p_top = float(top_probabilities[0])
    birnbaum = gradient[:, 0]
    u0 = _compute_u0(compiled, q, p_top, birnbaum)
    shapley_values = compute_shapley_values(compiled, q)
    measures = []
    for i, name in enumerate(compiled.events):
        slope = float(birnbaum[i])
        u1 = min(max(p_top + (1 - float(q[i])) * slope, 0.0), 1.0)
        measures.append(
            Importance(
                component=name,
                birnbaum=slope,
                criticality=float(q[i]) * slope / p_top if p_top else 0.0,
                fussell_vesely=(p_top - float(u0[i])) / p_top if p_top else 0.0,
                raw=u1 / p_top if p_top else 1.0,
                rrw=p_top / float(u0[i]) if u0[i] > 0 else (float("inf") if p_top else 1.0),
                shapley=float(shapley_values[i]) / p_top if p_top else 0.0,
            )
        )
    return p_top, tuple(sorted(measures, key=lambda i: (-i.criticality, i.component)))


def _compute_u0(
    compiled: CompiledCircuit, q: NDArray[np.float64], p_top: float, birnbaum: NDArray[np.float64]
) -> NDArray[np.float64]:
    """Return U0 for every event. Re-evaluate the BDD where U - q x birnbaum suffers catastrophic cancellation."""
    u0 = np.clip(p_top - q * birnbaum, 0.0, 1.0)
    imprecise_indices = np.nonzero((u0 < _CANCELLATION_THRESHOLD * p_top) & (q > 0))[0]
    if imprecise_indices.size:
        columns = np.repeat(q[:, None], imprecise_indices.size, axis=1)
        columns[imprecise_indices, np.arange(imprecise_indices.size)] = 0.0
        u0[imprecise_indices] = evaluate_probabilities(compiled, columns)
    return u0


def compute_shapley_values(compiled: CompiledCircuit, q: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return each event's Shapley value. A coalition's payoff is U when only its events can occur.

    Notes
    -----
    U is multilinear in q, so the value is the integral over t from 0 to 1 of q_i dU/dq_i(t q). The integrand is a
    polynomial in t; Gauss-Legendre with n points is exact up to degree 2n - 1. The number of points grows until
    the values sum to U(q) - U(0), as they must, to nine digits.
    """
    endpoints = evaluate_probabilities(compiled, np.stack([np.zeros_like(q), q], axis=1))
    expected_sum = float(endpoints[1] - endpoints[0])
    values = np.zeros_like(q)
    for points in _QUADRATURE_POINTS:
        abscissas, weight = _gauss_legendre(points)
        _, gradient = evaluate_gradient(compiled, q[:, None] * (abscissas + 1) / 2)
        values = q * (gradient @ weight) / 2
        if abs(values.sum() - expected_sum) <= _SHAPLEY_TOLERANCE * abs(expected_sum) or 2 * points > len(q):
            break
    return values
