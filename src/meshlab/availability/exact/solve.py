"""Solve one fault tree for its failure probability, its number of minimal cut sets and the importance of its events.

The tree is compiled to binary decision diagrams (BDDs). If they grow too large, the result comes from a model
counter (see `counting`) or is only a pair of bounds.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Literal

from meshlab.availability.diagrams.bdd import SolverStopped, TooManyNodes
from meshlab.availability.diagrams.compiler import CompiledCircuit, Progress, SolverLimits, compile_circuit
from meshlab.availability.diagrams.cut_sets import minimal_cut_sets
from meshlab.availability.exact.bounds import ProbabilityBounds, compute_bounds
from meshlab.availability.exact.counting import (
    INSTALL_HINT,
    CounterFailed,
    is_counter_installed,
    solve_by_counting,
)
from meshlab.availability.exact.importance import Importance, compute_importance
from meshlab.availability.trees.circuit import Circuit
from meshlab.availability.trees.fault_tree import FaultTree
from meshlab.model.errors import MeshlabError

DEFAULT_TIMEOUT_S = 60.0
_BDD_TIME_FRACTION = 0.5
_MAX_HULL_NODES = 1_500_000
"""Extra BDD nodes allowed for the coherent hull, the monotone approximation of a tree that contains negations."""
_MIN_HULL_TIME_S = 1.0
_ROUNDING_TOLERANCE = 1e-9


@dataclass(frozen=True)
class FaultTreeResult:
    """The solution of one fault tree.

    `status` states how complete it is; "exact, probability only" comes from the model counter. `note` suggests
    how to get a more complete result.
    """

    file: str
    top: str
    """The name of the top event, which is the failure being analysed."""
    probability: float | None
    bounds: tuple[float, float]
    cut_set_count: int | None
    importance: tuple[Importance, ...]
    elapsed_s: float
    status: Literal["exact", "exact, cut sets not counted", "exact, probability only", "bounds"]
    coherent: bool | None = field(default=None, compare=False)
    """Whether the tree has no negated events. None if it was too large to compile."""
    note: str = field(default="", compare=False)

    def to_dict(self) -> dict[str, Any]:
        """Return the stable JSON form. It has "bounds" only if there is no exact probability."""
        document: dict[str, Any] = {
            "file": self.file,
            "top": self.top,
            "probability": self.probability,
            "minimal_cut_sets": {"count": self.cut_set_count},
            "importance": [measure.to_dict() for measure in self.importance],
            "elapsed_s": self.elapsed_s,
            "status": self.status,
        }
        if self.status == "bounds":
            document["bounds"] = list(self.bounds)
        if self.note:
            document["note"] = self.note
        return document


def solve(
    tree: FaultTree,
    file: str | Path = "",
    cut_sets: bool = True,
    timeout: float = DEFAULT_TIMEOUT_S,
    max_nodes: int = 40_000_000,
    progress: Progress | None = None,
) -> FaultTreeResult:
    """Solve one fault tree within `timeout` seconds.

    BDD compilation gets half of the time. If it fails, rigorous bounds are computed in parallel with the model
    counter, if installed. The counter yields only the exact probability, which must lie within the bounds.

    The cut sets of a non-coherent tree are those of its coherent hull (see `minimal_cut_sets`). Counting them
    may take as long as compilation did, or one second if that is longer.
    """
    start = time.monotonic()
    p_down = tree.events
    circuit = tree.circuit()
    limits = SolverLimits(max_nodes, start + _BDD_TIME_FRACTION * timeout, None, progress)
    try:
        diagrams = compile_circuit(circuit, limits)
    except SolverStopped, TooManyNodes:
        result = _solve_large_tree(circuit, p_down, SolverLimits(max_nodes, start + timeout, None, progress))
        return replace(result, file=str(file), top=tree.top, elapsed_s=time.monotonic() - start)
    if not diagrams.coherent:
        now = time.monotonic()
        timeout = min(timeout, now - start + max(_MIN_HULL_TIME_S, now - start))
    cancel = threading.Event()
    with ThreadPoolExecutor(1, "cut sets") as pool:  # both tasks release the GIL
        try:
            count_limits = SolverLimits(max_nodes, start + timeout, cancel, progress)
            count_future = pool.submit(_count_cut_sets, diagrams, count_limits) if cut_sets else None
            probability, importance = compute_importance(diagrams, p_down)
            count = count_future.result() if count_future else None
        finally:
            cancel.set()
    return FaultTreeResult(
        file=str(file),
        top=tree.top,
        probability=probability,
        bounds=(probability, probability),
        cut_set_count=count,
        importance=importance,
        elapsed_s=time.monotonic() - start,
        status="exact, cut sets not counted" if cut_sets and count is None else "exact",
        coherent=diagrams.coherent,
    )


def _solve_large_tree(circuit: Circuit, p_down: Mapping[str, float], limits: SolverLimits) -> FaultTreeResult:
    """Return the exact probability if the model counter finishes in time, and bounds otherwise."""
    counter_succeeded = threading.Event()
    cancel = threading.Event()

    def on_counter_done(future: Future[float]) -> None:
        if not future.exception():
            counter_succeeded.set()

    if not is_counter_installed():
        return _to_bounds_result(compute_bounds(circuit, p_down, limits), INSTALL_HINT)
    with ThreadPoolExecutor(1, "counter") as pool:
        probability_future = pool.submit(solve_by_counting, circuit, p_down, replace(limits, stop=cancel))
        probability_future.add_done_callback(on_counter_done)
        try:
            bounds = compute_bounds(circuit, p_down, replace(limits, progress=None, stop=counter_succeeded))
            probability = probability_future.result()
        except SolverStopped:
            return _to_bounds_result(bounds, "a longer timeout may give the exact probability")
        except CounterFailed as error:
            return _to_bounds_result(bounds, str(error))
        finally:
            cancel.set()
    if not bounds.low * (1 - _ROUNDING_TOLERANCE) <= probability <= bounds.high * (1 + _ROUNDING_TOLERANCE):
        raise MeshlabError(
            f"internal error: the computed probability {probability!r} is outside the proven bounds {bounds.low!r} to "
            f"{bounds.high!r}; please report this with the fault tree"
        )
    return FaultTreeResult(
        "", "", probability, (probability, probability), None, (), 0.0, "exact, probability only"
    )


def _to_bounds_result(interval: ProbabilityBounds, note: str) -> FaultTreeResult:
    return FaultTreeResult("", "", None, (interval.low, interval.high), None, (), 0.0, "bounds", note=note)


def _count_cut_sets(diagrams: CompiledCircuit, limits: SolverLimits) -> int | None:
    """Return the number of minimal cut sets, or None if the time or node limit is exceeded.

    A coherent hull gets a small node budget: it can be far larger than the BDD, and the count is a secondary result.
    """
    if not diagrams.coherent:
        limits.max_nodes = min(limits.max_nodes, _MAX_HULL_NODES + diagrams.nodes)
    try:
        return minimal_cut_sets(diagrams, limits).count()
    except SolverStopped, TooManyNodes:
        return None
