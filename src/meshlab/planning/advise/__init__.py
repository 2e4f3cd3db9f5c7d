"""The quorum advisor: what to do, what to avoid and whom to page during an outage. Start with `advice.advise`."""

from __future__ import annotations

from meshlab.planning.advise.actions import Action
from meshlab.planning.advise.advice import Advice, advise
from meshlab.planning.advise.exposure import Exposure
from meshlab.planning.advise.people import Wake, whom_to_wake
from meshlab.planning.advise.prohibitions import Prohibition
from meshlab.planning.advise.situation import Breaker, Situation

__all__ = [
    "Action",
    "Advice",
    "Breaker",
    "Exposure",
    "Prohibition",
    "Situation",
    "Wake",
    "advise",
    "whom_to_wake",
]
