"""Evaluate probabilities and derivatives on BDDs, for many vectors of event probabilities at once."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.diagrams.compiler import CompiledCircuit

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from meshlab.availability.diagrams.bdd import Diagram

_MAX_CELLS = 20_000_000  # limit on nodes x columns in memory
_TARGET_CELLS = 50_000  # larger blocks are no faster


def evaluate_probabilities(compiled: CompiledCircuit, q: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the top-event probability for each column of `q` (events x columns).

    Events are independent. A common cause must be modelled as a separate event.
    """
    return np.concatenate(
        [_run_forward_pass(compiled, block)[0] for block in _split_into_blocks(compiled, q)]
    )


def evaluate_diagram(diagram: Diagram, q: NDArray[np.float64]) -> float:
    """Return the probability of one BDD. ``q[i, 0]`` is the probability of variable i."""
    from meshlab.availability.diagrams.bdd_kernels import sweep_probabilities

    p_true = np.empty((diagram.nodes, 1))
    p_false = np.empty((diagram.nodes, 1))
    sweep_probabilities(diagram.levels, diagram.lows, diagram.highs, q, p_true, p_false)
    return float((p_false if diagram.root & 1 else p_true)[diagram.root >> 1, 0])


def evaluate_gradient(
    compiled: CompiledCircuit, q: NDArray[np.float64]
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return the top-event probability per column, and its gradient with respect to `q` (events x columns).

    Each module takes one upward and one downward sweep. Nested modules are combined by the chain rule.
    """
    from meshlab.availability.diagrams.bdd_kernels import sweep_derivatives

    tops = []
    slopes = []
    for block in _split_into_blocks(compiled, q):
        top, values, sweeps = _run_forward_pass(compiled, block)
        slope = np.zeros_like(values)
        slope[-1] = -1.0 if compiled.negated else 1.0
        for i in range(len(compiled.parts) - 1, -1, -1):
            part = compiled.parts[i]
            if part.variables:
                diagram = part.diagram
                p_true, p_false = sweeps[i]
                out = np.empty((diagram.variables, block.shape[1]))
                inputs = values[list(part.variables)]
                sweep_derivatives(
                    diagram.levels,
                    diagram.lows,
                    diagram.highs,
                    diagram.root,
                    inputs,
                    p_true,
                    p_false,
                    np.empty_like(p_true),
                    out,
                )
                slope[list(part.variables)] += out * slope[len(compiled.events) + i]
        tops.append(top)
        slopes.append(slope[: len(compiled.events)])
    return np.concatenate(tops), np.concatenate(slopes, axis=1)


def _split_into_blocks(compiled: CompiledCircuit, q: NDArray[np.float64]) -> list[NDArray[np.float64]]:
    max_nodes = max(part.diagram.nodes for part in compiled.parts)
    width = max(1, min(_MAX_CELLS // max_nodes, max(_TARGET_CELLS // max_nodes, 16)))
    return [np.ascontiguousarray(q[:, i : i + width]) for i in range(0, q.shape[1], width)]


def _run_forward_pass(
    compiled: CompiledCircuit, q: NDArray[np.float64]
) -> tuple[NDArray[np.float64], NDArray[np.float64], list[tuple[NDArray[np.float64], NDArray[np.float64]]]]:
    from meshlab.availability.diagrams.bdd_kernels import sweep_probabilities

    count = len(compiled.events)
    values = np.zeros((count + len(compiled.parts), q.shape[1]))
    values[:count] = q
    sweeps = []
    top = np.zeros(q.shape[1])
    for i, part in enumerate(compiled.parts):
        diagram = part.diagram
        p_true = np.empty((diagram.nodes, q.shape[1]))
        p_false = np.empty((diagram.nodes, q.shape[1]))
        inputs = values[list(part.variables)] if part.variables else np.zeros((0, q.shape[1]))
        sweep_probabilities(diagram.levels, diagram.lows, diagram.highs, inputs, p_true, p_false)
        root_true, root_false = (p_false, p_true) if diagram.root & 1 else (p_true, p_false)
        values[count + i] = root_true[diagram.root >> 1]
        top = (root_false if compiled.negated else root_true)[diagram.root >> 1].copy()
        sweeps.append((p_true, p_false))
    return top, values, sweeps
