"""Cache a value that is derived from a topology for as long as the topology exists."""

import weakref
from collections.abc import Callable

from meshlab.model.topology import Topology


def cache_per_topology[T](build: Callable[[Topology], T]) -> Callable[[Topology], T]:
    """Return `build` with a cache. Its result must not refer to the topology, or neither is ever freed."""
    # Keyed by identity, because hashing a large topology is slow.
    cache: dict[int, T] = {}

    def get(topology: Topology) -> T:
        if id(topology) not in cache:
            cache[id(topology)] = build(topology)
            weakref.finalize(topology, cache.pop, id(topology), None)
        return cache[id(topology)]

    return get
