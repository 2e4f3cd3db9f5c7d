"""Find events that one machine wrote to several logs.

Talos repeats a message in dmesg, the logs ``kernel``, ``machined`` and ``controller-runtime``, its event stream and
the history of a service, each with its own timestamp.
"""

import re
from collections import defaultdict

TOLERANCE_S = 5.0
HISTORY_TOLERANCE_S = 120.0
"""Ages in a ``.state`` file count from the moment that file was collected, and a bundle takes a while to collect."""
_LOG_SPECIFIC_TEXT = re.compile(r" \(\S+ ago\)$|, asked for by \S+$|(?<= was called) from \S+(?=:)")
_COMPARED_CHARACTERS = 400
"""The kernel log truncates long messages, so only their start is compared."""


class DuplicateFinder:
    """Collects events, and pairs them one to one across files, so that true repetitions keep their count."""

    def __init__(self) -> None:
        # (time, row number) pairs by (node, message) and then by file.
        self._events: dict[tuple[str, str], dict[str, list[tuple[float, int]]]] = defaultdict(dict)

    def add(self, row: int, node: str, file: str, text: str, time: float) -> None:
        """Record an event by its row number in the store."""
        key = node, _LOG_SPECIFIC_TEXT.sub("", text)[:_COMPARED_CHARACTERS].rstrip(": ")
        self._events[key].setdefault(file, []).append((time, row))

    def find_rows(self) -> list[int]:
        """Return the sorted row numbers of the copies. The original is in the log that has the event most often."""
        copies = []
        for files in self._events.values():
            original_times: list[float] = []
            for file in sorted(
                files, key=lambda name: (name.endswith((".state", ".json")), -len(files[name]), name)
            ):
                tolerance = HISTORY_TOLERANCE_S if file.endswith(".state") else TOLERANCE_S
                index = 0
                new_original_times = []
                for time, row in sorted(files[file]):
                    while index < len(original_times) and original_times[index] < time - tolerance:
                        index += 1
                    if index < len(original_times) and original_times[index] <= time + tolerance:
                        copies.append(row)
                        index += 1
                    else:
                        new_original_times.append(time)
                original_times = sorted(original_times + new_original_times)
        return sorted(copies)
