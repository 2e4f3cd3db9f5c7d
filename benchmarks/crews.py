"""Repair crews, exact: the workstation cluster that model checkers are measured on. One JSON line for each.

Two clusters of N workstations, a switch each, a backbone; one crew inspects (0.1 h on average) all places where
something is down at once and mends where it is done first. Premium: N workstations that reach each other.
`exact`: N = 128 beside Storm's sound interval, [0.9979378910, 0.9979378912] in 1,144 s (its own record, another
machine). `sampled`: how many of 100 seeds have the exact answer in their 95 % interval. `--small`: N = 2, 20 seeds.

The model: Haverkort, Hermanns, Katoen, On the use of model checking techniques for dependability evaluation, SRDS
2000; as in the Quantitative Verification Benchmark Set (ahartmanns/qcomp, benchmarks/ctmc/cluster, CC-BY-4.0).
"""

from __future__ import annotations

import argparse

from common import Document, Row, best, options, said

from meshlab.availability.crews import Crews, Order, solved
from meshlab.availability.sampling import sample_mission
from meshlab.availability.trees.circuit import Circuit
from meshlab.availability.trees.formula import Works, all_of, any_of, at_least, failure
from meshlab.model import Distribution, Reliability

STORM = (0.9979378910, 0.9979378912)
STORM_S = 1144.0
SEEDS = 100
SMALL_SEEDS = 20
WANTED = 93
HISTORIES, BEGIN, END = 512, 200.0, 1200.0  # hours; by then nothing is left of "all well"


def cluster(n: int) -> tuple[Circuit, dict[str, Reliability], Crews]:
    """Gives "premium is not there", how its parts fail (by the hour), and the crew."""
    left, right = ([f"{side}-{i}" for i in range(n)] for side in ("left", "right"))
    at_left = tuple(map(Works, left))
    at_right = tuple(map(Works, right))
    switches = (Works("left-switch"), Works("right-switch"))
    backbone = Works("backbone")
    premium = any_of(
        [
            all_of([at_least(n, at_left), switches[0]]),
            all_of([at_least(n, at_right), switches[1]]),
            all_of([at_least(n, at_left + at_right), *switches, backbone]),
        ]
    )
    parts = dict.fromkeys(left + right, Reliability(1 / 500, Distribution.exponential(0.5)))
    parts |= dict.fromkeys([s.name for s in switches], Reliability(1 / 4000, Distribution.exponential(4.0)))
    parts["backbone"] = Reliability(1 / 5000, Distribution.exponential(8.0))
    places = dict.fromkeys(left, "left") | dict.fromkeys(right, "right")
    return failure(premium), parts, Crews(1, Order.SEARCH, inspection=0.1, places=places)


def exact_line(small: bool) -> Document:
    n = 2 if small else 128
    solved(*cluster(2))  # compiles the kernel
    processor, wall, found = best(lambda: solved(*cluster(n)), 1)
    low, high = (1 - end for end in (found.unavailability.high, found.unavailability.low))
    return {
        "benchmark": "crews-exact",
        "workstations": n,
        "states": found.states,
        "down_at_once": found.depth,
        "premium": 1 - found.unavailability.value,
        "interval": (low, high),
        "inside": None if small else STORM[0] <= low and high <= STORM[1],
        "cpu_s": round(processor, 2),
        "s": round(wall, 2),
        "rows": [
            Row(
                f"repair crews, N = {n}",
                processor,
                None if small else STORM_S,
                "s",
                note="budget 30 s; Storm 1.2.4, sound, as published with the model",
            )
        ],
    }


def sampled_line(small: bool) -> Document:
    n, seeds = (2, SMALL_SEEDS) if small else (128, SEEDS)
    circuit, parts, crews = cluster(n)
    exact = solved(circuit, parts, crews).unavailability.value
    how = {"begin": BEGIN, "end": END, "crews": crews, "samples": HISTORIES}
    intervals = [sample_mission(circuit, parts, seed=seed, **how).interval for seed in range(seeds)]
    covered = sum(low <= exact <= high for low, high in intervals)
    return {
        "benchmark": "crews-sampled",
        "workstations": n,
        "histories": HISTORIES,
        "exact": exact,
        "covered": covered,
        "seeds": seeds,
        "rows": [
            Row(
                f"intervals of {seeds} that hold it",
                covered,
                None,
                "seeds",
                note=f"target {WANTED} of {SEEDS}",
            )
        ],
    }


def measure(small: bool) -> list[Document]:
    return [exact_line(small), sampled_line(small)]


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--exact", action="store_true", help="without the seeds, which take a minute")
    asked = options(parser)
    said([exact_line(asked.small)] if asked.exact else measure(asked.small), "numba", "numpy", "scipy")
