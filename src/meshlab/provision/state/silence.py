"""Who gave no answer during one look at everything, so that nobody waits for them again and again."""

from __future__ import annotations

import threading
from collections import Counter

from meshlab.model.errors import LiveError

TRIES = 2
"""One question may get lost on a busy machine or path; the second one counts."""


class Silence:
    """Keeps what the last question to each silent party ended in: who is silent stays so during one look."""

    def __init__(self, tries: int = TRIES) -> None:
        self._tries = tries
        self._lock = threading.Lock()
        self._counts: Counter[str] = Counter()
        self._errors: dict[str, LiveError] = {}

    def heard_nothing(self, who: str, error: LiveError) -> None:
        """Notes a question that waited in vain."""
        with self._lock:
            self._counts[who] += 1
            self._errors[who] = error

    def broken_by(self, who: str) -> None:
        """Ends at once a question that would wait in vain.

        Raises
        ------
        LiveError
            What the last question ended in, where there were enough of them.
        """
        with self._lock:
            if self._counts[who] >= self._tries:
                raise self._errors[who].with_traceback(None)
