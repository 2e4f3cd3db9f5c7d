"""How many cores this process may use."""

from __future__ import annotations

import os


def cores() -> int:
    """Gives their number; where the system says which are allowed, of these."""
    return len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
