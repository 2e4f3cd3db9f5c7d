"""The model counter subprocess. Reads a weighted formula from stdin and prints its probability as the last line.

Ganak runs in a separate process because it cannot be interrupted and may use gigabytes of memory.
"""

from __future__ import annotations

import ctypes
import json
import signal
import sys

_PR_SET_PDEATHSIG = 1


def main() -> None:
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL), 0, 0, 0)
    from pyganak import WeightedCounter

    request = json.load(sys.stdin)
    counter = WeightedCounter()
    counter.new_vars(request["variables"])
    counter.add_clauses(request["clauses"])
    for i, q in enumerate(request["q"], 1):
        counter.set_lit_weight(i, q)
        counter.set_lit_weight(-i, 1.0 - q)
    print(repr(counter.count()), flush=True)


if __name__ == "__main__":
    main()
