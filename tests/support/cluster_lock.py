"""A pytest plugin that lets only one parallel worker run a whole emulated cluster at a time.

An emulated cluster needs about one core. With much less, etcd requests time out and real API servers exit
during start-up.
"""

from __future__ import annotations

from collections.abc import Generator
from contextlib import ExitStack
from pathlib import Path

import pytest

from support.collection import lock_source


class ClusterLock:
    """Hold a lock across a file's consecutive `embedded` tests, which may share a cluster."""

    def __init__(self) -> None:
        self._lock: ExitStack | None = None

    # This wraps pytest-timeout's hook, so the wait does not count towards the test's timeout.
    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(
        self, item: pytest.Item, nextitem: pytest.Item | None
    ) -> Generator[None, object, object]:
        if not item.get_closest_marker("embedded"):
            return (yield)
        if self._lock is None:
            self._lock = ExitStack()
            self._lock.enter_context(lock_source(Path(__file__)))
        try:
            return (yield)
        finally:
            if not (nextitem and nextitem.path == item.path and nextitem.get_closest_marker("embedded")):
                self._lock.close()
                self._lock = None
