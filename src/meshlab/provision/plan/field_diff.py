"""The difference between the current and desired value of one field of a resource."""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from itertools import zip_longest
from typing import Any

from meshlab.base.messages.sanitize import cut_at_difference
from meshlab.live.secret import Secret
from meshlab.provision.plan.step import Cost

MAX_LINE_CHARS = 160
"""Longer diff lines are truncated."""
_MAX_VALUE_CHARS = 60


@dataclass(frozen=True)
class FieldDiff:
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
    reboots
        For a setting of a machine config, whether it takes effect only after a reboot.
    effect
        For a setting of a machine config, its `SettingEffect`.
    machines
        For a config patch in Omni, the running machines whose settings it changes.
    cost
        How much the change adds to the resource's cost. A saving is negative.
    """

    path: str
    current: Any = None
    desired: Any = None
    description: str = ""
    interrupts: tuple[str, ...] | None = None
    reboots: bool | None = None
    effect: str = ""
    machines: tuple[str, ...] = ()
    cost: Cost = Cost()

    def __str__(self) -> str:
        if self.description:
            return self.description
        if self.desired is None:
            return f"{self.path} is set, but is not in the plan"
        if self.current is None:
            return f"{self.path} is not set"
        if isinstance(self.desired, Secret):
            return f"{self.path} differs (value hidden)"
        values = [_format_value(self.current), _format_value(self.desired)]
        current, desired = cut_at_difference(values, _MAX_VALUE_CHARS)
        return f"{self.path} is {current}, not {desired}"

    def describe_change(self) -> str:
        """Describe the difference as a change, such as ``spec.replicas: 1 to 2``."""
        values = [
            "unset" if value is None else " ".join(_format_value(value).split())
            for value in (self.current, self.desired)
        ]
        if values[0] == values[1]:  # Secrets are masked, and some differences have only a description.
            return self.path
        current, desired = cut_at_difference(values, _MAX_VALUE_CHARS)
        return f"{self.path}: {current} to {desired}"

    def format_values(self) -> tuple[str, str]:
        """Return the current and the desired value as masked text; an unset one is empty."""
        current, desired = (
            "" if value is None else _format_value(value) for value in (self.current, self.desired)
        )
        return current, desired

    def lines(self, max_chars: int = MAX_LINE_CHARS) -> list[str]:
        """Return unified diff lines, removals first. A difference without values is described after a ``~``."""
        if self.current is None and self.desired is None:
            return [f"~ {self.description or self.path}"]
        # A long path must not hide the value.
        width = max(max_chars - len(f"- {self.path}: ……"), _MAX_VALUE_CHARS)
        old, new = (value.splitlines() for value in self.format_values())
        pairs = [cut_at_difference(pair, width) for pair in zip_longest(old, new, fillvalue="")]
        return [
            *(f"- {self.path}: {line}" for line, _ in pairs[: len(old)]),
            *(f"+ {self.path}: {line}" for _, line in pairs[: len(new)]),
        ]

    def to_dict(self) -> dict[str, Any]:
        """Return plain JSON values, with secrets masked."""
        values = {"there": self.current, "wanted": self.desired}
        plain: dict[str, Any] = json.loads(json.dumps(values, default=Secret.mask))
        if self.interrupts is not None:
            plain["interrupts"] = list(self.interrupts)
        if self.reboots is not None:
            plain["reboots"] = self.reboots
        if self.effect:
            plain["effect"] = str(self.effect)
        if self.machines:
            plain["machines"] = list(self.machines)
        if self.cost != Cost():
            plain["cost"] = asdict(self.cost)
        return {"place": self.path, **plain, "words": str(self)}

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> FieldDiff:
        """Load the output of `to_dict`. Secrets stay masked."""
        interrupts = tuple(data["interrupts"]) if "interrupts" in data else None
        return cls(
            path=data["place"],
            current=data["there"],
            desired=data["wanted"],
            description=data["words"],
            interrupts=interrupts,
            reboots=data.get("reboots"),
            effect=data.get("effect", ""),
            machines=tuple(data.get("machines", ())),
            cost=Cost(**data.get("cost", {})),
        )

    def masked(self) -> FieldDiff:
        """Return a copy with secrets masked, which is safe to store and display."""
        return FieldDiff.from_dict(self.to_dict())


def _format_value(value: Any) -> str:
    if isinstance(value, (str, Secret)):
        return str(value)
    return json.dumps(value, default=Secret.mask, sort_keys=True)
