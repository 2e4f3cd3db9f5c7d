"""Processes that a test starts: they end with its block, in whatever way that ends."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import psutil


def offspring(of: int | None, such: Callable[[psutil.Process], bool]) -> list[psutil.Process]:
    """The processes of a kind that one has started, and these in turn; who ends while it is looked at is none."""
    found = []
    with suppress(psutil.NoSuchProcess):
        for process in psutil.Process(of).children(recursive=True):
            with suppress(psutil.NoSuchProcess):
                if such(process):
                    found.append(process)
    return found


@contextmanager
def running(code: str) -> Iterator[subprocess.Popen[str]]:
    """Some Python in a process of its own, with pipes; killed at the end, one that was stopped ends no other way."""
    with subprocess.Popen(
        [sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            yield process
        finally:
            process.kill()
