"""The creation of replacement pods, which a fail-closed admission webhook rejects while it has no ready pod.

The ReplicaSet and StatefulSet controllers retry with exponential backoff, and are not notified when the
webhook recovers. Each change to one of their pods causes a further attempt, which doubles the backoff if it fails.
A webhook that is down for seconds during a drain can therefore delay a replacement by minutes.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from meshlab.simulate.layers.event_loop import Action, EventLoop
    from meshlab.simulate.parameters import Parameters


_MIN_BACKOFF_S = 0.001
"""Keeps time advancing if a parameter is set to zero."""


@dataclass
class _WorkItem:
    """A workload in its controller's work queue."""

    callbacks: list[Action] = field(default_factory=list)
    """One for each pod to create."""
    failures: int = 0
    retry_at: float = 0.0


class PodAdmission:
    """Creates the pods of workloads that are subject to webhooks.

    Parameters
    ----------
    find_sync_time
        Returns the first time, from the given one, at which the controllers work and the API accepts pods.
    is_admitted
        Whether the webhooks admit a pod of the named workload at the given time.
    """

    def __init__(
        self,
        loop: EventLoop,
        parameters: Parameters,
        find_sync_time: Callable[[float], float],
        is_admitted: Callable[[str, float], bool],
    ) -> None:
        self._loop = loop
        self._parameters = parameters
        self._find_sync_time = find_sync_time
        self._is_admitted = is_admitted
        self._items: dict[str, _WorkItem] = {}

    def request_pod(self, workload: str, on_created: Action) -> None:
        """Create a pod as soon as possible. Pods that are evicted at the same instant are already gone by then."""
        self._items.setdefault(workload, _WorkItem()).callbacks.append(on_created)
        self.resync(workload, self._loop.now)

    def resync(self, workload: str, time: float) -> None:
        """Make an extra attempt at `time`, as a controller does when one of its pods changes."""
        self._loop.enqueue(time, partial(self._sync, workload))

    def _retry(self, workload: str, item: _WorkItem, now: float) -> None:
        if self._items.get(workload) is item:
            self._sync(workload, now)

    def _sync(self, workload: str, now: float) -> None:
        item = self._items.get(workload)
        if item is None:
            return
        due = self._find_sync_time(now)
        if due > now:
            self.resync(workload, due)
        elif self._is_admitted(workload, now):
            del self._items[workload]
            for on_created in item.callbacks:
                on_created(now)
        else:
            backoff_s = min(
                self._parameters.value("controller.backoff") * 2 ** min(item.failures, 60),
                self._parameters.value("controller.backoff-most"),
            )
            item.failures += 1
            # A work queue keeps only the earliest retry of an item.
            if item.retry_at <= now:
                item.retry_at = now + max(backoff_s, _MIN_BACKOFF_S)
                self._loop.enqueue(item.retry_at, partial(self._retry, workload, item))
