"""Cache a value that is derived from a topology for as long as the topology exists."""

import weakref
from collections.abc import Callable

from meshlab.model.topology import Topology


def cache_per_topology[T, *Args](build: Callable[[Topology, *Args], T]) -> Callable[[Topology, *Args], T]:
    """Return `build` with a cache. Its result must not refer to the topology, or neither is ever freed."""
    # Keyed by identity, because hashing a large topology is slow.
    caches: dict[int, dict[tuple[*Args], T]] = {}

    def get(topology: Topology, *args: *Args) -> T:
        try:
            return caches[id(topology)][args]
        except KeyError:
            pass
        if id(topology) not in caches:
            caches[id(topology)] = {}
            weakref.finalize(topology, caches.pop, id(topology), None)
        result = caches[id(topology)][args] = build(topology, *args)
        return result

    return get
