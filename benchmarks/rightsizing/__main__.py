"""Apply the advice of `rightsize` to a real control plane, for seeded clusters of ten workloads.

cd benchmarks && python -m rightsizing [--clusters 20] [--first-seed 0]
"""

from __future__ import annotations

import argparse

from kube_scheduler.servers import PROGRAMS, find

from rightsizing.trial import run_trials


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clusters", type=int, default=20)
    parser.add_argument("--first-seed", type=int, default=0)
    parser.add_argument("--timeout", type=float, default=120.0, help="seconds to wait for pods")
    options = parser.parse_args()
    if missing := [program for program in (*PROGRAMS, "kube-controller-manager") if not find(program)]:
        raise SystemExit(f"not found: {', '.join(missing)}; set MESHLAB_VENDOR_BIN")
    outcome = run_trials(range(options.first_seed, options.first_seed + options.clusters), options.timeout)
    for name, count in {**outcome.counts, "failures": len(outcome.failures)}.items():
        print(f"{name.replace('_', ' ')}: {count}")
    raise SystemExit("\n".join(outcome.failures) or 0)


if __name__ == "__main__":
    main()
