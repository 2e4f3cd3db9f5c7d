"""The rule for raft groups: enough voters go on while one is taken down, and the last copy of the data stays."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Any, Literal

from meshlab.model import MeshlabError
from meshlab.provision.guard.case import Case
from meshlab.provision.guard.membership import Membership, disturbed
from meshlab.provision.guard.risk import Margin

Ruling = Literal["untouched", "not-founded", "safe", "declared", "refused"]


def ruling_label(ruling: str) -> str:
    """Return the display name of a ruling. JSON and data frames keep the released values."""
    return {"not-founded": "pre-bootstrap", "declared": "teardown"}.get(ruling, ruling)


class Refused(MeshlabError):
    """The guard refuses a plan; the text says which step, why, and what to type to override it."""


@dataclass(frozen=True)
class Refusal:
    """Why one step must not run now: the group it endangers, who is down already, what would be left."""

    step: str
    group: str
    reason: str


@dataclass(frozen=True)
class Verdict:
    """What the guard says of one step of a plan.

    ``untouched``: it takes no voter down; ``not-founded``: the group of the voter that it takes down does not exist
    yet; ``safe``: enough voters go on; ``declared``: a destroy takes this quorum, which is what was approved;
    ``refused``: it must not run, unless overridden. `margins` has each group that it touches and that is there.
    """

    step: str
    ruling: Ruling
    text: str
    group: str = ""
    margins: tuple[Margin, ...] = ()

    def to_dict(self) -> dict[str, Any]:
        document: dict[str, Any] = {"ruling": self.ruling, "text": self.text, "group": self.group}
        return document | ({"margins": [m.to_dict() for m in self.margins]} if self.margins else {})


def refusal(case: Case) -> Refusal | None:
    """Judges what a step does to one group.

    A voter that serves may be taken down while `Members.enough` others go on; one that does not serve, always. But its
    data may be taken away only while the others are a quorum, and the last machine that is up with the group's data is
    left alone, whatever else is lost.
    """
    reason = _danger(case)
    return Refusal(case.step.id, case.group.name, reason) if reason else None


def _danger(case: Case) -> str:
    members = case.members
    left = len(case.left)
    lost = case.before - case.left
    if lost and left < members.enough:
        if left >= members.quorum:
            return _narrow(case, lost)
        return _no_quorum(case, lost)
    if case.wiped and left < members.quorum:
        return (
            f"the step wipes {joined(sorted(case.wiped))} while {case.group.name} has no quorum ({left} of"
            f" {members.size} voters, needs {members.quorum}): recovery may need that data"
        )
    taken = case.holders - case.membership.up(case.holders, disturbed(case.step))
    if taken and taken == case.holders:
        return f"{joined(sorted(taken))} is the last running machine with the data of {case.group.name}"
    return ""


def _no_quorum(case: Case, lost: Collection[str]) -> str:
    members = case.members
    left = len(case.left)
    had = "" if len(case.before) >= members.quorum else " has already lost quorum and"
    return (
        f"{_said(case, lost)}: {case.group.name}{had} would have {left} of {members.size} voters and needs"
        f" {members.quorum}: no quorum{_consequences(case.membership, {*case.down, *lost})}"
    )


def _narrow(case: Case, lost: Collection[str]) -> str:
    away = sorted(case.members.voters - case.before)
    way = f"bring back {joined(away)} first" if away else "take the voters down one at a time"
    return f"{_said(case, lost)}: {case.group.name} would be one failure away from losing quorum; {way}"


def _said(case: Case, lost: Collection[str]) -> str:
    """Says who goes down while who is away already."""
    group = case.group.name
    members = case.members
    dark = sorted(members.voters - case.holders)
    waits = sorted(case.holders & members.idle)
    others = sorted(set(case.group.voters) - members.voters)
    away = [f"{joined(dark)} {_is(dark)} already down"] if dark else []
    away += [f"{joined(waits)} {_is(waits)} up but not participating in {group}"] if waits else []
    away += [f"{joined(others)} {_is(others)} not voting in {group}"] if others else []
    if members.strangers:
        named = sorted(members.strangers)
        away.append(f"{group} includes {joined(named)}, which {_is(named)} not in the spec")
    return f"the step takes {joined(sorted(lost))} down" + (f" while {' and '.join(away)}" if away else "")


def _consequences(membership: Membership, down: set[str]) -> str:
    from meshlab.model.sanitize import listed
    from meshlab.simulate import standing

    topology = membership.topology
    states = standing(topology, {name for name in down if name in topology})
    out = sorted(name for name, state in states.items() if not state.serving and name not in down)
    return f"; would be unavailable: {listed(out)}" if out else ""


def _is(names: Collection[str]) -> str:
    return "is" if len(names) == 1 else "are"


def joined(names: Iterable[str]) -> str:
    """Gives names as a person would list them."""
    listed = list(names)
    return " and ".join(listed) if len(listed) < 3 else ", ".join(listed[:-1]) + " and " + listed[-1]
