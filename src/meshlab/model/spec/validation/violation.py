"""The result type of the spec validation rules, and the placeholders that suppress some results."""

from collections.abc import Iterable
from typing import NamedTuple

from meshlab.model.spec.validation.source_map import KeyPath


class SpecViolation(NamedTuple):
    """A rule violation at `path`. `related_paths` locate the other values that the rule relied on."""

    path: KeyPath
    message: str
    hint: str = ""
    related_paths: tuple[KeyPath, ...] = ()


class PlaceholderPaths:
    """The paths that hold placeholders instead of user input. Errors that depend on them are suppressed."""

    def __init__(self, paths: Iterable[KeyPath] = ()) -> None:
        self._paths = set(paths)

    def add(self, path: KeyPath) -> None:
        self._paths.add(path)

    def covers(self, path: KeyPath) -> bool:
        """Return whether the path is a placeholder or lies inside one."""
        return any(path[: len(p)] == p for p in self._paths)

    def overlaps(self, path: KeyPath) -> bool:
        """Return whether the path is a placeholder, lies inside one or contains one."""
        return any(path[: len(p)] == p or p[: len(path)] == path for p in self._paths)
