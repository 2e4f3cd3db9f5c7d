"""What programs say of faults that no process here can be given: the rows of ``data/said.yaml``."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cache
from string import Template

from meshlab.live import yaml_text
from meshlab.model.spec import data_file


@dataclass(frozen=True)
class Saying:
    """What is said of one fault, and by whom; the head of the data file explains the fields."""

    by: str
    source: str
    lines: str
    times: int = 1
    every: float = 0.0
    about: str = ""
    by_peer: bool = False
    anywhere: bool = False

    def at(self, now: datetime, **names: str) -> list[str]:
        """Gives the lines as they are said at a moment of UTC, a millisecond apart: equal ones would count once."""
        return [
            Template(line).substitute(_stamps(now + timedelta(milliseconds=number)), **names)
            for number, line in enumerate(self.lines.splitlines() * self.times)
        ]


@cache
def sayings() -> Mapping[str, Saying]:
    """Gives what is said, by the word of the vocabulary."""
    rows = yaml_text.load(data_file("said.yaml").read_text(encoding="utf-8"))
    return {
        word: Saying(**{key.replace("-", "_"): value for key, value in row.items()})
        for word, row in rows.items()
    }


def _stamps(now: datetime) -> dict[str, str]:
    clock = f"{now:%H:%M:%S}.{now.microsecond // 1000:03}"
    return {
        "iso": f"{now:%Y-%m-%d}T{clock}Z",
        "nanos": f"{now:%Y-%m-%dT%H:%M:%S.%f}000Z",
        "klog": f"{now:%m%d %H:%M:%S.%f}       1",
        "geth": f"{now:%m-%d}|{clock}",
        "lighthouse": f"{now:%b %d} {clock}",
        "tron": clock,
    }
