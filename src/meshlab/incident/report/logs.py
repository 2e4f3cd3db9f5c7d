"""Fold log lines that differ only in their numbers into one table row."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass

from meshlab.base.units import humanize_duration
from meshlab.incident.detect.bursts import group_bursts
from meshlab.incident.store.rows import EvidenceRow

GAP_S = 60.0
"""Similar lines at most this many seconds apart form one burst."""
_NUMBER_PATTERN = re.compile(r"0x[0-9a-f]+|\b[0-9a-f]{8,}\b|\d+(?:[.:]\d+)*")
_LONG_DECIMAL_PATTERN = re.compile(r"(\d+\.\d{2})\d+")
_MAX_TEXT_LENGTH = 160


@dataclass(frozen=True)
class Burst:
    """Similar lines of one component."""

    rows: tuple[EvidenceRow, ...]

    @property
    def first(self) -> EvidenceRow:
        return self.rows[0]

    @property
    def text(self) -> str:
        """The first line with shortened numbers, and the count and duration of the burst."""
        text = _LONG_DECIMAL_PATTERN.sub(r"\1", " ".join(self.first.text.split()))
        text = text if len(text) <= _MAX_TEXT_LENGTH else text[: _MAX_TEXT_LENGTH - 1] + "…"
        if len(self.rows) == 1:
            return text
        length = self.rows[-1].time - self.first.time
        return (
            f"{text} ({len(self.rows)} similar lines{f' in {humanize_duration(length)}' if length else ''})"
        )

    @property
    def evidence(self) -> tuple[str, ...]:
        """The locations of the first and last line."""
        return tuple(dict.fromkeys((self.first.evidence, self.rows[-1].evidence)))


def fold_bursts(rows: Iterable[EvidenceRow]) -> list[Burst]:
    """Fold chronological rows into bursts, ordered by their start."""
    similar = group_bursts(
        rows, lambda row: (row.component, row.kind, _NUMBER_PATTERN.sub("#", row.text)), GAP_S
    )
    return sorted((Burst(tuple(members)) for _, members in similar), key=lambda burst: burst.first.time)
