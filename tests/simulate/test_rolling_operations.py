"""Rolling reboots and upgrades, and the results that describe them."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest
from typer.testing import CliRunner

import meshlab
from meshlab.api.analysis.simulation import Simulation
from meshlab.commands.cli import app
from meshlab.model import InputError, Topology
from meshlab.model.constraints import DisruptionBudget
from meshlab.model.spec import dump, reference
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import load_scenario
from meshlab.simulate.scenario.scenario import Fault, Scenario
from support.maintenance import BOOT_S, INSTALL_S, build_fixed_parameters, list_outages, run_once
from support.workload_clusters import make_app, make_rack

WORKERS = ("w0", "w1", "w2")
PROTECTED = make_app(
    "db", "w1", startup=5, disruption_budget=DisruptionBudget(min_available=1, name="keep-db")
)


def build_simulation(topology: Topology, *faults: Fault) -> Simulation:
    return Simulation(
        topology, Scenario("test", 3600, faults), None, 3, 0, build_fixed_parameters(topology), 1
    )


@pytest.mark.parametrize(
    ("roll", "install_s"), [(Fault.rolling_reboot, 0), (Fault.rolling_upgrade, INSTALL_S)]
)
def test_each_node_starts_when_the_previous_is_back(roll, install_s: float) -> None:
    topology = make_rack(make_app("db", "w0", storage=1e9, grace_period=25, startup=5))
    timeline = run_once(topology, roll("w0", "w1", at=100, delay=10))
    first_end = 100 + install_s + 25 + BOOT_S
    assert [(node.started_at, node.ended_at) for node in timeline.nodes] == [
        (100, first_end),
        (first_end + 10, first_end + 10 + install_s + BOOT_S),
    ]
    assert list_outages(timeline, "db") == [(100 + install_s, first_end + 5)]
    assert list_outages(timeline, "w0") == [(first_end - BOOT_S, first_end)]


def test_a_single_replica_is_interrupted_again_if_it_moves_to_a_later_node() -> None:
    timeline = run_once(make_rack(make_app("web", "w0"), workers=2), Fault.rolling_reboot("w0", "w1", at=100))
    assert len(list_outages(timeline, "web")) == 2


def test_workers_go_in_parallel_but_control_plane_nodes_alone() -> None:
    timeline = run_once(
        make_rack(), Fault.rolling_reboot("w0", "cp0", "cp1", "w1", "w2", "w0", at=0, parallel=2)
    )
    w0, cp0, cp1, w1, w2 = timeline.nodes
    assert (cp0.started_at, cp1.started_at) == (w0.ended_at, cp0.ended_at)
    assert w1.started_at == w2.started_at == cp1.ended_at
    assert timeline.downtime("etcd") < 1


@pytest.mark.parametrize(
    ("options", "outcomes", "is_interrupted"),
    [
        ({}, ["done", "unfinished", "not-started"], False),
        ({"timeout": 300}, ["done", "timed-out", "not-started"], False),
        ({"timeout": 300, "on_timeout": "reboot"}, ["done", "forced", "done"], True),
        ({"parallel": 2}, ["done", "unfinished", "done"], False),
    ],
)
def test_a_blocked_drain_waits_stops_or_reboots(
    options: dict, outcomes: list[str], is_interrupted: bool
) -> None:
    topology = make_rack(replace(PROTECTED, node_selector="kubernetes.io/hostname=w1"))
    timeline = run_once(topology, Fault.rolling_reboot(*WORKERS, at=100, **options))
    assert [node.outcome for node in timeline.nodes] == outcomes
    assert list_outages(timeline, "db") == ([(460, 460 + BOOT_S + 5)] if is_interrupted else [])


@pytest.mark.parametrize("fault", [Fault.fail("w1", 0), Fault("delete-node", 0, ("w1",))])
def test_an_operation_waits_at_a_node_that_is_not_ready(fault: Fault) -> None:
    timeline = run_once(make_rack(), fault, Fault.rolling_reboot(*WORKERS, at=100))
    assert [(block.machine, block.reason) for block in timeline.blocks] == [("w1", "node-not-ready")]
    assert [node.outcome for node in timeline.nodes] == ["done", "unfinished", "not-started"]


def test_a_rebooted_worker_needs_discovery_before_the_next_one_starts() -> None:
    roll = Fault.rolling_reboot("workers", at=100)
    timeline = run_once(reference(), Fault.fail("discovery", 0, 1500), roll)
    assert [block.machine for block in timeline.blocks if block.reason == "node-not-ready"] == ["worker-1"]
    assert 1500 < timeline.nodes[1].started_at < 1600


def test_reboots_have_the_effects_of_restart_faults() -> None:
    cluster = reference()
    bare = cluster.without("solana", "ethereum", "tron")
    scenario = load_scenario("rolling-upgrade", bare)
    (rolled,) = simulate(bare, scenario, replicates=1, seed=3).timelines
    restarts = [Fault.restart(node.machine, node.rebooted_at) for node in rolled.nodes]
    (restarted,) = simulate(bare, replace(scenario, faults=restarts), replicates=1, seed=3).timelines
    for name in ("etcd", "kubernetes-api", "mesh", *(machine.name for machine in bare.machines)):
        states = [
            [(i.state, i.start) for i in timeline.get_intervals(name)] for timeline in (rolled, restarted)
        ]
        assert states[0] == states[1] and len(states[0]) > 1


def test_the_vault_budget_keeps_quorum_unless_reboots_are_forced() -> None:
    cluster = meshlab.reference()
    waiting, forced = (
        cluster.simulate(name, replicates=7) for name in ("rolling-upgrade", "rolling-upgrade-forced")
    )
    assert waiting.to_frame().loc["vault", "downtime_p95_s"] < 30
    assert forced.to_frame().loc["vault", "downtime_p50_s"] > 300
    assert waiting.blocks().loc["master-2", ["workload", "outcome"]].tolist() == ["vault-server", "cleared"]
    assert forced.nodes().loc["master-2", "outcome"] == "forced"


def test_results_name_the_interruptions_and_the_block() -> None:
    topology = make_rack(PROTECTED, make_app("web", "w0", storage=1e9, startup=5), make_app("idle", "w2"))
    result = build_simulation(topology, Fault.rolling_reboot(*WORKERS, at=100))
    assert result.interruptions()[["outages_p50", "first_p50_s", "downtime_p50_s"]].T.to_dict("list") == {
        "web": [1, 100, 30 + BOOT_S + 5]
    }
    columns = ["workload", "budget", "outcome", "since_p50_s", "blocked_p50_s"]
    assert result.blocks().loc["w1", columns].tolist() == [
        "db",
        "default/keep-db",
        "still-blocked",
        190,
        3410,
    ]
    assert result.nodes()["completed"].tolist() == [1, 0, 0]
    assert result.nodes()["end_p50_s"].isna().tolist() == [False, True, True]
    assert "default/keep-db" in result.title and "default/keep-db" in result._repr_html_()
    document = json.loads(json.dumps(result.to_dict(), allow_nan=False))["maintenance"]
    assert (document["completed"], document["duration_p50_s"]) == (0, None)


def test_a_short_wait_at_the_horizon_is_not_reported_as_the_obstacle() -> None:
    web = make_app("web", "w1 w1", startup=50, disruption_budget=DisruptionBudget(max_unavailable=1))
    result = build_simulation(make_rack(web), Fault.rolling_reboot(*WORKERS, at=3500))
    outlook = result.prediction.maintenance
    assert (outlook.completed, [block.outcome for block in outlook.blocks]) == (0, ["still-blocked"])
    assert "default/web" not in outlook.verdict
    assert "w1, w2" in result.notes[0]


def test_a_scenario_without_maintenance_has_no_such_tables() -> None:
    result = build_simulation(make_rack(), Fault.restart("w0", 100))
    assert "maintenance" not in result.to_dict()
    with pytest.raises(InputError, match="no drain"):
        result.blocks()


def test_worker_processes_give_the_same_result() -> None:
    topology = make_rack(make_app("web", "w0 w0", disruption_budget=DisruptionBudget(max_unavailable=1)))
    scenario = load_scenario("rolling-upgrade", topology)
    serial, parallel = (simulate(topology, scenario, replicates=2, workers=count) for count in (1, 2))
    assert serial.timelines == parallel.timelines


def test_the_command_prints_where_an_upgrade_blocks(tmp_path: Path) -> None:
    spec = tmp_path / "cluster.yaml"
    spec.write_text(dump(make_rack(PROTECTED)))
    command = ["simulate", str(spec), "--scenario", "rolling-upgrade", "--replicates", "2"]
    assert "default/keep-db" in CliRunner().invoke(app, command).stdout
    (block,) = json.loads(CliRunner().invoke(app, [*command, "--json"]).stdout)["maintenance"]["blocks"]
    assert (block["machine"], block["workload"], block["reason"]) == ("w1", "db", "budget")


@pytest.mark.parametrize(("parallel", "is_outage"), [(2, False), (3, True)])
def test_rebooting_every_worker_at_once_is_an_outage(parallel: int, is_outage: bool) -> None:
    result = build_simulation(make_rack(), Fault.rolling_reboot(*WORKERS, at=100, parallel=parallel))
    assert result.worker_outage.endswith(" 1 min") == is_outage
    assert ("every worker is down" in result.title) == is_outage
