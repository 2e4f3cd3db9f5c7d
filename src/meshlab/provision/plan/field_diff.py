"""An edit: one place of a thing that is there, what it holds now, and what a plan wants there."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from meshlab.live.secret import Secret

LONGEST = 160
"""Characters of a line; of what is longer the beginning is shown."""
_SAID = 60


@dataclass(frozen=True)
class Edit:
    """Where a thing is not as a step wants it.

    Parameters
    ----------
    place
        Where in the thing (``spec.replicas``, ``the type``).
    there, wanted
        What it holds there, and what it is to hold; None for nothing. What must not be seen is a `Secret`, also deep
        inside of a value: words, lines and JSON have its mask.
    words
        How a person would say it, where place and values do not say it well.
    interrupts
        The machines that making the edit can reboot or disconnect. None means that the step's own effects apply.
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
        """Gives it as a unified diff has it: what goes, then what comes."""
        width = max(LONGEST, len(self.place) + _SAID)  # a long path must not hide the value
        return [
            _cut(f"{sign} {self.place}: {line}", width)
            for sign, value in (("-", self.there), ("+", self.wanted))
            if value is not None
            for line in _text(value).splitlines()
        ]

    def to_dict(self) -> dict[str, Any]:
        """Gives it as plain JSON values, with a mask for each secret."""
        values = {"there": self.there, "wanted": self.wanted}
        plain: dict[str, Any] = json.loads(json.dumps(values, default=Secret.mask))
        if self.interrupts is not None:
            plain["interrupts"] = list(self.interrupts)
        return {"place": self.place, **plain, "words": str(self)}

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> Edit:
        """Gives the edit that `to_dict` wrote; its secrets are masks for good."""
        interrupts = tuple(data["interrupts"]) if "interrupts" in data else None
        return cls(data["place"], data["there"], data["wanted"], data["words"], interrupts)

    def masked(self) -> Edit:
        """Gives the same edit without its secrets: what may be kept, saved and sent."""
        return Edit.from_dict(self.to_dict())


def _text(value: Any) -> str:
    if isinstance(value, (str, Secret)):
        return str(value)
    return json.dumps(value, default=Secret.mask, sort_keys=True)


def _cut(text: str, room: int) -> str:
    return text if len(text) <= room else text[: room - 1] + "…"
