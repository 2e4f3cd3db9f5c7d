"""The quorum guard's safety rule for etcd and Vault Raft groups, and the verdicts that it produces.

Enough voters must keep serving during a step, and the last copy of the group's data must survive.

A `QuorumImpact` has the voters that serve before and during a step, those that it wipes, and the "data holders": the
running machines with the group's data. An idle voter is up but does not take part, and an unread one gave no answer.
"""

from collections.abc import Collection
from dataclasses import asdict, dataclass
from typing import Any, Literal

from meshlab.base.messages.sanitize import join_names, join_truncated
from meshlab.model import MeshlabError
from meshlab.model.health.forks import assume_upgraded
from meshlab.provision.guard.membership import (
    QuorumImpact,
    RaftMembers,
    VoterPlacement,
    get_disrupted_components,
)
from meshlab.provision.guard.risk import QuorumMargin

Ruling = Literal["untouched", "not-founded", "safe", "declared", "refused"]


def format_ruling(ruling: str) -> str:
    """Return the display name of a ruling. JSON and data frames keep the released values."""
    return {"not-founded": "pre-bootstrap", "declared": "teardown"}.get(ruling, ruling)


class Refused(MeshlabError):
    """The guard refused a plan. The message gives the steps, the reasons and the override phrase."""


@dataclass(frozen=True)
class QuorumRefusal:
    """A step that must not run now, the Raft group that it endangers, and the reason."""

    step: str
    group: str
    reason: str


@dataclass(frozen=True)
class GuardVerdict:
    """The guard's ruling on one step. `margins` covers each existing group that the step affects.

    - ``untouched``: no voter goes down.
    - ``not-founded``: the affected group is not bootstrapped yet.
    - ``safe``: enough voters keep serving, or the step stops no serving voter.
    - ``declared``: the plan tears the group down intentionally.
    - ``refused``: the step must not run without an override.
    """

    step: str
    ruling: Ruling
    text: str
    group: str = ""
    """The Raft group that caused the refusal, or else the first affected one that exists, if any."""
    margins: tuple[QuorumMargin, ...] = ()

    def to_dict(self) -> dict[str, Any]:
        document: dict[str, Any] = {"ruling": self.ruling, "text": self.text, "group": self.group}
        return document | ({"margins": list(map(asdict, self.margins))} if self.margins else {})


def find_refusal(impact: QuorumImpact) -> QuorumRefusal | None:
    """Apply the safety rule to one step and one group. Return None if the step is safe.

    A serving voter may go down only while `RaftMembers.min_serving` others keep serving. An idle voter has no
    such limit, unless it merely gave no answer. Such a voter may go down, and any voter may be wiped, only while the
    others form a quorum. The last running machine with the group's data is never taken down.
    """
    reason = _describe_violation(impact)
    return QuorumRefusal(impact.step.id, impact.group.name, reason) if reason else None


def _describe_violation(impact: QuorumImpact) -> str:
    members = impact.members
    remaining = len(impact.serving_during)
    stopped_voters = impact.serving_before - impact.serving_during
    stopped_holders = impact.data_holders - impact.membership.filter_up(
        impact.data_holders, get_disrupted_components(impact.step)
    )
    # If the unread voters could make up a quorum, the refusal says that the state is unknown, not that it is lost.
    may_have_quorum = len(impact.serving_before | members.unread) >= members.quorum
    may_matter = stopped_voters or stopped_holders & members.unread or impact.wiped_voters
    if members.unread and may_have_quorum and may_matter and remaining < members.quorum:
        return _describe_unknown_state(impact, stopped_holders | impact.wiped_voters)
    if stopped_voters and remaining < members.min_serving:
        if remaining >= members.quorum:
            return _describe_thin_margin(impact, stopped_voters)
        return _describe_quorum_loss(impact, stopped_voters)
    if impact.wiped_voters and remaining < members.quorum:
        return (
            f"the step wipes {join_names(sorted(impact.wiped_voters))}"
            f" while {impact.group.name} has no quorum ({remaining} of"
            f" {members.size} voters, needs {members.quorum}): recovery may need that data"
        )
    if stopped_holders and stopped_holders == impact.data_holders:
        return f"{join_names(sorted(stopped_holders))} is the last running machine with the data of {impact.group.name}"
    return ""


def _describe_unknown_state(impact: QuorumImpact, stopped_voters: Collection[str]) -> str:
    members = impact.members
    return (
        f"the step takes {join_names(sorted(stopped_voters))} down while the state of {impact.group.name} is unknown:"
        f" {len(impact.serving_during)} of {members.size} voters are known to keep serving, and it needs"
        f" {members.quorum}. {describe_unread(members)}"
    )


def describe_unread(members: RaftMembers) -> str:
    """Say which voters gave no answer, and what to do about that."""
    return (
        f"No answer from {join_names(sorted(members.unread))}: check the connection and `meshlab status`, start"
        " what is down, and try again"
    )


def _describe_quorum_loss(impact: QuorumImpact, stopped_voters: Collection[str]) -> str:
    members = impact.members
    remaining = len(impact.serving_during)
    already_lost = "" if len(impact.serving_before) >= members.quorum else " has already lost quorum and"
    outages = _describe_outages(impact, stopped_voters)
    return (
        f"{outages}: {impact.group.name}{already_lost} would have {remaining} of {members.size} voters"
        f" and needs {members.quorum}: no"
        f" quorum{_describe_consequences(impact.membership, {*impact.down_components, *stopped_voters})}"
    )


def _describe_thin_margin(impact: QuorumImpact, stopped_voters: Collection[str]) -> str:
    unavailable = sorted(impact.members.voters - impact.serving_before)
    remedy = (
        f"bring back {join_names(unavailable)} first" if unavailable else "take the voters down one at a time"
    )
    outages = _describe_outages(impact, stopped_voters)
    return f"{outages}: {impact.group.name} would be one failure away from losing quorum; {remedy}"


def _describe_outages(impact: QuorumImpact, stopped_voters: Collection[str]) -> str:
    """Describe the voters that the step takes down and those that are already unavailable."""
    group = impact.group.name
    members = impact.members
    down_names = sorted(members.voters - impact.data_holders - members.unread)
    idle = sorted(impact.data_holders & members.idle - members.unread)
    non_voters = sorted(set(impact.group.voters) - members.voters)
    clauses = []
    for names, state in (
        (down_names, "already down"),
        (idle, f"up but not participating in {group}"),
        (non_voters, f"not voting in {group}"),
    ):
        if names:
            clauses.append(f"{join_names(names)} {_choose_verb(names)} {state}")
    if members.unread:
        clauses.append(f"{join_names(sorted(members.unread))} did not answer")
    if members.unknown_voters:
        unknown = sorted(members.unknown_voters)
        clauses.append(
            f"{group} includes {join_names(unknown)}, which {_choose_verb(unknown)} not in the spec"
        )
    text = f"the step takes {join_names(sorted(stopped_voters))} down"
    return f"{text} while {' and '.join(clauses)}" if clauses else text


def _describe_consequences(membership: VoterPlacement, down_names: set[str]) -> str:
    from meshlab.simulate.run.steady_state import compute_steady_state

    topology = assume_upgraded(membership.topology)
    states = compute_steady_state(topology, {name for name in down_names if name in topology})
    unavailable = sorted(
        name for name, state in states.items() if not state.serving and name not in down_names
    )
    return f"; would be unavailable: {join_truncated(unavailable)}" if unavailable else ""


def _choose_verb(names: Collection[str]) -> str:
    return "is" if len(names) == 1 else "are"
