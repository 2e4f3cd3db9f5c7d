"""Build binary decision diagrams (BDDs) under a node limit.

A BDD represents a Boolean function as a graph. Each node tests one variable and has a low (false) and a high
(true) edge. This module owns the arrays, and `bdd_kernels` has the compiled loops.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from meshlab.base.errors import MeshlabError
from meshlab.simulate.availability.diagrams.bdd_kernels import (
    FULL,
    GROW,
    compact,
    conjoin,
    make_variable,
    rehash,
)

FALSE_EDGE = 0
TRUE_EDGE = 1
MAX_CACHE_ENTRIES = 1 << 23
_TABLE_SLOTS_PER_NODE = 4
_NODES_PER_CACHE_ENTRY = 2
"""A smaller cache of conjunctions fits in the CPU cache, but causes more recomputation."""


class TooManyNodes(MeshlabError):
    """The BDD exceeds the node limit. `gates` counts the gates that were built before that."""

    exit_code = 1
    gates = 0


class SolverStopped(MeshlabError):
    """The solver reached its deadline."""

    exit_code = 1


@dataclass(frozen=True)
class Diagram:
    """The finished BDD of one function. Variables are identified by level; `bdd_kernels` describes the edge
    encoding.
    """

    levels: NDArray[np.int32]
    lows: NDArray[np.int32]
    highs: NDArray[np.int32]
    root: int
    variables: int
    """The number of variables."""

    @property
    def nodes(self) -> int:
        return int(self.levels.size)

    @property
    def arrays(self) -> tuple[NDArray[np.int32], NDArray[np.int32], NDArray[np.int32]]:
        return self.levels, self.lows, self.highs


class BddManager:
    """A set of BDDs that share nodes and a variable order. Edges are plain integers.

    Parameters
    ----------
    variables
        Number of variables. Each is identified by its level, with 0 at the top.
    max_nodes
        Node limit, including intermediate results. A node takes 28 bytes and a cache entry 12.
    """

    def __init__(self, variables: int, max_nodes: int = 50_000_000) -> None:
        self.variables = variables
        size = 1 << 12
        self._allocate_nodes(size)
        self._nodes[0, 0] = variables
        self._table = np.zeros(_TABLE_SLOTS_PER_NODE * size, np.int32)
        self._cache = _allocate_triples(2 * size)
        # One frame per level of recursion; `bdd_kernels.conjoin` lists the seven fields.
        self._stack = np.zeros((variables + 3, 7), np.int64)
        # Shared with the kernels: [node count, node limit, last status code].
        self.control = np.array([1, max_nodes, 0], np.int64)

    @property
    def nodes(self) -> int:
        return int(self.control[0])

    @property
    def work_arrays(self) -> tuple[NDArray[Any], ...]:
        return self._table, self.control, self._cache, self._stack

    def variable(self, level: int) -> int:
        while (edge := int(make_variable(level, *self.nodes_arrays, self._table, self.control))) < 0:
            self.handle_status(edge)
        return edge

    def apply_and(self, f: int, g: int) -> int:
        while (edge := int(conjoin(f, g, *self.nodes_arrays, *self.work_arrays))) < 0:
            self.handle_status(edge)
        return edge

    def apply_or(self, f: int, g: int) -> int:
        # De Morgan's law. `edge ^ 1` negates an edge.
        return self.apply_and(f ^ 1, g ^ 1) ^ 1

    def handle_status(self, code: int, first: int = 1) -> None:
        """Grow the arrays or raise, according to a kernel's status code. Nodes from `first` on are rehashed."""
        if code == FULL:
            raise TooManyNodes(
                "the fault tree is too large to solve exactly: "
                f"the solver needs more than {int(self.control[1])} table entries"
            )
        if code == GROW:
            self._grow(first)

    def _grow(self, first: int = 1) -> None:
        size = 2 * len(self._nodes)
        old_nodes = self._nodes
        self._allocate_nodes(size)
        self._nodes[: len(old_nodes)] = old_nodes
        self._rehash(_TABLE_SLOTS_PER_NODE * size, first)
        if len(self._cache) < min(size // _NODES_PER_CACHE_ENTRY, MAX_CACHE_ENTRIES):
            self._cache = _allocate_triples(2 * len(self._cache))

    def _allocate_nodes(self, size: int) -> None:
        self._nodes = _allocate_triples(size)
        self.nodes_arrays = _split_columns(self._nodes)

    def _rehash(self, size: int, first: int = 1) -> None:
        self._table = np.zeros(size, np.int32)
        rehash(self._table, *self.nodes_arrays, first, self.nodes)

    def collect_garbage(self, roots: Iterable[int]) -> list[int]:
        """Free the nodes that are unreachable from `roots`, and return the roots' new edges in order."""
        edges = np.array(list(roots), np.int64)
        self.control[0] = compact(edges, *self.nodes_arrays, np.zeros(self.nodes, np.int32))
        self._rehash(self._table.size)
        self._cache[:] = 0
        return [int(edge) for edge in edges]

    def extract_diagram(self, root: int) -> Diagram:
        """Copy one function into a standalone diagram."""
        nodes = self._nodes[: self.nodes].copy()
        edge = np.array([root], np.int64)
        node_count = int(compact(edge, *_split_columns(nodes), np.zeros(self.nodes, np.int32)))
        levels, lows, highs = (column.copy() for column in _split_columns(nodes[:node_count]))
        return Diagram(levels, lows, highs, int(edge[0]), self.variables)


def _allocate_triples(count: int) -> NDArray[np.int32]:
    """Allocate rows for nodes (level, low, high) or cache entries (two operands and their result)."""
    return np.zeros((count, 3), np.int32)


def _split_columns(
    nodes: NDArray[np.int32],
) -> tuple[NDArray[np.int32], NDArray[np.int32], NDArray[np.int32]]:
    return nodes[:, 0], nodes[:, 1], nodes[:, 2]
