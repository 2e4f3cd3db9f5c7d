"""Numbers that others published of raft beside the simulator's: the tables of docs/validation.md.

python scripts/published.py               # some minutes
python scripts/published.py --count 20    # so many elections for each row
"""

from __future__ import annotations

import argparse
import random
from collections.abc import Iterator
from itertools import chain

from literature.elections import Study, elections
from literature.partitions import PARTITIONS, RULES, outcome

from meshlab.validation.statistics import share

SEEDS = 10


def split_votes(count: int) -> Iterator[str]:
    """How often nobody wins the first term: five members, four alive, 100 ms between the time-outs' ends."""
    for latency, published in ((0.001, 0.06), (0.01, 5.2), (0.02, 18.1)):
        found = elections(Study((0.1, 0.2), (latency, latency)), count)
        split = share(sum(one.terms > 1 for one in found), count)
        yield (
            f"| split votes, {1000 * latency:g} ms one way | {published} % "
            f"| {100 * split.share:.2f} % [{100 * split.low:.2f}, {100 * split.high:.2f}] |"
        )


def far_apart(count: int) -> Iterator[str]:
    """Five members 30 to 40 ms apart, time-outs of 300 to 600 ms, from the last heartbeat to a new leader."""
    import numpy as np

    for failed, mean, most in ((1, 475, 1.5), (2, 650, 3.0)):
        study = Study((0.3, 0.6), (0.03, 0.04), failed=failed - 1)
        took = np.array([one.after for one in elections(study, count)])
        half = 1.96 * took.std() / count**0.5
        yield (
            f"| new leader far apart, {failed} of 5 failed | mean about {mean} ms, 99.9 % within {most:g} s "
            f"| {1000 * took.mean():.0f} ms [{1000 * (took.mean() - half):.0f}, {1000 * (took.mean() + half):.0f}], "
            f"{np.quantile(took, 0.999):.1f} s |"
        )


def side_by_side(count: int) -> Iterator[str]:
    """Five servers of one room; the leader dies anywhere in the half time-out between two heartbeats.

    What a vote's write to disk takes is published as a mean with the network's share, not how it varies: both ends.
    """
    import numpy as np

    for low, high, published in (
        (150, 155, "median 287 ms"),
        (150, 200, "longest of 1,000: 513 ms"),
        (12, 24, "mean 35 ms, longest 152 ms"),
    ):
        told = []
        for write in (0.0, 0.015):
            study = Study((low / 1000, high / 1000), (1e-4, 2e-4), (0.0, write))
            since = random.Random(1)
            took = 1000 * np.array([one.after for one in elections(study, count)])
            took -= [since.uniform(0, low / 2) for _ in took]
            told.append(f"median {np.median(took):.0f}, mean {took.mean():.0f}, longest {took.max():.0f} ms")
        yield f"| new leader in one room, time-outs {low} to {high} ms | {published} | {' to '.join(told)} |"


def rolls(count: int) -> Iterator[str]:
    """The reference's masters replaced one after the other, the leader last: the longest time without the API."""
    import numpy as np

    from meshlab import reference
    from meshlab.simulate import parse_scenario, simulate

    cluster = reference()
    for what, fault, published in (
        ("the leader dies with its machine", "fail: {}, for: 3m", "5, 7 and 8 s"),
        ("the leader hands over", "restart: {}", "1, 1 and 3 s"),
    ):
        faults = [f"  - {{at: {10 * n}m, {fault.format(f'master-{m}')}}}" for n, m in enumerate((2, 3, 1), 1)]
        text = "\n".join(("name: roll", "horizon: 1h", "leaders: {etcd: master-1}", "faults:", *faults))
        told = simulate(cluster, parse_scenario(text, cluster), replicates=count, seed=1)
        longest = [
            max(
                i.end - i.start
                for i in one.intervals
                if i.component == "kubernetes-api" and not i.state.serving
            )
            for one in told.timelines
        ]
        low, mid, high = np.quantile(longest, (0.05, 0.5, 0.95))
        write = told.clients["kubernetes-api"]["write"].p50
        yield (
            f"| masters replaced, {what} | {published} | {mid:.2g} s ({low:.2g} to {high:.2g}); "
            f"a write under way {write:.2g} s |"
        )


def partitions(seeds: int) -> Iterator[str]:
    """What becomes of a group in a partial partition, under each set of rules."""
    for name, partition in PARTITIONS.items():
        found = [{outcome(partition, rules, seed) for seed in range(seeds)} for rules in RULES.values()]
        yield f"| {name} | {' | '.join(' or '.join(sorted(one)) for one in found)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--count", type=int, default=4000, help="elections for each row")
    count = parser.parse_args().count
    print("| what | published | simulated |\n|---|---|---|", flush=True)
    for row in chain(
        split_votes(count), far_apart(count), side_by_side(min(count, 1000)), rolls(min(count, 200))
    ):
        print(row, flush=True)
    print(f"\n| partition | {' | '.join(RULES)} |\n|---|---|---|---|")
    for row in partitions(min(count, SEEDS)):
        print(row, flush=True)


if __name__ == "__main__":
    main()
