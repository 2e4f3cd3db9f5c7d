"""Split the whitespace-aligned tables that kubectl and similar tools print.

Cells are separated by a tab or by at least two spaces, so a cell may contain single spaces.
"""

import re
from itertools import pairwise

CELL_PATTERN = re.compile(r"\S+(?: \S+)*")
_GAP_PATTERN = re.compile(r"\s{2,}|\t+")


def split_cells(line: str, maxsplit: int = 0) -> list[str]:
    """Split a row at its gaps. With `maxsplit`, the last cell holds the rest of the line."""
    return _GAP_PATTERN.split(line.strip(), maxsplit=maxsplit)


class ColumnHeader:
    """The names and start offsets of the columns in a header line."""

    def __init__(self, line: str) -> None:
        headings = list(CELL_PATTERN.finditer(line))
        self.names = [heading[0] for heading in headings]
        self.starts = [heading.start() for heading in headings]

    def slice_row(self, line: str) -> list[str]:
        """Cut a row at the column offsets. Unlike `split_cells`, this preserves empty cells."""
        return [line[start:end].strip() for start, end in pairwise([*self.starts, len(line)])]
