"""Fuzz the CLI's input formats with mutated files: ``make fuzz``, ``make fuzz COUNT=100000 SEED=7``."""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from fuzz_process import CPU_TIMEOUT_S, KINDS, MEMORY_LIMIT_BYTES, FuzzCase, FuzzOutcome, FuzzWorker


@dataclass
class FuzzTally:
    """The outcomes of one shard of cases."""

    counts: Counter[str] = field(default_factory=Counter)
    by_kind: Counter[tuple[str, str]] = field(default_factory=Counter)
    failures: list[tuple[FuzzCase, FuzzOutcome]] = field(default_factory=list)
    slowest: tuple[float, FuzzCase | None] = (0.0, None)
    largest: int = 0

    def add(self, case: FuzzCase, outcome: FuzzOutcome) -> None:
        status = "memory" if outcome.memory_bytes > MEMORY_LIMIT_BYTES else outcome.status
        self.counts[status] += 1
        self.by_kind[case.kind, status] += 1
        if status not in ("answered", "refused"):
            self.failures.append((case, outcome))
            message = f"--- {status}: --kind {case.kind} --case {case.seed}\n{outcome.text}"
            print(message, file=sys.stderr, flush=True)
        if outcome.cpu_s > self.slowest[0]:
            self.slowest = (outcome.cpu_s, case)
        self.largest = max(self.largest, outcome.memory_bytes)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=10_000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--workers", type=int, default=min(4, os.cpu_count() or 1))
    parser.add_argument("--kind", choices=KINDS, help="one format only")
    parser.add_argument("--case", type=int, help="this one case of --kind, with what was said of it")
    options = parser.parse_args()
    if options.case is not None:
        with FuzzWorker() as worker:
            print(worker.run_case(FuzzCase(options.kind, options.case)))
        return
    began = time.monotonic()
    shards = [range(start, options.count, options.workers) for start in range(options.workers)]
    with ThreadPoolExecutor(options.workers) as pool:
        tallies = list(pool.map(lambda shard: _run_shard(shard, options.seed, options.kind), shards))
    totals = sum((t.counts for t in tallies), Counter[str]())
    seconds, slow = max((t.slowest for t in tallies), key=lambda pair: pair[0])
    for kind in KINDS:
        by_kind = sum((t.by_kind for t in tallies), Counter[tuple[str, str]]())
        print(
            f"{kind}: "
            + ", ".join(f"{n} {status}" for (k, status), n in sorted(by_kind.items()) if k == kind)
        )
    print(
        f"fuzz: {options.count} mutations, seed {options.seed}: "
        f"{totals['refused']} refused, {totals['answered']} answered, {totals['traceback']} tracebacks, "
        f"{totals['hang']} hangs over {CPU_TIMEOUT_S:g} s, {totals['memory']} over 1 GiB; "
        f"slowest {seconds:.1f} CPU s ({slow and slow.kind} {slow and slow.seed}), most memory "
        f"{max(t.largest for t in tallies) / 2**20:.0f} MiB; {time.monotonic() - began:.0f} s"
    )
    sys.exit(1 if any(t.failures for t in tallies) else 0)


def _run_shard(numbers: range, seed: int, kind: str | None) -> FuzzTally:
    tally = FuzzTally()
    with FuzzWorker() as worker:
        for case in _generate_cases(numbers, seed, kind):
            tally.add(case, worker.run_case(case))
    return tally


def _generate_cases(numbers: range, seed: int, kind: str | None) -> Iterator[FuzzCase]:
    for number in numbers:
        yield FuzzCase(kind or KINDS[number % len(KINDS)], seed * 1_000_000_007 + number)


if __name__ == "__main__":
    sys.path.insert(0, str(Path(__file__).parent))
    main()
