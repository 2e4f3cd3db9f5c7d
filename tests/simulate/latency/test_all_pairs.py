"""Check all-pairs delays against reference implementations, and cut links with and without relays."""

from __future__ import annotations

from itertools import pairwise

import networkx as nx
import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshlab.model.spec import reference
from meshlab.simulate.latency import latency
from meshlab.simulate.paths.all_pairs import all_pairs, compute_direct_delays, find_relay_routes, relays
from meshlab.simulate.run.steady_state import PermanentFailures


def make_random_mesh(count: int, density: float, seed: int) -> np.ndarray:
    """Return a directed delay matrix in which each link exists with probability `density`."""
    rng = np.random.default_rng(seed)
    delay = np.where(rng.random((count, count)) < density, rng.lognormal(0.0, 1.0, (count, count)), np.inf)
    np.fill_diagonal(delay, 0.0)
    return delay


def naive_floyd_warshall(direct: np.ndarray) -> np.ndarray:
    shortest = direct.copy()
    for via in range(len(shortest)):
        for a in range(len(shortest)):
            for b in range(len(shortest)):
                shortest[a, b] = min(shortest[a, b], shortest[a, via] + shortest[via, b])
    return shortest


@given(st.integers(1, 30), st.floats(0.0, 1.0), st.integers(0, 1_000))
@settings(max_examples=30, deadline=None)
def test_small_meshes_match_naive_implementation(count: int, density: float, seed: int) -> None:
    direct = make_random_mesh(count, density, seed)
    assert all_pairs(direct) == pytest.approx(naive_floyd_warshall(direct), rel=1e-14)


def test_link_without_delay_is_a_link() -> None:
    direct = np.array([[5.0, 0.0, np.inf], [np.inf, 0.0, 2.0], [np.inf, np.inf, 0.0]])
    assert all_pairs(direct)[0].tolist() == [0.0, 0.0, 2.0]


def test_input_matrix_is_not_modified() -> None:
    direct = make_random_mesh(70, 0.5, 2)
    before = direct.copy()
    all_pairs(direct)
    assert np.array_equal(direct, before)


@given(st.integers(2, 40), st.floats(0.05, 0.6), st.integers(0, 1_000))
@settings(max_examples=20, deadline=None)
def test_relay_paths_match_networkx(count: int, density: float, seed: int) -> None:
    direct = make_random_mesh(count, density, seed)
    shortest = all_pairs(direct)
    graph = nx.DiGraph()
    graph.add_nodes_from(range(count))
    for a, b in np.argwhere(np.isfinite(direct)).tolist():
        graph.add_edge(a, b, weight=float(direct[a, b]))
    lengths = nx.single_source_dijkstra_path_length(graph, 0)
    for b in range(1, count):
        if b not in lengths:
            assert np.isinf(shortest[0, b])
            continue
        path = [0, *relays(direct, shortest, 0, b), b]
        assert sum(direct[x, y] for x, y in pairwise(path)) == pytest.approx(lengths[b])


def test_invalid_delay_matrix_is_rejected() -> None:
    with pytest.raises(ValueError, match="square"):
        all_pairs(np.zeros((2, 3)))
    with pytest.raises(ValueError, match="non-negative"):
        all_pairs(np.array([[0.0, -1.0], [1.0, 0.0]]))
    with pytest.raises(ValueError, match="path from 0 to 1"):
        cut = np.array([[0.0, np.inf], [np.inf, 0.0]])
        relays(cut, all_pairs(cut), 0, 1)


def test_third_zone_relays_around_cut_link() -> None:
    cluster = reference()
    link = cluster.link_between("master-1", "master-2")
    assert link is not None
    names, direct = compute_direct_delays(PermanentFailures(cluster, [link.name], []))
    assert np.isinf(direct[names.index("master-1"), names.index("master-2")])
    routes = find_relay_routes(PermanentFailures(cluster, [link.name], []))
    assert routes == {("master-1", "master-2"): ("master-3",), ("master-2", "master-1"): ("master-3",)}


def test_cut_link_fails_requests_unless_relayed() -> None:
    cluster = reference()
    links = ["us-east-1a--us-east-1b", "us-east-1a--us-east-1c"]
    direct = latency(cluster, "api-write", without=links, samples=4_000)
    relayed = latency(cluster, "api-write", without=links, relayed=True, samples=4_000)
    assert direct.failing == pytest.approx(1 / 6, abs=0.001)  # the clients on master-1
    assert relayed.failing == 0
    assert relayed.p99.value > direct.p50.value + 0.008  # two more crossings of the link to the workers


def test_down_machine_does_not_relay() -> None:
    cluster = reference()
    link = cluster.link_between("us-east-1a", "us-east-1b")
    assert link is not None
    assert find_relay_routes(PermanentFailures(cluster, [link.name, "master-3", "dc-1"], [])) == {}
