"""The interface of multi-line layouts: detect the first line, collect the rest, and yield records."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple


class BlockRecord(NamedTuple):
    """One record of a multi-line block.

    `first` is the index of its first line in the block, and `lines` is its line count. `item` holds a JSON
    object or YAML document, and `cells` a table row keyed by heading. Structural lines such as headings have
    neither. `span` is the byte range within the block, if that differs from the range of the lines.
    """

    first: int
    lines: int
    item: dict[str, Any] | None = None
    cells: dict[str, str] | None = None
    span: tuple[int, int] | None = None


class MultilineBlock(ABC):
    """Consecutive lines that can only be parsed together."""

    raw = False
    """Whether it takes lines with their control characters and trailing whitespace."""
    closed = False
    """Whether it is complete, whatever comes next."""

    def __init__(self, text: str) -> None:
        self._lines = [text]

    def try_append(self, text: str) -> bool:
        """Add the next line if it belongs to the block, and return whether it does."""
        if self.closed or not self._continues(text):
            return False
        self._lines.append(text)
        return True

    @abstractmethod
    def _continues(self, text: str) -> object:
        """Return a true value if the next line belongs to the block."""

    @abstractmethod
    def iter_records(self) -> Iterator[BlockRecord]:
        """Yield the records of the block, or nothing if it turns out to be something else."""


BlockFactory = Callable[[str], MultilineBlock | None]
"""Returns a new block if the line starts one, otherwise None."""
