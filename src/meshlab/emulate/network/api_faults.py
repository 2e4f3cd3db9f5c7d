"""Random faults in the emulated AWS, Talos, Kubernetes and Vault APIs, which test the retry logic of clients.

A small fraction of user calls is throttled, fails or loses its reply.

Conditional faults apply only to some calls, such as stale reads after a change and interrupted watches.

Each system has its own seeded random stream. The fault sequence is reproducible, but the order of calls can
vary between runs.
"""

from dataclasses import dataclass, field
from enum import Enum
from random import Random


class ApiFault(Enum):
    """A kind of random fault in an API call."""

    THROTTLED = "throttled"
    """Rejected by rate limiting, without being executed."""
    ERROR_BEFORE_COMMIT = "failed"
    """A server error, without being executed."""
    ERROR_AFTER_COMMIT = "done and failed"
    """Executed, but answered with an error."""
    LOST_REPLY = "unanswered"
    """Executed, but the connection broke before the reply."""
    STALE_READ = "outdated"
    """A read returns the state from before the latest change."""
    STREAM_CLOSED = "cut"
    """A stream closes before its next event."""
    WATCH_EXPIRED = "forgotten"
    """A watch closes and cannot be resumed, so the client must list again."""


FAULT_PROBABILITIES = {
    ApiFault.THROTTLED: 0.03,
    ApiFault.ERROR_BEFORE_COMMIT: 0.015,
    ApiFault.ERROR_AFTER_COMMIT: 0.015,
    ApiFault.LOST_REPLY: 0.015,
}
"""Probabilities of the faults that can affect any call."""
CONDITIONAL_FAULT_PROBABILITIES = {
    ApiFault.STALE_READ: 0.5,
    ApiFault.STREAM_CLOSED: 0.05,
    ApiFault.WATCH_EXPIRED: 0.05,
}
"""Probabilities of conditional faults, per eligible call."""


@dataclass
class ApiFaultInjector:
    """Decide at random which calls fail. A seed of None disables all faults."""

    seed: int | None = None
    injected_counts: dict[str, int] = field(default_factory=dict)
    """The number of faults injected so far, by system."""
    _rngs: dict[str, Random] = field(default_factory=dict)

    @property
    def disabled(self) -> bool:
        return self.seed is None

    def reseed(self, seed: int | None) -> None:
        """Restart all random streams from a new seed."""
        self.seed = seed
        self._rngs.clear()

    def draw_fault(self, system: str) -> ApiFault | None:
        """Return the fault for the next call to a system, or usually None."""
        if self.seed is None:
            return None
        rng = self._rngs.setdefault(system, Random(f"{self.seed}/{system}"))
        sample = rng.random()
        for fault, probability in FAULT_PROBABILITIES.items():
            sample -= probability
            if sample < 0:
                self.injected_counts[system] = self.injected_counts.get(system, 0) + 1
                return fault
        return None

    def should_inject(self, system: str, fault: ApiFault) -> bool:
        """Return whether a conditional fault affects this eligible call."""
        if self.seed is None:
            return False
        rng = self._rngs.setdefault(f"{system}/{fault.value}", Random(f"{self.seed}/{system}/{fault.value}"))
        injected = rng.random() < CONDITIONAL_FAULT_PROBABILITIES[fault]
        self.injected_counts[system] = self.injected_counts.get(system, 0) + injected
        return injected
