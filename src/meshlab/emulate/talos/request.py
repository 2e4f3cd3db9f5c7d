"""Lifecycle requests for an emulated machine."""

from dataclasses import dataclass, field
from typing import Literal


@dataclass(frozen=True)
class LifecycleRequest:
    """A request to reboot, shut down, reset or leave maintenance mode (``configured``).

    `graceful`, `then` (the action after wiping) and `wipe` (partition labels) apply only to a reset.
    """

    kind: Literal["reboot", "shutdown", "reset", "configured"]
    actor_id: str = ""
    """The ID that correlates the events of this request."""
    graceful: bool = True
    then: Literal["reboot", "halt"] = "reboot"
    wipe: frozenset[str] = field(default_factory=frozenset)
    """Empty means the whole system disk."""
