"""Decorators that compile kernels with numba and cache the machine code on disk for each source version."""

import os
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import cache, update_wrapper
from hashlib import blake2b
from pathlib import Path
from types import FunctionType
from typing import Any, cast

from meshlab.base.environment.user_cache import get_user_cache_dir

KERNELS_DIR = Path(__file__).parent
MAX_COMPILE_WAIT_S = 300.0
"""After waiting this long for another process's compilation, a process compiles the kernel itself."""


@cache
def get_cache_dir(kernels: Path = KERNELS_DIR) -> Path:
    """Return the machine code cache for the kernels in a source directory.

    numba only checks the file of the function it loads, not those of its callees. The directory name therefore
    includes a hash of all sources in `kernels` and in this package, which other kernels call. The parent
    directory is ``NUMBA_CACHE_DIR`` if set, then the user cache shared by all installations, then
    ``__pycache__``.
    """
    digest = blake2b(digest_size=6)
    for source in sorted({*KERNELS_DIR.glob("*.py"), *kernels.glob("*.py")}):
        digest.update(source.read_bytes())
    name = f"kernels-{sys.implementation.cache_tag}-{digest.hexdigest()}"
    if configured := os.environ.get("NUMBA_CACHE_DIR"):
        return Path(configured) / name
    for parent in (get_user_cache_dir(), kernels / "__pycache__"):
        try:
            (parent / name).mkdir(mode=0o700, parents=True, exist_ok=True)  # private: holds executable code
        except OSError:
            continue
        return parent / name
    return kernels / "__pycache__" / name


def compiled[**P, R](function: Callable[P, R]) -> Callable[P, R]:
    """Declare a kernel entry point. It compiles on first call, is cached on disk and releases the GIL."""
    import numba

    settings: Any = numba.config
    original_dir = settings.CACHE_DIR
    folder = get_cache_dir(Path(function.__code__.co_filename).parent)
    settings.CACHE_DIR = str(folder)
    try:
        kernel = _njit(_relocate_source(folder, function), cache=True, nogil=True)
        return _compile_once(
            _enable_fast_loading(kernel), folder / f"{function.__module__}.{function.__name__}.lock"
        )
    finally:
        settings.CACHE_DIR = original_dir


def _compile_once[**P, R](kernel: Callable[P, R], lock_file: Path) -> Callable[P, R]:
    """Make a process wait for another one that is compiling the same kernel, and then load its machine code.

    numba holds its compiler lock between a cache miss and saving the result, so this takes the file lock at the
    miss and releases it when the compilation ends.
    """
    dispatcher: Any = kernel
    if not hasattr(dispatcher, "_cache"):  # NUMBA_DISABLE_JIT
        return kernel
    load = dispatcher._cache.load_overload
    compile_signature = dispatcher.compile
    locks = threading.local()

    def load_or_lock(signature: object, context: object) -> object:
        if (loaded := load(signature, context)) is not None:
            return loaded
        from filelock import FileLock

        with suppress(OSError):  # the cache is not writable, or the other process is stopped
            locks.stack.enter_context(FileLock(lock_file, timeout=MAX_COMPILE_WAIT_S))
        return load(signature, context)

    def compile_and_unlock(signature: object) -> object:
        with ExitStack() as locks.stack:
            return compile_signature(signature)

    dispatcher._cache.load_overload = load_or_lock
    dispatcher.compile = compile_and_unlock
    return kernel


def _enable_fast_loading[**P, R](kernel: Callable[P, R]) -> Callable[P, R]:
    """Make a kernel load cached machine code without initialising numba's compiler.

    That initialisation takes as long as all other imports of a command, including scipy. Cached code needs only
    the runtime, and compilation initialises the compiler itself. This has no effect if numba's cache internals
    differ from those of 0.60 and 0.68.
    """
    from numba.core.runtime.nrt import rtsys

    kernel_cache: Any = getattr(kernel, "_cache", None)

    def load(signature: object, context: object) -> object:
        cast("Any", rtsys).initialize(context)
        return kernel_cache._load_overload(signature, context)

    if hasattr(kernel_cache, "_load_overload"):
        kernel_cache.load_overload = load
    return kernel


def _relocate_source[**P, R](folder: Path, function: Callable[P, R]) -> Callable[P, R]:
    """Return a copy of `function` whose source file is in the cache directory.

    numba keys its cache by source path. A common path lets all installations share one compilation.
    """
    source = Path(function.__code__.co_filename)
    copy = folder / source.name
    try:
        if not copy.exists():
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            temporary = copy.with_suffix(f".{os.getpid()}")
            temporary.write_bytes(source.read_bytes())
            temporary.replace(copy)
    except OSError:  # the cache is not writable
        return function
    code = function.__code__.replace(co_filename=str(copy))
    relocated = FunctionType(code, function.__globals__, function.__name__, function.__defaults__)
    return cast("Callable[P, R]", update_wrapper(relocated, function))


def inlined[**P, R](function: Callable[P, R]) -> Callable[P, R]:
    """Declare a kernel helper that is inlined into its callers."""
    return _njit(function, no_cpython_wrapper=True, forceinline=True)


def _njit[**P, R](function: Callable[P, R], **options: bool) -> Callable[P, R]:
    """Compile without reference counting. Kernels allocate nothing; this halves compile time and runs faster."""
    import numba

    jit: Any = numba.njit
    return cast(
        "Callable[P, R]", jit(_nrt=False, error_model="numpy", no_cfunc_wrapper=True, **options)(function)
    )
