"""Fail fast on hosts that have already failed to respond during a probe session."""

from __future__ import annotations

import threading
from collections import Counter

from meshlab.model.errors import LiveError

TRIES = 2
"""A busy machine or network may drop one request, so only the second failure opens the breaker."""


class Silence:
    """Count failures per host and remember the last error. An open breaker never resets."""

    def __init__(self, tries: int = TRIES) -> None:
        self._tries = tries
        self._lock = threading.Lock()
        self._counts: Counter[str] = Counter()
        self._errors: dict[str, LiveError] = {}

    def heard_nothing(self, who: str, error: LiveError) -> None:
        with self._lock:
            self._counts[who] += 1
            self._errors[who] = error

    def broken_by(self, who: str) -> None:
        """Re-raise the host's last error if it has reached the failure limit."""
        with self._lock:
            if self._counts[who] >= self._tries:
                raise self._errors[who].with_traceback(None)
