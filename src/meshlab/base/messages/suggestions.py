"""Find "did you mean" suggestions in bounded time."""

from collections.abc import Iterable
from difflib import get_close_matches
from itertools import islice

_MAX_CANDIDATES = 500
_MAX_NAME_LENGTH = 80


def suggest_names(name: str, known: Iterable[str]) -> list[str]:
    """Return a list with the closest known name, or an empty list if none is close.

    Only the first 500 names of similar length are compared. Names over 80 characters get no suggestion.
    """
    if len(name) > _MAX_NAME_LENGTH:
        return []
    candidates = (other for other in known if abs(len(other) - len(name)) <= 3 + len(name) // 3)
    return get_close_matches(name, list(islice(candidates, _MAX_CANDIDATES)), n=1)
