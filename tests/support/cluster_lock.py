"""A pytest plugin that lets a whole emulated cluster run only while the other workers wait.

One thread relays all traffic of an emulated cluster. When other tests starve it of CPU, requests time out, Vault
has no active server, and real API servers exit during start-up.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable
from contextlib import ExitStack
from pathlib import Path

import pytest

from support.collection import lock_source


def find_cluster_files(items: Iterable[pytest.Item]) -> set[Path]:
    """Return the files that have an `embedded` test among `items`."""
    return {item.path for item in items if item.get_closest_marker("embedded")}


class ClusterLock:
    """Hold a lock while a file's tests run. It is exclusive if the file starts a cluster, and otherwise shared."""

    def __init__(self) -> None:
        self._cluster_files: set[Path] = set()
        self._lock: ExitStack | None = None

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        self._cluster_files = find_cluster_files(session.items)

    # This wraps pytest-timeout's hook, so the wait does not count towards the test's timeout.
    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(
        self, item: pytest.Item, nextitem: pytest.Item | None
    ) -> Generator[None, object, object]:
        if self._lock is None:
            self._lock = ExitStack()
            self._lock.enter_context(lock_source(Path(__file__), shared=item.path not in self._cluster_files))
        try:
            return (yield)
        finally:
            if nextitem is None or nextitem.path != item.path:
                self._lock.close()
                self._lock = None
