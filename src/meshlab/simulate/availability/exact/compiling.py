"""Compile a service's formula to decision diagrams, in a variable order that keeps them small."""

import time
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache

from meshlab.model import Link, Topology
from meshlab.model.components import Uplink
from meshlab.simulate.availability.diagrams.bdd import SolverStopped, TooManyNodes
from meshlab.simulate.availability.diagrams.compiler import (
    CompiledCircuit,
    SolverLimits,
    compile_circuit,
    compile_in_order,
)
from meshlab.simulate.availability.exact.shapes import ShapeCompiler
from meshlab.simulate.availability.trees.formula import Formula, list_events, to_failure_circuit
from meshlab.simulate.availability.trees.restarts import is_restart

_MAX_HEURISTIC_LOCATIONS = 3
"""With more control-plane locations than this, mesh events are ordered by location instead of heuristically."""
_MAX_HEURISTIC_EVENTS = 60
"""With more events than this, those of a chain with planned restarts are ordered by machine."""
_MAX_WORKLOAD_NODES = 2_000_000
_SEARCH_SECONDS = 30.0
"""Time limit for compiling one workload when the shared variable order does not suit it."""
_MAX_MESH_NODES = 20_000_000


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
