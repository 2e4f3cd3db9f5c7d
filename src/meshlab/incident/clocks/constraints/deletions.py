"""Link clocks through Kubernetes deletions and writes that both the client and the API server log."""

from __future__ import annotations

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.observations import Ledger, Moment
from meshlab.incident.parse.parsers.interface import LogRecord

NOTED_S = 5.0
"""The client and the API server usually log a request within this time of each other."""


class Deletions(Witness):
    """Match deletions by object, requests by audit ID and writes by resource version."""

    kinds = ("deleted", "change")

    def look(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        fields = said.fields
        object_name = str(fields.get("object") if "/" in str(fields.get("object")) else said.of)
        if said.kind == "deleted" and object_name:
            ledger.happened((f"{object_name} is deleted",), at, NOTED_S)
        if fields.get("audit_id"):
            ledger.happened((f"request {fields['audit_id']}",), at, NOTED_S)
        if fields.get("resource_version") and object_name:
            ledger.happened((f"{object_name} has version {fields['resource_version']}",), at, NOTED_S)
