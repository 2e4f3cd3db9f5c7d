"""Link clocks through Kubernetes deletions and writes that both the client and the API server log."""

from meshlab.incident.clocks.constraints.interface import ConstraintExtractor
from meshlab.incident.clocks.observations import ClockObservations, ClockReading
from meshlab.incident.parse.parsers.interface import LogRecord

REQUEST_WINDOW_S = 5.0
"""The client and the API server usually log a request within this time of each other."""


class ApiRequestExtractor(ConstraintExtractor):
    """Match deletions by object, requests by audit ID and writes by resource version."""

    kinds = ("deleted", "change")

    def extract(self, record: LogRecord, reading: ClockReading, observations: ClockObservations) -> None:
        fields = record.fields
        object_name = str(fields.get("object") if "/" in str(fields.get("object")) else record.subject)
        if record.kind == "deleted" and object_name:
            observations.add_concurrent_event(f"{object_name} is deleted", reading, REQUEST_WINDOW_S)
        if fields.get("audit_id"):
            observations.add_concurrent_event(f"request {fields['audit_id']}", reading, REQUEST_WINDOW_S)
        if fields.get("resource_version") and object_name:
            write = f"{object_name} has version {fields['resource_version']}"
            observations.add_concurrent_event(write, reading, REQUEST_WINDOW_S)
