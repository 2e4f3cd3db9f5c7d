"""Tests for the interactive diagram's pools, click targets, failures and time slider, without a browser."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

import pytest
from ipywidgets import Widget

import meshlab
from meshlab.model import Interval, Machine, Site, State, Timeline, Topology, Zone
from meshlab.model.components import LoadBalancer, Uplink
from meshlab.model.spec import reference
from meshlab.views.panels.components.diagram import Diagram, TimelineDiagram
from meshlab.views.panels.components.playback import map_playback_times
from meshlab.views.panels.failures import FailurePanel
from meshlab.views.state_badges import STATE_SYMBOLS
from meshlab.views.style import BADGE_COLOURS
from meshlab.views.topology.pools import MAX_CARDS_PER_PLACE, MIN_POOL_SIZE, group_machines
from support.diagram import click, list_targets, list_texts
from support.workload_clusters import make_app, make_rack


@pytest.fixture(autouse=True)
def widget_cleanup() -> Iterator[None]:
    yield
    Widget.close_all()


def show_failure_panel(topology: Topology, *down: str) -> FailurePanel:
    panel = FailurePanel(topology, down)
    panel.widget()
    return panel


@pytest.mark.parametrize(("workers", "sizes"), [(MIN_POOL_SIZE - 1, [1] * 4), (MIN_POOL_SIZE, [5])])
def test_identical_workers_form_a_pool(workers: int, sizes: list[int]) -> None:
    cards = group_machines(make_rack(workers=workers))
    assert [len(card.machines) for card in cards] == [1, 1, 1, *sizes]


def test_different_worker_and_voter_keep_their_own_cards() -> None:
    rack = make_rack(workers=9)
    rack = rack.with_component(replace(rack.machine("w3"), cores=64))
    rack = rack.with_component(replace(rack.raft_group("etcd"), voters=("cp0", "cp1", "w5")))
    assert {card.name for card in group_machines(rack)} == {"cp0", "cp1", "cp2", "w3", "w5", "pool:w0"}


def test_many_different_workers_share_a_mixed_pool() -> None:
    rack = make_rack(workers=40)
    for index in range(30):
        rack = rack.with_component(replace(rack.machine(f"w{index}"), cores=10 + index))
    cards = group_machines(rack)
    assert len(cards) <= MAX_CARDS_PER_PLACE
    assert [(len(card.machines), card.is_mixed) for card in cards if card.is_pool] == [
        (10, False),
        (30, True),
    ]
    assert Counter(machine for card in cards for machine in card.machines) == Counter(rack.machines)


def list_failable_components(topology) -> list[str]:
    providers = [provider for provider in (topology.orchestrator, topology.discovery) if provider]
    kinds = (Site, Zone, Machine, Uplink, LoadBalancer)
    components = [component for kind in kinds for component in topology.get_components(kind)]
    return [component.name for component in (*components, *topology.hosts, *topology.links, *providers)]


def test_everything_that_can_fail_has_one_focusable_target() -> None:
    for topology in (reference(), make_rack(workers=12, hosts={"h1": "cp0 w0", "h2": "cp1"})):
        panel = show_failure_panel(topology)
        names = list_failable_components(panel.topology)
        targets = Counter(list_targets(panel.diagram))
        assert {targets[name] for name in names} == {1}
        assert set(names) <= set(panel.diagram.failable)


def test_machine_is_in_front_of_its_zone_and_site() -> None:
    order = [name for name, *_ in show_failure_panel(reference()).diagram.scene["targets"]]
    assert order.index("us-east-1") < order.index("us-east-1a") < order.index("master-1")


def test_clicks_fail_and_restore_components() -> None:
    panel = show_failure_panel(reference())
    click(panel.diagram, "us-east-1a")
    click(panel.diagram, "master-2")
    assert panel.states["etcd"] is State.NO_QUORUM
    assert "1 of 3 voters, 2 needed" in panel._verdicts.value
    assert panel.diagram.scene["failed"] == ["master-2", "us-east-1a"]
    assert panel.diagram.scene["states"]["master-1"] == "▼ down"
    click(panel.diagram, "master-2")
    assert panel.states["etcd"] is State.DEGRADED
    panel.reset()
    assert panel.down == () and panel.diagram.scene["states"]["master-1"] == "● up"


def test_click_on_a_pool_or_a_removed_component_fails_nothing() -> None:
    panel = show_failure_panel(make_rack(workers=6))
    for name in ("pool:w0", "w99"):
        click(panel.diagram, name)
    assert panel.down == ()


def test_failed_worker_of_a_large_pool_is_named() -> None:
    panel = show_failure_panel(make_rack(make_app("web", "w77"), workers=100), "w77")
    assert {"100 workers", "w77: down"} <= set(list_texts(panel.diagram))
    assert "web" in panel.diagram.details["w77"][-1]
    json.dumps(panel.diagram.get_state(), allow_nan=False)


def test_hosts_beyond_the_list_appear_when_they_fail() -> None:
    panel = show_failure_panel(make_rack(workers=20, hosts={f"h{i}": f"w{i}" for i in range(20)}))
    assert "h19" not in list_targets(panel.diagram)
    click(panel.diagram, "h19")
    assert "h19" in list_targets(panel.diagram)


def test_saved_notebook_keeps_a_picture() -> None:
    html = FailurePanel(reference(), ["master-1"])._repr_mimebundle_()["text/html"]
    assert 'alt="With master-1 down' in html and "data:image/png;base64," in html


def test_the_run_panel_draws_no_chain_in_its_own_green() -> None:
    def count_green(diagram: Diagram) -> int:
        diagram.show({}, "not read")
        return sum(shape.get("fill") == BADGE_COLOURS["solana"][0] for shape in diagram.scene["elements"])

    assert count_green(Diagram(reference())) > count_green(Diagram(reference(), narrow=True)) == 0


def list_ethereum_badges(diagram: Diagram) -> list[str]:
    return sorted(text for text in list_texts(diagram) if text.startswith("Ethereum"))


@pytest.mark.parametrize(("rate", "load", "state"), [(600, "60", State.UP), (1500, "150", State.DOWN)])
def test_survivor_shows_its_load_beside_a_dead_replica(rate: int, load: str, state: State) -> None:
    cluster = meshlab.load("hardened").update(
        "ethereum", requests_per_second=rate, max_requests_per_second=1000
    )
    panel = show_failure_panel(cluster.topology, "worker-2")
    assert list_ethereum_badges(panel.diagram) == ["Ethereum: down", f"Ethereum: load {load} %"]
    assert panel.diagram.scene["states"]["ethereum"] == f"{STATE_SYMBOLS[state]} {state}"
    assert panel.diagram.scene["verdict"][1][0].startswith(f"{STATE_SYMBOLS[state]} ethereum")


def test_simulated_replica_is_down_and_then_syncs() -> None:
    panel = meshlab.load("hardened").simulate(fail="worker-2", duration="40m", replicates=3).widget()
    panel.widget()
    badges = []
    for time in panel.diagram.changes:
        panel.diagram.time = time
        badges.append(list_ethereum_badges(panel.diagram))
        assert (badges[-1] == ["Ethereum"] * 2) == (panel.diagram.scene["states"]["ethereum"] == "● up")
    assert ["Ethereum: down", "Ethereum: serving"] in badges
    assert ["Ethereum: serving", "Ethereum: syncing"] in badges


def test_panel_reports_review_errors_and_lost_access() -> None:
    panel = show_failure_panel(reference(), "omni")
    assert any("kubectl" in margin for *_, margin in panel.verdicts())
    panel.set_topology(meshlab.reference().update("ethereum", image="ethereum/client-go:v1.10.0").topology)
    assert "chain-client-too-old" in panel.table()


def test_playback_spends_its_time_on_the_failure() -> None:
    intervals = [Interval("etcd", State.NO_LEADER, 60, 61), Interval("master-1", State.DOWN, 60, 2460)]
    positions = dict(map_playback_times(intervals, 16_860))
    assert positions[61] - positions[60] > 0.5
    assert positions[2460] - positions[60] > 0.75 * positions[16_860]
    assert map_playback_times([], 0) == [(0, 0)]


def test_widget_state_omits_endpoints() -> None:
    topology = reference()
    topology = topology.with_component(replace(topology.orchestrator, endpoint="https://u:hunter2@omni.test"))
    diagram = Diagram(topology)
    diagram.show({}, "")
    assert "hunter2" not in json.dumps(diagram.get_state())


def test_time_slider_shows_only_known_states() -> None:
    intervals = (
        Interval("etcd", State.UP, 0, 10),
        Interval("etcd", State.NO_LEADER, 10, 60, "master-1 is silent"),
        Interval("master-1", State.DOWN, 20, 30),
        Interval("not-in-the-design", State.DOWN, 40, 60),
    )
    diagram = TimelineDiagram(reference(), Timeline("observed", 60.0, intervals))
    assert diagram.changes == [0, 10, 20] and diagram.failable == []
    assert diagram.scene["states"] == {"etcd": "● up"}
    diagram.time = 25.0
    assert set(diagram.scene["states"]) == {"etcd", "master-1"}
    assert diagram.scene["causes"] == {"etcd": "master-1 is silent"}
    diagram.time = 60.0
    assert diagram.scene["states"] == {"etcd": "◇ no-leader"}


def test_a_chain_that_starts_later_is_not_drawn_as_a_replica() -> None:
    panel = meshlab.reference().update("tron", starts="2099-01-01").fail().widget()
    panel.widget()
    assert "Tron: planned" in list_texts(panel.diagram)
