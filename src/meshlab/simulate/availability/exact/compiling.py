"""Compile a service's formula to decision diagrams, in a variable order that keeps them small.

The shape of a formula is that formula with its component names replaced by numbers. Workloads with the same shape
need only one binary decision diagram (BDD).
"""

import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache

import numpy as np

from meshlab.model import Link, Topology
from meshlab.model.components import Uplink
from meshlab.simulate.availability.diagrams.bdd import (
    FALSE_EDGE,
    TRUE_EDGE,
    BddManager,
    SolverStopped,
    TooManyNodes,
)
from meshlab.simulate.availability.diagrams.compiler import (
    CompiledCircuit,
    CompiledModule,
    SolverLimits,
    apply_gate,
    compile_circuit,
    compile_in_order,
)
from meshlab.simulate.availability.trees.formula import (
    AtLeast,
    Formula,
    Works,
    get_threshold,
    list_events,
    to_failure_circuit,
)
from meshlab.simulate.availability.trees.restarts import is_restart

_MAX_REUSED_NODES = 20_000
"""Extracting a diagram copies all of the BDD manager's nodes, so a larger manager is replaced."""
_MAX_NODES = 400_000
_MAX_HEURISTIC_LOCATIONS = 3
"""With more control-plane locations than this, mesh events are ordered by location instead of heuristically."""
_MAX_HEURISTIC_EVENTS = 60
"""With more events than this, those of a chain with planned restarts are ordered by machine."""
_MAX_WORKLOAD_NODES = 2_000_000
_SEARCH_SECONDS = 30.0
"""Time limit for compiling one workload when the shared variable order does not suit it."""
_MAX_MESH_NODES = 20_000_000


class ShapeCompiler:
    """Numbers the components in formulas in order of appearance, and compiles the result.

    The components in `leading_names` and `trailing_names` are common to all formulas. They keep their names,
    and come before and after the numbered ones in the diagrams. An event named ``COMPONENT SUFFIX`` stays next
    to its component.
    """

    def __init__(
        self,
        leading_names: Sequence[str],
        trailing_names: Sequence[str],
        max_numbered: int,
        suffixes: Sequence[str],
    ) -> None:
        self._shared = frozenset((*leading_names, *trailing_names))
        self._unchanged: set[Formula] = set()
        """Subformulas that contain only common components, and so need no numbering."""
        self._rank = {
            name: i
            for i, name in enumerate(
                (*leading_names, *(f"#{n}" for n in range(max_numbered)), *trailing_names)
            )
        }
        self._suffixes = ["", *suffixes]
        self._manager: BddManager | None = None
        self._edges: dict[Formula, int] = {}

    def canonicalize(self, formula: Formula) -> tuple[Formula, dict[str, str]]:
        """Return the formula with numbered events, and the original name of each."""
        numbers: dict[str, int] = {}
        numbered_events: dict[str, Works] = {}
        gates: dict[Formula, Formula] = {}

        def rename_events(node: Formula) -> Formula:
            if isinstance(node, Works):
                if node.name not in numbered_events:
                    component, space, suffix = node.name.partition(" ")
                    if component in self._shared:
                        return node
                    index = numbers.setdefault(component, len(numbers))
                    numbered_events[node.name] = Works(f"#{index}{space}{suffix}")
                return numbered_events[node.name]
            if node in self._unchanged:
                return node
            if (gate := gates.get(node)) is None:
                operands = tuple(map(rename_events, node.parts))
                if operands == node.parts:
                    self._unchanged.add(node)
                    return node
                gate = gates[node] = (
                    AtLeast(node.k, operands) if isinstance(node, AtLeast) else type(node)(operands)
                )
            return gate

        return rename_events(formula), {number.name: name for name, number in numbered_events.items()}

    def compile(self, shape: Formula) -> CompiledCircuit:
        """Return the diagram of "the shape is false", reusing the gates of earlier shapes.

        Raises
        ------
        TooManyNodes
            The order of appearance does not suit this shape.
        """
        if self._manager is None or self._manager.nodes > _MAX_REUSED_NODES:
            self._manager = BddManager(len(self._rank) * len(self._suffixes), _MAX_NODES)
            self._edges = {}
        # An edge is an integer that refers to a BDD. `edge ^ 1` negates it.
        diagram = self._manager.extract_diagram(self._build_edge(self._manager, shape) ^ 1)
        names = tuple(sorted(list_events(shape), key=self._get_level))
        levels = np.searchsorted([*map(self._get_level, names)], diagram.levels).astype(np.int32)
        module = CompiledModule(
            replace(diagram, levels=levels, variables=len(names)), tuple(range(len(names)))
        )
        return CompiledCircuit(names, (module,))

    def _get_level(self, event: str) -> int:
        component, _, suffix = event.partition(" ")
        return self._rank[component] * len(self._suffixes) + self._suffixes.index(suffix)

    def _build_edge(self, manager: BddManager, node: Formula) -> int:
        if (edge := self._edges.get(node)) is None:
            if isinstance(node, Works):
                edge = manager.variable(self._get_level(node.name)) ^ 1
            else:
                threshold = get_threshold(node)
                operands = [self._build_edge(manager, operand) for operand in reversed(node.parts)]
                if not operands:
                    edge = FALSE_EDGE if threshold else TRUE_EDGE
                elif threshold == 1:
                    edge = apply_gate(manager, len(operands), [operand ^ 1 for operand in operands]) ^ 1
                else:
                    edge = apply_gate(manager, threshold, operands)
            self._edges[node] = edge
        return edge


@lru_cache(maxsize=256)
def compile_service(formula: Formula) -> CompiledCircuit:
    """Compile the service's failure condition. Cached, because rates change more often than structures."""
    return compile_circuit(to_failure_circuit(formula), SolverLimits())


def compile_workload(shapes: ShapeCompiler, service: str, formula: Formula) -> CompiledCircuit:
    """Compile a workload in the order that all workloads share, or else search for an order of its own."""
    with suppress(TooManyNodes):
        return shapes.compile(formula)
    try:
        return compile_circuit(
            to_failure_circuit(formula),
            SolverLimits(_MAX_WORKLOAD_NODES, time.monotonic() + _SEARCH_SECONDS),
        )
    except TooManyNodes, SolverStopped:
        raise TooManyNodes(
            f"{service} is too large to solve exactly: it depends on too many pods that share nodes. "
            "Shorten its `needs`, select another service, or use `simulate`"
        ) from None


def compile_for_topology(topology: Topology, service: str, formula: Formula) -> CompiledCircuit:
    """Compile a service, ordered by machine or location where the general heuristics would fail."""
    if len(events := list_events(formula)) > _MAX_HEURISTIC_EVENTS and any(map(is_restart, events)):
        return _compile_with_restarts(topology, service, formula)
    spans_many_locations = (
        len({machine.place for machine in topology.control_plane}) > _MAX_HEURISTIC_LOCATIONS
    )
    if not spans_many_locations or getattr(topology[service], "role", "") != "mesh":
        return compile_service(formula)
    try:
        return compile_in_order(
            to_failure_circuit(formula),
            order_by_location(topology, list_events(formula)),
            _MAX_MESH_NODES,
        )
    except TooManyNodes:
        raise TooManyNodes(
            f"{service} is too large to solve exactly: the control plane spans too many sites or zones (up to "
            "seven are supported). Select another service, or use `simulate`"
        ) from None


def order_by_location(topology: Topology, names: Iterable[str]) -> list[str]:
    """Order components: each control-plane location with its links, then the links of each other location.

    The diagram then grows linearly with the number of worker sites. The general heuristics miss this order.
    """
    rank: dict[str, int] = {}
    for i, machine in enumerate((*topology.control_plane, *sorted(topology.workers, key=lambda m: m.site))):
        for name in (machine.site, machine.zone, machine.host, machine.name):
            rank.setdefault(name, i)

    def position(name: str) -> tuple[int, int, int]:
        component = topology[name]
        place = component.site if isinstance(component, Uplink) else name
        endpoints = (component.a, component.b) if isinstance(component, Link) else (place, place)
        lower_rank, higher_rank = sorted(rank.get(endpoint, -1) for endpoint in endpoints)
        return higher_rank if higher_rank >= len(topology.control_plane) else -1, lower_rank, higher_rank

    return sorted(names, key=position)


def _compile_with_restarts(topology: Topology, service: str, formula: Formula) -> CompiledCircuit:
    circuit = to_failure_circuit(formula)
    with suppress(TooManyNodes):
        return compile_in_order(circuit, _order_by_machine(topology, circuit.events), _MAX_WORKLOAD_NODES)
    try:
        return compile_circuit(circuit, SolverLimits(_MAX_MESH_NODES, time.monotonic() + _SEARCH_SECONDS))
    except TooManyNodes, SolverStopped:
        raise TooManyNodes(
            f"{service} is too large to solve exactly: it needs many replicas, and has planned restarts. "
            "Lower its `min-ready`, remove its `planned-restarts`, or use `simulate`"
        ) from None


def _order_by_machine(topology: Topology, events: Iterable[str]) -> list[str]:
    """Order events: those of no place, then each place before its first machine, and each restart beside its machine.

    Restarts make every replica appear in two gates. If the general heuristics separate a replica's two events, the
    diagram doubles with each replica.
    """
    machines = sorted(topology.machines, key=lambda machine: (machine.site, machine.zone, machine.host))
    rank = {machine.name: i for i, machine in enumerate(machines)}

    def position(event: str) -> tuple[int, int]:
        name = event.partition(" ")[0] if is_restart(event) else event
        if name not in topology:
            return -1, 0
        component = topology[name]
        members = topology.machines_in(component.site if isinstance(component, Uplink) else name)
        return min((rank[machine.name] for machine in members), default=-1), -len(members)

    return sorted(events, key=position)
