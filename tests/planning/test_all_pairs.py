"""Check all-pairs delays against reference implementations, and cut links with and without relays."""

from __future__ import annotations

from itertools import pairwise

import networkx as nx
import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scipy.sparse.csgraph import floyd_warshall

from meshlab.model.spec import reference
from meshlab.planning.latency import all_pairs, latency, relays
from meshlab.planning.latency.all_pairs import direct_delays, relayed_ways


def drawn(count: int, share: float, seed: int) -> np.ndarray:
    """Return a directed delay matrix in which each link exists with probability `density`."""
    rng = np.random.default_rng(seed)
    delay = np.where(rng.random((count, count)) < share, rng.lognormal(0.0, 1.0, (count, count)), np.inf)
    np.fill_diagonal(delay, 0.0)
    return delay


def twin(direct: np.ndarray) -> np.ndarray:
    shortest = direct.copy()
    for via in range(len(shortest)):
        for a in range(len(shortest)):
            for b in range(len(shortest)):
                shortest[a, b] = min(shortest[a, b], shortest[a, via] + shortest[via, b])
    return shortest


@given(st.integers(1, 30), st.floats(0.0, 1.0), st.integers(0, 1_000))
@settings(max_examples=30, deadline=None)
def test_small_meshes_are_as_the_twin_has_them(count: int, density: float, seed: int) -> None:
    direct = drawn(count, density, seed)
    assert all_pairs(direct) == pytest.approx(twin(direct), rel=1e-14)


@pytest.mark.parametrize("count", [63, 64, 65, 300])
def test_meshes_of_several_tiles_are_as_scipy_has_them(count: int) -> None:
    direct = drawn(count, 0.3, count)
    assert all_pairs(direct) == pytest.approx(floyd_warshall(direct), rel=1e-14)


def test_the_number_of_threads_changes_no_bit() -> None:
    direct = drawn(400, 0.5, 1)
    assert np.array_equal(all_pairs(direct, threads=1), all_pairs(direct, threads=3))


def test_the_argument_is_left_as_it_is() -> None:
    direct = drawn(70, 0.5, 2)
    before = direct.copy()
    all_pairs(direct)
    assert np.array_equal(direct, before)


@given(st.integers(2, 40), st.floats(0.05, 0.6), st.integers(0, 1_000))
@settings(max_examples=20, deadline=None)
def test_the_relays_add_up_to_what_networkx_finds(count: int, density: float, seed: int) -> None:
    direct = drawn(count, density, seed)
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


def test_what_is_not_a_matrix_of_delays_is_refused() -> None:
    with pytest.raises(ValueError, match="square"):
        all_pairs(np.zeros((2, 3)))
    with pytest.raises(ValueError, match="non-negative"):
        all_pairs(np.array([[0.0, -1.0], [1.0, 0.0]]))
    with pytest.raises(ValueError, match="path from 0 to 1"):
        cut = np.array([[0.0, np.inf], [np.inf, 0.0]])
        relays(cut, all_pairs(cut), 0, 1)


def test_over_a_cut_between_two_zones_the_third_relays() -> None:
    cluster = reference()
    link = cluster.link_between("master-1", "master-2")
    assert link is not None
    names, direct = direct_delays(cluster, frozenset({link.name}))
    assert np.isinf(direct[names.index("master-1"), names.index("master-2")])
    routes = relayed_ways(cluster, frozenset({link.name}))
    assert routes == {("master-1", "master-2"): ("master-3",), ("master-2", "master-1"): ("master-3",)}


def test_a_cut_link_fails_requests_that_a_relay_would_carry() -> None:
    cluster = reference()
    link = cluster.link_between("us-east-1a", "us-east-1b")
    assert link is not None
    direct = latency(cluster, "etcd-put", without=[link.name], samples=4_000)
    relayed = latency(cluster, "etcd-put", without=[link.name], relayed=True, samples=4_000)
    assert direct.failing > 0.1
    assert relayed.failing == 0
    assert relayed.p50.value < 0.005


def test_nothing_relays_over_a_machine_that_is_down() -> None:
    cluster = reference()
    link = cluster.link_between("us-east-1a", "us-east-1b")
    assert link is not None
    assert relayed_ways(cluster, frozenset({link.name, "master-3", "dc-1"})) == {}
