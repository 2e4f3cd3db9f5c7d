"""What the vocabulary says of a fault."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Advice:
    """What to do about a fault, why it helps, and what would make it worse. ``{0}`` stands for what is broken."""

    do: str
    why: str
    never: str = ""

    def of(self, component: str) -> dict[str, str]:
        """Gives the advice for one component, for JSON."""
        return {
            "do": self.do.format(component),
            "why": self.why.format(component),
            "never": self.never.format(component),
        }


@dataclass(frozen=True)
class Fault:
    """A fault that lines can name.

    Parameters
    ----------
    name
        In words; ``{0}`` stands for what is broken.
    leads_to
        Kinds of findings that follow from it.
    told
        How often lines that say this name the cause, and not what came of another one. An estimate: it orders causes
        that explain the same.
    look
        The command that shows most about it.
    advice
        What to do about it.
    """

    name: str
    leads_to: tuple[str, ...]
    told: float
    look: str
    advice: Advice


CAUSE, LIKELY, SIGN = 0.9, 0.5, 0.1
"""A line that names the cause; one that may tell of a consequence; one that only says that something is away."""
NO_LEADER = ("election", "no-leader")
API = ("lease", "unhealthy")
"""What is seen of the API where etcd takes no writes, or nobody leads it."""
