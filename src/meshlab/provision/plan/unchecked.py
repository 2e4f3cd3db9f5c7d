"""The parts of a cluster that an update leaves out because they are unavailable."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal


@dataclass(frozen=True)
class Unchecked:
    """A machine or system that was unavailable when a plan was made. The plan neither checks nor changes it.

    Attributes
    ----------
    name
        The machine's name, ``Omni`` or ``Vault``.
    steps
        The ids of the steps that the plan leaves out.
    deferred
        Those of them that the spec has changed since they last ran.
    """

    kind: Literal["machine", "omni", "vault"]
    name: str
    reason: str
    remedy: str = ""
    steps: tuple[str, ...] = ()
    deferred: tuple[str, ...] = ()

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> Unchecked:
        """Load the output of `dataclasses.asdict`."""
        return cls(**{**data, "steps": tuple(data["steps"]), "deferred": tuple(data["deferred"])})

    @property
    def explanation(self) -> str:
        """The reason and the remedy."""
        return ". ".join(filter(None, (self.reason.rstrip("."), self.remedy)))

    def __str__(self) -> str:
        count = f"{len(self.steps)} step{'' if len(self.steps) == 1 else 's'}"
        edits = f", so the edits of {', '.join(self.deferred)} are NOT applied" if self.deferred else ""
        return f"not checked: {self.name} ({count} left out{edits}). {self.explanation}"
