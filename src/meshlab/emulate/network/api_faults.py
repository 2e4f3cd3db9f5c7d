"""Random API faults: a small fraction of user calls is throttled, fails or loses its reply.

Conditional faults apply only to some calls, such as stale reads after a change and interrupted watches.

Each system has its own seeded random stream. The fault sequence is reproducible, but the order of calls can
vary between runs.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from random import Random


class Trouble(Enum):
    """A kind of random fault in an API call."""

    THROTTLED = "throttled"
    """Rejected by rate limiting, without being executed."""
    FAILED = "failed"
    """A server error, without being executed."""
    DONE_AND_FAILED = "done and failed"
    """Executed, but answered with an error."""
    UNANSWERED = "unanswered"
    """Executed, but the connection broke before the reply."""
    OUTDATED = "outdated"
    """A read returns the state from before the latest change."""
    CUT = "cut"
    """A stream closes before its next event."""
    FORGOTTEN = "forgotten"
    """A watch closes and cannot be resumed, so the client must list again."""


SHARES = {
    Trouble.THROTTLED: 0.03,
    Trouble.FAILED: 0.015,
    Trouble.DONE_AND_FAILED: 0.015,
    Trouble.UNANSWERED: 0.015,
}
"""Probabilities of the faults that can affect any call."""
OF_SOME = {Trouble.OUTDATED: 0.5, Trouble.CUT: 0.05, Trouble.FORGOTTEN: 0.05}
"""Probabilities of conditional faults, per eligible call."""


@dataclass
class Weather:
    """Decide at random which calls fail. A seed of None disables all faults."""

    seed: int | None = None
    struck: dict[str, int] = field(default_factory=dict)
    """The number of faults injected so far, by system."""
    _chance: dict[str, Random] = field(default_factory=dict)

    @property
    def fair(self) -> bool:
        return self.seed is None

    def change(self, seed: int | None) -> None:
        """Restart all random streams from a new seed."""
        self.seed = seed
        self._chance.clear()

    def strikes(self, system: str) -> Trouble | None:
        """Return the fault for the next call to a system, or usually None."""
        if self.seed is None:
            return None
        rng = self._chance.setdefault(system, Random(f"{self.seed}/{system}"))
        sample = rng.random()
        for fault, probability in SHARES.items():
            sample -= probability
            if sample < 0:
                self.struck[system] = self.struck.get(system, 0) + 1
                return fault
        return None

    def befalls(self, system: str, trouble: Trouble) -> bool:
        """Return whether a conditional fault affects this eligible call."""
        if self.seed is None:
            return False
        rng = self._chance.setdefault(
            f"{system}/{trouble.value}", Random(f"{self.seed}/{system}/{trouble.value}")
        )
        injected = rng.random() < OF_SOME[trouble]
        self.struck[system] = self.struck.get(system, 0) + injected
        return injected
