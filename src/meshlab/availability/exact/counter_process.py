"""The subprocess that runs the Ganak model counter for `counting`. It reads a weighted Boolean formula from
stdin and prints the formula's probability as the last line.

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
        # Have the kernel kill this process when its parent exits.
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL), 0, 0, 0)
    from pyganak import WeightedCounter

    request = json.load(sys.stdin)
    counter = WeightedCounter()
    counter.new_vars(request["variables"])
    counter.add_clauses(request["clauses"])
    # "q" lists the probability of each basic event. The events are variables 1 to n.
    for variable, probability in enumerate(request["q"], 1):
        counter.set_lit_weight(variable, probability)
        counter.set_lit_weight(-variable, 1.0 - probability)
    print(repr(counter.count()), flush=True)


if __name__ == "__main__":
    main()
