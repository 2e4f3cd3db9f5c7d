"""Format lists of names for use in sentences."""

from __future__ import annotations

from collections.abc import Iterable


def join_names(names: Iterable[str], conjunction: str = "and") -> str:
    """Join names as "a, b and c"."""
    listed = list(names)
    return ", ".join(listed[:-1]) + f" {conjunction} " + listed[-1] if len(listed) > 1 else "".join(listed)


def join_alternatives(names: Iterable[str]) -> str:
    """Join names as "a, b or c"."""
    return join_names(names, "or")
