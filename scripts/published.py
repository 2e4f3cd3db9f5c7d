"""Compare published Raft results with the simulator, for the tables in contributing/validation.md.

python scripts/published.py               # takes a few minutes
python scripts/published.py --count 20    # elections per row
"""

from __future__ import annotations

import argparse
import random
from collections.abc import Iterator
from itertools import chain

from literature.elections import ElectionStudy, simulate_elections
from literature.partitions import PARTITIONS, RULES, simulate_partition

from meshlab.validation.statistics import estimate_proportion

SEEDS = 10


def compare_split_votes(count: int) -> Iterator[str]:
    """Yield rows for the split-vote rate, with four of five members alive and a timeout range of 100 ms."""
    for latency, published in ((0.001, 0.06), (0.01, 5.2), (0.02, 18.1)):
        results = simulate_elections(ElectionStudy((0.1, 0.2), (latency, latency)), count)
        rate = estimate_proportion(sum(election.terms > 1 for election in results), count)
        yield (
            f"| split votes, {1000 * latency:g} ms one way | {published} % "
            f"| {100 * rate.share:.2f} % [{100 * rate.low:.2f}, {100 * rate.high:.2f}] |"
        )


def compare_wan_elections(count: int) -> Iterator[str]:
    """Yield rows for the time from the last heartbeat to a new leader, with members 30 to 40 ms apart."""
    import numpy as np

    for failed, mean, bound_s in ((1, 475, 1.5), (2, 650, 3.0)):
        study = ElectionStudy((0.3, 0.6), (0.03, 0.04), failed=failed - 1)
        durations = np.array([election.duration_s for election in simulate_elections(study, count)])
        margin = 1.96 * durations.std() / count**0.5
        yield (
            f"| election over a WAN, {failed} of 5 failed | mean about {mean} ms, 99.9 % within {bound_s:g} s "
            f"| {1000 * durations.mean():.0f} ms "
            f"[{1000 * (durations.mean() - margin):.0f}, {1000 * (durations.mean() + margin):.0f}], "
            f"{np.quantile(durations, 0.999):.1f} s |"
        )


def compare_lan_elections(count: int) -> Iterator[str]:
    """Yield rows for five servers on a LAN, whose leader dies at a random point between two heartbeats.

    Heartbeats are half a timeout apart. The source gives a vote's disk write time only as a mean that includes
    the network, so both extremes are simulated.
    """
    import numpy as np

    for low, high, published in (
        (150, 155, "median 287 ms"),
        (150, 200, "longest of 1,000: 513 ms"),
        (12, 24, "mean 35 ms, longest 152 ms"),
    ):
        summaries = []
        for write_s in (0.0, 0.015):
            study = ElectionStudy((low / 1000, high / 1000), (1e-4, 2e-4), (0.0, write_s))
            rng = random.Random(1)
            durations = 1000 * np.array(
                [election.duration_s for election in simulate_elections(study, count)]
            )
            durations -= [rng.uniform(0, low / 2) for _ in durations]
            summaries.append(
                f"median {np.median(durations):.0f}, mean {durations.mean():.0f}, longest {durations.max():.0f} ms"
            )
        yield f"| election on a LAN, timeouts {low} to {high} ms | {published} | {' to '.join(summaries)} |"


def compare_rolling_replacements(count: int) -> Iterator[str]:
    """Yield rows for the longest API outage while control-plane nodes are replaced in turn, leader last."""
    import numpy as np

    from meshlab import reference
    from meshlab.simulate.run.run import simulate
    from meshlab.simulate.scenario.file import parse_scenario

    cluster = reference()
    for label, fault, published in (
        ("the leader dies with its machine", "fail: {}, for: 3m", "5, 7 and 8 s"),
        ("the leader hands over", "restart: {}", "1, 1 and 3 s"),
    ):
        faults = [f"  - {{at: {10 * n}m, {fault.format(f'master-{m}')}}}" for n, m in enumerate((2, 3, 1), 1)]
        text = "\n".join(("name: roll", "horizon: 1h", "leaders: {etcd: master-1}", "faults:", *faults))
        result = simulate(cluster, parse_scenario(text, cluster), replicates=count, seed=1)
        longest_outages_s = [
            max(
                interval.end - interval.start
                for interval in timeline.intervals
                if interval.component == "kubernetes-api" and not interval.state.serving
            )
            for timeline in result.timelines
        ]
        low, mid, high = np.quantile(longest_outages_s, (0.05, 0.5, 0.95))
        median_write_s = result.clients["kubernetes-api"]["write"].p50
        yield (
            f"| masters replaced, {label} | {published} | {mid:.2g} s ({low:.2g} to {high:.2g}); "
            f"an in-flight write {median_write_s:.2g} s |"
        )


def compare_partitions(seeds: int) -> Iterator[str]:
    """Yield rows for the outcome of each partial partition under each Raft variant."""
    for name, partition in PARTITIONS.items():
        results = [
            {simulate_partition(partition, rules, seed) for seed in range(seeds)} for rules in RULES.values()
        ]
        yield f"| {name} | {' | '.join(' or '.join(sorted(outcomes)) for outcomes in results)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--count", type=int, default=4000, help="elections for each row")
    count = parser.parse_args().count
    print("| what | published | simulated |\n|---|---|---|", flush=True)
    for row in chain(
        compare_split_votes(count),
        compare_wan_elections(count),
        compare_lan_elections(min(count, 1000)),
        compare_rolling_replacements(min(count, 200)),
    ):
        print(row, flush=True)
    print(f"\n| partition | {' | '.join(RULES)} |\n|---|---|---|---|")
    for row in compare_partitions(min(count, SEEDS)):
        print(row, flush=True)


if __name__ == "__main__":
    main()
