"""Format lists of names for use in sentences."""

from __future__ import annotations

from collections.abc import Iterable

from meshlab.model.messages.sanitize import join_names


def join_alternatives(names: Iterable[str]) -> str:
    """Join names as "a, b or c"."""
    return join_names(names, "or")
