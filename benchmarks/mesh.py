"""Benchmark building and querying a mesh of 10,000 machines at 40 sites against networkx.

Target: build and one what-if query within 1 s and 1 GiB. networkx gets its best case, a two-level graph with an
edge per access link and backbone link instead of the full mesh. It computes the delays from one machine to all
others. `--small` uses 300 machines at 16 sites.
"""

from __future__ import annotations

import resource
import time
from collections.abc import Callable
from typing import Any

import networkx as nx
import numpy as np
from common import Document, Row, parse_options, print_results, time_best_of
from kernels.mesh import Mesh

MACHINES = 10_000
SITES = 40
SMALL_MACHINES = 300
SMALL_SITES = 16
REPEATS = 5


def generate_mesh(machines: int, sites: int) -> tuple[np.ndarray, np.ndarray, np.ndarray, np.ndarray]:
    """Return a ring backbone with chords, and each machine's site, access delay and NAT flag (10 % are set)."""
    rng = np.random.default_rng(3)
    site_delays = np.full((sites, sites), np.inf)
    for a in range(sites):
        for b in (a + 1, a + 7, a + 13):
            site_delays[a, b % sites] = site_delays[b % sites, a] = rng.uniform(0.005, 0.05)
    np.fill_diagonal(site_delays, 0.0001)
    return (
        site_delays,
        rng.integers(0, sites, machines),
        rng.uniform(0.0001, 0.002, machines),
        rng.random(machines) < 0.1,
    )


def build_graph(site_delays: np.ndarray, machine_sites: np.ndarray, access_delays: np.ndarray) -> nx.DiGraph:
    network: nx.DiGraph = nx.DiGraph()
    for a, b in zip(*np.nonzero(np.isfinite(site_delays)), strict=True):
        if a != b:
            network.add_edge(("site", a), ("site", b), weight=site_delays[a, b])
    for machine, (machine_site, delay_s) in enumerate(zip(machine_sites, access_delays, strict=True)):
        network.add_edge(machine, ("site", machine_site), weight=delay_s)
        network.add_edge(("site", machine_site), machine, weight=delay_s)
    return network


def time_call(work: Callable[[], Any]) -> tuple[float, Any]:
    start = time.perf_counter()
    result = work()
    return time.perf_counter() - start, result


def measure(small: bool) -> list[Document]:
    machines, sites = (SMALL_MACHINES, SMALL_SITES) if small else (MACHINES, SITES)
    warmup = Mesh.from_arrays(*generate_mesh(20, 4 * 4))
    first_use_s, _ = time_call(lambda: (warmup.tunnels(), warmup.histogram(0.001), warmup.delays_from(1)))
    site_delays, machine_sites, access_delays, behind_nat = generate_mesh(machines, sites)
    rss_before_kib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    build_s, mesh = time_call(lambda: Mesh.from_arrays(site_delays, machine_sites, access_delays, behind_nat))
    tunnels_s, tunnels = time_call(mesh.tunnels)
    queries = {
        "lose_a_site": lambda: mesh.without_site(5).tunnels(),
        "cut_one_direction": lambda: mesh.cut(0, 1).tunnels(),
        "behind_nat": lambda: mesh.behind_nat(17).tunnels(),
        "one_to_all": lambda: mesh.without_site(5).delays_from(17),
        "all_pairs_histogram": lambda: mesh.without_site(5).histogram(0.001),
    }
    query_times = {name: round(time_call(work)[0], 4) for name, work in queries.items()}
    peak_rss_kib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    networkx_build_s, network = time_call(lambda: build_graph(site_delays, machine_sites, access_delays))
    networkx_query_s, lengths = time_call(lambda: nx.single_source_dijkstra_path_length(network, 17))
    delays = mesh.delays_from(17)
    remote_machines = [m for m in range(machines) if machine_sites[m] != machine_sites[17]]
    max_error = max(abs(delays[m] - lengths[m]) for m in remote_machines)
    if max_error > 1e-9:
        raise SystemExit(f"networkx and the mesh differ by {max_error} s")
    one_to_all = time_best_of(lambda: nx.single_source_dijkstra_path_length(network, 17), REPEATS)[0]
    return [
        {
            "benchmark": "mesh",
            "machines": machines,
            "sites": sites,
            "pairs_with_a_tunnel": tunnels,
            "s": {"build": round(build_s, 4), "all_tunnels": round(tunnels_s, 4), **query_times},
            "first_use_s": round(first_use_s, 2),
            "peak_mib": {"before": rss_before_kib // 1024, "after": peak_rss_kib // 1024},
            "networkx_s": {"build": round(networkx_build_s, 4), "one_to_all": round(networkx_query_s, 4)},
            "rows": [
                Row(
                    f"mesh of {machines:,}: build, one to all",
                    time_best_of(
                        lambda: Mesh.from_arrays(
                            site_delays, machine_sites, access_delays, behind_nat
                        ).delays_from(17),
                        REPEATS,
                    )[0],
                    time_best_of(lambda: build_graph(site_delays, machine_sites, access_delays), 2)[0]
                    + one_to_all,
                    "s",
                    note="networkx dijkstra on the two-level graph; budget 1 s",
                ),
                Row(
                    f"mesh of {machines:,}: all pairs",
                    time_best_of(lambda: mesh.histogram(0.001), 2)[0],
                    machines * one_to_all,
                    "s",
                    note="networkx dijkstra from each; computed, not run",
                ),
            ],
        }
    ]


if __name__ == "__main__":
    print_results(measure(parse_options().small), "networkx", "numba")
