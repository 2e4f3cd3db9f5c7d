"""Compare simulated node losses and drains with the real controllers. Takes about 11 minutes on an idle machine.

cd benchmarks && python -m kube_controllers [--cases 24] [--first-seed 0]
"""

from __future__ import annotations

import argparse
import statistics
from collections import Counter

from kube_scheduler.servers import find

from kube_controllers.cases import draw_case
from kube_controllers.comparison import PROGRAMS, Comparison, Fate, compare


def print_report(comparisons: list[Comparison]) -> bool:
    """Print each difference and the totals. Return whether everything agrees."""
    agreeing_cases = 0
    for comparison in sorted(comparisons, key=lambda comparison: comparison.case.seed):
        real_drains, simulated_drains = len(comparison.real.drains), len(comparison.simulated.drains)
        differences = [
            f"{group}: real {real}, simulated {simulated}"
            for group, (real, simulated) in comparison.list_fates().items()
            if real != simulated
        ]
        if real_drains != simulated_drains:
            differences.append(f"finished drains: real {real_drains}, simulated {simulated_drains}")
        differences += [
            f"{pair.event}: real {pair.real_s:.1f} s, simulated {pair.simulated_s:.1f} s"
            for pair in comparison.iter_times()
            if not pair.agrees
        ]
        agreeing_cases += not differences
        case = comparison.case
        label = f"{case.name} ({case.disruption}{', webhook' if case.has_webhook else ''})"
        print(f"{label}: {'differs' if differences else 'agrees'}", *differences, sep="\n  ")
    fates = [pair for comparison in comparisons for pair in comparison.list_fates().values()]
    pods = Counter({name: sum(getattr(real, name) for real, _ in fates) for name in Fate._fields})
    # The stops at time 0 are the disruption itself.
    times = [pair for c in comparisons for pair in c.iter_times() if max(pair.real_s, pair.simulated_s) > 1.5]
    errors = [abs(pair.real_s - pair.simulated_s) for pair in times]
    print(f"cases that agree: {agreeing_cases} of {len(comparisons)}")
    print(
        f"workloads with the same outcome: {sum(real == simulated for real, simulated in fates)} of {len(fates)}"
    )
    print("real pods:", ", ".join(f"{count} {name}" for name, count in pods.items()))
    print(f"times within the tolerance: {sum(pair.agrees for pair in times)} of {len(times)}")
    print(f"error: median {statistics.median(errors):.1f} s, largest {max(errors):.1f} s")
    return agreeing_cases == len(comparisons)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cases", type=int, default=24)
    parser.add_argument("--first-seed", type=int, default=0)
    options = parser.parse_args()
    if missing := [program for program in PROGRAMS if not find(program)]:
        raise SystemExit(f"not found: {', '.join(missing)}; set MESHLAB_VENDOR_BIN")
    seeds = range(options.first_seed, options.first_seed + options.cases)
    raise SystemExit(0 if print_report(compare([draw_case(seed) for seed in seeds])) else 1)


if __name__ == "__main__":
    main()
