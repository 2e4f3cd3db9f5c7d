"""Start, find and clean up a test's child processes."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import psutil


def find_descendants(pid: int | None, predicate: Callable[[psutil.Process], bool]) -> list[psutil.Process]:
    """Return the descendants that match the predicate, ignoring any that exit meanwhile."""
    matches = []
    with suppress(psutil.NoSuchProcess):
        for process in psutil.Process(pid).children(recursive=True):
            with suppress(psutil.NoSuchProcess):
                if predicate(process):
                    matches.append(process)
    return matches


@contextmanager
def spawn_python(code: str) -> Iterator[subprocess.Popen[str]]:
    """Run Python code in a piped subprocess. Clean up with SIGKILL, which also terminates a stopped process."""
    with subprocess.Popen(
        [sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            yield process
        finally:
            process.kill()
