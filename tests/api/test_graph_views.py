"""networkx gives the right answers on the views of `Cluster.to_networkx`."""

from __future__ import annotations

from pathlib import Path

import networkx as nx
import pytest

import meshlab
from meshlab.api.graph import VIEWS

STARTER = meshlab.starter()


@pytest.mark.parametrize("view", VIEWS)
@pytest.mark.parametrize("cluster", [STARTER, meshlab.reference(), meshlab.new_cluster("bare")])
def test_view_survives_graphml(cluster: meshlab.Cluster, view: str, tmp_path: Path) -> None:
    graph = cluster.to_networkx(view)
    nx.write_graphml(graph, tmp_path / "view.graphml")
    loaded = nx.read_graphml(tmp_path / "view.graphml")
    assert (set(loaded), loaded.number_of_edges()) == (set(graph), graph.number_of_edges())


@pytest.mark.parametrize("ends", [("cp-1", "worker-1"), ("worker-2", "cp-3")])
def test_minimum_cut_between_sites_is_the_wan(ends: tuple[str, str]) -> None:
    graph = STARTER.to_networkx("physical")
    bandwidth, sides = nx.minimum_cut(graph, *ends)
    assert bandwidth == 1e9
    assert [link for *_, link in nx.edge_boundary(graph, *sides, data="link")] == ["cloud--on-prem"]


def test_paths_within_a_site_use_its_own_links() -> None:
    graph = STARTER.to_networkx("physical")
    assert nx.maximum_flow_value(graph, "worker-1", "worker-2", capacity="bandwidth") == 10e9
    assert nx.dijkstra_path_length(graph, "worker-1", "worker-2") == pytest.approx(0.05)
    assert nx.dijkstra_path_length(graph, "cp-1", "cp-2") == pytest.approx(0.4)
    graph.remove_node("cloud")
    assert nx.maximum_flow_value(graph, "cp-1", "cp-2") == 10e9


def test_network_view_omits_pairs_whose_packets_exceed_the_mtu() -> None:
    assert set(STARTER.update("cloud--on-prem", mtu=1300).to_networkx()["worker-1"]) == {"worker-2"}


def test_component_view_gives_the_components() -> None:
    graph = STARTER.to_networkx("components")
    assert graph.nodes["db"]["component"] == graph.nodes["db"].get("component") == STARTER["db"]
    assert nx.get_node_attributes(graph, "component") == {component.name: component for component in STARTER}


def test_copies_of_the_component_view_keep_the_components() -> None:
    graph = STARTER.to_networkx("components")
    for copied in (graph.copy(), graph.reverse(), graph.to_undirected(), graph.subgraph(["db"]).copy()):
        assert copied.nodes["db"]["component"] == STARTER["db"]


def test_ancestors_are_what_depends_on_a_component() -> None:
    graph = STARTER.to_networkx("dependencies")
    assert nx.ancestors(graph, "db") == {"api", "jobs", "web"}
    assert graph.edges["api", "db"] == {"source": "spec", "optional": False}


def test_source_of_an_edge_follows_a_rename_and_ends_with_the_edge() -> None:
    cluster = STARTER.update("api", inferred_from={"db": "env DB_HOST"}, optional_needs=["db"])
    graph = cluster.update("db", name="pg").to_networkx("dependencies")
    assert graph.edges["api", "pg"] == {"source": "env DB_HOST", "optional": True}
    assert not cluster.remove("db")["api"].inferred_from
    assert not cluster.update("api", needs=[], optional_needs=[])["api"].inferred_from
