"""What needs the internet, and how blockchain nodes recover once they have it again."""

from __future__ import annotations

import math

import networkx as nx
import pytest

import meshlab
from meshlab.model import InputError, State
from meshlab.model.omissions import list_omissions
from meshlab.model.spec import dump, parse
from meshlab.review import review
from meshlab.simulate.parameters import Parameters
from meshlab.simulate.run.steady_state import compute_steady_state
from meshlab.simulate.scenario.bundled import inapplicable_scenarios

WAN = "us-east-1--dc-1"
REFERENCE = meshlab.reference()
STATED = REFERENCE.update(
    "dc-1", uplinks=[{"name": name, "bandwidth": "2Gbps"} for name in ("isp-a", "isp-b")]
)
ROUTED = STATED.update(WAN, routed=True)
VIA = REFERENCE.update("dc-1", internet_via="us-east-1")
CONSTANTS = {
    "pod.restart": 30,
    **{"ethereum.warm-restart": 180, "ethereum.catch-up": 20},
    **{"tron.warm-restart": 180, "tron.catch-up": 4, "tron.resync": 36_000},
    **{"solana.warm-restart": 600, "solana.catch-up": 8, "solana.resync": 2_700},
}


def run(cluster, *faults, horizon="1d"):
    parameters = Parameters.defaults()
    for name, value in CONSTANTS.items():
        parameters = parameters.with_value(name, value, "test")
    scenario = {"meshlab": "v1", "name": "test", "horizon": horizon, "faults": list(faults)}
    return cluster.simulate(scenario, parameters=parameters, replicates=1).prediction


def fail(name: str, at: str, duration: str) -> dict[str, str]:
    return {"at": at, "fail": name, "for": duration}


def list_manual_restores(prediction) -> set[str]:
    return {event.component for event in prediction.timelines[0].events if event.kind == "snapshot-restore"}


@pytest.mark.parametrize("cluster", [REFERENCE, STATED, VIA], ids=["assumed", "stated", "via"])
def test_six_hours_without_an_uplink_match_arithmetic(cluster) -> None:
    # An imported pod has no tolerations, so it is evicted meanwhile, restarts and warms up.
    prediction = run(cluster.update("tron", object="StatefulSet/tron"), fail("dc-1-uplink", "1m", "6h"))
    stale_s = 6 * 3600
    stopped_s = stale_s + 30 + 180
    assert {name: prediction.services[name].mean for name in ("ethereum", "tron", "solana")} == pytest.approx(
        {
            "ethereum": stale_s + (stale_s / 12 - 3) / (20 - 1 / 12),
            "tron": stopped_s + (stopped_s / 3 - 20) / (4 - 1 / 3),
            "solana": stale_s + 2_700,
        }
    )
    assert list_manual_restores(prediction) == {"solana"}
    assert any("`uplinks`" in note for note in prediction.notes) == (cluster is REFERENCE)


def test_redundant_uplinks_fail_only_together() -> None:
    prediction = run(ROUTED, fail("isp-a", "1h", "2h"), fail("isp-b", "2h", "2h"))
    assert prediction.services["tron"].mean == pytest.approx(3600 + (1200 - 20) / (4 - 1 / 3))
    assert prediction.services["mesh"].mean == 0
    assert prediction.services["management"].degraded_p50 == 3600


def test_an_outage_during_a_resync_does_not_end_it() -> None:
    prediction = run(
        ROUTED, {"at": "1h", "lose-disk": "worker-3", "for": "1h"}, fail("dc-1-uplink", "3h", "1m")
    )
    assert prediction.services["tron"].mean == pytest.approx(3600 + 36_000 + 60)
    assert list_manual_restores(prediction) == {"tron"}


@pytest.mark.parametrize(("cluster", "serves"), [(REFERENCE, True), (STATED, True), (VIA, False)])
def test_a_partition_stops_chains_only_if_it_cuts_their_route(cluster, serves: bool) -> None:
    prediction = run(cluster, {"at": "1m", "partition": [["us-east-1"], ["dc-1"]]}, horizon="1h")
    assert (prediction.services["tron"].mean == 0) == serves
    assert compute_steady_state(cluster, (), [("us-east-1", "dc-1")])["tron"].serving == serves


def test_a_rebooted_machine_needs_the_internet_for_discovery_and_disk_keys() -> None:
    faults = fail("dc-1-uplink", "1m", "2h"), {"at": "5m", "restart": "worker-1"}
    encrypted = ROUTED.update("omni", disk_encryption=True)
    for cluster, state in ((ROUTED, State.UNREACHABLE), (encrypted, State.BOOTING)):
        intervals = run(cluster, *faults).timelines[0].get_intervals("worker-1")
        assert [i.state for i in intervals if i.start < 7000 < i.end] == [state]
        assert intervals[-1].state is State.UP


def test_a_kms_unseals_only_over_the_internet() -> None:
    cluster = ROUTED.update("vault-server", seal="awskms", machines=["worker-1", "worker-2", "worker-3"])
    prediction = run(
        cluster, fail("dc-1-uplink", "1m", "1h"), {"at": "5m", "restart": "vault", "machine": "worker-1"}
    )
    # The route is back at 3,660 s. The kubelet restarts the pod 310 s after its first start, and then every 300 s.
    assert [e.time for e in prediction.timelines[0].events if e.kind == "unseal"] == [
        pytest.approx(304 + 310 + 11 * 300, abs=2)
    ]


@pytest.mark.parametrize("cluster", [REFERENCE, STATED, ROUTED, VIA])
def test_the_physical_view_agrees_with_fail(cluster) -> None:
    for down in ([WAN], ["isp-a"], ["isp-a", "isp-b"]) if "isp-a" in cluster else ([WAN],):
        graph = cluster.to_networkx("physical")
        assert nx.minimum_cut_value(graph, "worker-1", "master-1") == 1e9
        graph.remove_edges_from([(a, b) for a, b, link in graph.edges(data="link") if link in down])
        states = cluster.fail(down).states
        assert nx.has_path(graph, "worker-1", "internet") == states["solana"].serving
        assert nx.has_path(graph, "worker-1", "master-1") == states["mesh"].serving


def test_a_gateway_site_is_a_dependency() -> None:
    assert REFERENCE.fail("us-east-1").states["tron"] is State.UP
    assert VIA.fail("us-east-1").workloads().loc["tron", "cause"] == "no-internet"


def test_uplinks_and_routes_survive_edits_and_saving() -> None:
    edited = (
        STATED.update("dc-1", internet_via="us-east-1")
        .update("us-east-1", name="aws")
        .update("isp-a", fails="1/y")
    )
    assert edited["dc-1"].internet_via == "aws"
    assert parse(dump(edited)).components == parse(dump(edited, compact=True)).components == edited.components
    assert "isp-a" not in edited.without("dc-1")
    assert edited.without("aws")["dc-1"].internet_via == ""


@pytest.mark.parametrize("gateway", ["us-east-1", "dc-1", "nowhere", "worker-1"])
def test_a_gateway_must_be_a_site_with_its_own_route(gateway: str) -> None:
    with pytest.raises(InputError, match=gateway):
        VIA.update("us-east-1", internet_via=gateway)


def test_the_second_replacement_by_an_auto_scaling_group_loses_quorum() -> None:
    prediction = REFERENCE.simulate("asg-replaces-master", replicates=1).prediction
    for group in ("etcd", "vault"):
        assert prediction.services[group].degraded_p50 == pytest.approx(60 * 60, abs=30)
        assert prediction.services[group].mean == pytest.approx((120 - 65) * 60, abs=30)
    assert {prediction.timelines[0].get_intervals(m.name)[-1].state for m in REFERENCE.machines} == {State.UP}
    assert any("manual restore" in note for note in prediction.notes)
    assert "asg-replaces-master" in inapplicable_scenarios(REFERENCE.update("control-plane", provision=True))


def test_the_review_quotes_the_risk_of_two_replacements() -> None:
    [finding] = (finding for finding in review(REFERENCE) if finding.rule == "asg-around-etcd")
    p = 1 - math.exp(-0.5)
    assert f"{3 * p**2 - 2 * p**3:.0%}" in finding.why
    assert f"{3 * 0.5 * 2 * 0.5 / 365:.2%}" in finding.why


def test_limits_of_the_internet_model_are_noted() -> None:
    https = {"protocol": "tcp", "ports": 443, "destinations": ["0.0.0.0/0"]}
    filtered = STATED.update("control-plane-firewall", machines=["worker-1"], egress=[https])
    assert list_omissions(STATED, "simulate") == ()
    for cluster, name in (
        (STATED.update("isp-b", bandwidth="100Mbps"), "isp-b"),
        (REFERENCE.update(WAN, bandwidth="100Mbps"), "dc-1"),
        (filtered, "control-plane-firewall"),
    ):
        notes = list_omissions(cluster, "simulate")
        assert notes
        assert all(name in note for note in notes)
    assert any("dc-1--dc-1" in note for note in STATED.fail("dc-1--dc-1").notes)
