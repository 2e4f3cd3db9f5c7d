"""Merge the replicas that get equal requests, so that a steady state costs the same for any number of them.

Equal replicas that begin with equal queues stay equal. A simulation cannot merge them, since each has its own past.
"""

from collections import Counter, defaultdict
from collections.abc import Hashable
from dataclasses import replace
from typing import NamedTuple

from meshlab.simulate.requests.routes import Route, Routing


class MergedRouting(NamedTuple):
    """A `routing` to the first of each set of equal replicas, which stands in for all their `machines` and `queues`."""

    routing: Routing
    machines: dict[str, str]
    queues: dict[str, str]


def merge_equal_replicas(routing: Routing) -> MergedRouting:
    """Return a routing with one route from each origin to each set of equal replicas."""
    traits: dict[str, list[Hashable]] = defaultdict(list)
    replica_queues: dict[str, str] = {}
    for origin, routes in enumerate(routing.routes):
        for route in routes:
            traits[route.machine].append((origin, _describe(route, routing)))
            if route.queues:
                replica_queues[route.machine] = route.queues[-1]
    first: dict[Hashable, str] = {}
    machines = {machine: first.setdefault(tuple(own), machine) for machine, own in traits.items()}
    queues = {name: name for name in routing.servers}
    queues |= {name: replica_queues[machines[machine]] for machine, name in replica_queues.items()}
    counts = Counter(machines.values())
    merged_routes = tuple(
        tuple(_multiply(route, counts[route.machine]) for route in routes if route.machine in counts)
        for routes in routing.routes
    )
    servers = {name: server for name, server in routing.servers.items() if queues[name] == name}
    return MergedRouting(replace(routing, routes=merged_routes, servers=servers), machines, queues)


def _describe(route: Route, routing: Routing) -> Hashable:
    """Return what a route has in common with those to equal replicas."""
    if not route.queues:
        return route.share, route.failure, route.is_unresponsive
    *channels, replica = route.queues
    return route.share, route.errors, route.path, route.probe, routing.servers[replica], *channels


def _multiply(route: Route, replicas: int) -> Route:
    # Rounding removes the error of floating-point sums, so that equal routings are recognised.
    return route._replace(share=float(f"{route.share * replicas:.12g}"), replicas=replicas)
