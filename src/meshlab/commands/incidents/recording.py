"""The progress line of a recording."""

import sys
import time
from math import isinf
from typing import Self

from meshlab.base.units import humanize_duration
from meshlab.commands.output import print_notice, update_status_line

LOG_INTERVAL_S = 20.0


class RecordingProgress:
    """Displays the time recorded so far and the unresponsive components: in place on a terminal, else periodically."""

    def __init__(self) -> None:
        self._last_logged = time.monotonic()

    def show(self, text: str) -> None:
        if sys.stderr.isatty():
            update_status_line(text)
        elif time.monotonic() - self._last_logged >= LOG_INTERVAL_S:
            self._last_logged = time.monotonic()
            print_notice(text)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        update_status_line("")

    def __call__(self, now: float, end: float, unresponsive: str) -> None:
        """Show `now` of `end` seconds. `end` is infinite for a recording that runs until Ctrl-C."""
        elapsed = humanize_duration(round(now))
        elapsed += ", until Ctrl-C" if isinf(end) else f" of {humanize_duration(round(end))}"
        self.show(elapsed + (f"  no response: {unresponsive}" if unresponsive else ""))
