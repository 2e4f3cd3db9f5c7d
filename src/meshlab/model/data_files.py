"""Locate the data files that ship with meshlab, in a wheel or in a checkout."""

from __future__ import annotations

from functools import cache
from pathlib import Path

from meshlab.model.errors import InputError

_PACKAGE = Path(__file__).parents[1]


def bundled_path(relative: str) -> Path | None:
    """Return a path inside the installed package or the checkout, or None if neither has it."""
    return next(
        (root / relative for root in (_PACKAGE, _PACKAGE.parents[1]) if (root / relative).exists()), None
    )


@cache
def data_file(name: str) -> Path:
    """Return the path of a bundled data file, such as ``reference.yaml`` or ``scenarios/lose-zone.yaml``."""
    path = bundled_path(f"data/{name}")
    if path is None:
        raise InputError.single(name, "no such bundled data file")
    return path
