"""The order in which failed components get a repair crew: by priority, or first come, first served.

Each Markov state is a row of integers, and the queue occupies some of its columns. A group is a set of
interchangeable components.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

import numpy as np

if TYPE_CHECKING:
    from numpy.typing import NDArray


class RepairQueue(Protocol):
    """The state columns that record waiting components. Results have one row per state and one column per group."""

    columns: int

    def count_waiting(self, rows: NDArray[np.uint16]) -> NDArray[np.int64]:
        """Return the number of waiting components in each group."""
        ...

    def dispatch_probabilities(self, rows: NDArray[np.uint16]) -> NDArray[np.float64]:
        """Return the probability that each group is served next. No row may have an empty queue."""
        ...

    def enqueue(self, rows: NDArray[np.uint16], group: int) -> None:
        """Add one component of the group to every row, in place."""
        ...

    def dequeue(self, rows: NDArray[np.uint16], group: int) -> None:
        """Remove the next component, which belongs to the group, from every row, in place."""
        ...


class PriorityRepairQueue:
    """Serves a random component of the lowest rank. Stores only a count per group."""

    def __init__(self, ranks: list[int]) -> None:
        self.columns = len(ranks)
        self._ranks = np.array(ranks)

    def count_waiting(self, rows: NDArray[np.uint16]) -> NDArray[np.int64]:
        return rows.astype(np.int64)

    def dispatch_probabilities(self, rows: NDArray[np.uint16]) -> NDArray[np.float64]:
        ranks = np.where(rows > 0, self._ranks, np.iinfo(np.int64).max)
        top_priority_counts = np.where(ranks == ranks.min(axis=1, keepdims=True), rows, 0)
        return np.asarray(top_priority_counts / top_priority_counts.sum(axis=1, keepdims=True))

    def enqueue(self, rows: NDArray[np.uint16], group: int) -> None:
        rows[:, group] += 1

    def dequeue(self, rows: NDArray[np.uint16], group: int) -> None:
        rows[:, group] -= 1


class FifoRepairQueue:
    """Serves components in order of arrival. Each slot holds a group index plus one, or 0 if it is empty."""

    def __init__(self, group_count: int, max_length: int) -> None:
        self.columns = max_length
        self._group_count = group_count

    def count_waiting(self, rows: NDArray[np.uint16]) -> NDArray[np.int64]:
        return np.stack([(rows == group + 1).sum(axis=1) for group in range(self._group_count)], axis=1)

    def dispatch_probabilities(self, rows: NDArray[np.uint16]) -> NDArray[np.float64]:
        return np.asarray(rows[:, :1] == np.arange(1, self._group_count + 1), float)

    def enqueue(self, rows: NDArray[np.uint16], group: int) -> None:
        first_free_slot = (rows > 0).sum(axis=1)
        rows[np.arange(len(rows)), first_free_slot] = group + 1

    def dequeue(self, rows: NDArray[np.uint16], group: int) -> None:
        rows[:, :-1] = rows[:, 1:]
        rows[:, -1] = 0
