"""Benchmark the repair-crew solver on the workstation cluster, a standard model-checking benchmark.

The model has two clusters of N workstations, each with a switch, joined by a backbone. One crew inspects all
locations with a failure at once (mean 0.1 h) and repairs where it finishes first. Premium service needs N
connected workstations.

`crews-exact` compares N = 128 with Storm's sound interval [0.9979378910, 0.9979378912], whose published run
took 1,144 s on another machine. `crews-sampled` counts how many of 100 seeds cover the exact value with their
95 % interval. `--small` uses N = 2 and 20 seeds.

Model: Haverkort, Hermanns, Katoen, On the use of model checking techniques for dependability evaluation, SRDS
2000, as in the Quantitative Verification Benchmark Set (ahartmanns/qcomp, benchmarks/ctmc/cluster, CC-BY-4.0).
"""

from __future__ import annotations

import argparse

from common import Document, Row, parse_options, print_results, time_best_of

from meshlab.availability.crews import Crews, RepairOrder, solve_crew_chain
from meshlab.availability.sampling import sample_mission
from meshlab.availability.trees.circuit import Circuit
from meshlab.availability.trees.formula import Works, all_of, any_of, at_least, to_failure_circuit
from meshlab.model import Distribution, Reliability

STORM_INTERVAL = (0.9979378910, 0.9979378912)
STORM_S = 1144.0
SEEDS = 100
SMALL_SEEDS = 20
TARGET_COVERED_SEEDS = 93
HISTORIES = 512
BEGIN_HOURS = 200.0  # the initial state has no effect by then
END_HOURS = 1200.0


def build_model(n: int) -> tuple[Circuit, dict[str, Reliability], Crews]:
    """Return the Boolean circuit that is true when premium service is lost, the hourly rates, and the crew."""
    left, right = ([f"{side}-{i}" for i in range(n)] for side in ("left", "right"))
    left_events = tuple(map(Works, left))
    right_events = tuple(map(Works, right))
    switches = (Works("left-switch"), Works("right-switch"))
    backbone = Works("backbone")
    premium = any_of(
        [
            all_of([at_least(n, left_events), switches[0]]),
            all_of([at_least(n, right_events), switches[1]]),
            all_of([at_least(n, left_events + right_events), *switches, backbone]),
        ]
    )
    reliabilities = dict.fromkeys(left + right, Reliability(1 / 500, Distribution.exponential(0.5)))
    reliabilities |= dict.fromkeys(
        [s.name for s in switches], Reliability(1 / 4000, Distribution.exponential(4.0))
    )
    reliabilities["backbone"] = Reliability(1 / 5000, Distribution.exponential(8.0))
    locations = dict.fromkeys(left, "left") | dict.fromkeys(right, "right")
    return (
        to_failure_circuit(premium),
        reliabilities,
        Crews(1, RepairOrder.SEARCH, inspection=0.1, places=locations),
    )


def measure_exact(small: bool) -> Document:
    n = 2 if small else 128
    solve_crew_chain(*build_model(2))  # compiles the kernel
    cpu_s, wall, solution = time_best_of(lambda: solve_crew_chain(*build_model(n)), 1)
    low, high = (1 - bound for bound in (solution.unavailability.high, solution.unavailability.low))
    return {
        "benchmark": "crews-exact",
        "workstations": n,
        "states": solution.states,
        "down_at_once": solution.depth,
        "premium": 1 - solution.unavailability.value,
        "interval": (low, high),
        "inside": None if small else STORM_INTERVAL[0] <= low and high <= STORM_INTERVAL[1],
        "cpu_s": round(cpu_s, 2),
        "s": round(wall, 2),
        "rows": [
            Row(
                f"repair crews, N = {n}",
                cpu_s,
                None if small else STORM_S,
                "s",
                note="budget 30 s; Storm 1.2.4, sound, as published with the model",
            )
        ],
    }


def measure_sampled(small: bool) -> Document:
    n, seeds = (2, SMALL_SEEDS) if small else (128, SEEDS)
    circuit, reliabilities, crews = build_model(n)
    exact = solve_crew_chain(circuit, reliabilities, crews).unavailability.value
    settings = {"begin": BEGIN_HOURS, "end": END_HOURS, "crews": crews, "samples": HISTORIES}
    intervals = [
        sample_mission(circuit, reliabilities, seed=seed, **settings).interval for seed in range(seeds)
    ]
    covering_count = sum(low <= exact <= high for low, high in intervals)
    return {
        "benchmark": "crews-sampled",
        "workstations": n,
        "histories": HISTORIES,
        "exact": exact,
        "covered": covering_count,
        "seeds": seeds,
        "rows": [
            Row(
                f"intervals of {seeds} that cover the exact value",
                covering_count,
                None,
                "seeds",
                note=f"target {TARGET_COVERED_SEEDS} of {SEEDS}",
            )
        ],
    }


def measure(small: bool) -> list[Document]:
    return [measure_exact(small), measure_sampled(small)]


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--exact", action="store_true", help="skip the sampling runs, which take a minute")
    args = parse_options(parser)
    print_results(
        [measure_exact(args.small)] if args.exact else measure(args.small), "numba", "numpy", "scipy"
    )
