"""Decide from successive samples of a replica's head whether it follows its chain."""

import time
from collections.abc import Collection, Iterable

from meshlab.base.messages.sanitize import join_names
from meshlab.live.chains import ChainHead, read_head
from meshlab.model.platform.chain_service import get_max_head_age_s
from meshlab.model.profiles import CHAINS
from meshlab.provision.plan.outcome import Absent, Found, Probe
from meshlab.provision.systems.chains.deployed import read_chains
from meshlab.provision.systems.chains.running import DeployedReplica
from meshlab.provision.systems.chains.sync_status import ChainSyncStatus
from meshlab.provision.systems.context import OperationContext

_PROBE_DELAY_S = 40.0
"""How long a pod can stay Ready after its head has become too old."""
_MIN_FRESH_S = 2.0


def _get_decision_time_s(role: str) -> float:
    """Return how long a replica that has stalled can stay Ready."""
    return get_max_head_age_s(role) + _PROBE_DELAY_S


class HeadWatch:
    """The samples of one replica. Times are monotonic seconds.

    Attributes
    ----------
    progressed_at
        When its head last rose or came closer to the chain's.
    """

    def __init__(self, role: str, settle_s: float, now: float) -> None:
        self._role = role
        self._settle_s = settle_s
        self.progressed_at = now
        self._status = ChainSyncStatus(None, role=role)
        self._first_lag: tuple[float, float] | None = None
        self._ready_since: float | None = None
        self._ready_height: int | None = None
        self._unread_since: float | None = None

    def record(self, head: ChainHead, now: float, *, is_ready: bool) -> bool:
        """Add a sample, and return whether the replica has been Ready for `settle_s` and has imported a block since.

        If its head cannot be read, it must stay Ready for longer than a stalled replica could.
        """
        self._record_progress(head, now)
        if not is_ready or (head.age_s is not None and not head.is_recent(self._role)):
            self._ready_since = self._ready_height = self._unread_since = None
            return False
        if self._ready_since is None:
            self._ready_since = now
        if self._ready_height is None:
            self._ready_height = head.height
        if head.height is None or self._ready_height is None:
            if self._unread_since is None:
                self._unread_since = now
            return now - self._unread_since > _get_decision_time_s(self._role)
        self._unread_since = None
        # During a long wait, a block from its beginning says nothing about now.
        is_fresh = now - self.progressed_at <= max(2 * CHAINS[self._role].block_interval, _MIN_FRESH_S)
        return head.height > self._ready_height and is_fresh and now - self._ready_since >= self._settle_s

    def _record_progress(self, head: ChainHead, now: float) -> None:
        if head.height is None and head.age_s is None:
            return
        last = self._status
        if (head.height or 0) > (last.height or 0) or (head.age_s or 0.0) < (last.lag_s or 0.0) - 1:
            self.progressed_at = now
        remaining_s = None
        if head.age_s is not None and head.height:
            first_age_s, first_time = self._first_lag = self._first_lag or (head.age_s, now)
            if head.age_s < first_age_s:
                remaining_s = head.age_s * (now - first_time) / (first_age_s - head.age_s)
        self._status = ChainSyncStatus(head.age_s, remaining_s, self._role, head.height, head.peers)

    def describe(self) -> str:
        """Return the latest status as text for the user."""
        height = f"block {self._status.height:,}, " if self._status.height else ""
        return height + self._status.describe()


class FreshBlocks:
    """Asks the replicas that a guard counts on for a new block. Each use of a guard needs its own.

    A frozen replica stays Ready for a minute or more, with a head that is still recent. So one reading proves
    nothing, and a guard polls until the replicas that it needs have advanced.
    """

    def __init__(self, context: OperationContext) -> None:
        self._context = context
        self._watches: dict[str, HeadWatch] = {}

    def poll(self, replicas: Iterable[DeployedReplica]) -> set[str]:
        """Read each replica's head once, and return the names of those that are now known to follow their chain."""
        following = set()
        for replica in replicas:
            watch = self._watches.setdefault(replica.name, HeadWatch(replica.role, 0.0, time.monotonic()))
            head = ChainHead()
            # The time is taken first. A read can hang, and the pod's readiness is from before it.
            now = time.monotonic()
            if replica.is_settled:
                head = read_head(self._context.connections.kubernetes, replica.role, replica.pod_name)
            if watch.record(head, now, is_ready=replica.is_settled):
                following.add(replica.name)
        return following


def wait_for_following(context: OperationContext, role: str, machines: Collection[str]) -> set[str]:
    """Return the machines whose replica is the first to import a new block; empty once none is Ready any more."""
    fresh_blocks = FreshBlocks(context)

    def check() -> Probe:
        chains = read_chains(context)
        ready = [item for name in machines if (item := chains.find(role, name)) and item.is_ready]
        following = fresh_blocks.poll(ready)
        if ready and not following:
            return Absent(f"waiting for a new block on {join_names(sorted(machines), 'or')}")
        return Found.with_details(machines=[item.machine for item in ready if item.name in following])

    timeout_s = context.target.timeouts.replicas_healthy
    return set(context.wait_until(check, timeout_s, f"checking the copies of {role}").details["machines"])
