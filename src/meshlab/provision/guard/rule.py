"""The safety rule: enough voters must keep serving during a step, and the last copy of the data must survive."""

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
    """The guard refused a plan. The message gives the steps, the reasons and the override phrase."""


@dataclass(frozen=True)
class Refusal:
    """A step that must not run now, the Raft group that it endangers, and the reason."""

    step: str
    group: str
    reason: str


@dataclass(frozen=True)
class Verdict:
    """The guard's ruling on one step. `margins` covers each existing group that the step affects.

    - ``untouched``: no voter goes down.
    - ``not-founded``: the affected group is not bootstrapped yet.
    - ``safe``: enough voters keep serving.
    - ``declared``: the plan tears the group down intentionally.
    - ``refused``: the step must not run without an override.
    """

    step: str
    ruling: Ruling
    text: str
    group: str = ""
    margins: tuple[Margin, ...] = ()

    def to_dict(self) -> dict[str, Any]:
        document: dict[str, Any] = {"ruling": self.ruling, "text": self.text, "group": self.group}
        return document | ({"margins": [margin.to_dict() for margin in self.margins]} if self.margins else {})


def refusal(case: Case) -> Refusal | None:
    """Apply the safety rule to one step and one group. Return None if the step is safe.

    A serving voter may go down only while `RaftMembers.min_serving` others keep serving. An idle voter has no
    such limit. A voter may be wiped only while the others form a quorum. The last running machine with the
    group's data is never taken down.
    """
    reason = _danger(case)
    return Refusal(case.step.id, case.group.name, reason) if reason else None


def _danger(case: Case) -> str:
    members = case.members
    remaining = len(case.left)
    lost = case.before - case.left
    if lost and remaining < members.enough:
        if remaining >= members.quorum:
            return _narrow(case, lost)
        return _no_quorum(case, lost)
    if case.wiped and remaining < members.quorum:
        return (
            f"the step wipes {joined(sorted(case.wiped))} while {case.group.name} has no quorum ({remaining} of"
            f" {members.size} voters, needs {members.quorum}): recovery may need that data"
        )
    stopped_holders = case.holders - case.membership.up(case.holders, disturbed(case.step))
    if stopped_holders and stopped_holders == case.holders:
        return f"{joined(sorted(stopped_holders))} is the last running machine with the data of {case.group.name}"
    return ""


def _no_quorum(case: Case, lost: Collection[str]) -> str:
    members = case.members
    remaining = len(case.left)
    already_lost = "" if len(case.before) >= members.quorum else " has already lost quorum and"
    return (
        f"{_said(case, lost)}: {case.group.name}{already_lost} would have {remaining} of {members.size} voters"
        f" and needs {members.quorum}: no quorum{_consequences(case.membership, {*case.down, *lost})}"
    )


def _narrow(case: Case, lost: Collection[str]) -> str:
    unavailable = sorted(case.members.voters - case.before)
    remedy = (
        f"bring back {joined(unavailable)} first" if unavailable else "take the voters down one at a time"
    )
    return f"{_said(case, lost)}: {case.group.name} would be one failure away from losing quorum; {remedy}"


def _said(case: Case, lost: Collection[str]) -> str:
    """Describe the voters that the step takes down and those that are already unavailable."""
    group = case.group.name
    members = case.members
    down = sorted(members.voters - case.holders)
    idle = sorted(case.holders & members.idle)
    non_voters = sorted(set(case.group.voters) - members.voters)
    clauses = [f"{joined(down)} {_is(down)} already down"] if down else []
    clauses += [f"{joined(idle)} {_is(idle)} up but not participating in {group}"] if idle else []
    clauses += [f"{joined(non_voters)} {_is(non_voters)} not voting in {group}"] if non_voters else []
    if members.strangers:
        unknown = sorted(members.strangers)
        clauses.append(f"{group} includes {joined(unknown)}, which {_is(unknown)} not in the spec")
    return f"the step takes {joined(sorted(lost))} down" + (
        f" while {' and '.join(clauses)}" if clauses else ""
    )


def _consequences(membership: Membership, down: set[str]) -> str:
    from meshlab.model.sanitize import listed
    from meshlab.simulate import standing

    topology = membership.topology
    states = standing(topology, {name for name in down if name in topology})
    unavailable = sorted(name for name, state in states.items() if not state.serving and name not in down)
    return f"; would be unavailable: {listed(unavailable)}" if unavailable else ""


def _is(names: Collection[str]) -> str:
    return "is" if len(names) == 1 else "are"


def joined(names: Iterable[str]) -> str:
    """Join names as in "a, b and c"."""
    listed = list(names)
    return " and ".join(listed) if len(listed) < 3 else ", ".join(listed[:-1]) + " and " + listed[-1]
