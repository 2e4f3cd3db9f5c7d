"""What the bring-up panel shows before a plan is approved: its changes, and the phrase to type."""

from html import escape

from meshlab.model import Topology
from meshlab.provision.plan.data_loss import format_consent, list_last_copies
from meshlab.provision.plan.plan import Plan
from meshlab.provision.run.applied_spec import SpecEdits
from meshlab.provision.run.approval_summary import describe_duration, format_cautions
from meshlab.provision.state.approval import format_approval_phrase, format_whole_phrase, split_phrase
from meshlab.provision.systems.chains.resync import describe_first_syncs, describe_resyncs
from meshlab.provision.systems.kubernetes.images import describe_withdrawn_logins
from meshlab.provision.systems.kubernetes.network_policies import describe_new_policies
from meshlab.views.plan_changes import render_changes


def render_plan_changes(plan: Plan, topology: Topology, spec_edits: SpecEdits) -> str:
    """Return what a plan changes, how long that takes, and the data, machines and disks that it takes."""
    if plan.empty:
        return ""
    notes = [
        describe_duration(plan, topology),
        *describe_resyncs(plan, topology),
        *format_cautions(plan),
        *describe_first_syncs(plan, topology),
        *describe_new_policies(plan),
        *describe_withdrawn_logins(plan),
    ]
    return render_changes(plan, spec_edits, notes)


def render_approval_prompt(plan: Plan, typed: str, has_started: bool) -> str:
    """Ask for the whole approval phrase, or say that the `typed` one is complete."""
    phrase_html = f"<code>{escape(format_whole_phrase(plan))}</code>"
    if not plan.changes:
        text = "No approval is needed: the plan changes nothing."
    elif has_started:
        text = f"Approved: {phrase_html}"
    else:
        phrase, wipes = split_phrase(typed)
        is_complete = phrase == format_approval_phrase(plan) and set(plan.last_copies) <= set(wipes)
        text = f"{'✔ Ready to run' if is_complete else 'To approve this plan, type'}: {phrase_html}"
    return f'<div class="meshlab-words">{text}</div>'


def format_preapproval(plan: Plan) -> str:
    """Return the phrase for an unattended rehearsal. It covers chain data that has another copy, but no last copy."""
    copied = (loss for loss in plan.losses if loss.is_chain_volume and loss.other_copies)
    return f"{format_approval_phrase(plan)} {format_consent(list_last_copies(copied))}".strip()
