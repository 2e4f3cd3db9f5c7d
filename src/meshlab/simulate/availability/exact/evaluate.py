"""Compute the probability of a fault tree's top event (the outage) and its derivatives from binary decision
diagrams (BDDs).

Many cases are evaluated at once. `p_down` has one row per basic event and one column per case.
"""

import numpy as np
from numpy.typing import NDArray

from meshlab.simulate.availability.diagrams.compiler import CompiledCircuit

_MAX_CELLS = 20_000_000  # limit on nodes x columns in memory
_TARGET_CELLS = 50_000  # larger blocks are no faster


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
    from meshlab.simulate.availability.diagrams.bdd_kernels import sweep_derivatives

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
                sweep_derivatives(
                    diagram.levels,
                    diagram.lows,
                    diagram.highs,
                    diagram.root,
                    inputs,
                    p_true,
                    p_false,
                    np.empty_like(p_true),
                    module_gradient,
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
    from meshlab.simulate.availability.diagrams.bdd_kernels import sweep_probabilities

    event_count = len(compiled.events)
    values = np.zeros((event_count + len(compiled.modules), p_down.shape[1]))
    values[:event_count] = p_down
    sweeps = []
    for i, module in enumerate(compiled.modules):
        diagram = module.diagram
        p_true = np.empty((diagram.nodes, p_down.shape[1]))
        p_false = np.empty((diagram.nodes, p_down.shape[1]))
        inputs = values[list(module.variables)] if module.variables else np.zeros((0, p_down.shape[1]))
        sweep_probabilities(diagram.levels, diagram.lows, diagram.highs, inputs, p_true, p_false)
        # The root is encoded as 2 * node + complement bit.
        values[event_count + i] = (p_false if diagram.root & 1 else p_true)[diagram.root >> 1]
        sweeps.append((p_true, p_false))
    return values[-1].copy(), values, sweeps
