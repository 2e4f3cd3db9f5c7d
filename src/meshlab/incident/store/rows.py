"""The normalized evidence row that detectors consume, and its JSON Lines serialization."""

import json
import math
from collections.abc import Iterable, Mapping
from dataclasses import MISSING, dataclass, field
from pathlib import Path
from typing import Any

from meshlab.base.parsing import read_json_lines
from meshlab.model import Event, InputError

UNBOUNDED_WINDOW = (-math.inf, math.inf)
"""The default analysis period."""


@dataclass(frozen=True)
class EvidenceRow:
    """An event that happened between `t_lo` and `t_hi` (Unix seconds).

    The interval includes the timestamp's resolution and the uncertainty of its clock. It is infinite for
    undated events.

    Attributes
    ----------
    clock
        The clock that produced the timestamp.
    source, line
        The file and line that reported the event.
    actor
        The program that logged it.
    raw
        The timestamp as written.
    keys
        Parsed fields, including those that order events without clocks: Raft term and index, resourceVersion
        and request IDs.
    took
        The reported duration in seconds, starting at the event. A repeated Kubernetes Event lasts until its last
        occurrence.
    """

    t_lo: float
    t_hi: float
    clock: str
    component: str
    kind: str
    text: str
    source: str
    line: int = 0
    raw: str = ""
    severity: str = "info"
    actor: str = ""
    keys: Mapping[str, Any] = field(default_factory=dict, hash=False)
    took: float = 0.0

    @property
    def dated(self) -> bool:
        """Whether the row has a finite time interval."""
        return self.t_lo > -math.inf and self.t_hi < math.inf

    @property
    def time(self) -> float:
        """The middle of the interval."""
        return (self.t_lo + self.t_hi) / 2

    @property
    def end_time(self) -> float:
        """The time at which a row with a duration ends; otherwise `time`."""
        return self.time + self.took

    @property
    def uncertainty(self) -> float:
        return (self.t_hi - self.t_lo) / 2

    @property
    def evidence(self) -> str:
        """The location of the row, as ``file:line``."""
        return f"{self.source}:{self.line}" if self.line else self.source

    def cite_sample(self, index: int) -> str:
        """Return the location of one sample of a series; -1 is its last. Only a table has a line for each."""
        lines = self.keys.get("sample_lines")
        return f"{self.source}:{lines[index]}" if isinstance(lines, list) else self.evidence

    def to_dict(self) -> dict[str, Any]:
        return {
            "t_lo": self.t_lo if self.t_lo > -math.inf else None,
            "t_hi": self.t_hi if self.t_hi < math.inf else None,
            "raw": self.raw,
            "clock": self.clock,
            "component": self.component,
            "kind": self.kind,
            "severity": self.severity,
            "actor": self.actor,
            "text": self.text,
            "keys": dict(self.keys),
            "source": self.source,
            "line": self.line,
            **({"took": self.took} if self.took else {}),
        }

    @classmethod
    def from_dict(cls, data: Mapping[str, Any]) -> EvidenceRow:
        """Build a row from the output of `to_dict`.

        Raises
        ------
        ValueError
            A field is missing or invalid.
        """
        values = {name: data[name] for name in cls.__dataclass_fields__ if name in data}
        if "t_lo" in values and values["t_lo"] is values.get("t_hi") is None:  # undated
            values["t_lo"], values["t_hi"] = -math.inf, math.inf
        for name, expected_type in _FIELD_TYPES.items():
            value = values.get(name, {} if name == "keys" else getattr(cls, name, MISSING))
            if value is MISSING:
                raise ValueError(f"it has no {name}")
            if not isinstance(value, expected_type) or isinstance(value, bool):
                raise ValueError(f"{name} is {str(value)[:40]!r}")
        if (values["t_lo"], values["t_hi"]) != (-math.inf, math.inf) and not (
            -1e12 < values["t_lo"] <= values["t_hi"] < 1e12
        ):
            raise ValueError(f"{values['t_lo']:g} to {values['t_hi']:g} is not a valid interval of Unix time")
        return cls(**values)


_FIELD_TYPES: dict[str, type | tuple[type, ...]] = {
    **dict.fromkeys(("t_lo", "t_hi", "took"), (int, float)),
    **dict.fromkeys(("clock", "component", "kind", "text", "source", "raw", "severity", "actor"), str),
    "line": int,
    "keys": dict,
}


def sort_rows(rows: Iterable[EvidenceRow]) -> tuple[EvidenceRow, ...]:
    """Sort rows by time, with undated rows last. The order of overlapping intervals is not meaningful."""
    return tuple(
        sorted(rows, key=lambda row: (not row.dated, row.time if row.dated else 0.0, row.source, row.line))
    )


def to_timeline_events(rows: Iterable[EvidenceRow], epoch: float) -> tuple[Event, ...]:
    """Convert the dated rows to timeline events with times relative to `epoch`."""
    return tuple(
        Event(
            row.time - epoch,
            row.component,
            row.text,
            row.kind,
            (row.evidence,),
            row.uncertainty,
            row.uncertainty,
        )
        for row in rows
        if row.dated
    )


def write_rows(rows: Iterable[EvidenceRow], path: Path) -> None:
    path.write_text("".join(json.dumps(row.to_dict(), default=str) + "\n" for row in rows), encoding="utf-8")


def read_rows(path: Path) -> tuple[EvidenceRow, ...]:
    """Read a file that `write_rows` wrote.

    Raises
    ------
    InputError
        A line is not a valid row.
    """
    rows = []
    hint = "remove the line, or collect the rows again"
    for line, data in read_json_lines(path, hint):
        try:
            rows.append(EvidenceRow.from_dict(data))
        except ValueError as error:
            raise InputError.single(path, f"not a row: {error}", hint, line) from None
    return tuple(rows)
