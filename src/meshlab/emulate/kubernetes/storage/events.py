"""Convert events between core/v1, the stored form, and events.k8s.io/v1."""

from meshlab.emulate.kubernetes.objects.status import Object


def to_events_v1(event: Object) -> Object:
    """Convert a core/v1 event to events.k8s.io/v1."""
    converted: Object = {
        "apiVersion": "events.k8s.io/v1",
        "kind": "Event",
        "metadata": event["metadata"],
        "eventTime": event.get("eventTime"),
        "reportingController": event.get("reportingComponent", ""),
        "reportingInstance": event.get("reportingInstance", ""),
        "regarding": event.get("involvedObject", {}),
        "note": event.get("message", ""),
    }
    for field in ("reason", "type", "action", "related", "series"):
        if field in event:
            converted[field] = event[field]
    for core_field, events_field in (
        ("source", "deprecatedSource"),
        ("firstTimestamp", "deprecatedFirstTimestamp"),
        ("lastTimestamp", "deprecatedLastTimestamp"),
        ("count", "deprecatedCount"),
    ):
        if event.get(core_field) is not None:
            converted[events_field] = event[core_field]
    return converted


def to_core_event(event: Object) -> Object:
    """Convert an events.k8s.io/v1 event to core/v1."""
    core_event: Object = {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": event.get("metadata", {}),
        "involvedObject": event.get("regarding", {}),
        "message": event.get("note", ""),
        "eventTime": event.get("eventTime"),
        "reportingComponent": event.get("reportingController", ""),
        "reportingInstance": event.get("reportingInstance", ""),
    }
    for field in ("reason", "type", "action", "related", "series"):
        if field in event:
            core_event[field] = event[field]
    for events_field, core_field in (
        ("deprecatedSource", "source"),
        ("deprecatedFirstTimestamp", "firstTimestamp"),
        ("deprecatedLastTimestamp", "lastTimestamp"),
        ("deprecatedCount", "count"),
    ):
        if event.get(events_field) is not None:
            core_event[core_field] = event[events_field]
    return core_event
