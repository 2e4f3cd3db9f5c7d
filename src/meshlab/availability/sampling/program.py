"""Flatten a circuit (a compiled fault tree) into arrays for the Monte Carlo kernels.

The kernels store one sample per bit. They work on one tile at a time: a matrix with a row of 64-bit words for
each event and gate.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING

import numpy as np

from meshlab.availability.trees.circuit import Circuit
from meshlab.availability.trees.simplify import remove_unused_gates

if TYPE_CHECKING:
    from numpy.typing import NDArray

TILE_WORDS = 64  # 64-sample words evaluated together
_OPS = {"and": 0, "atleast": 1, "xor": 2}


@dataclass(frozen=True, eq=False)
class CircuitProgram:
    """A circuit's gates as arrays, with the probability of each event that it uses.

    The arguments of gate g are ``args[starts[g]:starts[g + 1]]``. They are row numbers, negative if negated.
    Row 1 is the constant true, followed by the events and then the gates.
    """

    events: tuple[str, ...]
    q: NDArray[np.float64]
    """The failure probability of each event."""
    ops: NDArray[np.int64]
    thresholds: NDArray[np.int64]
    """The k of each at-least-k gate."""
    starts: NDArray[np.int64]
    args: NDArray[np.int64]
    top: int
    """The row of the top event (the outage), negative if negated."""

    @classmethod
    def from_circuit(cls, circuit: Circuit, down: Mapping[str, float]) -> CircuitProgram:
        """Flatten a circuit. Events missing from `down` have probability 0."""
        pruned = remove_unused_gates(circuit)
        used_events = pruned.used_events()
        row_by_node = {1: 1} | {pruned.events.index(name) + 2: i + 2 for i, name in enumerate(used_events)}
        row_by_node |= {pruned.first_gate + g: len(used_events) + 2 + g for g in range(len(pruned.gates))}

        def map_literal(literal: int) -> int:
            return row_by_node[literal] if literal > 0 else -row_by_node[-literal]

        arg_counts = [len(gate.args) for gate in pruned.gates]
        return cls(
            events=used_events,
            q=np.array([down.get(name, 0.0) for name in used_events], float),
            ops=np.array([_OPS[gate.op] for gate in pruned.gates], np.int64),
            thresholds=np.array([gate.k for gate in pruned.gates], np.int64),
            starts=np.concatenate([[0], np.cumsum(arg_counts, dtype=np.int64)]).astype(np.int64),
            args=np.array([map_literal(arg) for gate in pruned.gates for arg in gate.args], np.int64),
            top=map_literal(pruned.top),
        )

    @property
    def gates(self) -> tuple[NDArray[np.int64], NDArray[np.int64], NDArray[np.int64], NDArray[np.int64], int]:
        """The leading arguments of every circuit kernel."""
        return self.ops, self.thresholds, self.starts, self.args, self.top

    def allocate_rows(self) -> NDArray[np.uint64]:
        """Allocate one tile, with a row of words per node and the constant-true row filled in."""
        rows = np.zeros((2 + len(self.events) + self.ops.size, TILE_WORDS), np.uint64)
        rows[1] = ~np.uint64(0)
        return rows

    def allocate_planes(self) -> NDArray[np.uint64]:
        """Allocate a per-sample counter large enough for the widest gate. Each row ("bit plane") holds one
        binary digit.
        """
        widest = int(np.diff(self.starts).max(initial=1))
        return np.zeros((widest.bit_length() + 1, TILE_WORDS), np.uint64)
