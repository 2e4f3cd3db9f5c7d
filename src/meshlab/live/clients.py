"""Client objects supplied by the user, used in place of clients built from a target."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

SYSTEMS = ("aws", "talos", "kubernetes", "vault", "omni")


@dataclass(frozen=True, eq=False, repr=False)
class Clients:
    """The user's own clients. They are never modified, copied, closed or serialized."""

    aws: Any = None
    talos: Any = None
    kubernetes: Any = None
    vault: Any = None
    omni: Any = None

    @property
    def systems(self) -> tuple[str, ...]:
        """The names of the systems that have a client."""
        return tuple(name for name in SYSTEMS if getattr(self, name) is not None)

    def __repr__(self) -> str:
        return f"Clients({', '.join(self.systems)})"

    def __deepcopy__(self, memo: object) -> Clients:
        return self
