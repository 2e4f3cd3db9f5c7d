"""Choose the client and the server of each sampled request.

Each sample has a fixed order of preference among the replicas of a service, and uses the first that it can reach. It
remembers the replicas that it passed over. A request counts as at least as slow as it would be on any of them, so that
a failure never improves an estimate by removing a slow server.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from meshlab.planning.latency.state import ClusterState, Replica

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.planning.latency.draws import CommonDraws

    Indices = NDArray[np.intp]

UsableNodes = Callable[[str], Collection[str]]
"""Returns the machines of a service that a client on the given machine can use."""
MAX_ORDERED_PREFERENCES = 7
"""After this many replicas, a request takes any usable one. This bounds the work for a large service."""


class Pick(NamedTuple):
    """The replicas that a request considered, and the machine that it uses (empty if it found none)."""

    considered: tuple[Replica, ...]
    machine: str


@dataclass(frozen=True)
class Selection:
    """One end of a hop. Sample i uses ``picks[index[i]]``."""

    picks: list[Pick]
    index: Indices

    def pair_with(self, other: Selection) -> tuple[list[tuple[Pick, Pick]], Indices]:
        """Return the distinct pairs of picks, and each sample's position among them."""
        codes, index = _group(self.index * len(other.picks) + other.index)
        pairs = (divmod(code, len(other.picks)) for code in codes)
        return [(self.picks[ours], other.picks[theirs]) for ours, theirs in pairs], index


def select_clients(state: ClusterState, machines: Sequence[str], draws: CommonDraws) -> Selection:
    """Spread the samples evenly over client machines.

    The clients of a stopped machine carry on from the same place in the network, as long as one of the machines at that
    site runs. Dropping them would make the loss of distant clients look like an improvement.
    """
    import numpy as np

    sites = [state.topology.machine(name).site for name in machines]
    running_sites = {site for name, site in zip(machines, sites, strict=True) if state.running(name)}
    picks = [
        Pick((Replica("", name, name),), name if site in running_sites else "")
        for name, site in zip(machines, sites, strict=True)
    ]
    return Selection(picks, draws.create_generator("client").permutation(np.arange(draws.count) % len(picks)))


def select_replicas(
    state: ClusterState,
    replicas: Sequence[Replica],
    draws: CommonDraws,
    *,
    clients: Selection | None = None,
    preferred: Indices | None = None,
    remember_skipped: bool = True,
    usable_nodes: UsableNodes | None = None,
) -> Selection:
    """Send each sample to a replica that serves and, if there are `clients`, that its client reaches.

    `preferred` is each sample's first choice, by default a random one. A sample stays within the service of its first
    choice. Without `remember_skipped`, a pick considers only the replica that it uses, at its current place.
    """
    import numpy as np

    if not replicas:
        return Selection([Pick((), "")], np.zeros(draws.count, dtype=np.intp))
    rng = draws.create_generator("replica")
    ring = rng.permutation(len(replicas)).tolist()
    ring_positions = {replica: position for position, replica in enumerate(ring)}
    reverses = rng.integers(2, size=draws.count)
    first_choices = rng.integers(len(replicas), size=draws.count) if preferred is None else preferred
    client_index = 0 if clients is None else clients.index
    codes, index = _group((client_index * len(replicas) + first_choices) * 2 + reverses)

    def iter_preferences(first: int, step: int) -> Iterator[Replica]:
        for offset in range(len(ring)):
            replica = replicas[ring[(ring_positions[first] + step * offset) % len(ring)]]
            if replica.service == replicas[first].service:
                yield replica

    def is_usable(client_machine: str, replica: Replica) -> bool:
        if usable_nodes and client_machine and replica.current not in usable_nodes(client_machine):
            return False
        return bool(replica.current) and (
            not client_machine or state.connected(client_machine, replica.current)
        )

    @cache
    def list_usable(client_machine: str, service: str) -> list[Replica]:
        return [r for r in replicas if r.service == service and is_usable(client_machine, r)]

    def search(client_machine: str, first: int, step: int) -> Pick:
        considered = []
        for replica in islice(iter_preferences(first, step), MAX_ORDERED_PREFERENCES):
            considered.append(replica)
            if is_usable(client_machine, replica):
                return Pick(tuple(considered), replica.current)
        if usable := list_usable(client_machine, replicas[first].service):
            replica = usable[first % len(usable)]
            return Pick((*considered, replica), replica.current)
        return Pick(tuple(considered), "")

    positions: dict[Pick, int] = {}
    position_by_code = []
    for code in codes:
        client_number, first = divmod(code // 2, len(replicas))
        step = -1 if code % 2 else 1
        client = Pick((), "") if clients is None else clients.picks[client_number]
        pick = search(client.machine, first, step)
        if not remember_skipped:
            replica = pick.considered[-1]
            pick = Pick((replica._replace(usual=pick.machine or replica.usual),), pick.machine)
        else:
            # Under fewer failures, the request would have come from a client that it has now passed over.
            for machine in (
                replica.usual for replica in client.considered if replica.usual != client.machine
            ):
                considered = search(machine, first, step).considered
                pick = Pick(max(pick.considered, considered, key=len), pick.machine)
        position_by_code.append(positions.setdefault(pick, len(positions)))
    return Selection(list(positions), np.array(position_by_code, dtype=np.intp)[index])


def list_machine_pairs(client: Pick, server: Pick) -> list[tuple[str, str]]:
    """Return the (client, server) machines whose slowest path a request is charged, before and after rescheduling."""
    pairs = []
    for source in client.considered:
        for target in server.considered:
            pairs.append((source.usual, target.usual))
            pairs.append((source.current or source.usual, target.current or target.usual))
    return list(dict.fromkeys(pairs))


def _group(codes: Indices) -> tuple[list[int], Indices]:
    """Return the distinct codes in ascending order, and the position of each code among them."""
    import numpy as np

    if codes.max() > 4 * len(codes):
        distinct, index = np.unique(codes, return_inverse=True)
        return distinct.tolist(), index
    is_present = np.bincount(codes) > 0  # several times faster than sorting
    return np.flatnonzero(is_present).tolist(), (np.cumsum(is_present) - 1)[codes]
