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

from watched import HANG_S, KINDS, MEMORY, Case, Outcome, Watched


@dataclass
class Tally:
    """The outcomes of one shard of cases."""

    counts: Counter[str] = field(default_factory=Counter)
    by_kind: Counter[tuple[str, str]] = field(default_factory=Counter)
    failures: list[tuple[Case, Outcome]] = field(default_factory=list)
    slowest: tuple[float, Case | None] = (0.0, None)
    largest: int = 0

    def add(self, case: Case, found: Outcome) -> None:
        status = "memory" if found.memory > MEMORY else found.what
        self.counts[status] += 1
        self.by_kind[case.kind, status] += 1
        if status not in ("answered", "refused"):
            self.failures.append((case, found))
            message = f"--- {status}: --kind {case.kind} --case {case.seed}\n{found.text}"
            print(message, file=sys.stderr, flush=True)
        if found.seconds > self.slowest[0]:
            self.slowest = (found.seconds, case)
        self.largest = max(self.largest, found.memory)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=10_000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--workers", type=int, default=min(4, os.cpu_count() or 1))
    parser.add_argument("--kind", choices=KINDS, help="one format only")
    parser.add_argument("--case", type=int, help="this one case of --kind, with what was said of it")
    options = parser.parse_args()
    if options.case is not None:
        with Watched() as worker:
            print(worker.outcome(Case(options.kind, options.case)))
        return
    began = time.monotonic()
    shards = [range(start, options.count, options.workers) for start in range(options.workers)]
    with ThreadPoolExecutor(options.workers) as pool:
        tallies = list(pool.map(lambda shard: _share(shard, options.seed, options.kind), shards))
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
        f"{totals['hang']} hangs over {HANG_S:g} s, {totals['memory']} over 1 GiB; "
        f"slowest {seconds:.1f} CPU s ({slow and slow.kind} {slow and slow.seed}), most memory "
        f"{max(t.largest for t in tallies) / 2**20:.0f} MiB; {time.monotonic() - began:.0f} s"
    )
    sys.exit(1 if any(t.failures for t in tallies) else 0)


def _share(numbers: range, seed: int, kind: str | None) -> Tally:
    tally = Tally()
    with Watched() as worker:
        for case in _cases(numbers, seed, kind):
            tally.add(case, worker.outcome(case))
    return tally


def _cases(numbers: range, seed: int, kind: str | None) -> Iterator[Case]:
    for number in numbers:
        yield Case(kind or KINDS[number % len(KINDS)], seed * 1_000_000_007 + number)


if __name__ == "__main__":
    sys.path.insert(0, str(Path(__file__).parent))
    main()
