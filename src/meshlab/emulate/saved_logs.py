"""The log of a program of an incident, as the API gives that of a pod (Kubernetes' ``PodLogOptions``)."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from meshlab.emulate.kubernetes.objects import status
from meshlab.incident.record import Incident
from meshlab.incident.store.events import rfc3339, rows, speakers
from meshlab.incident.store.rows import Row
from meshlab.incident.store.store import FILE
from meshlab.model.sanitize import plain

NO_TIME = "0001-01-01T00:00:00.000000Z"
"""Go's time that is none. Where stamps are asked for every line has one: k9s and stern take the first word for it."""


def who_spoke(incident: Incident) -> set[tuple[str, str]]:
    """Gives machine and program of all that said anything, whether or not it was of note."""
    if incident.folder is not None and (incident.folder / FILE).exists():
        return speakers(incident.folder)
    return {(row.component, row.actor) for row in incident.rows}


def said(incident: Incident, whose: tuple[str, str]) -> list[Row]:
    """Gives what a program of a machine said: each source in its own order, the one that begins first before others."""
    if incident.folder is not None and (incident.folder / FILE).exists():
        own = list(rows(incident.folder, of_note=False, whose=whose))
    else:
        own = [row for row in incident.rows if (row.component, row.actor) == whose]
    begins = {row.source: row.time for row in reversed(own) if row.dated}
    return sorted(own, key=lambda row: (begins.get(row.source, math.inf), row.source))


@dataclass(frozen=True)
class Asked:
    """Which part of a log is asked for: from when on (Unix time), its last seconds and lines, how many bytes.

    Its last seconds end with its last line and not now: stern asks for 48 hours unless it is told otherwise.
    """

    stamped: bool = False
    since: float = -math.inf
    last_s: int | None = None
    last_lines: int | None = None
    first_bytes: int | None = None

    @classmethod
    def of(cls, query: Mapping[str, str]) -> Asked:
        """Reads the options of a request.

        Raises
        ------
        ApiError
            400: one of them is no number, or no time.
        """
        since = -math.inf
        if text := query.get("sinceTime"):
            try:
                since = datetime.fromisoformat(text).timestamp()
            except (ValueError, OverflowError):
                raise status.bad_request(f"sinceTime must be an RFC 3339 timestamp, got {text!r}") from None
        counts = [count(query, name) for name in ("sinceSeconds", "tailLines", "limitBytes")]
        return cls(wished(query, "timestamps"), since, *counts)

    def cut(self, every: Sequence[Row]) -> bytes:
        """Gives that part, with corrected stamps. What has no time is not left out for being early."""
        since = self.since
        lines = []
        if self.last_s is not None:
            since = max((row.time for row in every if row.dated), default=0.0) - self.last_s
        for row in every:
            if row.t_hi >= since:
                stamp = f"{rfc3339(row.time) if row.dated else NO_TIME} " if self.stamped else ""
                lines += [f"{stamp}{line}\n" for line in plain(row.text).split("\n")]
        first = 0 if self.last_lines is None else max(0, len(lines) - self.last_lines)
        return "".join(lines[first:]).encode(errors="replace")[: self.first_bytes]


def wished(query: Mapping[str, str], name: str) -> bool:
    """Whether a request has switched an option on."""
    return query.get(name, "").lower() in ("1", "true")


def count(query: Mapping[str, str], name: str) -> int | None:
    """Gives an option of a request that counts something; None where it is not given.

    Raises
    ------
    ApiError
        400: it is no such number.
    """
    text = query.get(name, "")
    if text and not (text.isascii() and text.isdigit() and len(text) < 20):
        raise status.bad_request(f"{name} must be a non-negative integer, got {text!r}")
    return int(text) if text else None
