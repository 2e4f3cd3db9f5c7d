"""Decide whether compiling a kernel pays. A small problem is solved sooner in Python, with the same result."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cached_property, update_wrapper
from pathlib import Path
from types import FunctionType
from typing import Any

import numpy as np

from meshlab.simulate.kernels.compiling import compiled, get_cache_dir

MAX_INTERPRETED_CELLS = 60_000
MAX_INTERPRETED_S = 0.7
"""About the CPU time that a short kernel takes to compile."""


class PythonBudget:
    """The CPU time that a process may spend in Python before it compiles the kernel `name` of the file `source`."""

    def __init__(self, source: Path, name: str, seconds: float) -> None:
        self._source = source
        self._name = name
        self._remaining_s = seconds

    @cached_property
    def _is_compiled(self) -> bool:
        return any(get_cache_dir(self._source.parent).glob(f"*/{self._source.stem}.{self._name}-*.nbi"))

    def prefers_kernel(self) -> bool:
        """Return whether the time is used up, or the machine code is in the cache already."""
        return self._remaining_s <= 0 or self._is_compiled

    def exhaust(self) -> None:
        """Prefer the kernel from now on."""
        self._remaining_s = 0.0

    @contextmanager
    def spend(self) -> Iterator[None]:
        """Count the CPU time of a block."""
        start = time.thread_time()
        try:
            yield
        finally:
            self._deduct(time.thread_time() - start)

    def _deduct(self, seconds: float) -> None:
        self._remaining_s -= seconds


class SharedPythonBudget(PythonBudget):
    """A budget that earlier processes have also spent, so that a repeated command compiles its kernel in the end.

    The record in the cache grows by one byte per millisecond, which is safe for concurrent processes.
    """

    @cached_property
    def _record(self) -> Path:
        return get_cache_dir(self._source.parent) / f"{self._name}.python-ms"

    @cached_property
    def _earlier_s(self) -> float:
        with suppress(OSError):
            return self._record.stat().st_size / 1000
        return 0.0

    def prefers_kernel(self) -> bool:
        """Return whether all processes together have used up the time, or the machine code is in the cache."""
        return self._earlier_s >= self._remaining_s or super().prefers_kernel()

    def _deduct(self, seconds: float) -> None:
        super()._deduct(seconds)
        with suppress(OSError):  # the cache is not writable
            self._record.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with self._record.open("ab") as record:
                record.write(bytes(round(seconds * 1000)))


class DeferredKernel[**P, R]:
    """Declares a kernel that Python interprets until it gets a large array or has used up its budget.

    Other kernels call its `kernel`.
    """

    def __init__(self, function: Callable[P, R]) -> None:
        update_wrapper(self, function)
        self.kernel = compiled(function)
        self._budget = PythonBudget(Path(function.__code__.co_filename), function.__name__, MAX_INTERPRETED_S)

    @cached_property
    def _interpreted(self) -> Callable[P, R]:
        function: Callable[P, R] = _to_python(self.kernel)
        return function

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R:
        if not self._budget.prefers_kernel():
            if all(getattr(argument, "size", 1) <= MAX_INTERPRETED_CELLS for argument in args):
                with self._budget.spend(), np.errstate(all="ignore"):  # hashes overflow on purpose
                    return self._interpreted(*args, **kwargs)
            self._budget.exhaust()
        return self.kernel(*args, **kwargs)


def _to_python(value: Any) -> Any:
    """Return a kernel as a Python function that also calls other kernels as such. Other values are unchanged."""
    function = getattr(value, "py_func", None)
    if function is None:
        return value
    names = function.__globals__
    used_names = {name: _to_python(names[name]) for name in function.__code__.co_names if name in names}
    return FunctionType(function.__code__, names | used_names, function.__name__, function.__defaults__)
