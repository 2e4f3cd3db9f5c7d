"""Lines of a family, spoiled as files are: cut, with anything within, objects with values of another type."""

from __future__ import annotations

import copy
from collections.abc import Mapping, Sequence
from typing import Any

from hypothesis import strategies as st

# Numbers of JSON that have more than 64 bits are read as floats.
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
def spoiled(draw: st.DrawFn, lines: Sequence[str]) -> str:
    """Gives a line with a part of it replaced by any text, or cut off."""
    line = draw(st.sampled_from(lines))
    start = draw(st.integers(0, len(line)))
    end = draw(st.integers(start, len(line)))
    return line[:start] + draw(st.text(max_size=20)) + (line[end:] if draw(st.booleans()) else "")


@st.composite
def misfitting(draw: st.DrawFn, items: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """Gives an object with one of its values, at any depth, replaced by something of another type."""
    item = copy.deepcopy(dict(draw(st.sampled_from(items))))
    within: Any = item
    while True:
        key = draw(st.sampled_from(list(within) if isinstance(within, dict) else range(len(within))))
        below = within[key]
        if not below or not isinstance(below, (dict, list)) or draw(st.booleans()):
            within[key] = draw(JUNK)
            return item
        within = below
