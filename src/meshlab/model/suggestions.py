"""Find "did you mean" suggestions in bounded time."""

from __future__ import annotations

from collections.abc import Iterable
from difflib import get_close_matches
from itertools import islice

_MOST = 500
_LONGEST = 80


def near_names(name: str, known: Iterable[str]) -> list[str]:
    """Return a list with the closest known name, or an empty list if none is close.

    Only the first 500 names of similar length are compared. Names over 80 characters get no suggestion.
    """
    if len(name) > _LONGEST:
        return []
    candidates = (other for other in known if abs(len(other) - len(name)) <= 3 + len(name) // 3)
    return get_close_matches(name, list(islice(candidates, _MOST)), n=1)
