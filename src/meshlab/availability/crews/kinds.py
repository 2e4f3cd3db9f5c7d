"""Parts that can take each other's place, counted instead of named; and the circuit asked by their counts."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from meshlab.availability.crews.phases import Phases, phases
from meshlab.availability.sampling.crews import Crews, Order
from meshlab.availability.trees.circuit import Circuit
from meshlab.availability.trees.simplify import simplified, without_unused

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from meshlab.model import Reliability


_BLOCK = 4096  # rows that a circuit is asked for together; a value of every gate is kept for each


@dataclass(frozen=True)
class Kind:
    """Parts with the same rates, rank and place (in the crews' eyes and in the circuit's)."""

    members: tuple[str, ...]
    fails: float
    repair: Phases
    rank: int
    place: str

    @property
    def size(self) -> int:
        return len(self.members)


@dataclass(frozen=True)
class Counted:
    """A circuit over kinds: whether its top holds depends only on how many of each are down."""

    circuit: Circuit
    kinds: tuple[Kind, ...]

    def holds(self, down: NDArray[np.int64]) -> NDArray[np.bool_]:
        """Gives for each row of counts (one column a kind) whether the top holds."""
        if not down.shape[1]:
            return self._holds(down)
        _, first, which = np.unique(words(down), return_index=True, return_inverse=True)
        blocks = [first[i : i + _BLOCK] for i in range(0, first.size, _BLOCK)]
        return np.concatenate([self._holds(down[block]) for block in blocks])[which]

    def _holds(self, down: NDArray[np.int64]) -> NDArray[np.bool_]:
        circuit = self.circuit
        # An event stands for its share of its kind: all of a kind are arguments of the same gates, so that the
        # shares add up to the count.
        value: list[NDArray[np.float64]] = [np.zeros(len(down)), np.ones(len(down))]
        share = {m: down[:, i] / kind.size for i, kind in enumerate(self.kinds) for m in kind.members}
        value += [share.get(name, value[0]) for name in circuit.events]

        def of(literal: int) -> NDArray[np.float64]:
            return value[literal] if literal > 0 else 1 - value[-literal]

        for gate in circuit.gates:
            held = np.rint(sum(map(of, gate.args), np.zeros(len(down))))
            match gate.op:
                case "and":
                    value.append((held == len(gate.args)).astype(float))
                case "atleast":
                    value.append((held >= gate.k).astype(float))
                case "xor":
                    value.append(held % 2)
        return of(circuit.top) > 0.5


def words(rows: NDArray[np.integer[Any]]) -> NDArray[np.bytes_]:
    """Gives each row of counts as one word, so that rows can be sorted and looked up."""
    whole = np.ascontiguousarray(rows, np.uint16)
    return whole.view(f"S{whole.dtype.itemsize * whole.shape[1]}").ravel()


def counted(circuit: Circuit, parts: Mapping[str, Reliability], crews: Crews) -> Counted:
    """Gives the circuit by counts. Parts are of one kind where they have the same rates and the same gates.

    Gates are symmetric in their arguments, so two events that stand in the same gates, equally often and with the
    same sign, can be exchanged. (There may be more symmetry than that; it is left alone.) Parts that cannot fail
    are of no kind; parts that the circuit names keep crews busy, also where its value does not depend on them.
    """
    small = simplified(circuit)
    mended = set(without_unused(circuit).used_events())
    where: dict[int, list[tuple[int, int]]] = defaultdict(list)
    for number, gate in enumerate(small.gates):
        for arg in gate.args:
            where[abs(arg)].append((number, np.sign(arg)))
    where[abs(small.top)].append((len(small.gates), 1))
    alike: dict[object, list[str]] = defaultdict(list)
    for i, name in enumerate(small.events):
        part = parts.get(name)
        if name in mended and part is not None and part.rate > 0 and part.repair.mean > 0:
            law = (part.rate, part.repair.kind, part.repair.a, part.repair.b, part.repair.c)
            alike[(*law, crews.rank(name), crews.place(name), *sorted(where[i + 2]))].append(name)
    found = []
    for members in alike.values():
        part = parts[members[0]]
        name = members[0]
        repair = phases(part.repair)
        if crews.inspection and crews.order is not Order.SEARCH:
            repair = repair.after(crews.inspection)
        found.append(Kind(tuple(members), part.rate, repair, crews.rank(name), crews.place(name)))
    return Counted(small, tuple(found))
