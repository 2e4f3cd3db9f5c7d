"""Inject seeded faults into the real test cluster, and score `simulate` and `triage`.

Recording needs root and takes about 90 seconds per fault.
Without --seed or --store, the saved cases are replayed offline.

PYTHONPATH=tests:benchmarks python -m campaign out/campaign [--seed 1 | --store]
"""

from __future__ import annotations

import argparse
from pathlib import Path

from campaign.scoring import is_valid, list_errors, replay, summarize


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("folder", type=Path, help="holds one folder per case")
    series = parser.add_mutually_exclusive_group()
    series.add_argument("--seed", type=int, help="record a new series with this seed")
    series.add_argument(
        "--store", action="store_true", help="record the cases on third-party servers that the folder lacks"
    )
    parser.add_argument("--failures", type=int, default=22, help="faults for triage; there are 22 kinds")
    parser.add_argument(
        "--histories", type=int, choices=range(5), default=4, help="faults that follow a failed revision"
    )
    parser.add_argument("--disruptions", type=int, default=9, help="node losses, drains and partitions")
    parser.add_argument(
        "--record-only", action="store_true", help="do not score, so that the cases stay unseen"
    )
    options = parser.parse_args()
    if options.seed is not None or options.store:
        from campaign.recording import record_series
        from campaign.store.recording import record_store
        from support.real_cluster.sandbox import explain_missing_support

        if reason := explain_missing_support():
            parser.error(f"cannot start the test cluster: {reason}")
        if options.store:
            folders = record_store(options.folder)
        elif any(options.folder.glob(f"{options.seed}-*")):
            parser.error(f"{options.folder} already has seed {options.seed}; omit --seed to replay it")
        else:
            folders = record_series(
                options.seed, options.failures, options.disruptions, options.folder, options.histories
            )
        for folder in folders:
            print(f"recorded {folder}", flush=True)
    if options.record_only:
        return
    cases = []
    for path in sorted(options.folder.glob("*/case.json")):
        case = replay(path.parent)
        if not is_valid(case):
            print(f"{path.parent.name}: not scored, because users' requests contradict the case", flush=True)
            continue
        cases.append(case)
        errors = list_errors(case)
        print(f"{path.parent.name}: {'wrong' if errors else 'right'}", *errors, sep="\n  ", flush=True)
    if not cases:
        parser.error(f"{options.folder} has no cases; record some with --seed or --store")
    print(*summarize(cases), sep="\n")


if __name__ == "__main__":
    main()
