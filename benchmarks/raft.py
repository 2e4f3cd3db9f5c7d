"""Benchmark the simulation of etcd: the advice on its timers, and a year without faults.

Targets: the advice in 5 s, and a fault-free year of the reference cluster through `simulate` in 50 ms. Reports the
best CPU time of several runs. `--small` makes one run with 10 failovers for each pair of timers.
"""

from __future__ import annotations

from functools import partial

from common import Document, Row, parse_options, print_results, time_best_of

from meshlab.model.spec import reference
from meshlab.simulate.latency import choices, with_round_trips
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.scenario import Scenario

YEAR = 365.25 * 86400
ROUND_TRIPS_MS = (10, 90, 300)


def measure(small: bool) -> list[Document]:
    runs, options = (1, {"samples": 10}) if small else (3, {})
    rows = []
    for round_trip_ms in ROUND_TRIPS_MS:
        topology = with_round_trips(reference(), masters=round_trip_ms / 1000)
        advice_s, _, _ = time_best_of(
            partial(choices, topology, topology.raft_group("etcd"), **options), runs
        )
        rows.append(Row(f"etcd's timers, {round_trip_ms} ms apart", advice_s, None, "s", note="target 5"))
    quiet_year = Scenario("a quiet year", YEAR, (), {})
    year_s, _, _ = time_best_of(partial(simulate, reference(), quiet_year, replicates=1), runs + 1)
    rows.append(Row("fault-free year, reference cluster", year_s * 1e3, None, "ms", note="budget 50"))
    return [{"benchmark": "raft", "rows": rows}]


if __name__ == "__main__":
    print_results(measure(parse_options().small), "numpy")
