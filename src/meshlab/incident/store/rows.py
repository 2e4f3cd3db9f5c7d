"""Rows: what logs and events say, normalised - when (as an interval), where, what, and the line that says it."""

from __future__ import annotations

import json
import math
from collections.abc import Iterable, Mapping
from dataclasses import MISSING, dataclass, field
from pathlib import Path
from typing import Any

from meshlab.model import Event, InputError
from meshlab.model.parsing import json_lines

ALWAYS = (-math.inf, math.inf)
"""From when to when, where nobody says."""


@dataclass(frozen=True)
class Row:
    """Something that a source says happened between `t_lo` and `t_hi` (Unix seconds).

    The interval holds the resolution of the stamp and what is not known of the clock that made it, so it is
    never narrower than what is known. `raw` is the stamp as written, `clock` whose clock it is, `keys` what
    orders it without clocks (raft term and index, resourceVersion, request ids). What has no time of its own lies
    between minus and plus infinity. `took` is how many seconds it lasted from then on, where that is said.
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
        """Whether anything is known of when it was."""
        return self.t_lo > -math.inf and self.t_hi < math.inf

    @property
    def time(self) -> float:
        """The middle of the interval."""
        return (self.t_lo + self.t_hi) / 2

    @property
    def uncertainty(self) -> float:
        return (self.t_hi - self.t_lo) / 2

    @property
    def evidence(self) -> str:
        return f"{self.source}:{self.line}" if self.line else self.source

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
    def from_dict(cls, data: Mapping[str, Any]) -> Row:
        """Gives the row that `to_dict` wrote.

        Raises
        ------
        ValueError
            Something is missing or of another type; the message says what.
        """
        given = {name: data[name] for name in cls.__dataclass_fields__ if name in data}
        if "t_lo" in given and given["t_lo"] is given.get("t_hi") is None:  # it has no time of its own
            given["t_lo"], given["t_hi"] = -math.inf, math.inf
        for name, kind in _TYPES.items():
            value = given.get(name, {} if name == "keys" else getattr(cls, name, MISSING))
            if value is MISSING:
                raise ValueError(f"it has no {name}")
            if not isinstance(value, kind) or isinstance(value, bool):
                raise ValueError(f"{name} is {str(value)[:40]!r}")
        if (given["t_lo"], given["t_hi"]) != (-math.inf, math.inf) and not (
            -1e12 < given["t_lo"] <= given["t_hi"] < 1e12
        ):
            raise ValueError(f"{given['t_lo']:g} to {given['t_hi']:g} is not a valid interval of Unix time")
        return cls(**given)


_TYPES: dict[str, type | tuple[type, ...]] = {
    **dict.fromkeys(("t_lo", "t_hi", "took"), (int, float)),
    **dict.fromkeys(("clock", "component", "kind", "text", "source", "raw", "severity", "actor"), str),
    "line": int,
    "keys": dict,
}


def ordered(rows: Iterable[Row]) -> tuple[Row, ...]:
    """Gives rows in an order to read them in; what has no time comes last.

    Where intervals overlap the order says nothing.
    """
    return tuple(sorted(rows, key=lambda r: (not r.dated, r.time if r.dated else 0.0, r.source, r.line)))


def events(rows: Iterable[Row], epoch: float) -> tuple[Event, ...]:
    """Gives the rows that have a time as events of a timeline whose zero is at `epoch`."""
    return tuple(
        Event(row.time - epoch, row.component, row.text, row.kind, (row.evidence,), *2 * (row.uncertainty,))
        for row in rows
        if row.dated
    )


def write_rows(rows: Iterable[Row], path: Path) -> None:
    path.write_text("".join(json.dumps(row.to_dict(), default=str) + "\n" for row in rows), encoding="utf-8")


def read_rows(path: Path) -> tuple[Row, ...]:
    """Gives the rows of a file that `write_rows` wrote.

    Raises
    ------
    InputError
        A line is no row; names the line.
    """
    rows = []
    hint = "remove the line, or collect the rows again"
    for line, data in json_lines(path, hint):
        try:
            rows.append(Row.from_dict(data))
        except ValueError as error:
            raise InputError.single(path, f"not a row: {error}", hint, line) from None
    return tuple(rows)
