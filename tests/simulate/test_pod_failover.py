"""The effect of node failures on ordinary workloads and endpoints."""

from __future__ import annotations

from dataclasses import replace

import pytest

import meshlab
from meshlab.api.analysis.availability import Availability
from meshlab.api.analysis.failures import SteadyState
from meshlab.api.analysis.simulation import Simulation
from meshlab.model import InputError, State, Topology
from meshlab.model.components import LoadBalancer, RaftGroup, Workload
from meshlab.model.failover import failover_assumptions
from meshlab.model.spec import reference
from meshlab.simulate.availability import availability, tolerance
from meshlab.simulate.run.run import simulate
from meshlab.simulate.run.steady_state import compute_steady_state, compute_workload_states
from meshlab.simulate.scenario.scenario import Fault, Scenario
from meshlab.simulate.scenario.selectors import select
from meshlab.views.panels.failures import FailurePanel
from meshlab.views.plots.timeline import select_components
from support.workload_clusters import VOTERS, make_app, make_rack

NODE_FAILURE = Fault.fail("w0", 100, 2000)
SCENARIO = Scenario("lost", 3600, (NODE_FAILURE,))


def run(topology: Topology, *faults: Fault):
    return simulate(topology, Scenario("test", 3600, faults), replicates=3).services


def find_cause(topology: Topology, *down: str) -> str:
    return compute_workload_states(topology, down)[0].cause


@pytest.mark.parametrize("delay", [300, 20, 0])
def test_pod_is_replaced_after_grace_and_eviction_delay(delay: float) -> None:
    topology = make_rack(
        make_app("web", "w0", eviction_delay=delay, startup=7, volume="network"), make_app("pair", "w0 w1")
    )
    outlooks = run(topology, NODE_FAILURE)
    assert 47 + delay <= outlooks["web"].mean <= 62 + delay
    assert outlooks["pair"].mean == 0 < outlooks["pair"].degraded_p50
    assert availability(topology)["web"].downtime_minutes_per_year * 60 == pytest.approx(54.5 + delay, abs=1)
    frame = SteadyState(topology, ["w0"]).workloads()
    assert frame["interrupted"].to_dict() == {"web": True, "pair": False}
    assert list(frame["rescheduled"]) == [1, 1]


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"storage": 1e9}, "local-volume"),
        ({"volume": "zonal"}, "attached-volume"),
        ({"controller": "statefulset"}, "statefulset"),
        ({"tolerations": ("*",)}, "not-evicted"),
        ({"controller": "none"}, "no-controller"),
        ({"node_selector": "kubernetes.io/hostname=w0"}, "pending"),
    ],
)
def test_a_pod_that_cannot_move_waits_for_its_node(fields: dict, expected: str) -> None:
    topology = make_rack(make_app("db", "w0", **fields))
    outlook = run(topology, NODE_FAILURE)["db"]
    assert outlook.p05 > 2000 and outlook.truncated == (expected == "no-controller")
    assert [
        (advice.cause, advice.unavailable) for advice in meshlab.load(topology).advise("w0").workloads
    ] == [(expected, ("db",))]
    assert "w0" in availability(topology)["db"].single_points_of_failure


@pytest.mark.parametrize("listed_last", ["scheduler", "controller-manager"])
@pytest.mark.parametrize(("failed", "waits"), [("controller-manager", True), ("scheduler", False)])
def test_only_the_controller_manager_marks_a_node_unreachable(
    failed: str, waits: bool, listed_last: str
) -> None:
    components = sorted(reference(), key=lambda component: component.name == listed_last)
    topology = replace(reference(), components=tuple(components))
    faults = (Fault.fail(failed, 10, 990), Fault.fail("worker-1", 20))
    (timeline,) = simulate(topology, Scenario("test", 1800, faults), replicates=1).timelines
    marked_at = min(e.time for e in timeline.events if (e.kind, e.component) == ("node", "worker-1"))
    assert (marked_at >= 1000) == waits


@pytest.mark.parametrize(("volume", "handover_s"), [("network", (0, 0)), ("zonal", (364, 420))])
def test_deleting_the_node_releases_a_statefulset(volume: str, handover_s: tuple[float, float]) -> None:
    topology = make_rack(make_app("db", "w0", controller="statefulset", volume=volume, startup=10))
    outlooks = run(topology, NODE_FAILURE, Fault("delete-node", 700, ("w0",)))
    assert 650 + handover_s[0] <= outlooks["db"].mean <= 690 + handover_s[1]


def test_pods_do_not_move_until_the_control_plane_is_back() -> None:
    topology = make_rack(make_app("web", "w0"), make_app("other", "w1"))
    outlooks = run(topology, NODE_FAILURE, Fault.fail("etcd", 50, 1000))
    assert 1250 < outlooks["web"].mean < 1500 and outlooks["other"].mean == 0
    assert find_cause(topology, "w0", "etcd") == "control-plane"


def test_evictions_stop_when_most_of_a_zone_is_down() -> None:
    topology = make_rack(
        *(make_app(f"web{i}", f"w{i}") for i in range(3)), hosts={"big": "cp0 w0 w1 w2"}, workers=4
    )
    assert find_cause(topology, "big") == "evictions-suspended"
    # A node whose lease expires early is tainted before the zone counts as disrupted.
    outlooks = run(topology, Fault.fail("big", 100))
    assert sum(outlooks[f"web{i}"].recovered for i in range(3)) <= 2
    assert "big" in availability(topology)["web0"].single_points_of_failure


def test_a_rescheduled_pod_preempts_one_of_lower_priority() -> None:
    topology = make_rack(make_app("batch", "w1", 10), make_app("web", "w0", 10, priority=10), workers=2)
    outlooks = run(topology, NODE_FAILURE)
    assert outlooks["web"].mean < 420 and 1600 < outlooks["batch"].mean < 2000
    assert find_cause(topology, "w0") == "pending"
    assert "w0" in availability(topology)["batch"].single_points_of_failure


def test_a_pod_stays_on_its_new_node_and_fails_with_it() -> None:
    topology = make_rack(make_app("web", "w0"), workers=2)
    first = Fault.fail("w0", 100, 600)
    assert 340 < run(topology, first, Fault.fail("w0", 1500))["web"].mean < 400
    assert 680 < run(topology, first, Fault.fail("w1", 1500))["web"].mean < 800


def test_partitioned_pod_serves_until_kubelet_reconnects() -> None:
    topology = make_rack(
        make_app("web", "w0"), make_app("db", "w0", storage=1e9, startup=9), hosts={"h": "w0"}, workers=40
    )
    outlooks = run(topology, Fault("partition", 100, lasts=1000, groups=(("h",), VOTERS)))
    assert (outlooks["web"].mean, outlooks["db"].mean) == (0, pytest.approx(9))
    assert select("$worker.host", topology) == ("h",)


@pytest.mark.parametrize("fault", [Fault.restart("w0", 100), Fault.restart("web", 100, machine="w0")])
def test_a_restart_costs_only_the_startup_time(fault: Fault) -> None:
    assert run(make_rack(make_app("web", "w0", startup=8)), fault)["web"].mean == 8


def test_dependencies_are_transitive() -> None:
    topology = make_rack(
        make_app("front", "w1 w2", needs=("back",)),
        make_app("back", "w1 w2", needs=("db", "migration")),
        make_app("db", "w0", storage=1e9),
        make_app("migration", "w1", controller="job"),
        make_app("other", "w1 w1 w2"),
    )
    outlooks = run(topology, NODE_FAILURE)
    assert outlooks["front"].mean == outlooks["db"].mean > 2000 and "migration" not in outlooks
    assert find_cause(topology, "w0") == "dependency"
    assert [tolerance(topology)[name] for name in ("front", "other")] == [0, 1]


def test_a_machine_of_unknown_size_is_named_as_an_assumption() -> None:
    topology = make_rack(make_app("web", "w0"), workers=2)
    assert failover_assumptions(topology) == ()
    topology = topology.with_component(replace(topology.machine("w1"), memory=0))
    (note,) = failover_assumptions(topology)
    assert "w1" in note
    for result in (
        SteadyState(topology, ["w0"]),
        Availability(topology, None, 0),
        simulate(topology, SCENARIO, replicates=1),
    ):
        assert note in result.notes


def test_vip_moves_on_lease_expiry_or_graceful_stop() -> None:
    topology = make_rack(
        *(LoadBalancer(name=kind, technology=kind, targets=VOTERS) for kind in ("vip", "haproxy", "dns"))
    )
    crashes = run(topology, *(Fault.fail(name, 100 + 1000 * i, 300) for i, name in enumerate(VOTERS)))
    reboots = run(topology, *(Fault.restart(name, 100 + 1000 * i) for i, name in enumerate(VOTERS)))
    assert 40 <= crashes["vip"].p05 <= crashes["vip"].p95 < 200 and reboots["vip"].p95 < 5
    assert max(crashes[name].p95 for name in ("api", "haproxy", "dns")) < 15
    assert 0 < crashes["haproxy"].degraded_p50 < 190 and crashes["dns"].degraded_p50 > 900


def test_two_voters_on_one_machine_fail_together() -> None:
    homes = ("w0", "w0", "w1")
    topology = make_rack(
        RaftGroup(name="vault", engine="hashicorp", voters=homes, heartbeat=1.0, lease=0.5),
        Workload(name="server", role="vault", group="vault", machines=homes, replicas=3, seal="awskms"),
    )
    for machine, serving in (("w0", False), ("w1", True)):
        assert compute_steady_state(topology, [machine])["vault"].serving == serving
        leader_fails = Scenario("test", 600, (Fault.fail(machine, 100),), {"vault": machine})
        assert simulate(topology, leader_fails, replicates=3).services["vault"].recovered == serving


def test_large_displays_include_affected_workload() -> None:
    topology = make_rack(
        *(make_app(f"web{i}", f"w{1 + i % 2}", 0.01) for i in range(200)),
        make_app("ledger", "w0", storage=1e9),
    )
    simulation = Simulation(topology, SCENARIO, None, 1, 0, None, 1)
    for result in (SteadyState(topology, ["w0"]), Availability(topology, None, 0), simulation):
        assert "\nledger " in repr(result) and len(result.to_frame()) == 203
    panel = FailurePanel(topology, ["w0"])
    assert panel.states["ledger"] is State.DOWN
    assert "ledger" in panel.table() and panel.table().count("<tr") < 20
    assert {"ledger", "w0"} <= set(select_components(simulation.prediction.timelines, topology))


def test_availability_refuses_a_cluster_of_workers_only() -> None:
    with pytest.raises(InputError, match="control-plane"):
        Availability(make_rack().without(*VOTERS), None, 0)


def test_parameters_can_be_given_as_a_file(tmp_path) -> None:
    file = tmp_path / "timings.csv"
    file.write_text(
        "name,value,unit,low,high,source,meaning\nnode.toleration,constant 10,s,10,10,[M] test,\n"
    )
    simulation = Simulation(make_rack(make_app("web", "w0", startup=5)), SCENARIO, None, 1, 0, str(file), 1)
    assert 55 <= simulation.prediction.services["web"].mean <= 70
