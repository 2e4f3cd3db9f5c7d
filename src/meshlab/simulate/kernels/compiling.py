"""How kernels are compiled: once for each version of their sources, kept on disk for the next process."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from functools import cache, update_wrapper
from hashlib import blake2b
from pathlib import Path
from types import FunctionType
from typing import Any, ParamSpec, TypeVar, cast

from meshlab.model.user_cache import user_cache

P = ParamSpec("P")
R = TypeVar("R")

HERE = Path(__file__).parent


@cache
def cache_folder(kernels: Path = HERE) -> Path:
    """Gives the folder that holds this version's machine code of the kernels in one folder of sources.

    numba looks only at the file of the function that it loads, not at what that function calls; so the folder's
    name carries a hash of all kernels there, and of these here, which others call. It stands in
    ``NUMBA_CACHE_DIR`` when that is set, else in the user's cache, where every installation finds it; where there is
    no such place, beside the kernels.
    """
    stamp = blake2b(digest_size=6)
    for source in sorted({*HERE.glob("*.py"), *kernels.glob("*.py")}):
        stamp.update(source.read_bytes())
    name = f"kernels-{sys.implementation.cache_tag}-{stamp.hexdigest()}"
    if chosen := os.environ.get("NUMBA_CACHE_DIR"):
        return Path(chosen) / name
    for place in (user_cache(), kernels / "__pycache__"):
        try:
            (place / name).mkdir(mode=0o700, parents=True, exist_ok=True)  # what stands there is run
        except OSError:
            continue
        return place / name
    return kernels / "__pycache__" / name


def compiled(function: Callable[P, R]) -> Callable[P, R]:
    """Makes an entry point: compiled at its first call, cached on disk, free of the interpreter's lock."""
    import numba

    settings: Any = numba.config
    before = settings.CACHE_DIR
    folder = cache_folder(Path(function.__code__.co_filename).parent)
    settings.CACHE_DIR = str(folder)
    try:
        return _loaded_quickly(_njit(_filed_in(folder, function), cache=True, nogil=True))
    finally:
        settings.CACHE_DIR = before


def _loaded_quickly(kernel: Callable[P, R]) -> Callable[P, R]:
    """Has a kernel's machine code taken from the disk without making numba's compiler ready first.

    That takes as long as all other imports of a command, scipy's among them, and a compilation sees to it by itself;
    machine code needs the run-time library alone. Where its cache is not built as in 0.60 and 0.68, nothing changes.
    """
    from numba.core.runtime.nrt import rtsys

    kept: Any = getattr(kernel, "_cache", None)

    def load(signature: object, context: object) -> object:
        cast("Any", rtsys).initialize(context)
        return kept._load_overload(signature, context)

    if hasattr(kept, "_load_overload"):
        kept.load_overload = load
    return kernel


def _filed_in(folder: Path, function: Callable[P, R]) -> Callable[P, R]:
    """Gives a function whose source stands beside its machine code.

    numba finds machine code by the path of its source, so that each installation would compile it anew. A copy of
    the source that stands at the same path for all of them has it compiled once.
    """
    source = Path(function.__code__.co_filename)
    copy = folder / source.name
    try:
        if not copy.exists():
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            part_ = copy.with_suffix(f".{os.getpid()}")
            part_.write_bytes(source.read_bytes())
            part_.replace(copy)
    except OSError:  # nothing can be kept there
        return function
    code = function.__code__.replace(co_filename=str(copy))
    made = FunctionType(code, function.__globals__, function.__name__, function.__defaults__)
    return cast("Callable[P, R]", update_wrapper(made, function))


def part(function: Callable[P, R]) -> Callable[P, R]:
    """Makes a seldom-run part of an entry point: compiled with it, called by it, not copied into it."""
    return _njit(function, no_cpython_wrapper=True)


def inlined(function: Callable[P, R]) -> Callable[P, R]:
    """Makes a part of an entry point: it becomes part of the machine code of whoever calls it."""
    return _njit(function, no_cpython_wrapper=True, forceinline=True)


def _njit(function: Callable[P, R], **more: bool) -> Callable[P, R]:
    """Kernels allocate nothing, so no array is counted: that saves half the compile time, and run time too."""
    import numba

    jit: Any = numba.njit
    return cast(
        "Callable[P, R]", jit(_nrt=False, error_model="numpy", no_cfunc_wrapper=True, **more)(function)
    )


def seconds_to(ready: Callable[[], object]) -> float:
    """Gives how long a first call takes, in seconds: compiling, or loading what is on disk."""
    start = time.perf_counter()
    ready()
    return time.perf_counter() - start
