"""Operator approvals. Each is bound to a plan's hash, is valid for one run, and expires."""

import secrets
import time
from collections.abc import Collection
from dataclasses import dataclass
from typing import Literal

from meshlab.model import MeshlabError
from meshlab.provision.plan.data_loss import format_consent
from meshlab.provision.plan.plan import Plan
from meshlab.provision.state.journal import Journal
from meshlab.provision.state.revision import get_operator

LIFETIME_S = 900.0


class NotApproved(MeshlabError):
    """The plan has no valid approval. The message includes the phrase to type."""


@dataclass(frozen=True)
class Approval:
    """Permission to run a plan once. `nonce` identifies it in the journal, which records its use."""

    nonce: str
    plan_hash: str
    purpose: Literal["apply", "override"]
    expires: float
    """Unix time."""
    wipes: tuple[str, ...] = ()
    """The occupied disks (``machine:device:serial``) and the last copies of data that the run may wipe."""


def format_approval_phrase(plan: Plan, purpose: Literal["apply", "override"] = "apply") -> str:
    """Return the phrase that approves a plan or overrides the guard's refusal of it."""
    verbs = {"bring-up": "apply", "destroy": "destroy", "maintenance": "apply", "recovery": "recover"}
    verb = verbs[plan.purpose]
    return f"{verb if purpose == 'apply' else 'override'} {plan.short}"


def format_whole_phrase(plan: Plan) -> str:
    """Return the approval phrase with the ``wipe`` words for the data that the plan destroys."""
    return f"{format_approval_phrase(plan)} {format_consent(plan.last_copies)}".strip()


def split_phrase(typed_phrase: str) -> tuple[str, tuple[str, ...]]:
    """Separate a plan's phrase from the ``wipe DISK`` pairs that follow it.

    Examples
    --------
    >>> split_phrase("apply c0dc5391 wipe worker-1:sda:S4X9")
    ('apply c0dc5391', ('worker-1:sda:S4X9',))
    """
    words = typed_phrase.split()
    if len(words) % 2 or set(words[2::2]) != {"wipe"}:
        return " ".join(words), ()
    return " ".join(words[:2]), tuple(words[3::2])


def require_data_consent(plan: Plan, wipes: Collection[str]) -> None:
    """Raise `NotApproved` unless `wipes` names every last copy that the plan destroys."""
    if missing := [name for name in plan.last_copies if name not in wipes]:
        raise NotApproved(
            f"this plan erases {', '.join(missing)}. Move any data that you need first, or approve with:"
            f" {format_whole_phrase(plan)}"
        )


def approve(
    plan: Plan,
    typed_phrase: str,
    journal: Journal,
    *,
    purpose: Literal["apply", "override"] = "apply",
    lifetime_s: float = LIFETIME_S,
) -> Approval:
    """Record an approval in the journal. Raises `NotApproved` if `typed_phrase` is not the plan's phrase."""
    expected = format_approval_phrase(plan, purpose)
    actual, wipes = split_phrase(typed_phrase)
    if actual != expected or (wipes and purpose != "apply"):
        raise NotApproved(f"to {purpose} this plan, type exactly: {expected}")
    approval = Approval(secrets.token_hex(8), plan.hash, purpose, time.time() + lifetime_s, wipes)
    journal.add_approval(approval.nonce, plan.hash, purpose, get_operator(), approval.expires)
    return approval


def consume(approval: Approval | None, plan: Plan, journal: Journal, run: str) -> None:
    """Mark an approval as used by a run.

    Raises
    ------
    NotApproved
        The approval is missing, for another plan, already used or expired.
    """
    if approval is None:
        raise NotApproved(
            f"this plan makes {len(plan.changes)} changes: type `{format_approval_phrase(plan)}` to approve it"
        )
    if approval.plan_hash != plan.hash:
        raise NotApproved(
            f"the approval is for another plan ({approval.plan_hash[:8]}), not for {plan.short}: approve again"
        )
    if not journal.use_approval(approval.nonce, plan.hash, approval.purpose, run):
        phrase = format_approval_phrase(plan, approval.purpose)
        raise NotApproved(f"the approval has expired or was already used: type `{phrase}` again")
    for number, disk in enumerate(approval.wipes):
        nonce = f"{approval.nonce}-{number}"
        purpose = f"wipe {disk}"
        journal.add_approval(nonce, plan.hash, purpose, get_operator(), approval.expires)
        journal.use_approval(nonce, plan.hash, purpose, run)
