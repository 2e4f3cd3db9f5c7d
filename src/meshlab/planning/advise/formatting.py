"""Format lists of names for use in sentences."""

from __future__ import annotations

from collections.abc import Iterable


def join_names(names: Iterable[str], conjunction: str = "and") -> str:
    """Join names as "a, b and c"."""
    name_list = list(names)
    return (
        ", ".join(name_list[:-1]) + f" {conjunction} " + name_list[-1]
        if len(name_list) > 1
        else "".join(name_list)
    )


def join_alternatives(names: Iterable[str]) -> str:
    """Join names as "a, b or c"."""
    return join_names(names, "or")
