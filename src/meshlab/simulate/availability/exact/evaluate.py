"""Evaluate a fault tree's binary decision diagrams (BDDs): the probability of its top event (the outage), its
derivatives, the outage frequency, and the reliability over a mission, a period that starts with all components up.

Many cases are evaluated at once. `p_down` has one row per basic event and one column per case.
"""

from collections.abc import Mapping
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from meshlab.simulate.availability.diagrams.bdd_kernels import sweep_derivatives, sweep_probabilities
from meshlab.simulate.availability.diagrams.compiler import CompiledCircuit
from meshlab.simulate.availability.trees.rates import NEVER_FAILS, ComponentRates

_MAX_CELLS = 20_000_000  # limit on nodes x columns in memory
_TARGET_CELLS = 50_000  # larger blocks are no faster
_QUADRATURE_POINTS = 24


def evaluate_probabilities(compiled: CompiledCircuit, p_down: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the top-event probability for each column of `p_down`.

    Events are independent. A common cause must be modelled as a separate event.
    """
    return np.concatenate(
        [_run_forward_pass(compiled, block)[0] for block in _split_into_blocks(compiled, p_down)]
    )


def evaluate_gradient(
    compiled: CompiledCircuit, p_down: NDArray[np.float64]
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return the top-event probability per column, and its gradient with respect to `p_down`.

    Each module takes one upward and one downward sweep. Nested modules are combined by the chain rule.
    """
    p_top_blocks = []
    gradient_blocks = []
    for block in _split_into_blocks(compiled, p_down):
        p_top, values, sweeps = _run_forward_pass(compiled, block)
        gradient = np.zeros_like(values)
        gradient[-1] = 1.0
        for i in range(len(compiled.modules) - 1, -1, -1):
            module = compiled.modules[i]
            if module.variables:
                diagram = module.diagram
                p_true, p_false = sweeps[i]
                module_gradient = np.empty((diagram.variables, block.shape[1]))
                inputs = values[list(module.variables)]
                reach = np.empty_like(p_true)
                sweep_derivatives(
                    *diagram.arrays, diagram.root, inputs, p_true, p_false, reach, module_gradient
                )
                gradient[list(module.variables)] += module_gradient * gradient[len(compiled.events) + i]
        p_top_blocks.append(p_top)
        gradient_blocks.append(gradient[: len(compiled.events)])
    return np.concatenate(p_top_blocks), np.concatenate(gradient_blocks, axis=1)


def _split_into_blocks(compiled: CompiledCircuit, p_down: NDArray[np.float64]) -> list[NDArray[np.float64]]:
    max_nodes = max(module.diagram.nodes for module in compiled.modules)
    width = max(1, min(_MAX_CELLS // max_nodes, max(_TARGET_CELLS // max_nodes, 16)))
    return [np.ascontiguousarray(p_down[:, i : i + width]) for i in range(0, p_down.shape[1], width)]


def _run_forward_pass(
    compiled: CompiledCircuit, p_down: NDArray[np.float64]
) -> tuple[NDArray[np.float64], NDArray[np.float64], list[tuple[NDArray[np.float64], NDArray[np.float64]]]]:
    """Return the top-event probability, those of all events and modules, and each module's (p_true, p_false).

    A module is an independent subtree with its own BDD.
    """
    event_count = len(compiled.events)
    values = np.zeros((event_count + len(compiled.modules), p_down.shape[1]))
    values[:event_count] = p_down
    sweeps = []
    for i, module in enumerate(compiled.modules):
        diagram = module.diagram
        p_true = np.empty((diagram.nodes, p_down.shape[1]))
        p_false = np.empty((diagram.nodes, p_down.shape[1]))
        inputs = values[list(module.variables)] if module.variables else np.zeros((0, p_down.shape[1]))
        sweep_probabilities(*diagram.arrays, inputs, p_true, p_false)
        # The root is encoded as 2 * node + complement bit.
        values[event_count + i] = (p_false if diagram.root & 1 else p_true)[diagram.root >> 1]
        sweeps.append((p_true, p_false))
    return values[-1].copy(), values, sweeps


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
