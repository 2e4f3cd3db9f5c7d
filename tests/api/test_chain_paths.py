"""What the chains depend on, the cuts that isolate them, and where their latency comes from."""

from __future__ import annotations

import pytest

import meshlab
from meshlab.capacity.chains import summarize_chains
from meshlab.model.reference_date import today
from meshlab.views.topology.drawing import TopologyDrawer
from meshlab.views.topology.shapes import Label
from support.chain_designs import build_pair

USERS = [
    {"name": "europe", "share": "70%", "latency": {"dc-1": "8ms", "dc-2": "60ms"}},
    {"name": "asia", "share": "30%", "latency": {"dc-1": "100ms", "dc-2": "40ms"}},
]


@pytest.fixture(scope="module")
def cluster() -> meshlab.Cluster:
    """Ethereum in two sites, and one replica of Tron."""
    design = meshlab.load("hardened").remove("solana", "worker-1", "worker-4", "worker-6")
    design = design.add_site("dc-2", like="dc-1", latency="50ms").update("worker-5", site="dc-2")
    return design.update(design.name, users=USERS)


@pytest.fixture(scope="module")
def chains(cluster: meshlab.Cluster):
    return cluster.chains()


def test_a_chain_depends_on_what_all_its_replicas_share(chains) -> None:
    kinds = chains.dependencies().to_frame()["kind"]
    assert kinds["ethereum"].to_dict() == {"geth": "client", "lighthouse": "client"}
    assert kinds["tron"].to_dict() == {"dc-1": "site", "worker-3": "machine", "java-tron": "client"}


def test_a_loss_that_overloads_a_chain_is_a_dependency() -> None:
    busy = build_pair().update("ethereum", requests_per_second=5000)
    needs = busy.chains().dependencies().to_frame().loc["ethereum"]
    assert needs.loc["dc-1", "stops"]
    assert needs.loc["worker-2", "stops"] == (not busy.fail("worker-2").states["ethereum"].serving)
    assert (
        needs.loc["worker-2", "failed_fraction"] == busy.fail("worker-2").requests["ethereum"].failed_fraction
    )
    assert "worker-2" not in build_pair().chains().dependencies().to_frame().loc["ethereum"].index


def test_the_table_names_the_loss_and_the_missing_spare(cluster) -> None:
    rates = {"requests_per_second": 200, "max_requests_per_second": 1000}
    quiet = cluster.update("tron", **rates).update("ethereum", **rates).add_machine("third", like="worker-2")
    quiet = quiet.update("ethereum", machines=["worker-2", "worker-5", "third"])
    rows = {row.service: row for row in summarize_chains(quiet.topology, today())}
    assert rows["ethereum"].worst_row.loss.kind == "machine" and rows["ethereum"].load_after_loss == 0.1
    assert rows["tron"].limit_name == "no spare replica"


@pytest.mark.parametrize(("chain", "size"), [("tron", 2), ("ethereum", 4)])
def test_a_cut_stops_its_chain_and_no_part_of_it_does(cluster, chains, chain: str, size: int) -> None:
    cut = chains.cuts().to_frame().loc[chain, "components"]
    assert len(cut) == size
    assert not cluster.fail(cut).states[chain].serving
    for spared in cut:
        assert cluster.fail(sorted(set(cut) - {spared})).states[chain].serving


def test_sites_that_share_a_gateway_are_cut_off_there(cluster) -> None:
    routed = cluster.update("dc-1", internet_via="us-east-1").update("dc-2", internet_via="us-east-1")
    assert routed.chains().cuts().to_frame().loc["ethereum", "components"] == ("us-east-1",)


def test_the_network_takes_a_round_trip_to_the_nearest_replica(chains) -> None:
    round_trips_ms = {
        ("ethereum", "europe"): 16,
        ("ethereum", "asia"): 80,
        ("tron", "europe"): 16,
        ("tron", "asia"): 200,
    }
    assert chains.latency().to_frame()["network_ms"].to_dict() == pytest.approx(round_trips_ms, rel=0.05)


@pytest.mark.parametrize("users", [USERS, USERS[:1], None], ids=["all stated", "some stated", "none stated"])
def test_the_slowest_users_have_the_p99_that_compare_shows(users) -> None:
    busy = build_pair().update("ethereum", service_time={"median": "10ms", "p99": "400ms"})
    nearby = users and [group | {"latency": {"dc-1": "1ms"}} for group in users]
    busy = busy.update(busy.name, users=nearby)
    compared_ms = meshlab.compare({"one": busy, "same": busy}).to_frame().loc["one", "chain_p99_ms"]
    assert busy.chains().latency().to_frame()["p99_ms"].max() == pytest.approx(compared_ms)


@pytest.mark.parametrize("narrow", [False, True])
def test_the_diagram_has_room_for_every_group_of_users(cluster, narrow: bool) -> None:
    names = [f"region-{number}" for number in range(10)]
    crowded = cluster.update(cluster.name, users=[{"name": name, "share": "10%"} for name in names])
    drawing = TopologyDrawer(crowded.topology, compact=narrow, narrow=narrow).draw({})
    labels = [shape for shape in drawing.shapes if isinstance(shape, Label) and shape.text in names]
    assert len({(label.x, label.y) for label in labels}) == len(names)
    assert all(0 < label.x < drawing.width and label.y < drawing.height for label in labels)
