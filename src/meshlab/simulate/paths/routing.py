"""Choose the client and the server of each sampled request.

A sample is one simulated request. The same random numbers are used with and without failures, so sample i is the same
request in both. A `Replica` has a `usual` machine, where it runs without failures, and a `current` one, which is empty
while it does not serve.

The replicas are shuffled into a ring. Each sample starts at its first choice, walks the ring in its own direction, and
uses the first replica that it can reach. It remembers the replicas that it passed over. A request counts as at least as
slow as it would be on any of them, so that a failure never improves an estimate by removing a slow server.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from meshlab.simulate.paths.state import ClusterState, Replica

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.simulate.paths.draws import CommonDraws

    Indices = NDArray[np.intp]

UsableNodes = Callable[[str], Collection[str]]
"""Returns the machines of a service that a client on the given machine can use."""
MAX_ORDERED_PREFERENCES = 7
"""After this many replicas, a request takes any usable one. This bounds the work for a large service."""


class Pick(NamedTuple):
    """The replicas that a request considered, and the machine that it uses (empty if it found none)."""

    considered: tuple[Replica, ...]
    machine: str


_NO_PICK = Pick(considered=(), machine="")


class _Walk(NamedTuple):
    """Samples with the same client pick, first choice of replica and direction in the ring (1 or -1) pick alike."""

    client_number: int
    first_choice: int
    direction: int


@dataclass(frozen=True)
class Selection:
    """The clients, or the servers, of all samples. Few picks are distinct, so sample i uses ``picks[index[i]]``."""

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
    picks = []
    for name, site in zip(machines, sites, strict=True):
        client = Replica(service="", usual=name, current=name)
        picks.append(Pick(considered=(client,), machine=name if site in running_sites else ""))
    round_robin = np.arange(draws.count) % len(picks)
    return Selection(picks, draws.create_generator("client").permutation(round_robin))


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
        return Selection([_NO_PICK], np.zeros(draws.count, dtype=np.intp))
    rng = draws.create_generator("replica")
    ring = _Ring(state, replicas, rng.permutation(len(replicas)).tolist(), usable_nodes)
    is_reversed = rng.integers(2, size=draws.count)
    first_choices = rng.integers(len(replicas), size=draws.count) if preferred is None else preferred
    client_numbers = 0 if clients is None else clients.index
    walks, walk_index = _group_walks(client_numbers, first_choices, is_reversed, len(replicas))

    pick_numbers: dict[Pick, int] = {}
    pick_number_by_walk = []
    for client_number, first_choice, direction in walks:
        client = _NO_PICK if clients is None else clients.picks[client_number]
        pick = ring.search(client.machine, first_choice, direction)
        if remember_skipped:
            # Under fewer failures, the request would have come from a client that it has now passed over.
            for other_client in client.considered:
                if other_client.usual != client.machine:
                    other_pick = ring.search(other_client.usual, first_choice, direction)
                    pick = Pick(max(pick.considered, other_pick.considered, key=len), pick.machine)
        else:
            last = pick.considered[-1]
            at_current_place = last._replace(usual=pick.machine or last.usual)
            pick = Pick((at_current_place,), pick.machine)
        pick_number_by_walk.append(pick_numbers.setdefault(pick, len(pick_numbers)))
    return Selection(list(pick_numbers), np.array(pick_number_by_walk, dtype=np.intp)[walk_index])


@dataclass
class _Ring:
    """The replicas in a random `order`, which lists their numbers. An empty client machine stands for no client."""

    state: ClusterState
    replicas: Sequence[Replica]
    order: list[int]
    usable_nodes: UsableNodes | None

    def __post_init__(self) -> None:
        self._positions = {number: position for position, number in enumerate(self.order)}
        self._usable: dict[tuple[str, str], list[Replica]] = {}

    def search(self, client_machine: str, first_choice: int, direction: int) -> Pick:
        """Walk from the replica numbered `first_choice` to the first one that the client can use."""
        considered = []
        for replica in islice(self._walk(first_choice, direction), MAX_ORDERED_PREFERENCES):
            considered.append(replica)
            if self._is_usable(client_machine, replica):
                return Pick(tuple(considered), replica.current)
        if usable := self._list_usable(client_machine, self.replicas[first_choice].service):
            replica = usable[first_choice % len(usable)]
            return Pick((*considered, replica), replica.current)
        return Pick(tuple(considered), machine="")

    def _walk(self, first_choice: int, direction: int) -> Iterator[Replica]:
        service = self.replicas[first_choice].service
        start = self._positions[first_choice]
        for offset in range(len(self.order)):
            position = (start + direction * offset) % len(self.order)
            replica = self.replicas[self.order[position]]
            if replica.service == service:
                yield replica

    def _is_usable(self, client_machine: str, replica: Replica) -> bool:
        if not client_machine:
            return bool(replica.current)
        if self.usable_nodes and replica.current not in self.usable_nodes(client_machine):
            return False
        return bool(replica.current) and self.state.connected(client_machine, replica.current)

    def _list_usable(self, client_machine: str, service: str) -> list[Replica]:
        key = (client_machine, service)
        if key not in self._usable:
            members = (replica for replica in self.replicas if replica.service == service)
            self._usable[key] = [replica for replica in members if self._is_usable(client_machine, replica)]
        return self._usable[key]


def _group_walks(
    client_numbers: Indices | int, first_choices: Indices, is_reversed: Indices, replica_count: int
) -> tuple[list[_Walk], Indices]:
    """Return the distinct walks, and each sample's position among them. One integer per walk makes this fast."""
    codes, index = _group((client_numbers * replica_count + first_choices) * 2 + is_reversed)
    walks = []
    for code in codes:
        client_number, first_choice = divmod(code // 2, replica_count)
        walks.append(_Walk(client_number, first_choice, direction=-1 if code % 2 else 1))
    return walks, index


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

    if codes.max() > 4 * len(codes):  # too sparse for a table of all codes
        distinct, index = np.unique(codes, return_inverse=True)
        return distinct.tolist(), index
    is_present = np.bincount(codes) > 0  # several times faster than sorting
    return np.flatnonzero(is_present).tolist(), (np.cumsum(is_present) - 1)[codes]
