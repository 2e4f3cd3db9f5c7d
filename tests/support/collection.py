"""A pytest plugin that makes parallel workers take turns at the steps of collection that fill a cache on disk.

Every worker collects the whole suite. On a fresh clone, each would compile the same modules at the same time.
"""

from __future__ import annotations

from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest


@contextmanager
def lock_source(path: Path, *, shared: bool = False) -> Iterator[None]:
    """Lock an existing file without writing to it. Where that is unsupported, continue without the lock."""
    with path.open("rb") as file, ExitStack() as cleanup:
        with suppress(ImportError, OSError):
            import fcntl

            fcntl.flock(file, fcntl.LOCK_SH if shared else fcntl.LOCK_EX)
            cleanup.callback(fcntl.flock, file, fcntl.LOCK_UN)  # a forked child may keep the file open
        yield


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, object, object]:
    """The first worker to import a module writes its bytecode, and that of the libraries that it imports."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with lock_source(collector.path):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems() -> Generator[None, object, object]:
    """In this hook, Hypothesis parses meshlab's source for constants."""
    with lock_source(Path(__file__)):
        return (yield)
