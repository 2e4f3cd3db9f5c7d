"""A pytest plugin that makes parallel workers take turns at the steps of collection that fill a cache on disk.

Every worker collects the whole suite. On a fresh clone, each would compile the same modules at the same time.
"""

from __future__ import annotations

from collections.abc import Generator
from pathlib import Path
from zlib import crc32

import pytest
from filelock import FileLock


class CollectionLocks:
    """The plugin. `folder` holds the lock files, and is common to the workers of one run."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def _lock(self, step: str) -> FileLock:
        return FileLock(self._folder / f"{crc32(step.encode())}.lock")

    @pytest.hookimpl(wrapper=True)
    def pytest_make_collect_report(self, collector: pytest.Collector) -> Generator[None, object, object]:
        """The first worker to import a module writes its bytecode, and that of the libraries that it imports."""
        if not isinstance(collector, pytest.Module):
            return (yield)
        with self._lock(collector.nodeid):
            return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_collection_modifyitems(self) -> Generator[None, object, object]:
        """In this hook, Hypothesis parses meshlab's source for constants."""
        with self._lock("constants"):
            return (yield)
