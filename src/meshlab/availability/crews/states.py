"""Every state that parts and crews can be in, found from "all well" on, and how one leads to another."""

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


_BLOCK = 1 << 14  # states whose next ones are looked for together
_CELLS = (
    1 << 27
)  # numbers that all states may have together; with more than a hundred in each, fewer states fit


class TooManyStates(MeshlabError):
    """The chain has more states than it may have."""

    exit_code = 1


@dataclass(frozen=True, eq=False)
class Chain:
    """A Markov chain in continuous time; state 0 is "all well".

    ``rates[s, t]`` is the rate from s to t (a second), ``leaving[s]`` that from s to states which are left out
    because too much is down in them; ``down[s, k]`` is how many of kind k are down in s.
    """

    rates: csr_array
    leaving: NDArray[np.float64]
    down: NDArray[np.int64]

    @property
    def states(self) -> int:
        return int(self.leaving.size)

    @property
    def exits(self) -> NDArray[np.float64]:
        """How fast each state is left."""
        return np.asarray(self.rates.sum(axis=1)).ravel() + self.leaving


@dataclass(frozen=True, eq=False)
class Moves:
    """Transitions in a heap: from which row of those asked, at which rate, to what."""

    source: NDArray[np.int64]
    rate: NDArray[np.float64]
    rows: NDArray[np.uint16]

    @classmethod
    def of(cls, several: list[Moves]) -> Moves:
        return cls(
            np.concatenate([one.source for one in several]),
            np.concatenate([one.rate for one in several]),
            np.concatenate([one.rows for one in several]),
        )


class Shop:
    """Parts and crews as states. A state is a row: how many repairs are in each stage, then who waits."""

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
        """Gives how many of each kind are down."""
        mended = np.add.reduceat(rows[:, : self.stages].astype(np.int64), self.first[:-1], axis=1)
        return np.asarray(mended + self.waiting.counts(rows[:, self.stages :]))

    def steps(self, rows: NDArray[np.uint16]) -> NDArray[np.int64]:
        """Gives how many moves lie between each state and "all well" at most, if nothing more fails."""
        ahead = [kind.repair.steps for kind in self.kinds]
        waiting = self.waiting.counts(rows[:, self.stages :]) @ [1 + max(one) for one in ahead]
        return np.asarray(rows[:, : self.stages].astype(np.int64) @ np.concatenate(ahead) + waiting)

    def moves(self, rows: NDArray[np.uint16]) -> tuple[Moves, NDArray[np.float64]]:
        """Gives all that can happen next, and the rate at which more than `depth` parts are down next."""
        down = self.down(rows)
        full = down.sum(axis=1) >= self.depth
        leaving = np.zeros(len(rows))
        found = []
        for k, kind in enumerate(self.kinds):
            rate = (kind.size - down[:, k]) * kind.fails
            leaving += np.where(full, rate, 0.0)
            moves = _some(rows, np.where(full, 0.0, rate))
            self.waiting.join(moves.rows[:, self.stages :], k)
            found.append(moves)
            found.extend(self._stages(rows, k))
        changed = Moves.of(found)
        if self.crews.order is Order.SEARCH:
            return Moves.of([changed, *self._searches(rows)]), leaving
        return self._begun(changed), leaving

    def _stages(self, rows: NDArray[np.uint16], k: int) -> list[Moves]:
        """Stages of a kind's repairs that end, by what follows."""
        found = []
        repair = self.kinds[k].repair
        for i, rate in enumerate(repair.rates):
            stage = self.first[k] + i
            for following, chance in repair.onward[i] or ((None, 1.0),):
                moves = _some(rows, rows[:, stage].astype(np.float64) * (rate * chance))
                moves.rows[:, stage] -= 1
                if following is not None:
                    moves.rows[:, self.first[k] + following] += 1
                found.append(moves)
        return found

    def _begun(self, moves: Moves) -> Moves:
        """Sends a free crew to who is next, wherever there are both."""
        free = moves.rows[:, : self.stages].sum(axis=1) < self.crews.count
        called = free & (moves.rows[:, self.stages :] > 0).any(axis=1)
        if not called.any():
            return moves
        some = Moves(moves.source[called], moves.rate[called], moves.rows[called])
        others = Moves(moves.source[~called], moves.rate[~called], moves.rows[~called])
        chances = self.waiting.next(some.rows[:, self.stages :])
        return Moves.of([others, *self._starts(some, some.rate[:, None] * chances)])

    def _searches(self, rows: NDArray[np.uint16]) -> list[Moves]:
        """Inspections that end: each place where something waits has one, by every free crew."""
        free = self.crews.count - rows[:, : self.stages].sum(axis=1).astype(int)
        waiting = self.waiting.counts(rows[:, self.stages :])
        places = [kind.place for kind in self.kinds]
        there = np.array([[a == b for b in places] for a in places], int)
        share = waiting / np.maximum(waiting @ there, 1)
        every = Moves(np.arange(len(rows)), np.ones(len(rows)), rows)
        return self._starts(every, share * (free / self.crews.inspection)[:, None])

    def _starts(self, moves: Moves, rates: NDArray[np.float64]) -> list[Moves]:
        """Repairs of each kind that begin, at the rates given (a column a kind)."""
        found = []
        for k, kind in enumerate(self.kinds):
            for i, chance in enumerate(kind.repair.start):
                started = _some(moves.rows, rates[:, k] * chance)
                self.waiting.leave(started.rows[:, self.stages :], k)
                started.rows[:, self.first[k] + i] += 1
                found.append(Moves(moves.source[started.source], started.rate, started.rows))
        return found


def _some(rows: NDArray[np.uint16], rate: NDArray[np.float64]) -> Moves:
    """Gives copies of the rows whose rate is not 0."""
    at = np.flatnonzero(rate)
    return Moves(at, rate[at], rows[at])


def explored(
    kinds: tuple[Kind, ...],
    crews: Crews,
    depth: int,
    most_states: int,
) -> Chain:
    """Gives the chain of all states with at most `depth` parts down.

    Raises
    ------
    TooManyStates
        There are more than `most_states`.
    """
    shop = Shop(kinds, crews, depth)
    most = min(most_states, _CELLS // shop.columns)
    new = np.zeros((1, shop.columns), np.uint16)
    number = {words(new).item(): 0}
    seen: list[_Seen] = []
    blocks = deque([new])
    while blocks:
        block = blocks.popleft()
        moves, leaving = shop.moves(block)
        names, first, which = np.unique(words(moves.rows), return_index=True, return_inverse=True)
        before = len(number)
        at = np.array([number.setdefault(name, len(number)) for name in names.tolist()], np.int64)
        if len(number) > most:
            raise TooManyStates(
                f"too many failure combinations to solve exactly: the repair model has more than {most:,} states"
            )
        seen.append(_Seen(moves.source, at[which], moves.rate, leaving, shop.down(block), shop.steps(block)))
        new = moves.rows[first[at >= before]]
        blocks.extend(new[i : i + _BLOCK] for i in range(0, len(new), _BLOCK))
    return _chain(seen)


class _Seen(NamedTuple):
    """Some states in the order of their numbers: their transitions, and what is known of each."""

    sources: NDArray[np.int64]
    targets: NDArray[np.int64]
    rates: NDArray[np.float64]
    leaving: NDArray[np.float64]
    down: NDArray[np.int64]
    steps: NDArray[np.int64]


def _chain(seen: list[_Seen]) -> Chain:
    """Puts states that are nearer to "all well" first: a sweep over them then carries what it learns all the way."""
    from scipy.sparse import coo_array

    begins = np.cumsum([0, *(some.leaving.size for some in seen)])
    order = np.argsort(np.concatenate([some.steps for some in seen]), kind="stable")
    place = np.empty(order.size, np.int64)
    place[order] = np.arange(order.size)
    sources = np.concatenate([some.sources + begin for some, begin in zip(seen, begins, strict=False)])
    targets = np.concatenate([some.targets for some in seen])
    rates = np.concatenate([some.rates for some in seen])
    matrix = coo_array((rates, (place[sources], place[targets])), (order.size, order.size)).tocsr()
    leaving, down = (np.concatenate([some[i] for some in seen]) for i in (3, 4))
    return Chain(matrix, leaving[order], down[order])
