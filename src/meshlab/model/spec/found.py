"""The result type of the spec validation rules."""

from __future__ import annotations

from typing import NamedTuple

from meshlab.model.spec.source_map import Path


class Found(NamedTuple):
    """A rule violation at `path`. `related_paths` locate the other values that the rule relied on."""

    path: Path
    message: str
    hint: str = ""
    rests_on: tuple[Path, ...] = ()
