"""Decide how much of each section fits on two printed pages.

There is no browser to ask, so heights are estimated in lines of text. The constants belong to the print rules in
``report.css``, on Letter paper, which is shorter than A4, in a wide font. A test prints the pages and counts them.
"""

import math
import unicodedata
from collections.abc import Mapping, Sequence

AVAILABLE_LINES = 72.0
"""Two pages, without the headings, the figure, the table of response times and the gap at the page break."""
LINE_WIDTH = 105
"""In characters."""
_SPACING_LINES = 0.35
_SHARES = {"summary": 10, "impact": 10, "timeline": 18, "cause": 12, "lessons": 9, "actions": 15}
"""The lines to which each section is entitled when they compete."""


def estimate_lines(text: str, evidence: Sequence[str] = (), width: float = LINE_WIDTH) -> float:
    """Return the height of a paragraph or table row with its citations, which are set smaller."""
    length = sum(map(_estimate_width, text)) + 0.75 * sum(len(place) + 3 for place in evidence)
    return math.ceil(length / width) + _SPACING_LINES


def _estimate_width(character: str) -> float:
    if unicodedata.east_asian_width(character) in "WF":
        return 2.0
    return 1.35 if character.isupper() or not character.isascii() else 1.0


def count_fitting(heights: Mapping[str, Sequence[float]], reserved_lines: float) -> dict[str, int]:
    """Return how many of each section's first items fit, which is at least one.

    The section that exceeds its share the most loses its last item, until the rest fit.
    """
    counts = {anchor: len(items) for anchor, items in heights.items()}
    used = {anchor: sum(items) for anchor, items in heights.items()}
    while sum(used.values()) > AVAILABLE_LINES - reserved_lines:
        reducible = [anchor for anchor, count in counts.items() if count > 1]
        if not reducible:
            break
        anchor = max(reducible, key=lambda anchor: used[anchor] / _SHARES[anchor])
        if counts[anchor] == len(heights[anchor]):
            used[anchor] += 1  # the line that refers to the appendix
        counts[anchor] -= 1
        used[anchor] -= heights[anchor][counts[anchor]]
    return counts
