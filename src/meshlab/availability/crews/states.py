"""Enumerate the states and transitions of the repair-crew Markov chain, starting from the all-up state."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from meshlab.availability.crews.lumping import ComponentGroup, pack_rows
from meshlab.availability.crews.queues import FifoRepairQueue, PriorityRepairQueue, RepairQueue
from meshlab.availability.sampling.crews import Crews, RepairOrder
from meshlab.model.errors import MeshlabError

if TYPE_CHECKING:
    from numpy.typing import NDArray
    from scipy.sparse import csr_array


_BLOCK_STATES = 1 << 14  # states expanded together
# Limit on states x columns. It lowers the default state limit once a state has over about a hundred columns.
_MAX_CELLS = 1 << 27


class TooManyStates(MeshlabError):
    """The Markov chain exceeds the state limit."""

    exit_code = 1


@dataclass(frozen=True, eq=False)
class MarkovChain:
    """A continuous-time Markov chain. In state 0 all components are up.

    ``rates[s, t]`` is the rate per second from s to t. ``truncation_rates[s]`` is the rate from s into states
    that were omitted for having too many failures. ``failed_counts[s, k]`` counts the failed components of
    group k in s.
    """

    rates: csr_array
    truncation_rates: NDArray[np.float64]
    failed_counts: NDArray[np.int64]

    @property
    def states(self) -> int:
        return int(self.truncation_rates.size)

    @property
    def exit_rates(self) -> NDArray[np.float64]:
        """The total exit rate of each state."""
        return np.asarray(self.rates.sum(axis=1)).ravel() + self.truncation_rates


@dataclass(frozen=True, eq=False)
class TransitionBatch:
    """Transitions as parallel arrays: source row index, rate and target state."""

    source: NDArray[np.int64]
    rate: NDArray[np.float64]
    rows: NDArray[np.uint16]

    @classmethod
    def concatenate(cls, batches: list[TransitionBatch]) -> TransitionBatch:
        return cls(
            np.concatenate([batch.source for batch in batches]),
            np.concatenate([batch.rate for batch in batches]),
            np.concatenate([batch.rows for batch in batches]),
        )


class RepairShop:
    """The transition rules. A state is a row: the number of repairs in each stage, followed by the queue."""

    def __init__(self, groups: tuple[ComponentGroup, ...], crews: Crews, depth: int) -> None:
        self.groups = groups
        self.crews = crews
        self.depth = depth
        """The most simultaneous failures that a state may have."""
        self.stage_offsets = np.concatenate(
            [[0], np.cumsum([len(group.repair.rates) for group in groups])]
        ).astype(int)
        self.stages = int(self.stage_offsets[-1])
        self.queue: RepairQueue
        if crews.order is RepairOrder.FIRST_COME and len(groups) > 1:
            self.queue = FifoRepairQueue(len(groups), depth)
        else:
            self.queue = PriorityRepairQueue([group.rank for group in groups])

    @property
    def columns(self) -> int:
        return self.stages + self.queue.columns

    def count_failed(self, rows: NDArray[np.uint16]) -> NDArray[np.int64]:
        """Return the number of failed components in each group."""
        in_repair = np.add.reduceat(rows[:, : self.stages].astype(np.int64), self.stage_offsets[:-1], axis=1)
        return np.asarray(in_repair + self.queue.count_waiting(rows[:, self.stages :]))

    def count_steps_to_recovery(self, rows: NDArray[np.uint16]) -> NDArray[np.int64]:
        """Return the most transitions from each state to the all-up state if nothing else fails."""
        remaining_stages = [group.repair.max_remaining_stages for group in self.groups]
        waiting = self.queue.count_waiting(rows[:, self.stages :]) @ [
            1 + max(stages) for stages in remaining_stages
        ]
        return np.asarray(
            rows[:, : self.stages].astype(np.int64) @ np.concatenate(remaining_stages) + waiting
        )

    def expand(self, rows: NDArray[np.uint16]) -> tuple[TransitionBatch, NDArray[np.float64]]:
        """Return the transitions out of each state, and its rate into states with more than `depth` failures."""
        failed_counts = self.count_failed(rows)
        at_max_depth = failed_counts.sum(axis=1) >= self.depth
        truncation_rates = np.zeros(len(rows))
        batches = []
        for group_index, group in enumerate(self.groups):
            rate = (group.size - failed_counts[:, group_index]) * group.failure_rate
            truncation_rates += np.where(at_max_depth, rate, 0.0)
            transitions = _select_enabled(rows, np.where(at_max_depth, 0.0, rate))
            self.queue.enqueue(transitions.rows[:, self.stages :], group_index)
            batches.append(transitions)
            batches.extend(self._complete_stages(rows, group_index))
        failures_and_repairs = TransitionBatch.concatenate(batches)
        if self.crews.order is RepairOrder.SEARCH:
            return TransitionBatch.concatenate(
                [failures_and_repairs, *self._complete_inspections(rows)]
            ), truncation_rates
        return self._dispatch_crews(failures_and_repairs), truncation_rates

    def _complete_stages(self, rows: NDArray[np.uint16], group_index: int) -> list[TransitionBatch]:
        """Return the transitions that complete a repair stage of one group."""
        batches = []
        repair = self.groups[group_index].repair
        for i, rate in enumerate(repair.rates):
            stage = self.stage_offsets[group_index] + i
            for next_stage, probability in repair.successors[i] or ((None, 1.0),):
                transitions = _select_enabled(rows, rows[:, stage].astype(np.float64) * (rate * probability))
                transitions.rows[:, stage] -= 1
                if next_stage is not None:
                    transitions.rows[:, self.stage_offsets[group_index] + next_stage] += 1
                batches.append(transitions)
        return batches

    def _dispatch_crews(self, transitions: TransitionBatch) -> TransitionBatch:
        """Start the next repair in each target state that has a free crew and a waiting component."""
        has_free_crew = transitions.rows[:, : self.stages].sum(axis=1) < self.crews.count
        can_dispatch = has_free_crew & (transitions.rows[:, self.stages :] > 0).any(axis=1)
        if not can_dispatch.any():
            return transitions
        dispatched = TransitionBatch(
            transitions.source[can_dispatch], transitions.rate[can_dispatch], transitions.rows[can_dispatch]
        )
        others = TransitionBatch(
            transitions.source[~can_dispatch],
            transitions.rate[~can_dispatch],
            transitions.rows[~can_dispatch],
        )
        probabilities = self.queue.dispatch_probabilities(dispatched.rows[:, self.stages :])
        return TransitionBatch.concatenate(
            [others, *self._start_repairs(dispatched, dispatched.rate[:, None] * probabilities)]
        )

    def _complete_inspections(self, rows: NDArray[np.uint16]) -> list[TransitionBatch]:
        """Return the transitions that complete an inspection. Every free crew inspects each location with a failure."""
        free_crews = self.crews.count - rows[:, : self.stages].sum(axis=1).astype(int)
        waiting_counts = self.queue.count_waiting(rows[:, self.stages :])
        places = [group.place for group in self.groups]
        same_place = np.array([[a == b for b in places] for a in places], int)
        share = waiting_counts / np.maximum(waiting_counts @ same_place, 1)
        identity = TransitionBatch(np.arange(len(rows)), np.ones(len(rows)), rows)
        return self._start_repairs(identity, share * (free_crews / self.crews.inspection)[:, None])

    def _start_repairs(
        self, transitions: TransitionBatch, rates: NDArray[np.float64]
    ) -> list[TransitionBatch]:
        """Return the transitions that start a repair at the given rates (one column per group)."""
        batches = []
        for group_index, group in enumerate(self.groups):
            for i, probability in enumerate(group.repair.start):
                started = _select_enabled(transitions.rows, rates[:, group_index] * probability)
                self.queue.dequeue(started.rows[:, self.stages :], group_index)
                started.rows[:, self.stage_offsets[group_index] + i] += 1
                batches.append(
                    TransitionBatch(transitions.source[started.source], started.rate, started.rows)
                )
        return batches


def _select_enabled(rows: NDArray[np.uint16], rate: NDArray[np.float64]) -> TransitionBatch:
    """Return transitions holding a copy of each row whose rate is nonzero."""
    indices = np.flatnonzero(rate)
    return TransitionBatch(indices, rate[indices], rows[indices])


def build_chain(
    groups: tuple[ComponentGroup, ...],
    crews: Crews,
    depth: int,
    max_states: int,
) -> MarkovChain:
    """Build the chain of all states with at most `depth` failed components.

    Raises
    ------
    TooManyStates
        There are more than `max_states` states.
    """
    shop = RepairShop(groups, crews, depth)
    state_limit = min(max_states, _MAX_CELLS // shop.columns)
    new_states = np.zeros((1, shop.columns), np.uint16)
    state_index = {pack_rows(new_states).item(): 0}
    explored_blocks: list[_ExploredBlock] = []
    blocks = deque([new_states])
    while blocks:
        block = blocks.popleft()
        transitions, truncation_rates = shop.expand(block)
        keys, unique_row_indices, inverse = np.unique(
            pack_rows(transitions.rows), return_index=True, return_inverse=True
        )
        known_count = len(state_index)
        indices = np.array([state_index.setdefault(key, len(state_index)) for key in keys.tolist()], np.int64)
        if len(state_index) > state_limit:
            raise TooManyStates(
                f"too many failure combinations to solve exactly: the repair model has more than {state_limit:,} states"
            )
        explored_blocks.append(
            _ExploredBlock(
                transitions.source,
                indices[inverse],
                transitions.rate,
                truncation_rates,
                shop.count_failed(block),
                shop.count_steps_to_recovery(block),
            )
        )
        new_states = transitions.rows[unique_row_indices[indices >= known_count]]
        blocks.extend(new_states[i : i + _BLOCK_STATES] for i in range(0, len(new_states), _BLOCK_STATES))
    return _assemble_chain(explored_blocks)


class _ExploredBlock(NamedTuple):
    """The transitions and properties of consecutively numbered states."""

    sources: NDArray[np.int64]
    targets: NDArray[np.int64]
    rates: NDArray[np.float64]
    truncation_rates: NDArray[np.float64]
    failed_counts: NDArray[np.int64]
    steps_to_recovery: NDArray[np.int64]


def _assemble_chain(blocks: list[_ExploredBlock]) -> MarkovChain:
    """Order states by distance from the all-up state, so that one Gauss-Seidel sweep propagates through them all."""
    from scipy.sparse import coo_array

    offsets = np.cumsum([0, *(block.truncation_rates.size for block in blocks)])
    order = np.argsort(np.concatenate([block.steps_to_recovery for block in blocks]), kind="stable")
    new_index = np.empty(order.size, np.int64)
    new_index[order] = np.arange(order.size)
    sources = np.concatenate([block.sources + offset for block, offset in zip(blocks, offsets, strict=False)])
    targets = np.concatenate([block.targets for block in blocks])
    rates = np.concatenate([block.rates for block in blocks])
    matrix = coo_array((rates, (new_index[sources], new_index[targets])), (order.size, order.size)).tocsr()
    truncation_rates = np.concatenate([block.truncation_rates for block in blocks])
    failed_counts = np.concatenate([block.failed_counts for block in blocks])
    return MarkovChain(matrix, truncation_rates[order], failed_counts[order])
