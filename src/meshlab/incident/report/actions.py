"""Recommended actions, and the advice of a ranking as such actions."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Literal

from meshlab.incident.summary.causes import Ranking
from meshlab.incident.summary.written import Written

OPERATOR = "operator"
"""The ``author`` of advice that the operator wrote."""
Kind = Literal["now", "if it recurs", "never", "prevent", "detect", "tell apart", "follow-up"]
"""``follow-up`` marks an action that the operator wrote."""


@dataclass(frozen=True)
class Action:
    """An action with its reason, the lines or simulations that support it, and commands to paste."""

    kind: Kind
    text: str
    why: str = ""
    evidence: tuple[str, ...] = ()
    commands: tuple[str, ...] = ()

    @property
    def instruction(self) -> str:
        """The text, with its condition if the incident is over."""
        return f"{self.kind}: {self.text}" if self.kind == "if it recurs" else self.text


def list_advice_actions(ranking: Ranking, *, is_resolved: bool = False) -> list[Action]:
    """Return how to confirm the first cause, what to do and avoid, and the operator's own actions."""
    actions = [
        Action("tell apart", "distinguish between: " + "; ".join(check.between), commands=(check.command,))
        for check in ranking.decide_by
    ]
    listed = {check.command for check in ranking.decide_by}
    urgency: Kind = "if it recurs" if is_resolved else "now"
    for advice in ranking.advice:
        commands = tuple(command for command in advice.commands if command not in listed)
        kind: Kind = "follow-up" if advice.author == OPERATOR else urgency
        actions.append(Action(kind, advice.do, advice.why, commands=commands))
        if advice.never:
            actions.append(Action("never", "if it recurs, " * is_resolved + advice.never))
    return actions


def arrange_actions(actions: Iterable[Action], written: Written) -> tuple[Action, ...]:
    """Return the actions that the operator has not removed, in the operator's order."""
    positions = {text: position for position, text in enumerate(written.first_actions)}
    removed = written.removed_actions
    kept = (action for action in actions if action.kind == "follow-up" or action.text not in removed)
    return tuple(sorted(kept, key=lambda action: positions.get(action.text, len(positions))))
