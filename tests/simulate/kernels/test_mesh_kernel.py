"""Compare the benchmark mesh, which stores no machine-level edges, with an explicit networkx graph."""

from __future__ import annotations

import math
import resource
from pathlib import Path

import networkx as nx
import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

with pytest.MonkeyPatch.context() as patch:
    patch.syspath_prepend(Path(__file__).parents[3] / "benchmarks")
    from kernels.mesh import Mesh


def build_graph(mesh: Mesh) -> nx.DiGraph:
    """Return the graph of sites and machines, with an edge for each access link and site link."""
    digraph: nx.DiGraph = nx.DiGraph()
    sites = [s for s in range(len(mesh.direct)) if mesh.alive[s]]
    for a in sites:
        for b in sites:
            if a != b and math.isfinite(mesh.direct[a, b]):
                digraph.add_edge(("site", a), ("site", b), weight=mesh.direct[a, b])
    for m, site in enumerate(mesh.site):
        digraph.add_node(m)
        if mesh.up[m] and mesh.alive[site]:
            digraph.add_edge(m, ("site", int(site)), weight=mesh.access[m])
            digraph.add_edge(("site", int(site)), m, weight=mesh.access[m])
    return digraph


@st.composite
def meshes(draw: st.DrawFn) -> Mesh:
    sites = draw(st.integers(1, 5))
    machines = draw(st.integers(1, 12))
    link = st.one_of(st.just(math.inf), st.floats(0.001, 0.2))
    direct = np.array([[draw(link) for _ in range(sites)] for _ in range(sites)])
    np.fill_diagonal(direct, draw(st.floats(0.0, 0.001)))
    mesh = Mesh.from_arrays(
        direct,
        [draw(st.integers(0, sites - 1)) for _ in range(machines)],
        [draw(st.floats(0.0, 0.01)) for _ in range(machines)],
        [draw(st.booleans()) for _ in range(machines)],
    )
    match draw(st.integers(0, 4)):
        case 1:
            mesh = mesh.without_site(draw(st.integers(0, sites - 1)))
        case 2:
            mesh = mesh.cut(draw(st.integers(0, sites - 1)), draw(st.integers(0, sites - 1)))
        case 3:
            mesh = mesh.behind_nat(draw(st.integers(0, machines - 1)))
        case 4:
            mesh = mesh.without_machines([draw(st.integers(0, machines - 1))])
    return mesh


@settings(max_examples=60, deadline=None, derandomize=True)
@given(meshes())
def test_delays_and_tunnels_match_networkx(mesh: Mesh) -> None:
    digraph = build_graph(mesh)
    machines = len(mesh.site)
    tunnels = 0
    lengths = dict(nx.all_pairs_dijkstra_path_length(digraph))
    for a in range(machines):
        row = mesh.delays_from(a)
        for b in range(machines):
            running = mesh.running[a] and mesh.running[b]
            forward = lengths[a].get(b, math.inf)
            backward = lengths[b].get(a, math.inf)
            same_site = mesh.site[a] == mesh.site[b]
            local = mesh.direct[mesh.site[a], mesh.site[a]] if same_site and a != b else 0.0
            expected = forward + local if running else math.inf
            assert mesh.delay(a, b) == pytest.approx(expected, abs=1e-12)
            assert row[b] == mesh.delay(a, b)
            both_behind_nat = mesh.nat[a] and mesh.nat[b] and not same_site
            both = math.isfinite(forward + local) and math.isfinite(backward + local)
            connected = bool(running and a != b and both and not both_behind_nat)
            assert mesh.has_tunnel(a, b) == connected
            tunnels += connected and a < b
    assert mesh.tunnels() == tunnels
    assert mesh.histogram(0.01, 50).sum() == 2 * tunnels


@settings(max_examples=40, deadline=None, derandomize=True)
@given(meshes())
def test_islands_are_the_strongly_connected_sites(mesh: Mesh) -> None:
    digraph = nx.DiGraph()
    digraph.add_nodes_from(s for s in range(len(mesh.direct)) if mesh.alive[s])
    digraph.add_edges_from((a, b) for a in digraph for b in digraph if math.isfinite(mesh.direct[a, b]))
    islands = mesh.label_partitions()
    for component in nx.strongly_connected_components(digraph):
        assert {int(islands[s]) for s in component} == {min(component)}
    assert all(islands[s] == -1 for s in range(len(mesh.direct)) if not mesh.alive[s])


def test_changes_do_not_mutate_the_mesh() -> None:
    mesh = Mesh.from_arrays(np.array([[0.0, 0.01], [0.01, 0.0]]), [0, 0, 1], [0.0, 0.0, 0.0])
    assert mesh.cut(0, 1).tunnels() == 1
    assert mesh.without_site(1).tunnels() == 1
    assert mesh.without_machines([0]).tunnels() == 1
    assert mesh.behind_nat(0).behind_nat(2).tunnels() == 2
    assert mesh.tunnels() == 3


def test_invalid_mesh_is_rejected() -> None:
    square = np.zeros((2, 2))
    invalid = (
        (np.zeros((2, 3)), [0], [0.0]),
        (square, [2], [0.0]),
        (square, [0], [0.0, 0.0]),
        (-square - 1, [0], [0.0]),
    )
    for direct, site, access in invalid:
        with pytest.raises(ValueError):
            Mesh.from_arrays(direct, site, access)


def test_ten_thousand_machines_fit_in_memory() -> None:
    """The limit is 1 GiB. benchmarks/mesh.py measures the time."""
    rng = np.random.default_rng(1)
    direct = rng.uniform(0.005, 0.1, (40, 40))
    Mesh.from_arrays(direct[:2, :2], [0, 1], [0.0, 0.0]).tunnels()
    before = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    mesh = Mesh.from_arrays(
        direct, rng.integers(0, 40, 10_000), rng.random(10_000) / 1000, rng.random(10_000) < 0.1
    )
    total = mesh.tunnels()
    remaining = mesh.without_site(3).tunnels()
    assert 0 < remaining < total < 10_000 * 9_999 // 2
    assert resource.getrusage(resource.RUSAGE_SELF).ru_maxrss - before < 1 << 20
