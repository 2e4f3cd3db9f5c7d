"""Time the exact availability of all services of the reference cluster, with a cold and a warm cache of diagrams.

Target: 50 ms with a warm cache. Reports the best CPU time of several runs. `--small` makes one run.
"""

from __future__ import annotations

from common import Document, Row, parse_options, print_results, time_best_of

from meshlab.model.spec import reference
from meshlab.simulate.availability import availability
from meshlab.simulate.availability.exact.compiling import compile_service

RUNS = 7


def measure(runs: int) -> list[Document]:
    topology = reference()
    availability(topology)  # loads the kernels
    compile_service.cache_clear()
    cold_cpu_s, _, _ = time_best_of(lambda: availability(topology), 1)
    warm_cpu_s, _, _ = time_best_of(lambda: availability(topology), runs)
    row = Row("availability of the reference", warm_cpu_s, None, "s", note="warm cache; budget 0.05 s")
    return [{"benchmark": "availability", "cold_cpu_s": cold_cpu_s, "rows": [row]}]


if __name__ == "__main__":
    print_results(measure(1 if parse_options().small else RUNS), "numba")
