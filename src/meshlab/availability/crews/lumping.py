"""Shrink the repair-crew Markov chain by merging ("lumping") interchangeable components into groups.

A state then needs only the failure count of each group. The service is given as a circuit (a compiled fault
tree), whose top event is the outage of the service.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import numpy as np

from meshlab.availability.crews.phases import PhaseType, fit_phase_type
from meshlab.availability.sampling.crews import Crews, RepairOrder
from meshlab.availability.trees.circuit import Circuit
from meshlab.availability.trees.simplify import remove_unused_gates, simplify_circuit

if TYPE_CHECKING:
    from numpy.typing import NDArray

    from meshlab.model import Reliability


_BLOCK_ROWS = 4096  # rows evaluated together; each row stores a value for every gate


@dataclass(frozen=True)
class ComponentGroup:
    """Components with the same rates, repair priority, location and position in the circuit."""

    members: tuple[str, ...]
    failure_rate: float
    repair: PhaseType
    rank: int
    """Repair priority. Lower ranks are repaired first."""
    place: str
    """The location that a crew inspects to find the failure, under `RepairOrder.SEARCH`."""

    @property
    def size(self) -> int:
        return len(self.members)


@dataclass(frozen=True)
class LumpedCircuit:
    """A circuit whose top event depends only on the number of failed components in each group."""

    circuit: Circuit
    groups: tuple[ComponentGroup, ...]

    def evaluate(self, failed_counts: NDArray[np.int64]) -> NDArray[np.bool_]:
        """Evaluate the top event for each row of failure counts (one column per group)."""
        if not failed_counts.shape[1]:
            return self._evaluate_block(failed_counts)
        _, unique_row_indices, inverse = np.unique(
            pack_rows(failed_counts), return_index=True, return_inverse=True
        )
        blocks = [
            unique_row_indices[i : i + _BLOCK_ROWS] for i in range(0, unique_row_indices.size, _BLOCK_ROWS)
        ]
        return np.concatenate([self._evaluate_block(failed_counts[block]) for block in blocks])[inverse]

    def _evaluate_block(self, failed_counts: NDArray[np.int64]) -> NDArray[np.bool_]:
        circuit = self.circuit
        # Each event takes the failed fraction of its group as its value. All members of a group feed the same
        # gates, so the fractions sum to the failure count.
        values: list[NDArray[np.float64]] = [np.zeros(len(failed_counts)), np.ones(len(failed_counts))]
        failed_fraction = {
            member: failed_counts[:, i] / group.size
            for i, group in enumerate(self.groups)
            for member in group.members
        }
        values += [failed_fraction.get(name, values[0]) for name in circuit.events]

        # A literal is an index into `values`, negative for NOT. Index 1 is the constant true.
        def evaluate_literal(literal: int) -> NDArray[np.float64]:
            return values[literal] if literal > 0 else 1 - values[-literal]

        for gate in circuit.gates:
            true_count = np.rint(sum(map(evaluate_literal, gate.args), np.zeros(len(failed_counts))))
            match gate.op:
                case "and":
                    values.append((true_count == len(gate.args)).astype(float))
                case "atleast":
                    values.append((true_count >= gate.k).astype(float))
                case "xor":
                    values.append(true_count % 2)
        return evaluate_literal(circuit.top) > 0.5


def pack_rows(rows: NDArray[np.integer[Any]]) -> NDArray[np.bytes_]:
    """Pack each row of counts into a byte string that can be sorted and hashed."""
    contiguous = np.ascontiguousarray(rows, np.uint16)
    return contiguous.view(f"S{contiguous.dtype.itemsize * contiguous.shape[1]}").ravel()


def lump_components(
    circuit: Circuit, reliabilities: Mapping[str, Reliability], crews: Crews
) -> LumpedCircuit:
    """Group the components that have the same rates and feed the same gates.

    Gates are symmetric in their arguments. Two events are therefore interchangeable if they appear in the same
    gates, equally often and with the same sign. Other symmetries are not detected.

    Components that cannot fail belong to no group. Every component that the circuit references occupies crews,
    even if the top event does not depend on it.
    """
    simple_circuit = simplify_circuit(circuit)
    repairable_events = set(remove_unused_gates(circuit).used_events())
    gate_uses: dict[int, list[tuple[int, int]]] = defaultdict(list)
    for gate_index, gate in enumerate(simple_circuit.gates):
        for arg in gate.args:
            gate_uses[abs(arg)].append((gate_index, np.sign(arg)))
    gate_uses[abs(simple_circuit.top)].append((len(simple_circuit.gates), 1))
    members_by_signature: dict[object, list[str]] = defaultdict(list)
    for i, name in enumerate(simple_circuit.events):
        reliability = reliabilities.get(name)
        if (
            name in repairable_events
            and reliability is not None
            and reliability.rate > 0
            and reliability.repair.mean > 0
        ):
            rate_parameters = (
                reliability.rate,
                reliability.repair.kind,
                reliability.repair.a,
                reliability.repair.b,
                reliability.repair.c,
            )
            # Event i is node i + 2 of the circuit.
            members_by_signature[
                (*rate_parameters, crews.rank(name), crews.place(name), *sorted(gate_uses[i + 2]))
            ].append(name)
    groups = []
    for members in members_by_signature.values():
        reliability = reliabilities[members[0]]
        name = members[0]
        repair = fit_phase_type(reliability.repair)
        if crews.inspection and crews.order is not RepairOrder.SEARCH:
            repair = repair.prepend_stage(crews.inspection)
        groups.append(
            ComponentGroup(tuple(members), reliability.rate, repair, crews.rank(name), crews.place(name))
        )
    return LumpedCircuit(simple_circuit, tuple(groups))
