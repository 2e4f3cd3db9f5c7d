"""The difference between the current and desired value of one field of a resource."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from meshlab.live.secret import Secret

LONGEST = 160
"""Longer diff lines are truncated."""
_SAID = 60


@dataclass(frozen=True)
class Edit:
    """A field that differs from a step's desired state.

    Parameters
    ----------
    path
        The field's path or name, such as ``spec.replicas``.
    current, desired
        The two values; None means unset. A `Secret` at any depth is masked in all output.
    description
        Replaces the generated one-line description.
    interrupts
        The machines that the change can reboot or disconnect. None means that the step's own effects apply.
    """

    place: str
    there: Any = None
    wanted: Any = None
    words: str = ""
    interrupts: tuple[str, ...] | None = None

    def __str__(self) -> str:
        if self.words:
            return self.words
        if self.wanted is None:
            return f"{self.place} is set, but is not in the plan"
        if self.there is None:
            return f"{self.place} is not set"
        if isinstance(self.wanted, Secret):
            return f"{self.place} differs (value hidden)"
        return f"{self.place} is {_cut(_text(self.there), _SAID)}, not {_cut(_text(self.wanted), _SAID)}"

    def lines(self) -> list[str]:
        """Return unified diff lines, removals first."""
        width = max(LONGEST, len(self.place) + _SAID)  # a long path must not hide the value
        return [
            _cut(f"{sign} {self.place}: {line}", width)
            for sign, value in (("-", self.there), ("+", self.wanted))
            if value is not None
            for line in _text(value).splitlines()
        ]

    def to_dict(self) -> dict[str, Any]:
        """Return plain JSON values, with secrets masked."""
        values = {"there": self.there, "wanted": self.wanted}
        plain: dict[str, Any] = json.loads(json.dumps(values, default=Secret.mask))
        if self.interrupts is not None:
            plain["interrupts"] = list(self.interrupts)
        return {"place": self.place, **plain, "words": str(self)}

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> Edit:
        """Load the output of `to_dict`. Secrets stay masked."""
        interrupts = tuple(data["interrupts"]) if "interrupts" in data else None
        return cls(data["place"], data["there"], data["wanted"], data["words"], interrupts)

    def masked(self) -> Edit:
        """Return a copy with secrets masked, which is safe to store and display."""
        return Edit.from_dict(self.to_dict())


def _text(value: Any) -> str:
    if isinstance(value, (str, Secret)):
        return str(value)
    return json.dumps(value, default=Secret.mask, sort_keys=True)


def _cut(text: str, room: int) -> str:
    return text if len(text) <= room else text[: room - 1] + "…"
