"""What a layout offers: where it begins, which lines are still of it, and the records within."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple, Protocol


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


class Block(Protocol):
    """Lines that say something only together."""

    raw: bool
    """Whether it takes lines as they stand in the file, with all that is only for a terminal or an editor."""

    @property
    def closed(self) -> bool:
        """Whether the block is complete by itself, whatever comes next."""

    def take(self, text: str) -> bool:
        """Tells whether a further line is of the block, and keeps it."""

    def records(self) -> Iterator[Record]:
        """Gives what the block holds; nothing where it turns out to be none."""


Begin = Callable[[str], Block | None]
"""Gives the block that a line begins, or None."""
