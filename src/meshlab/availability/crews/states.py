"""Enumerate the states and transitions of the repair-crew Markov chain, starting from the all-up state."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from meshlab.availability.crews.kinds import Kind, words
from meshlab.availability.crews.waiting import Counts, Line, Waiting
from meshlab.availability.sampling.crews import Crews, Order
from meshlab.model.errors import MeshlabError

if TYPE_CHECKING:
    from numpy.typing import NDArray
    from scipy.sparse import csr_array


_BLOCK = 1 << 14  # states expanded together
# Limit on states x columns. It lowers the default state limit once a state has over about a hundred columns.
_MAX_CELLS = 1 << 27


class TooManyStates(MeshlabError):
    """The Markov chain exceeds the state limit."""

    exit_code = 1


@dataclass(frozen=True, eq=False)
class Chain:
    """A continuous-time Markov chain. In state 0 all components are up.

    ``rates[s, t]`` is the rate per second from s to t. ``truncation_rates[s]`` is the rate from s into states
    that were omitted for having too many failures. ``down[s, k]`` counts the failed components of group k in s.
    """

    rates: csr_array
    leaving: NDArray[np.float64]
    down: NDArray[np.int64]

    @property
    def states(self) -> int:
        return int(self.leaving.size)

    @property
    def exits(self) -> NDArray[np.float64]:
        """The total exit rate of each state."""
        return np.asarray(self.rates.sum(axis=1)).ravel() + self.leaving


@dataclass(frozen=True, eq=False)
class Moves:
    """Transitions as parallel arrays: source row index, rate and target state."""

    source: NDArray[np.int64]
    rate: NDArray[np.float64]
    rows: NDArray[np.uint16]

    @classmethod
    def of(cls, several: list[Moves]) -> Moves:
        return cls(
            np.concatenate([batch.source for batch in several]),
            np.concatenate([batch.rate for batch in several]),
            np.concatenate([batch.rows for batch in several]),
        )


class Shop:
    """The transition rules. A state is a row: the number of repairs in each stage, followed by the queue."""

    def __init__(self, kinds: tuple[Kind, ...], crews: Crews, depth: int) -> None:
        self.kinds = kinds
        self.crews = crews
        self.depth = depth
        self.first = np.concatenate([[0], np.cumsum([len(k.repair.rates) for k in kinds])]).astype(int)
        self.stages = int(self.first[-1])
        self.waiting: Waiting
        if crews.order is Order.FIRST_COME and len(kinds) > 1:
            self.waiting = Line(len(kinds), depth)
        else:
            self.waiting = Counts([k.rank for k in kinds])

    @property
    def columns(self) -> int:
        return self.stages + self.waiting.columns

    def down(self, rows: NDArray[np.uint16]) -> NDArray[np.int64]:
        """Return the number of failed components in each group."""
        in_repair = np.add.reduceat(rows[:, : self.stages].astype(np.int64), self.first[:-1], axis=1)
        return np.asarray(in_repair + self.waiting.counts(rows[:, self.stages :]))

    def steps(self, rows: NDArray[np.uint16]) -> NDArray[np.int64]:
        """Return the most transitions from each state to the all-up state if nothing else fails."""
        remaining_stages = [group.repair.steps for group in self.kinds]
        waiting = self.waiting.counts(rows[:, self.stages :]) @ [
            1 + max(stages) for stages in remaining_stages
        ]
        return np.asarray(
            rows[:, : self.stages].astype(np.int64) @ np.concatenate(remaining_stages) + waiting
        )

    def moves(self, rows: NDArray[np.uint16]) -> tuple[Moves, NDArray[np.float64]]:
        """Return the transitions out of each state, and its rate into states with more than `depth` failures."""
        down = self.down(rows)
        at_max_depth = down.sum(axis=1) >= self.depth
        truncation_rates = np.zeros(len(rows))
        batches = []
        for k, group in enumerate(self.kinds):
            rate = (group.size - down[:, k]) * group.fails
            truncation_rates += np.where(at_max_depth, rate, 0.0)
            transitions = _some(rows, np.where(at_max_depth, 0.0, rate))
            self.waiting.join(transitions.rows[:, self.stages :], k)
            batches.append(transitions)
            batches.extend(self._stages(rows, k))
        changed = Moves.of(batches)
        if self.crews.order is Order.SEARCH:
            return Moves.of([changed, *self._searches(rows)]), truncation_rates
        return self._begun(changed), truncation_rates

    def _stages(self, rows: NDArray[np.uint16], k: int) -> list[Moves]:
        """Return the transitions that complete a repair stage of group `k`."""
        batches = []
        repair = self.kinds[k].repair
        for i, rate in enumerate(repair.rates):
            stage = self.first[k] + i
            for following, probability in repair.onward[i] or ((None, 1.0),):
                transitions = _some(rows, rows[:, stage].astype(np.float64) * (rate * probability))
                transitions.rows[:, stage] -= 1
                if following is not None:
                    transitions.rows[:, self.first[k] + following] += 1
                batches.append(transitions)
        return batches

    def _begun(self, moves: Moves) -> Moves:
        """Start the next repair in each target state that has a free crew and a waiting component."""
        free = moves.rows[:, : self.stages].sum(axis=1) < self.crews.count
        can_dispatch = free & (moves.rows[:, self.stages :] > 0).any(axis=1)
        if not can_dispatch.any():
            return moves
        dispatched = Moves(moves.source[can_dispatch], moves.rate[can_dispatch], moves.rows[can_dispatch])
        others = Moves(moves.source[~can_dispatch], moves.rate[~can_dispatch], moves.rows[~can_dispatch])
        probabilities = self.waiting.next(dispatched.rows[:, self.stages :])
        return Moves.of([others, *self._starts(dispatched, dispatched.rate[:, None] * probabilities)])

    def _searches(self, rows: NDArray[np.uint16]) -> list[Moves]:
        """Return the transitions that complete an inspection. Every free crew inspects each location with a failure."""
        free = self.crews.count - rows[:, : self.stages].sum(axis=1).astype(int)
        waiting = self.waiting.counts(rows[:, self.stages :])
        places = [group.place for group in self.kinds]
        same_place = np.array([[a == b for b in places] for a in places], int)
        share = waiting / np.maximum(waiting @ same_place, 1)
        identity = Moves(np.arange(len(rows)), np.ones(len(rows)), rows)
        return self._starts(identity, share * (free / self.crews.inspection)[:, None])

    def _starts(self, moves: Moves, rates: NDArray[np.float64]) -> list[Moves]:
        """Return the transitions that start a repair at the given rates (one column per group)."""
        batches = []
        for k, group in enumerate(self.kinds):
            for i, probability in enumerate(group.repair.start):
                started = _some(moves.rows, rates[:, k] * probability)
                self.waiting.leave(started.rows[:, self.stages :], k)
                started.rows[:, self.first[k] + i] += 1
                batches.append(Moves(moves.source[started.source], started.rate, started.rows))
        return batches


def _some(rows: NDArray[np.uint16], rate: NDArray[np.float64]) -> Moves:
    """Return transitions holding a copy of each row whose rate is nonzero."""
    indices = np.flatnonzero(rate)
    return Moves(indices, rate[indices], rows[indices])


def explored(
    kinds: tuple[Kind, ...],
    crews: Crews,
    depth: int,
    most_states: int,
) -> Chain:
    """Build the chain of all states with at most `depth` failed components.

    Raises
    ------
    TooManyStates
        There are more than `max_states` states.
    """
    shop = Shop(kinds, crews, depth)
    state_limit = min(most_states, _MAX_CELLS // shop.columns)
    new_states = np.zeros((1, shop.columns), np.uint16)
    state_index = {words(new_states).item(): 0}
    explored_blocks: list[_Seen] = []
    blocks = deque([new_states])
    while blocks:
        block = blocks.popleft()
        transitions, truncation_rates = shop.moves(block)
        keys, first, inverse = np.unique(words(transitions.rows), return_index=True, return_inverse=True)
        known_count = len(state_index)
        indices = np.array([state_index.setdefault(key, len(state_index)) for key in keys.tolist()], np.int64)
        if len(state_index) > state_limit:
            raise TooManyStates(
                f"too many failure combinations to solve exactly: the repair model has more than {state_limit:,} states"
            )
        explored_blocks.append(
            _Seen(
                transitions.source,
                indices[inverse],
                transitions.rate,
                truncation_rates,
                shop.down(block),
                shop.steps(block),
            )
        )
        new_states = transitions.rows[first[indices >= known_count]]
        blocks.extend(new_states[i : i + _BLOCK] for i in range(0, len(new_states), _BLOCK))
    return _chain(explored_blocks)


class _Seen(NamedTuple):
    """The transitions and properties of consecutively numbered states."""

    sources: NDArray[np.int64]
    targets: NDArray[np.int64]
    rates: NDArray[np.float64]
    leaving: NDArray[np.float64]
    down: NDArray[np.int64]
    steps: NDArray[np.int64]


def _chain(seen: list[_Seen]) -> Chain:
    """Order states by distance from the all-up state, so that one Gauss-Seidel sweep propagates through them all."""
    from scipy.sparse import coo_array

    offsets = np.cumsum([0, *(block.leaving.size for block in seen)])
    order = np.argsort(np.concatenate([block.steps for block in seen]), kind="stable")
    new_index = np.empty(order.size, np.int64)
    new_index[order] = np.arange(order.size)
    sources = np.concatenate([block.sources + offset for block, offset in zip(seen, offsets, strict=False)])
    targets = np.concatenate([block.targets for block in seen])
    rates = np.concatenate([block.rates for block in seen])
    matrix = coo_array((rates, (new_index[sources], new_index[targets])), (order.size, order.size)).tocsr()
    leaving, down = (np.concatenate([block[i] for block in seen]) for i in (3, 4))
    return Chain(matrix, leaving[order], down[order])
