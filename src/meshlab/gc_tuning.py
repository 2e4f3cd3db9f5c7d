"""How often a process of meshlab's own looks for garbage. As a library, meshlab leaves that to its caller."""

from __future__ import annotations

import atexit
import gc

_YOUNG_OBJECTS = 100_000
"""Before Python looks for garbage. Imports make some hundred thousand that stay: with its own 700, and a last look at
the end, a command that loads kernels takes a fifth longer."""


def look_seldom() -> None:
    """Has this process look for garbage seldom, and not once more when it ends."""
    gc.set_threshold(_YOUNG_OBJECTS)
    atexit.register(gc.freeze)
