"""Kubernetes: who deletes an object says so when the API server notes it; what is written has one version for all."""

from __future__ import annotations

from meshlab.incident.clocks.constraints.interface import Witness
from meshlab.incident.clocks.observations import Ledger, Moment
from meshlab.incident.parse.parsers.interface import LogRecord

NOTED_S = 5.0
"""A request is noted by who sends it, and by the API server that answers it, within this time, as a rule."""


class Deletions(Witness):
    """Deletions by their object, requests by their audit id, writes by the version that they made."""

    kinds = ("deleted", "change")

    def look(self, said: LogRecord, at: Moment, ledger: Ledger) -> None:
        fields = said.fields
        concerned = str(fields.get("object") if "/" in str(fields.get("object")) else said.of)
        if said.kind == "deleted" and concerned:
            ledger.happened((f"{concerned} is deleted",), at, NOTED_S)
        if fields.get("audit_id"):
            ledger.happened((f"request {fields['audit_id']}",), at, NOTED_S)
        if fields.get("resource_version") and concerned:
            ledger.happened((f"{concerned} has version {fields['resource_version']}",), at, NOTED_S)
