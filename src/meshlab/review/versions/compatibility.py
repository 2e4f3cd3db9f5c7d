"""Which versions go together, as far as `data/versions.csv` knows."""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import cache

from meshlab.model.parsing.table import read_table
from meshlab.model.spec import data_file

Version = tuple[int, ...]


@dataclass(frozen=True)
class Span:
    """The versions of one software (`needs`) that go with another (`what`, at `version` where that matters).

    `lowest` and `highest` are both included, a version of two numbers with all its patches; () is no bound. `since`
    is the day from which that holds.
    """

    what: str
    version: Version
    needs: str
    lowest: Version
    highest: Version
    since: str
    source: str

    def has(self, version: Version) -> bool:
        """Whether a version is within; one that is given by its first numbers alone is taken for its newest patch."""
        return self.lowest[: len(version)] <= version and (
            not self.highest or version[: len(self.highest)] <= self.highest
        )


@cache
def spans() -> tuple[Span, ...]:
    """Gives the rows of the table."""
    return tuple(
        Span(
            row["what"],
            numbers(row["version"]),
            row["needs"],
            numbers(row["lowest"]),
            numbers(row["highest"]),
            row["since"],
            row["source"],
        )
        for row in read_table(data_file("versions.csv")).rows
    )


def span(what: str, needs: str) -> Span | None:
    """Gives what goes with `what` whatever its version."""
    return next((row for row in spans() if (row.what, row.needs) == (what, needs)), None)


def numbers(text: str) -> Version:
    """Gives the numbers of a version: ``(4, 8, 1)`` of ``GreatVoyage-v4.8.1``; () where there is none."""
    found = re.search(r"\d+(?:\.\d+)+|(?<=v)\d+$", text)
    return tuple(int(part) for part in found[0].split(".")) if found else ()


def written(version: Version) -> str:
    """Gives a version as people write it: ``4.8.1``."""
    return ".".join(map(str, version))


def image(text: str) -> tuple[str, Version]:
    """Gives a container image's own name and its version: ``("agave", (3, 0, 0))`` of ``anzaxyz/agave:v3.0.0``."""
    name, _, tag = text.partition("@")[0].rpartition("/")[2].partition(":")
    return name, numbers(tag)
