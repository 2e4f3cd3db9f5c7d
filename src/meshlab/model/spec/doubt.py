"""Track the invalid spec values that error recovery replaced so that validation could continue."""

from __future__ import annotations

from collections.abc import Iterable

from meshlab.model.spec.source_map import Path


class Doubt:
    """The paths that hold placeholders instead of user input. Errors that depend on them are suppressed."""

    def __init__(self, paths: Iterable[Path] = ()) -> None:
        self._paths = set(paths)

    def add(self, path: Path) -> None:
        self._paths.add(path)

    def under(self, path: Path) -> bool:
        """Return whether the path is a placeholder or lies inside one."""
        return any(path[: len(p)] == p for p in self._paths)

    def touches(self, path: Path) -> bool:
        """Return whether the path is a placeholder, lies inside one or contains one."""
        return any(path[: len(p)] == p or p[: len(path)] == path for p in self._paths)
