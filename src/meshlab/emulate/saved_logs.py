"""Present the logs of an incident as pod logs, honouring Kubernetes' ``PodLogOptions``."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime

from meshlab.base.messages.sanitize import sanitize_text
from meshlab.emulate.kubernetes.objects import status
from meshlab.incident.record import Incident
from meshlab.incident.store.events import find_log_writers, format_rfc3339, iter_evidence_rows
from meshlab.incident.store.rows import EvidenceRow
from meshlab.incident.store.store import ENTRIES_FILE

ZERO_TIME = "0001-01-01T00:00:00.000000Z"
"""Go's zero time, used for undated lines. k9s and stern parse the first word of every line as a timestamp."""


def list_log_sources(incident: Incident) -> set[tuple[str, str]]:
    """Return every (machine, program) pair that has log lines, including routine ones."""
    if incident.folder is not None and (incident.folder / ENTRIES_FILE).exists():
        return find_log_writers(incident.folder)
    return {(row.component, row.actor) for row in incident.rows}


def read_log_rows(incident: Incident, log_source: tuple[str, str]) -> list[EvidenceRow]:
    """Return the rows of a (machine, program) pair. Sources are sorted by start time and keep their line order."""
    if incident.folder is not None and (incident.folder / ENTRIES_FILE).exists():
        log_rows = list(iter_evidence_rows(incident.folder, classified_only=False, logged_by=log_source))
    else:
        log_rows = [row for row in incident.rows if (row.component, row.actor) == log_source]
    start_times = {row.source: row.time for row in reversed(log_rows) if row.dated}
    return sorted(log_rows, key=lambda row: (start_times.get(row.source, math.inf), row.source))


@dataclass(frozen=True)
class SavedLogOptions:
    """The part of a log that a request selects. `since` is a Unix time.

    `last_s` counts back from the last line instead of the current time, because stern requests the last 48
    hours by default.
    """

    timestamps: bool = False
    since: float = -math.inf
    last_s: int | None = None
    last_lines: int | None = None
    first_bytes: int | None = None

    @classmethod
    def from_query(cls, query: Mapping[str, str]) -> SavedLogOptions:
        """Parse the query parameters. Raise `ApiError` 400 for an invalid number or timestamp."""
        since = -math.inf
        if text := query.get("sinceTime"):
            try:
                since = datetime.fromisoformat(text).timestamp()
            except ValueError, OverflowError:
                raise status.bad_request(f"sinceTime must be an RFC 3339 timestamp, got {text!r}") from None
        counts = [parse_count(query, name) for name in ("sinceSeconds", "tailLines", "limitBytes")]
        return cls(parse_flag(query, "timestamps"), since, *counts)

    def render(self, log_rows: Sequence[EvidenceRow]) -> bytes:
        """Return the selected lines with clock-corrected timestamps. Undated rows pass the time filter."""
        since = self.since
        lines = []
        if self.last_s is not None:
            since = max((row.time for row in log_rows if row.dated), default=0.0) - self.last_s
        for row in log_rows:
            # `t_hi` is the latest time at which the line can have been logged.
            if row.t_hi >= since:
                prefix = f"{format_rfc3339(row.time) if row.dated else ZERO_TIME} " if self.timestamps else ""
                lines += [f"{prefix}{line}\n" for line in sanitize_text(row.text).split("\n")]
        start_index = 0 if self.last_lines is None else max(0, len(lines) - self.last_lines)
        return "".join(lines[start_index:]).encode(errors="replace")[: self.first_bytes]


def parse_flag(query: Mapping[str, str], name: str) -> bool:
    """Return whether a boolean query parameter is true."""
    return query.get(name, "").lower() in ("1", "true")


def parse_count(query: Mapping[str, str], name: str) -> int | None:
    """Return a non-negative integer query parameter, or None if absent. Raise `ApiError` 400 if it is invalid."""
    text = query.get(name, "")
    if text and not (text.isascii() and text.isdigit() and len(text) < 20):
        raise status.bad_request(f"{name} must be a non-negative integer, got {text!r}")
    return int(text) if text else None
