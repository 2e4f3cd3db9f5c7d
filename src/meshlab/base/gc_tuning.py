"""Garbage collector settings for meshlab's own processes. As a library, meshlab does not change them."""

import atexit
import gc

_GC_THRESHOLD = 100_000
"""Allocations between collections. Imports create several hundred thousand long-lived objects. With Python's
default of 2,000 and a final collection at exit, `meshlab cost` takes half as long again.
"""


def reduce_gc_frequency() -> None:
    """Collect garbage less often, and skip the final collection at exit."""
    gc.set_threshold(_GC_THRESHOLD)
    atexit.register(gc.freeze)
