"""Decide from successive samples of a replica's head whether it follows its chain."""

from __future__ import annotations

from meshlab.live.chains import ChainHead
from meshlab.model.chains.service import get_max_head_age_s
from meshlab.provision.systems.chains.sync_status import ChainSyncStatus

_PROBE_DELAY_S = 40.0
"""How long a pod can stay Ready after its head has become too old."""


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

    def record(self, head: ChainHead, now: float, *, is_ready: bool) -> bool:
        """Add a sample, and return whether the replica has been Ready for `settle_s` and has imported a block since.

        If its head cannot be read, it must stay Ready for longer than a stalled replica could.
        """
        self._record_progress(head, now)
        if not is_ready or (head.age_s is not None and not head.is_recent(self._role)):
            self._ready_since = self._ready_height = None
            return False
        if self._ready_since is None:
            self._ready_since = now
        if self._ready_height is None:
            self._ready_height = head.height
        ready_s = now - self._ready_since
        if head.height is None or self._ready_height is None:
            return ready_s > get_max_head_age_s(self._role) + _PROBE_DELAY_S
        return head.height > self._ready_height and ready_s >= self._settle_s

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
