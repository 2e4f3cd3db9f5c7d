"""What the termination handler of AWS says of nodes that are about to end: who ends them stands in the event's name.

Messages of aws-node-termination-handler 1.13 to 1.25 (pkg/monitor, pkg/logging), which logs for zerolog's console.
"""

from __future__ import annotations

import re

from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.timestamps import Stamp

_DRAIN = re.compile(
    r"Requesting instance drain event-id=(?P<event>asg-lifecycle-term|spot-itn|rebalance-recommendation"
    r"|ec2-state-change|aws-health|\w+)(?P<rest>.*)",
    re.S,
)
_TOLD = re.compile(r"(?:Got drain event from channel|Adding new event to the event store) .*")
_NAMED = re.compile(
    r"\b(InstanceID|LocalHostname|NodeName|EventID)\"?: ?\"?(asg-lifecycle-term|spot-itn|rebalance-recommendation"
    r"|ec2-state-change|aws-health|[\w.-]+)"
)
"""How versions before 1.13, and the store of events, name the same."""
_PAIR = re.compile(r" (instance-id|node-name|kind)=(\S+)")
_BY = {
    "asg-lifecycle-term": ("group", "its Auto Scaling group is terminating it"),
    "spot-itn": ("spot", "Spot Instance interruption"),
    "aws-health": ("aws", "AWS scheduled maintenance of its host"),
}


def drained(text: str, stamp: Stamp) -> LogRecord | None:
    """Gives a node that the handler empties because its instance ends soon."""
    match = _DRAIN.match(text)
    if match:
        event = match["event"]
        pairs = dict(_PAIR.findall(match["rest"]))
        instance = pairs.get("instance-id", "")
        node = pairs.get("node-name", "")
    elif _TOLD.match(text) and "EventID" in (told := dict(_NAMED.findall(text))):
        event = told["EventID"]
        instance = told.get("InstanceID", "")
        node = told.get("NodeName") or told.get("LocalHostname", "")
    else:
        return None
    by, why = _BY.get(event, ("", "its instance is terminating"))
    fields = {"instance": instance, "node": node, "became": "ended", **({"by": by} if by else {})}
    if event == "rebalance-recommendation":  # it may end, and mostly does not
        fields.pop("became")
        why = "AWS recommends rebalancing"
    said = f"{node or instance} is being drained: {why}"
    return LogRecord(said, stamp, "notice", "termination-handler", node or instance, "instance", fields)
