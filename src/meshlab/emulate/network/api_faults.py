"""Bad weather: a small share of a user's calls to every system is throttled, fails, or is done and never answered.

Some troubles befall only calls that they fit: a read soon after a change may show what was, a watch may end.

What strikes is drawn from a seed, system by system, so that a run can be had again; who calls whom when still differs.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from random import Random


class Trouble(Enum):
    """What becomes of a call."""

    THROTTLED = "throttled"
    """Refused for its rate; nothing was done."""
    FAILED = "failed"
    """An error of the server's; nothing was done."""
    DONE_AND_FAILED = "done and failed"
    """It was carried out, and the answer is an error all the same."""
    UNANSWERED = "unanswered"
    """It was carried out, and the connection broke before the answer."""
    OUTDATED = "outdated"
    """A read shows what was so before the latest change."""
    CUT = "cut"
    """A stream breaks off before it tells the next thing."""
    FORGOTTEN = "forgotten"
    """A stream ends, and nobody knows any more what it has not told: who listened must look at everything again."""


SHARES = {
    Trouble.THROTTLED: 0.03,
    Trouble.FAILED: 0.015,
    Trouble.DONE_AND_FAILED: 0.015,
    Trouble.UNANSWERED: 0.015,
}
"""What may become of any call, and how often."""
OF_SOME = {Trouble.OUTDATED: 0.5, Trouble.CUT: 0.05, Trouble.FORGOTTEN: 0.05}
"""What may become of calls that it fits, and how often."""


@dataclass
class Weather:
    """Strikes calls by chance; None as a seed is fair weather.

    Parameters
    ----------
    struck
        How often each trouble struck so far, by system.
    """

    seed: int | None = None
    struck: dict[str, int] = field(default_factory=dict)
    _chance: dict[str, Random] = field(default_factory=dict)

    @property
    def fair(self) -> bool:
        """Whether nothing will go wrong."""
        return self.seed is None

    def change(self, seed: int | None) -> None:
        """Draws from another seed from now on, as a world does that began with it."""
        self.seed = seed
        self._chance.clear()

    def strikes(self, system: str) -> Trouble | None:
        """Gives what becomes of the next call to a system; mostly nothing."""
        if self.seed is None:
            return None
        chance = self._chance.setdefault(system, Random(f"{self.seed}/{system}"))
        drawn = chance.random()
        for trouble, share in SHARES.items():
            drawn -= share
            if drawn < 0:
                self.struck[system] = self.struck.get(system, 0) + 1
                return trouble
        return None

    def befalls(self, system: str, trouble: Trouble) -> bool:
        """Whether a trouble that fits this call strikes it."""
        if self.seed is None:
            return False
        chance = self._chance.setdefault(
            f"{system}/{trouble.value}", Random(f"{self.seed}/{system}/{trouble.value}")
        )
        struck = chance.random() < OF_SOME[trouble]
        self.struck[system] = self.struck.get(system, 0) + struck
        return struck
