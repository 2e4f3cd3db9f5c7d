"""Decide whether compiling a kernel pays. A small problem is solved sooner in Python, with the same result."""

import math
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cached_property, update_wrapper
from pathlib import Path
from types import FunctionType
from typing import Any

import numpy as np

from meshlab.simulate.kernels.compiling import compiled, get_cache_dir, inlined

MAX_INTERPRETED_CELLS = 60_000
MAX_INTERPRETED_S = 0.7
"""About the CPU time that a short kernel takes to compile."""
_MAX_INTERPRETED_IF_CACHED_S = 0.1
"""Even cached machine code needs numba, whose import takes about as long as this does for four kernels."""


class PythonBudget:
    """The CPU time that a process may spend in Python before it compiles the kernel `name` of the file `source`."""

    def __init__(self, source: Path, name: str, seconds: float) -> None:
        self._source = source
        self._name = name
        self._seconds = seconds
        self._spent_s = 0.0

    @cached_property
    def _is_compiled(self) -> bool:
        return any(get_cache_dir(self._source.parent).glob(f"*/{self._source.stem}.{self._name}-*.nbi"))

    def prefers_kernel(self) -> bool:
        """Return whether Python has used as much time as it takes to get the machine code."""
        if not self._is_compiled:
            return self._spent_s >= self._seconds
        return "numba" in sys.modules or self._spent_s >= _MAX_INTERPRETED_IF_CACHED_S

    def exhaust(self) -> None:
        """Prefer the kernel from now on."""
        self._spent_s = math.inf

    @contextmanager
    def spend(self) -> Iterator[None]:
        """Count the CPU time of a block."""
        start = time.thread_time()
        try:
            yield
        finally:
            self._spent_s += time.thread_time() - start


class DeferredKernel[**P, R]:
    """Declares a kernel that Python interprets until it gets a large array or has used up its budget.

    The Python functions that it calls are compiled into it.
    """

    def __init__(self, function: Callable[P, R]) -> None:
        update_wrapper(self, function)
        self._function = function
        self._budget = PythonBudget(Path(function.__code__.co_filename), function.__name__, MAX_INTERPRETED_S)

    @cached_property
    def kernel(self) -> Callable[P, R]:
        return compiled(_inline_helpers(self._function))

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        if not self._budget.prefers_kernel():
            if all(getattr(argument, "size", 1) <= MAX_INTERPRETED_CELLS for argument in args):
                with self._budget.spend(), np.errstate(all="ignore"):  # hashes overflow on purpose
                    return self._function(*args, **kwargs)
            self._budget.exhaust()
        return self.kernel(*args, **kwargs)


def _inline_helpers(function: Any) -> Any:
    """Return a copy of a function that calls compiled versions of the Python functions that it names."""
    names = function.__globals__
    helpers = {
        name: inlined(_inline_helpers(names[name]))
        for name in function.__code__.co_names
        if isinstance(names.get(name), FunctionType)
    }
    return FunctionType(function.__code__, names | helpers, function.__name__, function.__defaults__)
