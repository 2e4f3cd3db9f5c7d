"""A compiled twin of the pod scheduler, for searches that test N+1 many times. Start with `arrays`."""

from __future__ import annotations
