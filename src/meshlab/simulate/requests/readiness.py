"""When a readiness probe that waits in its replica's queue removes that replica from the Service, and returns it.

The probe counts as a typical request. Each change of readiness comes after its mean time at the present queue.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from meshlab.simulate.requests.queues import compute_delayed_share
from meshlab.simulate.requests.routes import Route

if TYPE_CHECKING:
    from meshlab.model.chains.request_settings import QueuedProbe
    from meshlab.simulate.requests.queues import Backlog
    from meshlab.simulate.requests.routes import Routing

UNREADY = "the readiness probe times out on every replica"
_LONGEST_WAIT_S = 86_400.0
"""A removal that is rarer than this is left out."""


def _compute_removal_s(probe: QueuedProbe, late: float) -> float:
    """Return the mean seconds until enough probes in a row are late, if each is with the chance `late`."""
    if late**probe.failure_threshold < probe.period_s / _LONGEST_WAIT_S:
        return math.inf
    probes = sum(late**-number for number in range(1, probe.failure_threshold + 1))
    return (probes - 0.5) * probe.period_s + probe.timeout_s


def _compute_return_s(probe: QueuedProbe, late: float) -> float:
    """Return the mean seconds until one probe is answered in time."""
    return probe.period_s / (1 - late) if late < 1 else math.inf


@dataclass(frozen=True)
class Readiness:
    """The machines whose replica is `removed`, and each one's `progress` from 0 to 1 towards its next change.

    `age_s` is the time since the last change. A change comes at the end of a step, but was due `overdue_s` earlier.
    """

    removed: frozenset[str] = frozenset()
    progress: Mapping[str, float] = field(default_factory=dict)
    age_s: float = 0.0
    overdue_s: float = 0.0

    @property
    def is_changing(self) -> bool:
        return bool(self.removed or self.progress)

    def advance(self, routing: Routing, backlogs: Mapping[str, Backlog], seconds: float) -> Readiness:
        """Return the readiness after the queues have had some `backlogs` for some seconds."""
        probed = {
            route.machine: (route.probe, backlogs[route.queues[-1]])
            for routes in routing.routes
            for route in routes
            if route.probe
        }
        removed, progress = set(self.removed & probed.keys()), {}
        overdue_s = 0.0
        for machine, (probe, backlog) in probed.items():
            late = compute_delayed_share(backlog, probe.timeout_s)
            wait_s = _compute_return_s(probe, late) if machine in removed else _compute_removal_s(probe, late)
            if math.isinf(wait_s):
                continue
            progress[machine] = self.progress.get(machine, 0.0) + seconds / wait_s
            if progress[machine] >= 1:
                removed ^= {machine}
                overdue_s = max(overdue_s, (progress[machine] - 1) * wait_s)
                progress[machine] = 0.0
        age_s = self.age_s + seconds if removed == self.removed else 0.0
        return Readiness(frozenset(removed), progress, age_s, overdue_s)


def exclude_unready(routing: Routing, readiness: Readiness) -> tuple[tuple[Route, ...], ...]:
    """Return each origin's routes to the replicas that are Ready."""
    if not readiness.removed:
        return routing.routes
    none_left = (Route(1.0, failure=UNREADY, errors=1.0),)
    return tuple(
        tuple(route for route in routes if route.machine not in readiness.removed) or none_left
        for routes in routing.routes
    )
