"""The result type of the spec validation rules."""

from typing import NamedTuple

from meshlab.model.spec.validation.source_map import KeyPath


class SpecViolation(NamedTuple):
    """A rule violation at `path`. `related_paths` locate the other values that the rule relied on."""

    path: KeyPath
    message: str
    hint: str = ""
    related_paths: tuple[KeyPath, ...] = ()
