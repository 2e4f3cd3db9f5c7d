"""Avoidance of full garbage collections during panel updates."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def freeze_heap() -> Iterator[None]:
    """Limit the cyclic garbage collector to objects created inside the block.

    A full collection visits about 160,000 objects once the libraries are loaded. That takes 65 to 85 ms, four
    times as long as a panel update. ``gc.freeze`` and ``gc.unfreeze`` only splice lists and take microseconds.

    Nothing leaks: unfrozen objects return to the oldest generation for the next full collection. If the
    application has already frozen the heap, this does nothing.
    """
    if gc.get_freeze_count():
        yield
        return
    gc.freeze()
    try:
        yield
    finally:
        gc.unfreeze()
