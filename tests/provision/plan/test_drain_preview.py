"""The preview of what reboots, upgrades and removals do to pods."""

from __future__ import annotations

import random
from dataclasses import replace
from pathlib import Path

import pytest

from meshlab.live.target import Target
from meshlab.model.constraints import DisruptionBudget
from meshlab.provision.drain_preview import preview_drains
from meshlab.provision.maintenance import reboot, retire, upgrade
from meshlab.provision.maintenance.installers import InstallerChoice
from meshlab.provision.notices import format_approval_notices
from meshlab.provision.plan.builder import PlanBuilder
from meshlab.provision.plan.plan import Plan
from meshlab.provision.protection.prediction import predict_interruptions
from meshlab.simulate.layers.pod_history import PodHistory
from meshlab.simulate.run.run import simulate
from meshlab.simulate.scenario.file import parse_scenario
from support.workload_clusters import make_app, make_rack

ONE_AT_A_TIME = DisruptionBudget(max_unavailable=1)
STEPS = {
    "upgrade": lambda draft, machine, before: upgrade._add_talos_upgrade(
        draft, machine, InstallerChoice(), before
    ),
    "remove": lambda draft, machine, before: [retire._add_retirement(draft, machine, False, (), before)],
    "reboot": lambda draft, machine, before: [reboot.add_reboot_step(draft, machine, before)],
    "reboot-at-once": lambda draft, machine, before: [reboot.add_reboot_step(draft, machine, ())],
}


def build_maintenance_plan(topology, kind: str, *machines: str) -> Plan:
    draft = PlanBuilder(topology, Target("embedded", Path("unused")))
    before = []
    for name in machines:
        before = STEPS[kind](draft, topology.machine(name), before)
    return Plan(kind, "maintenance", topology.name, "embedded", "direct", tuple(draft.steps))


def predict_outcomes(topology, kind: str, *machines: str) -> list[tuple[list[str], tuple[str, ...]]]:
    drains = preview_drains(build_maintenance_plan(topology, kind, *machines), topology)
    return [([pod.outcome for pod in drain.pods], drain.interrupted) for drain in drains]


@pytest.mark.parametrize(
    ("kind", "workload", "expected", "interrupted"),
    [
        ("upgrade", make_app("x", "w0 w1"), ["moves"], False),
        ("upgrade", make_app("x", "w0", controller="statefulset", volume="zonal"), ["moves"], True),
        ("upgrade", make_app("x", "w0", storage=1e9), ["waits"], True),
        ("remove", make_app("x", "w0", storage=1e9), ["pending"], True),
        ("upgrade", make_app("x", "w0 w1", 10), ["pending"], False),
        ("upgrade", make_app("x", "w0", controller="none"), ["blocked"], False),
        ("upgrade", make_app("x", "w0", controller="daemonset"), [], False),
        ("upgrade", make_app("x", "w0", disruption_budget=DisruptionBudget(1)), ["blocked"], False),
        ("reboot", make_app("x", "w0", disruption_budget=DisruptionBudget(1)), ["moves"], True),
        ("upgrade", make_app("x", "w0 w0"), ["moves", "moves"], True),
        ("upgrade", make_app("x", "w0 w0", disruption_budget=ONE_AT_A_TIME), ["moves", "moves"], False),
        (
            "upgrade",
            make_app("x", "w0 w0 w1 w1", 7, disruption_budget=ONE_AT_A_TIME),
            ["pending", "blocked"],
            False,
        ),
    ],
)
def test_one_node(kind, workload, expected, interrupted) -> None:
    assert predict_outcomes(make_rack(workload, workers=2), kind, "w0") == [(expected, ("x",) * interrupted)]


def test_only_upgraded_node_accepts_pods_again() -> None:
    topology = make_rack(make_app("x", "w0 w1 w2", 10, disruption_budget=ONE_AT_A_TIME))
    assert predict_outcomes(topology, "upgrade", "w0", "w1") == [(["pending"], ()), (["pending"], ())]
    assert predict_outcomes(topology, "remove", "w0", "w1") == [(["pending"], ()), (["blocked"], ())]


def test_parallel_reboots_interrupt_workload_and_clients() -> None:
    topology = make_rack(make_app("db", "w0 w1", storage=1e9), make_app("web", "w2", needs=("db",)))
    assert predict_outcomes(topology, "reboot", "w0", "w1") == [(["waits"], ())] * 2
    assert predict_outcomes(topology, "reboot-at-once", "w0", "w1") == [(["waits"] * 2, ("db", "web"))]


def test_notices_list_blocked_node_first() -> None:
    names = [f"w{i}" for i in range(30)]
    topology = make_rack(
        make_app("web", " ".join(names)),
        make_app("ledger", "w29", disruption_budget=DisruptionBudget(1)),
        workers=30,
    )
    lines = format_approval_notices(build_maintenance_plan(topology, "upgrade", *names), topology)
    assert len(lines) <= 12 and "w29" in lines[1] and "ledger" in lines[1]


@pytest.mark.parametrize("mode", ["direct", "omni"])
def test_a_talos_upgrade_drains_every_machine_once(cluster, target, mode) -> None:
    upgrade_plan = upgrade.plan_upgrade(cluster, replace(target, mode=mode), "talos", compare_live=False)
    drains = preview_drains(upgrade_plan, cluster)
    assert sorted(drain.machines for drain in drains) == [(machine.name,) for machine in cluster.machines]
    assert {name for drain in drains for name in drain.interrupted} == {"solana", "ethereum", "tron"}


@pytest.mark.parametrize("seed", range(40))
def test_preview_and_simulator_agree_on_blocks_and_downtime(seed: int) -> None:
    rng = random.Random(seed)
    machines = ["w0", *rng.sample(["w1", "w2"], rng.randint(0, 2))]
    budgets = [None, None, ONE_AT_A_TIME, DisruptionBudget(1), DisruptionBudget("50%", evicts_unhealthy=True)]
    unready = tuple(rng.sample(machines, rng.randint(0, len(machines) - 1)))
    server = make_app(
        "server",
        " ".join(machines),
        controller=rng.choice(["deployment", "statefulset"]),
        volume=rng.choice(["network", "attached"]),
        disruption_budget=rng.choice(budgets),
        **{rng.choice(["not_ready", "not_started"]): unready},
    )
    topology = make_rack(
        server, make_app("client", "w1", needs=("server",)), make_app("slow", "w0", startup=200)
    )
    plan = build_maintenance_plan(topology, "upgrade", "w0")
    scenario = parse_scenario("horizon: 1h\nfaults: [{at: 1m, drain: w0, timeout: 30m}]", topology)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(PodHistory, "_draw", lambda self, distribution, stream: distribution.quantile(0.5))
        [timeline] = simulate(topology, scenario, replicates=1).timelines

    [drain] = preview_drains(plan, topology)
    predicted = {row.application: row.seconds for row in predict_interruptions(plan, topology)}
    assert bool(drain.count("blocked")) == (timeline.nodes[0].outcome == "timed-out")
    for name in ("server", "client", "slow"):
        assert predicted.get(name, 0.0) == pytest.approx(timeline.downtime(name), abs=0.1)
