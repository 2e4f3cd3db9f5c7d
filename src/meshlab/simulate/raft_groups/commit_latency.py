"""A queueing model of etcd put latency, with batching and synchronous writes. Each client sends its next put
only after the previous one has completed.

It follows etcd's commit path (server/etcdserver/raft.go, raft/node.go). The leader collects all new proposals,
replies to committed ones, and sends the batch to its followers while writing it locally. The next batch starts
when that write completes. Followers acknowledge after their own write. An entry commits once a quorum has
persisted it. Its client gets the reply at the start of the next batch, or immediately if the leader is idle.

In validation runs, members and clients share one machine and compete for its CPUs (:class:`SharedMachine`).
Only the queueing time is added, because each step's cost already includes its own CPU time.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from meshlab.simulate.raft_groups.cpu_contention import BatchingLoop, CpuPool, TimedCallback, do_nothing

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

DurationSampler = Callable[[], float]


@dataclass(frozen=True)
class SharedMachine:
    """A machine that runs all members, one client process and one relay process.

    Costs are in CPU seconds:

    - ``client``: per put in the client process.
    - ``serve``: per request in the leader, excluding the log.
    - ``store``: per entry in each member, to log and apply it.
    - ``message``, ``kernel``, ``relay``: per peer message at either end, in the kernel and in the relay.

    ``turn`` is the scheduler's time slice, and ``choose(n)`` picks the next of n tasks. ``pace(time)`` is the
    relative CPU speed, normally 1.
    """

    processors: int
    turn: float
    choose: Callable[[int], int]
    pace: Callable[[float], float]
    client: float
    serve: float
    store: float
    message: float
    kernel: float = 0.0
    relay: float = 0.0


@dataclass(frozen=True)
class CommitCosts:
    """Samplers for the duration of each step, in seconds.

    ``overhead`` is a client's round trip without disk time, ``fsync`` a synchronous write, and ``hop`` the
    one-way delay between members. If ``shared`` is None, there is no CPU contention.
    """

    overhead: DurationSampler
    fsync: DurationSampler
    hop: DurationSampler
    shared: SharedMachine | None = None


@dataclass
class _LogProgress:
    """The last index that a member has received and persisted, and whether it is writing."""

    received: int = 0
    written: int = 0
    busy: bool = False


class CommitPath:
    """A simulation of one Raft group and its writing clients."""

    def __init__(self, members: int, clients: int, costs: CommitCosts, *, pause: float = 0.0) -> None:
        if members < 1 or clients < 1:
            raise ValueError("a Raft group needs at least one member and one writer")
        self.quorum = members // 2 + 1
        self.costs = costs
        self.pause = pause
        """Seconds that a client waits between a reply and its next put."""
        self.logs = [_LogProgress() for _ in range(members)]  # index 0 is the leader
        self.match = [0] * members
        """The last index that the leader knows each member to have persisted."""
        self.replied_count = 0
        self.pruned_count = 0
        self.pending_puts: list[tuple[int, float, float]] = []  # (client, start time, return delay)
        self._cpu = _SharedCpu(costs.shared, self._schedule) if costs.shared is not None else _UnlimitedCpu()
        self._queue: list[tuple[float, int, TimedCallback]] = []
        self._count = 0
        self._latencies: list[float] = []
        for client in range(clients):
            self._schedule(client * 1e-5, self._make_put(client))

    def run(self, puts: int) -> NDArray[np.float64]:
        """Return the latencies of ``puts`` puts in seconds, in order of completion."""
        import numpy as np

        while len(self._latencies) < puts:
            time, _, action = heapq.heappop(self._queue)
            action(time)
        return np.asarray(self._latencies[:puts])

    def _schedule(self, time: float, action: TimedCallback) -> None:
        self._count += 1
        heapq.heappush(self._queue, (time, self._count, action))

    def _make_put(self, client: int) -> TimedCallback:
        def begin(now: float) -> None:
            one_way_s = self.costs.overhead() / 2

            def propose(time: float) -> None:
                self.pending_puts.append((client, now, one_way_s))
                self.logs[0].received += 1
                self._start_leader_batch(time)

            def arrive(time: float) -> None:
                self._cpu.intake(time, propose)

            self._cpu.client(now, lambda time: self._schedule(time + one_way_s, arrive))

        return begin

    def _start_leader_batch(self, now: float) -> None:
        leader = self.logs[0]
        if leader.busy:
            return
        self._reply_to_committed(now)
        if leader.received == leader.written:
            return
        size = leader.received - leader.written
        last_index = leader.received
        leader.busy = True

        def on_start(time: float) -> None:
            for follower in range(1, len(self.logs)):
                self._send(time, (0, follower), self._make_append(follower, last_index))
            self._schedule(time + self.costs.fsync(), on_written)

        def on_written(time: float) -> None:
            leader.busy = False
            leader.written = last_index
            self.match[0] = last_index
            self._start_leader_batch(time)

        self._cpu.log(now, size, len(self.logs) - 1, 0, on_start)

    def _send(self, now: float, endpoints: tuple[int, int], arrive: TimedCallback) -> None:
        """Send a message to another member."""
        self._cpu.relay(now, endpoints, lambda time: self._schedule(time + self.costs.hop(), arrive))

    def _make_append(self, follower: int, last_index: int) -> TimedCallback:
        def arrive(now: float) -> None:
            self.logs[follower].received = max(self.logs[follower].received, last_index)
            self._start_follower_batch(follower, now)

        return arrive

    def _start_follower_batch(self, follower: int, now: float) -> None:
        log = self.logs[follower]
        if log.busy or log.received == log.written:
            return
        size = log.received - log.written
        last_index = log.received
        log.busy = True

        def on_written(time: float) -> None:
            log.busy = False
            log.written = last_index
            self._cpu.state(time, size)
            self._send(time, (follower, 0), on_response)
            self._start_follower_batch(follower, time)

        def on_response(time: float) -> None:
            self._cpu.message(time, lambda ack_time: self._record_ack(follower, last_index, ack_time))

        self._cpu.log(now, size, 2, size, lambda time: self._schedule(time + self.costs.fsync(), on_written))

    def _record_ack(self, follower: int, last_index: int, now: float) -> None:
        self.match[follower] = max(self.match[follower], last_index)
        self._start_leader_batch(now)

    def _reply_to_committed(self, now: float) -> None:
        """Reply to the clients whose entries a quorum has persisted."""
        committed = sorted(self.match, reverse=True)[self.quorum - 1]
        while self.replied_count < committed:
            client, started_at, return_delay = self.pending_puts[self.replied_count - self.pruned_count]
            self.replied_count += 1
            self._cpu.answer(now, self._make_reply(client, started_at, return_delay))
        completed_count = self.replied_count - self.pruned_count
        if completed_count > 1000:  # prune completed requests
            del self.pending_puts[:completed_count]
            self.pruned_count = self.replied_count

    def _make_reply(self, client: int, started_at: float, return_delay: float) -> TimedCallback:
        def send(now: float) -> None:
            self._schedule(now + return_delay, self._make_completion(client, started_at))

        return send

    def _make_completion(self, client: int, started_at: float) -> TimedCallback:
        def complete(now: float) -> None:
            self._latencies.append(now - started_at)
            self._schedule(now + self.pause, self._make_put(client))

        return complete


class _UnlimitedCpu:
    """The counterpart of `_SharedCpu` without contention: every step proceeds immediately."""

    def client(self, now: float, callback: TimedCallback) -> None:
        callback(now)

    intake = answer = message = client

    def relay(self, now: float, endpoints: tuple[int, int], callback: TimedCallback) -> None:
        callback(now)

    def log(self, now: float, size: int, messages: int, arrived: int, callback: TimedCallback) -> None:
        callback(now)

    def state(self, now: float, size: int) -> None:
        pass


class _SharedCpu:
    """Charges each step of the commit path to the shared CPUs, with one method per step.

    An entry's cost is split evenly between logging and applying. A request's cost is split evenly between
    receiving and replying.
    """

    def __init__(self, shared: SharedMachine, schedule: Callable[[float, TimedCallback], None]) -> None:
        self._shared = shared
        self._processors = CpuPool(shared.processors, shared.turn, schedule, shared.choose, shared.pace)
        self._clients = BatchingLoop(self._processors, shared.client)
        self._intake = BatchingLoop(self._processors, shared.serve / 2)
        self._answers = BatchingLoop(self._processors, shared.serve / 2 + shared.store / 2)
        self._relays = BatchingLoop(self._processors, shared.relay)

    def client(self, now: float, callback: TimedCallback) -> None:
        """Charge the client process for reading a reply and starting the next put."""
        self._clients.submit(now, callback)

    def intake(self, now: float, callback: TimedCallback) -> None:
        """Charge the leader for receiving a put."""
        self._intake.submit(now, callback)

    def answer(self, now: float, callback: TimedCallback) -> None:
        """Charge the leader for applying an entry and replying to its client."""
        self._answers.submit(now, callback)

    def relay(self, now: float, endpoints: tuple[int, int], callback: TimedCallback) -> None:
        """Charge the relay for forwarding a message."""
        if self._shared.relay:
            self._relays.submit(now, callback, endpoints)
        else:
            callback(now)

    def message(self, now: float, callback: TimedCallback) -> None:
        """Charge the leader for receiving an acknowledgement."""
        self._processors.submit(now, self._shared.message + self._shared.kernel, callback)

    def log(self, now: float, size: int, messages: int, arrived: int, callback: TimedCallback) -> None:
        """Charge a member for logging a batch and for the related messages.

        ``arrived`` is the number of messages that carried the entries; the leader sends one per proposal.
        """
        batch_cost = (size - 1) * self._shared.store / 2 + arrived * self._shared.kernel
        entry_cost = self._shared.store / 2 + messages * self._shared.message
        self._processors.submit(
            now, batch_cost, do_nothing, lambda time: self._processors.submit(time, entry_cost, callback)
        )

    def state(self, now: float, size: int) -> None:
        """Charge a follower for applying a batch. No request waits for this."""
        self._processors.submit(now, size * self._shared.store / 2, do_nothing)


def sample_put_latencies(
    members: int, clients: int, costs: CommitCosts, puts: int, *, pause: float = 0.0
) -> NDArray[np.float64]:
    """Return the latencies of ``puts`` puts in seconds, after a 10 % warm-up.

    Examples
    --------
    >>> costs = CommitCosts(overhead=lambda: 1e-3, fsync=lambda: 2e-3, hop=lambda: 5e-3)
    >>> round(float(sample_put_latencies(3, 1, costs, 10).max()), 6)  # overhead + 2 hops + fsync
    0.013
    """
    warm_up = max(1, puts // 10)
    latencies: NDArray[np.float64] = CommitPath(members, clients, costs, pause=pause).run(puts + warm_up)[
        warm_up:
    ]
    return latencies
