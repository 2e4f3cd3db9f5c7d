"""Follow the samples of one kind of request through a cluster, hop by hop.

A sample is one simulated request, and each hop adds one array with the seconds of every sample. A failed sample takes
infinitely long. Each stage draws from its own random stream, so a sample is the same request at any load and under any
failure.

A `Selection` says where each sample is: sample i uses ``picks[index[i]]``. A pick has the machine that it uses, and the
replicas that it `considered` on the way. A request is charged the slowest of those, so no failure speeds it up.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from meshlab.base.units import humanize_duration
from meshlab.model import Distribution, RaftGroup
from meshlab.model.chains.load import FULL
from meshlab.model.tables.loading import load_latency_table
from meshlab.simulate.input_samples import DEFAULT_SAMPLE_COUNT
from meshlab.simulate.paths.commit import find_followers, sample_replication
from meshlab.simulate.paths.draws import CommonDraws
from meshlab.simulate.paths.hops import Hop, Kind, Latency, latency_of
from meshlab.simulate.paths.network import Connection, HopTraffic, Network
from meshlab.simulate.paths.notes import describe_black_holes, describe_connections
from meshlab.simulate.paths.queueing import MAX_UTILISATION, Queue
from meshlab.simulate.paths.routing import (
    Selection,
    UsableNodes,
    list_machine_pairs,
    select_clients,
    select_replicas,
)

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

    from meshlab.simulate.paths.state import ClusterState, Replica

    Samples = NDArray[np.float64]
    Indices = NDArray[np.intp]

_MIN_QUEUED_UTILISATION = 0.01
"""Links and interfaces that are less busy than this add no queueing delay."""


@dataclass(frozen=True)
class RequestOptions:
    """How to sample a request.

    Attributes
    ----------
    load
        Requests per second, with Poisson arrivals.
    payload_bytes
        The sizes of the request and of the response; None for the request's default.
    timeout_s
        The client's timeout; None for the request's default.
    actual_paths
        Charge a redirected request only for the path that it takes, so that a failure may speed it up.
    at_peak
        Without a `load`, a chain serves the peak rate of the spec instead of being idle.
    origin
        The group of users, site or machine that calls; empty for the usual callers.
    """

    load: float = 0.0
    payload_bytes: tuple[float, float] | None = None
    timeout_s: float | None = None
    samples: int = DEFAULT_SAMPLE_COUNT
    seed: int = 0
    actual_paths: bool = False
    at_peak: bool = False
    origin: str = ""


class RequestTrace:
    """The hops of one kind of request so far, for all samples.

    ``most`` is the load at which the first stage saturates, or NaN if a limit is unknown. ``saturated`` names a stage
    that is saturated. ``failed_fraction`` is the exact share that fails; None if only the samples give it.
    """

    def __init__(self, request: str, state: ClusterState, options: RequestOptions) -> None:
        import numpy as np

        self.request = request
        self.state = state
        self.topology = state.topology
        self.options = options
        self.table = load_latency_table()
        default_bytes = self.get_distribution("request-bytes").mean
        self.payload_bytes = options.payload_bytes or (default_bytes, default_bytes)
        self.hops: list[Hop] = []
        self.most = math.inf
        self.has_unknown_limit = False
        self.saturated = ""
        self.failed_fraction: float | None = None
        self.notes: list[str] = []
        self.causes: Counter[str] = Counter()
        self.connections: dict[Connection, None] = {}
        """The connections that the hops use, in order."""
        self._stage_count = 0
        self._network = Network(state)
        self._draws = CommonDraws(f"{options.seed}/{request}", options.samples)
        self._failed = np.zeros(options.samples, dtype=bool)
        self._backlogged = np.zeros(options.samples, dtype=bool)

    def summarize(self) -> Latency:
        """Return the quantiles and failures of the hops so far."""
        options = self.options
        method = f"{options.samples} samples, seed {options.seed}"
        # A limit that the load exceeds is worth reporting, even if an unknown one may be lower.
        most = math.nan if self.has_unknown_limit and not self.saturated else self.most
        latency = latency_of(
            self.request, options.load, self.hops, most=most, saturated=self.saturated, method=method
        )
        causes = tuple(cause for cause, _ in self.causes.most_common())
        failing = latency.failing if self.failed_fraction is None else self.failed_fraction
        return replace(latency, failing=failing, causes=causes, notes=self.list_notes())

    def list_notes(self) -> tuple[str, ...]:
        """Return what the hops so far assume or leave out."""
        black_holes = describe_black_holes(self.topology) if self.causes else []
        return tuple(
            dict.fromkeys((*black_holes, *self.notes, *describe_connections(self.topology, self.connections)))
        )

    def sum_hops(self, first: int = 0) -> Samples:
        """Return each sample's total seconds, from the hop with index `first` onwards."""
        import numpy as np

        return np.asarray(np.sum([hop.seconds for hop in self.hops[first:]], axis=0))

    def get_distribution(self, quantity: str) -> Distribution:
        """Return a row of ``data/latency.csv``."""
        row = self.table[quantity]
        return Distribution.triangular(row.low, row.mid, row.high, row.source)

    def sample_quantity(self, quantity: str) -> Samples:
        return self.begin_stage().sample(quantity, self.get_distribution(quantity))

    def add_hop(self, name: str, kind: Kind, seconds: Samples, source: str = "") -> None:
        import numpy as np

        self.hops.append(Hop(name, kind, np.where(self._failed, np.inf, seconds), source))

    def fail(self, cause: str, samples: NDArray[np.bool_] | bool = True) -> None:
        """Fail some samples, or all. Only the first failure of a sample counts as its cause."""
        newly_failed = samples & ~self._failed
        if newly_failed.any():
            self.causes[cause] += int(newly_failed.sum())
            self._failed |= newly_failed
            if self.hops:
                self.hops[-1].seconds[newly_failed] = math.inf

    def require(self, service: str) -> None:
        """Fail every sample if a service is unavailable."""
        if not self.state.is_available(service):
            self.fail(f"{service} is unavailable")

    @contextmanager
    def limit_time(self, timeout_s: float, owner: str) -> Iterator[None]:
        """Fail the samples that spend longer than a timeout in the hops of the block.

        The backlog of a saturated stage grows until it reaches this timeout, so its other samples just meet it.
        """
        import numpy as np

        first = len(self.hops)
        yield
        if self._backlogged.any():
            spare_s = np.maximum(timeout_s * (1 - 1e-9) - self.sum_hops(first), 0.0)
            self.add_hop(f"{self.saturated}, backlog", "queue", np.where(self._backlogged, spare_s, 0.0))
            self._backlogged[:] = False
        self.fail(f"{owner} times out after {humanize_duration(timeout_s)}", self.sum_hops(first) > timeout_s)

    @contextmanager
    def limit_client_time(self, quantity: str) -> Iterator[None]:
        """Apply the client's timeout, which is by default a row of ``data/latency.csv``."""
        with self.limit_time(self.options.timeout_s or self.table[quantity].mid, "the client"):
            yield

    def select_clients(self, machines: Sequence[str]) -> Selection:
        """Choose each sample's client among machines, or among those of the `origin` that the options name."""
        if self.options.origin:
            machines = [machine.name for machine in self.topology.machines_in(self.options.origin)]
        clients = select_clients(self.state, machines, self._draws)
        causes = [
            "" if pick.machine else f"every client in {self.topology.machine(name).site} is down"
            for name, pick in zip(machines, clients.picks, strict=True)
        ]
        self.fail_groups(causes, clients.index)
        return clients

    def select_replicas(
        self,
        replicas: Sequence[Replica],
        clients: Selection | None = None,
        preferred: Indices | None = None,
        usable_nodes: UsableNodes | None = None,
    ) -> Selection:
        """Choose each sample's server, and fail the samples that find none."""
        servers = select_replicas(
            self.state,
            replicas,
            self.begin_stage(),
            clients=clients,
            preferred=preferred,
            remember_skipped=not self.options.actual_paths,
            usable_nodes=usable_nodes,
        )
        if all(pick.machine for pick in servers.picks):
            return servers
        serving = {replica.service for replica in replicas if replica.current}
        pairs, index = (clients or servers).pair_with(servers)
        causes = []
        for client, server in pairs:
            service = server.considered[0].service if server.considered else ""
            if server.machine:
                causes.append("")
            elif client.machine and service in serving:
                causes.append(
                    f"no network path from {self.topology.machine(client.machine).place} to {service}"
                )
            elif service in self.topology and self.topology[service].kind == "machine":
                causes.append(f"{service} is down")
            else:
                causes.append(f"{service or 'the service'} is unavailable")
        self.fail_groups(causes, index)
        return servers

    def fail_groups(self, causes: list[str], index: Indices) -> None:
        """Fail sample i with ``causes[index[i]]``, unless that is empty."""
        import numpy as np

        for cause in dict.fromkeys(filter(None, causes)):
            self.fail(cause, np.array([other == cause for other in causes])[index])

    def call(
        self,
        name: str,
        clients: Selection,
        replicas: Sequence[Replica],
        *,
        between_pods: bool = False,
        preferred: Indices | None = None,
        usable_nodes: UsableNodes | None = None,
    ) -> Selection:
        """Add the hop of a request to one of `replicas` and of its response. Return the servers."""
        import numpy as np

        servers = self.select_replicas(replicas, clients, preferred, usable_nodes)
        draws = self.begin_stage()
        if self._failed.all():
            self.add_hop(name, "network", np.zeros(self.options.samples))
            return servers
        routes, route_index = clients.pair_with(servers)
        fractions = (np.bincount(route_index) / len(route_index)).tolist()
        routes_by_connection: dict[Connection, set[int]] = defaultdict(set)
        traffic = HopTraffic(self.topology, self.payload_bytes)
        for route, (client, server) in enumerate(routes):
            for machines in list_machine_pairs(client, server):
                if connection := self._network.find_connection(*machines, between_pods):
                    routes_by_connection[connection].add(route)
                    traffic.add(route, fractions[route], machines, connection)
        request_draws, response_draws = draws.branch("request"), draws.branch("response")
        request_bytes, response_bytes = self.payload_bytes
        seconds = np.zeros(self.options.samples)
        for connection, connection_routes in routes_by_connection.items():
            samples = np.flatnonzero(_mark_samples(connection_routes, len(routes), route_index))
            round_trip = connection.request.sample_delivery(request_bytes, request_draws, samples)
            round_trip += connection.response.sample_delivery(response_bytes, response_draws, samples)
            seconds[samples] = np.maximum(seconds[samples], round_trip)
        self.connections.update(dict.fromkeys(routes_by_connection))
        self.add_hop(name, "network", seconds)
        self._add_network_wait(name, traffic, len(routes), route_index, draws)
        return servers

    def _add_network_wait(
        self, name: str, traffic: HopTraffic, route_count: int, route_index: Indices, draws: CommonDraws
    ) -> None:
        """Add each sample's longest wait for a link or an interface, each of which is an M/D/1 queue."""
        import numpy as np

        waits = []
        for channel in traffic.channels.values():
            self.most = min(self.most, 1 / channel.busy_s)
            utilisation = min(self.options.load * channel.busy_s, MAX_UTILISATION)
            if utilisation < _MIN_QUEUED_UTILISATION:
                continue
            uses_channel = _mark_samples(channel.routes, route_count, route_index)
            self.limit_rate(channel.name, 1 / channel.busy_s, uses_channel)
            queue = Queue(1, channel.message_s, variation=0.0)
            wait = queue.sample(utilisation / channel.message_s, draws.count, draws.create_generator("queue"))
            waits.append(np.where(uses_channel, wait, 0.0))
        if waits:
            self.add_hop(f"{name}, waiting", "queue", np.max(waits, axis=0))

    def call_leader(
        self, name: str, members: Selection, group: RaftGroup, between_pods: bool = False
    ) -> Selection:
        """Add the hop from members of a Raft group to its leader. Unless it is known, the voters lead in turn."""
        import numpy as np

        known_leader = self.state.find_leader(group)
        preferred = np.arange(self.options.samples) % len(group.voters)
        if known_leader in group.voters:
            preferred[:] = group.voters.index(known_leader)
        leaders = self.state.list_leaders(group)
        return self.call(name, members, leaders, between_pods=between_pods, preferred=preferred)

    def process(self, name: str, quantity: str, limit: float) -> None:
        """Add the wait for a stage that serves `limit` requests per second, and the work itself."""
        work = self.get_distribution(quantity)
        self.limit_rate(name, limit)
        draws = self.begin_stage()
        if self.options.load:
            rate = min(self.options.load, MAX_UTILISATION * limit)
            waits = Queue.from_limit(limit, work).sample(rate, draws.count, draws.create_generator("queue"))
            self.add_hop(f"{name}, waiting", "queue", waits)
        self.add_hop(name, "processor", self.sample_quantity(quantity), work.source)

    def commit(
        self, group: RaftGroup, leaders: Selection, writes_per_entry: Distribution | None = None
    ) -> None:
        """Add the commit of the request by a quorum, under the leaders that `call_leader` returned."""
        import numpy as np

        load = self.options.load
        entry_bytes, _ = self.payload_bytes
        # Each leader needs one sequence of commits, as long as its share of the samples.
        stride = 1 if self.state.find_leader(group) in group.voters else len(group.voters)
        positions = np.arange(self.options.samples) // stride
        waits, commits = np.zeros((2, self.options.samples))
        stage_draws = self.begin_stage()
        for leader in group.voters:
            considers_leader = [
                any(replica.usual == leader for replica in pick.considered) for pick in leaders.picks
            ]
            samples = np.flatnonzero(np.array(considers_leader)[leaders.index])
            if not len(samples):
                continue
            self._limit_replication_rate(group, leader)
            draws = stage_draws.branch(leader, int(positions[-1]) + 1)
            replication = sample_replication(
                self._network,
                group,
                leader,
                draws,
                entry_bytes=entry_bytes,
                writes_per_entry=writes_per_entry,
                message_gap_s=1 / load if load else math.inf,
            )
            if load:
                arrivals = np.cumsum(draws.create_generator("arrivals").exponential(1 / load, draws.count))
                wait, commit = replication.commit_under_load(arrivals)
            else:
                wait, commit = np.zeros(draws.count), replication.commit_at_rest()
            # A sample that has considered several leaders keeps the slowest commit.
            is_slower = (wait + commit)[positions[samples]] > (waits + commits)[samples]
            slower = samples[is_slower]
            waits[slower], commits[slower] = wait[positions[slower]], commit[positions[slower]]
        if load:
            self.add_hop(f"{group.name}, waiting for the batch", "queue", waits)
        slowest_fsync_s = max(self.topology.machine(voter).fsync.mean for voter in group.voters)
        source = f"fsync mean {slowest_fsync_s:.2g} s"
        self.add_hop(f"{group.name} quorum (disks and network)", "quorum", commits, source)

    def _limit_replication_rate(self, group: RaftGroup, leader: str) -> None:
        """Limit the load to what the leader can send to the slowest follower that a quorum needs."""
        followers, quorum = find_followers(self._network, group, leader)
        self.connections.update(dict.fromkeys(followers.values()))
        paths = [connection.request.tcp for connection in followers.values()]
        entry_bytes, _ = self.payload_bytes
        rates = sorted((path.rate_bps / path.count_wire_bits(entry_bytes) for path in paths), reverse=True)
        needed_followers = quorum - 1
        if needed_followers > 0:
            self.limit_rate(f"{group.name} replication", rates[needed_followers - 1])

    def limit_rate(self, stage: str, max_rate: float, samples: NDArray[np.bool_] | bool = True) -> None:
        """Fail the requests that exceed a stage's limit. The others wait in its backlog; see `limit_time`.

        All stages drop the same samples first, so the narrowest one decides how many fail.
        """
        self.most = min(self.most, max_rate)
        if self.options.load > max_rate * FULL and (samples & ~self._failed).any():
            self.saturated = self.saturated or stage
            self._backlogged |= samples
            is_dropped = self._draws.stratified("overload") > max_rate / self.options.load
            self.fail(f"{stage} is saturated", samples & is_dropped)

    def begin_stage(self) -> CommonDraws:
        """Return the draws of the next stage. The stages of a request do not depend on the load or on failures."""
        self._stage_count += 1
        return self._draws.branch(str(self._stage_count))


def _mark_samples(routes: set[int], route_count: int, route_index: Indices) -> NDArray[np.bool_]:
    """Return whether each sample takes one of the routes."""
    import numpy as np

    is_wanted = np.zeros(route_count, dtype=bool)
    is_wanted[list(routes)] = True
    return is_wanted[route_index]
