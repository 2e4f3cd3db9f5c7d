"""The quorum advisor: what to do, what to avoid and whom to page during an outage. Start with `advice.advise`."""

from meshlab.capacity.advise.actions import RecoveryAction
from meshlab.capacity.advise.advice import Advice, advise
from meshlab.capacity.advise.escalation import Escalation, list_escalations

__all__ = [
    "Advice",
    "Escalation",
    "RecoveryAction",
    "advise",
    "list_escalations",
]
