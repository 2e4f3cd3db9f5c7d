"""How a run and its steps stand, in words."""

from __future__ import annotations

from meshlab.provision.cluster.records import Kind, Outcome
from meshlab.provision.plan.plan import Plan

STANDS = {
    Kind.INTENT: "working",
    Kind.RESULT: "done",
    Kind.ADOPTED: "adopted",
    Kind.FAILED: "failed",
    Kind.NEEDS_YOU: "needs-you",
    Kind.REFUSED: "refused",
}
"""The state of a step after a row of the journal."""
OVER = ("done", "adopted")
WORDS = {
    Outcome.PENDING: "about to start",
    Outcome.RUNNING: "at work",
    Outcome.HELD: "held: nothing more is started until Resume",
    Outcome.DONE: "done and verified",
    Outcome.FAILED: "failed; Resume goes on where it stopped",
    Outcome.NEEDS_YOU: "needs you",
    Outcome.REFUSED: "refused by the guard",
    Outcome.CHECK_FAILED: "done, but a claim of the design does not hold",
    Outcome.SUPERSEDED: "given up: another plan took its place",
}


def stands_so(outcome: Outcome, *, alive: bool, held: bool) -> str:
    """Gives how a run stands, whose runner is alive or gone, and which was asked to hold or not."""
    if held and outcome is Outcome.RUNNING and alive:
        return "about to hold: nothing more is started, what is in flight finishes"
    if outcome in (Outcome.PENDING, Outcome.RUNNING, Outcome.HELD) and not alive:
        return "interrupted: its runner is gone; Resume goes on where it stopped"
    return WORDS[outcome]


def since_then(plan: Plan) -> str:
    """Gives why a plan has something to do although a run of its kind was done: the first step, and how many more."""
    first, *more = plan.changes
    how = "was not seen" if first in plan.unseen else "is not as it was left"
    why = f" ({plan.reasons[first.id]})" if first.id in plan.reasons else ""
    others = f", and {len(more)} more" if more else ""
    return f"it was done before, but “{first.title}” {how}{why}{others}"
