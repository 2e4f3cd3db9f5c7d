"""What the bring-up panel shows before a plan is approved: its changes, and the phrase to type."""

from __future__ import annotations

from html import escape
from typing import TYPE_CHECKING

from meshlab.model import Topology
from meshlab.provision.plan.data_loss import format_consent, format_data_losses, list_last_copies
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.applied_spec import find_spec_edits
from meshlab.provision.run.approval_summary import format_hardware
from meshlab.provision.run.change_summary import format_plan_changes
from meshlab.provision.state.approval import format_approval_phrase, split_phrase
from meshlab.provision.systems.kubernetes.images import describe_withdrawn_logins
from meshlab.provision.systems.kubernetes.network_policies import describe_new_policies
from meshlab.views.tables import render_changes

if TYPE_CHECKING:
    from meshlab.live.target import Target


def render_plan_changes(plan: Plan, topology: Topology, target: Target) -> str:
    """Return what a plan changes and the machines and disks that it takes, as `meshlab plan` prints it."""
    if plan.empty:
        return ""
    changes = format_plan_changes(plan, find_spec_edits(plan, topology, target))
    html = render_changes([*changes, *describe_new_policies(plan), *describe_withdrawn_logins(plan)])
    # The block of changes scrolls, and would hide the identities that the user must compare.
    if hardware := "<br>".join(map(escape, format_hardware(plan))):
        html += f'<div class="meshlab-words">{hardware}</div>'
    return html


def render_approval_prompt(plan: Plan, typed: str, has_started: bool) -> str:
    """Ask for the approval phrase, or say that the `typed` one is complete."""
    phrase_html = f"<code>{escape(format_approval_phrase(plan))}</code>"
    if not plan.changes:
        text = "No approval is needed: the plan changes nothing."
    elif has_started:
        text = f"Approved: {phrase_html}"
    else:
        phrase, wipes = split_phrase(typed)
        is_complete = phrase == format_approval_phrase(plan) and set(plan.last_copies) <= set(wipes)
        prompt = "✔ Ready to run" if is_complete else "To approve this plan, type"
        text = "<br>".join([f"{prompt}: {phrase_html}", *map(escape, format_data_losses(plan.losses))])
    return f'<div class="meshlab-words">{text}</div>'


def format_preapproval(plan: Plan) -> str:
    """Return the phrase for an unattended rehearsal. It covers chain data that has another copy, but no last copy."""
    copied = (loss for loss in plan.losses if loss.is_chain_volume and loss.other_copies)
    return f"{format_approval_phrase(plan)} {format_consent(list_last_copies(copied))}".strip()
