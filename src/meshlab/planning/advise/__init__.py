"""The quorum advisor: what to do, what to avoid and whom to page during an outage. Start with `advice.advise`."""

from __future__ import annotations

from meshlab.planning.advise.actions import RecoveryAction
from meshlab.planning.advise.advice import Advice, advise
from meshlab.planning.advise.escalation import Escalation, list_escalations
from meshlab.planning.advise.exposure import Exposure
from meshlab.planning.advise.prohibitions import Prohibition
from meshlab.planning.advise.quorum_status import CriticalComponent, GroupQuorumStatus

__all__ = [
    "Advice",
    "CriticalComponent",
    "Escalation",
    "Exposure",
    "GroupQuorumStatus",
    "Prohibition",
    "RecoveryAction",
    "advise",
    "list_escalations",
]
