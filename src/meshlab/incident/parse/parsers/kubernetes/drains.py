"""Parse the drain messages of aws-node-termination-handler. The event ID shows what terminates the node.

The messages are those of versions 1.13 to 1.25 (pkg/monitor, pkg/logging), in zerolog's console format.
"""

import re

from meshlab.incident.parse.parsers.interface import LogRecord
from meshlab.incident.parse.patterns import lazy_regex
from meshlab.incident.parse.timestamps import ParsedTimestamp

_DRAIN_REQUEST_PATTERN = lazy_regex(
    r"Requesting instance drain event-id=(?P<event>asg-lifecycle-term|spot-itn|rebalance-recommendation"
    r"|ec2-state-change|aws-health|\w+)(?P<rest>.*)",
    re.S,
)
_EVENT_RECEIVED = lazy_regex(r"(?:Got drain event from channel|Adding new event to the event store) .*")
_EVENT_FIELD = lazy_regex(
    r"\b(InstanceID|LocalHostname|NodeName|EventID)\"?: ?\"?(asg-lifecycle-term|spot-itn|rebalance-recommendation"
    r"|ec2-state-change|aws-health|[\w.-]+)"
)
"""The field names of the event store, and of versions before 1.13."""
_DRAIN_FIELD_PATTERN = lazy_regex(r" (instance-id|node-name|kind)=(\S+)")
# The initiator (stored in the field "by") and a description, by event ID prefix.
_INITIATORS = {
    "asg-lifecycle-term": ("group", "its Auto Scaling group is terminating it"),
    "spot-itn": ("spot", "Spot Instance interruption"),
    "aws-health": ("aws", "AWS scheduled maintenance of its host"),
}


def parse_drain(text: str, timestamp: ParsedTimestamp) -> LogRecord | None:
    """Parse a message about draining a node whose instance is about to terminate."""
    match = _DRAIN_REQUEST_PATTERN.match(text)
    if match:
        event = match["event"]
        pairs = dict(_DRAIN_FIELD_PATTERN.findall(match["rest"]))
        instance = pairs.get("instance-id", "")
        node = pairs.get("node-name", "")
    elif _EVENT_RECEIVED.match(text) and "EventID" in (event_fields := dict(_EVENT_FIELD.findall(text))):
        event = event_fields["EventID"]
        instance = event_fields.get("InstanceID", "")
        node = event_fields.get("NodeName") or event_fields.get("LocalHostname", "")
    else:
        return None
    initiator, reason = _INITIATORS.get(event, ("", "its instance is terminating"))
    fields = {
        "instance": instance,
        "node": node,
        "became": "ended",
        **({"by": initiator} if initiator else {}),
    }
    if event == "rebalance-recommendation":  # usually not followed by a termination
        fields.pop("became")
        reason = "AWS recommends rebalancing"
    summary = f"{node or instance} is being drained: {reason}"
    return LogRecord(
        summary, timestamp, "notice", "termination-handler", node or instance, "instance", fields
    )
