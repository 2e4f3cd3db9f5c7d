"""Latency, the review and the diagram show a dependency that has no network path."""

from __future__ import annotations

import pytest

import meshlab
from meshlab.review import review
from meshlab.simulate.scenario.scenario import Scenario
from meshlab.views.panels.failures import FailurePanel
from meshlab.views.topology.dependencies import find_dependencies

CONNECTED = (
    meshlab.starter()
    .add_site("colo", network="10.42.0.0/24")
    .add_link("cloud", "colo", latency="4ms")
    .add_link("on-prem", "colo", latency="4ms")
    .update("worker-2", site="colo", nat=False, public_address=True)
    .update("db", software="cloudnative-pg", leader="worker-1")
    .update("api", machines=["worker-1", "worker-2"])
)
BEHIND_NAT = CONNECTED.update("worker-2", nat=True, public_address=False)
CLOSED = {
    "name": "closed",
    "machines": ["worker-2"],
    "rules": [{"protocol": "tcp", "ports": 22, "sources": ["colo"]}],
}
BROKEN = {
    "nat": BEHIND_NAT,
    "mtu": CONNECTED.update("on-prem--colo", mtu=1300),
    "firewall": CONNECTED.update("starter", firewalls=[CLOSED]),
}


def measure_failures(cluster: meshlab.Cluster, *ends: str, **options: str) -> float:
    return cluster.latency(*ends, samples=2000, **options).requests[0].failing


def list_unreachable(cluster: meshlab.Cluster) -> list[tuple[str, ...]]:
    return [finding.components for finding in review(cluster) if finding.rule == "dependency-unreachable"]


def build_panel(cluster: meshlab.Cluster, *down: str) -> FailurePanel:
    panel = FailurePanel(cluster.topology, down)
    panel.build_view()
    return panel


def list_labels(panel: FailurePanel) -> set[str]:
    return {element.get("text") for element in panel.diagram.scene["elements"]}


@pytest.mark.parametrize("obstacle", BROKEN)
def test_pods_that_cannot_reach_the_primary_fail(obstacle: str) -> None:
    cluster = BROKEN[obstacle]
    assert measure_failures(cluster, "api", "db") == pytest.approx(0.5, abs=0.05)
    assert measure_failures(cluster, "worker-2", "db") == 1
    assert ("api", "db", "worker-2") in list_unreachable(cluster)
    [database] = find_dependencies(cluster.topology, "api", {}, ()).services
    assert database.cut_off == ("worker-2",)


def test_failed_link_breaks_a_working_path() -> None:
    assert (measure_failures(CONNECTED, request="web"), list_unreachable(CONNECTED)) == (0, [])
    assert measure_failures(CONNECTED, "api", "db", fail="on-prem--colo") == pytest.approx(0.5, abs=0.05)


def test_scenario_agrees_with_the_steady_state() -> None:
    result = BEHIND_NAT.latency(
        "api", "db", scenario=Scenario("quiet", 60.0, (), {}), replicates=1, samples=2000
    )
    assert result.to_frame()["failed_fraction"].tolist() == pytest.approx([0.5], abs=0.05)


def test_local_replica_is_enough_without_a_primary() -> None:
    cluster = BEHIND_NAT.update("db", software=None, leader=None)
    assert (measure_failures(cluster, "api", "db"), list_unreachable(cluster)) == (0, [])


def test_optional_dependency_is_not_called() -> None:
    assert measure_failures(BEHIND_NAT.update("api", optional_needs=["db"]), request="web") == 0


def test_inferred_cycle_is_followed_once() -> None:
    cluster = CONNECTED.update("db", needs=["web"], inferred_from={"web": "env HOOK"})
    assert len(cluster.latency(request="web", samples=100).hops()) == 3


def test_selection_draws_both_directions_and_follows_failures() -> None:
    panel = build_panel(CONNECTED)
    panel.diagram.selected = "api"
    assert {"Needs", "Needed by"} <= list_labels(panel)
    assert "no path from worker-2" not in list_labels(panel)
    panel.set("on-prem--colo", True)
    assert "no path from worker-2" in list_labels(panel)
    panel.diagram.selected = "cp-1"
    assert "Needs" not in list_labels(panel)


@pytest.mark.parametrize(
    ("down", "count"),
    [
        ((), 3),
        (("us-east-1a", "us-east-1b"), 1),
        (("us-east-1a", "us-east-1b--us-east-1c"), 1),
        (("cp-1",), 2),
    ],
)
def test_quorum_label_counts_connected_voters(down: tuple[str, ...], count: int) -> None:
    assert f"etcd: {count} of 3, needs 2" in list_labels(build_panel(CONNECTED, *down))
