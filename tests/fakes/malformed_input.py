"""Hypothesis strategies for corrupted log lines and JSON objects."""

from __future__ import annotations

import copy
from collections.abc import Mapping, Sequence
from typing import Any

from hypothesis import strategies as st

# Integers are limited to 64 bits, because larger JSON numbers are parsed as floats.
JUNK: st.SearchStrategy[Any] = (
    st.none()
    | st.booleans()
    | st.integers(-(2**63), 2**63 - 1)
    | st.floats(allow_nan=False)
    | st.text(max_size=12)
    | st.just([])
    | st.just([None])
    | st.just({})
    | st.just({"": [1]})
)


@st.composite
def corrupted_lines(draw: st.DrawFn, lines: Sequence[str]) -> str:
    """Draw a line with a span replaced by random text, possibly truncated."""
    line = draw(st.sampled_from(lines))
    start = draw(st.integers(0, len(line)))
    end = draw(st.integers(start, len(line)))
    return line[:start] + draw(st.text(max_size=20)) + (line[end:] if draw(st.booleans()) else "")


@st.composite
def mistyped_objects(draw: st.DrawFn, items: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """Draw an object with one value, at any depth, replaced by a value of arbitrary type."""
    item = copy.deepcopy(dict(draw(st.sampled_from(items))))
    container: Any = item
    while True:
        key = draw(st.sampled_from(list(container) if isinstance(container, dict) else range(len(container))))
        child = container[key]
        if not child or not isinstance(child, (dict, list)) or draw(st.booleans()):
            container[key] = draw(JUNK)
            return item
        container = child
