"""What a layout offers: where it begins, which lines are still of it, and the records within."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple


class Record(NamedTuple):
    """One record of a block: its first line and how many it has (counted from the block's first), and what it is.

    `item` is a JSON object or YAML document, `cells` a row of a table by its headings; a record that has neither
    only belongs to the others, as headings do. `span` is where it begins and ends, in bytes from the block's
    beginning, where that is not where its lines do.
    """

    first: int
    lines: int
    item: dict[str, Any] | None = None
    cells: dict[str, str] | None = None
    span: tuple[int, int] | None = None


class Block(ABC):
    """Consecutive lines that can only be parsed together."""

    raw = False
    """Whether it takes lines with their control characters and trailing whitespace."""
    closed = False
    """Whether it is complete, whatever comes next."""

    def __init__(self, text: str) -> None:
        self._lines = [text]

    def take(self, text: str) -> bool:
        """Add the next line if it belongs to the block, and return whether it does."""
        if taken := not self.closed and bool(self._continues(text)):
            self._lines.append(text)
        return taken

    @abstractmethod
    def _continues(self, text: str) -> object:
        """Return a true value if the next line belongs to the block."""

    @abstractmethod
    def records(self) -> Iterator[Record]:
        """Yield the records of the block, or nothing if it turns out to be something else."""


Begin = Callable[[str], Block | None]
"""Gives the block that a line begins, or None."""
