"""Convert events between core/v1, the stored form, and events.k8s.io/v1."""

from meshlab.emulate.kubernetes.objects.status import Object

_EVENTS_V1_NAMES = {
    "involvedObject": "regarding",
    "message": "note",
    "reportingComponent": "reportingController",
    "source": "deprecatedSource",
    "firstTimestamp": "deprecatedFirstTimestamp",
    "lastTimestamp": "deprecatedLastTimestamp",
    "count": "deprecatedCount",
}
"""The core/v1 fields that events.k8s.io/v1 renames."""
_CORE_NAMES = {new: old for old, new in _EVENTS_V1_NAMES.items()}


def to_events_v1(event: Object) -> Object:
    """Convert a core/v1 event to events.k8s.io/v1."""
    renamed = {_EVENTS_V1_NAMES.get(field, field): value for field, value in event.items()}
    return {"eventTime": None, "regarding": {}, **renamed, "apiVersion": "events.k8s.io/v1"}


def to_core_event(event: Object) -> Object:
    """Convert an events.k8s.io/v1 event to core/v1."""
    renamed = {_CORE_NAMES.get(field, field): value for field, value in event.items()}
    return {"kind": "Event", "involvedObject": {}, **renamed, "apiVersion": "v1"}
